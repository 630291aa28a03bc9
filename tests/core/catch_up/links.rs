//! Followers and learners behind slow links.

use std::collections::VecDeque;

use ukehi_sim::cluster::SlowLink;

use super::*;

/// A cluster led by node 1, in which node 3 lacks the last `bytes` bytes of the log.
fn behind_by(bytes: usize, configure: impl FnMut(&mut Config)) -> Cluster {
    const COMMAND: usize = 4000;
    let mut cluster = Cluster::with(3, configure);
    cluster.elect(NODE_1);
    cluster.isolate(NODE_3);
    for _ in 0..bytes / COMMAND {
        cluster.propose(NODE_1, vec![b'x'; COMMAND]);
        cluster.settle();
    }
    cluster.heal();
    cluster
}

/// Returns the time in seconds until node 3 has all entries that are in the leader's log now.
/// Panics if it takes more than `patience` seconds.
fn catch_up(cluster: &mut Cluster, link: &mut SlowLink, patience: u64) -> u64 {
    let target = last_index(cluster, NODE_1);
    for second in 1..=patience {
        cluster.run_over(link, SECOND);
        if last_index(cluster, NODE_3) >= target {
            assert_eq!(cluster.leader(), Some(NODE_1), "a slow link is no reason for an election");
            return second;
        }
    }
    panic!("{} of {target} after {patience} s", last_index(cluster, NODE_3));
}

#[test]
pub(super) fn a_follower_behind_a_slow_link_receives_each_entry_about_once() {
    const BEHIND: usize = 4 << 20;
    for rate in [40_000, 400_000, 4_000_000] {
        let mut cluster = behind_by(BEHIND, |config| config.max_batch_bytes = 64 << 10);
        let mut link = SlowLink::new(NODE_1, NODE_3, rate, 4 << 20);
        let least = (BEHIND / rate) as u64;
        let seconds = catch_up(&mut cluster, &mut link, least * 5 / 4 + 4);
        assert!(link.delivered < BEHIND * 5 / 4, "{} bytes for {BEHIND} at {rate} a second", link.delivered);
        println!("{rate} bytes a second: {seconds} s, and {least} s would do");
    }
}

#[test]
pub(super) fn a_node_that_returns_while_clients_write_receives_one_snapshot() {
    let mut cluster = Cluster::with(3, |config| {
        config.max_command_bytes = 4096;
        config.max_pending_bytes = 64 << 10;
        config.max_log_bytes = 1 << 20;
        config.snapshots.policy.entries = Some(50);
        config.snapshots.tail_entries = 10;
        config.snapshots.chunk_bytes = 4096;
    });
    cluster.elect(NODE_1);
    cluster.crash(NODE_3, 0);
    for _ in 0..500 {
        cluster.propose(NODE_1, vec![b'x'; 1000]);
        cluster.settle();
    }
    cluster.run(SECOND);
    cluster.restart(NODE_3);
    // Sending the snapshot takes 20 s. Meanwhile the leader takes four more snapshots.
    let mut link = SlowLink::new(NODE_1, NODE_3, 25_000, 4 << 20);
    for _ in 0..90 {
        for _ in 0..10 {
            cluster.propose(NODE_1, vec![b'x'; 1000]);
            cluster.run_over(&mut link, SECOND / 10);
        }
        if last_index(&cluster, NODE_1).0 - last_index(&cluster, NODE_3).0 < 5 {
            let status = cluster.node(NODE_1).expect("it is up").status(cluster.member(NODE_1).clock);
            assert_eq!(status.counters.snapshots_sent, 1, "the log from there on is still in memory");
            return;
        }
    }
    panic!("{} of {} after 90 s", last_index(&cluster, NODE_3), last_index(&cluster, NODE_1));
}

/// Messages take 400 ms from node 1 to node 3, and 100 ms back.
#[test]
pub(super) fn a_snapshot_takes_few_round_trips_over_a_link_with_high_latency() {
    const BYTES: usize = 4 << 20;
    let mut cluster = Cluster::with(3, |config| config.snapshots.tail_entries = 0);
    cluster.elect(NODE_1);
    cluster.crash(NODE_3, 0);
    for _ in 0..BYTES / (64 << 10) {
        cluster.propose(NODE_1, vec![b'x'; 64 << 10]);
        cluster.settle();
    }
    cluster.take_snapshot(NODE_1);
    cluster.run(SECOND);
    cluster.restart(NODE_3);
    let mut under_way = VecDeque::new();
    for step in 0..1500 {
        let concerns_node_3 = |message: &InFlight| [message.envelope.from, message.envelope.to].contains(&NODE_3);
        let sent = cluster.intercept_messages(concerns_node_3);
        under_way.extend(
            sent.into_iter().map(|message| (step + if message.envelope.to == NODE_3 { 40 } else { 10 }, message)),
        );
        let (arrived, others): (Vec<_>, Vec<_>) = under_way.drain(..).partition(|(at, _)| *at <= step);
        under_way.extend(others);
        arrived.into_iter().for_each(|(_, message)| _ = cluster.deliver_message(message));
        cluster.advance(10 * MS);
        cluster.tick_all();
        for id in cluster.ids() {
            cluster.complete_all(id);
            while cluster.answer(id) {}
        }
        let others = cluster.intercept_messages(|message| !concerns_node_3(message));
        others.into_iter().for_each(|message| _ = cluster.deliver_message(message));
        if last_index(&cluster, NODE_3) == last_index(&cluster, NODE_1) {
            return;
        }
    }
    panic!("node 3 lacks the snapshot after 15 s");
}
