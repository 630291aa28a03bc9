//! Runs real nodes under load for minutes, while processes are killed and stopped, files are
//! damaged, a disk fills up, and clients request more than they read. Finally, everything that was
//! acknowledged is read back from each node.
//!
//! The seed determines the faults and their times, but not the progress of the nodes, so it does
//! not reproduce a run exactly. With `--overwrite` there are no faults: see [`overwrite`].

use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::Parser;
use ukehi_harness::greedy::GreedyClients;
use ukehi_harness::load::{ExpectedValues, LoadSize, RunningWriters};
use ukehi_harness::process::Processes;
use ukehi_harness::timeouts::Timeouts;

mod faults;
mod overwrite;

use faults::FaultInjector;

/// Runs three real nodes under load with kills, restarts, damaged files and a full disk. The exit
/// code is 1 if acknowledged data is lost, damage is not detected, or clients notice a rolling
/// restart
#[derive(Debug, Parser)]
#[command(name = "soak")]
struct Options {
    /// The duration in minutes
    #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    minutes: u64,
    /// The seed for the faults; random by default
    #[arg(long)]
    seed: Option<u64>,
    /// The number of concurrent clients
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u16).range(1..=256))]
    clients: u16,
    /// Overwrites the same keys without faults, and fails if the disk usage keeps growing
    #[arg(long, conflicts_with = "seed")]
    overwrite: bool,
}

/// Small sizes, so that a run of a few minutes covers hundreds of snapshots and segments.
const FLAGS: [&str; 8] =
    ["--segment-size", "4MiB", "--snapshot-every-bytes", "1MiB", "--on-corruption", "repair", "--log-level", "info"];

/// The interval between reports of disk usage.
const REPORT_EVERY: Duration = Duration::from_secs(10);

fn main() -> ExitCode {
    let options = Options::parse();
    let well = if options.overwrite { overwrite::run(&options) } else { soak(&options) };
    if well { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Whether nothing was lost, all damage was detected, and clients did not notice rolling restarts.
fn soak(options: &Options) -> bool {
    let seed = options.seed.unwrap_or_else(|| fastrand::u64(..));
    println!(
        "seed {seed}: {} minutes, {} clients, three nodes with {}",
        options.minutes,
        options.clients,
        FLAGS.join(" ")
    );
    let mut cluster = Processes::prepare(3, &FLAGS).with(Timeouts::Product);
    let mut faults = FaultInjector::new(seed, &mut cluster);
    for id in 1..=3 {
        cluster.restart(id);
    }
    GreedyClients::prepare(cluster.node(cluster.leader()));

    let size = LoadSize { writers: options.clients.into(), keys: 64, value: 2048 };
    let load = RunningWriters::start(cluster.nodes(), size);
    let (began, mut reported, mut most) = (Instant::now(), Instant::now(), [0; 3]);
    while began.elapsed() < Duration::from_secs(options.minutes * 60) {
        faults.next(&mut cluster, &load);
        if reported.elapsed() >= REPORT_EVERY {
            reported = Instant::now();
            let now = [1, 2, 3].map(|id| cluster.disk_bytes(id) >> 10);
            most = [0, 1, 2].map(|node| now[node].max(most[node]));
            println!(
                "{:>5} s  {:>9} acknowledged   KiB on disk {now:?}",
                began.elapsed().as_secs(),
                load.acknowledged()
            );
        }
    }

    faults.end(&mut cluster);
    let (acknowledged, reads) = (load.acknowledged(), load.reads());
    let book = load.stop();
    let lost = count_lost(&cluster, &book);
    println!("\n{faults}");
    println!("{} MiB written; at most {most:?} KiB on the nodes' disks", (acknowledged * size.value as u64) >> 20);
    println!("{reads} reads, {} keys read back at each of three nodes", book.keys());
    let (noticed, unnoticed) = (faults.all_noticed(&cluster), faults.rolled_unnoticed());
    println!("acknowledged {acknowledged}, lost {lost}");
    lost == 0 && noticed && unnoticed
}

/// Reads all keys from each node, and prints the missing ones.
fn count_lost(cluster: &Processes, book: &ExpectedValues) -> usize {
    cluster.settled();
    let lost: Vec<_> = cluster.nodes().iter().flat_map(|node| book.lost_at(node)).collect();
    lost.iter().for_each(|line| println!("LOST: {line}"));
    lost.len()
}
