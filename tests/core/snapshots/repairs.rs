//! Nodes that lost all or part of their log. They don't count towards a majority until they have
//! recovered everything.

use super::*;

/// Three nodes that bootstrapped their cluster themselves, and so know the ids of each other's data
/// directories.
fn founders() -> Cluster {
    let mut cluster = Cluster::with(3, |config| config.founded = false);
    cluster.run(SECOND);
    assert_eq!(cluster.leader(), Some(NODE_1));
    cluster
}

#[test]
fn h39_a_node_that_lost_its_log_can_not_elect_an_outdated_leader() {
    let mut cluster = founders();
    cluster.isolate(NODE_3);
    write(&mut cluster, NODE_1, 3); // stored on nodes 1 and 2, and acknowledged to clients
    cluster.crash(NODE_2, 0);
    cluster.lose_journal(NODE_2, true, false);
    cluster.restart(NODE_2);
    cluster.crash(NODE_1, 0);
    cluster.heal();
    cluster.run(5 * SECOND);
    assert_eq!(cluster.leader(), None, "nodes 2 and 3 would be a majority that remembers nothing");
    assert_eq!(cluster.node(NODE_3).expect("it is up").awaited(), [NODE_1], "whoever looks learns who is missing");

    cluster.restart(NODE_1);
    cluster.run(5 * SECOND);
    assert_eq!(cluster.leader(), Some(NODE_1));
    for id in cluster.ids() {
        assert_eq!(applied(&cluster, id).len(), 3, "node {id} has what was acknowledged");
        assert!(!cluster.node(id).expect("it is up").is_returning());
    }
    cluster.crash(NODE_1, 0);
    cluster.run(5 * SECOND);
    assert!(cluster.leader().is_some(), "node 2 votes again");
}

#[test]
fn h39_an_acknowledgement_of_a_lost_disk_is_not_counted() {
    let mut cluster = founders();
    cluster.isolate(NODE_3);
    cluster.propose(NODE_1, "x");
    cluster.tick(NODE_1);
    while !cluster.pool().is_empty() {
        cluster.deliver(0);
    }
    cluster.tick(NODE_2);
    cluster.complete_all(NODE_2);
    cluster.tick(NODE_2); // the acknowledgement is in flight; node 1's own write is not done
    let late =
        cluster.pool().iter().position(|message| matches!(message.envelope.message, Message::AppendEntriesResponse(_)));
    let late = cluster.drop_message(late.expect("node 2 acknowledges x"));
    cluster.crash(NODE_2, 0);
    cluster.lose_journal(NODE_2, true, false);
    cluster.restart(NODE_2);
    cluster.member_mut(NODE_1).disk_stalled = true;
    let committed = cluster.node(NODE_1).expect("it is up").log().commit_index();
    // Node 1 hears from node 2 with its new disk before the acknowledgement arrives.
    for _ in 0..20 {
        cluster.advance(Duration::from_millis(10));
        cluster.settle();
    }
    cluster.input(NODE_1, Input::Receive { sender: NODE_2, envelope: wire::encode_envelope(&late) });
    cluster.tick(NODE_1);
    assert_eq!(
        cluster.node(NODE_1).expect("it is up").log().commit_index(),
        committed,
        "it speaks of a disk that is gone"
    );
}

#[test]
fn h39_a_node_that_votes_without_its_log_is_found() {
    let test = h39_a_node_that_lost_its_log_can_not_elect_an_outdated_leader;
    assert_detected(Mutation::AnyDirectoryCounts, "would be a majority that remembers nothing", test);
}
