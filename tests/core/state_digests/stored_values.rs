//! A stored value changes without a command. The digest stays the same, but taking a snapshot
//! reveals the change. The node then builds its state again from its own disk.

use super::*;

/// Changes a value of a node, and has the node take a snapshot. Returns why it must start again.
fn find_changed_value(cluster: &mut Cluster, id: NodeId) -> String {
    assert!(cluster.flip_value(id, 7));
    write(cluster, 1);
    cluster.run(COMPARED);
    assert_eq!(alarms(cluster), [], "digests are equal");
    let snapshot = cluster.take_snapshot(id);
    cluster.run(SECOND);
    let lost = |event| if let NodeEvent::StateLost(node, reason) = event { Some((node, reason)) } else { None };
    let (node, reason) = cluster.take_events().into_iter().find_map(lost).expect("the changed value is not found");
    assert_eq!(node, id);
    assert_eq!(states(cluster, id).differed, 1);
    assert_eq!(cluster.outcome(snapshot), Some(RequestOutcome::Rejected(Rejection::SnapshotFailed)));
    reason
}

fn snapshot_shows_changed_value_of(id: NodeId) {
    let mut cluster = cluster(3);
    let reason = find_changed_value(&mut cluster, id);
    assert!(reason.starts_with("ALARM: ") && reason.contains("changed without a command"), "{reason}");
    cluster.crash(id, 0);
    cluster.restart(id);
    cluster.run(COMPARED + SECOND);
    assert!(are_equal(&cluster));
    for other in cluster.ids() {
        let StateStatus { differing, no_majority, .. } = states(&cluster, other);
        assert_eq!((differing, no_majority), (Vec::new(), false));
    }
}

#[test]
fn a_follower_with_a_changed_value_builds_its_state_again() {
    snapshot_shows_changed_value_of(NODE_3);
}

#[test]
fn a_leader_with_a_changed_value_builds_its_state_again() {
    snapshot_shows_changed_value_of(NODE_1);
}

#[test]
fn a_changed_value_that_is_ignored_is_detected() {
    assert_detected(Mutation::WrongValueStays, "the changed value is not found", || {
        snapshot_shows_changed_value_of(NODE_3);
    });
}

#[test]
fn a_node_with_a_changed_value_needs_no_other_node() {
    let mut cluster = cluster(3);
    cluster.crash(NODE_3, 0);
    find_changed_value(&mut cluster, NODE_1);
    cluster.crash(NODE_2, 0);
    cluster.wipe(NODE_2);
    cluster.crash(NODE_1, 0);
    cluster.restart(NODE_1);
    cluster.restart(NODE_2);
    cluster.restart(NODE_3);
    cluster.run(COMPARED);
    assert!(are_equal(&cluster), "only node 1 has the last write");
    assert_eq!(cluster.member(NODE_2).machine.len(), 21);
}

#[test]
fn a_single_voter_starts_again_from_its_last_snapshot_and_log() {
    let mut cluster = cluster(1);
    cluster.take_snapshot(NODE_1);
    cluster.settle();
    write(&mut cluster, 5);
    let (right, last) = (digest_of(&cluster.member(NODE_1).machine), status(&cluster, NODE_1).snapshots.latest);
    cluster.flip_value(NODE_1, 7);
    cluster.take_snapshot(NODE_1);
    cluster.run(SECOND);
    let read = cluster.read(NODE_1);
    cluster.tick(NODE_1);
    assert_eq!(cluster.outcome(read), Some(RequestOutcome::Rejected(Rejection::SnapshotUnderWay)));
    cluster.crash(NODE_1, 0);
    cluster.restart(NODE_1);
    cluster.run(SECOND);
    assert_eq!(status(&cluster, NODE_1).snapshots.latest, last);
    assert_eq!(digest_of(&cluster.member(NODE_1).machine), right, "no write is lost");
    let write = cluster.propose(NODE_1, "x");
    cluster.take_snapshot(NODE_1);
    cluster.run(SECOND);
    assert!(matches!(cluster.outcome(write), Some(RequestOutcome::Applied(_))));
    assert!(status(&cluster, NODE_1).snapshots.latest > last);
}
