//! `ukehi key`: manages the keys of a cluster's log.

use std::path::PathBuf;
use std::process::ExitCode;

use amaters_cluster_core::sealing::KeyRing;
use anyhow::Result;
use clap::{Args, Subcommand};

mod cluster;

use super::credentials;
use super::options::AccessArgs;
use amaters_cluster::encryption::{self, KeyCommand, KeyCredential, KeyFile, KeyProvider, KeyVariable};

/// Commands for keys.
#[derive(Debug, Subcommand)]
pub enum KeyCommands {
    /// Creates a key file with a new key, readable only by its owner. Existing files are never
    /// overwritten
    Generate {
        /// The new file
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
    },
    /// Adds a new version of the key to a key file. Earlier versions are kept to decrypt older data
    AddVersion {
        /// The key file
        #[arg(long, value_name = "FILE")]
        key_file: PathBuf,
    },
    /// Lists the versions of a key source with their fingerprints, which reveal nothing about the
    /// keys; and with --admin, the versions that the nodes of a cluster have, use and need
    List {
        /// The key source.
        #[command(flatten)]
        source: KeySource,
        /// The nodes' admin addresses
        #[arg(long, value_name = "ADDR,…", value_delimiter = ',', required_unless_present_any = SOURCES)]
        #[arg(value_parser = credentials::admin_address)]
        admin: Vec<String>,
        /// Credentials for --admin.
        #[command(flatten)]
        access: AccessArgs,
    },
    /// Makes a cluster encrypt with a newer version of its key, once all voters have it. Earlier
    /// versions are kept to decrypt older data
    Rotate {
        /// The version [default: the latest of the leader's key source]
        #[arg(long, value_name = "NUMBER")]
        version: Option<u32>,
        /// Admin addresses of one or more nodes
        #[arg(long, value_name = "ADDR,…", value_delimiter = ',', default_values_t = credentials::default_admin())]
        #[arg(value_parser = credentials::admin_address)]
        admin: Vec<String>,
        /// Credentials.
        #[command(flatten)]
        access: AccessArgs,
    },
}

/// Names of the arguments of [`KeySource`].
const SOURCES: [&str; 4] = ["key_file", "key_env", "key_command", "key_credential"];

/// At most one source of keys.
#[derive(Clone, Debug, Default, Args)]
#[group(multiple = false)]
pub struct KeySource {
    /// A key file created by `ukehi key generate`, readable only by its owner
    #[arg(long, value_name = "FILE")]
    pub key_file: Option<PathBuf>,
    /// An environment variable with the contents of a key file
    #[arg(long, value_name = "VAR")]
    pub key_env: Option<String>,
    /// A command that prints the contents of a key file: a program and its arguments, separated by
    /// spaces and executed without a shell
    #[arg(long, value_name = "CMD", value_parser = command_line)]
    pub key_command: Option<KeyCommand>,
    /// A systemd credential: its name in `LoadCredential=`
    #[arg(long, value_name = "NAME")]
    pub key_credential: Option<String>,
}

/// A selected source of keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyOrigin {
    /// A key file.
    File(PathBuf),
    /// An environment variable.
    Variable(String),
    /// A command.
    Command(KeyCommand),
    /// A systemd credential.
    Credential(String),
}

impl KeySource {
    /// Whether a source was selected.
    #[must_use]
    pub fn is_named(&self) -> bool {
        self.key_file.is_some() || self.key_env.is_some() || self.key_command.is_some() || self.key_credential.is_some()
    }

    /// The selected source, or `None`.
    #[must_use]
    pub fn origin(self) -> Option<KeyOrigin> {
        match self {
            Self { key_file: Some(path), .. } => Some(KeyOrigin::File(path)),
            Self { key_env: Some(name), .. } => Some(KeyOrigin::Variable(name)),
            Self { key_command: Some(command), .. } => Some(KeyOrigin::Command(command)),
            Self { key_credential: Some(name), .. } => Some(KeyOrigin::Credential(name)),
            Self { .. } => None,
        }
    }

