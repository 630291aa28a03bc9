//! Steps of a long command, with their times.

use std::time::{Duration, Instant};

use anyhow::Result;

/// The steps that have ended, and how long each took.
#[derive(Default)]
pub(crate) struct StepTimes(Vec<(String, Duration)>);

impl StepTimes {
    /// Prints the step's name, and runs it.
    pub(crate) fn run<T>(&mut self, name: &str, step: impl FnOnce() -> Result<T>) -> Result<T> {
        println!("== {name}");
        let start = Instant::now();
        let result = step();
        self.0.push((name.to_owned(), start.elapsed()));
        result
    }

    /// Adds steps that ran beside the last ones.
    pub(crate) fn add_background(&mut self, steps: Self) {
        self.0.extend(steps.0.into_iter().map(|(name, time)| (format!("    meanwhile: {name}"), time)));
    }

    /// Prints the outcome of the command, and the seconds that each step took.
    pub(crate) fn print(&self, outcome: &str) {
        println!("== {outcome}");
        for (name, time) in &self.0 {
            println!("{:>6.0} s  {name}", time.as_secs_f64());
        }
    }
}
