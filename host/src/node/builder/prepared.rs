//! Starts a node whose data directory is open.

use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use amaters_cluster_core::sealing::Boot;
use amaters_cluster_core::{Encryption, NodeId};
use tokio::runtime::{Handle as Sockets, RuntimeFlavor};
use tokio::sync::{oneshot, watch};

use super::{KeySetting, ListenerSetting, RaftNodeBuilder, TlsSetting, refused};
use crate::durable::{DataDir, MembershipRecorder};
use crate::encryption::{self, KeyReader};
use crate::engine::{COMPONENT, EngineError, Sandbox};
use crate::error::{RaftError, RaftResult};
use crate::node::counters::{divergence_counter, trap_counter};
use crate::node::doubt::Doubt;
use crate::node::events::EventBus;
use crate::node::inbox::{Inbox, Inlet};
use crate::node::own_runtime::OwnRuntime;
use crate::node::runtime::{EngineKind, NodeRuntime, SalvageFiles, in_memory, snapshots_in_memory};
use crate::node::witness::WitnessLink;
use crate::node::{EndSignal, Handle, Network, NodeExecution, NodeFuture, RaftNode};
use crate::snapshot::SnapshotManager;
use crate::transport::{AdminAddresses, MemoryNetwork, Transport, TransportConfig, TransportLimits, TransportMetrics};

/// The time limit for closing connections to other nodes when the node stops.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(1500);

/// A node whose data directory is open and locked, but which has not started yet. Returned by
/// [`RaftNodeBuilder::prepare`].
#[must_use = "it does nothing until it is started"]
pub struct PreparedNode {
    pub(super) builder: RaftNodeBuilder,
}

/// The parts of a running transport, which stop after the node.
struct RunningTransport {
    transport: Transport,
    stop: watch::Sender<bool>,
}

impl PreparedNode {
    /// The data directory, if the node has one.
    #[must_use]
    pub fn data_dir(&self) -> Option<&DataDir> {
        self.builder.files.as_ref().map(|files| &*files.data_dir)
    }

    /// A description of the journal's damage, if the node runs in read-only mode
    /// ([`CorruptionPolicy::ReadOnly`](crate::CorruptionPolicy::ReadOnly)).
    #[must_use]
    pub fn damage(&self) -> Option<&str> {
        self.builder.files.as_ref()?.damage.as_deref()
    }

    /// As [`RaftNodeBuilder::listener`].
    pub fn listener(self, socket: TcpListener) -> Self {
        Self { builder: self.builder.listener(socket) }
    }

    /// The address of this node's administration port, which nodes exchange when they connect.
    pub fn admin(mut self, addresses: AdminAddresses) -> Self {
        self.builder.admin = addresses;
        self
    }

    /// As [`RaftNodeBuilder::sockets_on`].
    pub fn sockets_on(self, runtime: Sockets) -> Self {
        Self { builder: self.builder.sockets_on(runtime) }
    }

    /// Starts the node on its own thread: reads the journal, and returns when the node accepts
    /// requests. Blocks until then, but may be called from asynchronous code.
    ///
    /// # Errors
    /// The journal can't be read, the address is not available, or the sandbox can't be created.
    pub fn start(self) -> RaftResult<RaftNode> {
        let failed = |error: std::io::Error| EngineError::Load(format!("its thread can't be started: {error}"));
        let runtime = OwnRuntime::new().map_err(failed)?;
        let sockets = self.builder.sockets.clone().unwrap_or_else(|| runtime.get().handle().clone());
        let (node, started) = self.launch(&sockets, |running| {
            let thread =
                std::thread::Builder::new().name("raft".to_owned()).spawn(move || runtime.get().block_on(running));
            Ok(NodeExecution::Thread(thread.map_err(failed)?))
        })?;
        match pollster::block_on(started) {
            Ok(()) => Ok(node),
            // The sender is dropped if the node ended before it was ready.
            Err(_) => Err(node.shutdown().err().unwrap_or(RaftError::ShuttingDown)),
        }
    }

