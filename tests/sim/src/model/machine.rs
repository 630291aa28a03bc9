//! A node with its disk, and its reactions to events.

use std::collections::VecDeque;

use amaters_cluster_core::message::Envelope;
use amaters_cluster_core::wire::HardStateRecord;
use amaters_cluster_core::{
    ClusterId, Config, Effect, EntryId, EntryKind, Input, Instant, LogEntry, LogIndex, LogLevel, MembershipChange,
    Node, NodeId, NodeState, Operation, Payload, SnapshotPolicy, Term, Ticket, Token, wire,
};

use super::SearchBounds;
use super::snapshots::NodeSnapshots;

/// The time of a node's clock before each event. A timeout event advances the clock, and
/// `canonicalize` resets it, so that states that differ only in time count as one.
const NOW: Instant = Instant(1_000_000_000_000);

/// A running node and its disk.
#[derive(Clone, Debug)]
pub(super) struct ModelNode {
    config: Config,
    node: Node,
    durable: DurableJournal,
    snapshots: NodeSnapshots,
    /// Writes that are not durable yet.
    under_way: VecDeque<Vec<Operation>>,
    /// The number of restarts. It is part of the seed, so that each run has other random numbers.
    runs: u64,
    /// The only membership change that an [`Event::Change`] asks for.
    change: MembershipChange,
    /// Whether all writes are durable within the event that caused them.
    writes_at_once: bool,
}

/// The journal from which the node would start.
#[derive(Clone, Debug, Default)]
struct DurableJournal {
    hard_state: HardStateRecord,
    /// The last entry that a snapshot has replaced.
    base: EntryId,
    /// The entries after `base`.
    entries: Vec<LogEntry>,
}

/// An event at a node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Event {
    /// It receives an envelope.
    Delivery(Vec<u8>),
    /// Its oldest write becomes durable.
    Completion,
    /// Its election timeout ends, or as a leader its heartbeat is due.
    TimeOut,
    /// It crashes and restarts. It keeps this number of operations that were not durable.
    Crash(usize),
    /// A client proposes a command.
    Proposal(Token),
    /// An operator asks for a snapshot.
    Snapshot,
    /// An operator asks for a membership change.
    Change,
    /// It restarts with an empty disk.
    Loss,
}

/// A log entry, as far as the properties need it.
pub(super) type Entry = (Term, EntryContent);

/// The content of an entry.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum EntryContent {
    Nothing,
    Command(Payload),
    /// A configuration: the sets of voters that each need a majority, and a description of the
    /// rest.
    Voters(Vec<Vec<NodeId>>, String),
}

/// The effects of an event.
#[derive(Debug, Default)]
pub(super) struct EventEffects {
    pub(super) sent: Vec<Envelope>,
    /// Acknowledged commands, and their indexes.
    pub(super) answered: Vec<(Token, LogIndex)>,
    /// The last error that the node has logged, or `None`. An error breaks the property "nobody
    /// complains", since nodes have to handle everything that the search does to them.
    pub(super) complaint: Option<String>,
}

/// The state of a node, as far as the properties need it.
#[derive(Clone, Debug)]
pub(super) struct NodeView {
    pub(super) state: NodeState,
    /// The cluster of the node, or `NONE` before it is bootstrapped.
    pub(super) cluster: ClusterId,
    pub(super) term: Term,
    pub(super) commit_index: LogIndex,
    /// The log, from index 1.
    pub(super) log: Vec<Entry>,
    /// The log on the disk, from index 1.
    pub(super) durable: Vec<Entry>,
    /// The number of operations that are not durable yet.
    pub(super) unsynced: usize,
    /// Whether it has applied entries that are in none of its snapshots.
    pub(super) has_unsaved_entries: bool,
}

