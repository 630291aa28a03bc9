//! Heavy clients must delay neither others nor the cluster.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use ukehi_harness::external_programs::skip;
use ukehi_harness::greedy::{GreedyClients, Latencies};
use ukehi_harness::process::{PATIENCE, Process, Processes, memory, wait_until};
use ukehi_harness::stop::StopOnDrop;

/// The limit for 99% of small requests.
const SOON: Duration = Duration::from_millis(50);

/// The number of rounds with heavy clients. Slow answers count only if they occur in every round,
/// because other load on the machine costs time too.
const ROUNDS: usize = 3;

/// The limit beside clients that write large values: half of the time limit of a request.
const IN_TIME: Duration = Duration::from_secs(1);

/// The maximum memory of a process in bytes, including its small state.
const MEMORY: u64 = 1 << 30;

/// These tests load the machine and measure latencies, so they run one at a time.
fn turn() -> MutexGuard<'static, ()> {
    static TURN: Mutex<()> = Mutex::new(());
    TURN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The 99th percentile of the latency of small requests without heavy clients. `None` if the
/// machine is too busy for a meaningful result.
fn alone(node: &Process) -> Option<Duration> {
    let calm = (0..10).map(|_| percentile(node, 2)).find(|most| *most < SOON);
    if calm.is_none() {
        skip("who holds up whom", "this machine is too busy to tell");
    }
    calm
}

/// The 99th percentile of the latency of small requests over this many seconds.
fn percentile(node: &Process, seconds: u64) -> Duration {
    Latencies::measure(node, Duration::from_secs(seconds)).all_but_one_in(100)
}

/// Fails if the leader has changed, or a node uses too much memory.
fn expect_calm(cluster: &Processes, term: u64) {
    for node in cluster.nodes() {
        let status = node.status().expect("it answers");
        let peak = memory(cluster.pid(node.id), "VmHWM");
        eprintln!("node {}: term {}, {:?} MiB at most", node.id, status.term, peak.map(|bytes| bytes >> 20));
        assert_eq!(status.term, term, "somebody lost the lead");
        assert!(peak.is_none_or(|peak| peak < MEMORY), "node {} has taken {peak:?} bytes", node.id);
    }
}

fn term(cluster: &Processes) -> u64 {
    cluster.node(cluster.leader()).status().expect("the leader answers").term
}

#[test]
fn h65_unread_large_answers_do_not_delay_others() {
    let _turn = turn();
    let cluster = Processes::start(3);
    let leader = cluster.node(cluster.leader());
    GreedyClients::prepare(leader);
    let Some(alone) = alone(leader) else { return };
    let (term, soon) = (term(&cluster), SOON.max(10 * alone));
    let held_up = (1..=ROUNDS).all(|round| {
        let greedy = GreedyClients::come(leader, 150, 300);
        let beside = percentile(leader, 8);
        eprintln!("round {round}: {alone:?} alone, {beside:?} beside them");
        expect_calm(&cluster, term);
        wait_until("those who take nothing are let go", || {
            let let_go = leader.metric("amaters_cluster_client_closes_total{reason=\"crowded_out\"}")?;
            (let_go > 0.0).then_some(())
        });
        drop(greedy);
        beside >= soon
    });
    assert!(!held_up, "small requests took {soon:?} and more in each round");
}

/// Writes a large value repeatedly. Returns the number of writes.
fn write_much(node: &Process, writer: usize, stop: &AtomicBool) -> usize {
    let mut client = node.connect();
    client.set_read_timeout(Some(PATIENCE)).expect("a time-out can be set");
    let (key, value) = (format!("large:{writer}"), vec![b'x'; 1 << 20]);
    let write = || redis::cmd("SET").arg(&key).arg(&value).exec(&mut client);
    std::iter::repeat_with(write).take_while(|_| !stop.load(Ordering::Relaxed)).flatten().count()
}

#[test]
fn h65_large_writes_do_not_starve_small_requests() {
    const WRITERS: usize = 64;
    const SECONDS: u64 = 8;
    let _turn = turn();
    let cluster = Processes::start(3);
    let (leader, stop) = (cluster.node(cluster.leader()), AtomicBool::new(false));
    let Some(alone) = alone(leader) else { return };
    thread::scope(|scope| {
        let ending = StopOnDrop(&stop);
        let write = |writer| {
            let (node, stop) = (leader.address(), &stop);
            scope.spawn(move || write_much(&node, writer, stop))
        };
        let writers: Vec<_> = (0..WRITERS).map(write).collect();
        let beside = percentile(leader, SECONDS); // panics if a small request fails
        drop(ending);
        let written: usize = writers.into_iter().map(|writer| writer.join().expect("a writer ends")).sum();
        eprintln!("{alone:?} alone, {beside:?} beside them, who wrote {written} MiB");
        assert!(written > WRITERS, "they had their turns, too: {written}");
        // On a slow machine, the writes in progress may take longer. A request that also waited for
        // all queued ones would take as long as a large write.
        let large_write = Duration::from_secs(SECONDS).mul_f64(WRITERS as f64 / written as f64);
        assert!(beside < IN_TIME.max(large_write / 2), "{beside:?}, and {large_write:?} for a large write");
    });
}
