//! The node under test, with a simulated clock and disk that the test controls.

use std::collections::BTreeMap;
use std::time::Duration;

use amaters_cluster_core::message::{AppendEntriesRequest, Envelope, HeartbeatRequest, Incarnation, Message};
use amaters_cluster_core::{
    Config, Effect, Input, Instant, LogIndex, Node, NodeId, NodeState, Operation, PersistentState, Rejected, Ticket,
    Token, wire,
};

use super::messages::{entry, pre_vote, vote};

/// A node with its clock and its disk. Writes complete immediately unless the test stalls the disk.
pub(crate) struct TestNode {
    pub(crate) node: Node,
    /// While true, no write becomes durable.
    pub(crate) disk_stalled: bool,
    config: Config,
    now: Instant,
    /// The current incarnation of each peer's replication session. `receive` fills it in, so tests
    /// can ignore it.
    incarnations: BTreeMap<u64, Incarnation>,
    under_way: Vec<(Ticket, Vec<Operation>)>,
    journal: Vec<Operation>,
}

/// The effects of one input, in the order in which the node produced them.
#[derive(Debug, Default)]
pub(crate) struct NodeReaction {
    /// Messages with the ids of their receivers.
    pub(crate) sent: Vec<(u64, Message)>,
    /// Applied commands.
    pub(crate) applied: Vec<String>,
    /// Tokens of reads that may be served now.
    pub(crate) served: Vec<Token>,
    /// Rejected requests.
    pub(crate) rejected: Vec<Rejected>,
    /// Tokens of completed requests.
    pub(crate) done: Vec<Token>,
    /// The number of disk writes.
    pub(crate) writes: usize,
}

// Constructors and restarts.
impl TestNode {
    /// Node 1 of a cluster of `size` nodes, at its first start.
    pub(crate) fn new(size: u64) -> Self {
        Self::of(Config::new(1, (1..=size).collect::<Vec<u64>>()), &[])
    }

    /// Node 1 of a cluster of `size` nodes, with a log of entries of the given terms. Its current
    /// term is that of the last entry.
    pub(crate) fn with_log(size: u64, terms: &[u64]) -> Self {
        Self::of(Config::new(1, (1..=size).collect::<Vec<u64>>()), terms)
    }

    pub(crate) fn of(config: Config, terms: &[u64]) -> Self {
        let config = Config { founded: true, ..config };
        let mut journal = Vec::new();
        if let Some(last) = terms.last() {
            let state = PersistentState { current_term: (*last).into(), voted_for: NodeId::NONE };
            let entries: Vec<_> = (1..).zip(terms).map(|(index, term)| entry((index, *term))).collect();
            journal.push(wire::hard_state_operation(&state));
            journal.push(wire::append_operation(&entries.iter().collect::<Vec<_>>(), None));
        }
        let now = Instant(1_000_000_000);
        let node = started(&config, &journal, now);
        Self { node, disk_stalled: false, config, now, incarnations: BTreeMap::new(), under_way: Vec::new(), journal }
    }

    /// Node 1 as a candidate that has received all pre-votes.
    pub(crate) fn candidate(size: u64, terms: &[u64]) -> Self {
        let mut subject = Self::with_log(size, terms);
        subject.stand();
        subject
    }

    /// Node 1 as the leader of the term after that of its last log entry.
    pub(crate) fn leader(size: u64, terms: &[u64]) -> Self {
        Self::leader_of(Config::new(1, (1..=size).collect::<Vec<u64>>()), terms)
    }

    /// Like `leader`, with the given configuration.
    pub(crate) fn leader_of(config: Config, terms: &[u64]) -> Self {
        let mut subject = Self::of(config, terms);
        subject.win();
        subject
    }

    /// Crashes and restarts the node. Writes that were not durable are lost.
    pub(crate) fn restart(&mut self) {
        self.under_way.clear();
        self.config.seed += 1;
        self.node = started(&self.config, &self.journal, self.now);
    }
}

// Inputs to the node.
impl TestNode {
    pub(crate) fn receive(&mut self, from: u64, mut message: Message) -> NodeReaction {
        if let Some(incarnation) = incarnation_of(&mut message)
            && *incarnation == 0
        {
            *incarnation = self.incarnations.get(&from).copied().unwrap_or_default();
        }
        let envelope = Envelope::new(NodeId(from), self.config.id, message);
        self.input(Input::Receive { sender: NodeId(from), envelope: wire::encode_envelope(&envelope) })
    }

    pub(crate) fn propose(&mut self, command: &str) -> NodeReaction {
        self.input(Input::Propose { token: Token(1), command: command.to_owned().into(), session: None })
    }

    pub(crate) fn read(&mut self, token: u64) -> NodeReaction {
        self.input(Input::Read { token: Token(token) })
    }

    /// Requests a leadership transfer to node `to`; 0 lets the leader choose the target.
    pub(crate) fn transfer(&mut self, token: u64, to: u64) -> NodeReaction {
        self.input(Input::Transfer { token: Token(token), to: NodeId(to) })
    }

    fn input(&mut self, input: Input) -> NodeReaction {
        self.node.step(self.now, input, &mut Vec::new());
        self.settle()
    }

    /// Advances the clock.
    pub(crate) fn wait(&mut self, ms: u64) -> NodeReaction {
        self.now = self.now + Duration::from_millis(ms);
        self.settle()
    }

    /// Completes all outstanding disk writes.
    pub(crate) fn complete_disk(&mut self) -> NodeReaction {
        let Some((ticket, _)) = self.under_way.last() else { return NodeReaction::default() };
        let ticket = *ticket;
        self.journal.extend(self.under_way.drain(..).flat_map(|(_, operations)| operations));
        self.input(Input::Persisted { ticket })
    }

