//! Shares the processors between instances, so that an endless loop delays others little.
//!
//! An instance yields at each tick. Once it has computed for a while, it also needs a permit for each
//! further slice, and there are permits for half of the processors.

use std::future::poll_fn;
use std::num::NonZero;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use tokio::sync::Semaphore;
use wasmtime::Engine;

/// Interval of the engine's epoch.
const TICK: Duration = Duration::from_millis(1);

/// Time that an instance may compute without a permit.
const FREE_TIME: Duration = Duration::from_millis(10);

pub(super) struct Scheduler {
    /// Number of instances that run. The ticker sleeps while there are none.
    running: Arc<AtomicUsize>,
    ticker: Thread,
    permits: Semaphore,
}

/// Counts an instance as running until it is dropped.
struct Running<'a>(&'a AtomicUsize);

impl Scheduler {
    pub(super) fn start(engine: &Engine) -> std::io::Result<Self> {
        let (engine, running) = (engine.weak(), Arc::new(AtomicUsize::new(0)));
        let count = Arc::downgrade(&running);
        let ticker = thread::Builder::new().name("apps-ticker".to_owned()).spawn(move || {
            while let Some(count) = count.upgrade().map(|count| count.load(Ordering::SeqCst)) {
                if count == 0 {
                    thread::park_timeout(Duration::from_secs(10));
                }
                thread::sleep(TICK);
                engine.upgrade().inspect(|engine| engine.increment_epoch());
            }
        })?;
        Ok(Self { running, ticker: ticker.thread().clone(), permits: Semaphore::new((processors() / 2).max(1)) })
    }

    /// Runs a call of an instance.
    pub(super) async fn run<T>(&self, call: impl Future<Output = T>) -> T {
        let _running = Running(&self.running);
        if self.running.fetch_add(1, Ordering::SeqCst) == 0 {
            self.ticker.unpark();
        }
        let (mut call, mut used) = (pin!(call), Duration::ZERO);
        let mut waiting = None;
        poll_fn(|context| {
            let mut _permit = None;
            if used > FREE_TIME {
                let acquire = waiting.get_or_insert_with(|| Box::pin(self.permits.acquire()));
                let Poll::Ready(permit) = acquire.as_mut().poll(context) else { return Poll::Pending };
                (_permit, waiting) = (permit.ok(), None);
            }
            let began = Instant::now();
            let result = call.as_mut().poll(context);
            used += began.elapsed();
            result
        })
        .await
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

pub(crate) fn processors() -> usize {
    thread::available_parallelism().map_or(1, NonZero::get)
}

/// Returns a function that gives the thread that calls it a lower priority than the present thread
/// has, so that the node's threads run first. Only Linux has a priority for each thread.
pub(crate) fn lower_priority() -> impl Fn() + Send + Sync {
    #[cfg(target_os = "linux")]
    {
        use rustix::process::{getpriority_process, setpriority_process};
        let nice = getpriority_process(None).unwrap_or(0) + 5;
        move || {
            let _ = setpriority_process(None, nice); // if this fails, the priorities are equal
        }
    }
    #[cfg(not(target_os = "linux"))]
    || {}
}
