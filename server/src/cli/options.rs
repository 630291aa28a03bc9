//! Options of `ukehi start`: flags, environment variables and the configuration file, combined into
//! checked [`StartOptions`].
//!
//! Flags take precedence over variables, variables over the file, and the file over defaults. The
//! names are the same in all three: `--data-dir`, `UKEHI_DATA_DIR`, `data-dir = "…"`. Only the
//! peers differ:
//!
//! ```text
//! --peer 1=127.0.0.1:7101 --peer 2=127.0.0.1:7102          a flag for each
//! UKEHI_PEER=1=127.0.0.1:7101,2=127.0.0.1:7102             separated by commas
//! [peers]                                                  a table, at the end of the file
//! 1 = "127.0.0.1:7101"
//! 2 = "127.0.0.1:7102"
//! ```
//!
//! The peers are taken from a single source: those of flags and of the file are not combined.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use amaters_cluster_core::{Config, NodeId};
use clap::Args;

mod consensus;
mod encryption;
mod failure;
mod login;
mod members;
mod parse;
mod sources;
mod summary;
#[cfg(test)]
mod tests;
mod tls;
mod variables;
mod witness;

use consensus::resolve_core;
pub use encryption::{EncryptionArgs, EncryptionChoice};
pub use failure::FailureArgs;
pub use login::{AccessArgs, Credentials, Login, LoginArgs};
use members::{MemberOptions, resolve_members};
pub(super) use parse::host_and_port;
pub use sources::{Origin, UsageError};
use sources::{Setting, SettingSources};
pub use tls::TlsArgs;
pub(super) use variables::TEST_COMPONENT;
pub use witness::{WitnessArgs, WitnessOptions};

use amaters_cluster::tls::TlsFiles;

use amaters_cluster::wal::{CorruptionPolicy, WalOptions};

/// The smallest `--memory-limit`.
pub(crate) const MIN_MEMORY: u64 = 64 << 20;

/// Parses a cluster's name, for commands that take one.
pub(super) fn cluster_name(text: &str) -> Result<String, &'static str> {
    parse::cluster(text).ok_or(CLUSTER)
}

/// Parses a path, for commands that create one.
pub(super) fn path(text: &str) -> Result<PathBuf, String> {
    parse::path(text).ok_or_else(|| format!("expected {PATH}"))
}

/// The admin addresses that the environment or the configuration file sets, for commands on the
/// same machine. `None` if there are none. Errors of the file are reported with its other options.
pub(super) fn local_admin(variable: &dyn Fn(&str) -> Option<String>) -> Option<Vec<String>> {
    let text = SettingSources::open(None, variable).ok()?.text("admin", None)?;
    let reachable = |address: &str| match address.parse::<SocketAddr>() {
        Ok(address) if address.ip().is_unspecified() => {
            let loopback: IpAddr =
                if address.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() };
            SocketAddr::new(loopback, address.port()).to_string()
        }
        _ => address.to_owned(),
    };
    Some(text.split(',').map(str::trim).map(reachable).collect())
}

/// Checked options of a node.
#[derive(Clone, Debug)]
pub struct StartOptions {
    /// This node's id.
    pub id: NodeId,
    /// The cluster's name: nodes and data directories of other clusters are rejected. 1 to 64
    /// letters, digits, `.`, `_`, `-`.
    pub cluster: String,
    /// The node's data directory.
    pub data_dir: PathBuf,
    /// Address to listen at for other nodes.
    pub listen: SocketAddr,
    /// Address to listen at for clients (RESP).
    pub client: SocketAddr,
    /// Address to listen at for operators (HTTP).
    pub admin: SocketAddr,
    /// Address to listen at for requests of apps; `None` if the node serves none.
    pub http: Option<SocketAddr>,
    /// The addresses of all voters including this node, as `host:port`. The host may be a name.
    pub peers: BTreeMap<NodeId, String>,
    /// Admin addresses of a cluster to join, instead of bootstrapping one with the peers.
    pub join: Vec<String>,
    /// Address of this node for other nodes, as `host:port`.
    pub advertise: String,
    /// The witness of two nodes.
    pub witness: WitnessOptions,
    /// Settings of the consensus core, except its `seed`.
    pub core: Config,
    /// How the core runs.
    pub engine: EngineChoice,
    /// Whether AES and HMAC are computed in the sandbox instead of by the host.
    pub aes_in_sandbox: bool,
    /// Format of log lines.
    pub log_format: LogFormat,
    /// Filter for log lines, as `tracing` directives.
    pub log_filter: String,
    /// Maximum memory of the sandbox: 64 MiB to 4 GiB. The log in memory may use half of it.
    pub memory_limit: usize,
    /// Size of a WAL segment: 4 MiB to 1 GiB.
    pub segment_size: u64,
    /// Directory for copies of all committed entries; `None` for no archive.
    pub archive: Option<PathBuf>,
    /// How the node reacts to damaged files.
    pub on_corruption: CorruptionPolicy,
    /// Maximum number of clients: 1 to 1,000,000.
    pub max_clients: usize,
    /// Idle time after which a client is disconnected; zero disables this.
    pub client_idle_timeout: Duration,
    /// Encryption of the log and the source of its keys.
    pub encryption: EncryptionChoice,
    /// Certificates. With them, all ports use TLS.
    pub tls: Option<TlsFiles>,
    /// Credentials for the cluster to join.
    pub login: Option<Login>,
    /// Whether listening beyond loopback without TLS is allowed.
    pub insecure: bool,
}

