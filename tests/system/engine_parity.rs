//! Checks that the core behaves the same in the sandbox and natively: equal inputs must produce
//! equal effects, byte for byte.
//!
//! Each of three nodes, and a fourth one that is added later, consists of a native engine and a
//! component under wasmtime, with the same seed and clock. Both receive all inputs, and all effects
//! are compared; those of the native engine are carried out. The network loses, repeats and
//! reorders messages, and nodes become unreachable and restart from their journals. So elections,
//! conflicts and catching up are covered too.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use amaters_cluster::engine::{
    COMPONENT, Clock, ClockAndRandom, Driver, Engine, NativeEngine, Sandbox, SandboxLimits, WasmEngine,
};
use amaters_cluster_core::{
    Applied, Config, Effect, FailureEvent, HeartbeatConfig, Input, Instant, Member, MembershipChange, NodeId,
    NodeState, Operation, SessionChange, SessionId, SessionStamp, SnapshotConfig, SnapshotPolicy, Ticket, Timestamp,
    Token,
};

const NODES: u64 = 3;

#[test]
fn the_component_behaves_like_the_native_core() {
    ukehi_harness::process::warm_cache();
    let sandbox = Sandbox::new(COMPONENT, SandboxLimits::default()).expect("the component loads");
    let mut seen = Seen::default();
    for seed in 1..=6 {
        let roomy = Config::new(NodeId(1), (1..=NODES).map(NodeId).collect());
        // Limits must apply to the same request on 64 bits natively and on 32 bits in the sandbox.
        // The timeouts are as short as possible, so that delayed messages cause failures, and their
        // arrival recoveries.
        let failure = HeartbeatConfig {
            threshold: 1,
            acceptable_pause: Duration::ZERO,
            min_deviation: Duration::from_millis(1),
            window: 8,
        };
        // No snapshots, so that the log reaches its size limit, and both engines have to reject the
        // same requests.
        let snapshots = SnapshotConfig { policy: SnapshotPolicy::NEVER, ..SnapshotConfig::default() };
        let tight = Config {
            max_command_bytes: 150,
            max_pending_bytes: 1_000,
            max_log_bytes: 50_000,
            failure,
            snapshots,
            ..roomy.clone()
        };
        let config = if seed % 2 == 0 { tight } else { roomy };
        Cluster::new(&sandbox, seed, Config { lease_reads: seed % 3 == 0, ..config }).run(3_000, &mut seen);
    }
    // Checks the coverage: every kind of effect occurred, and there was more than one leader.
    assert!(seen.persisted > 300 && seen.sent > 3_000 && seen.applied > 300, "{seen:?}");
    assert!(seen.done > 6 && seen.lease_reads > 5 && seen.configurations > 60, "{seen:?}");
    assert!(
        seen.served > 30 && seen.replied > 150 && seen.rejected > 300 && seen.elections > 6 && seen.restarts > 30,
        "{seen:?}"
    );
    assert!(seen.failures > 3 && seen.recoveries > 3 && seen.leader_changes > 15, "{seen:?}");
}

/// Counts what occurred in all runs.
#[derive(Debug, Default)]
struct Seen {
    persisted: usize,
    sent: usize,
    applied: usize,
    served: usize,
    done: usize,
    lease_reads: u64,
    replied: usize,
    configurations: usize,
    rejected: usize,
    elections: usize,
    restarts: usize,
    failures: usize,
    recoveries: usize,
    leader_changes: usize,
}

struct Cluster<'a> {
    sandbox: &'a Sandbox,
    config: Config,
    clock: TestClock,
    dice: TestRng,
    pairs: Vec<EnginePair>,
    /// Messages in transit: sender, receiver, envelope.
    network: VecDeque<(NodeId, NodeId, Vec<u8>)>,
    /// An unreachable node, and the number of turns until it is reachable again.
    away: (NodeId, usize),
    tokens: u64,
    /// Sessions that were opened or used.
    sessions: Vec<SessionId>,
}

