//! The command line: `ukehi start`, `status`, `top`, `transfer`, `member`, `app`, `demo`, `bench`, `wal`,
//! `backup`, `restore`, `recover`, `snapshot`, `key` and `cert`.
//!
//! Exit codes: 0 for success; 2 for invalid options in the command line, environment or
//! configuration file; 3 for a node that can't start without a change by an operator; 1 for all
//! other errors.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};

#[macro_use]
mod output; // first, since its macros are used below

#[cfg_attr(not(feature = "apps"), path = "app/omitted.rs")]
mod app;
pub mod backup;
pub mod bench;
pub mod cert;
mod credentials;

#[cfg(unix)]
mod demo;
mod exit_codes;
mod join;
pub mod key;
pub mod member;
pub(crate) mod nodes;
mod offline_keys;
pub mod options;
mod orders;
mod recover;
mod remedies;
pub mod restore;
pub mod snapshot;
pub mod start;
pub mod status;
pub mod support_bundle;
pub mod top;
pub mod transfer;
mod wait_notice;
pub mod wal;

use options::{AccessArgs, StartArgs, UsageError};

/// Runs the program and returns its exit code. Errors are printed to standard error, without a
/// backtrace.
#[must_use]
pub fn main() -> ExitCode {
    match Cli::parse().command.run().and_then(|code| output::finish().map(|()| code)) {
        Ok(code) => code,
        Err(error) => {
            output::write_error(format_args!("{}", explain(&error)));
            ExitCode::from(exit_codes::exit_code(&error))
        }
    }
}

/// The command-line definition, from which manual pages and shell completions are generated.
#[must_use]
pub fn command_line() -> clap::Command {
    <Cli as clap::CommandFactory>::command()
}

/// A Raft node with sandboxed consensus and a Redis-compatible server
#[derive(Debug, Parser)]
#[command(name = "ukehi", version = crate::version::with_commit(), arg_required_else_help = true)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Starts a node: a cluster of one, or a member of a cluster of up to seven
    Start(Box<StartArgs>),
    /// Shows the status of all nodes
    Status {
        /// The nodes' admin addresses
        #[arg(long, value_name = "ADDR,…", value_delimiter = ',', default_values_t = credentials::default_admin())]
        #[arg(value_parser = credentials::admin_address)]
        admin: Vec<String>,
        /// Prints JSON
        #[arg(long)]
        json: bool,
        /// Credentials.
        #[command(flatten)]
        access: AccessArgs,
    },
    /// Shows the status of all nodes, updated each second
    Top {
        /// Admin addresses of one or more nodes
        #[arg(long, value_name = "ADDR,…", value_delimiter = ',', default_values_t = credentials::default_admin())]
        #[arg(value_parser = credentials::admin_address)]
        admin: Vec<String>,
        /// Credentials.
        #[command(flatten)]
        access: AccessArgs,
    },
    /// Writes status, settings, recent events and metrics of all nodes to a file, to be added
    /// to the report of a problem. It contains no secrets and no data
    SupportBundle(support_bundle::SupportBundleOptions),
    /// Transfers leadership to another node, without waiting for an election timeout
    Transfer {
        /// The new leader [default: the node with the most complete log]
        #[arg(long, value_name = "ID")]
        to: Option<u64>,
        /// The nodes' admin addresses
        #[arg(long, value_name = "ADDR,…", value_delimiter = ',', default_values_t = credentials::default_admin())]
        #[arg(value_parser = credentials::admin_address)]
        admin: Vec<String>,
        /// Credentials.
        #[command(flatten)]
        access: AccessArgs,
    },
    /// Lists and changes the members
    #[command(subcommand)]
    Member(member::MemberCommand),
    /// Deploys and manages apps: WebAssembly components that answer HTTP requests
    App(app::AppArgs),
    /// Shows how a cluster on this machine survives the loss of its leader
    #[cfg(unix)]
    Demo(demo::DemoOptions),
    /// Measures the throughput and latency of servers under load
    Bench(bench::BenchOptions),
    /// Inspects, verifies and repairs a write-ahead log
    #[command(subcommand)]
    Wal(WalCommand),
    /// Writes a backup of a running cluster to a file
    Backup(backup::BackupOptions),
    /// Creates the data directory of a new single-node cluster from a backup
    Restore(restore::RestoreOptions),
    /// Creates a new cluster from the data directory of one node, if the majority of the old
    /// cluster is permanently lost. Without --yes, only shows what would be lost
    Recover(recover::RecoverOptions),
    /// Lists, verifies and takes snapshots
    #[command(subcommand)]
    Snapshot(snapshot::SnapshotCommand),
    /// Creates, lists and rotates the keys of an encrypted log
    #[command(subcommand)]
    Key(key::KeyCommands),
    /// Creates and renews certificates for TLS
    #[command(subcommand)]
    Cert(cert::CertCommands),
}