/// How the consensus core runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EngineChoice {
    /// As a WebAssembly component in a sandbox.
    Wasm,
    /// Natively, to measure the overhead of the sandbox.
    Native,
}

/// Format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// Text for people.
    Human,
    /// A JSON object per line.
    Json,
}

/// Flags of `ukehi start`. The values are strings: [`StartArgs::resolve`] checks them together with
/// those from other sources.
///
/// The names of environment variables and configuration keys are derived from the flags.
#[derive(Args, Clone, Debug, Default)]
#[command(after_help = "Every option can stand in the file as well (data-dir = \"…\"; peers as a table: [peers] 1 = \
                        \"HOST:PORT\") and in the environment (UKEHI_DATA_DIR=…; peers with commas: \
                        UKEHI_PEER=1=HOST:PORT,2=HOST:PORT). A flag goes before a variable, a variable before the \
                        file.\n\nWithout any --peer the node is a cluster of one; with --join it becomes a member of \
                        one that runs. Once members have been changed, the log has them, and --peer is for the first \
                        start alone.\n\nThe log is encrypted unless --no-encryption says otherwise. Nodes of a \
                        cluster have the same keys: `ukehi key generate --out FILE` makes them, once, and each node \
                        gets a copy.")]
pub struct StartArgs {
    /// This node's id, from 1 [default: 1 for a cluster of one]
    #[arg(long)]
    pub id: Option<String>,
    /// The node's data directory
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<String>,
    /// Address to listen at for other nodes [default: this node's --peer address, else
    /// 127.0.0.1:7101]
    #[arg(long, value_name = "IP:PORT")]
    pub listen: Option<String>,
    /// Address to listen at for clients, in Redis' protocol [default: 127.0.0.1:6391]
    #[arg(long, value_name = "IP:PORT")]
    pub client: Option<String>,
    /// Address to listen at for /status, /healthz, /readyz and /metrics [default: 127.0.0.1:8091]
    #[arg(long, value_name = "IP:PORT")]
    pub admin: Option<String>,
    /// Address at which this node serves the cluster's apps, such as 127.0.0.1:8080 [default: none]
    #[arg(long, value_name = "IP:PORT")]
    pub http: Option<String>,
    /// A voter's address; repeated for each node of the cluster, including this one (1 to 7)
    #[arg(long, value_name = "ID=HOST:PORT")]
    pub peer: Vec<String>,
    /// Joins the cluster of the nodes with these admin addresses, which should include the leader's
    #[arg(long, value_name = "ADDR[,ADDR]")]
    pub join: Option<String>,
    /// Address for other nodes, if this node joins a cluster [default: its --listen address]
    #[arg(long, value_name = "HOST:PORT")]
    pub advertise: Option<String>,
    /// The witness of two nodes.
    #[command(flatten)]
    pub witness: WitnessArgs,
    /// The keys of the log.
    #[command(flatten)]
    pub encryption: EncryptionArgs,
    /// Certificates.
    #[command(flatten)]
    pub tls: TlsArgs,
    /// Credentials for the cluster to join.
    #[command(flatten)]
    pub login: LoginArgs,
    /// Reads options from a TOML file
    #[arg(long, value_name = "FILE.toml")]
    pub config: Option<String>,
    /// The cluster's name: nodes and data of other clusters are rejected [default: ukehi]
    #[arg(long, value_name = "NAME")]
    pub cluster: Option<String>,
    /// Allows listening beyond loopback without TLS: anyone who can reach a port can then read and
    /// change all data
    #[arg(long)]
    pub insecure: bool,
    /// Format of log lines: human or json [default: human]
    #[arg(long, value_name = "FORMAT")]
    pub log_format: Option<String>,
    /// off, error, warn, info, debug, trace, or filter directives such as
    /// info,amaters_cluster=debug [default: info]
    #[arg(long, value_name = "LEVEL")]
    pub log_level: Option<String>,
    /// Minimum election timeout [default: 150ms]
    #[arg(long, value_name = "TIME")]
    pub election_timeout_min: Option<String>,
    /// Maximum election timeout [default: twice the minimum]
    #[arg(long, value_name = "TIME")]
    pub election_timeout_max: Option<String>,
    /// Interval of the leader's heartbeats [default: a third of the minimum election timeout]
    #[arg(long, value_name = "TIME")]
    pub heartbeat_interval: Option<String>,
    /// Enables lease reads, which need no round of heartbeats. Set it on all nodes, and only if all
    /// clocks run evenly and no machine is suspended or migrated while it runs
    #[arg(long)]
    pub lease_reads: bool,
    /// Maximum difference in speed between two clocks: 1% to 100%, for --lease-reads [default: 10%]
    #[arg(long, value_name = "PERCENT")]
    pub max_clock_drift: Option<String>,
    /// Time without disk progress after which a leader transfers leadership [default: 1s]
    #[arg(long, value_name = "TIME")]
    pub disk_stall_timeout: Option<String>,
    /// Options of the failure detector.
    #[command(flatten)]
    pub failure: FailureArgs,
    /// Maximum memory of the sandbox, of which the log may use half [default: 2GiB]
    #[arg(long, value_name = "SIZE")]
    pub memory_limit: Option<String>,
    /// Takes a snapshot after the log has grown by this size in memory, or by the size of the last
    /// snapshot; 0 disables this [default: 64MiB]
    #[arg(long, value_name = "SIZE")]
    pub snapshot_every_bytes: Option<String>,
    /// Takes a snapshot after the log has grown by this number of entries; 0 disables this
    /// [default: 0]
    #[arg(long, value_name = "N")]
    pub snapshot_every_entries: Option<String>,
    /// Number of snapshots to keep, with the log on disk since the oldest of them: 1 to 16
    /// [default: 2]
    #[arg(long, value_name = "N")]
    pub snapshots_kept: Option<String>,
    /// Size of a WAL segment [default: 32MiB]
    #[arg(long, value_name = "SIZE")]
    pub segment_size: Option<String>,
    /// Copies all committed writes to this directory on another disk, from which `ukehi restore
    /// --until` restores an earlier state. It must exist [default: no archive]
    #[arg(long, value_name = "DIR")]
    pub archive: Option<String>,
    /// Reaction to damaged files. refuse: don't start. repair: restore them from the other nodes,
    /// without voting until that is complete. read-only: serve the remaining data to connections
    /// that send READONLY, without taking part in the cluster or changing files. cut: truncate the
    /// journal at the first damaged record, which loses acknowledged entries that may be committed;
    /// only for a single node, or as a last resort [default: refuse]
    #[arg(long, value_name = "POLICY")]
    pub on_corruption: Option<String>,
    /// Maximum number of clients [default: 10000]
    #[arg(long, value_name = "N")]
    pub max_clients: Option<String>,
    /// Disconnects clients after this idle time; 0 disables this [default: 30m]
    #[arg(long, value_name = "TIME")]
    pub client_idle_timeout: Option<String>,
    /// Where to compute AES and HMAC: `host`, with the processor's instructions, or `sandbox`, by
    /// the core itself and more slowly [default: host]
    #[arg(long, value_name = "WHERE")]
    pub aes: Option<String>,
    /// How the consensus core runs: wasm or native
    #[arg(long, hide = true)]
    pub engine: Option<String>,
}

