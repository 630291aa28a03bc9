//! Compares Ukehi with what the machine allows: a cluster that only moves and stores the bytes of
//! the writes ([`ukehi_harness::limit`]).
//!
//! The clients of [`ukehi_harness::closed_loop`] apply the load. They share the
//! processors with the servers, and those of the other comparisons would take more time than the
//! limit itself.

use std::fmt;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use ukehi_harness::closed_loop::{ClosedLoop, Load};
use ukehi_harness::limit::{self, PreallocatedFile, Settings};

use crate::processes::Processes;
use crate::systems::{System, wait_for_writes};
use crate::{MachineInfo, MedianAndRange, Workload, home, print_conditions};

const WARM_UP: Duration = Duration::from_secs(1);

/// The options of a node, which the comparison sets.
#[derive(clap::Args, Debug)]
pub(crate) struct NodeOptions {
    #[arg(long)]
    number: usize,
    #[arg(long)]
    nodes: usize,
    #[arg(long)]
    leader: SocketAddr,
    #[arg(long)]
    client: SocketAddr,
    #[arg(long)]
    file: PathBuf,
}

/// Runs a node of the limit until another one ends.
pub(crate) fn run_node(options: &NodeOptions) -> anyhow::Result<()> {
    let NodeOptions { number, nodes, leader, client: clients, ref file } = *options;
    let mut file = PreallocatedFile::create(file).context("the node's file can't be written")?;
    let settings = Settings { number, nodes, leader, clients };
    limit::run(&settings, move |bytes| file.write(bytes)).context("the node has ended")
}

/// What one run shows, or the ratios of two runs.
#[derive(Clone, Copy)]
struct Figures {
    writes_per_second: f64,
    median_latency_ms: f64,
    /// The processor time of all servers for each write.
    processor_us: f64,
}

impl Figures {
    fn ratio_to(self, other: Self) -> Self {
        Self {
            writes_per_second: self.writes_per_second / other.writes_per_second,
            median_latency_ms: self.median_latency_ms / other.median_latency_ms,
            processor_us: self.processor_us / other.processor_us,
        }
    }
}

/// Runs both systems in turns, and prints a table.
pub(crate) fn compare(ours: &System, limit: &System, runs: u32, workload: Workload) -> anyhow::Result<()> {
    print_conditions(ours, limit, workload);
    let home = home()?;
    let (mut of_ours, mut of_limit) = (Vec::new(), Vec::new());
    for run in 1..=runs {
        let mut turns = [(ours, &mut of_ours), (limit, &mut of_limit)];
        if run % 2 == 0 {
            turns.reverse();
        }
        for (system, figures) in turns {
            let figure = measure(system, &home, workload);
            figures.push(figure.with_context(|| format!("the run of {} failed", system.name()))?);
        }
    }
    let ratios: Vec<_> = of_ours.iter().zip(&of_limit).map(|(ours, limit)| ours.ratio_to(*limit)).collect();
    println!("{:14} {:>26} {:>26} {:>26}", "median (range)", "writes/s", "median latency, ms", "processor µs a write");
    println!("{}", Row { name: ours.name(), runs: &of_ours, digits: [0, 2, 1] });
    println!("{}", Row { name: limit.name(), runs: &of_limit, digits: [0, 2, 1] });
    println!("{}", Row { name: "ratio", runs: &ratios, digits: [2; 3] });
    println!("\nafterwards: {}", MachineInfo::look());
    Ok(())
}

fn measure(system: &System, home: &Path, workload: Workload) -> anyhow::Result<Figures> {
    let dir = tempfile::Builder::new().prefix("compare-").tempdir_in(home).context("no directory for the data")?;
    let mut processes = Processes::new(dir.path());
    let (servers, _) = system.start(&mut processes, workload.nodes, None)?;
    apply_load(&servers, &processes, workload).map_err(|error| error.context(processes.last_words()))
}

fn apply_load(servers: &[SocketAddr], processes: &Processes, workload: Workload) -> anyhow::Result<Figures> {
    wait_for_writes(servers, None)?;
    let load = Load {
        clients: workload.clients as usize,
        pipeline: workload.pipeline as usize,
        value: workload.value as usize,
        keys: Workload::KEYS,
    };
    let mut clients = ClosedLoop::connect(servers, &load)?;
    clients.run(WARM_UP)?;
    let before = processes.processor_time()?;
    let latencies = clients.run(Duration::from_secs(workload.seconds.into()))?;
    let used = processes.processor_time()? - before;
    ensure!(!latencies.is_empty(), "no write was answered");
    let writes = latencies.len() as f64;
    Ok(Figures {
        writes_per_second: writes / f64::from(workload.seconds),
        median_latency_ms: latencies.value_at_quantile(0.5) as f64 / 1e3,
        processor_us: used.as_secs_f64() * 1e6 / writes,
    })
}

/// A row of the table.
struct Row<'a> {
    name: &'a str,
    runs: &'a [Figures],
    /// The digits after the decimal point in each column.
    digits: [usize; 3],
}

impl fmt::Display for Row<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:14}", self.name)?;
        let columns: [fn(&Figures) -> f64; 3] =
            [|run| run.writes_per_second, |run| run.median_latency_ms, |run| run.processor_us];
        for (column, digits) in columns.into_iter().zip(self.digits) {
            let MedianAndRange { median, least, most } =
                MedianAndRange::of(&mut self.runs.iter().map(column).collect::<Vec<_>>());
            let text = format!("{median:.digits$} ({least:.digits$} to {most:.digits$})");
            write!(f, " {text:>26}")?;
        }
        Ok(())
    }
}
