//! Runs many simulations on all processors.

use std::ops::Range;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use super::coverage::Coverage;
use super::{FailedRun, RunSettings, run};

/// The results of many runs.
#[derive(Clone, Debug, Default)]
pub struct SearchResults {
    /// The number of successful runs.
    pub runs: u64,
    /// How often they took each rare path.
    pub coverage: Coverage,
    /// A fingerprint of all effects of the nodes. It is the same on every machine.
    pub digest: u64,
    /// The observed failure with the lowest seed.
    pub failure: Option<Box<FailedRun>>,
}

/// Runs each seed with these settings until one fails. Calls `progress` after every 100 successful
/// runs.
pub fn search(settings: RunSettings, seeds: Range<u64>, progress: impl Fn(u64) + Sync) -> SearchResults {
    let next = AtomicU64::new(seeds.start);
    let found = Mutex::new(SearchResults::default());
    let work = || {
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= seeds.end {
                return;
            }
            let outcome = run(RunSettings { seed, ..settings });
            let mut found = found.lock().expect("no worker panics: a run's panic is a failure");
            match outcome {
                Ok(report) => {
                    found.runs += 1;
                    found.coverage.add(&report.coverage);
                    found.digest ^= report.digest.rotate_left(u32::try_from(seed % 64).unwrap_or_default());
                    if found.runs % 100 == 0 {
                        progress(found.runs);
                    }
                }
                Err(failure) => {
                    next.store(seeds.end, Ordering::Relaxed);
                    if found.failure.as_ref().is_none_or(|other| failure.settings.seed < other.settings.seed) {
                        found.failure = Some(failure);
                    }
                }
            }
        }
    };
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, Into::into) {
            scope.spawn(work);
        }
    });
    found.into_inner().expect("no worker panics: a run's panic is a failure")
}