impl StartArgs {
    /// Adds the options from the environment and the configuration file, and checks all values.
    /// `variable` looks up an environment variable.
    ///
    /// # Errors
    /// The first invalid option, where it is set, and the expected values.
    #[expect(clippy::too_many_lines, reason = "a table of the options")]
    pub fn resolve(self, variable: &dyn Fn(&str) -> Option<String>) -> Result<StartOptions, UsageError> {
        let sources = SettingSources::open(self.config.as_deref(), variable)?;
        let MemberOptions { id, peers, listen, join, advertise } = resolve_members(&sources, &self)?;
        let (tls, login) = (self.tls.resolve(&sources)?, self.login.resolve(&sources)?);
        let insecure = self.insecure.then_some("true");
        let insecure = sources.value_or("insecure", insecure, false, "true or false", parse::truth)?;
        if insecure.value && tls.is_some() {
            return Err(insecure.refuse("no --insecure with --ca, --cert and --key, which enable TLS"));
        }
        let client = sources.value_or("client", self.client.as_deref(), loopback(6391), ADDRESS, parse::address)?;
        let admin = sources.value_or("admin", self.admin.as_deref(), loopback(8091), ADDRESS, parse::address)?;
        let http = sources.value("http", self.http.as_deref(), ADDRESS, parse::address)?;
        let addresses: Vec<_> = [&listen, &client, &admin].into_iter().chain(&http).collect();
        check_addresses(&addresses, insecure.value || tls.is_some())?;
        let memory_limit = sources.value_or(
            "memory-limit",
            self.memory_limit.as_deref(),
            2 << 30,
            "a size of 64MiB to 4GiB, such as 512MiB",
            parse::size(MIN_MEMORY, 4 << 30),
        )?;
        let memory_limit = usize::try_from(memory_limit.value).unwrap_or(usize::MAX);
        let core = resolve_core(&sources, &self, id, &peers, memory_limit)?;
        let encryption = self.encryption.resolve(&sources, peers.len() == 1, !join.is_empty())?;
        Ok(StartOptions {
            id,
            cluster: sources.setting(
                "cluster",
                self.cluster.as_deref(),
                "ukehi".to_owned(),
                CLUSTER,
                parse::cluster,
            )?,
            data_dir: sources
                .value("data-dir", self.data_dir.as_deref(), PATH, parse::path)?
                .ok_or_else(no_data_dir)?
                .value,
            listen: listen.value,
            client: client.value,
            admin: admin.value,
            http: http.map(|it| it.value),
            peers,
            join,
            advertise,
            witness: self.witness.resolve(&sources)?,
            core,
            engine: sources.setting(
                "engine",
                self.engine.as_deref(),
                EngineChoice::Wasm,
                "wasm or native",
                parse::engine,
            )?,
            aes_in_sandbox: sources.setting(
                "aes",
                self.aes.as_deref(),
                false,
                "host or sandbox",
                parse::aes_in_sandbox,
            )?,
            log_format: sources.setting(
                "log-format",
                self.log_format.as_deref(),
                LogFormat::Human,
                "human or json",
                parse::format,
            )?,
            log_filter: sources.setting(
                "log-level",
                self.log_level.as_deref(),
                "info".to_owned(),
                LOG_LEVEL,
                parse::log_filter,
            )?,
            memory_limit,
            segment_size: sources.setting(
                "segment-size",
                self.segment_size.as_deref(),
                WalOptions::default().segment_size,
                "a size of 4MiB to 1GiB, such as 32MiB",
                parse::size(4 << 20, 1 << 30),
            )?,
            archive: sources.value("archive", self.archive.as_deref(), PATH, parse::path)?.map(|it| it.value),
            on_corruption: sources.setting(
                "on-corruption",
                self.on_corruption.as_deref(),
                CorruptionPolicy::Refuse,
                "refuse, repair, read-only or cut",
                parse::corruption_policy,
            )?,
            max_clients: sources.setting(
                "max-clients",
                self.max_clients.as_deref(),
                10_000,
                "1 to 1000000",
                parse::number(1, 1_000_000),
            )?,
            client_idle_timeout: sources.setting(
                "client-idle-timeout",
                self.client_idle_timeout.as_deref(),
                Duration::from_secs(1800),
                TIME,
                parse::time,
            )?,
            encryption,
            tls,
            login,
            insecure: insecure.value,
        })
    }
}

