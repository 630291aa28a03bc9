//! Compares durable writes of Ukehi's nodes with another system on the same machine, or with what
//! the machine allows ([`limit`]), in alternating runs. Also measures interruptions of writes when
//! the leader or the members change ([`outage`]), the journal alone ([`wal`]), the cost of a large
//! state ([`large`], [`many_keys`]), a million keys that expire together ([`expiry`]), and small
//! requests beside [`heavy`] clients.
//!
//! The result is a ratio, since absolute numbers vary between machines and over time. To be fair to
//! both systems:
//! - Only one system runs at a time. Each run starts its system with empty directories on the same
//!   disk, and stops it afterwards.
//! - Each pair of runs yields one ratio, and the order alternates between pairs. The result is the
//!   median of the ratios.
//! - Clients are closed loops, spread evenly over all nodes of the system. They write values of the
//!   same size to random keys of the same set, from a single thread. The first second is not
//!   counted. A run with an error ends the comparison.
//!
//! Nothing is installed: if a program is missing, the error explains how to get it.

use std::fmt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, ensure};
use clap::{Parser, Subcommand, ValueEnum};
use ukehi::cli::bench::BenchReport;

mod clients;
mod core;
mod etcd;
mod expiry;
mod heavy;
mod large;
mod limit;
mod many_keys;
mod nats;
mod outage;
mod processes;
mod systems;
mod wal;
mod watchers;

use outage::OutageCause;
use systems::{Encryption, System, UkehiLoad};
use watchers::WATCHERS;

/// The options that select something else than a comparison.
const OTHER_MEASUREMENTS: [&str; 8] = ["failover", "outage", "wal", "core", "large", "expiry", "keys", "heavy"];

/// Compares durable writes of Ukehi's nodes with another system, in alternating runs
#[derive(Debug, Parser)]
#[command(
    name = "compare",
    args_conflicts_with_subcommands = true,
    disable_help_subcommand = true,
    subcommand_negates_reqs = true
)]
struct Options {
    #[command(subcommand)]
    part: Option<Part>,
    /// The system to compare with
    #[arg(long, value_enum, required_unless_present_any = OTHER_MEASUREMENTS)]
    against: Option<Rival>,
    /// Measures the outage of writes when the leader is killed; the same as `--outage kill --runs
    /// 20`
    #[arg(long, conflicts_with_all = ["against", "outage"])]
    failover: bool,
    /// Measures the outage of writes caused by this event
    #[arg(long, value_enum, conflicts_with = "against")]
    outage: Option<OutageCause>,
    /// Compares the journal's appends with `fdatasync` alone, and measures reading a million
    /// entries
    #[arg(long, conflicts_with_all = ["against", "failover", "outage"])]
    wal: bool,
    /// Measures the CPU time of the core alone, natively and in the sandbox, with and without
    /// encryption
    #[arg(long, conflicts_with_all = ["against", "failover", "outage", "wal"])]
    core: bool,
    /// Measures the cost of a large state: start time, pauses of writes during a snapshot, and
    /// memory
    #[arg(long, conflicts_with_all = ["against", "failover", "outage", "wal", "core"])]
    large: bool,
    /// Measures the latency of requests while a million keys expire within a second
    #[arg(long, conflicts_with_all = ["against", "failover", "outage", "wal", "core", "large"])]
    expiry: bool,
    /// Measures memory, a restart and the replacement of a disk with this many keys, beside Redis
    #[arg(
        long, conflicts_with_all = ["against", "failover", "outage", "wal", "core", "large", "expiry"],
        value_parser = clap::value_parser!(u64).range(1..=100_000_000)
    )]
    keys: Option<u64>,
    /// Measures the latency of small requests beside clients that leave large answers unread, or
    /// write large values
    #[arg(long, conflicts_with_all = ["against", "failover", "outage", "wal", "core", "large", "expiry", "keys"])]
    heavy: bool,
    /// The size of the state for `--large`, in MiB
    #[arg(long, default_value_t = 1024, requires = "large", value_parser = clap::value_parser!(u64).range(16..=16_384))]
    mib: u64,
    /// The number of pairs of runs, starts or events [default: 5, or 20 events]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=100))]
    runs: Option<u32>,
    /// The length of a run in seconds
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=3600))]
    seconds: u32,
    /// The number of concurrent clients
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    clients: u32,
    /// The commands that a client sends before it waits for their answers
    #[arg(
        long, default_value_t = 1, conflicts_with_all = OTHER_MEASUREMENTS,
        value_parser = clap::value_parser!(u32).range(1..=10_000)
    )]
    pipeline: u32,
    /// The size of a value in bytes [default: 128; for plaintext, 128 and 1024]
    #[arg(
        long, conflicts_with_all = OTHER_MEASUREMENTS,
        value_parser = clap::value_parser!(u32).range(0..=1_048_576)
    )]
    value: Option<u32>,
    /// The number of nodes
    #[arg(
        long, default_value_t = 3, conflicts_with_all = OTHER_MEASUREMENTS,
        value_parser = clap::value_parser!(u8).range(1..=7)
    )]
    nodes: u8,
    /// Disables encryption on Ukehi's nodes
    #[arg(long, conflicts_with_all = ["failover", "outage", "wal"])]
    no_encryption: bool,
}