impl<'a> Cluster<'a> {
    fn new(sandbox: &'a Sandbox, seed: u64, config: Config) -> Self {
        let clock = TestClock::default();
        let mut dice = TestRng(seed);
        let pairs = (1..=NODES + 1)
            .map(|id| EnginePair::new(sandbox, &config_of(NodeId(id), &config), dice.roll(), &clock, Vec::new()))
            .collect();
        Self {
            sandbox,
            config,
            clock,
            dice,
            pairs,
            network: VecDeque::new(),
            away: (NodeId::NONE, 0),
            tokens: 0,
            sessions: Vec::new(),
        }
    }

    fn run(mut self, turns: usize, seen: &mut Seen) {
        for _ in 0..turns {
            let at = self.dice.below(self.pairs.len());
            if self.dice.below(400) == 0 {
                self.restart(at);
                seen.restarts += 1;
            }
            self.away = match (self.away, self.dice.below(500)) {
                ((_, 0), 0) => (self.pairs[at].id, self.dice.below(800)),
                ((_, 0), _) => (NodeId::NONE, 0),
                ((id, turns), _) => (id, turns - 1),
            };
            let inputs = self.inputs(at);
            let was_leader = self.pairs[at].leads;
            let effects = self.pairs[at].turn(&inputs);
            seen.elections += usize::from(self.pairs[at].leads && !was_leader);
            seen.lease_reads = seen.lease_reads.max(self.pairs[at].lease_reads);
            for effect in effects {
                self.carry_out(at, effect, seen);
            }
            self.clock.advance(self.dice.below(4_000_000) as u64);
        }
    }

    /// Chooses inputs for a node: some of its messages in transit, and some requests.
    fn inputs(&mut self, at: usize) -> Vec<Input> {
        let persisted = self.pairs[at].durable(self.dice.below(4) == 0);
        let mut inputs: Vec<_> = persisted.map(|ticket| Input::Persisted { ticket }).into_iter().collect();
        for _ in 0..self.network.len() {
            let (sender, to, envelope) = self.network.pop_front().expect("as many as were counted");
            let fate = self.dice.below(20);
            if sender == self.away.0 || to == self.away.0 {
                continue;
            }
            if to != self.pairs[at].id || fate == 0 {
                self.network.push_back((sender, to, envelope));
            } else if fate != 1 {
                if fate == 2 {
                    self.network.push_back((sender, to, envelope.clone()));
                }
                inputs.push(Input::Receive { sender, envelope });
            }
        }
        for _ in 0..self.dice.below(3) {
            self.tokens += 1;
            let command = vec![u8::try_from(self.tokens % 251).expect("less than 251"); self.dice.below(200)];
            let session = (self.dice.below(3) == 0).then(|| self.stamp());
            inputs.push(Input::Propose { token: Token(self.tokens), command: command.into(), session });
        }
        if self.dice.below(50) == 0 {
            self.tokens += 1;
            inputs.push(Input::Session { token: Token(self.tokens), change: self.session_change() });
        }
        if self.dice.below(5) == 0 {
            self.tokens += 1;
            inputs.push(Input::Read { token: Token(self.tokens) });
        }
        if self.dice.below(60) == 0 {
            self.tokens += 1;
            let to = if self.dice.below(3) > 0 { NodeId(self.dice.below(4) as u64 + 1) } else { NodeId::NONE };
            inputs.push(Input::Transfer { token: Token(self.tokens), to });
        }
        if self.dice.below(60) == 0 {
            self.tokens += 1;
            inputs.push(Input::ChangeMembership { token: Token(self.tokens), change: self.change() });
        }
        inputs
    }

