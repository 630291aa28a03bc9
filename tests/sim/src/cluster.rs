//! A cluster of real nodes in one thread, with simulated clocks, disks and network. Nothing happens
//! without a call of the test.
//!
//! Effects are carried out as [`amaters_cluster_core::io`] specifies. Messages stay in a
//! [pool](Cluster::pool) until the test delivers or drops them, and writes stay on the
//! [disk](SimulatedDisk) until it completes them. Each node has its own clock. `helpers.rs` has
//! methods that make everything progress, for tests that only care about one fault.

mod crashes;
mod effects;
mod events;
mod helpers;
mod interception;
mod keys;
mod links;
mod sessions;
mod snapshot_store;
mod state_digests;
mod witness;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hasher as _};
use std::rc::Rc;
use std::time::Duration;

use amaters_cluster_core::message::Envelope;
use amaters_cluster_core::{
    Applied, ClusterId, Committed, Config, DirectoryId, Input, Instant, KeyRing, KeyVersion, LogIndex, MemberStatus,
    MembershipChange, Node, NodeId, NodeState, Payload, StateDigest, Ticket, Timestamp, Token,
};

use crate::disk::{RecoveredState, SimulatedDisk};
pub use events::{NodeEvent, RequestOutcome};
pub use keys::{encryption, key_of, key_ring, missing_key_version};
pub use links::SlowLink;
pub use snapshot_store::{SnapshotStore, digest_of};
pub use witness::{WitnessCall, WitnessSettings, WitnessStore};

/// A simulated cluster.
pub struct Cluster {
    members: BTreeMap<NodeId, SimulatedNode>,
    pool: Vec<InFlight>,
    cut: BTreeSet<(NodeId, NodeId)>,
    last_token: Token,
    outcomes: BTreeMap<Token, RequestOutcome>,
    events: Vec<NodeEvent>,
    digest: DefaultHasher,
    /// The true time since 1970, or `None` if hosts have no wall clocks.
    pub now: Option<Duration>,
    /// Random numbers for restarts: the [`Boot`](amaters_cluster_core::sealing::Boot) of encrypted
    /// nodes, and how many of its obsolete operations a journal has deleted.
    boots: fastrand::Rng,
    /// The storage of the witness, for nodes that have one.
    pub witness: WitnessStore,
}

/// A node and its host.
pub struct SimulatedNode {
    /// The settings for the next start.
    pub config: Config,
    /// `None` while the node is down.
    pub node: Option<Node>,
    /// Its disk.
    pub disk: SimulatedDisk,
    /// Its snapshots.
    pub snapshot_store: SnapshotStore,
    /// The keys in the host's key source. The node only knows those that it has loaded last: at its
    /// start, or in [`Cluster::load_keys`].
    pub keys: KeyRing,
    /// The key version that the node has requested, until it gets an answer.
    pub wanted_key: Option<KeyVersion>,
    /// The state machine: all commands that it has applied, including those from a snapshot.
    pub machine: Vec<Committed>,
    /// Results that the node has not received yet. The result of a command is the number of applied
    /// commands, including itself.
    pub results: Vec<Applied>,
    /// Digests of the state that the node has not received yet, each with the index of the entry
    /// after which it was computed.
    pub digests: Vec<(LogIndex, StateDigest)>,
    /// Commands in `machine` whose stored value has changed without a command: their positions, and
    /// the original commands. A real digest is only updated by commands, so it does not show such a
    /// change. This one is therefore computed from the originals.
    flipped: BTreeMap<usize, Payload>,
    /// What was on this node's lost disks, by directory: the index of the last entry in the newest
    /// snapshot, and the content of the journal.
    pub lost: BTreeMap<DirectoryId, (LogIndex, RecoveredState)>,
    /// Its clock.
    pub clock: Instant,
    /// How far the wall clock is ahead of the true time, in milliseconds; negative if it is behind.
    pub wall_clock_ahead: i64,
    /// The members that the node reported last, and the version of that configuration.
    pub told: (LogIndex, Vec<MemberStatus>),
    /// The id of the cluster, which a host stores outside the journal. Tests can pass it to the
    /// next start as [`Config::cluster_id`], if the journal is lost.
    pub noted: ClusterId,
    /// Whether [`Cluster::settle`] leaves writes unfinished.
    pub disk_stalled: bool,
    /// Whether [`Cluster::settle`] leaves the node's snapshot effects unanswered.
    pub snapshots_stalled: bool,
    /// Whether the state machine has no digests, so that other nodes can't compare its state with
    /// theirs.
    pub lacks_digests: bool,
    /// The witness for the next start.
    pub witness: Option<WitnessSettings>,
}

/// A message in transit.
#[derive(Clone, Debug)]
pub struct InFlight {
    /// The message.
    pub envelope: Rc<Envelope>,
    /// Whether the network has duplicated it.
    pub copy: bool,
}