#[derive(Debug, Subcommand)]
enum WalCommand {
    /// Shows the contents and condition of a data directory's log. Read-only
    Inspect {
        /// The data directory
        dir: PathBuf,
    },
    /// Truncates a damaged log at the first damaged record, as a last resort. Without --yes, only
    /// shows what would be lost
    Repair {
        /// Truncates the log, the only kind of repair here (to repair a node from its peers, use
        /// `start --on-corruption repair`)
        #[arg(long, required = true)]
        cut: bool,
        /// Carries out the repair
        #[arg(long)]
        yes: bool,
        /// The data directory of a stopped node
        dir: PathBuf,
    },
    /// Checks a data directory's log completely, and fails if it is damaged; with the keys of an
    /// encrypted log, also if entries were changed, reordered or removed. Read-only
    Verify {
        /// The data directory
        dir: PathBuf,
        /// The keys.
        #[command(flatten)]
        keys: key::KeySource,
        /// Fails unless the MAC chain contains this link, as recorded earlier from
        /// `encryption.head` in /status
        #[arg(long, value_name = "INDEX:LINK")]
        expect_head: Option<wal::ExpectedHead>,
    },
}

impl Command {
    fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::Start(args) => {
                let variables = variables();
                args.check_variables(&variables)?;
                start::run(args.resolve(&|name| variables.get(name).cloned())?)
            }
            Self::Status { admin, json, access } => {
                credentials::apply(&access)?;
                status::run(&admin, json)
            }
            Self::Top { admin, access } => {
                credentials::apply(&access)?;
                top::run(&admin)
            }
            Self::SupportBundle(options) => support_bundle::command(&options),
            Self::Transfer { to, admin, access } => {
                credentials::apply(&access)?;
                transfer::run(&admin, to)
            }
            Self::Member(command) => member::command(command),
            Self::App(args) => app::command(&args),
            #[cfg(unix)]
            Self::Demo(options) => demo::command(&options),
            Self::Bench(options) => bench::command(&options),
            Self::Wal(WalCommand::Inspect { dir }) => wal::inspect(&dir),
            Self::Wal(WalCommand::Repair { cut: _, yes, dir }) => wal::cut(&dir, yes),
            Self::Wal(WalCommand::Verify { dir, keys, expect_head }) => wal::verify(&dir, &keys, expect_head.as_ref()),
            Self::Backup(options) => backup::backup(&options),
            Self::Restore(options) => restore::restore(&options),
            Self::Recover(options) => recover::command(&options),
            Self::Snapshot(command) => snapshot::command(&command),
            Self::Key(command) => key::command(command),
            Self::Cert(command) => cert::command(command),
        }
    }
}

/// The environment. Values that are not Unicode are converted, and rejected by their options.
fn variables() -> BTreeMap<String, String> {
    let text = |text: OsString| text.to_string_lossy().into_owned();
    std::env::vars_os().map(|(name, value)| (text(name), text(value))).collect()
}

/// New files are readable by their own user only, whatever the umask of the shell.
fn keep_files_private() {
    #[cfg(unix)]
    rustix::process::umask(rustix::fs::Mode::RWXG | rustix::fs::Mode::RWXO);
}

/// A hint for the user, printed after the error: `result.context(Advice("…"))`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Advice(pub(crate) &'static str);

impl std::fmt::Display for Advice {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.0)
    }
}

/// Returns the first of the errors of several nodes, and prints those that differ from it.
fn first_error(errors: Vec<anyhow::Error>) -> Option<anyhow::Error> {
    let mut errors = errors.into_iter();
    let first = errors.next()?;
    for text in errors.map(|error| explain(&error)).filter(|text| *text != explain(&first)) {
        output::write_error(format_args!("{text}"));
    }
    Some(first)
}

fn explain(error: &anyhow::Error) -> String {
    let advice = match error.downcast_ref::<Advice>() {
        Some(advice) => Some(advice.0.to_owned()),
        None => error.downcast_ref::<UsageError>().map(|error| error.advice().to_owned()),
    };
    let advice = advice.or_else(|| remedies::of(error));
    let mut text = String::new();
    let mut label = "error";
    for cause in error.chain().map(ToString::to_string).filter(|cause| Some(cause) != advice.as_ref()) {
        // Many errors already contain the text of their cause.
        if text.contains(&cause) {
            continue;
        }
        // Writing to a string can't fail.
        let _ = writeln!(text, "{label}: {cause}");
        label = "  caused by";
    }
    if let Some(advice) = advice {
        let _ = writeln!(text, "  what to do: {advice}");
    }
    text
}

#[cfg(test)]
mod tests {
    use std::io;

