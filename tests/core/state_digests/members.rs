//! Nodes with the right state can't be removed while others need it.

use super::*;

fn remove(cluster: &mut Cluster, id: NodeId) -> Option<RequestOutcome> {
    let leader = cluster.leader().expect("there is a leader");
    let removal = cluster.change(leader, MembershipChange::Remove(id));
    cluster.run(SECOND);
    cluster.outcome(removal)
}

#[test]
fn a_member_with_the_right_state_is_not_removed_while_it_is_needed() {
    let mut cluster = cluster(3);
    stall_replacement(&mut cluster, NODE_2);
    assert_eq!(remove(&mut cluster, NODE_3), Some(RequestOutcome::Rejected(Rejection::NoMajority)));
    cluster.member_mut(NODE_2).snapshots_stalled = false;
    cluster.run(COMPARED);
    assert_eq!(remove(&mut cluster, NODE_3), Some(RequestOutcome::Done));
}

#[test]
fn no_member_is_removed_while_the_right_state_is_unknown() {
    let mut cluster = without_majority();
    for id in cluster.ids() {
        assert_eq!(remove(&mut cluster, id), Some(RequestOutcome::Rejected(Rejection::NoMajority)));
    }
}

#[test]
fn a_new_leader_compares_states_before_it_removes_a_member() {
    let mut cluster = cluster(3);
    cluster.member_mut(NODE_3).snapshots_stalled = true;
    corrupt_state(&mut cluster, NODE_3);
    // The new leader can't know yet that the state of node 3 is wrong, and that node 1 has one of
    // only two right states.
    let transfer = cluster.transfer(NODE_1, NODE_2);
    while cluster.node(NODE_2).is_some_and(|node| node.leader() != NODE_2) {
        cluster.advance(Duration::from_millis(1));
        cluster.settle();
    }
    let removal = cluster.change(NODE_2, MembershipChange::Remove(NODE_1));
    cluster.run(SECOND);
    assert_eq!(cluster.outcome(transfer), Some(RequestOutcome::Done));
    assert!(matches!(cluster.outcome(removal), Some(RequestOutcome::Rejected(_))), "{:?}", cluster.outcome(removal));
    assert!(status(&cluster, NODE_2).members.iter().any(|member| member.id == NODE_1));
}