impl ModelNode {
    pub(super) fn new(id: NodeId, bounds: &SearchBounds) -> Self {
        let voters = if id.0 <= bounds.nodes { (1..=bounds.nodes).collect() } else { Vec::new() };
        let mut config = Config::new(id, voters);
        config.mutation = bounds.mutation;
        config.founded = !bounds.founding && !bounds.bootstraps_first();
        (config.snapshots.keep, config.snapshots.tail_entries) = (1, 0);
        config.snapshots.policy = SnapshotPolicy::NEVER;
        let (mut snapshots, durable) = (NodeSnapshots::default(), DurableJournal::default());
        let node = start(&config, &durable, &mut snapshots, 0);
        Self {
            config,
            node,
            durable,
            snapshots,
            under_way: VecDeque::new(),
            runs: 0,
            change: bounds.change(),
            writes_at_once: bounds.writes_at_once,
        }
    }

    /// Identifies the state by a hash of its debug output, which contains everything.
    pub(super) fn fingerprint(&self) -> u128 {
        xxhash_rust::xxh3::xxh3_128(format!("{self:?}").as_bytes())
    }

    pub(super) fn view(&self) -> NodeView {
        let seen = |entry: &LogEntry| (entry.id.term, content(&entry.kind));
        NodeView {
            state: self.node.state(),
            cluster: self.node.configuration().latest().cluster,
            term: self.node.persistent_state().current_term,
            commit_index: self.node.log().commit_index(),
            log: self.snapshots.applied[..length(self.node.log().base().index)]
                .iter()
                .chain(self.node.log().iter_from(LogIndex(1)))
                .map(seen)
                .collect(),
            durable: self.durable.log(self.snapshots.latest()).map(seen).collect(),
            has_unsaved_entries: self.node.log().applied_index() > LogIndex(self.snapshots.latest().len() as u64),
            unsynced: self.under_way.iter().map(Vec::len).sum(),
        }
    }

    /// Returns the state after an event, and its effects.
    pub(super) fn after(&self, event: &Event) -> (Self, EventEffects) {
        let mut next = self.clone();
        let mut reaction = EventEffects::default();
        match event {
            Event::Delivery(envelope) => {
                let sender = wire::decode_envelope(envelope).expect("a node's own envelopes are well-formed").from;
                next.input(NOW, Input::Receive { sender, envelope: envelope.clone() });
            }
            Event::Completion => next.complete(NOW, Ticket(1)),
            Event::TimeOut => {}
            Event::Crash(keep) => next.crash(*keep),
            Event::Loss => {
                (next.durable, next.under_way) = (DurableJournal::default(), VecDeque::new());
                next.snapshots = NodeSnapshots::default();
                next.crash(0);
            }
            Event::Proposal(token) => {
                let command = format!("{token}").into_bytes().into();
                next.input(NOW, Input::Propose { token: *token, command, session: None });
            }
            Event::Snapshot => next.input(NOW, Input::TakeSnapshot { token: Token(u64::MAX - 1) }),
            Event::Change => {
                next.input(NOW, Input::ChangeMembership { token: Token(u64::MAX), change: self.change.clone() })
            }
        }
        let now = if *event == Event::TimeOut { NOW + next.timeout() } else { NOW };
        next.tick(now, &mut reaction);
        for ticket in (1..).map(Ticket).take_while(|_| self.writes_at_once) {
            if next.under_way.is_empty() {
                break;
            }
            next.complete(now, ticket);
            next.tick(now, &mut reaction);
        }
        next.node.canonicalize(NOW);
        (next, reaction)
    }

    fn tick(&mut self, now: Instant, reaction: &mut EventEffects) {
        let mut effects = Vec::new();
        self.node.step(now, Input::Tick, &mut effects);
        effects.into_iter().for_each(|effect| self.carry_out(effect, reaction));
        self.snapshots.follow(&self.node);
        if let Some(answer) = self.snapshots.next_answer() {
            self.input(now, answer);
            self.tick(now, reaction);
        }
    }

    /// Makes the oldest write durable. `ticket` is its number among the unfinished writes, since
    /// `canonicalize` renumbers the tickets after each event.
    fn complete(&mut self, now: Instant, ticket: Ticket) {
        let operations = self.under_way.pop_front().expect("something is under way");
        operations.iter().for_each(|operation| self.durable.keep(operation));
        self.input(now, Input::Persisted { ticket });
    }

    fn input(&mut self, now: Instant, input: Input) {
        self.node.step(now, input, &mut Vec::new());
    }

