//! Flags and commands that help after an error of the library. The library's own texts name its
//! API, since other programs use it, too.

use std::error::Error;
use std::io::ErrorKind;

use amaters_cluster::durable::DataDirError;
use amaters_cluster::durable::repair::RepairError;
use amaters_cluster::encryption::{KeySourceError, TextError};
use amaters_cluster::engine::EngineError;
use amaters_cluster::error::RaftError;
use amaters_cluster::tls::{HandshakeError, TlsError};
use amaters_cluster::wal::WalError;

/// What to do about the first cause for which a flag or command helps.
pub(super) fn of(error: &anyhow::Error) -> Option<String> {
    error.chain().find_map(of_cause)
}

fn of_cause(cause: &(dyn Error + 'static)) -> Option<String> {
    if let Some(error) = cause.downcast_ref::<RaftError>() {
        // These errors display another error, which is then not in the chain, so it is checked
        // here.
        return match error {
            RaftError::DataDir(error) => of_data_dir(error),
            RaftError::Tls(error) => of_tls(error),
            RaftError::LogFull => Some("raise --memory-limit, and restart the nodes".to_owned()),
            _ => None,
        };
    }
    (cause.downcast_ref().and_then(of_data_dir))
        .or_else(|| cause.downcast_ref().and_then(of_keys))
        .or_else(|| cause.downcast_ref().and_then(of_key_file))
        .or_else(|| cause.downcast_ref().and_then(of_engine))
        .or_else(|| cause.downcast_ref().and_then(of_tls))
        .or_else(|| cause.downcast_ref().and_then(of_handshake))
        .or_else(|| cause.downcast_ref().and_then(of_journal))
        .or_else(|| cause.downcast_ref().and_then(of_repair))
}

fn of_data_dir(error: &DataDirError) -> Option<String> {
    use DataDirError::{Foreign, Io, JournalGone, KeysGone, Nameless, OfNpm, OtherEncryption, OtherMachine, Restoring};
    if let Io { path, source, .. } = error
        && source.kind() == ErrorKind::PermissionDenied
        && let Some(directory) = path.parent().filter(|directory| directory.join("lock").exists())
    {
        return Some(format!(
            "another user has written this directory, such as root with `ukehi restore`: run `sudo chown -R {}: {}`",
            own_user(),
            directory.display()
        ));
    }
    let text = match error {
        Io { .. } | OfNpm { .. } | OtherMachine { .. } => "choose another directory with --data-dir",
        Foreign { .. } => "correct --id and --cluster, or choose another directory with --data-dir",
        Restoring { .. } => "repeat `ukehi restore`",
        JournalGone { .. } => "`ukehi restore` restores a backup",
        KeysGone { .. } | Nameless { .. } => "name the key file with --key-file FILE",
        OtherEncryption { sealed: true, .. } => {
            "give the keys with --key-file FILE or another source, and omit --no-encryption"
        }
        OtherEncryption { sealed: false, .. } => {
            "start with --no-encryption; or use `ukehi backup`, and `ukehi restore` for a new, encrypted cluster"
        }
        _ => return None,
    };
    Some(text.to_owned())
}

fn of_keys(error: &KeySourceError) -> Option<String> {
    match error {
        KeySourceError::NoFile(path) => Some(format!(
            "copy the key file of another node; only for a new cluster, run `ukehi key generate --out {}`",
            path.display()
        )),
        KeySourceError::NoCredentialFile(_) => {
            Some("put your copy of the key file there, or that of another node, and start the service again".to_owned())
        }
        KeySourceError::Io { path, source, .. } if source.kind() == ErrorKind::PermissionDenied => {
            Some(format!("give it to this user: `sudo chown {} {}`", own_user(), path.display()))
        }
        KeySourceError::Exists(path) => {
            Some(format!("`ukehi key add-version --key-file {}` adds a key to it", path.display()))
        }
        KeySourceError::Text { source, .. } => of_key_file(source),
        KeySourceError::Missing { .. } => Some(COMPARE_KEYS.to_owned()),
        _ => None,
    }
}

const COMPARE_KEYS: &str = "compare `ukehi key list --key-file FILE` with that of another node";

fn of_key_file(error: &TextError) -> Option<String> {
    let text = match error {
        TextError::NotText | TextError::FirstLine => "`ukehi key generate` creates a key file",
        TextError::TooMany(_) => "`ukehi key list --admin` shows which versions are retirable",
        _ => return None,
    };
    Some(text.to_owned())
}

fn of_engine(error: &EngineError) -> Option<String> {
    match error {
        EngineError::MissingKey(_) => Some(COMPARE_KEYS.to_owned()),
        EngineError::Tampered(_) => Some(format!("{COMPARE_KEYS}; `ukehi wal verify` checks the files")),
        EngineError::Diverged(_) => {
            Some("`ukehi wal verify --expect-head` compares the logs of the nodes at one entry".to_owned())
        }
        EngineError::SecondCluster(_) => Some(
            "to rejoin, move the data directory away, and start the node with a --peer for each member; to keep this \
             data as a cluster of its own, run `ukehi recover DATA_DIR`"
                .to_owned(),
        ),
        EngineError::OutOfMemory { .. } => Some("raise --memory-limit".to_owned()),
        EngineError::DataTooLarge { needed, .. } => {
            Some(format!("start the node with --memory-limit {}MiB or more", needed.div_ceil(1 << 20)))
        }
        _ => None,
    }
}

/// The name of this process's user, for commands that an operator can copy.
fn own_user() -> String {
    std::env::var("USER").unwrap_or_else(|_| "USER".to_owned())
}

fn of_tls(error: &TlsError) -> Option<String> {
    let text = match error {
        TlsError::Io { path, source, .. } if source.kind() == ErrorKind::PermissionDenied => {
            let (user, path) = (own_user(), path.display());
            return Some(format!("let this user read it: `sudo chgrp {user} {path} && sudo chmod 640 {path}`"));
        }
        TlsError::Exists(_) => "`ukehi cert renew` renews certificates",
        TlsError::NoAuthority(_) => "`ukehi cert create` creates an authority",
        _ => return None,
    };
    Some(text.to_owned())
}

fn of_handshake(error: &HandshakeError) -> Option<String> {
    let has_no_certificate = matches!(error, HandshakeError::Plain | HandshakeError::NoCertificate);
    has_no_certificate.then(|| "set certificates with --ca, --cert and --key".to_owned())
}

fn of_journal(error: &WalError) -> Option<String> {
    matches!(error, WalError::Damaged(_)).then(|| DAMAGED.to_owned())
}

/// What to do about a damaged journal.
pub(super) const DAMAGED: &str = "start the node with --on-corruption repair, and it gets its data from the others. A \
                                  cluster of one continues from a backup (`ukehi restore`), and --on-corruption \
                                  read-only shows what is left";

fn of_repair(error: &RepairError) -> Option<String> {
    let is_alone = matches!(error, RepairError::Alone);
    is_alone.then(|| "`ukehi restore` restores a backup; --on-corruption read-only shows what is left".to_owned())
}

#[cfg(test)]
mod tests {
    use std::{fs, io};

    use super::*;

    #[test]
    fn advice_for_files_of_another_user_keeps_the_data() {
        let directory = tempfile::tempdir().expect("a directory");
        let denied = || io::Error::from(ErrorKind::PermissionDenied);
        let lock = directory.path().join("lock");
        let error = || DataDirError::Io { action: "write to", path: lock.clone(), source: denied() };
        assert_eq!(of_data_dir(&error()).as_deref(), Some("choose another directory with --data-dir"));
        fs::write(&lock, "").expect("ours");
        let advice = of_data_dir(&error()).expect("it is a data directory");
        assert!(
            advice.contains(&format!(": {}`", directory.path().display())) && advice.contains("chown -R"),
            "{advice}"
        );

        let key = TlsError::Io { action: "open", path: "/etc/node.key".into(), source: denied() };
        assert!(of_tls(&key).is_some_and(|advice| advice.ends_with("sudo chmod 640 /etc/node.key`")));
    }
}