    /// Waits for the maximum election timeout without any message from a leader.
    pub(crate) fn time_out(&mut self) -> NodeReaction {
        self.wait(300)
    }

    /// Times out and receives pre-votes until it is a candidate.
    pub(crate) fn stand(&mut self) -> NodeReaction {
        self.time_out();
        let (term, mut reaction) = (self.term(), NodeReaction::default());
        for peer in self.peers() {
            if self.node.state() == NodeState::PreCandidate {
                reaction = self.receive(peer, pre_vote(term, term + 1, true));
            }
        }
        assert_eq!(self.node.state(), NodeState::Candidate);
        reaction
    }

    /// Becomes a candidate and receives votes until it is the leader.
    pub(crate) fn win(&mut self) -> NodeReaction {
        self.stand();
        let (term, mut reaction) = (self.term(), NodeReaction::default());
        for peer in self.peers() {
            if self.node.state() == NodeState::Candidate {
                reaction = self.receive(peer, vote(term, true));
            }
        }
        assert_eq!(self.node.state(), NodeState::Leader);
        reaction
    }

    fn settle(&mut self) -> NodeReaction {
        let mut reaction = NodeReaction::default();
        loop {
            let mut effects = Vec::new();
            self.node.step(self.now, Input::Tick, &mut effects);
            effects.into_iter().for_each(|effect| self.take(effect, &mut reaction));
            let Some((ticket, _)) = self.under_way.last().filter(|_| !self.disk_stalled) else { return reaction };
            let persisted = Input::Persisted { ticket: *ticket };
            self.journal.extend(self.under_way.drain(..).flat_map(|(_, operations)| operations));
            self.node.step(self.now, persisted, &mut Vec::new());
        }
    }

    fn take(&mut self, effect: Effect, reaction: &mut NodeReaction) {
        match effect {
            Effect::Persist { ticket, operations } => {
                reaction.writes += 1;
                self.under_way.push((ticket, operations));
            }
            Effect::Send { to, envelope } => {
                let mut envelope = wire::decode_envelope(&envelope).expect("a node's own envelopes are well-formed");
                if let Some(incarnation) = incarnation_of(&mut envelope.message) {
                    self.incarnations.insert(to.0, std::mem::take(incarnation));
                }
                reaction.sent.push((to.0, envelope.message));
            }
            Effect::Apply { commands } => {
                reaction
                    .applied
                    .extend(commands.iter().map(|committed| String::from_utf8_lossy(&committed.command).into_owned()));
            }
            Effect::ServeReads { tokens } => reaction.served.extend(tokens),
            Effect::Done { tokens } => reaction.done.extend(tokens),
            Effect::Reject { requests } => reaction.rejected.extend(requests),
            _ => {} // other effects don't matter to these tests
        }
    }
}

// Accessors.
impl TestNode {
    pub(crate) fn now(&self) -> Instant {
        self.now
    }

    pub(crate) fn state(&self) -> NodeState {
        self.node.state()
    }

    pub(crate) fn term(&self) -> u64 {
        self.node.persistent_state().current_term.0
    }

    pub(crate) fn commit(&self) -> u64 {
        self.node.log().commit_index().0
    }

    /// The terms of the entries in the node's log.
    pub(crate) fn log(&self) -> Vec<u64> {
        self.node.log().iter_from(LogIndex(1)).map(|entry| entry.id.term.0).collect()
    }

    fn peers(&self) -> Vec<u64> {
        self.config.voters.iter().map(|voter| voter.0).filter(|voter| *voter != self.config.id.0).collect()
    }
}

impl NodeReaction {
    /// The only message to `node`; panics if there are none or several.
    pub(crate) fn answer_to(&self, node: u64) -> Message {
        let [answer] = self.to(node)[..] else { panic!("one answer to node {node} was expected: {:?}", self.sent) };
        answer.clone()
    }

    pub(crate) fn to(&self, node: u64) -> Vec<&Message> {
        self.sent.iter().filter(|(to, _)| *to == node).map(|(_, message)| message).collect()
    }

    /// The AppendEntries requests to `node`.
    pub(crate) fn appends_to(&self, node: u64) -> Vec<&AppendEntriesRequest> {
        let messages = self.to(node).into_iter();
        messages
            .filter_map(
                |message| if let Message::AppendEntriesRequest(request) = message { Some(request) } else { None },
            )
            .collect()
    }

    pub(crate) fn heartbeats_to(&self, node: u64) -> Vec<&HeartbeatRequest> {
        let messages = self.to(node).into_iter();
        messages
            .filter_map(|message| if let Message::HeartbeatRequest(request) = message { Some(request) } else { None })
            .collect()
    }
}

/// The incarnation field of a message that belongs to a replication session.
fn incarnation_of(message: &mut Message) -> Option<&mut Incarnation> {
    match message {
        Message::AppendEntriesRequest(it) => Some(&mut it.incarnation),
        Message::AppendEntriesResponse(it) => Some(&mut it.incarnation),
        Message::HeartbeatRequest(it) => Some(&mut it.incarnation),
        Message::HeartbeatResponse(it) => Some(&mut it.incarnation),
        _ => None,
    }
}

fn started(config: &Config, journal: &[Operation], now: Instant) -> Node {
    let mut node = Node::new(config.clone()).expect("the configuration is valid");
    for operation in journal {
        node.recover(operation.clone()).expect("the node wrote it");
    }
    node.start(now).expect("its journal is whole");
    node
}
