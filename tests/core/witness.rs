//! Two nodes and a witness: what an operator sees in each failure, and random runs.

mod access;
mod alarm;
mod failures;
mod members;
mod objects;
mod rules;
mod simulation;

use std::time::Duration;

use amaters_cluster_core::{Config, Node, NodeId, WitnessState};
use ukehi_sim::cluster::{Cluster, NodeEvent, RequestOutcome, WitnessSettings};

const NODE_1: NodeId = NodeId(1);
const NODE_2: NodeId = NodeId(2);
const NODE_3: NodeId = NodeId(3);
const SECOND: Duration = Duration::from_secs(1);
const STEP: Duration = Duration::from_millis(10);

/// A new pair without a witness, which node 1 leads.
fn plain_pair(mut configure: impl FnMut(&mut Config)) -> Cluster {
    let mut cluster = Cluster::with(2, |config| {
        config.founded = false;
        configure(config);
    });
    cluster.now = Some(SECOND * 1_800_000_000);
    cluster
}

/// A new pair whose nodes have a witness, before any time has passed.
fn starting_pair(configure: impl FnMut(&mut Config)) -> Cluster {
    let mut cluster = plain_pair(configure);
    for id in [NODE_1, NODE_2] {
        cluster.restart_with(id, Some(WitnessSettings::REAL));
    }
    cluster
}

/// A pair whose witness is ready, and which node 1 leads.
fn pair_with(configure: impl FnMut(&mut Config)) -> Cluster {
    let mut cluster = starting_pair(configure);
    wait_until_ready(&mut cluster, SECOND);
    assert_eq!(cluster.leader(), Some(NODE_1));
    cluster
}

fn pair() -> Cluster {
    pair_with(|_| {})
}

/// A pair whose node 2 is down, and whose node 1 has committed a write alone.
fn node_1_alone() -> Cluster {
    let mut cluster = pair();
    cluster.crash(NODE_2, 0);
    write(&mut cluster, NODE_1);
    cluster
}

fn node(cluster: &Cluster, id: NodeId) -> &Node {
    cluster.node(id).expect("it is up")
}

fn state(cluster: &Cluster, id: NodeId) -> Option<WitnessState> {
    cluster.witness_status(id).map(|status| status.state)
}

/// The line that an operator reads.
fn line(cluster: &Cluster, id: NodeId) -> String {
    cluster.witness_status(id).expect("it has a witness").to_string()
}

/// The log lines since the last call.
fn logged(cluster: &mut Cluster) -> Vec<String> {
    let line = |event| if let NodeEvent::Logged(_, _, line) = event { Some(line) } else { None };
    cluster.take_events().into_iter().filter_map(line).collect()
}

#[track_caller]
fn wait(cluster: &mut Cluster, longest: Duration, what: &str, holds: impl Fn(&Cluster) -> bool) {
    let mut waited = Duration::ZERO;
    while !holds(cluster) {
        let statuses: Vec<_> = cluster.ids().into_iter().map(|id| cluster.witness_status(id)).collect();
        assert!(waited < longest, "waited {longest:?} for {what}: {statuses:?}");
        cluster.run(STEP);
        waited += STEP;
    }
}

/// Waits until both voters say that the witness is ready.
#[track_caller]
fn wait_until_ready(cluster: &mut Cluster, longest: Duration) {
    wait(cluster, longest, "the witness", |cluster| {
        cluster.leader().is_some_and(|leader| {
            let mut voters = node(cluster, leader).configuration().latest().voters.keys();
            voters.all(|id| state(cluster, *id) == Some(WitnessState::Ready))
        })
    });
}

/// Writes at a node, which must take less than 2 s.
#[track_caller]
fn write(cluster: &mut Cluster, id: NodeId) {
    let token = cluster.propose(id, "x");
    wait(cluster, SECOND * 2, "a write", |cluster| cluster.outcome(token).is_some());
    assert!(matches!(cluster.outcome(token), Some(RequestOutcome::Applied(_))), "{:?}", cluster.outcome(token));
}
