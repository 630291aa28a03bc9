//! Overwrites the same keys continuously, without faults. The disk usage of a node grows with its
//! log and shrinks with each snapshot. If old data were not removed, it would keep growing.

use std::thread;
use std::time::{Duration, Instant};

use ukehi_harness::load::{LoadSize, RunningWriters};
use ukehi_harness::process::{Process, Processes};
use ukehi_harness::timeouts::Timeouts;

use crate::{FLAGS, Options, REPORT_EVERY, count_lost};

/// The size of a journal segment, by which the maximum usage may vary.
const SEGMENT: u64 = 4 << 20;
/// The number of snapshots that each node has to take in the first half of the run. With fewer, its
/// disk usage may not be stable yet, and the run fails.
const ENOUGH_SNAPSHOTS: f64 = 5.0;

/// Whether disk usage did not grow in the second half of the time, and nothing was lost.
pub(crate) fn run(options: &Options) -> bool {
    let size = LoadSize { writers: options.clients.into(), keys: 64, value: 16 << 10 };
    println!("{} minutes, {} clients, the same {} keys", options.minutes, options.clients, size.writers * size.keys);
    let cluster = Processes::prepare(3, &FLAGS).with(Timeouts::Product).started();
    let load = RunningWriters::start(cluster.nodes(), size);
    let half = Duration::from_secs(options.minutes * 30);
    let first = watch(&cluster, &load, half);
    let snapshots = snapshots_taken(&cluster);
    let second = watch(&cluster, &load, half);
    let acknowledged = load.acknowledged();
    let lost = count_lost(&cluster, &load.stop());
    println!(
        "\n{} MiB written, {snapshots} snapshots or more on each node in the first half of the time",
        (acknowledged * size.value as u64) >> 20
    );
    println!("at most {} KiB on a disk in the first half, {} in the second", first >> 10, second >> 10);
    println!("acknowledged {acknowledged}, lost {lost}");
    if snapshots < ENOUGH_SNAPSHOTS {
        println!("TOO FEW SNAPSHOTS to tell whether the disks fill: let it run for longer");
        return false;
    }
    let flat = second <= first + SEGMENT;
    if !flat {
        println!("THE DISKS FILL, although the same keys were written all the time");
    }
    flat && lost == 0
}

/// The smallest number of snapshots taken by any node.
fn snapshots_taken(cluster: &Processes) -> f64 {
    let taken = |node: &Process| node.metric("amaters_cluster_snapshots_taken_total").unwrap_or_default();
    cluster.nodes().iter().map(taken).fold(f64::INFINITY, f64::min)
}

/// The maximum disk usage of any node during `time`, in bytes.
fn watch(cluster: &Processes, load: &RunningWriters, time: Duration) -> u64 {
    let (began, mut reported, mut most) = (Instant::now(), Instant::now(), 0);
    while began.elapsed() < time {
        thread::sleep(Duration::from_millis(500));
        let now = [1, 2, 3].map(|id| cluster.disk_bytes(id));
        most = now.into_iter().fold(most, u64::max);
        if reported.elapsed() >= REPORT_EVERY {
            reported = Instant::now();
            println!("{:>9} acknowledged   KiB on disk {:?}", load.acknowledged(), now.map(|bytes| bytes >> 10));
        }
    }
    most
}
