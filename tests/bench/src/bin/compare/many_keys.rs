//! Measures what millions of small keys cost, beside a single Redis server: memory for a key, the
//! time of a restart, and the time in which the other nodes fill an empty disk.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use ukehi_harness::process::{Processes, memory, wait_for};
use ukehi_harness::timeouts::Timeouts;

use crate::MachineInfo;
use crate::systems::{System, wait_for_writes};

const VALUE: [u8; 100] = [b'v'; 100];
/// Clients that write the keys, and the commands that each sends at once.
const FILLERS: u64 = 8;
const PIPELINE: usize = 128;
const PATIENCE: Duration = Duration::from_secs(600);

pub(crate) fn measure(keys: u64, home: &Path) -> anyhow::Result<()> {
    println!("{keys} keys with values of {} bytes, on {}\n", VALUE.len(), MachineInfo::look());
    measure_ukehi(keys, home)?;
    match System::redis() {
        Ok(redis) => measure_redis(&redis, keys, home),
        Err(reason) => {
            println!("skipped: Redis: {reason}");
            Ok(())
        }
    }
}

fn measure_ukehi(keys: u64, home: &Path) -> anyhow::Result<()> {
    let mut cluster = Processes::prepare_in(home, 3, &[]).with(Timeouts::Product);
    (1..=3).for_each(|id| cluster.restart(id));
    fill(cluster.node(cluster.leader()).client, keys)?;
    cluster.settled();
    let follower = cluster.leader() % 3 + 1;
    println!("ukehi, after the writes: {} bytes for a key", bytes_for_key(cluster.pid(follower), keys)?);
    for (what, loses_disk) in [("a restart", false), ("a start with an empty disk", true)] {
        cluster.kill(follower);
        if loses_disk {
            fs::remove_dir_all(cluster.data_dir(follower))?;
        }
        let began = Instant::now();
        cluster.restart(follower);
        wait_for_keys(cluster.node(follower).client, keys);
        let (seconds, bytes) = (began.elapsed().as_secs_f64(), bytes_for_key(cluster.pid(follower), keys)?);
        println!("ukehi, after {what} of {seconds:.1} s: {bytes} bytes for a key");
    }
    Ok(())
}

fn measure_redis(redis: &System, keys: u64, home: &Path) -> anyhow::Result<()> {
    let dir = tempfile::Builder::new().prefix("compare-").tempdir_in(home)?;
    let mut processes = crate::processes::Processes::new(dir.path());
    let (servers, _) = redis.start(&mut processes, 1, None)?;
    wait_for_writes(&servers, None)?;
    fill(servers[0], keys)?;
    println!("redis, after the writes: {} bytes for a key", bytes_for_key(processes.first_pid(), keys)?);
    processes = crate::processes::Processes::new(dir.path());
    let began = Instant::now();
    let (servers, _) = redis.start(&mut processes, 1, None)?;
    wait_for_keys(servers[0], keys);
    let (seconds, bytes) = (began.elapsed().as_secs_f64(), bytes_for_key(processes.first_pid(), keys)?);
    println!("redis, after a restart of {seconds:.1} s: {bytes} bytes for a key");
    Ok(())
}

/// Writes each key once, in no order.
fn fill(server: SocketAddr, keys: u64) -> anyhow::Result<()> {
    /// Greater than the number of keys.
    const PRIME: u64 = 1_000_000_007;
    let fill_part = |part: u64| {
        let mut connection = connect(server)?;
        let numbers: Vec<_> = (keys * part / FILLERS..keys * (part + 1) / FILLERS).collect();
        numbers.chunks(PIPELINE).try_for_each(|numbers| {
            let mut commands = redis::pipe();
            for number in numbers {
                commands.set(format!("key:{:010}", number * PRIME % keys), &VALUE);
            }
            commands.exec(&mut connection)
        })
    };
    thread::scope(|scope| {
        let fillers: Vec<_> = (0..FILLERS).map(|part| scope.spawn(move || fill_part(part))).collect();
        fillers.into_iter().try_for_each(|filler| filler.join().expect("a client ends"))
    })
    .context("the keys could not be written")
}

fn wait_for_keys(server: SocketAddr, keys: u64) {
    let count = || redis::cmd("DBSIZE").query::<u64>(&mut connect(server)?);
    wait_for(PATIENCE, "the server has all keys", || count().ok().filter(|count| *count >= keys));
}

fn connect(server: SocketAddr) -> redis::RedisResult<redis::Connection> {
    redis::Client::open(format!("redis://{server}"))?.get_connection()
}

/// All resident memory of a process, divided by the number of keys.
fn bytes_for_key(pid: u32, keys: u64) -> anyhow::Result<u64> {
    Ok(memory(pid, "VmRSS").context("the memory of a process is known where there is /proc")? / keys)
}
