//! A leader copies its state to other nodes by snapshots. It must not copy a wrong state if the
//! nodes can detect that it is wrong.

use super::*;

/// A cluster whose last node is down and lacks 20 entries. The nodes keep no log before their
/// latest snapshot.
fn with_lagging_node(nodes: u64) -> (Cluster, NodeId) {
    let mut cluster = cluster_with(nodes, |config| {
        (config.snapshots.keep, config.snapshots.tail_entries) = (1, 0);
    });
    let lagging = NodeId(nodes);
    cluster.crash(lagging, 0);
    write(&mut cluster, 20);
    cluster.run(COMPARED);
    (cluster, lagging)
}

/// The leader has a snapshot of a state that has just become wrong, and the lagging node needs a
/// snapshot.
fn returns_to_wrong_leader(nodes: u64) -> (Cluster, NodeId) {
    let (mut cluster, lagging) = with_lagging_node(nodes);
    corrupt_state(&mut cluster, NODE_1);
    cluster.take_snapshot(NODE_1);
    cluster.settle();
    cluster.take_events();
    cluster.restart(lagging);
    (cluster, lagging)
}

fn a_majority_keeps_the_right_state() {
    let (mut cluster, lagging) = returns_to_wrong_leader(5);
    cluster.run(COMPARED * 2);
    assert!(are_equal(&cluster));
    assert_eq!(states(&cluster, NODE_1).differed, 1);
    assert_eq!(states(&cluster, lagging).differed, 0, "the node has got a wrong state");
}

#[test]
fn a_returning_node_never_receives_the_wrong_state_of_a_leader() {
    a_majority_keeps_the_right_state();
}

#[test]
fn copying_a_wrong_state_is_detected() {
    assert_detected(Mutation::CopiesWrongState, "the node has got a wrong state", a_majority_keeps_the_right_state);
}

fn no_majority_is_made() {
    let (mut cluster, _) = returns_to_wrong_leader(3);
    cluster.run(COMPARED * 2);
    assert_eq!(states(&cluster, NODE_2).differed, 0, "the only right state was replaced");
    assert!(states(&cluster, NODE_1).no_majority && states(&cluster, NODE_2).no_majority);
}

#[test]
fn a_leader_does_not_copy_its_wrong_state_to_get_a_majority() {
    no_majority_is_made();
}

#[test]
fn a_majority_of_copied_wrong_states_is_detected() {
    assert_detected(Mutation::CopiesWrongState, "the only right state was replaced", no_majority_is_made);
}

#[test]
fn a_returning_node_waits_for_a_comparison_no_longer_than_a_second() {
    let (mut cluster, lagging) = with_lagging_node(3);
    cluster.take_snapshot(NODE_1);
    cluster.settle();
    cluster.restart(lagging);
    cluster.run(SECOND);
    assert!(are_equal(&cluster));

    // Nothing can be committed without the returning node, so no node can report its digest.
    cluster.crash(lagging, 0);
    write(&mut cluster, 20);
    cluster.take_snapshot(NODE_1);
    cluster.settle();
    cluster.crash(NODE_2, 0);
    cluster.restart(lagging);
    cluster.run(SECOND * 3 / 2);
    let write = cluster.propose(NODE_1, "x");
    cluster.settle();
    assert!(matches!(cluster.outcome(write), Some(RequestOutcome::Applied(_))));
    assert!(are_equal(&cluster));
}

#[test]
fn no_snapshots_are_taken_while_the_right_state_is_unknown() {
    let mut cluster = without_majority();
    assert!(states(&cluster, NODE_1).no_majority);
    let before = status(&cluster, NODE_1).snapshots.latest;
    let snapshot = cluster.take_snapshot(NODE_1);
    cluster.run(SECOND);
    assert_eq!(cluster.outcome(snapshot), Some(RequestOutcome::Rejected(Rejection::NoMajority)));
    assert_eq!(status(&cluster, NODE_1).snapshots.latest, before);
}
