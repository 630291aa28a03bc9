//! The network between nodes: envelopes over TCP.
//!
//! Each node dials each of its peers and only sends on that connection; it receives on the
//! connections that it accepts. So the nodes need not agree on which of two connections to keep,
//! and a peer that can send but not be reached is recognised as such. Peers are the members, which
//! may change at any time, and other nodes of the cluster that connect to this one, because it may
//! not know the newest members yet.
//!
//! There are two connections to each peer, each with a queue of its own. Large envelopes that are
//! not urgent, such as snapshots, use the *bulk* connection, so that heartbeats don't wait behind
//! them. It is connected on demand.
//!
//! Envelopes are delivered in order while a connection lasts, but may be lost, since Raft repeats
//! what matters. So nothing waits for a connection: envelopes for a disconnected peer are dropped
//! and counted, and the next heartbeat carries newer information.
//!
//! [`TransportConfig::tls`] enables TLS 1.3 for all connections. Both sides need a certificate of
//! the cluster ([`tls`](crate::tls)). Without TLS, peers are not authenticated: anyone who can
//! reach the port and knows the cluster's name and ids can pose as a node. In that case, keep the
//! port on the loopback interface.
//!
//! # Code map
//!
//! `peers` tracks the nodes that can be reached, `peer` is one of them, and `address_file` stores
//! their addresses; `dial` sends and `accept` receives; `handshake`
//! and `frame` implement the grammar; `queue` holds outgoing envelopes; `close` counts and logs the
//! ends of connections; `connection_limit` limits concurrent handshakes.
//!
#![doc = include_str!("protocol.md")]

mod accept;
mod address;
mod address_file;
mod admin;
mod close;
mod connection_limit;
mod dial;
mod frame;
mod handshake;
mod memory;
mod metrics;
mod peer;
mod peers;
mod queue;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use amaters_cluster_core::addresses::AddressTable;
use amaters_cluster_core::{ClusterId, LogIndex, MemberStatus, NodeId};
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

pub use address::is_host_and_port;
pub use admin::AdminAddresses;
pub use connection_limit::{ConnectionLimit, ConnectionSlot};
pub use frame::FrameError;
pub use handshake::Refusal;
pub use memory::MemoryNetwork;
pub use metrics::TransportMetrics;

use crate::durable::DataDir;
use crate::node::Network;
use crate::tls::Tls;

use address_file::AddressFile;
use close::CloseReporter;
use handshake::ConnectionPurpose;
use peers::Peers;

/// The former name of [`ConnectionLimit`].
#[deprecated(since = "0.2.1", note = "renamed to `ConnectionLimit`")]
pub type Crowd = ConnectionLimit;

/// The former name of [`ConnectionSlot`].
#[deprecated(since = "0.2.1", note = "renamed to `ConnectionSlot`")]
pub type Place = ConnectionSlot;

/// The node's identity and its peers.
#[derive(Clone, Debug)]
pub struct TransportConfig {
    /// The cluster's name, up to 255 bytes. Nodes of other clusters are refused.
    pub cluster: String,
    /// This node's id.
    pub id: NodeId,
    /// The address where this node can be reached, as `host:port`, up to 255 bytes. It is sent to
    /// dialled nodes, which may not know it.
    pub address: String,
    /// The addresses of the administration ports: this node's, up to 255 bytes, and those that
    /// other nodes send.
    pub admin: AdminAddresses,
    /// The members' addresses as `host:port`, resolved at each connection attempt, until
    /// [`PeerSender::set_members`] replaces them. This node's own entry is ignored.
    pub peers: BTreeMap<NodeId, String>,
    /// Whether this node encrypts its log. Nodes that differ in this are refused.
    pub sealed: bool,
    /// This node's certificate and the trusted authorities; peers without a valid certificate are
    /// refused. `None` disables TLS.
    pub tls: Option<Tls>,
    /// Size and time limits.
    pub limits: TransportLimits,
}

