//! A node that has begun a cluster alone loses its disk after others have joined. It restarts again
//! and again while its network comes and goes, and clients write to it.
//!
//! If it has bootstrapped a second cluster, it acknowledges no write once the first one has reached
//! it. No other node stops, and both remedies of its message work.

use std::time::Duration;

use amaters_cluster_core::{ClusterId, Member, MembershipChange, NodeId, Payload, SECOND_CLUSTER};
use fastrand::Rng;

use super::{CheckResult, SECOND, draw_time, ensure};
use crate::cluster::{Cluster, NodeEvent, RequestOutcome, encryption};

const FIRST: NodeId = NodeId(1);

struct Run {
    cluster: Cluster,
    original: ClusterId,
    /// The writes that the second cluster has acknowledged.
    acknowledged: Vec<Payload>,
    /// Whether the original cluster has reached the second one since the node's last start.
    was_called: bool,
    /// Whether the node has ever told its host to end it.
    has_ended: bool,
}

pub(super) fn run(rng: &mut Rng) -> CheckResult {
    let cluster = grown_cluster(rng);
    let original = cluster_id(&cluster);
    let mut run = Run { cluster, original, acknowledged: Vec::new(), was_called: false, has_ended: false };
    run.cluster.isolate(FIRST);
    run.replace_disk();
    for step in 0..30 {
        match rng.u8(..10) {
            0 => run.cluster.heal(),
            1 | 2 => run.cluster.isolate(FIRST),
            3 => run.restart(rng.usize(..3)),
            4 => run.cluster.member_mut(FIRST).disk_stalled = rng.u8(..3) == 0,
            5 => _ = run.cluster.take_snapshot(FIRST),
            _ => _ = run.cluster.propose(FIRST, format!("write {step}")),
        }
        run.pass(draw_time(rng, 10..300))?;
    }
    run.cluster.heal();
    run.cluster.member_mut(FIRST).disk_stalled = false;
    run.pass(2 * SECOND)?;
    if !run.is_in_second_cluster() {
        return ensure(!run.has_ended, || "a member of the original cluster has stopped".to_owned());
    }
    ensure(run.has_ended, || "a second cluster goes on, although the first one reaches it".to_owned())?;
    // A single other voter has no majority, so it can't bring the node back.
    if run.cluster.ids().len() > 2 && rng.bool() { run.rejoin() } else { run.keep_data() }
}

/// A cluster of 2 to 5 voters that node 1 has begun alone.
fn grown_cluster(rng: &mut Rng) -> Cluster {
    let mut cluster = Cluster::with(1, |config| {
        (config.founded, config.seed, config.encryption) = (false, rng.u64(..1 << 60), rng.bool().then(encryption));
        config.addresses.insert(FIRST, "node 1".to_owned());
    });
    cluster.run(SECOND);
    for id in (2..=rng.u64(2..=5)).map(NodeId) {
        cluster.add_spare(id, FIRST);
        cluster.change(FIRST, MembershipChange::AddVoter(Member { id, address: format!("node {id}") }));
        cluster.run(SECOND / 2);
    }
    cluster
}

fn cluster_id(cluster: &Cluster) -> ClusterId {
    cluster.node(FIRST).expect("it is up").configuration().latest().cluster
}

impl Run {
    fn pass(&mut self, time: Duration) -> CheckResult {
        self.cluster.run(time);
        let is_second = self.is_in_second_cluster();
        for event in self.cluster.take_events() {
            match event {
                NodeEvent::Logged(FIRST, _, line) => self.was_called |= line.contains("it is from cluster"),
                NodeEvent::Diverged(FIRST, reason) if reason.starts_with(SECOND_CLUSTER) => self.has_ended = true,
                NodeEvent::Diverged(id, reason) => return Err(format!("node {id} has stopped: {reason}")),
                NodeEvent::Applied(FIRST, commands) if is_second => {
                    for command in commands.into_iter().filter(|command| command.token.is_some()) {
                        ensure(!self.has_ended, || "a second cluster serves again after a restart".to_owned())?;
                        ensure(!self.was_called, || "a second cluster goes on after a call of the first".to_owned())?;
                        self.acknowledged.push(command.command);
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn is_in_second_cluster(&self) -> bool {
        cluster_id(&self.cluster).contradicts(self.original)
    }

    fn restart(&mut self, keep: usize) {
        self.cluster.crash(FIRST, keep);
        self.cluster.restart(FIRST);
        self.was_called = false;
    }

    fn replace_disk(&mut self) {
        self.cluster.crash(FIRST, 0);
        self.cluster.lose_journal(FIRST, true, false);
        self.cluster.restart(FIRST);
    }

    /// Starts the node with an empty disk and all members. Its network is late once more.
    fn rejoin(mut self) -> CheckResult {
        self.cluster.member_mut(FIRST).config.voters = self.cluster.ids();
        self.cluster.isolate(FIRST);
        self.replace_disk();
        self.cluster.run(SECOND);
        self.cluster.heal();
        ensure(self.takes_writes() && !self.is_in_second_cluster(), || "the node can't rejoin".to_owned())
    }

    /// Makes a new cluster from the node's log, while the original one keeps calling.
    fn keep_data(mut self) -> CheckResult {
        self.restart(0);
        let node = self.cluster.member_mut(FIRST).node.as_mut().expect("it is up");
        node.bootstrap_from_log().map_err(|error| error.to_string())?;
        self.cluster.settle();
        self.restart(0);
        ensure(self.takes_writes(), || "another cluster has stopped a recovered one".to_owned())?;
        let machine = &self.cluster.member(FIRST).machine;
        let lost = self.acknowledged.iter().find(|write| machine.iter().all(|it| it.command != **write));
        ensure(lost.is_none(), || format!("{lost:?} was acknowledged, and is lost"))
    }

    fn takes_writes(&mut self) -> bool {
        self.cluster.run(SECOND);
        let write = self.cluster.propose(FIRST, "last");
        self.cluster.run(SECOND / 2);
        matches!(self.cluster.outcome(write), Some(RequestOutcome::Applied(_)))
    }
}
