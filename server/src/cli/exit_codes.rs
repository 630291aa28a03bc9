//! Exit codes, which tell whether restarting a node without changes can succeed.

use std::error::Error;

use amaters_cluster::durable::DataDirError;
use amaters_cluster::durable::repair::RepairError;
use amaters_cluster::encryption::KeySourceError;
use amaters_cluster::engine::EngineError;
use amaters_cluster::error::RaftError;
use amaters_cluster::tls::TlsError;
use amaters_cluster::wal::WalError;

use super::options::UsageError;

/// The exit code for an error: 2 for an invalid command line, 3 if an operator has to make a
/// change, and 1 if another attempt may succeed. The unit `ukehi.service` restarts the node only
/// after 1.
pub(super) fn exit_code(error: &anyhow::Error) -> u8 {
    if error.downcast_ref::<UsageError>().is_some() {
        2
    } else if error.chain().any(needs_operator) {
        3
    } else {
        1
    }
}

fn needs_operator(cause: &(dyn Error + 'static)) -> bool {
    if let Some(error) = cause.downcast_ref::<RaftError>() {
        // These errors display another error, which is then not in the chain, so it is checked
        // here.
        return match error {
            RaftError::DataDir(error) => of_data_dir(error),
            RaftError::Tls(error) => !matches!(error, TlsError::Io { .. }),
            RaftError::Keys(error) => of_keys(error),
            RaftError::Config(_) => true,
            _ => false,
        };
    }
    cause.downcast_ref().is_some_and(of_engine)
        || cause.downcast_ref().is_some_and(of_journal)
        || matches!(cause.downcast_ref(), Some(RepairError::Alone))
}

/// Whether an operator has to make a change. Only these errors don't need that: another process may
/// end, and a disk may be mounted late.
fn of_data_dir(error: &DataDirError) -> bool {
    !matches!(error, DataDirError::Io { .. } | DataDirError::InUse { .. })
}

/// Whether an operator has to make a change. Only these errors don't need that: key commands and
/// disks may fail temporarily.
fn of_keys(error: &KeySourceError) -> bool {
    use KeySourceError::{Failed, Io, NoRandomness, NotRun, TooSlow};
    !matches!(error, Io { .. } | NotRun { .. } | Failed { .. } | TooSlow { .. } | NoRandomness(_))
}

fn of_engine(error: &EngineError) -> bool {
    matches!(
        error,
        EngineError::Journal(_)
            | EngineError::JournalRefused(_)
            | EngineError::Snapshot(_)
            | EngineError::MissingKey(_)
            | EngineError::DataTooLarge { .. }
            | EngineError::Tampered(_)
            | EngineError::Diverged(_)
            | EngineError::SecondCluster(_)
            | EngineError::StateMachine(_)
    )
}

fn of_journal(error: &WalError) -> bool {
    matches!(error, WalError::Damaged(_) | WalError::UnsupportedFormat { .. } | WalError::UnsupportedRecord { .. })
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::path::PathBuf;

    use anyhow::Context as _;

    use super::*;

    fn code(error: RaftError) -> u8 {
        exit_code(&Err::<(), _>(error).context("the node has failed").expect_err("an error"))
    }

    #[test]
    fn only_temporary_errors_allow_a_restart() {
        let in_use = DataDirError::InUse { path: PathBuf::from("d"), holder: None };
        assert_eq!(code(RaftError::DataDir(in_use)), 1);
        assert_eq!(code(RaftError::Network(io::Error::other("no route"))), 1);
        assert_eq!(code(RaftError::Engine(EngineError::Trap("unreachable".to_owned()))), 1);

        assert_eq!(code(RaftError::DataDir(DataDirError::Nameless { path: PathBuf::from("/") })), 3);
        assert_eq!(code(RaftError::Engine(EngineError::Diverged("two logs".to_owned()))), 3);
        assert_eq!(code(RaftError::Keys(KeySourceError::NoFile(PathBuf::from("log.keys")))), 3);
        assert_eq!(code(RaftError::storage(RepairError::Alone)), 3);
        let newer = WalError::UnsupportedFormat { path: PathBuf::from("wal"), got: 9 };
        assert_eq!(code(RaftError::storage(newer)), 3);
    }
}
