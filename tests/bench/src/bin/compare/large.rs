//! Measures the cost of a large state: the duration of a start, pauses of writes during a snapshot,
//! and memory.
//!
//! A node is filled with values of 1 KiB until its snapshot has the requested size.
//! - *Start.* The time from the start of the process until `/readyz` succeeds, compared with merely
//!   reading the snapshot's file into a buffer. Both are measured with the file in the page cache,
//!   and with the file only on disk.
//! - *Pauses.* The longest time without an acknowledged write while a snapshot is taken, and during
//!   an equally long time without a snapshot.
//! - *Memory.* The peak resident memory minus the snapshot's size, of a node that takes a snapshot,
//!   a leader that sends one, and a new node that receives it.

use std::fs::{self, File};
use std::io::Read as _;
use std::num::NonZero;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use rustix::fs::{Advice, fadvise};
use ukehi::admin::SnapshotView;
use ukehi_harness::damage::snapshots;
use ukehi_harness::process::{Process, Processes, memory, wait_for};
use ukehi_harness::stop::StopOnDrop;
use ukehi_harness::timeouts::Timeouts;

use crate::outage::PauseMeter;
use crate::{MachineInfo, MedianAndRange, Options};

const VALUE_BYTES: usize = 1024;
/// Values per request while the node is filled.
const BATCH: u64 = 64;
/// Clients that fill the node.
const FILLERS: u64 = 8;
/// A time limit for operations whose duration depends on the size of the state.
const PATIENCE: Duration = Duration::from_secs(600);
/// The first node, and the one that joins later.
const NODE: u64 = 1;
const NEWCOMER: u64 = 2;

pub(crate) fn measure(options: &Options, home: &Path) -> anyhow::Result<()> {
    let encryption = if options.no_encryption { "not encrypted" } else { "encrypted" };
    println!("{} MiB in values of {VALUE_BYTES} bytes, {encryption}, on {}", options.mib, MachineInfo::look());
    let mut cluster = Processes::prepare_in(home, 1, &[]).with(Timeouts::Product);
    if options.no_encryption {
        cluster.set_encryption(&["--no-encryption"]);
    }
    cluster.restart(NODE);
    cluster.leader();
    let keys = options.mib * (1 << 20) / VALUE_BYTES as u64;
    fill(cluster.node(NODE), keys)?;
    let filled = resident(cluster.pid(NODE), "VmHWM")?;
    // Two snapshots, so that the journal only goes back to the first of them. A start then reads a
    // short journal.
    take_snapshot(cluster.node(NODE))?;
    let snapshot = take_snapshot(cluster.node(NODE))?;
    let file = snapshots(&cluster.data_dir(NODE)).pop().context("the snapshot has a file")?;
    let runs = options.runs.unwrap_or(5);
    starts(&mut cluster, &file, runs)?;

    println!("\nmost resident memory, less the {} MiB of the snapshot:", snapshot.bytes >> 20);
    let above = |what: &str, bytes: u64| println!("{:>6} MiB  {what}", (bytes.saturating_sub(snapshot.bytes)) >> 20);
    above("while it was filled, its log in memory included", filled);
    above("after a start", resident(cluster.pid(NODE), "VmRSS")?);
    forget_peak(cluster.pid(NODE))?;
    take_snapshot(cluster.node(NODE))?;
    above("while it took a snapshot", resident(cluster.pid(NODE), "VmHWM")?);

    pauses(cluster.node(NODE), keys, options.clients, runs)?;
    forget_peak(cluster.pid(NODE))?;
    bring(&mut cluster);
    println!();
    above("while it sent a snapshot", resident(cluster.pid(NODE), "VmHWM")?);
    above("of a new node that got it", resident(cluster.pid(NEWCOMER), "VmHWM")?);
    println!("afterwards: {}", MachineInfo::look());
    Ok(())
}

/// Writes every key once.
fn fill(node: &Process, keys: u64) -> anyhow::Result<()> {
    thread::scope(|scope| {
        let fillers: Vec<_> = (0..FILLERS).map(|number| scope.spawn(move || fill_part(node, number, keys))).collect();
        fillers.into_iter().try_for_each(|filler| filler.join().expect("a client ends"))
    })
    .context("the node could not be filled")
}

