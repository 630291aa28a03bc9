//! The node under test, and the checks of its behaviour.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use amaters_cluster_core::message::Envelope;
use amaters_cluster_core::message::Message;
use amaters_cluster_core::{
    Applied, Config, Effect, EntryId, Input, Instant, LogEntry, LogIndex, Node, NodeId, NodeState, Operation,
    PersistentState, RaftLog, Term, Ticket, Timestamp, Token, wire,
};

use super::bytes::FuzzInput;
use super::{members, messages};

/// The node under test.
const ID: NodeId = NodeId(1);
/// The largest envelope that a node with these settings may send, in bytes: a batch or one large
/// command, with its headers.
const MAX_ENVELOPE: usize = 16 << 10;

/// A node, its disk, and its previous state.
pub(super) struct TestNode {
    config: Config,
    node: Node,
    now: Instant,
    journal: Vec<Operation>,
    under_way: VecDeque<(Ticket, Vec<Operation>)>,
    /// The latest envelopes that it sent.
    sent: VecDeque<Vec<u8>>,
    last_token: u64,
    open: BTreeSet<Token>,
    /// Commands whose results the node has not received yet.
    wanted: VecDeque<LogIndex>,
    /// The number of inputs and of sent envelopes since the test began. A limit for the second
    /// depends on the first, so that no input causes a flood of messages.
    inputs: usize,
    envelopes: usize,
    /// All nodes that were ever members.
    members: BTreeSet<NodeId>,
    previous: PreviousState,
}

/// The state after the last tick. Terms, votes and committed entries must not be undone.
#[derive(Default)]
struct PreviousState {
    state: PersistentState,
    committed: Vec<EntryId>,
    applied: LogIndex,
    ticket: Ticket,
}

impl TestNode {
    /// Creates a node in a cluster of 1 to 7, with a journal of a few terms.
    pub(super) fn from_bytes(bytes: &mut FuzzInput<'_>) -> Self {
        let mut config = Config::new(ID, (1..=bytes.number(7) + 1).collect());
        config.seed = bytes.number(256);
        config.max_batch_bytes = 1024;
        config.max_inflight = [1, 2, 32][usize::from(bytes.byte() % 3)];
        config.max_command_bytes = 2048;
        config.max_pending_bytes = 4096;
        config.lease_reads = bytes.number(2) == 0;
        config.max_log_bytes = [4096, 1 << 20][usize::from(bytes.byte() % 2)];
        let journal = journal(bytes);
        // The log may have entries, but no configuration. Then the node only knows the members if
        // the cluster counts as bootstrapped.
        config.founded = journal.len() > 1 || bytes.number(2) == 0;
        let now = Instant(bytes.number(1000) * 1_000_000);
        let node = start(&config, &journal, now);
        let members = config.voters.iter().copied().collect();
        let mut test_node = Self {
            members,
            config,
            node,
            now,
            journal,
            under_way: VecDeque::new(),
            sent: VecDeque::new(),
            last_token: 0,
            open: BTreeSet::new(),
            wanted: VecDeque::new(),
            inputs: 0,
            envelopes: 0,
            previous: PreviousState::default(),
        };
        test_node.tick();
        test_node
    }

    /// Returns the other members that the node knows.
    pub(super) fn peers(&self) -> Vec<NodeId> {
        self.node.configuration().members().iter().map(|member| member.id).filter(|member| *member != ID).collect()
    }

    /// Whether the node is a voter.
    pub(super) fn votes(&self) -> bool {
        self.node.configuration().is_voter(ID)
    }

    /// Returns a peer. Sometimes it is an unknown node, or the node itself.
    pub(super) fn peer(&self, bytes: &mut FuzzInput<'_>) -> NodeId {
        let peers = self.peers();
        let choice = bytes.byte();
        if choice >= 250 || peers.is_empty() {
            NodeId(u64::from(choice % 10))
        } else {
            peers[usize::from(choice) % peers.len()]
        }
    }

    /// Returns the random number that identifies the node's present run in its requests, or another
    /// number.
    pub(super) fn some_run(&self, bytes: &mut FuzzInput<'_>) -> u64 {
        let told = self.sent.iter().rev().find_map(|envelope| match wire::decode_envelope(envelope).ok()?.message {
            Message::ForwardRequest(request) => Some(request.run),
            Message::ReadIndexRequest(request) => Some(request.id.run),
            _ => None,
        });
        told.filter(|_| bytes.number(8) > 0).unwrap_or_else(|| bytes.any())
    }

    pub(super) fn term(&self) -> Term {
        self.node.persistent_state().current_term
    }

    pub(super) fn state(&self) -> NodeState {
        self.node.state()
    }

    pub(super) fn now(&self) -> Instant {
        self.now
    }

    pub(super) fn log(&self) -> &RaftLog {
        self.node.log()
    }
}

