//! Clients that increment counters, and record every error, wrong count and long pause.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use ukehi::client::{Client, Reply};

use crate::pooled_client::PooledClient;
use crate::process::{PATIENCE, Process, wait_until};

/// Running clients. Every fourth one is the program's own client with a session; the others behave
/// like most libraries.
pub struct CountingClients {
    shared: Arc<Shared>,
    counting_clients: Vec<JoinHandle<ClientReport>>,
}

#[derive(Default)]
struct Shared {
    stop: AtomicBool,
    acknowledged: AtomicU64,
}

/// The clients of a test that has failed must not burden the others.
impl Drop for CountingClients {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
    }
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
}

impl CountingClients {
    /// Starts clients, spread over the nodes. Each one increments a key of its own in a closed
    /// loop.
    pub fn start(nodes: &[Process], count: usize) -> Self {
        let shared = Arc::new(Shared::default());
        let patience = nodes.iter().map(|node| node.patience).max().expect("there is a node");
        let nodes: Vec<SocketAddr> = nodes.iter().map(|node| node.client).collect();
        let caller = |number: usize| {
            let (nodes, shared, key) = (nodes.clone(), Arc::clone(&shared), format!("caller-{number}"));
            thread::spawn(move || match number % 4 {
                0 => count_with_session(nodes, &key, &shared),
                _ => {
                    let mut client = PooledClient::new(nodes, number, patience);
                    count_up(&shared, || client.ask(&["INCR", &key]).map_err(|error| error.to_string()))
                }
            })
        };
        let counting_clients = (0..count).map(caller).collect();
        Self { counting_clients, shared }
    }

    /// Waits for `more` further acknowledged writes.
    pub fn let_them_write(&self, more: u64) {
        let acknowledged = || self.shared.acknowledged.load(Ordering::Relaxed);
        let goal = acknowledged() + more;
        wait_until("the clients get on", || (acknowledged() >= goal).then_some(()));
    }

    /// Stops the clients, and returns their observations.
    pub fn stop(mut self) -> ClientReport {
        self.shared.stop.store(true, Ordering::Relaxed);
        self.counting_clients.drain(..).fold(ClientReport::default(), |mut all, caller| {
            let one = caller.join().expect("a caller ends");
            all.acknowledged += one.acknowledged;
            all.longest_pause = all.longest_pause.max(one.longest_pause);
            all.errors.extend(one.errors);
            all
        })
    }
}

fn count_with_session(nodes: Vec<SocketAddr>, key: &str, shared: &Shared) -> ClientReport {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let mut client = runtime.block_on(Client::open(nodes, PATIENCE)).expect("a session");
    count_up(shared, || match runtime.block_on(client.write(&[b"INCR", key.as_bytes()])) {
        Ok(Reply::Integer(count)) => Ok(count.to_string()),
        other => Err(format!("{other:?}")),
    })
}

/// Increments a key until told to stop. After an error, the count may have two values, so it
/// continues from the next answer.
fn count_up(shared: &Shared, mut count: impl FnMut() -> Result<String, String>) -> ClientReport {
    let (mut report, mut last, mut answered) = (ClientReport::default(), None, None::<Instant>);
    while !shared.stop.load(Ordering::Relaxed) {
        let counted = count().and_then(|text| text.parse::<u64>().map_err(|_| format!("{text} is no count")));
        match counted {
            Ok(count) => {
                if let Some(last) = last.filter(|last| last + 1 != count) {
                    report.errors.push(format!("{count} came after {last}"));
                }
                report.acknowledged += 1;
                shared.acknowledged.fetch_add(1, Ordering::Relaxed);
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
        let Self { acknowledged, longest_pause, errors } = self;
        write!(f, "{acknowledged} writes, {} errors, {} ms at most", errors.len(), longest_pause.as_millis())
    }
}