fn fill_part(node: &Process, number: u64, keys: u64) -> anyhow::Result<()> {
    let mut connection = node.connect();
    connection.set_read_timeout(Some(PATIENCE))?;
    for first in (0..keys).step_by(to_usize(BATCH)).skip(to_usize(number)).step_by(to_usize(FILLERS)) {
        let mut request = redis::cmd("MSET");
        for key in first..keys.min(first + BATCH) {
            request.arg(name(key)).arg(value());
        }
        request.exec(&mut connection)?;
    }
    Ok(())
}

fn name(key: u64) -> String {
    format!("key:{key:010}")
}

fn value() -> Vec<u8> {
    let mut value = vec![0; VALUE_BYTES];
    fastrand::fill(&mut value);
    value
}

fn to_usize(number: u64) -> usize {
    usize::try_from(number).expect("the counts here are small")
}

/// Requests a snapshot, and waits until it is durable.
fn take_snapshot(node: &Process) -> anyhow::Result<SnapshotView> {
    redis::cmd("SET").arg("news").arg(fastrand::u64(..)).exec(&mut node.connect())?;
    let before = node.status().context("the node answers")?.snapshot;
    let mut asked = false;
    Ok(wait_for(PATIENCE, "a snapshot was taken", || {
        thread::sleep(Duration::from_millis(20));
        let status = node.status()?;
        if status.snapshot_under_way {
            return None;
        }
        if !asked {
            // The request returns within seconds, even if the snapshot is not finished. So `status`
            // shows when it is.
            asked = ureq::post(format!("http://{}/snapshots", node.admin)).send_empty().is_ok();
            return None;
        }
        status.snapshot.filter(|snapshot| Some(*snapshot) != before)
    }))
}

fn starts(cluster: &mut Processes, file: &Path, runs: u32) -> anyhow::Result<()> {
    println!("\n{:>3}  {:^37}   {:^37}", "", "the file in memory", "the file on the disk alone");
    let head = format!("{:>9} {:>9} {:>9} {:>7}", "start ms", "state ms", "read ms", "ratio");
    println!("{:>3}  {head}   {head}", "run");
    let (mut in_memory, mut on_disk) = (Vec::new(), Vec::new());
    for run in 1..=runs {
        read_alone(file)?;
        let warm = StartTimes::measure(cluster, file, || Ok(()))?;
        let cold = StartTimes::measure(cluster, file, || forget_pages(file))?;
        println!("{run:>3}  {warm}   {cold}");
        in_memory.push(warm.ratio());
        on_disk.push(cold.ratio());
    }
    println!("\na start to reading the file, in memory: {}", MedianAndRange::of(&mut in_memory));
    println!("a start to reading the file, from disk: {}", MedianAndRange::of(&mut on_disk));
    Ok(())
}

/// The duration of a start, and of reading the snapshot alone.
struct StartTimes {
    whole: Duration,
    /// The time for restoring the state from the snapshot, in milliseconds, as logged by the node.
    state_ms: u64,
    read: Duration,
}

impl StartTimes {
    fn measure(cluster: &mut Processes, file: &Path, prepare: impl Fn() -> anyhow::Result<()>) -> anyhow::Result<Self> {
        cluster.stop(NODE);
        prepare()?;
        let read = read_alone(file)?;
        prepare()?;
        let began = Instant::now();
        cluster.restart(NODE);
        let ready = format!("http://{}/readyz", cluster.node(NODE).admin);
        wait_for(PATIENCE, "the node is ready", || ureq::get(&ready).call().ok());
        let whole = began.elapsed();
        Ok(Self {
            whole,
            state_ms: state_ms(&cluster.log(NODE)).context("the node says how long its snapshot took")?,
            read,
        })
    }

    fn ratio(&self) -> f64 {
        self.whole.as_secs_f64() / self.read.as_secs_f64()
    }
}

impl std::fmt::Display for StartTimes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { whole, state_ms, read } = self;
        write!(f, "{:>9} {state_ms:>9} {:>9} {:>7.2}", whole.as_millis(), read.as_millis(), self.ratio())
    }
}

