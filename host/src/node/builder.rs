//! Configures and starts a node.

use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use amaters_cluster_core::{Config, ConfigError, FailoverConfig};
use tokio::runtime::Handle as Sockets;

use super::inbox::Inlet;
use super::runtime::{EngineKind, NewStateMachine, OpenSnapshots, OpenStorage};
use super::{Network, RaftNode, TypedNode};
use crate::durable::{FileOptions, Identity, OpenDataDir, own_keys};
use crate::encryption::{KeyFile, KeyProvider, KeyReader};
use crate::engine::SandboxLimits;
use crate::error::{RaftError, RaftResult};
use crate::kv::KeyValue;
use crate::log::{StateMachine, Typed, TypedStateMachine};
use crate::persistence::{OnDurable, RaftPersistence};
use crate::snapshot::{OnSnapshot, SnapshotStore};
use crate::tls::Tls;
use crate::transport::AdminAddresses;
use crate::wal::CorruptionPolicy;
use crate::witness::{AnyWitness, DEFAULT_DELAY, Witness};

mod prepared;

pub use prepared::PreparedNode;

/// Configures a node: see [`RaftNode::builder`].
///
/// Without a data directory, a node keeps everything in memory, for tests and experiments. With
/// one, it is durable and encrypted, and refuses to start if data could be lost: if another node
/// uses the directory, if it belongs to another node or cluster, or if the journal is missing.
///
/// ```
/// use amaters_cluster::encryption::{KeyFile, create_key_file};
/// use amaters_cluster::{RaftConfig, RaftNode};
///
/// # let dir = tempfile::tempdir()?;
/// # let dir = dir.path();
/// # let sockets = [(); 3].map(|()| std::net::TcpListener::bind("127.0.0.1:0").expect("a port"));
/// # let [one, two, three] = [0, 1, 2].map(|n| sockets[n].local_addr().expect("bound").to_string());
/// create_key_file(&dir.join("log.keys"))?; // once; all nodes use the same file
/// let peers = [(1, one), (2, two), (3, three)]; // for example "10.0.0.1:7101"
/// let start = |id: u64| {
///     RaftNode::builder(RaftConfig::with_addresses(id, peers.clone()))
///         .data_dir(dir.join(id.to_string()))
///         .keys(KeyFile::new(dir.join("log.keys")))
/// #       .listener(sockets[id as usize - 1].try_clone().expect("a descriptor"))
///         .start()
/// };
/// let nodes = [start(1)?, start(2)?, start(3)?];
/// nodes[2].propose("SET motto durable")?;
/// assert_eq!(nodes[0].query("GET motto")?, "durable");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[must_use = "a builder does nothing until the node is started"]
pub struct RaftNodeBuilder {
    config: Config,
    cluster: String,
    keys: KeySetting,
    directory: Option<PathBuf>,
    file_options: FileOptions,
    files: Option<OpenDataDir>,
    archive: Option<PathBuf>,
    listener: ListenerSetting,
    admin: AdminAddresses,
    sockets: Option<Sockets>,
    tls_setting: TlsSetting,
    network: Option<JoinNetwork>,
    engine: Option<EngineKind>,
    limits: SandboxLimits,
    open_storage: Option<OpenStorage>,
    open_snapshots: Option<OpenSnapshots>,
    new_machine: NewStateMachine,
    machine: &'static str,
    registry: prometheus::Registry,
    failover: FailoverConfig,
    witness: Option<Arc<dyn AnyWitness>>,
    witness_delay: Duration,
}

/// Connects the node to a network. Takes the [`Inlet`] for envelopes to this node, and returns the
/// [`Network`] for envelopes to others.
type JoinNetwork = Box<dyn FnOnce(Inlet) -> RaftResult<Arc<dyn Network>> + Send>;

/// The source of the log's keys.
enum KeySetting {
    /// Not configured: a single node with a data directory creates its own key file.
    Default,
    Off,
    Source(KeyReader),
}

/// The protection of connections between nodes.
enum TlsSetting {
    /// Not configured: only connections from this machine are accepted.
    Default,
    Plain,
    Tls(Tls),
}

/// Where the node accepts connections.
enum ListenerSetting {
    /// The node's own address in the configuration.
    Own,
    At(SocketAddr),
    Open(TcpListener),
}

impl RaftNodeBuilder {
    pub(super) fn new(config: Config) -> Self {
        Self {
            config,
            cluster: "ukehi".to_owned(),
            keys: KeySetting::Default,
            directory: None,
            file_options: FileOptions::default(),
            files: None,
            archive: None,
            listener: ListenerSetting::Own,
            admin: AdminAddresses::default(),
            sockets: None,
            tls_setting: TlsSetting::Default,
            network: None,
            engine: None,
            limits: SandboxLimits::default(),
            open_storage: None,
            open_snapshots: None,
            new_machine: Box::new(|| Box::new(KeyValue::default())),
            machine: KeyValue::name(),
            registry: prometheus::Registry::new(),
            failover: FailoverConfig::default(),
            witness: None,
            witness_delay: DEFAULT_DELAY,
        }
    }