/// Size and time limits of the transport. The defaults suit production; tests use shorter times.
#[derive(Clone, Debug)]
pub struct TransportLimits {
    /// The maximum number of envelopes queued for one peer (default 4,096).
    pub queue_envelopes: usize,
    /// The maximum number of bytes queued for one peer (default 64 MiB).
    pub queue_bytes: usize,
    /// The maximum number of bytes queued for one peer on the bulk connection, which carries large
    /// envelopes such as snapshots (default 16 MiB).
    pub bulk_queue_bytes: usize,
    /// The maximum number of bytes queued for all peers, including the bulk connections (default
    /// 256 MiB).
    pub all_queues_bytes: usize,
    /// The maximum size of an envelope in bytes (default 32 MiB). Must be the same on all nodes,
    /// since receivers refuse larger ones.
    pub frame_bytes: u32,
    /// The maximum number of accepted connections that are still in their handshake (default 64).
    pub handshakes: usize,
    /// The time limit for a handshake, including the connection attempt (default 5 s).
    pub handshake: Duration,
    /// The time limit from a frame's first byte to its last (default 10 s).
    pub frame: Duration,
    /// The time after which a silent peer is disconnected (default 30 s). Must be the same on all
    /// nodes, since keep-alives are sent at least three times as often.
    pub silence: Duration,
    /// The time limit for one write (default 10 s).
    pub write: Duration,
    /// The time within which the peer's system must acknowledge sent data (default 1 s). After
    /// that, the connection is replaced, because operating systems retry old connections at growing
    /// intervals: after an outage, they wait about as long again as it lasted. Only on Linux, and
    /// not on the bulk connection.
    pub acknowledgement: Duration,
    /// The time after which another connection attempt is started if the peer's system has not
    /// answered (default 200 ms). Operating systems repeat their own attempts only after 1, 3 and 7
    /// s.
    pub redial: Duration,
    /// The upper limit of the first random pause before reconnecting (default 20 ms).
    pub backoff_min: Duration,
    /// The value up to which that limit doubles (default 250 ms). This is the longest delay until a
    /// restored peer is reconnected.
    pub backoff_max: Duration,
}

impl Default for TransportLimits {
    fn default() -> Self {
        Self {
            queue_envelopes: 4096,
            queue_bytes: 64 << 20,
            bulk_queue_bytes: 16 << 20,
            all_queues_bytes: 256 << 20,
            frame_bytes: 32 << 20,
            handshakes: 64,
            handshake: Duration::from_secs(5),
            frame: Duration::from_secs(10),
            silence: Duration::from_secs(30),
            write: Duration::from_secs(10),
            acknowledgement: Duration::from_secs(1),
            redial: Duration::from_millis(200),
            backoff_min: Duration::from_millis(20),
            backoff_max: Duration::from_millis(250),
        }
    }
}

/// Receives envelopes from peers.
pub trait Deliver: Clone + Send + Sync + 'static {
    /// Takes a burst of envelopes from a peer, in order; none is empty. May wait, which delays only
    /// this peer's connection. Returns false if the node has ended.
    ///
    /// Cancelled if the peer replaces the connection or the transport stops; the burst is then
    /// lost.
    fn deliver(&self, sender: NodeId, envelopes: Vec<Vec<u8>>) -> impl Future<Output = bool> + Send;
}

/// A running transport. Dropping it closes its connections.
#[derive(Debug)]
pub struct Transport {
    sender: PeerSender,
    tasks: JoinSet<()>,
}

impl Transport {
    /// Accepts connections on `listener` and dials every peer, until `shutdown` becomes true or its
    /// sender is dropped.
    ///
    /// Must be called within a tokio runtime with I/O and time enabled.
    ///
    /// # Errors
    /// The cluster's name or one of the node's addresses is longer than 255 bytes.
    pub fn start<D: Deliver>(
        config: TransportConfig,
        listener: TcpListener,
        deliver: D,
        metrics: TransportMetrics,
        shutdown: &watch::Receiver<bool>,
    ) -> io::Result<Self> {
        Self::start_in(None, config, listener, deliver, metrics, shutdown)
    }

    /// Like [`Transport::start`]. The data directory, if there is one, names the node's cluster,
    /// and keeps the peers' addresses from one start to the next.
    pub(crate) fn start_in<D: Deliver>(
        data_dir: Option<&DataDir>,
        config: TransportConfig,
        listener: TcpListener,
        deliver: D,
        metrics: TransportMetrics,
        shutdown: &watch::Receiver<bool>,
    ) -> io::Result<Self> {
        for (what, text) in [
            ("the cluster's name", &*config.cluster),
            ("the node's address", &config.address),
            ("the address for operators", config.admin.own()),
        ] {
            let (got, max) = (text.len(), handshake::MAX_NAME_BYTES);
            if got > max {
                return Err(io::Error::new(
                    io::ErrorKind::InvalidInput,
                    format!("{what} has {got} bytes: expected at most {max}"),
                ));
            }
        }
        let file = data_dir.map(|data_dir| AddressFile::open(data_dir.path()));
        let configured = peers::others(config.id, &config.peers);
        let addresses = match &file {
            Some(file) => AddressTable::restore(file.stored.clone(), &configured),
            None => AddressTable::new(&configured),
        };
        let peers = Peers::new(config.id, &configured, addresses, &config.limits);
        peers.set_cluster(data_dir.map_or(ClusterId::NONE, DataDir::cluster_id));
        let shared = Arc::new(TransportState { config, peers, reporter: CloseReporter::new(metrics) });

        let mut tasks = JoinSet::new();
        tasks.spawn(until(shutdown.clone(), accept::run(Arc::clone(&shared), listener, deliver)));
        tasks.spawn(until(shutdown.clone(), peers::dial_all(Arc::clone(&shared))));
        if let Some(file) = file {
            let stopped = until(shutdown.clone(), std::future::pending());
            tasks.spawn(file.keep_up_to_date(shared.peers.addresses_to_store(), stopped));
        }
        Ok(Self { sender: PeerSender { shared }, tasks })
    }

