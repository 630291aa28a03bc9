//! Real processes with different amounts of memory, and one that gets less than its log needs.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use redis::TypedCommands as _;
use ukehi_harness::process::{PATIENCE, Process, Processes, wait_until};
use ukehi_harness::timeouts::Timeouts;

const MB: usize = 1_000_000;

/// More than so many values must be written: well over the memory of the small node.
const WRITES: u64 = 100;

/// Writes large values through these nodes until they are enough. Returns how many were
/// acknowledged.
fn write(nodes: &[&Process]) -> u64 {
    let (began, done) = (Instant::now(), AtomicU64::new(0));
    let goes_on = || done.load(Ordering::Relaxed) <= WRITES && began.elapsed() < 10 * PATIENCE;
    std::thread::scope(|scope| {
        for writer in 0..6 {
            let (goes_on, done) = (&goes_on, &done);
            scope.spawn(move || {
                let (node, value) = (nodes[writer % nodes.len()], vec![b'x'; MB]);
                while goes_on() {
                    let Some(mut client) = node.try_connect() else { continue };
                    // Few keys, since the small node writes the whole state again after every few values.
                    while goes_on() && client.set(writer, &value).is_ok() {
                        done.fetch_add(1, Ordering::Relaxed);
                    }
                }
            });
        }
    });
    done.into_inner()
}

#[test]
fn a_follower_with_less_memory_than_the_leader_keeps_running() {
    let mut cluster = Processes::prepare(3, &[]);
    (1..=2).for_each(|id| cluster.restart(id));
    cluster.set_flags(&["--memory-limit", "64MiB"]);
    cluster.restart(3);
    (1..=3).for_each(|id| cluster.ready(id));
    let written = write(&[cluster.node(1), cluster.node(2)]);
    println!("{written} MB were written");
    assert!(written > WRITES, "{written} MB");
    assert!(cluster.is_running(3), "{}", cluster.log(3));
    let traps = wait_until("it answers", || cluster.node(3).metric("amaters_cluster_component_traps_total"));
    assert!(traps == 0.0, "{traps} traps: {}", cluster.log(3));
    cluster.settled();
    cluster.stop(3);
    cluster.restart(3);
    cluster.ready(3);
}

#[test]
fn a_node_reports_how_much_memory_its_log_needs_to_start() {
    let mut cluster = Processes::prepare(1, &["--snapshot-every-bytes", "1GiB"]).with(Timeouts::VeryLong);
    cluster.restart(1);
    cluster.ready(1);
    let mut client = cluster.node(1).connect();
    let value = vec![b'x'; MB];
    (0..80).for_each(|number| client.set(format!("{}", number % 10), &value).expect("it is written"));
    let needed = cluster.node(1).awaited_status().memory_needed >> 20;
    assert!((153..160).contains(&needed), "{needed} MiB");
    cluster.stop(1);

    cluster.set_flags(&["--snapshot-every-bytes", "1GiB", "--memory-limit", "64MiB"]);
    cluster.restart(1);
    assert_eq!(cluster.ended(1).code(), Some(3), "{}", cluster.log(1));
    let log = cluster.log(1);
    let advice = log.split("start the node with --memory-limit ").nth(1).expect(&log);
    let limit = advice.split_whitespace().next().expect("a figure").to_owned();
    println!("it wants {limit}");

    cluster.set_flags(&["--snapshot-every-bytes", "1GiB", "--memory-limit", &limit]);
    cluster.restart(1);
    cluster.ready(1);
    let mut client = cluster.node(1).connect();
    assert_eq!(client.get("9").expect("it answers").map(|value| value.len()), Some(MB));
}
