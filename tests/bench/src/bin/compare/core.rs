//! Measures the CPU time of the core alone: three nodes in one thread, with disks that complete at
//! once and messages passed in memory.
//!
//! The fastest of many rounds counts, so the results depend less on other load than those of whole
//! systems. They show the cost of the sandbox, and of encryption within it.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use amaters_cluster::engine::{
    COMPONENT, ClockAndRandom, Driver, Engine, NativeEngine, Sandbox, SandboxLimits, WasmEngine,
};
use amaters_cluster_core::sealing::{Boot, KeyRing, KeyVersion, LogEncryptionKey};
use amaters_cluster_core::{
    Config, Effect, Encryption, Input, NodeId, NodeState, SnapshotConfig, SnapshotPolicy, Ticket, Token,
};
use anyhow::{Context as _, ensure};

const NODES: u64 = 3;

/// Commands that each node proposes per round, about as many as arrive together from 64 clients.
const BURST: usize = 8;

/// Rounds for each kind of node: native or in the sandbox, with or without encryption. Only the
/// fastest round counts.
const ROUNDS: usize = 4_000;

pub(crate) fn measure(value: u32) -> anyhow::Result<()> {
    println!(
        "{NODES} nodes in one thread, {BURST} commands of {value} bytes at each of them in a round; the fastest of \
         {ROUNDS} rounds"
    );
    println!("{:>24} {:>12} {:>14} {:>16}", "µs of a processor for", "unsealed", "sealed (host)", "sealed (sandbox)");
    let sandbox = Sandbox::new(COMPONENT, SandboxLimits::default())?;
    let alone = sandbox.clone().without_aes();
    let native = [(None, false), (None, true)].map(|(sandbox, sealed)| fastest(sandbox, sealed, value));
    let guest = [(Some(&sandbox), false), (Some(&sandbox), true), (Some(&alone), true)]
        .map(|(sandbox, sealed)| fastest(sandbox, sealed, value));
    for (name, times) in [("a command, natively", &native[..]), ("a command, in the sandbox", &guest[..])] {
        let times: Vec<_> = times
            .iter()
            .map(|time| {
                time.as_ref()
                    .map_or_else(|error| format!("{error:#}"), |time| format!("{:.2}", time.as_secs_f64() * 1e6))
            })
            .collect();
        println!("{name:>24} {:>12} {:>14} {:>16}", times[0], times[1], times.get(2).map_or("", |time| time));
    }
    Ok(())
}

/// The time per command in the fastest round, for all nodes together.
fn fastest(sandbox: Option<&Sandbox>, sealed: bool, value: u32) -> anyhow::Result<Duration> {
    let mut cluster = CoreCluster::new(sandbox, sealed)?;
    cluster.elect()?;
    let mut fastest = Duration::MAX;
    for _ in 0..ROUNDS {
        let began = Instant::now();
        cluster.round(value)?;
        fastest = fastest.min(began.elapsed());
    }
    Ok(fastest / u32::try_from(BURST * cluster.nodes.len())?)
}

struct CoreCluster {
    nodes: Vec<Box<dyn Engine<RecordingHost>>>,
    tokens: u64,
}

/// Completes effects at once, and collects messages to other nodes.
#[derive(Default)]
struct RecordingHost {
    persisted: Option<Ticket>,
    sent: VecDeque<(NodeId, Vec<u8>)>,
    applied: usize,
}

impl Driver for RecordingHost {
    fn carry_out(&mut self, effect: Effect) -> Vec<Input> {
        match effect {
            Effect::Persist { ticket, .. } => self.persisted = Some(ticket),
            Effect::Send { to, envelope } => self.sent.push_back((to, envelope)),
            Effect::Apply { commands } => self.applied += commands.len(),
            _ => {}
        }
        Vec::new()
    }
}

impl CoreCluster {
    fn new(sandbox: Option<&Sandbox>, sealed: bool) -> anyhow::Result<Self> {
        let members: Vec<_> = (1..=NODES).map(NodeId).collect();
        let mut nodes: Vec<Box<dyn Engine<RecordingHost>>> = Vec::new();
        for &id in &members {
            let snapshots = SnapshotConfig { policy: SnapshotPolicy::NEVER, ..SnapshotConfig::default() };
            let mut config = Config { snapshots, ..Config::new(id, members.clone()) };
            if sealed {
                let mut keys = KeyRing::default();
                keys.insert(KeyVersion(1), LogEncryptionKey::from_bytes(&[7; 32])?)?;
                config.encryption = Some(Encryption { cluster: "measured".to_owned(), boot: Boot([9; 16]), keys });
            }
            let mut node: Box<dyn Engine<RecordingHost>> = match sandbox {
                Some(sandbox) => {
                    Box::new(WasmEngine::new(sandbox, &config, RecordingHost::default(), ClockAndRandom::system())?)
                }
                None => Box::new(NativeEngine::new(config, RecordingHost::default(), ClockAndRandom::system())?),
            };
            node.start()?;
            nodes.push(node);
        }
        Ok(Self { nodes, tokens: 0 })
    }

    fn elect(&mut self) -> anyhow::Result<()> {
        let patience = Instant::now() + Duration::from_secs(10);
        while !self.has_leader()? {
            ensure!(Instant::now() < patience, "no node leads after 10 s");
            std::thread::sleep(Duration::from_millis(1));
            self.pass_on(&mut [])?;
        }
        Ok(())
    }

    fn has_leader(&mut self) -> anyhow::Result<bool> {
        for node in &mut self.nodes {
            if node.status()?.state == NodeState::Leader {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Proposes commands at all nodes, and waits until all have applied them.
    fn round(&mut self, value: u32) -> anyhow::Result<()> {
        let mut proposals = Vec::new();
        for _ in &self.nodes {
            let burst = (0..BURST).map(|_| {
                self.tokens += 1;
                Input::Propose { token: Token(self.tokens), command: vec![b'x'; value as usize].into(), session: None }
            });
            proposals.push(burst.collect());
        }
        self.pass_on(&mut proposals)?;
        let expected = BURST * self.nodes.len();
        let patience = Instant::now() + Duration::from_secs(10);
        while self.nodes.iter_mut().any(|node| node.driver().applied < expected) {
            ensure!(Instant::now() < patience, "a round is not through after 10 s");
            self.pass_on(&mut [])?;
        }
        self.nodes.iter_mut().for_each(|node| node.driver().applied = 0);
        Ok(())
    }

    /// Runs a turn of each node, with the messages that the others have sent it since its last one.
    fn pass_on(&mut self, proposals: &mut [Vec<Input>]) -> anyhow::Result<()> {
        for at in 0..self.nodes.len() {
            let id = NodeId(at as u64 + 1);
            let persisted = self.nodes[at].driver().persisted.take();
            let mut inputs: Vec<_> = persisted.map(|ticket| Input::Persisted { ticket }).into_iter().collect();
            for (sender, node) in (1..).map(NodeId).zip(&mut self.nodes) {
                let sent = std::mem::take(&mut node.driver().sent);
                let (own, others) = sent.into_iter().partition::<VecDeque<_>, _>(|(to, _)| *to == id);
                node.driver().sent = others;
                inputs.extend(own.into_iter().map(|(_, envelope)| Input::Receive { sender, envelope }));
            }
            inputs.extend(proposals.get_mut(at).map(std::mem::take).unwrap_or_default());
            self.nodes[at].turn(inputs).context("a node failed")?;
        }
        Ok(())
    }
}
