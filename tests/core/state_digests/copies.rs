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

#[test]
fn a_leader_does_not_copy_its_wrong_state_to_get_a_majority() {
    let (mut cluster, lagging) = returns_to_wrong_leader(3);
    cluster.run(COMPARED * 2);
    assert_eq!(states(&cluster, NODE_2).differed, 0, "the only right state was replaced");
    assert!(states(&cluster, NODE_1).no_majority && states(&cluster, NODE_2).no_majority);
    assert!(!is_copy(&cluster, lagging));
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

/// Node 3 gets a snapshot of the leader's state while node 2 is down, so that no comparison can end.
fn copied_without_comparison(is_wrong: bool) -> Cluster {
    let (mut cluster, lagging) = with_lagging_node(3);
    if is_wrong {
        corrupt_state(&mut cluster, NODE_1);
    }
    cluster.take_snapshot(NODE_1);
    cluster.settle();
    cluster.crash(NODE_2, 0);
    cluster.restart(lagging);
    cluster.run(COMPARED * 2);
    assert!(are_equal(&cluster) && is_copy(&cluster, lagging));
    cluster
}

fn is_copy(cluster: &Cluster, id: NodeId) -> bool {
    cluster.node(id).expect("it is up").has_copied_state()
}

#[test]
fn a_copy_of_a_wrong_state_does_not_outvote_a_node_that_returns() {
    let mut cluster = copied_without_comparison(true);
    cluster.restart(NODE_2);
    cluster.run(COMPARED * 2);
    assert_eq!(states(&cluster, NODE_2).differed, 0, "the only right state was replaced");
    assert!(cluster.ids().into_iter().all(|id| states(&cluster, id).no_majority));
}

#[test]
fn a_copy_counts_once_a_node_that_returns_has_confirmed_it() {
    let mut cluster = copied_without_comparison(false);
    cluster.restart(NODE_2);
    cluster.run(COMPARED);
    assert!(!is_copy(&cluster, NODE_3));
    corrupt_state(&mut cluster, NODE_2);
    cluster.run(COMPARED);
    assert!(are_equal(&cluster) && states(&cluster, NODE_2).differed == 1);
}

#[test]
fn a_copy_counts_once_no_voter_with_another_opinion_is_left() {
    let mut cluster = copied_without_comparison(false);
    cluster.change(NODE_1, MembershipChange::Remove(NODE_2));
    cluster.run(COMPARED * 2);
    assert!(!is_copy(&cluster, NODE_3));
}

#[test]
fn a_snapshot_from_a_leader_is_not_durable_before_the_mark_of_a_copy() {
    let (mut cluster, lagging) = with_lagging_node(3);
    cluster.take_snapshot(NODE_1);
    cluster.settle();
    cluster.member_mut(lagging).disk_stalled = true;
    cluster.restart(lagging);
    cluster.run(SECOND);
    assert!(is_copy(&cluster, lagging) && cluster.member(lagging).snapshot_store.newest().is_none());
}

#[test]
fn a_snapshot_without_its_journal_counts_as_a_copy() {
    let mut cluster = cluster_with(3, |config| config.founded = false);
    cluster.take_snapshot(NODE_3);
    cluster.settle();
    cluster.crash(NODE_3, 0);
    cluster.lose_journal(NODE_3, false, true);
    cluster.restart(NODE_3);
    assert!(is_copy(&cluster, NODE_3));
}

#[test]
fn a_received_snapshot_that_does_not_match_its_digest_is_replaced() {
    let (mut cluster, lagging) = with_lagging_node(3);
    cluster.member_mut(NODE_1).snapshot_store.falsify_next();
    cluster.take_snapshot(NODE_1);
    cluster.settle();
    cluster.restart(lagging);
    cluster.run(SECOND * 2);
    let said = alarms(&mut cluster);
    assert!(matches!(&said[..], [(NODE_3, line)] if line.contains("digest of the snapshot")), "{said:?}");
    assert!(are_equal(&cluster));
}