    use anyhow::Context as _;
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn documented_command_lines_are_valid() {
        for line in [
            "ukehi start --data-dir d",
            "ukehi start --id 1 --data-dir d --listen 127.0.0.1:7101 --client 127.0.0.1:6391 --admin 127.0.0.1:8091 \
             --peer 1=127.0.0.1:7101 --peer 2=127.0.0.1:7102 --peer 3=127.0.0.1:7103 --config f.toml --log-format \
             json",
            "ukehi status --admin 127.0.0.1:8091,127.0.0.1:8092 --json",
            "ukehi top --admin 127.0.0.1:8091",
            "ukehi support-bundle --admin 127.0.0.1:8091 --to f",
            "ukehi transfer --to 2 --admin 127.0.0.1:8091,127.0.0.1:8092",
            "ukehi start --id 4 --data-dir d --join 127.0.0.1:8091,127.0.0.1:8092 --advertise host:7104",
            "ukehi member list --admin 127.0.0.1:8091 --json",
            "ukehi member add 4=127.0.0.1:7104 --admin 127.0.0.1:8091,127.0.0.1:8092",
            "ukehi member add-learner 4=127.0.0.1:7104",
            "ukehi member promote 4",
            "ukehi member remove 4",
            "ukehi member replace 1=127.0.0.1:7101,4=127.0.0.1:7104",
            "ukehi demo --nodes 5 --dir d --hold",
            "ukehi demo --membership",
            "ukehi bench --target 127.0.0.1:6391,127.0.0.1:6392 --clients 64 --pipeline 1 --value 128 --seconds 10 \
             --json",
            "ukehi wal inspect d",
            "ukehi wal verify d",
            "ukehi wal verify d --key-file f --expect-head \
             7:00000000000000000000000000000000000000000000000000000000000000ff",
            "ukehi snapshot verify d --key-env LOG_KEYS",
            "ukehi restore --from f --data-dir d --cluster new --from-cluster old --key-file f",
            "ukehi wal repair --cut --yes d",
            "ukehi snapshot list d",
            "ukehi snapshot verify d",
            "ukehi snapshot inspect f",
            "ukehi snapshot inspect f --key-file k --cluster old",
            "ukehi snapshot create --admin 127.0.0.1:8091",
            "ukehi backup --to f --admin 127.0.0.1:8091",
            "ukehi restore --from f --data-dir d --cluster new --id 4 --advertise host:7104",
            "ukehi restore --from f --data-dir d --archive a --follow 0123456789abcdef0123456789abcdef",
            "ukehi recover d --key-file f --yes",
            "ukehi key generate --out f",
            "ukehi key add-version --key-file f",
            "ukehi key list --key-file f",
            "ukehi key list --key-file f --admin 127.0.0.1:8091,127.0.0.1:8092",
            "ukehi key list --admin 127.0.0.1:8091",
            "ukehi key rotate --version 2 --admin 127.0.0.1:8091,127.0.0.1:8092",
            "ukehi start --data-dir d --key-file f",
            "ukehi start --data-dir d --no-encryption",
            "ukehi start --data-dir d --ca ca.pem --cert node-1.pem --key node-1.key --key-file f",
            "ukehi status --ca ca.pem --cert operator.pem --key operator.key",
            "ukehi cert create certs --cluster prod 1=10.0.0.1,db1.example 2=10.0.0.2 --operator alice --days 90",
            "ukehi cert renew certs",
            "ukehi start --data-dir d --snapshot-every-bytes 64MiB --snapshot-every-entries 0 --snapshots-kept 2 \
             --on-corruption repair",
        ] {
            Cli::try_parse_from(line.split_whitespace()).expect(line);
        }
    }

    #[test]
    fn invalid_command_lines_have_exit_code_2() {
        for line in [
            "ukehi start --data-dir d --data-dir e",
            "ukehi start --data-dir d --key-file f --no-encryption",
            "ukehi key list",
            "ukehi demo --nodes 8",
            "ukehi bench",
            "ukehi wal verify d --expect-head 7",
            "ukehi bench --target x",
            "ukehi wal",
            "ukehi restore --from f --data-dir d --cluster x/y",
            "ukehi restore --from f --data-dir d --archive a --follow newest",
        ] {
            assert_eq!(Cli::try_parse_from(line.split_whitespace()).expect_err(line).exit_code(), 2, "{line}");
        }
    }

    #[test]
    fn errors_have_causes_and_advice() {
        let refused: Result<(), _> = Err(io::Error::other("address in use"));
        let error =
            refused.context("port 7101 can't be opened").context(Advice("end the other node")).expect_err("an error");
        let said = "error: port 7101 can't be opened\n  caused by: address in use\n  what to do: end the other node\n";
        assert_eq!(explain(&error), said);
        assert_eq!(explain(&anyhow::anyhow!("odd")), "error: odd\n");
    }

    #[test]
    fn usage_errors_refer_to_the_help() {
        let error = StartArgs::default().resolve(&|_| None).expect_err("no directory").into();
        assert!(explain(&error).ends_with("\n  what to do: see `ukehi start --help`\n"), "{}", explain(&error));
    }
}