// Inputs.
impl TestNode {
    pub(super) fn input(&mut self, input: Input) {
        self.inputs += 1;
        let mut effects = Vec::new();
        self.node.step(self.now, input, &mut effects);
        self.carry_out(effects);
    }

    pub(super) fn tick(&mut self) {
        self.input(Input::Tick);
        self.check();
    }

    pub(super) fn receive(&mut self, sender: NodeId, message: Message) {
        let envelope = Envelope::new(sender, ID, message);
        self.receive_bytes(sender, wire::encode_envelope(&envelope));
    }

    pub(super) fn receive_bytes(&mut self, sender: NodeId, envelope: Vec<u8>) {
        self.input(Input::Receive { sender, envelope });
    }

    /// Sends an envelope of the node back to it, unchanged, truncated, or with another byte.
    pub(super) fn receive_echo(&mut self, bytes: &mut FuzzInput<'_>) {
        let choice = usize::from(bytes.byte());
        let Some(envelope) = self.sent.get(choice % self.sent.len().max(1)) else { return };
        let Ok(mut envelope) = wire::decode_envelope(envelope) else { return };
        (envelope.from, envelope.to) = (envelope.to, envelope.from);
        let sender = envelope.from;
        let mut encoded = wire::encode_envelope(&envelope);
        let position = usize::from(bytes.byte()) % encoded.len();
        match bytes.number(3) {
            0 => encoded[position] = bytes.byte(),
            1 => encoded.truncate(position),
            _ => {}
        }
        self.receive_bytes(sender, encoded);
    }

    pub(super) fn propose(&mut self, bytes: &mut FuzzInput<'_>) {
        let length = [0, 3, 40, 900, 3000][usize::from(bytes.byte() % 5)];
        let session = (bytes.number(2) == 0).then(|| messages::stamp(bytes));
        let token = self.next_token();
        self.input(Input::Propose { token, command: vec![b'p'; length].into(), session });
    }

    pub(super) fn change_session(&mut self, bytes: &mut FuzzInput<'_>) {
        let change = messages::change(bytes);
        let token = self.next_token();
        self.input(Input::Session { token, change });
    }

    /// Reports the results of the oldest commands.
    pub(super) fn report_results(&mut self, count: u64) {
        let count = usize::try_from(count).unwrap_or(usize::MAX).min(self.wanted.len());
        let result = |index| Applied { index, result: vec![b'r'; 5].into() };
        let results = self.wanted.drain(..count).map(result).collect();
        self.input(Input::Applied { results });
    }

    pub(super) fn transfer(&mut self, bytes: &mut FuzzInput<'_>) {
        let to = if bytes.number(2) == 0 { NodeId::NONE } else { self.peer(bytes) };
        let token = self.next_token();
        self.input(Input::Transfer { token, to });
    }

    pub(super) fn change_membership(&mut self, bytes: &mut FuzzInput<'_>) {
        let change = members::change(bytes);
        let token = self.next_token();
        self.input(Input::ChangeMembership { token, change });
    }

    pub(super) fn read(&mut self) {
        let token = self.next_token();
        self.input(Input::Read { token });
    }

    fn next_token(&mut self) -> Token {
        self.last_token += 1;
        let token = Token(self.last_token);
        self.open.insert(token);
        token
    }

    pub(super) fn pass_ms(&mut self, time: u64) {
        self.now = self.now + Duration::from_millis(time);
    }

    /// Makes the oldest writes durable.
    pub(super) fn complete(&mut self, submissions: u64) {
        let count = usize::try_from(submissions).unwrap_or(usize::MAX).min(self.under_way.len());
        for (ticket, operations) in self.under_way.drain(..count).collect::<Vec<_>>() {
            self.journal.extend(operations);
            self.input(Input::Persisted { ticket });
        }
    }

    /// Restarts the node from its disk, with some of the writes that were not durable.
    pub(super) fn restart(&mut self, kept: u64) {
        let kept = usize::try_from(kept).unwrap_or(usize::MAX);
        let lost = std::mem::take(&mut self.under_way);
        self.journal.extend(lost.into_iter().flat_map(|(_, operations)| operations).take(kept));
        self.config.seed += 1;
        self.node = start(&self.config, &self.journal, self.now);
        self.open.clear();
        self.wanted.clear();
        self.previous = PreviousState::default();
        self.tick();
    }
}