    /// Returns by how much a timeout event advances the clock. A leader without answers sends one
    /// heartbeat, and steps down before the second. Other nodes start an election.
    fn timeout(&self) -> std::time::Duration {
        let longest = self.config.election_timeout_max;
        if self.node.state() == NodeState::Leader { longest * 2 / 3 } else { longest }
    }

    fn crash(&mut self, keep: usize) {
        let lost = std::mem::take(&mut self.under_way);
        lost.iter().flatten().take(keep).for_each(|operation| self.durable.keep(operation));
        self.runs += 1;
        self.node = start(&self.config, &self.durable, &mut self.snapshots, self.runs);
    }

    fn carry_out(&mut self, effect: Effect, reaction: &mut EventEffects) {
        match effect {
            Effect::Persist { operations, .. } => self.under_way.push_back(operations),
            Effect::Send { envelope, .. } | Effect::SendBulk { envelope, .. } => {
                reaction.sent.push(wire::decode_envelope(&envelope).expect("a node's own envelopes are well-formed"));
            }
            Effect::Apply { commands } => {
                self.snapshots.follow(&self.node);
                reaction
                    .answered
                    .extend(commands.iter().filter_map(|committed| Some((committed.token?, committed.index))));
            }
            Effect::Log { level: LogLevel::Error, message } => reaction.complaint = Some(message),
            other => self.snapshots.carry_out(other, &self.config),
        }
    }
}

fn length(index: LogIndex) -> usize {
    usize::try_from(index.0).expect("a log fits into memory")
}

fn content(kind: &EntryKind) -> EntryContent {
    match kind {
        EntryKind::NoOp => EntryContent::Nothing,
        EntryKind::Command { payload, .. } => EntryContent::Command(payload.clone()),
        EntryKind::Configuration(state) => {
            let electorates = state.halves().map(|half| half.voters.keys().copied().collect()).collect();
            EntryContent::Voters(electorates, format!("{state:?}"))
        }
        other => panic!("nobody asks for {other:?}"),
    }
}

fn start(config: &Config, durable: &DurableJournal, snapshots: &mut NodeSnapshots, runs: u64) -> Node {
    let seed = config.id.0 * 100 + runs;
    let mut node = snapshots.restart(&Config { seed, ..config.clone() });
    let entries: Vec<_> = durable.entries.iter().collect();
    let mut journal = vec![durable.hard_state.operation()];
    if !durable.base.index.is_none() {
        journal.push(wire::compact_operation(durable.base, None));
    }
    if !entries.is_empty() {
        journal.push(wire::append_operation(&entries, None));
    }
    for operation in journal {
        node.recover(operation).expect("a node can start from what it has written");
    }
    node.start(NOW).expect("a node can start from what it has written");
    node
}

impl DurableJournal {
    fn keep(&mut self, operation: &Operation) {
        match operation {
            Operation::HardState(bytes) => {
                self.hard_state = HardStateRecord::decode(bytes).expect("a node writes what it can read")
            }
            Operation::Append { first, count, entries } => {
                let (entries, _) =
                    wire::decode_entries(*first, *count, entries).expect("a node writes what it can read");
                self.entries.retain(|entry| entry.id.index < *first);
                self.entries.extend(entries.into_iter().filter(|entry| entry.id.index > self.base.index));
            }
            Operation::Compact { first, base } => {
                let (base, _) = wire::decode_base(*first, base).expect("a node writes what it can read");
                if self.entries.iter().any(|entry| entry.id == base) {
                    self.entries.retain(|entry| entry.id.index > base.index);
                } else if self.base != base {
                    self.entries.clear();
                }
                self.base = base;
            }
        }
    }

    /// Returns the log after a restart, from index 1: the entries of the snapshot, and those of the
    /// journal if they follow the snapshot without a gap.
    fn log<'a>(&'a self, snapshot: &'a [LogEntry]) -> impl Iterator<Item = &'a LogEntry> {
        let last = snapshot.last().map(|entry| entry.id).unwrap_or_default();
        let follows = last == self.base || self.entries.iter().any(|entry| entry.id == last);
        let behind = self.entries.iter().filter(move |entry| follows && entry.id.index > last.index);
        snapshot.iter().chain(behind)
    }
}
