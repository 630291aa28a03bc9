//! The peers that this node can send to: the members, and for a while other nodes that have
//! connected to it.
//!
//! Membership changes while nodes run, and nodes learn of a change at different times, so an
//! unknown node may know a newer configuration than this one. Therefore this node accepts
//! connections from any node of the cluster, and replies to the address that the other node sends.
//! The core decides about its envelopes.
//!
//! All addresses are in one [`AddressTable`], which has the order in which they are tried. The
//! handshake ensures that the right node answers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use amaters_cluster_core::addresses::{AddressTable, Admission, Disagreement};
use amaters_cluster_core::{ClusterId, LogIndex, NodeId};
use tokio::sync::{Notify, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::handshake::{ConnectionPurpose, PeerIdentity};
use super::peer::Peer;
use super::queue::AllQueues;
use super::{TransportLimits, TransportState, dial};

/// The maximum number of connected nodes that are not members. Further ones are refused.
const MAX_NONMEMBERS: usize = 16;

/// All peers, by their ids.
#[derive(Debug)]
pub(super) struct Peers {
    own: NodeId,
    started: Instant,
    limits: TransportLimits,
    queues: Arc<AllQueues>,
    known: RwLock<KnownPeers>,
    /// Notified when a new peer should be dialled.
    changed: Notify,
    /// The addresses that the next start needs; `None` until the node has a log.
    to_store: watch::Sender<Option<AddressTable>>,
}

#[derive(Debug, Default)]
struct KnownPeers {
    /// Zeros until this node belongs to a cluster.
    cluster: ClusterId,
    /// The version of the cluster's configuration; 0 until the node has reported one.
    version: LogIndex,
    /// The members other than this node.
    members: BTreeSet<NodeId>,
    /// The members, and other nodes while they are connected.
    peers: BTreeMap<NodeId, Arc<Peer>>,
    addresses: AddressTable,
}

/// An accepted connection of a peer. A node that is not a member is forgotten after its last one.
#[derive(Debug)]
pub(super) struct Visit<'a> {
    peers: &'a Peers,
    pub(super) peer: Arc<Peer>,
    /// Resolves when a newer connection of the same node and purpose replaces this one.
    pub(super) replaced: oneshot::Receiver<()>,
}

impl Drop for Visit<'_> {
    fn drop(&mut self) {
        self.replaced.close();
        self.peers.update(&mut self.peers.write());
    }
}

impl Peers {
    /// The peers of a node that starts with these members and addresses.
    pub(super) fn new(
        own: NodeId,
        members: &BTreeMap<NodeId, String>,
        addresses: AddressTable,
        limits: &TransportLimits,
    ) -> Self {
        let peers = Self {
            own,
            started: Instant::now(),
            limits: limits.clone(),
            queues: AllQueues::new(limits),
            known: RwLock::new(KnownPeers { addresses, ..KnownPeers::default() }),
            changed: Notify::new(),
            to_store: watch::Sender::new(None),
        };
        peers.set_members(LogIndex(0), members);
        peers
    }

    pub(super) fn get(&self, id: NodeId) -> Option<Arc<Peer>> {
        self.read().peers.get(&id).cloned()
    }

    /// Sets the id of this node's cluster. From then on, nodes of other clusters are refused, if
    /// they know theirs.
    pub(super) fn set_cluster(&self, cluster: ClusterId) {
        self.write().cluster = cluster;
    }

    pub(super) fn cluster(&self) -> ClusterId {
        self.read().cluster
    }

    /// Whether this node has been the only member since its cluster began. It may then have lost
    /// its disk, and belong to another cluster.
    pub(super) fn has_begun_alone(&self) -> bool {
        let known = self.read();
        known.version == LogIndex(1) && known.members.is_empty()
    }

    /// Replaces the members by those of a version of the configuration. Version 0 stands for the
    /// initial members of a node without a log. A member without an address can't be dialled until
    /// it connects to this node.
    pub(super) fn set_members(&self, version: LogIndex, members: &BTreeMap<NodeId, String>) {
        let others = others(self.own, members);
        let mut known = self.write();
        if !version.is_none() {
            let before = if known.version.is_none() { Vec::new() } else { known.addresses.disagreements() };
            known.addresses.set_logged(&others);
            known.addresses.disagreements().iter().filter(|it| !before.contains(it)).for_each(report);
        }
        for &id in others.keys() {
            known.peers.entry(id).or_insert_with(|| self.new_peer(id));
        }
        (known.version, known.members) = (version, others.into_keys().collect());
        self.update(&mut known);
    }

    /// Whether a node may connect. Members always may; of other nodes, up to [`MAX_NONMEMBERS`].
    pub(super) fn has_room_for(&self, id: NodeId) -> bool {
        let known = self.read();
        let fits = known.peers.len() - known.members.len() < MAX_NONMEMBERS || known.peers.contains_key(&id);
        fits && id != self.own && !id.is_none()
    }

