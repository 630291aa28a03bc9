//! One other node: its queues, and the state of the connections from and to it.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use amaters_cluster_core::NodeId;
use amaters_cluster_core::addresses::{Admission, Caller, Presence};
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::Instant;

use super::TransportLimits;
use super::handshake::{ConnectionPurpose, PeerIdentity};
use super::queue::{AllQueues, PeerQueue};

/// The most addresses of refused processes that are remembered for one peer.
const MAX_REFUSED: usize = 16;

/// The time within which the first keep-alive arrives, unless its sender is of version 0.2.1 or earlier.
const FIRST_KEEP_ALIVE: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Peer {
    pub(super) id: NodeId,
    /// The address that is dialled first. When it changes, a connection to another one is given up.
    pub(super) preferred: watch::Sender<Option<String>>,
    /// The address at which the peer has accepted the main connection, while that lasts.
    reached_at: watch::Sender<Option<String>>,
    /// The IP addresses of the peer's host names when they were last resolved, in case no name
    /// server answers.
    resolved: Mutex<BTreeMap<String, Vec<SocketAddr>>>,
    main: PeerQueue,
    bulk: PeerQueue,
    /// Notified when the peer has connected, which means that it can be dialled too.
    seen: Notify,
    incoming: Mutex<Incoming>,
}

/// The connections that this node has accepted from a peer.
#[derive(Debug)]
struct Incoming {
    /// The address that the peer sent on its newest main connection.
    address: String,
    /// The newest connection of each [`ConnectionPurpose`]. It closes when its sender is dropped.
    newest: [Option<oneshot::Sender<()>>; 2],
    /// When bytes last arrived on the main connection, or else when the transport started.
    heard: Instant,
    /// When the main connection was accepted.
    accepted: Instant,
    /// Whether a keep-alive has arrived on it soon after that.
    sends_keep_alives: bool,
    /// Whether the main connection waits for the node, so that its silence means nothing.
    is_delivering: bool,
    /// The addresses of second processes with the peer's identity.
    refused: VecDeque<String>,
}

impl Peer {
    pub(super) fn new(id: NodeId, started: Instant, limits: &TransportLimits, queues: &Arc<AllQueues>) -> Self {
        let incoming = Incoming {
            address: String::new(),
            newest: [None, None],
            heard: started,
            accepted: started,
            sends_keep_alives: false,
            is_delivering: false,
            refused: VecDeque::new(),
        };
        Self {
            id,
            preferred: watch::Sender::new(None),
            reached_at: watch::Sender::new(None),
            resolved: Mutex::default(),
            main: PeerQueue::new(limits, queues),
            bulk: PeerQueue::bulk(limits, queues),
            seen: Notify::new(),
            incoming: Mutex::new(incoming),
        }
    }

    /// Decides whether `guest`, which introduced itself at `since`, is this peer or a second process.
    pub(super) fn admit(&self, guest: &PeerIdentity, since: Instant, has_other_address: bool) -> Admission {
        // A sender opens its bulk connection only beside a main one.
        if guest.purpose == ConnectionPurpose::Bulk && !has_other_address {
            return Admission::Accept;
        }
        let mut incoming = lock(&self.incoming);
        let is_connected = incoming.is_open(ConnectionPurpose::Main);
        let was_refused = incoming.refused.contains(&guest.address);
        let caller = Caller { waited: since.elapsed(), has_other_address, was_refused };
        let (sends_keep_alives, silent_for) = (incoming.sends_keep_alives, incoming.heard.elapsed());
        match (Presence { is_connected, sends_keep_alives, silent_for }).admit(caller) {
            Admission::Accept if is_connected && incoming.is_delivering => Admission::Wait,
            Admission::Refuse if has_other_address && !was_refused => {
                incoming.refused.truncate(MAX_REFUSED - 1);
                incoming.refused.push_front(guest.address.clone());
                Admission::Refuse
            }
            admission => admission,
        }
    }

    /// Registers an accepted connection. It counts as open until the returned receiver is dropped,
    /// which resolves when a newer connection of the same purpose replaces it.
    pub(super) fn enter(&self, guest: &PeerIdentity) -> oneshot::Receiver<()> {
        let (stay, replaced) = oneshot::channel();
        let mut incoming = lock(&self.incoming);
        incoming.newest[usize::from(guest.purpose.code())] = Some(stay);
        if guest.purpose == ConnectionPurpose::Main {
            incoming.address.clone_from(&guest.address);
            incoming.refused.retain(|address| *address != guest.address);
            (incoming.heard, incoming.is_delivering) = (Instant::now(), false);
            (incoming.accepted, incoming.sends_keep_alives) = (Instant::now(), false);
            self.seen.notify_one();
        }
        replaced
    }

    /// Notes that bytes have arrived on the main connection, and wait for the node to take them.
    pub(super) fn begin_delivery(&self, has_keep_alive: bool) {
        let mut incoming = lock(&self.incoming);
        incoming.sends_keep_alives |= has_keep_alive && incoming.accepted.elapsed() < FIRST_KEEP_ALIVE;
        (incoming.heard, incoming.is_delivering) = (Instant::now(), true);
    }

    /// Notes that the main connection is read again.
    pub(super) fn end_delivery(&self) {
        lock(&self.incoming).is_delivering = false;
    }

    /// Whether a connection that this node has accepted from the peer is open.
    pub(super) fn is_connected(&self) -> bool {
        let incoming = lock(&self.incoming);
        incoming.is_open(ConnectionPurpose::Main) || incoming.is_open(ConnectionPurpose::Bulk)
    }

    /// Resolves when the peer has connected since the last call, with the address that it sent.
    pub(super) async fn connected(&self) -> String {
        self.seen.notified().await;
        lock(&self.incoming).address.clone()
    }

    pub(super) fn reached_at(&self) -> Option<String> {
        self.reached_at.borrow().clone()
    }

    pub(super) fn set_reached_at(&self, address: Option<&str>) {
        self.reached_at.send_replace(address.map(str::to_owned));
    }

    /// Resolves when the peer has accepted the main connection at another address than this.
    pub(super) async fn reached_elsewhere(&self, address: &str) {
        let is_other = |reached: &Option<String>| reached.as_ref().is_some_and(|reached| reached != address);
        let _ = self.reached_at.subscribe().wait_for(is_other).await; // `self` holds the sender
    }

    /// The IP addresses of a host name when it was last resolved.
    pub(super) fn resolved(&self, address: &str) -> Option<Vec<SocketAddr>> {
        lock(&self.resolved).get(address).cloned()
    }

    /// Stores the IP addresses of a host name, and forgets names that are no longer in use.
    pub(super) fn remember(&self, address: &str, resolved: &[SocketAddr], dialled: &[String]) {
        let mut known = lock(&self.resolved);
        known.retain(|address, _| dialled.contains(address));
        known.insert(address.to_owned(), resolved.to_vec());
    }

    pub(super) fn queue(&self, purpose: ConnectionPurpose) -> &PeerQueue {
        match purpose {
            ConnectionPurpose::Main => &self.main,
            ConnectionPurpose::Bulk => &self.bulk,
        }
    }
}

impl Incoming {
    fn is_open(&self, purpose: ConnectionPurpose) -> bool {
        self.newest[usize::from(purpose.code())].as_ref().is_some_and(|stay| !stay.is_closed())
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
