//! Writes to three nodes with an encrypted log. Disks and network take no instructions, so only
//! those of the core are counted, and a few of this driver.

use std::sync::Arc;
use std::time::Duration;

use amaters_cluster_core::message::Envelope;
use amaters_cluster_core::sealing::Boot;
use amaters_cluster_core::wire::decode_envelope;
use amaters_cluster_core::{
    Config, Effect, Encryption, Input, Instant, KeyRing, KeyVersion, LogEncryptionKey, Node, NodeId, NodeState,
    StateDigest, Ticket, Timestamp, Token,
};

use crate::accelerator::CopyingAccelerator;

/// The number of nodes.
const NODES: u64 = 3;

/// The time that a message and a sync take.
const TURN: Duration = Duration::from_micros(100);

/// The longest time between two ticks of a node, as in the host.
const IDLE: Duration = Duration::from_millis(10);

/// The size of a command: a value of 128 bytes, and its key.
const COMMAND: usize = 150;

/// The number of commands that come at once from many clients.
const BATCH: u64 = 16;

/// As many clients do: 16 new commands at once, while earlier ones are on their way.
pub(crate) fn write_in_batches<C: Core>(writes: u64) {
    let mut cluster = Cluster::<C>::with_leader();
    cluster.write_batches(writes);
}

/// A deliberate slow-down, which the check has to notice.
pub(crate) fn write_and_decode_again(writes: u64) {
    let mut cluster = Cluster::<Node>::with_leader();
    cluster.decodes_again = true;
    cluster.write_batches(writes);
}

/// As a single client does, which waits for each answer.
pub(crate) fn write_one_by_one(writes: u64) {
    let mut cluster = Cluster::<Node>::with_leader();
    for write in 0..writes {
        cluster.propose(write);
        while cluster.answered <= write {
            cluster.turn();
        }
    }
}

/// The consensus core, native or in the sandbox.
pub(crate) trait Core {
    fn start(config: Config) -> Self;
    /// As [`Node::step`].
    fn step(&mut self, now: Instant, input: Input, effects: &mut Vec<Effect>);
    fn leads(&mut self) -> bool;
}

impl Core for Node {
    fn start(config: Config) -> Self {
        let mut node = Self::new(config).expect("the settings are valid");
        node.accelerate(Arc::new(CopyingAccelerator));
        Self::start(&mut node, Instant(0)).expect("there is no journal");
        node
    }

    fn step(&mut self, now: Instant, input: Input, effects: &mut Vec<Effect>) {
        Self::step(self, now, input, effects);
    }

    fn leads(&mut self) -> bool {
        self.state() == NodeState::Leader
    }
}

pub(crate) fn wall_time(now: Instant) -> Timestamp {
    Timestamp(1_700_000_000_000 + now.0 / 1_000_000)
}

struct Cluster<C> {
    members: Vec<Member<C>>,
    now: Instant,
    answered: u64,
    decodes_again: bool,
}

/// A node, and what its host has for its next turn.
struct Member<C> {
    id: NodeId,
    node: C,
    received: Vec<(NodeId, Vec<u8>)>,
    written: Option<Ticket>,
    proposed: bool,
    ticked_at: Instant,
    effects: Vec<Effect>,
}

impl<C: Core> Cluster<C> {
    fn with_leader() -> Self {
        let members = (1..=NODES).map(Member::new).collect();
        let mut cluster = Self { members, now: Instant(0), answered: 0, decodes_again: false };
        // A second later, the nodes have also compared their states.
        while cluster.now < Instant(2_000_000_000) || !cluster.members.iter_mut().any(|member| member.node.leads()) {
            cluster.turn();
        }
        cluster
    }

    fn write_batches(&mut self, writes: u64) {
        for batch in 0..writes / BATCH {
            (batch * BATCH..(batch + 1) * BATCH).for_each(|write| self.propose(write));
            self.turn();
        }
        while self.answered < writes / BATCH * BATCH {
            self.turn();
        }
    }

    /// Proposes a command at one of the nodes in turn.
    fn propose(&mut self, write: u64) {
        let member = &mut self.members[usize::from((write % NODES).to_le_bytes()[0])];
        let command = vec![write.to_le_bytes()[0]; COMMAND].into();
        member.proposed = true;
        member.node.step(
            self.now,
            Input::Propose { token: Token(write + 1), command, session: None },
            &mut member.effects,
        );
    }

    /// Each node handles what has come for it since its last turn.
    fn turn(&mut self) {
        self.now = self.now + TURN;
        let mut sent = Vec::new();
        for member in &mut self.members {
            if self.decodes_again {
                for (sender, envelope) in member.received.iter().chain(&member.received) {
                    let decoded: Envelope = decode_envelope(envelope).expect("nodes send valid messages");
                    assert_eq!(decoded.from, *sender);
                }
            }
            self.answered += member.turn(self.now, &mut sent);
        }
        for (from, to, envelope) in sent {
            let to = self.members.iter_mut().find(|member| member.id == to);
            to.expect("there are only these nodes").received.push((from, envelope));
        }
    }
}

impl<C: Core> Member<C> {
    fn new(id: u64) -> Self {
        let mut keys = KeyRing::default();
        let key = LogEncryptionKey::from_bytes(&[7; 32]).expect("a key has 32 bytes");
        keys.insert(KeyVersion(1), key).expect("it is the first one");
        let boot = Boot([id.to_le_bytes()[0]; 16]);
        let encryption = Some(Encryption { cluster: "cost".to_owned(), boot, keys });
        let config = Config { seed: id, encryption, ..Config::new(id, (1..=NODES).collect::<Vec<_>>()) };
        Self {
            id: NodeId(id),
            node: C::start(config),
            received: Vec::new(),
            written: None,
            proposed: false,
            ticked_at: Instant(0),
            effects: Vec::new(),
        }
    }

    /// Returns the number of answered commands. Like the host, it does nothing if nothing has come.
    fn turn(&mut self, now: Instant, sent: &mut Vec<(NodeId, NodeId, Vec<u8>)>) -> u64 {
        let Self { id, node, received, written, proposed, ticked_at, effects } = self;
        if received.is_empty() && written.is_none() && !*proposed && now.since(*ticked_at) < IDLE {
            return 0;
        }
        (*ticked_at, *proposed) = (now, false);
        for (sender, envelope) in received.drain(..) {
            node.step(now, Input::Receive { sender, envelope }, effects);
        }
        if let Some(ticket) = written.take() {
            node.step(now, Input::Persisted { ticket }, effects);
        }
        node.step(now, Input::WallClock { time: wall_time(now) }, effects);
        node.step(now, Input::Tick, effects);
        let (mut answered, mut answers) = (0, Vec::new());
        for effect in effects.drain(..) {
            match effect {
                Effect::Persist { ticket, .. } => *written = Some(ticket),
                Effect::Send { to, envelope } => sent.push((*id, to, envelope)),
                Effect::Apply { commands } => {
                    answered += commands.iter().filter(|command| command.token.is_some()).count() as u64;
                    answers.push(Input::WakeAt { time: None });
                }
                Effect::TimePassed { index, .. } => {
                    answers.push(Input::StateDigest { index, digest: StateDigest(0) });
                }
                Effect::Reject { requests } => panic!("no command is rejected: {requests:?}"),
                _ => {}
            }
        }
        answers.into_iter().for_each(|answer| node.step(now, answer, effects));
        answered
    }
}
