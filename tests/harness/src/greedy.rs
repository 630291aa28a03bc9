//! Clients that request large answers, and their effect on others.

use std::io::Write as _;
use std::net::TcpStream;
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
        let mut request = redis::cmd("MGET");
        (0..NAMED).for_each(|number| {
            request.arg(name(number % VALUES));
        });
        let requests = request.get_packed_command().repeat(mib.div_ceil(NAMED));
        let ask = || {
            let mut client = TcpStream::connect(node.client)?;
            client.write_all(&requests)?;
            Ok::<_, std::io::Error>(client)
        };
        Self { _clients: (0..clients).map(|_| ask().expect("the node takes clients")).collect() }
    }
}

fn name(number: usize) -> String {
    format!("greedy:{number}")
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
