//! Clients that increment counters, and record every error, wrong count and long pause.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use ukehi::client::{Client, Reply};

use crate::pooled_client::PooledClient;
use crate::process::{PATIENCE, Process};
use crate::standstill::StandstillProbe;

/// Running clients. Every fourth one is the program's own client with a session; the others behave
/// like most libraries.
pub struct CountingClients {
    stop: Arc<AtomicBool>,
    counting_clients: Vec<JoinHandle<ClientReport>>,
    probe: StandstillProbe,
}

/// The observations of all clients.
#[derive(Debug, Default)]
pub struct ClientReport {
    /// The number of acknowledged writes.
    pub acknowledged: u64,
    /// The longest time between two acknowledged writes of the same client.
    pub longest_pause: Duration,
    /// Errors and wrong counts.
    pub errors: Vec<String>,
    /// The longest time that the machine itself was unresponsive, measured by writing a few bytes
    /// to its disk.
    pub standstill: Duration,
}

impl CountingClients {
    /// Starts clients, spread over the nodes. Each one increments a key of its own in a closed
    /// loop.
    pub fn start(nodes: &[Process], count: usize) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let nodes: Vec<SocketAddr> = nodes.iter().map(|node| node.client).collect();
        let caller = |number: usize| {
            let (nodes, stop, key) = (nodes.clone(), Arc::clone(&stop), format!("caller-{number}"));
            thread::spawn(move || match number % 4 {
                0 => count_with_session(nodes, &key, &stop),
                _ => {
                    let mut client = PooledClient::new(nodes, number);
                    count_up(&stop, || client.ask(&["INCR", &key]).map_err(|error| error.to_string()))
                }
            })
        };
        let counting_clients = (0..count).map(caller).collect();
        Self { counting_clients, stop, probe: StandstillProbe::start() }
    }

    /// Stops the clients, and returns their observations.
    pub fn stop(self) -> ClientReport {
        self.stop.store(true, Ordering::Relaxed);
        let standstill = self.probe.stop();
        self.counting_clients.into_iter().fold(
            ClientReport { standstill, ..ClientReport::default() },
            |mut all, caller| {
                let one = caller.join().expect("a caller ends");
                all.acknowledged += one.acknowledged;
                all.longest_pause = all.longest_pause.max(one.longest_pause);
                all.errors.extend(one.errors);
                all
            },
        )
    }
}

fn count_with_session(nodes: Vec<SocketAddr>, key: &str, stop: &AtomicBool) -> ClientReport {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let mut client = runtime.block_on(Client::open(nodes, PATIENCE)).expect("a session");
    count_up(stop, || match runtime.block_on(client.write(&[b"INCR", key.as_bytes()])) {
        Ok(Reply::Integer(count)) => Ok(count.to_string()),
        other => Err(format!("{other:?}")),
    })
}

/// Increments a key until told to stop. After an error, the count may have two values, so it
/// continues from the next answer.
fn count_up(stop: &AtomicBool, mut count: impl FnMut() -> Result<String, String>) -> ClientReport {
    let (mut report, mut last, mut answered) = (ClientReport::default(), None, None::<Instant>);
    while !stop.load(Ordering::Relaxed) {
        let counted = count().and_then(|text| text.parse::<u64>().map_err(|_| format!("{text} is no count")));
        match counted {
            Ok(count) => {
                if let Some(last) = last.filter(|last| last + 1 != count) {
                    report.errors.push(format!("{count} came after {last}"));
                }
                report.acknowledged += 1;
                last = Some(count);
                let now = Instant::now();
                let pause = answered.replace(now).map_or(Duration::ZERO, |before| now - before);
                report.longest_pause = report.longest_pause.max(pause);
            }
            Err(error) => {
                report.errors.push(error);
                last = None;
            }
        }
    }
    report
}

impl fmt::Display for ClientReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { acknowledged, longest_pause, errors, standstill } = self;
        let (pause, standstill) = (longest_pause.as_millis(), standstill.as_millis());
        let errors = errors.len();
        write!(
            f,
            "{acknowledged} writes, {errors} errors, {pause} ms at most; the machine stood still for {standstill}"
        )
    }
}
