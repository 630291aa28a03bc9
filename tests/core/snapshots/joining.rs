//! New nodes that have to receive a large state.

use super::*;

#[test]
fn a_new_node_gets_enough_time_for_a_large_state() {
    let mut cluster = Cluster::with(3, |config| {
        config.snapshots.policy.entries = Some(10);
        config.snapshots.tail_entries = 0;
        config.snapshots.keep = 1;
        config.snapshots.max_bytes_per_second = 64 << 10;
    });
    cluster.elect(NODE_1);
    for _ in 0..10 {
        cluster.propose(NODE_1, vec![b'x'; 128 << 10]);
        cluster.settle();
    }
    cluster.run(30 * SECOND);
    assert!(
        base(&cluster, NODE_1) >= LogIndex(10),
        "nine of the commands are in a snapshot, which takes 18 s on its way"
    );
    cluster.add_spare(NODE_4, NODE_1);
    let added = cluster.change(NODE_1, MembershipChange::AddVoter(Member { id: NODE_4, address: "four".to_owned() }));
    cluster.run(15 * SECOND);
    assert_eq!(cluster.outcome(added), None, "who makes no progress at all is given up after 6 s");
    // The last chunk has arrived, but restoring the state takes some time as well.
    run_with(&mut cluster, 15 * SECOND, |cluster, id| {
        while (id != NODE_4 || cluster.member(id).snapshot_store.newest().is_none()) && cluster.answer(id) {}
    });
    assert!(cluster.member(NODE_4).snapshot_store.newest().is_some(), "it has had everything for a good while");
    assert_eq!(cluster.outcome(added), None, "it is at work on that");
    cluster.run(SECOND);
    assert_eq!(cluster.outcome(added), Some(RequestOutcome::Done));
    assert_eq!(applied(&cluster, NODE_4), applied(&cluster, NODE_1));

    // A node that receives a part of the snapshot gets more time. But if it then disconnects, the
    // change fails.
    cluster.add_spare(NODE_5, NODE_1);
    let lost = cluster.change(NODE_1, MembershipChange::AddVoter(Member { id: NODE_5, address: "five".to_owned() }));
    cluster.run(5 * SECOND);
    cluster.isolate(NODE_5);
    cluster.run(7 * SECOND);
    assert_eq!(cluster.outcome(lost), Some(RequestOutcome::Rejected(Rejection::NotCaughtUp)));
}

#[test]
fn a_new_node_that_can_not_store_the_state_does_not_block_other_changes() {
    let mut cluster = compacting(3);
    write(&mut cluster, NODE_1, 30);
    cluster.add_spare(NODE_4, NODE_1);
    let added = cluster.change(NODE_1, MembershipChange::AddVoter(Member { id: NODE_4, address: "four".to_owned() }));
    let mut parts = 0;
    run_with(&mut cluster, 10 * SECOND, |cluster, id| {
        // The new node responds to each request, but its disk is full, so it never stores a part of
        // the snapshot.
        parts += u32::from(id == NODE_4 && cluster.member_mut(id).snapshot_store.fail_next_write());
        while cluster.answer(id) {}
    });
    assert!(parts > 1, "the leader goes on trying");
    assert_eq!(cluster.outcome(added), Some(RequestOutcome::Rejected(Rejection::NotCaughtUp)));
    let removed = cluster.change(NODE_1, MembershipChange::Remove(NODE_4));
    cluster.run(SECOND);
    assert_eq!(cluster.outcome(removed), Some(RequestOutcome::Done));
}
