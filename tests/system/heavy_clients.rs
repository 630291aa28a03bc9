//! Heavy clients must hold up neither others nor the cluster. `cargo xtask bench --heavy` measures
//! the latencies beside them.

use ukehi_harness::greedy::{GreedyClients, LargeWriters, large_request, write_and_read};
use ukehi_harness::process::{Processes, many_connections, memory, wait_until};
use ukehi_harness::timeouts::Timeouts;

/// The maximum memory of a process in bytes, including its small state.
const MEMORY: u64 = 1 << 30;

#[test]
fn h65_unread_large_answers_do_not_hold_up_others() {
    /// One answer for each of them would take more than twice the memory that is allowed.
    const CLIENTS: u32 = 150;
    let _turn = many_connections();
    let cluster = Processes::start(3);
    let leader = cluster.node(cluster.leader());
    GreedyClients::prepare(leader);
    let (term, mut client) = (leader.awaited_status().term, leader.connect());
    let _greedy = GreedyClients::come(leader, CLIENTS as usize, 300);
    let let_go = || leader.metric("amaters_cluster_client_closes_total{reason=\"crowded_out\"}");
    wait_until("those who take nothing are let go", || {
        write_and_read(&mut client, 0);
        let count = let_go().filter(|count| *count > 0.0);
        if count.is_none() {
            // They stay while nobody waits for their memory, and on a slow machine the others have given up.
            let _ = large_request().exec(&mut leader.connect());
        }
        count
    });
    (1..=10).for_each(|value| write_and_read(&mut client, value));
    let gone = wait_until("the node tells its metrics", let_go);
    assert!(gone < f64::from(CLIENTS / 2), "small requests were answered only after {gone} clients were let go");
    for node in cluster.nodes() {
        assert_eq!(node.awaited_status().term, term, "the leader has changed");
        let peak = memory(cluster.pid(node.id), "VmHWM");
        assert!(peak.is_none_or(|peak| peak < MEMORY), "node {} has taken {peak:?} bytes", node.id);
    }
}

/// A small write that queued behind the large ones would be answered after one of each writer.
#[test]
fn h65_large_writes_do_not_starve_small_requests() {
    const WRITERS: u64 = 64;
    // With this memory, a node works on 1 MiB of large writes at a time, and the others wait.
    let cluster = Processes::prepare(3, &["--memory-limit", "64MiB"]).with(Timeouts::VeryLong).started();
    let leader = cluster.node(cluster.leader());
    let mut client = leader.connect();
    let writers = LargeWriters::start(leader, WRITERS, 80 << 10);
    wait_until("large writes are answered", || (writers.written() > 0).then_some(()));
    let mut answered_meanwhile = Vec::new();
    wait_until("the large writes have had their turns, too", || {
        let before = writers.written();
        redis::cmd("SET").arg("small").arg(before).exec(&mut client).expect("a small write is carried out");
        answered_meanwhile.push(writers.written() - before);
        (answered_meanwhile.len() >= 9 && before > 2 * WRITERS).then_some(())
    });
    write_and_read(&mut client, 0);
    answered_meanwhile.sort_unstable();
    assert!(answered_meanwhile[answered_meanwhile.len() / 2] < WRITERS / 2, "{answered_meanwhile:?}");
}