const PATH: &str = "a path without quotes, and without ~, which only a shell replaces";
const ADDRESS: &str = "IP:PORT, such as 127.0.0.1:7101";
const PEER: &str = "ID=HOST:PORT with an id from 1 and a port from 1, such as 2=10.0.0.2:7101";
const JOIN: &str = "admin addresses of the cluster, such as 127.0.0.1:8091";
const TIME: &str = "a time, such as 150ms or 2s";
const PERCENT: &str = "a whole number of percent, such as 10%";
const CLUSTER: &str = "1 to 64 letters, digits, '.', '_' or '-'";
const LOG_LEVEL: &str = "off, error, warn, info, debug, trace, or filter directives such as info,amaters_cluster=debug";

fn loopback(port: u16) -> SocketAddr {
    SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), port)
}

fn no_data_dir() -> UsageError {
    UsageError::missing("data-dir", "a directory for the node's data (--data-dir DIR)")
}

fn check_addresses(addresses: &[&Setting<SocketAddr>], may_be_reached: bool) -> Result<(), UsageError> {
    for (at, address) in addresses.iter().enumerate() {
        if !may_be_reached && !address.value.ip().to_canonical().is_loopback() {
            let Setting { key, given, origin, .. } = (*address).clone();
            return Err(UsageError::NoTls { key, got: given, origin });
        }
        if let Some(other) =
            addresses[..at].iter().find(|other| other.value == address.value && address.value.port() != 0)
        {
            return Err(address.refuse(format!("another address than that of {}", other.key)));
        }
    }
    Ok(())
}
