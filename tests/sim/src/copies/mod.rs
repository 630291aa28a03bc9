//! Seeded runs about what operators do to whole nodes: they copy them, move them, and give them empty
//! disks. None of that may lead to a second history.
//!
//! The [simulator](crate::sim) assumes one process for each node, and one cluster. These runs don't,
//! and have fewer faults of disks and links instead. Equal seeds give equal runs.

mod addresses;
mod first_node;
mod network;
mod sites;
mod states;

use std::fmt;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use amaters_cluster_core::mutations::{Mutation, with_mutation};
use fastrand::Rng;

use crate::mutations::panic_text;

const SECOND: Duration = Duration::from_secs(1);

/// The result of a check. An error describes the violated property.
type CheckResult = Result<(), String>;

/// What happens in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scenario {
    /// The only initial member loses its disk, and its network is late.
    FirstNode,
    /// Snapshots copy a wrong state, while nodes with the correct one are down.
    States,
    /// Nodes move to other addresses, one by one or all at once.
    Moves,
    /// Copies of one data directory, or of all, start beside the originals.
    Clones,
}

/// A run that violated a property, or panicked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// What happened in the run.
    pub scenario: Scenario,
    /// The seed that repeats it.
    pub seed: u64,
    /// The violated property, or the panic.
    pub reason: String,
}

/// Runs a scenario with each seed, and with a deliberate bug if there is one.
///
/// # Errors
/// The first run that fails.
pub fn search(scenario: Scenario, seeds: Range<u64>, mutation: Option<Mutation>) -> Result<(), Failure> {
    let play = match scenario {
        Scenario::FirstNode => first_node::run,
        Scenario::States => states::run,
        Scenario::Moves => addresses::run_moves,
        Scenario::Clones => addresses::run_clones,
    };
    seeds.into_iter().try_for_each(|seed| {
        let run = || play(&mut Rng::with_seed(seed));
        let ended = catch_unwind(AssertUnwindSafe(|| mutation.map_or_else(run, |it| with_mutation(it, run))));
        let checked = ended.unwrap_or_else(|panic| Err(format!("panic: {}", panic_text(panic.as_ref()))));
        checked.map_err(|reason| Failure { scenario, seed, reason })
    })
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} with the seed {}: {}", self.scenario, self.seed, self.reason)
    }
}

fn ensure(holds: bool, violation: impl FnOnce() -> String) -> CheckResult {
    if holds { Ok(()) } else { Err(violation()) }
}

/// Draws a time in this range of milliseconds.
fn draw_time(rng: &mut Rng, milliseconds: Range<u64>) -> Duration {
    Duration::from_millis(rng.u64(milliseconds))
}