/// The result of a delivery.
#[derive(Clone, Debug)]
pub enum DeliveryResult {
    /// The receiver has the message.
    Taken(InFlight),
    /// The link is cut, or the receiver is down.
    Lost(InFlight),
}

// Construction and inspection.
impl Cluster {
    /// Creates running nodes with ids from 1 and default settings. They are already members of a
    /// cluster, so it need not be bootstrapped.
    #[must_use]
    pub fn new(nodes: u64) -> Self {
        Self::with(nodes, |_| {})
    }

    /// Like [`Cluster::new`], with settings that `configure` changes. If it sets
    /// [`Config::founded`] to `false`, the nodes bootstrap the cluster first.
    #[must_use]
    pub fn with(nodes: u64, mut configure: impl FnMut(&mut Config)) -> Self {
        let voters: Vec<_> = (1..=nodes).collect();
        let mut cluster = Self {
            members: BTreeMap::new(),
            pool: Vec::new(),
            cut: BTreeSet::new(),
            last_token: Token::NONE,
            outcomes: BTreeMap::new(),
            events: Vec::new(),
            digest: DefaultHasher::new(),
            now: None,
            boots: fastrand::Rng::with_seed(0),
            witness: WitnessStore::default(),
        };
        for &id in &voters {
            let mut config = Config { seed: id, founded: true, ..Config::new(id, voters.clone()) };
            configure(&mut config);
            if id == 1 {
                cluster.boots = fastrand::Rng::with_seed(config.seed);
            }
            cluster.add_node(config);
        }
        cluster
    }

    /// Adds a spare node with the settings of another one. It is not a member yet.
    pub fn add_spare(&mut self, id: NodeId, like: NodeId) {
        let like = &self.member(like).config;
        self.add_node(Config { id, voters: Vec::new(), seed: id.0, ..like.clone() });
    }

    fn add_node(&mut self, config: Config) {
        let (id, told) = (config.id, (LogIndex::NONE, Vec::new()));
        let (disk, snapshot_store, machine, clock) =
            (SimulatedDisk::default(), SnapshotStore::default(), Vec::new(), Instant(1_000_000_000));
        self.members.insert(
            id,
            SimulatedNode {
                keys: config.encryption.as_ref().map(|encryption| encryption.keys.clone()).unwrap_or_default(),
                wanted_key: None,
                config,
                node: None,
                disk,
                snapshot_store,
                machine,
                results: Vec::new(),
                digests: Vec::new(),
                flipped: BTreeMap::new(),
                lost: BTreeMap::new(),
                clock,
                wall_clock_ahead: 0,
                told,
                noted: ClusterId::NONE,
                disk_stalled: false,
                snapshots_stalled: false,
                lacks_digests: false,
                witness: None,
            },
        );
        self.restart(id);
    }

    /// Returns the ids of all nodes, up or down.
    #[must_use]
    pub fn ids(&self) -> Vec<NodeId> {
        self.members.keys().copied().collect()
    }

    /// Returns a node with its host.
    ///
    /// # Panics
    /// If there is no such node.
    #[must_use]
    pub fn member(&self, id: NodeId) -> &SimulatedNode {
        &self.members[&id]
    }

    /// Returns a node with its host, to change it.
    ///
    /// # Panics
    /// If there is no such node.
    pub fn member_mut(&mut self, id: NodeId) -> &mut SimulatedNode {
        self.members.get_mut(&id).unwrap_or_else(|| panic!("there is no node {id}"))
    }

    /// Returns a node, if it is up.
    #[must_use]
    pub fn node(&self, id: NodeId) -> Option<&Node> {
        self.member(id).node.as_ref()
    }

    /// Returns the running leader with the latest term.
    #[must_use]
    pub fn leader(&self) -> Option<NodeId> {
        let nodes = self.members.iter().filter_map(|(id, member)| Some((*id, member.node.as_ref()?)));
        let leaders = nodes.filter(|(_, node)| node.state() == NodeState::Leader);
        leaders.max_by_key(|(_, node)| node.persistent_state().current_term).map(|(id, _)| id)
    }

    /// Returns the messages in transit, oldest first.
    #[must_use]
    pub fn pool(&self) -> &[InFlight] {
        &self.pool
    }

    /// Returns the outcome of a request, if it has ended.
    #[must_use]
    pub fn outcome(&self, token: Token) -> Option<RequestOutcome> {
        self.outcomes.get(&token).copied()
    }

    /// Returns the events since the last call.
    pub fn take_events(&mut self) -> Vec<NodeEvent> {
        std::mem::take(&mut self.events)
    }

    /// Returns a fingerprint of all effects so far. Equal runs have equal fingerprints.
    #[must_use]
    pub fn digest(&self) -> u64 {
        self.digest.finish()
    }
}

