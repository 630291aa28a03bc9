//! Steps of a long command, with their times.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

/// The steps that have ended, and how long each took.
#[derive(Default)]
pub(crate) struct StepTimes {
    times: Vec<(String, Duration)>,
    failed: Vec<String>,
}

impl StepTimes {
    /// Prints the step's name, and runs it.
    pub(crate) fn run<T>(&mut self, name: &str, step: impl FnOnce() -> Result<T>) -> Result<T> {
        println!("== {name}");
        let start = Instant::now();
        let result = step();
        self.times.push((name.to_owned(), start.elapsed()));
        result
    }

    /// Runs a step whose failure does not stop later ones. [`Self::finish`] reports it.
    pub(crate) fn check(&mut self, name: &str, step: impl FnOnce() -> Result<()>) {
        if let Err(error) = self.run(name, step) {
            eprintln!("error: {error:#}");
            self.failed.push(name.to_owned());
        }
    }

    /// Adds steps that ran beside the last ones.
    pub(crate) fn add_background(&mut self, steps: Self) {
        self.times.extend(steps.times.into_iter().map(|(name, time)| (format!("    meanwhile: {name}"), time)));
        self.failed.extend(steps.failed);
    }

    /// Prints the seconds that each step took, and `success` if none has failed.
    pub(crate) fn finish(self, success: &str) -> Result<()> {
        for (name, time) in &self.times {
            println!("{:>6.0} s  {name}", time.as_secs_f64());
        }
        ensure!(self.failed.is_empty(), "these steps failed: {}", self.failed.join("; "));
        println!("== {success}");
        Ok(())
    }
}