/// Programs that a comparison starts.
#[derive(Debug, Subcommand)]
enum Part {
    /// Runs a node of the limit
    #[command(hide = true)]
    LimitNode(limit::NodeOptions),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Rival {
    /// What the machine allows: nodes that only move and store the bytes of the writes. Also prints
    /// the processor time of the servers
    Limit,
    /// etcd
    Etcd,
    /// NATS JetStream, with a replica on each node that syncs every write
    Nats,
    /// A single redis-server that syncs every write. It has no replication, so this is only a
    /// reference
    Redis,
    /// Ukehi's core without the sandbox, to measure the sandbox's overhead
    Native,
    /// Another build of Ukehi: the program that UKEHI_OTHER names
    Other,
    /// Writes on Ukehi, compared with linearizable reads
    Writes,
    /// Ukehi without snapshots, compared with continuous snapshots
    Snapshots,
    /// Ukehi without encryption, to measure its cost for values of 128 bytes and of 1 KiB
    Plaintext,
    /// Ukehi without TLS, compared with TLS between nodes and for clients
    PlainWire,
    /// Ukehi without watchers, compared with 1,000 clients that watch one key each, of which every
    /// hundredth write changes one
    Unwatched,
    /// Ukehi without watchers, compared with 1,000 clients that watch all keys together, so each
    /// write notifies one of them
    Unfollowed,
}

/// The load of a run.
#[derive(Clone, Copy, Debug)]
struct Workload {
    nodes: usize,
    clients: u32,
    /// The commands that a client sends at once.
    pipeline: u32,
    seconds: u32,
    /// The size of a value in bytes.
    value: u32,
}

impl Workload {
    const KEYS: u32 = 100_000;
}

fn main() -> ExitCode {
    let options = Options::parse();
    let event = if options.failover { Some(OutageCause::Kill) } else { options.outage };
    let done = match (event, options.against) {
        _ if let Some(Part::LimitNode(node)) = &options.part => limit::run_node(node),
        _ if options.core => [128, 1024].into_iter().try_for_each(core::measure),
        _ if options.wal => home().and_then(|home| wal::measure(options.runs.unwrap_or(5), options.seconds, &home)),
        _ if options.large => home().and_then(|home| large::measure(&options, &home)),
        _ if let Some(keys) = options.keys => home().and_then(|home| many_keys::measure(keys, &home)),
        _ if options.expiry => expiry::measure(options.runs.unwrap_or(5)),
        _ if options.heavy => {
            heavy::measure(options.seconds);
            Ok(())
        }
        (Some(event), _) => outage::measure(event, options.runs.unwrap_or(20), options.clients),
        (None, Some(rival)) => compare_all(&options, rival),
        (None, None) => Err(anyhow::anyhow!(
            "expected --against, --failover, --outage, --wal, --core, --large, --keys, --expiry or --heavy"
        )),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn compare_all(options: &Options, rival: Rival) -> anyhow::Result<()> {
    ensure!(
        !(options.no_encryption && rival == Rival::Plaintext),
        "--no-encryption leaves nothing to compare with plaintext"
    );
    ensure!(
        !(options.pipeline > 1 && matches!(rival, Rival::Etcd | Rival::Nats)),
        "the clients for etcd and NATS have no pipelines: use --clients instead of --pipeline"
    );
    let sizes = match options.value {
        Some(value) => vec![value],
        None if rival == Rival::Plaintext => vec![128, 1024],
        None => vec![128],
    };
    for (at, value) in sizes.into_iter().enumerate() {
        if at > 0 {
            println!();
        }
        let workload = Workload {
            nodes: options.nodes.into(),
            clients: options.clients,
            pipeline: options.pipeline,
            seconds: options.seconds,
            value,
        };
        compare(options, rival, workload)?;
    }
    Ok(())
}

fn compare(options: &Options, rival: Rival, workload: Workload) -> anyhow::Result<()> {
    let load = match rival {
        Rival::Writes => UkehiLoad::LinearizableReads,
        Rival::Snapshots => UkehiLoad::WritesUnderSnapshots,
        Rival::PlainWire => UkehiLoad::WritesOverTls,
        Rival::Unwatched => UkehiLoad::WatchedWrites { keys: 1 },
        Rival::Unfollowed => UkehiLoad::WatchedWrites { keys: Workload::KEYS / WATCHERS },
        _ => UkehiLoad::Writes,
    };
    let encryption = if options.no_encryption { Encryption::Off } else { Encryption::On };
    let ours = System::ukehi("wasm", load, encryption)?;
    let theirs = match rival {
        Rival::Limit => return limit::compare(&ours, &System::limit()?, options.runs.unwrap_or(5), workload),
        Rival::Etcd => System::etcd()?,
        Rival::Nats => System::nats()?,
        Rival::Redis => System::redis()?,
        Rival::Native => {
            let native = System::ukehi("native", UkehiLoad::Writes, encryption)?;
            return limit::compare(&ours, &native, options.runs.unwrap_or(5), workload);
        }
        Rival::Other => return limit::compare(&ours, &System::other(encryption)?, options.runs.unwrap_or(5), workload),
        Rival::Writes => System::ukehi("wasm", UkehiLoad::Writes, encryption)?,
        Rival::Snapshots => System::ukehi("wasm", UkehiLoad::WritesWithoutSnapshots, encryption)?,
        Rival::PlainWire | Rival::Unwatched | Rival::Unfollowed => {
            System::ukehi("wasm", UkehiLoad::Writes, encryption)?
        }
        Rival::Plaintext => System::ukehi("wasm", UkehiLoad::Writes, Encryption::OffForComparison)?,
    };
    print_conditions(&ours, &theirs, workload);
    println!(
        "{:>3}  {:>12} {:>9} {:>9}   {:>12} {:>9} {:>9}   {:>6}",
        "run",
        ours.name(),
        "p50 ms",
        "p99 ms",
        theirs.name(),
        "p50 ms",
        "p99 ms",
        "ratio"
    );

    let home = home()?;
    let (mut throughput, mut median_latency) = (Vec::new(), Vec::new());
    for run in 1..=options.runs.unwrap_or(5) {
        let ours_first = run % 2 == 1;
        let (first, second) = if ours_first { (&ours, &theirs) } else { (&theirs, &ours) };
        let (first, second) = (measure(first, &home, workload)?, measure(second, &home, workload)?);
        let (our, their) = if ours_first { (first, second) } else { (second, first) };
        let ratio = our.per_second / their.per_second;
        println!("{run:>3}  {}   {}   {ratio:>6.2}", ReportLine(&our), ReportLine(&their));
        throughput.push(ratio);
        median_latency.push(ratio_of(our.p50_us, their.p50_us));
    }
    println!("\nthroughput, {} to {}: {}", ours.name(), theirs.name(), MedianAndRange::of(&mut throughput));
    println!("median latency, {} to {}: {}", ours.name(), theirs.name(), MedianAndRange::of(&mut median_latency));
    println!("afterwards: {}", MachineInfo::look());
    Ok(())
}

fn print_conditions(ours: &System, theirs: &System, workload: Workload) {
    let Workload { nodes, clients, pipeline, seconds, value } = workload;
    println!("{} and {}, on {}", ours.description(nodes), theirs.description(nodes), MachineInfo::look());
    let pipelines = if pipeline == 1 { String::new() } else { format!(", {pipeline} commands at once from each") };
    println!("{clients} clients{pipelines}, {value} bytes, {seconds} s a run\n");
}

/// The directory for data, on the disk that contains this program.
fn home() -> anyhow::Result<PathBuf> {
    let own = std::env::current_exe().context("this program's own path is unknown")?;
    Ok(own.parent().context("this program is in no directory")?.to_owned())
}

fn measure(system: &System, home: &Path, workload: Workload) -> anyhow::Result<BenchReport> {
    let report = system.run(home, workload).with_context(|| format!("the run of {} failed", system.name()))?;
    ensure!(report.errors == 0 && report.operations > 0, "the run of {} does not count: {report}", system.name());
    Ok(report)
}

fn ratio_of(one: u64, other: u64) -> f64 {
    // Latencies are microseconds, far below the 2^53 up to which this is exact.
    one as f64 / other.max(1) as f64
}

struct ReportLine<'a>(&'a BenchReport);

impl fmt::Display for ReportLine<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let report = self.0;
        write!(
            f,
            "{:>12.0} {:>9.2} {:>9.2}",
            report.per_second,
            ratio_of(report.p50_us, 1000),
            ratio_of(report.p99_us, 1000)
        )
    }
}