    /// The provider for the selected source, or `None`.
    #[must_use]
    pub fn provider(self) -> Option<Box<dyn KeyProvider>> {
        self.origin().map(KeyOrigin::provider)
    }
}

impl KeyOrigin {
    /// The provider that reads this source.
    #[must_use]
    pub fn provider(self) -> Box<dyn KeyProvider> {
        match self {
            Self::File(path) => Box::new(KeyFile::new(path)),
            Self::Variable(name) => Box::new(KeyVariable::new(name)),
            Self::Command(command) => Box::new(command),
            Self::Credential(name) => Box::new(KeyCredential::new(name)),
        }
    }
}

/// Executes the command.
///
/// # Errors
/// The keys can't be read or written.
pub fn command(command: KeyCommands) -> Result<ExitCode> {
    encryption::forbid_core_dumps()?;
    match command {
        KeyCommands::Generate { out } => {
            let keys = encryption::create_key_file(&out)?;
            println!("{}: a new key, version 1", out.display());
            print!("{}", listing(&keys));
            println!(
                "Copy the file to each node of the cluster, and keep a backup: without it, encrypted data is lost."
            );
        }
        KeyCommands::AddVersion { key_file } => {
            let (version, keys) = encryption::add_version(&key_file)?;
            println!("{}: a new key, version {version}", key_file.display());
            print!("{}", listing(&keys));
            println!(
                "Copy the file to each node of the cluster, then make the cluster use the new version: ukehi key rotate \
                 --admin ADDR,…"
            );
        }
        KeyCommands::List { source, admin, access } => {
            if let Some(provider) = source.provider() {
                print!("{}", listing(&provider.load()?));
            }
            if !admin.is_empty() {
                credentials::apply(&access)?;
                return cluster::list(&admin);
            }
        }
        KeyCommands::Rotate { version, admin, access } => {
            credentials::apply(&access)?;
            return cluster::rotate(&admin, version);
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn listing(keys: &KeyRing) -> String {
    let line = |version| Some(format!("version {version}  fingerprint {}\n", keys.get(version).ok()?.fingerprint()));
    keys.versions().filter_map(line).collect()
}

fn command_line(line: &str) -> Result<KeyCommand, &'static str> {
    KeyCommand::from_line(line).ok_or("expected a program with optional arguments")
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(subcommand)]
        command: KeyCommands,
    }

    #[test]
    fn listings_show_fingerprints_but_no_keys() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("keys");
        encryption::create_key_file(&path).expect("a new file");
        let (_, keys) = encryption::add_version(&path).expect("added");
        let listing = listing(&keys);
        let lines: Vec<_> = listing.lines().collect();
        assert_eq!(lines.len(), 2);
        for (line, version) in lines.iter().zip(keys.versions()) {
            let key = keys.get(version).expect("there");
            assert_eq!(*line, format!("version {version}  fingerprint {}", key.fingerprint()));
            let hex: String = key.as_bytes().iter().map(|byte| format!("{byte:02x}")).collect();
            assert!((0..56).all(|at| !line.contains(&hex[at..at + 8])), "{line}");
        }
    }

    #[test]
    fn at_most_one_key_source_is_accepted() {
        for line in [
            "x list",
            "x list --key-file a --key-env B",
            "x generate",
            "x generate --out a --force",
            "x list --key-command=",
        ] {
            assert_eq!(Line::try_parse_from(line.split(' ')).expect_err(line).exit_code(), 2, "{line}");
        }
        let parsed = Line::try_parse_from(["x", "list", "--key-command", "vault read keys"]).expect("a command");
        let KeyCommands::List { source, .. } = parsed.command else { panic!("list") };
        assert_eq!(source.provider().map(|provider| provider.describe()), Some("the key command vault".into()));
    }
}
