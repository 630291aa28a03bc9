//! Clients that request large answers or write large values, and their effect on others.

use std::io::Write as _;
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crate::process::Process;

/// The number of large values, and the size of each: the largest that a node accepts.
const VALUES: usize = 4;
const VALUE_BYTES: usize = 1 << 20;

/// The number of values in one request, whose answer then has the maximum size.
const NAMED: usize = 15;

/// Clients that have requested large answers, and read nothing.
pub struct GreedyClients {
    _clients: Vec<TcpStream>,
}

impl GreedyClients {
    /// Writes the values that these clients request.
    pub fn prepare(node: &Process) {
        let mut client = node.connect();
        for number in 0..VALUES {
            let value = vec![b'x'; VALUE_BYTES];
            redis::cmd("SET").arg(name(number)).arg(value).exec(&mut client).expect("the node takes a value");
        }
    }

    /// Connects `clients` clients, each of which requests `mib` MiB at once.
    pub fn come(node: &Process, clients: usize, mib: usize) -> Self {
        let requests = large_request().get_packed_command().repeat(mib.div_ceil(NAMED));
        let ask = || {
            let mut client = TcpStream::connect(node.client)?;
            client.write_all(&requests)?;
            Ok::<_, std::io::Error>(client)
        };
        Self { _clients: (0..clients).map(|_| ask().expect("the node takes clients")).collect() }
    }
}

/// A request whose answer has the maximum size.
pub fn large_request() -> redis::Cmd {
    let mut request = redis::cmd("MGET");
    request.arg((0..NAMED).map(|number| name(number % VALUES)).collect::<Vec<_>>());
    request
}

fn name(number: usize) -> String {
    format!("greedy:{number}")
}

/// Clients that write large values in closed loops, until they are dropped.
pub struct LargeWriters {
    stop: Arc<AtomicBool>,
    written: Arc<AtomicU64>,
    writers: Vec<JoinHandle<()>>,
}

impl LargeWriters {
    /// Starts `writers` clients, each of which overwrites a value of this many bytes.
    pub fn start(node: &Process, writers: u64, bytes: usize) -> Self {
        let (stop, written) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
        let start = |writer| {
            let (mut client, stop, written) = (node.connect(), Arc::clone(&stop), Arc::clone(&written));
            let mut write = redis::cmd("SET");
            write.arg(format!("large:{writer}")).arg(vec![b'x'; bytes]);
            thread::spawn(move || {
                while !stop.load(Ordering::Relaxed) {
                    written.fetch_add(u64::from(write.exec(&mut client).is_ok()), Ordering::Relaxed);
                }
            })
        };
        let writers = (0..writers).map(start).collect();
        Self { stop, written, writers }
    }

    /// The number of acknowledged writes so far.
    pub fn written(&self) -> u64 {
        self.written.load(Ordering::Relaxed)
    }
}

impl Drop for LargeWriters {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        self.writers.drain(..).for_each(|writer| _ = writer.join());
    }
}

/// Writes a small value and reads it back. Panics if either fails.
pub fn write_and_read(client: &mut redis::Connection, value: u64) {
    redis::cmd("SET").arg("small").arg(value).exec(client).expect("a small write is carried out");
    assert_eq!(redis::cmd("GET").arg("small").query(client), Ok(value));
}

/// The latencies of small requests, in ascending order.
#[derive(Debug)]
pub struct Latencies(Vec<Duration>);

impl Latencies {
    /// Alternately writes and reads a small value for `time`. Panics if a request fails.
    pub fn measure(node: &Process, time: Duration) -> Self {
        let mut client = node.connect();
        let (began, mut all) = (Instant::now(), Vec::new());
        for count in 0_u64.. {
            let asked = Instant::now();
            if count.is_multiple_of(2) {
                redis::cmd("SET").arg("small").arg(count).exec(&mut client).expect("a small write is carried out");
            } else {
                let got: u64 = redis::cmd("GET").arg("small").query(&mut client).expect("a small read is answered");
                assert_eq!(got, count - 1);
            }
            all.push(asked.elapsed());
            if began.elapsed() >= time {
                break;
            }
        }
        all.sort_unstable();
        Self(all)
    }

    /// The highest latency if the slowest requests, one in `count`, are ignored.
    pub fn all_but_one_in(&self, count: usize) -> Duration {
        self.0[self.0.len() - 1 - self.0.len() / count]
    }
}