    /// Stores journal and snapshots in this directory, which is created if necessary. The node
    /// continues with the data that is already there.
    pub fn data_dir(mut self, path: impl AsRef<Path>) -> Self {
        self.directory = Some(path.as_ref().to_owned());
        self
    }

    /// The cluster's name, which must be the same on all nodes: 1 to 255 bytes, by default `ukehi`.
    /// Nodes and data of other clusters are refused.
    pub fn cluster(mut self, name: impl Into<String>) -> Self {
        self.cluster = name.into();
        self
    }

    /// Encrypts commands and snapshots with keys from this source, and protects the log with a
    /// chain of HMACs. All nodes need the same keys. The source is read at the start, and again
    /// when a version is missing or the key changes
    /// ([`Handle::rotate_key`](super::Handle::rotate_key)). A new log needs version 1.
    ///
    /// A single node with a data directory does not need this: it creates a key file beside the
    /// directory ([`own_key_file`](crate::durable::own_key_file)). From here on, core dumps of the
    /// process are disabled, because they would contain keys.
    pub fn keys(mut self, source: impl KeyProvider + 'static) -> Self {
        self.keys = KeySetting::Source(KeyReader::new(Box::new(source)));
        self
    }

    /// Disables encryption. Must be set on all nodes of the cluster, from the first start on.
    pub fn without_encryption(mut self) -> Self {
        self.keys = KeySetting::Off;
        self
    }

    /// Uses TLS between nodes, and accepts only connections with a certificate of the cluster.
    /// Either all nodes use it, or none. A node that other machines can reach needs this or
    /// [`RaftNodeBuilder::without_tls`].
    pub fn tls(mut self, tls: Tls) -> Self {
        self.tls_setting = TlsSetting::Tls(tls);
        self
    }

    /// Accepts connections from other machines without TLS. Anyone who can reach the port can then
    /// read and change all data.
    pub fn without_tls(mut self) -> Self {
        self.tls_setting = TlsSetting::Plain;
        self
    }

    /// Accepts connections from other nodes at this address instead of the node's own address in
    /// the configuration, for example if that is a host name or a proxy.
    pub fn listen(mut self, address: SocketAddr) -> Self {
        self.listener = ListenerSetting::At(address);
        self
    }

    /// Accepts connections from other nodes on this socket.
    pub fn listener(mut self, socket: TcpListener) -> Self {
        self.listener = ListenerSetting::Open(socket);
        self
    }

    /// Runs the connections to other nodes on this runtime. By default they share the node's
    /// thread, which is best with few processors.
    pub fn sockets_on(mut self, runtime: Sockets) -> Self {
        self.sockets = Some(runtime);
        self
    }

    /// What to do if the journal is damaged. By default, the node refuses to start.
    pub fn on_corruption(mut self, policy: CorruptionPolicy) -> Self {
        self.file_options.on_corruption = policy;
        self
    }

    /// The size of the journal's segments in bytes: 4 MiB to 1 GiB, by default 32 MiB.
    pub fn segment_size(mut self, bytes: u64) -> Self {
        self.file_options.segment_size = bytes;
        self
    }

    /// Copies all committed entries to this directory, which must exist, from the data directory's
    /// journal. It should be on another disk. If that disk fails or is slow, the node itself is not
    /// affected. `ukehi restore --until` restores an earlier state from a backup and the archive; other
    /// state machines than the key-value map can read it with
    /// [`ArchiveReader`](crate::archive::ArchiveReader).
    pub fn archive(mut self, dir: impl AsRef<Path>) -> Self {
        self.archive = Some(dir.as_ref().to_owned());
        self
    }

    /// Lets either of two voters go on when the other one fails: see [`witness`](crate::witness).
    /// Both nodes need the same object, and each cluster its own. With more or fewer voters, it is
    /// not used.
    pub fn witness(mut self, witness: impl Witness) -> Self {
        self.witness = Some(Arc::new(witness));
        self
    }

    /// How long the other voter must be silent before this node turns to the witness: 1 ms to 1 hour,
    /// by default 1 s. If the link between the nodes fails, the one with the shorter delay goes on.
    pub fn witness_delay(mut self, delay: Duration) -> Self {
        self.witness_delay = delay;
        self
    }

    /// Uses a custom network. The function takes the [`Inlet`] for envelopes to this node, and
    /// returns the [`Network`] for envelopes to others;
    /// [`MemoryNetwork::join`](crate::MemoryNetwork::join) is an example.
    pub fn network(mut self, join: impl FnOnce(Inlet) -> RaftResult<Arc<dyn Network>> + Send + 'static) -> Self {
        self.network = Some(Box::new(join));
        self
    }

    /// Stores the journal in a custom storage instead of a data directory. Requires
    /// [`RaftNodeBuilder::snapshots`] as well: the journal is truncated after a snapshot, so
    /// snapshots must be as durable as the journal. The function is called at the start, and again
    /// if the component had to be replaced.
    ///
    /// The storage must provide the guarantees of a data directory: keep a second node from using
    /// it, and never return an older copy of the journal. A lost journal is detected by the other
    /// nodes.
    pub fn storage(
        mut self,
        open: impl Fn(OnDurable) -> RaftResult<Box<dyn RaftPersistence>> + Send + 'static,
    ) -> Self {
        self.open_storage = Some(Box::new(open));
        self
    }

