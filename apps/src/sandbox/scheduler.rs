//! Shares the processors between instances, so that an endless loop delays others little.
//!
//! An instance yields at each tick. Once it has computed for a while, it also needs a permit for each
//! further slice, and there are permits for half of the processors. Apps take turns at them, however
//! many instances each one has.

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

/// The instances of one app that need a permit. Only as many as there are permits compete with other
/// apps.
pub(super) struct Queue(Semaphore);

impl Queue {
    pub(super) fn new() -> Self {
        Self(Semaphore::new(permits()))
    }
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
        Ok(Self { running, ticker: ticker.thread().clone(), permits: Semaphore::new(permits()) })
    }

    /// Runs a call of an instance.
    pub(super) async fn run<T>(&self, queue: &Queue, call: impl Future<Output = T>) -> T {
        let _running = Running(&self.running);
        if self.running.fetch_add(1, Ordering::SeqCst) == 0 {
            self.ticker.unpark();
        }
        let (mut call, mut used) = (pin!(call), Duration::ZERO);
        let mut waiting = None;
        poll_fn(|context| {
            let mut _permits = None;
            if used > FREE_TIME {
                let acquire = waiting
                    .get_or_insert_with(|| Box::pin(async { (queue.0.acquire().await, self.permits.acquire().await) }));
                let Poll::Ready(permits) = acquire.as_mut().poll(context) else { return Poll::Pending };
                (_permits, waiting) = (Some(permits), None);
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

fn permits() -> usize {
    (processors() / 2).max(1)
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Stands for an instance that computes until the next tick.
    async fn slice() {
        thread::sleep(TICK);
        tokio::task::yield_now().await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn apps_take_turns_however_many_instances_they_have() {
        const LOOPS: usize = 64;
        const SLICES: usize = 30;
        let scheduler = Scheduler { running: Arc::default(), ticker: thread::current(), permits: Semaphore::new(1) };
        let shared = Arc::new((scheduler, Queue(Semaphore::new(1)), AtomicUsize::new(0)));
        for shared in vec![shared.clone(); LOOPS] {
            tokio::spawn(async move {
                let (scheduler, queue, slices) = &*shared;
                let endless = async {
                    thread::sleep(FREE_TIME);
                    loop {
                        slices.fetch_add(1, Ordering::SeqCst);
                        slice().await;
                    }
                };
                scheduler.run::<()>(queue, endless).await;
            });
        }
        let (scheduler, _, slices) = &*shared;
        while slices.load(Ordering::SeqCst) < 2 * LOOPS {
            tokio::time::sleep(TICK).await;
        }
        let other = async {
            let before = slices.load(Ordering::SeqCst);
            thread::sleep(FREE_TIME);
            for _ in 0..SLICES {
                slice().await;
            }
            slices.load(Ordering::SeqCst) - before
        };
        let meanwhile = scheduler.run(&Queue(Semaphore::new(1)), other).await;
        assert!(meanwhile < SLICES * LOOPS / 4, "the loops have had {meanwhile} slices");
    }
}
