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
    /// Prints the step's name, and runs it. A failure does not stop later steps: [`Self::finish`]
    /// reports it.
    pub(crate) fn check(&mut self, name: &str, step: impl FnOnce() -> Result<()>) {
        println!("== {name}");
        let start = Instant::now();
        let result = step();
        self.times.push((name.to_owned(), start.elapsed()));
        if let Err(error) = result {
            eprintln!("error: {error:#}");
            self.failed.push(name.to_owned());
        }
    }

    /// Adds steps that ran beside the last ones.
    pub(crate) fn add_background(&mut self, steps: Self) {
        self.times.extend(steps.times.into_iter().map(|(name, time)| (format!("    meanwhile: {name}"), time)));
        self.failed.extend(steps.failed);
    }

    /// Fails if a step has failed so far.
    pub(crate) fn require_success(&self) -> Result<()> {
        ensure!(self.failed.is_empty(), "these steps failed: {}", self.failed.join("; "));
        Ok(())
    }

    /// Prints the seconds that each step took, and `success` if none has failed.
    pub(crate) fn finish(self, success: &str) -> Result<()> {
        for (name, time) in &self.times {
            println!("{:>6.0} s  {name}", time.as_secs_f64());
        }
        self.require_success()?;
        println!("== {success}");
        Ok(())
    }
}
