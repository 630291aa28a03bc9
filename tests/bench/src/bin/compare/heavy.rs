//! Measures the latency of small requests beside heavy clients of the same node.

use std::time::Duration;

use ukehi_harness::greedy::{GreedyClients, LargeWriters, Latencies};
use ukehi_harness::process::{Process, Processes};
use ukehi_harness::timeouts::Timeouts;

/// Prints the latencies at the leader of three nodes: alone, and beside each kind of heavy client.
pub(crate) fn measure(seconds: u32) {
    let cluster = Processes::prepare(3, &[]).with(Timeouts::Product).started();
    let (leader, time) = (cluster.node(cluster.leader()), Duration::from_secs(seconds.into()));
    GreedyClients::prepare(leader);
    report("alone", leader, time);

    let greedy = GreedyClients::come(leader, 150, 300);
    report("beside 150 clients that each leave 300 MiB unread", leader, time);
    drop(greedy);

    let writers = LargeWriters::start(leader, 64, 1 << 20);
    report("beside 64 clients that write values of 1 MiB", leader, time);
    println!("they have written {} MiB", writers.written());
}

fn report(situation: &str, node: &Process, time: Duration) {
    let latencies = Latencies::measure(node, time);
    let [most, all] = [100, usize::MAX].map(|count| latencies.all_but_one_in(count));
    println!("small requests {situation}: 99% within {most:.1?}, all within {all:.1?}");
}