    /// Like [`PreparedNode::start`], but runs the node as a task of the current tokio runtime. With
    /// few processors, this saves wake-ups between the node's thread and that of the program's
    /// sockets. However, the node's turns and the reading of the journal occupy that thread. On a
    /// single-threaded runtime, the blocking calls of [`RaftNode`] return [`RaftError::OwnThread`];
    /// use those of [`Handle`] instead.
    ///
    /// # Errors
    /// As [`PreparedNode::start`].
    pub async fn start_on_runtime(self) -> RaftResult<RaftNode> {
        let sockets = Sockets::current();
        let alone = sockets.runtime_flavor() == RuntimeFlavor::CurrentThread;
        let thread = alone.then(|| std::thread::current().id());
        let spawn = |running| Ok(NodeExecution::Task { task: tokio::spawn(running), thread });
        let (mut node, started) = self.launch(&sockets, spawn)?;
        if started.await.is_ok() {
            return Ok(node);
        }
        let Some(NodeExecution::Task { task, .. }) = node.execution.take() else { return Err(RaftError::ShuttingDown) };
        Err(task.await.ok().and_then(Result::err).unwrap_or(RaftError::ShuttingDown))
    }

    /// Starts the node's task. The returned receiver resolves when the node accepts requests.
    fn launch(
        self,
        sockets: &Sockets,
        run: impl FnOnce(NodeFuture) -> RaftResult<NodeExecution>,
    ) -> RaftResult<(RaftNode, oneshot::Receiver<()>)> {
        let mut this = self.builder;
        let key_reader = this.load_keys()?;
        let own = (this.open_storage.take(), this.open_snapshots.take());
        let (open_storage, open_snapshots) = match (own, &this.files) {
            ((None, None), Some(files)) => (files.storage(), files.snapshots()),
            ((None, None), None) => (in_memory(), snapshots_in_memory()),
            ((Some(storage), Some(snapshots)), None) => (storage, snapshots),
            (_, Some(_)) => return Err(refused("the builder's storage", "a data directory, too", "one of the two")),
            _ => {
                let expected = "both storage and snapshots, or neither: what one lets go of, the other has to keep";
                return Err(refused("the builder's storage", "one of storage and snapshots", expected));
            }
        };
        let salvage: SalvageFiles = match &this.files {
            Some(files) => files.salvage(&this.registry),
            None => Box::new(|_| Ok(None)),
        };
        let events = Arc::new(EventBus::new(this.failover.clone(), &this.registry)?);
        let inbox = Arc::new(Inbox::default());
        let (room, patience) = (this.config.max_pending_bytes, this.config.request_timeout);
        let handle = Handle::new(Arc::clone(&inbox), room, patience, key_reader.clone());
        let (network, connections) = this.join(Inlet(Arc::clone(&inbox)), sockets)?;
        let engine = match this.engine.take() {
            Some(engine) => engine,
            None => EngineKind::Sandboxed(Sandbox::new(COMPONENT, this.limits)?),
        };
        let witness =
            this.witness.map(|it| WitnessLink::start(it, this.witness_delay, Arc::clone(&inbox))).transpose()?;
        let runtime = NodeRuntime {
            config: this.config,
            engine,
            open_storage,
            open_snapshots,
            salvage,
            new_machine: this.new_machine,
            network,
            inbox: Arc::clone(&inbox),
            traps: trap_counter(&this.registry),
            events: Arc::clone(&events),
            key_reader,
            divergences: divergence_counter(&this.registry),
            doubt: Doubt::default(),
            earlier_differences: 0,
            witness,
        };
        let snapshots = this.files.as_ref().map(|files| SnapshotManager::new(files.data_dir.snapshots()));
        let (ending, ended) = watch::channel(false);
        let ending = EndSignal { ending, inbox: Arc::clone(&inbox), files: this.files };
        let (ready, started) = oneshot::channel();
        let execution = run(Box::pin(async move {
            let ending = ending; // moved into this task, so that it is dropped even after a panic
            let ready = move || {
                let _ = ready.send(()); // the receiver may have been dropped
            };
            let result = runtime.run(ready).await;
            if let Some(RunningTransport { transport, stop }) = connections {
                let _ = stop.send(true); // the transport may have ended
                let _ = tokio::time::timeout(CLOSE_TIMEOUT, transport.stopped()).await;
            }
            drop(ending);
            result
        }))?;
        Ok((RaftNode { inbox, handle, events, ended, execution: Some(execution), snapshots }, started))
    }
}

