//! The state or a snapshot of one node becomes wrong while others lag so far behind that they need
//! snapshots. Then nodes crash and return in any order.
//!
//! No verdict replaces a correct state, and no node uses a snapshot that does not match its digest.
//! At the end the states are equal, or the nodes know that no majority has the same one.

use std::collections::BTreeSet;
use std::time::Duration;

use amaters_cluster_core::{Committed, NodeId};
use fastrand::Rng;

use super::{CheckResult, SECOND, draw_time, ensure};
use crate::cluster::{Cluster, NodeEvent, RequestOutcome, encryption};

const STEP: Duration = Duration::from_millis(40);

/// The content of every command.
const COMMAND: &[u8] = b"right";

/// What goes wrong, once in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    None,
    /// The state changes together with its digest, so that only a comparison shows it.
    State,
    /// A snapshot changes after its digest and before its checksums are computed.
    Snapshot,
}

struct Run {
    cluster: Cluster,
    fault: Fault,
    /// The nodes whose states are wrong.
    wrong: BTreeSet<NodeId>,
}

pub(super) fn run(rng: &mut Rng) -> CheckResult {
    let mut run = Run::new(rng);
    run.pass(SECOND)?;
    let leader = run.cluster.leader().ok_or("there is no leader")?;
    let mut others: Vec<_> = run.cluster.ids().into_iter().filter(|id| *id != leader).collect();
    rng.shuffle(&mut others);
    let (lagging, current) = others.split_at(others.len() / 2);
    lagging.iter().for_each(|id| _ = run.cluster.crash(*id, 0));
    (0..5).for_each(|_| _ = run.cluster.propose(leader, COMMAND));
    run.pass(STEP)?;
    run.take_faulty_snapshot(leader)?;
    current.iter().filter(|_| rng.bool()).for_each(|id| _ = run.cluster.crash(*id, 0));
    for _ in 0..14 {
        let id = rng.choice(run.cluster.ids()).expect("there are nodes");
        match rng.u8(..6) {
            0 | 1 if run.cluster.node(id).is_some() => {
                run.cluster.crash(id, rng.usize(..3));
                if rng.bool() && !run.start(id) {
                    return run.check_refusal(id);
                }
            }
            2 => _ = run.cluster.take_snapshot(id),
            _ if run.cluster.node(id).is_some() => _ = run.cluster.propose(id, COMMAND),
            _ if !run.start(id) => return run.check_refusal(id),
            _ => {}
        }
        run.pass(draw_time(rng, 0..2000))?;
    }
    match run.cluster.ids().into_iter().find(|id| run.cluster.node(*id).is_none() && !run.start(*id)) {
        Some(id) => run.check_refusal(id),
        None => run.check_liveness(),
    }
}

impl Run {
    fn new(rng: &mut Rng) -> Self {
        let (nodes, is_sealed) = (if rng.u8(..4) == 0 { 5 } else { 3 }, rng.u8(..3) == 0);
        let mut cluster = Cluster::with(nodes, |config| {
            (config.founded, config.seed, config.encryption) = (false, rng.u64(..1 << 60), is_sealed.then(encryption));
            (config.snapshots.keep, config.snapshots.tail_entries) = (rng.usize(1..=2), 0);
        });
        cluster.now = Some(SECOND * 1_800_000_000);
        let fault = [Fault::None, Fault::Snapshot, Fault::State, Fault::State][rng.usize(..4)];
        Self { cluster, fault, wrong: BTreeSet::new() }
    }

    fn take_faulty_snapshot(&mut self, id: NodeId) -> CheckResult {
        match self.fault {
            Fault::None => {}
            Fault::State => self.wrong.extend(self.cluster.flip_state(id, 0).then_some(id)),
            Fault::Snapshot => self.cluster.member_mut(id).snapshot_store.falsify_next(),
        }
        self.cluster.take_snapshot(id);
        self.pass(STEP)
    }

    /// Starts a node that is down, and returns whether it accepts its disk.
    fn start(&mut self, id: NodeId) -> bool {
        self.wrong.remove(&id);
        self.cluster.try_restart(id).is_ok()
    }

    /// Only a node whose last snapshot is damaged may refuse to start.
    fn check_refusal(&self, id: NodeId) -> CheckResult {
        ensure(self.fault == Fault::Snapshot, || format!("node {id} can't start from its own disk"))
    }

    fn pass(&mut self, time: Duration) -> CheckResult {
        for _ in 0..time.as_millis().div_ceil(STEP.as_millis()) {
            self.cluster.advance(STEP);
            self.cluster.settle();
        }
        self.cluster.take_events().into_iter().try_for_each(|event| self.check(event))
    }

    fn check(&mut self, event: NodeEvent) -> CheckResult {
        match event {
            NodeEvent::Restored(id, state) if is_right(&state) => _ = self.wrong.remove(&id),
            NodeEvent::Restored(id, _) => _ = self.wrong.insert(id),
            NodeEvent::Logged(id, _, line) if line.contains("it serves nothing until") => {
                ensure(self.wrong.contains(&id), || format!("the correct state of node {id} is replaced: {line}"))?;
            }
            NodeEvent::Applied(id, _) if self.fault == Fault::Snapshot && self.wrong.contains(&id) => {
                return Err(format!("node {id} uses a snapshot that does not match its digest"));
            }
            NodeEvent::Diverged(id, reason) | NodeEvent::StateLost(id, reason) => {
                return Err(format!("node {id} has stopped: {reason}"));
            }
            _ => {}
        }
        Ok(())
    }

    /// All nodes are up. Equal states are confirmed, so that all count in later comparisons.
    fn check_liveness(&mut self) -> CheckResult {
        let ids = self.cluster.ids();
        for _ in 0..20 {
            let write = self.cluster.propose(ids[0], COMMAND);
            self.pass(SECOND)?;
            let nodes = || ids.iter().filter_map(|id| self.cluster.node(*id));
            let are_equal = self.wrong.is_empty() || self.wrong.len() == ids.len();
            let is_written = matches!(self.cluster.outcome(write), Some(RequestOutcome::Applied(_)));
            let is_undecided = !are_equal && nodes().all(|node| node.state_status().no_majority);
            if is_undecided || is_written && are_equal && nodes().all(|node| !node.has_copied_state()) {
                return Ok(());
            }
        }
        Err(format!("liveness: the states are not confirmed after 20 s; wrong ones: {:?}", self.wrong))
    }
}

fn is_right(state: &[Committed]) -> bool {
    state.iter().all(|it| it.command == COMMAND)
}