// Effects.
impl TestNode {
    fn carry_out(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Persist { ticket, operations } => {
                    assert_eq!(ticket, self.previous.ticket.next(), "tickets are given out in order");
                    assert!(!operations.is_empty(), "a submission has operations");
                    self.previous.ticket = ticket;
                    self.under_way.push_back((ticket, operations));
                }
                Effect::Send { to, envelope } => self.check_envelope(to, envelope),
                Effect::Apply { commands } => {
                    assert!(!commands.is_empty(), "something is applied");
                    for command in commands {
                        assert!(command.index > self.previous.applied, "entries are applied in order, each once");
                        self.previous.applied = command.index;
                        self.wanted.extend(command.result_wanted.then_some(command.index));
                        command.token.into_iter().for_each(|token| self.answer(token));
                    }
                }
                Effect::Reply { replies } => replies.into_iter().for_each(|reply| self.answer(reply.token)),
                Effect::ServeReads { tokens } | Effect::Done { tokens } => {
                    tokens.into_iter().for_each(|token| self.answer(token))
                }
                Effect::Reject { requests } => requests.into_iter().for_each(|rejected| self.answer(rejected.token)),
                Effect::Members { members, .. } => self.members.extend(members.iter().map(|member| member.id)),
                Effect::Log { message, .. } => assert!(message.len() < 1000, "a line is a line"),
                // Effects on snapshots get no answer, as if the storage were slow. Reports about
                // peers need none.
                _ => {}
            }
        }
    }

    fn answer(&mut self, token: Token) {
        assert!(self.open.remove(&token), "request {token} is answered once, and only if it was made");
    }

    fn check_envelope(&mut self, to: NodeId, envelope: Vec<u8>) {
        let decoded = wire::decode_envelope(&envelope).expect("what a node sends passes its own checks");
        assert_eq!((decoded.from, decoded.to), (ID, to), "an envelope names its sender and its receiver");
        assert!(to != ID, "nobody writes to itself");
        assert!(envelope.len() <= MAX_ENVELOPE, "an envelope of {} bytes", envelope.len());
        self.envelopes += 1;
        let most = self.inputs * self.members.len() * (self.config.max_inflight + 3);
        assert!(self.envelopes <= most, "{} envelopes after {} inputs", self.envelopes, self.inputs);
        self.sent.push_back(envelope);
        if self.sent.len() > 16 {
            self.sent.pop_front();
        }
    }

    /// Terms, votes and committed entries are never undone, and the invariants of the log hold.
    fn check(&mut self) {
        let (state, log) = (self.node.persistent_state(), self.node.log());
        assert!(state.current_term >= self.previous.state.current_term, "terms only grow");
        let same_term = state.current_term == self.previous.state.current_term;
        assert!(
            !same_term || self.previous.state.voted_for.is_none() || state.voted_for == self.previous.state.voted_for,
            "one vote a term"
        );
        self.previous.state = state;
        let mut before = EntryId::default();
        let mut bytes = 0;
        for entry in log.iter_from(LogIndex(1)) {
            assert!(
                entry.id.index == before.index.next() && entry.id.term >= before.term,
                "entry {} follows {before}",
                entry.id
            );
            before = entry.id;
            bytes += entry.size();
        }
        assert_eq!((log.last(), log.bytes()), (before, bytes), "the log is what its entries are");
        assert!(before.term <= state.current_term, "no entry is of a later term than the node");
        assert!(
            log.applied_index() <= log.commit_index() && log.commit_index() <= before.index,
            "applied ≤ committed ≤ last"
        );
        for (index, committed) in (1..).zip(&self.previous.committed) {
            assert_eq!(log.get(LogIndex(index)).map(|entry| entry.id), Some(*committed), "what is committed stays");
        }
        let known = self.previous.committed.len() as u64;
        let news = log.iter_from(LogIndex(known + 1)).take_while(|entry| entry.id.index <= log.commit_index());
        self.previous.committed.extend(news.map(|entry| entry.id));
        assert!(self.previous.committed.len() as u64 == log.commit_index().0, "the commit index never falls");
    }
}

fn journal(bytes: &mut FuzzInput<'_>) -> Vec<Operation> {
    let mut term = Term(0);
    let entries: Vec<LogEntry> = (1..=bytes.number(8))
        .map(|index| {
            term = Term(term.0.max(1) + bytes.number(8) / 6);
            LogEntry {
                id: EntryId { index: LogIndex(index), term },
                timestamp: Timestamp::NONE,
                kind: messages::kind(LogIndex(index), bytes),
            }
        })
        .collect();
    let state = PersistentState { current_term: Term(term.0 + bytes.number(3)), voted_for: NodeId(bytes.number(4)) };
    let mut journal = vec![wire::hard_state_operation(&state)];
    if !entries.is_empty() {
        let append = wire::append_operation(&entries.iter().collect::<Vec<_>>(), None);
        // Some of these entries have numbers that a journal can't contain. Then the log stays
        // empty.
        if matches!(&append, Operation::Append { first, count, entries } if wire::decode_entries(*first, *count, entries).is_ok())
        {
            journal.push(append);
        }
    }
    journal
}

fn start(config: &Config, journal: &[Operation], now: Instant) -> Node {
    let mut node = Node::new(config.clone()).expect("the configuration is valid");
    for operation in journal {
        node.recover(operation.clone())
            .unwrap_or_else(|error| panic!("a node can't start from what it has written: {error:?}"));
    }
    node.start(now).unwrap_or_else(|error| panic!("a node can't start from what it has written: {error:?}"));
    node
}