    /// Stores snapshots in a custom store. Required with [`RaftNodeBuilder::storage`]. The function
    /// is called at the start, and again if the component had to be replaced.
    pub fn snapshots(
        mut self,
        open: impl Fn(OnSnapshot) -> RaftResult<Box<dyn SnapshotStore>> + Send + 'static,
    ) -> Self {
        self.open_snapshots = Some(Box::new(open));
        self
    }

    /// The state machine, by default the key-value map of [`kv`](crate::kv). The function creates
    /// an empty one, and is called again if the component had to be replaced.
    pub fn state_machine<M: StateMachine>(mut self, new: impl Fn() -> M + Send + 'static) -> Self {
        self.new_machine = Box::new(move || Box::new(new()));
        self.machine = M::name();
        self
    }

    /// Starts the node with a state machine that has its own types for commands, results and
    /// queries.
    ///
    /// # Errors
    /// As [`RaftNodeBuilder::start`].
    pub fn start_typed<M: TypedStateMachine>(self) -> RaftResult<TypedNode<M>> {
        self.state_machine(Typed::<M>::default).start().map(TypedNode::new)
    }

    /// What runs the core, by default the embedded component in a sandbox.
    pub fn engine(mut self, engine: EngineKind) -> Self {
        self.engine = Some(engine);
        self
    }

    /// The resource limits of the sandbox.
    pub fn limits(mut self, limits: SandboxLimits) -> Self {
        self.limits = limits;
        self
    }

    /// The delay that subscribers of [`RaftNode::events`] are advised to wait while there is no
    /// leader.
    pub fn failover(mut self, config: FailoverConfig) -> Self {
        self.failover = config;
        self
    }

    /// Registers the node's metrics in this registry.
    pub fn metrics(mut self, registry: &prometheus::Registry) -> Self {
        self.registry = registry.clone();
        self
    }

    /// Opens, checks and locks the data directory. Nothing is written or started yet, so the
    /// program can inspect the data first.
    ///
    /// # Errors
    /// A setting is out of range; the directory can't be used, belongs to another node or is in
    /// use; or its keys are missing.
    pub fn prepare(mut self) -> RaftResult<PreparedNode> {
        self.machine.clone_into(&mut self.config.state_machine);
        self.config.validate()?;
        if let TlsSetting::Tls(tls) = &self.tls_setting {
            tls.check_owner(&self.cluster, self.config.id)?;
        }
        let Some(path) = self.directory.take() else {
            if !self.config.addresses.is_empty() {
                tracing::warn!(
                    "node {} has no data directory, so its data is lost when the process ends",
                    self.config.id
                );
            }
            return Ok(PreparedNode { builder: self });
        };
        if self.config.read_only {
            let expected = "not with a data directory, which knows by itself: choose what happens by `on_corruption`";
            return Err(refused("read_only", "set", expected));
        }
        let alone = self.config.voters == [self.config.id];
        let identity = Identity {
            cluster: self.cluster.clone(),
            node: self.config.id,
            sealed: !matches!(self.keys, KeySetting::Off),
            machine: self.machine.to_owned(),
        };
        if matches!(self.keys, KeySetting::Default) && !alone {
            let expected = "the keys that all nodes have (`keys`), or `without_encryption` on all of them";
            return Err(refused("the builder's keys", "nothing", expected));
        }
        let mut files = OpenDataDir::open(&path, &identity, self.file_options, &mut self.config)?;
        if matches!(self.keys, KeySetting::Default) {
            self.keys = KeySetting::Source(KeyReader::new(Box::new(KeyFile::new(own_keys(&files.data_dir)?))));
        }
        files.register(&self.registry);
        files.archive_in(self.archive.as_deref(), self.config.id, &self.registry);
        self.files = Some(files);
        Ok(PreparedNode { builder: self })
    }

    /// Starts the node on its own thread: reads the journal, and returns when the node accepts
    /// requests. Blocks until then, but may be called from asynchronous code.
    ///
    /// # Errors
    /// As [`RaftNodeBuilder::prepare`] and [`PreparedNode::start`].
    pub fn start(self) -> RaftResult<RaftNode> {
        self.prepare()?.start()
    }

    /// Like [`RaftNodeBuilder::start`], but runs the node as a task of the current tokio runtime.
    /// [`PreparedNode::start_on_runtime`] explains when this is useful.
    ///
    /// # Errors
    /// As [`RaftNodeBuilder::start`].
    pub async fn start_on_runtime(self) -> RaftResult<RaftNode> {
        self.prepare()?.start_on_runtime().await
    }
}

fn refused(field: &'static str, got: &str, expected: &str) -> RaftError {
    ConfigError { field, got: got.to_owned(), expected: expected.to_owned() }.into()
}