/// Parses the last log line of the form `snapshot 7@2 was read: 1048576 bytes in 12 ms`.
fn state_ms(log: &str) -> Option<u64> {
    let (_, rest) = log.rsplit_once(" was read: ")?;
    rest.split_once(" bytes in ")?.1.split_once(" ms")?.0.parse().ok()
}

fn read_alone(file: &Path) -> anyhow::Result<Duration> {
    let mut buffer = vec![0; 1 << 20];
    let began = Instant::now();
    let mut file = File::open(file)?;
    while file.read(&mut buffer)? > 0 {
        std::hint::black_box(&mut buffer);
    }
    Ok(began.elapsed())
}

/// Removes the file from the page cache.
fn forget_pages(file: &Path) -> anyhow::Result<()> {
    Ok(fadvise(File::open(file)?, 0, None::<NonZero<u64>>, Advice::DontNeed)?)
}

fn pauses(node: &Process, keys: u64, clients: u32, runs: u32) -> anyhow::Result<()> {
    let (pulse, stop) = (PauseMeter::new(), AtomicBool::new(false));
    let (mut with, mut without) = (Vec::new(), Vec::new());
    println!("\nlongest pause of writes, {clients} clients\n{:>3}  {:>12} {:>12}", "run", "snapshot ms", "none ms");
    thread::scope(|scope| {
        for _ in 0..clients {
            scope.spawn(|| overwrite(node, keys, &pulse, &stop));
        }
        let _ends = StopOnDrop(&stop);
        for run in 1..=runs {
            let began = Instant::now();
            let taking = pulse.during(|| take_snapshot(node).map(drop))?;
            let length = began.elapsed();
            let calm = pulse.during(|| {
                thread::sleep(length);
                Ok(())
            })?;
            let [taking, calm] = [taking, calm].map(|pause| pause.as_secs_f64() * 1e3);
            println!("{run:>3}  {taking:>12.1} {calm:>12.1}");
            with.push(taking);
            without.push(calm);
        }
        anyhow::Ok(())
    })?;
    let (with, without) = (MedianAndRange::of(&mut with), MedianAndRange::of(&mut without));
    println!("\nwhile a snapshot is taken: {:.1} ms at the median, {:.1} at most", with.median, with.most);
    println!("while none is: {:.1} ms at the median, {:.1} at most", without.median, without.most);
    Ok(())
}

/// Overwrites random keys in a closed loop until `stop` is set.
fn overwrite(node: &Process, keys: u64, pulse: &PauseMeter, stop: &AtomicBool) {
    let mut connection = node.connect();
    while !stop.load(Ordering::Relaxed) {
        let written = redis::cmd("SET").arg(name(fastrand::u64(..keys))).arg(value()).exec(&mut connection);
        written.expect("the node takes writes all the time");
        pulse.beat();
    }
}

/// Adds a second node, and waits until it has the state and is a voter.
fn bring(cluster: &mut Processes) {
    cluster.begin_to_join(NEWCOMER);
    wait_for(PATIENCE, "the new node has the state", || {
        thread::sleep(Duration::from_millis(20));
        assert!(cluster.is_running(NEWCOMER), "the new node has ended: {}", cluster.log(NEWCOMER));
        cluster.node(NEWCOMER).status().filter(|status| status.snapshot.is_some() && !status.snapshot_under_way)
    });
    cluster.votes(NEWCOMER);
}

/// Returns the resident memory of a process in bytes. `what` selects the present value or the peak:
/// see [`memory`].
fn resident(pid: u32, what: &str) -> anyhow::Result<u64> {
    memory(pid, what).context("the memory of a process is known where there is /proc")
}

fn forget_peak(pid: u32) -> anyhow::Result<()> {
    // Writing 5 resets the peak (`VmHWM`) to the present value: see proc_pid_clear_refs(5).
    fs::write(format!("/proc/{pid}/clear_refs"), "5").context("the peak of a process' memory can be set back")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_start_in_a_log_counts() {
        let log =
            "x snapshot 7@2 was read: 9 bytes in 12 ms\nlistens\ny snapshot 8@2 was read: 9 bytes in 34 ms\nlistens\n";
        assert_eq!(state_ms(log), Some(34));
        assert_eq!(state_ms("listens"), None);
    }
}