    /// Returns a sender for outgoing envelopes.
    #[must_use]
    pub fn sender(&self) -> PeerSender {
        self.sender.clone()
    }

    /// Waits until the transport has stopped and its port is free.
    pub async fn stopped(mut self) {
        while let Some(ended) = self.tasks.join_next().await {
            if let Err(error) = ended {
                tracing::error!(%error, "a task of the transport failed");
            }
        }
    }
}

/// Stands for the version of a configuration that [`PeerSender::set_members`] is not told.
const UNKNOWN_VERSION: LogIndex = LogIndex(u64::MAX);

/// Sends envelopes to the peers.
#[derive(Clone, Debug)]
pub struct PeerSender {
    shared: Arc<TransportState>,
}

impl PeerSender {
    /// Queues an envelope, without blocking. It is dropped and counted
    /// (`amaters_cluster_transport_shed_envelopes_total`) if it is empty or too large, if the peer
    /// is unknown or disconnected, or if the queue is full.
    pub fn send(&self, to: NodeId, envelope: Vec<u8>) {
        self.send_in(ConnectionPurpose::Main, to, envelope);
    }

    /// Like [`send`](Self::send), on the bulk connection, where it delays no other envelopes. The
    /// first one opens that connection.
    pub fn send_bulk(&self, to: NodeId, envelope: Vec<u8>) {
        self.send_in(ConnectionPurpose::Bulk, to, envelope);
    }

    fn send_in(&self, purpose: ConnectionPurpose, to: NodeId, envelope: Vec<u8>) {
        let (peer, pushed) = match self.shared.peers.get(to) {
            Some(peer) => (Some(to), peer.queue(purpose).push(envelope)),
            None => (None, Err("unknown_peer")),
        };
        if let Err(reason) = pushed {
            self.shared.reporter.shed(peer, reason, 1);
        }
    }

    /// Replaces the members and their addresses. New members are dialled, and removed ones no
    /// longer. This node's own entry is ignored.
    pub fn set_members(&self, members: &BTreeMap<NodeId, String>) {
        self.shared.peers.set_members(UNKNOWN_VERSION, members);
    }
}

impl Network for PeerSender {
    fn send(&self, to: NodeId, envelope: Vec<u8>) {
        Self::send(self, to, envelope);
    }

    fn send_bulk(&self, to: NodeId, envelope: Vec<u8>) {
        Self::send_bulk(self, to, envelope);
    }

    fn set_members(&self, version: LogIndex, cluster: ClusterId, members: &[MemberStatus]) {
        self.shared.peers.set_cluster(cluster);
        let addresses = members.iter().map(|member| (member.id, member.address.clone())).collect();
        self.shared.peers.set_members(version, &addresses);
    }
}

/// The state that the transport's tasks share.
#[derive(Debug)]
struct TransportState {
    config: TransportConfig,
    peers: Peers,
    reporter: CloseReporter,
}

/// Sends small frames without delay, and sets time limits to detect an unreachable peer.
fn tune(stream: &TcpStream, purpose: ConnectionPurpose, limits: &TransportLimits) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let socket = SockRef::from(stream);
    let interval = (limits.silence / 3).max(Duration::from_secs(1));
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(interval).with_interval(interval).with_retries(3))?;
    // TCP keep-alive does not apply while sent data is unacknowledged. Without this limit, the
    // kernel would retry for about 15 minutes.
    #[cfg(any(target_os = "android", target_os = "linux"))]
    socket.set_tcp_user_timeout(Some(match purpose {
        ConnectionPurpose::Main => limits.acknowledgement,
        ConnectionPurpose::Bulk => limits.write, // much unacknowledged data may take long
    }))?;
    Ok(())
}

/// Runs `task` until shutdown.
async fn until(mut shutdown: watch::Receiver<bool>, task: impl Future<Output = ()>) {
    tokio::select! {
        // An error means that the sender was dropped, which also requests the shutdown.
        _ = shutdown.wait_for(|stop| *stop) => {}
        () = task => {}
    }
}
