//! How a node recovers its log if snapshots cover the beginning.

use amaters_cluster_core::{Config, Operation};

use super::{
    Cluster, Effect, LogIndex, Mutation, NODE_1, NODE_2, NODE_3, NODE_4, Node, NodeId, NodeState, SECOND, applied,
    assert_detected, write,
};

const COMMAND: usize = 10 << 10;
const NODE_5: NodeId = NodeId(5);

/// The node after it has recovered from its storage, and the most bytes of log that it held
/// meanwhile.
fn started(cluster: &Cluster, id: NodeId) -> (Node, usize) {
    let member = cluster.member(id);
    let (mut node, mut most) = (Node::new(member.config.clone()).expect("the configuration is valid"), 0);
    let (_, newest) = member.snapshot_store.newest().expect("there is one");
    node.restore(newest, &mut Vec::<Effect>::new()).expect("it is whole");
    node.remember(&member.snapshot_store.stored());
    // Storage has removed the records before the oldest snapshot.
    let base = member.disk.durable().base.index.0;
    let is_removed = |operation: &&Operation| matches!(operation, Operation::Append { first, count, .. } if first.0 + u64::from(*count) <= base + 1);
    for operation in member.disk.journal().iter().filter(|operation| !is_removed(operation)) {
        node.recover(operation.clone()).expect("it is whole");
        most = most.max(node.log().bytes());
    }
    node.start(member.clock).expect("nothing is missing");
    (node, most)
}

#[test]
fn recovery_holds_at_most_the_log_between_two_snapshots_in_memory() {
    let mut cluster = Cluster::with(1, |config| {
        config.snapshots.policy.entries = Some(10);
        config.snapshots.tail_entries = 0;
        config.snapshots.keep = 4;
    });
    cluster.elect(NODE_1);
    for _ in 0..65 {
        cluster.propose(NODE_1, vec![b'x'; COMMAND]);
        cluster.settle();
    }
    let before = applied(&cluster, NODE_1);
    cluster.crash(NODE_1, 0);
    let kept = cluster.member(NODE_1).snapshot_store.stored();
    let on_disk = cluster.member(NODE_1).disk.durable();
    assert!(
        kept.len() == 4 && on_disk.base == kept[0].id && on_disk.terms.len() > 30,
        "the log on disk goes back to the oldest"
    );
    let (node, most) = started(&cluster, NODE_1);
    assert!(most < 15 * COMMAND, "{most} bytes of the log were held at once");
    assert_eq!((node.log().base(), node.log().last().index), (kept[3].id, on_disk.last()));

    cluster.restart(NODE_1);
    cluster.run(SECOND);
    assert_eq!(applied(&cluster, NODE_1), before);
    assert_eq!(cluster.member(NODE_1).snapshot_store.stored(), kept, "all of them are of use still");
    assert_eq!(cluster.member(NODE_1).disk.durable().base, kept[0].id);
}

#[test]
fn recovery_does_not_confuse_replaced_entries_with_those_in_a_snapshot() {
    let mut cluster = Cluster::with(3, |config| config.snapshots.tail_entries = 0);
    cluster.elect(NODE_3);
    cluster.isolate(NODE_3);
    for _ in 0..20 {
        cluster.propose(NODE_3, "never committed");
    }
    cluster.run(SECOND / 10);
    cluster.elect(NODE_1);
    write(&mut cluster, NODE_1, 10);
    cluster.heal();
    cluster.run(SECOND);
    cluster.take_snapshot(NODE_3);
    cluster.run(SECOND);
    write(&mut cluster, NODE_2, 10);
    let last = cluster.node(NODE_3).expect("it is up").log().last();
    cluster.crash(NODE_3, 0);
    let (node, _) = started(&cluster, NODE_3);
    assert_eq!(node.log().last(), last, "what it has acknowledged is there");
}

/// Ticks and delivers messages until the node is leader, and stops before any other node has
/// received an entry from it.
fn elect_unheard(cluster: &mut Cluster, id: NodeId) {
    for other in cluster.ids() {
        let config = &cluster.member(other).config;
        let wait = if other == id { config.election_timeout_max } else { config.election_timeout_min };
        cluster.pass(other, wait);
    }
    let leads = (0..10).any(|_| {
        for _ in 0..cluster.pool().len() {
            cluster.deliver(0);
        }
        for node in cluster.ids() {
            cluster.complete_all(node);
            cluster.tick(node);
        }
        cluster.node(id).is_some_and(|node| node.state() == NodeState::Leader)
    });
    assert!(leads, "node {id} was not elected");
}

#[test]
fn recovery_accepts_an_entry_that_was_replaced_and_appended_again() {
    let configure = |config: &mut Config| {
        config.snapshots.policy.entries = (config.id == NODE_2).then_some(1);
        config.snapshots.tail_entries = 0;
        config.snapshots.keep = 16;
    };
    for mut cluster in [Cluster::with(5, configure), Cluster::sealed(5, configure)] {
        replace_and_bring_back(&mut cluster);
        let last = cluster.node(NODE_2).expect("it is up").log().last();
        cluster.crash(NODE_2, 0);
        cluster.restart(NODE_2);
        assert_eq!(cluster.node(NODE_2).expect("it is up").log().last(), last);
    }
}

/// Node 2 appends entries, loses them, and receives them again (Raft paper, figure 8). It takes
/// snapshots that end with some of them.
fn replace_and_bring_back(cluster: &mut Cluster) {
    cluster.elect(NODE_1);
    cluster.partition(&[NODE_1, NODE_2], &[NODE_3, NODE_4, NODE_5]);
    for _ in 0..9 {
        cluster.propose(NODE_1, vec![b'x'; 1 << 20]); // a node applies 4 MiB in one tick at most
        cluster.settle();
    }
    let written = cluster.node(NODE_2).expect("it is up").log().last();
    cluster.crash(NODE_1, 0);

    // Node 5 becomes leader, and replicates only to node 2.
    elect_unheard(cluster, NODE_5);
    cluster.heal();
    cluster.partition(&[NODE_5, NODE_2], &[NODE_3, NODE_4]);
    cluster.settle();
    assert!(!cluster.node(NODE_2).expect("it is up").log().contains(written));

    cluster.crash(NODE_5, 0);
    cluster.heal();
    cluster.restart(NODE_1);
    cluster.isolate(NODE_2);
    cluster.run(2 * SECOND);
    assert_eq!(cluster.leader(), Some(NODE_1), "no other log is as good");
    cluster.heal();
    cluster.run(SECOND);
    let stored = cluster.member(NODE_2).snapshot_store.stored();
    assert!(
        stored.iter().any(|snapshot| snapshot.id.term == written.term && snapshot.id.index > LogIndex(1)),
        "{stored:?}"
    );
}

#[test]
fn recovery_that_takes_an_entry_for_committed_too_early_is_found() {
    let test = recovery_accepts_an_entry_that_was_replaced_and_appended_again;
    assert_detected(Mutation::SnapshotIndexMeansCommitted, "can't start from its own disk", test);
}
