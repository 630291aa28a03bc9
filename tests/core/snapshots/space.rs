//! Snapshots bound the memory that the log needs.

use super::*;

#[test]
fn compaction_bounds_the_log_in_memory() {
    let mut cluster = compacting(3);
    write(&mut cluster, NODE_2, 200);
    for id in cluster.ids() {
        let node = cluster.node(id).expect("it is up");
        assert!(
            node.log().iter_from(LogIndex(1)).count() <= 20,
            "node {id} holds {:?} to {}",
            node.log().base(),
            node.log().last()
        );
        assert_eq!(cluster.member(id).machine.len(), 200, "and has forgotten nothing at node {id}");
    }
}

#[test]
fn a_long_log_is_released_incrementally() {
    const ENTRIES: u64 = 20_000;
    let mut cluster = Cluster::with(1, |config| {
        config.snapshots.policy.entries = Some(ENTRIES);
        config.snapshots.tail_entries = 0;
    });
    cluster.elect(NODE_1);
    for _ in 0..ENTRIES {
        cluster.propose(NODE_1, "x");
    }
    let mut steps = 0;
    for _ in 0..1000 {
        let before = base(&cluster, NODE_1).0;
        cluster.advance(Duration::from_millis(10));
        cluster.tick(NODE_1);
        cluster.complete_all(NODE_1);
        while cluster.answer(NODE_1) {}
        let gone = base(&cluster, NODE_1).0 - before;
        assert!(gone <= 5000, "{gone} entries at once");
        steps += u32::from(gone > 0);
    }
    assert!(steps >= 4 && base(&cluster, NODE_1) >= LogIndex(ENTRIES), "{steps}");
}

#[test]
fn a_log_that_reaches_its_memory_limit_is_compacted() {
    let mut cluster = Cluster::with(3, |config| {
        config.max_command_bytes = 64 << 10;
        config.max_pending_bytes = 256 << 10;
        config.max_log_bytes = 256 << 10; // far less than the default policy's 64 MiB
    });
    cluster.elect(NODE_1);
    for _ in 0..40 {
        let token = cluster.propose(NODE_2, vec![b'x'; 32 << 10]);
        cluster.settle();
        assert!(matches!(cluster.outcome(token), Some(RequestOutcome::Applied(_))), "{:?}", cluster.outcome(token));
        cluster.run(Duration::from_millis(200)); // taking a snapshot needs time
    }
    assert!(cluster.node(NODE_1).expect("it is up").log().bytes() <= 256 << 10);
}