// Single steps.
impl Cluster {
    /// Gives a node an input. Returns `false` if it is down. Most effects follow with the next
    /// [`Input::Tick`].
    pub fn input(&mut self, id: NodeId, input: Input) -> bool {
        let time = self.now;
        let member = self.member_mut(id);
        let now = member.clock;
        let Some(node) = &mut member.node else { return false };
        let mut effects = Vec::new();
        if let (Input::Tick, Some(time)) = (&input, time) {
            let time = u64::try_from(time.as_millis()).expect("it is not that late");
            let time = Timestamp(time.saturating_add_signed(member.wall_clock_ahead));
            node.step(now, Input::WallClock { time }, &mut effects);
        }
        node.step(now, input, &mut effects);
        effects.into_iter().for_each(|effect| self.carry_out(id, effect));
        self.take_witness_request(id);
        true
    }

    /// Ticks a node, after it has received the results of its state machine.
    pub fn tick(&mut self, id: NodeId) {
        self.report_results(id);
        self.report_digests(id);
        self.input(id, Input::Tick);
    }

    /// Ticks all nodes.
    pub fn tick_all(&mut self) {
        self.ids().into_iter().for_each(|id| self.tick(id));
    }

    /// Advances the clock of one node.
    pub fn pass(&mut self, id: NodeId, time: Duration) {
        let member = self.member_mut(id);
        member.clock = member.clock + time;
    }

    /// Advances all clocks.
    pub fn advance(&mut self, time: Duration) {
        self.now.iter_mut().for_each(|now| *now += time);
        self.ids().into_iter().for_each(|id| self.pass(id, time));
    }

    /// Delivers the message at a position of the pool.
    pub fn deliver(&mut self, position: usize) -> DeliveryResult {
        let message = self.pool.remove(position);
        self.deliver_message(message)
    }

    /// Drops the message at a position of the pool.
    pub fn drop_message(&mut self, position: usize) -> Rc<Envelope> {
        self.pool.remove(position).envelope
    }

    /// Drops all messages from a node.
    pub fn drop_messages_from(&mut self, id: NodeId) {
        self.pool.retain(|message| message.envelope.from != id);
    }

    /// Duplicates the message at a position of the pool. The copy becomes the newest message.
    pub fn duplicate(&mut self, position: usize) {
        self.pool.push(InFlight { copy: true, ..self.pool[position].clone() });
    }

    /// Makes writes up to a ticket durable, and reports it to the node.
    pub fn complete(&mut self, id: NodeId, up_to: Ticket) {
        if self.member_mut(id).disk.complete(up_to) {
            self.input(id, Input::Persisted { ticket: up_to });
        }
    }

    /// Makes all writes of a node durable, and reports it to the node. Returns whether there were
    /// any.
    pub fn complete_all(&mut self, id: NodeId) -> bool {
        let last = self.member(id).disk.under_way().last().map(|(ticket, _)| ticket);
        last.inspect(|ticket| self.complete(id, *ticket)).is_some()
    }

    /// Proposes a command at a node.
    pub fn propose(&mut self, id: NodeId, command: impl Into<Payload>) -> Token {
        let token = self.next_token();
        self.input(id, Input::Propose { token, command: command.into(), session: None });
        token
    }

    /// Asks a node for a read.
    pub fn read(&mut self, id: NodeId) -> Token {
        let token = self.next_token();
        self.input(id, Input::Read { token });
        token
    }

    /// Asks a node to transfer leadership to another one, or with `NONE` to the best one.
    pub fn transfer(&mut self, id: NodeId, to: NodeId) -> Token {
        let token = self.next_token();
        self.input(id, Input::Transfer { token, to });
        token
    }

    /// Asks a node to change the members.
    pub fn change(&mut self, id: NodeId, change: MembershipChange) -> Token {
        let token = self.next_token();
        self.input(id, Input::ChangeMembership { token, change });
        token
    }

    /// Returns the token that the next request will get.
    #[must_use]
    pub fn next_request_token(&self) -> Token {
        self.last_token.next()
    }

    /// Cuts the link from one node to another, in this direction only.
    pub fn cut(&mut self, from: NodeId, to: NodeId) {
        self.cut.insert((from, to));
    }

    /// Cuts all links between two groups of nodes.
    pub fn partition(&mut self, some: &[NodeId], others: &[NodeId]) {
        for (&a, &b) in some.iter().flat_map(|a| others.iter().map(move |b| (a, b))) {
            self.cut(a, b);
            self.cut(b, a);
        }
    }

    /// Isolates a node from all others.
    pub fn isolate(&mut self, id: NodeId) {
        let others: Vec<_> = self.ids().into_iter().filter(|other| *other != id).collect();
        self.partition(&[id], &others);
    }

    /// Repairs all links.
    pub fn heal(&mut self) {
        self.cut.clear();
    }

    pub(crate) fn next_token(&mut self) -> Token {
        self.last_token = self.last_token.next();
        self.last_token
    }
}