/// A median and its range.
#[derive(Debug, PartialEq)]
struct MedianAndRange {
    median: f64,
    least: f64,
    most: f64,
}

impl MedianAndRange {
    fn of(ratios: &mut [f64]) -> Self {
        ratios.sort_unstable_by(f64::total_cmp);
        let middle = ratios.len() / 2;
        let median = if ratios.len() % 2 == 1 { ratios[middle] } else { ratios[middle - 1].midpoint(ratios[middle]) };
        Self { median, least: ratios[0], most: ratios[ratios.len() - 1] }
    }
}

impl fmt::Display for MedianAndRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "median ratio {:.2} (from {:.2} to {:.2})", self.median, self.least, self.most)
    }
}

/// The machine and its load, to put the results into context.
struct MachineInfo {
    processors: usize,
    model: String,
    load: String,
}

impl MachineInfo {
    fn look() -> Self {
        let text = |path| std::fs::read_to_string(path).unwrap_or_default();
        let model = text("/proc/cpuinfo")
            .lines()
            .find_map(|line| Some(line.strip_prefix("model name")?.split_once(':')?.1.trim().to_owned()));
        Self {
            processors: std::thread::available_parallelism().map_or(0, usize::from),
            model: model.unwrap_or_else(|| "of an unknown model".to_owned()),
            load: text("/proc/loadavg").split_whitespace().take(3).collect::<Vec<_>>().join(" "),
        }
    }
}

impl fmt::Display for MachineInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} processors ({}), load {}", self.processors, self.model, self.load)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_sound() {
        <Options as clap::CommandFactory>::command().debug_assert();
        let parses = |arguments: &str| Options::try_parse_from(arguments.split(' ')).is_ok();
        assert!(parses("compare --against limit --nodes 5 --pipeline 16 --value 512 --no-encryption"));
        assert!(!parses("compare --failover --nodes 5") && !parses("compare --nodes 5"));
    }

    #[test]
    fn the_median_is_correct_for_odd_and_even_counts() {
        assert_eq!(MedianAndRange::of(&mut [3.0, 1.0, 2.0]), MedianAndRange { median: 2.0, least: 1.0, most: 3.0 });
        assert_eq!(
            MedianAndRange::of(&mut [4.0, 1.0, 2.0, 3.0]),
            MedianAndRange { median: 2.5, least: 1.0, most: 4.0 }
        );
        assert_eq!(MedianAndRange::of(&mut [7.0]), MedianAndRange { median: 7.0, least: 7.0, most: 7.0 });
    }
}
