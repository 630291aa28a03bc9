//! Measures the latency of requests while a million keys expire within a second, and just before.
//!
//! Only a few clients send requests, so they don't delay each other. Since the machine itself
//! delays some requests, each run also shows the slowest request of an equally long time without
//! expirations.

use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::ensure;
use ukehi_harness::process::{Process, Processes, wait_until};
use ukehi_harness::timeouts::Timeouts;

use crate::{MachineInfo, MedianAndRange};

const KEYS: u64 = 1_000_000;
const SPAN: Duration = Duration::from_secs(1);
/// The time from writing the first key to its expiration.
const FILL: Duration = Duration::from_secs(60);
/// How long requests are measured, once before the keys start to expire and once from then on. This
/// is longer than [`SPAN`], because expired keys are removed gradually.
const WATCH: Duration = Duration::from_secs(4);
/// Keys per write request.
const BATCH: u64 = 500;
const FILLERS: u64 = 6;
const CLIENTS: usize = 4;
/// The pause between two requests of a client.
const PAUSE: Duration = Duration::from_millis(1);

pub(crate) fn measure(runs: u32) -> anyhow::Result<()> {
    println!("{KEYS} keys, {CLIENTS} clients, on {}\n", MachineInfo::look());
    println!("run   slowest before   while they expire   half of the requests take");
    let cluster = Processes::prepare(3, &["--segment-size", "4MiB"]).with(Timeouts::Product).started();
    let (mut before, mut meanwhile) = (Vec::new(), Vec::new());
    for run in 1..=runs {
        let begin = SystemTime::now() + FILL;
        fill(&cluster, u64::try_from(begin.duration_since(UNIX_EPOCH)?.as_millis())?)?;
        let left = begin.duration_since(SystemTime::now()).unwrap_or_default();
        ensure!(left > WATCH + WATCH, "writing the keys took almost until they expired");
        thread::sleep(left - WATCH);
        let calm = ask(&cluster)?;
        ensure!(count(cluster.node(1))? >= KEYS, "no key has expired so far");
        let busy = ask(&cluster)?;
        wait_until("all have expired", || count(cluster.node(1)).ok().filter(|left| *left < 100));
        let ms = |latency: Duration| latency.as_secs_f64() * 1e3;
        let [slowest, slowest_meanwhile] = [&calm, &busy].map(|latencies| ms(latencies[latencies.len() - 1]));
        println!("{run:>3} {slowest:>14.1} ms {slowest_meanwhile:>16.1} ms {:>19.1} ms", ms(busy[busy.len() / 2]));
        before.push(slowest);
        meanwhile.push(slowest_meanwhile);
    }
    for (when, mut slowest) in [("before", before), ("while they expire", meanwhile)] {
        let MedianAndRange { median, least, most } = MedianAndRange::of(&mut slowest);
        println!("the slowest request {when}: {median:.1} ms at the median, from {least:.1} to {most:.1}");
    }
    println!("afterwards: {}", MachineInfo::look());
    Ok(())
}

/// Writes all keys. They expire evenly over [`SPAN`], starting at `begin`, a time in milliseconds.
fn fill(cluster: &Processes, begin: u64) -> anyhow::Result<()> {
    thread::scope(|scope| {
        let nodes = cluster.nodes().iter().cycle();
        let fillers: Vec<_> =
            (0..FILLERS).zip(nodes).map(|(number, node)| scope.spawn(move || fill_part(node, number, begin))).collect();
        fillers.into_iter().try_for_each(|filler| filler.join().expect("no client panics"))
    })?;
    Ok(())
}

fn fill_part(node: &Process, number: u64, begin: u64) -> redis::RedisResult<()> {
    let mut connection = node.connect();
    for first in (number * BATCH..KEYS).step_by(usize::try_from(BATCH * FILLERS).expect("it is small")) {
        let mut batch = redis::pipe();
        for key in first..KEYS.min(first + BATCH) {
            let at = begin + key * u64::try_from(SPAN.as_millis()).expect("it is short") / KEYS;
            batch.cmd("SET").arg(format!("session:{key}")).arg("value").arg("PXAT").arg(at).ignore();
        }
        batch.exec(&mut connection)?;
    }
    Ok(())
}

fn count(node: &Process) -> redis::RedisResult<u64> {
    redis::cmd("DBSIZE").query(&mut node.connect())
}

/// Reads and writes for [`WATCH`]. Returns the latencies in ascending order.
fn ask(cluster: &Processes) -> anyhow::Result<Vec<Duration>> {
    let end = Instant::now() + WATCH;
    let latencies = thread::scope(|scope| {
        let nodes = cluster.nodes().iter().cycle();
        let clients: Vec<_> =
            (0..CLIENTS).zip(nodes).map(|(number, node)| scope.spawn(move || ask_on(node, number, end))).collect();
        clients.into_iter().map(|client| client.join().expect("no client panics")).collect::<Result<Vec<_>, _>>()
    })?;
    let mut latencies = latencies.concat();
    latencies.sort_unstable();
    ensure!(!latencies.is_empty(), "no request was answered");
    Ok(latencies)
}

fn ask_on(node: &Process, number: usize, end: Instant) -> redis::RedisResult<Vec<Duration>> {
    let (mut connection, key, mut latencies) = (node.connect(), format!("other:{number}"), Vec::new());
    while Instant::now() < end {
        for command in ["SET", "GET"] {
            let mut request = redis::cmd(command);
            request.arg(&key);
            if command == "SET" {
                request.arg("value");
            }
            let began = Instant::now();
            request.exec(&mut connection)?;
            latencies.push(began.elapsed());
            thread::sleep(PAUSE);
        }
    }
    Ok(latencies)
}