impl RaftNodeBuilder {
    /// Reads the keys, and enables encryption in the core.
    fn load_keys(&mut self) -> RaftResult<Option<KeyReader>> {
        let KeySetting::Source(reader) = &self.keys else { return Ok(None) };
        encryption::forbid_core_dumps()?;
        // The boot id is only a placeholder: each instance of the core draws its own.
        let (cluster, boot, keys) = (self.cluster.clone(), Boot::default(), reader.load()?);
        self.config.encryption = Some(Encryption { cluster, boot, keys });
        Ok(Some(reader.clone()))
    }

    /// Connects the node to its network: the program's own, TCP if there are addresses, or else
    /// none.
    fn join(&mut self, inlet: Inlet, sockets: &Sockets) -> RaftResult<(Arc<dyn Network>, Option<RunningTransport>)> {
        let (network, connections) = if let Some(join) = self.network.take() {
            (join(inlet)?, None)
        } else if self.is_unreachable() && self.config.voters.iter().any(|voter| *voter != self.config.id) {
            return Err(no_address(self.config.id));
        } else if self.config.read_only || self.is_unreachable() {
            (MemoryNetwork::default().join(self.config.id, inlet), None)
        } else {
            let connections = self.listen_and_dial(inlet, sockets)?;
            (Arc::new(connections.transport.sender()) as Arc<dyn Network>, Some(connections))
        };
        Ok(match &self.files {
            Some(files) => {
                (Arc::new(MembershipRecorder { network, data_dir: Arc::clone(&files.data_dir) }), connections)
            }
            None => (network, connections),
        })
    }

    /// Whether no address of this node is configured.
    fn is_unreachable(&self) -> bool {
        matches!(self.listener, ListenerSetting::Own) && self.config.addresses.is_empty()
    }

    fn listen_and_dial(&mut self, inlet: Inlet, sockets: &Sockets) -> RaftResult<RunningTransport> {
        let id = self.config.id;
        let own = self.config.addresses.get(&id).cloned();
        let listener = match std::mem::replace(&mut self.listener, ListenerSetting::Own) {
            ListenerSetting::Open(listener) => listener,
            ListenerSetting::At(address) => bind(&address.to_string())?,
            ListenerSetting::Own => bind(&own.clone().ok_or_else(|| no_address(id))?)?,
        };
        let address =
            own.map_or_else(|| listener.local_addr().map(|it| it.to_string()), Ok).map_err(RaftError::Network)?;
        let tls = match &self.tls_setting {
            TlsSetting::Tls(tls) => {
                encryption::forbid_core_dumps()?;
                let _ = tls.register(&self.registry); // fails for a second node in the process
                Some(tls.clone())
            }
            TlsSetting::Default if !is_local(&listener) => {
                let expected = "certificates (`tls`) where other machines can reach the node, or `without_tls`";
                return Err(refused("the builder's TLS", "nothing", expected));
            }
            TlsSetting::Default | TlsSetting::Plain => None,
        };
        let config = TransportConfig {
            cluster: self.cluster.clone(),
            id,
            address,
            admin: self.admin.clone(),
            peers: self.config.addresses.clone(),
            sealed: self.config.encryption.is_some(),
            tls,
            limits: TransportLimits::default(),
        };
        let metrics = TransportMetrics::register(&self.registry).unwrap_or_else(|_| TransportMetrics::unseen());
        let (stop, stopping) = watch::channel(false);
        let _context = sockets.enter();
        let listener = listener.set_nonblocking(true).and_then(|()| tokio::net::TcpListener::from_std(listener));
        let listener = listener.map_err(RaftError::Network)?;
        let data_dir = self.files.as_ref().map(|files| &*files.data_dir);
        let transport =
            Transport::start_in(data_dir, config, listener, inlet, metrics, &stopping).map_err(RaftError::Network)?;
        Ok(RunningTransport { transport, stop })
    }
}

fn is_local(listener: &TcpListener) -> bool {
    listener.local_addr().is_ok_and(|address| address.ip().to_canonical().is_loopback())
}

fn bind(address: &str) -> RaftResult<TcpListener> {
    TcpListener::bind(address).map_err(|source| RaftError::Listen { address: address.to_owned(), source })
}

fn no_address(id: NodeId) -> RaftError {
    refused(
        "addresses",
        &format!("none for node {id} itself"),
        "where the others reach each node (`RaftConfig::with_addresses`)",
    )
}