    /// Returns the number of a command in one of the newest sessions, often one that was used
    /// before.
    fn stamp(&mut self) -> SessionStamp {
        let session = self.session();
        let acknowledged = self.tokens / 100 + 1;
        // A small range, so that commands are repeated. Sometimes the number is so high that the
        // session counts as full.
        let ahead = if self.dice.below(50) == 0 { 64 } else { self.dice.below(8) as u64 };
        SessionStamp { session, sequence: acknowledged + ahead, acknowledged }
    }

    fn session(&mut self) -> SessionId {
        let recent = self.sessions.len().min(3);
        if recent == 0 { SessionId(1) } else { self.sessions[self.sessions.len() - 1 - self.dice.below(recent)] }
    }

    fn session_change(&mut self) -> SessionChange {
        let session = self.session();
        match self.dice.below(8) {
            0 => SessionChange::Close { session },
            1 => SessionChange::KeepAlive { session, acknowledged: 1 },
            _ => SessionChange::Open { timeout_ms: self.dice.below(20_000) as u64 },
        }
    }

    /// A random membership change; many are refused.
    fn change(&mut self) -> MembershipChange {
        let id = NodeId(self.dice.below(self.pairs.len()) as u64 + 1);
        let member = |id: NodeId| Member { id, address: format!("node {id} ⛵") };
        match self.dice.below(8) {
            0 => MembershipChange::AddLearner(member(id)),
            1 => MembershipChange::Promote(id),
            2 => MembershipChange::Remove(id),
            3 => MembershipChange::Replace((1..=NODES).map(|id| member(NodeId(id))).collect()),
            4 => MembershipChange::Replace(vec![member(id), member(NodeId(1))]),
            _ => MembershipChange::AddVoter(member(id)),
        }
    }

    fn carry_out(&mut self, at: usize, effect: Effect, seen: &mut Seen) {
        match effect {
            Effect::Persist { ticket, operations } => {
                seen.persisted += 1;
                self.pairs[at].submitted.push_back((ticket, operations));
            }
            Effect::Send { to, envelope } => {
                seen.sent += 1;
                self.network.push_back((self.pairs[at].id, to, envelope));
            }
            Effect::Apply { commands } => {
                seen.applied += commands.len();
            }
            Effect::Reply { replies } => {
                seen.replied += replies.len();
                self.sessions.extend(
                    replies.iter().filter(|reply| reply.result.is_empty()).map(|reply| SessionId(reply.index.0)),
                );
            }
            Effect::ServeReads { tokens } => seen.served += tokens.len(),
            Effect::Done { tokens } => seen.done += tokens.len(),
            Effect::Reject { requests } => seen.rejected += requests.len(),
            Effect::Failure { event: FailureEvent::Failed { .. } } => seen.failures += 1,
            Effect::Failure { event: FailureEvent::Recovered { .. } } => seen.recoveries += 1,
            Effect::LeaderChanged { .. } => seen.leader_changes += 1,
            Effect::Members { version, .. } => seen.configurations += usize::from(!version.is_none()),
            Effect::TimePassed { .. } | Effect::Log { .. } => {}
            other => panic!("the logs are too short for snapshots, and nothing is repaired: {other:?}"),
        }
    }

    /// Restarts a node from its durable operations.
    fn restart(&mut self, at: usize) {
        let EnginePair { id, ref mut journal, .. } = self.pairs[at];
        let journal = std::mem::take(journal);
        let seed = self.dice.roll();
        self.pairs[at] = EnginePair::new(self.sandbox, &config_of(id, &self.config), seed, &self.clock, journal);
    }
}

/// The configuration of a node. The last one is not a member initially.
fn config_of(id: NodeId, like: &Config) -> Config {
    let voters = if id.0 > NODES { Vec::new() } else { like.voters.clone() };
    Config { id, voters, ..like.clone() }
}

/// The two engines of one node.
struct EnginePair {
    id: NodeId,
    native: NativeEngine<RecordingDriver>,
    sandboxed: WasmEngine<RecordingDriver>,
    leads: bool,
    lease_reads: u64,
    submitted: VecDeque<(Ticket, Vec<Operation>)>,
    journal: Vec<Operation>,
}