    /// Registers the connection of a node that introduced itself at `since`, unless another process
    /// may have its identity.
    pub(super) fn enter(&self, guest: &PeerIdentity, since: Instant) -> Result<Visit<'_>, Admission> {
        let mut known = self.write();
        let peer = known.peers.get(&guest.id).cloned().unwrap_or_else(|| self.new_peer(guest.id));
        match peer.admit(guest, since, known.addresses.is_other_address(guest.id, &guest.address)) {
            Admission::Accept => {}
            other => return Err(other),
        }
        let replaced = peer.enter(guest);
        if guest.purpose == ConnectionPurpose::Main {
            known.addresses.set_announced(guest.id, &guest.address);
        }
        known.peers.insert(guest.id, Arc::clone(&peer));
        self.update(&mut known);
        Ok(Visit { peers: self, peer, replaced })
    }

    /// The peer's addresses, in the order in which to try them.
    pub(super) fn addresses_of(&self, id: NodeId) -> Vec<String> {
        self.read().addresses.addresses(id, self.started.elapsed())
    }

    /// As [`AddressTable::answered_at`].
    pub(super) fn answered_at(&self, id: NodeId, address: &str) {
        self.write().addresses.answered_at(id, address);
    }

    /// As [`AddressTable::refused_at`].
    pub(super) fn refused_at(&self, id: NodeId, address: &str) {
        let mut known = self.write();
        known.addresses.refused_at(id, address);
        self.update(&mut known);
    }

    /// Follows the addresses that the next start needs.
    pub(super) fn addresses_to_store(&self) -> watch::Receiver<Option<AddressTable>> {
        self.to_store.subscribe()
    }

    /// Forgets the nodes that are no longer peers, and tells the tasks that dial and store of changes.
    fn update(&self, known: &mut KnownPeers) {
        let KnownPeers { version, members, peers, addresses, .. } = known;
        // A removed member that is still connected may expect an answer, so it stays a peer until
        // it disconnects.
        peers.retain(|id, peer| members.contains(id) || peer.is_connected());
        addresses.forget_others(|id| peers.contains_key(&id));
        for peer in peers.values() {
            send_if_changed(&peer.preferred, addresses.addresses(peer.id, self.started.elapsed()).into_iter().next());
        }
        if !version.is_none() {
            send_if_changed(&self.to_store, Some(addresses.to_store()));
        }
        self.changed.notify_one();
    }

    fn new_peer(&self, id: NodeId) -> Arc<Peer> {
        Arc::new(Peer::new(id, self.started, &self.limits, &self.queues))
    }

    fn all(&self) -> BTreeMap<NodeId, Arc<Peer>> {
        self.read().peers.clone()
    }

    fn read(&self) -> RwLockReadGuard<'_, KnownPeers> {
        self.known.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, KnownPeers> {
        self.known.write().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The addresses without that of this node.
pub(super) fn others(own: NodeId, addresses: &BTreeMap<NodeId, String>) -> BTreeMap<NodeId, String> {
    addresses.iter().filter(|(id, _)| **id != own).map(|(id, address)| (*id, address.clone())).collect()
}

fn send_if_changed<T: PartialEq>(sender: &watch::Sender<T>, new: T) {
    if *sender.borrow() != new {
        sender.send_replace(new);
    }
}

fn report(Disagreement { id, configured, logged, is_last_resort }: &Disagreement) {
    if *is_last_resort {
        tracing::warn!(
            "node {id} is at {configured} according to this node's peers, but at {logged} according to the log, and it \
             is not known which is newer. The second address is dialled if the first does not answer. Correct the \
             peers, or record the new address in the cluster's members"
        );
    } else {
        tracing::info!(
            "node {id} is dialled at {configured}, and no longer at its address in the log, {logged}, because this \
             node's peers were changed"
        );
    }
}

/// Dials all peers until the task is cancelled, and stops dialling removed ones.
pub(super) async fn dial_all(shared: Arc<TransportState>) {
    let (mut tasks, mut dialled) = (JoinSet::new(), BTreeMap::<NodeId, (Arc<Peer>, tokio::task::AbortHandle)>::new());
    loop {
        let wanted = shared.peers.all();
        dialled.retain(|id, (peer, task)| {
            let stays = wanted.get(id).is_some_and(|wanted| Arc::ptr_eq(wanted, peer));
            if !stays {
                task.abort();
            }
            stays
        });
        for (id, peer) in wanted {
            dialled.entry(id).or_insert_with(|| {
                let task = tasks.spawn(dial::run_both(Arc::clone(&shared), Arc::clone(&peer)));
                (peer, task)
            });
        }
        tokio::select! {
            () = shared.peers.changed.notified() => {}
            Some(ended) = tasks.join_next() => if let Err(error) = ended
                && !error.is_cancelled()
            {
                tracing::error!(%error, "the task that dials a peer failed");
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE_2: NodeId = NodeId(2);
    const NODE_3: NodeId = NodeId(3);
    const VERSION: LogIndex = LogIndex(5);

    fn members(ids: &[u64]) -> BTreeMap<NodeId, String> {
        ids.iter().map(|id| (NodeId(*id), format!("host{id}:1"))).collect()
    }

    fn peers(ids: &[u64]) -> Peers {
        Peers::new(NodeId(1), &members(ids), AddressTable::new(&members(ids)), &TransportLimits::default())
    }

    fn enter<'a>(peers: &'a Peers, id: u64, address: &str) -> Visit<'a> {
        let (id, address) = (NodeId(id), address.to_owned());
        let guest = PeerIdentity { id, address, purpose: ConnectionPurpose::Main, cluster: ClusterId::NONE };
        let since = Instant::now();
        loop {
            match peers.enter(&guest, since) {
                Ok(visit) => return visit,
                Err(admission) => assert_eq!(admission, Admission::Wait),
            }
            std::thread::sleep(std::time::Duration::from_millis(20));
        }
    }

    fn dialled(peers: &Peers) -> Vec<String> {
        peers.all().values().filter_map(|peer| peer.preferred.borrow().clone()).collect()
    }

    #[test]
    fn remaining_members_keep_their_connection() {
        let peers = peers(&[1, 2]);
        let before = peers.get(NODE_2).unwrap();
        peers.set_members(VERSION, &members(&[1, 2, 3]));
        assert!(Arc::ptr_eq(&before, &peers.get(NODE_2).unwrap()));
        assert_eq!(dialled(&peers), ["host2:1", "host3:1"]);
        peers.set_members(VERSION, &BTreeMap::from([(NODE_3, "elsewhere:1".to_owned())]));
        assert_eq!(dialled(&peers), ["elsewhere:1"]);
    }

    #[test]
    fn a_moved_member_is_tried_at_all_its_addresses() {
        let peers = peers(&[1, 2]);
        peers.set_members(VERSION, &BTreeMap::from([(NODE_2, "mistyped:1".to_owned())]));
        enter(&peers, 2, "moved:1");
        assert_eq!(peers.addresses_of(NODE_2), ["mistyped:1", "moved:1", "host2:1"]);
        // Another change of the members keeps the known addresses.
        peers.set_members(VERSION, &BTreeMap::from([(NODE_2, "again:1".to_owned())]));
        assert_eq!(peers.addresses_of(NODE_2), ["again:1", "moved:1", "host2:1"]);
    }

    #[test]
    fn a_member_that_connects_before_the_log_is_read_is_dialled_where_it_says() {
        let peers = peers(&[1]);
        let _visit = enter(&peers, 2, "moved:1");
        peers.set_members(VERSION, &members(&[1, 2]));
        assert_eq!(peers.addresses_of(NODE_2), ["moved:1", "host2:1"]);
    }

    #[test]
    fn a_nonmember_is_answered_while_it_is_connected() {
        let peers = peers(&[1, 2]);
        assert!(peers.has_room_for(NODE_3) && !peers.has_room_for(NodeId(1)) && !peers.has_room_for(NodeId(0)));
        let nonmember = enter(&peers, 3, "host3:1");
        assert_eq!(dialled(&peers).len(), 2);
        drop(nonmember);
        assert_eq!(dialled(&peers), ["host2:1"]);
    }

    #[test]
    fn connections_survive_joining_and_removal() {
        let peers = peers(&[1, 2]);
        let (nonmember, member) = (enter(&peers, 3, "host3:1"), enter(&peers, 2, "host2:1"));
        peers.set_members(VERSION, &members(&[1, 3]));
        assert!(Arc::ptr_eq(&nonmember.peer, &peers.get(NODE_3).unwrap()));
        assert!(Arc::ptr_eq(&member.peer, &peers.get(NODE_2).unwrap()));
        drop((nonmember, member));
        assert_eq!(dialled(&peers), ["host3:1"]);
    }

    #[test]
    fn the_number_of_nonmembers_is_limited() {
        let peers = peers(&[1, 2]);
        let mut visits = Vec::new();
        for id in 10..26 {
            assert!(peers.has_room_for(NodeId(id)));
            visits.push(enter(&peers, id, "nonmember:1"));
        }
        assert!(!peers.has_room_for(NodeId(26)));
        assert!(peers.has_room_for(NODE_2) && peers.has_room_for(NodeId(10)), "members and those that are here");
    }
}
