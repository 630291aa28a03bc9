//! Closed-loop clients for systems that don't speak Redis' protocol.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Context as _;
use hdrhistogram::Histogram;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use ukehi::cli::bench::BenchReport;

use crate::Workload;

const WARM_UP: Duration = Duration::from_secs(1);
/// The time limit for a request.
const PATIENCE: Duration = Duration::from_secs(5);

/// A client of a system.
pub(crate) trait Writer: Send + 'static {
    /// Returns when the system has acknowledged the write.
    fn write(&mut self, key: &str, value: &[u8]) -> impl Future<Output = anyhow::Result<()>> + Send;
}

/// Repeats an attempt until it succeeds. After the deadline, returns its last error.
pub(crate) async fn retry_until<T>(
    deadline: Instant,
    attempt: impl AsyncFn() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    loop {
        match timeout(PATIENCE, attempt()).await.context("no answer came").flatten() {
            Err(_) if Instant::now() < deadline => sleep(Duration::from_millis(50)).await,
            outcome => return outcome,
        }
    }
}

/// Applies the load with these clients.
pub(crate) async fn load(writers: Vec<impl Writer>, workload: Workload) -> anyhow::Result<BenchReport> {
    let start = Instant::now() + WARM_UP;
    let end = start + Duration::from_secs(workload.seconds.into());
    let latencies = Histogram::new_with_max(600_000_000, 3)?;
    let shared = Arc::new(Mutex::new(RequestCounts { latencies, errors: BTreeMap::new() }));
    let mut clients = JoinSet::new();
    for (number, writer) in (0..).zip(writers) {
        clients.spawn(run_client(writer, number, workload.value, start..end, Arc::clone(&shared)));
    }
    while let Some(ended) = clients.join_next().await {
        ended.context("a client failed")?;
    }
    Ok(report(&counts(&shared), workload))
}

struct RequestCounts {
    /// Latencies of successful writes, in microseconds.
    latencies: Histogram<u64>,
    errors: BTreeMap<String, u64>,
}

fn counts(shared: &Mutex<RequestCounts>) -> MutexGuard<'_, RequestCounts> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn run_client(
    mut writer: impl Writer,
    number: u64,
    value_bytes: u32,
    measured: Range<Instant>,
    shared: Arc<Mutex<RequestCounts>>,
) {
    let mut random = fastrand::Rng::with_seed(number);
    let value = vec![b'x'; value_bytes as usize];
    while Instant::now() < measured.end {
        let key = format!("key:{:010}", random.u32(0..Workload::KEYS));
        let sent = Instant::now();
        let outcome = timeout(PATIENCE, writer.write(&key, &value)).await.context("no answer came").flatten();
        let now = Instant::now();
        match outcome {
            Ok(()) if measured.contains(&now) => {
                counts(&shared)
                    .latencies
                    .saturating_record(u64::try_from((now - sent).as_micros()).unwrap_or(u64::MAX));
            }
            Ok(()) => {}
            Err(error) => *counts(&shared).errors.entry(error.to_string()).or_default() += 1,
        }
    }
}

fn report(counts: &RequestCounts, workload: Workload) -> BenchReport {
    let latencies = &counts.latencies;
    let seconds = f64::from(workload.seconds);
    BenchReport {
        operations: latencies.len(),
        seconds,
        per_second: latencies.len() as f64 / seconds,
        p50_us: latencies.value_at_quantile(0.5),
        p99_us: latencies.value_at_quantile(0.99),
        p999_us: latencies.value_at_quantile(0.999),
        max_us: latencies.max(),
        errors: counts.errors.values().sum(),
        errors_by_kind: counts.errors.clone(),
    }
}