impl EnginePair {
    fn new(sandbox: &Sandbox, config: &Config, seed: u64, clock: &TestClock, journal: Vec<Operation>) -> Self {
        let ambient = || ClockAndRandom { clock: Arc::new(clock.clone()), seed: Some(seed) };
        let mut native =
            NativeEngine::new(config.clone(), RecordingDriver::default(), ambient()).expect("a native node");
        let mut sandboxed =
            WasmEngine::new(sandbox, config, RecordingDriver::default(), ambient()).expect("a sandboxed node");
        native.recover(journal.clone()).expect("its own journal");
        sandboxed.recover(journal.clone()).expect("its own journal");
        native.start().expect("it starts");
        sandboxed.start().expect("it starts");
        Self { id: config.id, native, sandboxed, leads: false, lease_reads: 0, submitted: VecDeque::new(), journal }
    }

    fn turn(&mut self, inputs: &[Input]) -> Vec<Effect> {
        self.native.turn(inputs.to_vec()).expect("the native core takes a turn");
        self.sandboxed.turn(inputs.to_vec()).expect("the component takes a turn");
        let effects = std::mem::take(&mut self.native.driver().0);
        assert_eq!(effects, std::mem::take(&mut self.sandboxed.driver().0), "after {inputs:?}");
        let status = self.native.status().expect("a status");
        let mut sandboxed = self.sandboxed.status().expect("a status");
        // The component reports durations in milliseconds, and the native engine reports them
        // exactly.
        for (peer, exact) in sandboxed.peers.iter_mut().zip(&status.peers) {
            assert_eq!(peer.silent.as_millis(), exact.silent.as_millis());
            peer.silent = exact.silent;
        }
        assert_eq!(sandboxed.disk_waits.as_millis(), status.disk_waits.as_millis());
        sandboxed.disk_waits = status.disk_waits;
        assert_eq!(status, sandboxed);
        self.leads = status.state == NodeState::Leader;
        self.lease_reads = status.counters.lease_reads;
        effects
    }

    /// Makes all submissions durable, or with `slow` all but the last.
    fn durable(&mut self, slow: bool) -> Option<Ticket> {
        let mut last = None;
        while self.submitted.len() > usize::from(slow) {
            let (ticket, operations) = self.submitted.pop_front().expect("it is not empty");
            self.journal.extend(operations);
            last = Some(ticket);
        }
        last
    }
}

#[derive(Default)]
struct RecordingDriver(Vec<Effect>);

impl Driver for RecordingDriver {
    /// Records the effect. The result of each command is the command itself.
    fn carry_out(&mut self, effect: Effect) -> Vec<Input> {
        let mut answers = Vec::new();
        if let Effect::Apply { commands } = &effect {
            let wanted = commands.iter().filter(|command| command.result_wanted);
            let results: Vec<_> = wanted.map(|it| Applied { index: it.index, result: it.command.clone() }).collect();
            answers.extend((!results.is_empty()).then_some(Input::Applied { results }));
        }
        self.0.push(effect);
        answers
    }
}

/// A clock that only advances when the test says so.
#[derive(Clone, Default)]
struct TestClock(Arc<AtomicU64>);

impl TestClock {
    fn advance(&self, nanoseconds: u64) {
        self.0.fetch_add(nanoseconds, Ordering::Relaxed);
    }
}

impl Clock for TestClock {
    fn now(&self) -> Instant {
        Instant(self.0.load(Ordering::Relaxed))
    }

    fn wall_time(&self) -> Timestamp {
        Timestamp(1_800_000_000_000 + self.now().0 / 1_000_000)
    }
}

/// Xorshift (Marsaglia, 2003): a deterministic random number generator.
struct TestRng(u64);

impl TestRng {
    fn roll(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0
    }

    fn below(&mut self, bound: usize) -> usize {
        usize::try_from(self.roll() >> 33).expect("31 bits") % bound
    }
}
