//! Work that only computes, beside tests that mostly wait.

use std::thread;

use anyhow::{Result, anyhow};

use crate::steps::StepTimes;

/// Runs both at once. `background` and its programs only get the processor time that `foreground`
/// leaves, so tests that wait for timers are not delayed.
pub(crate) fn beside(
    steps: &mut StepTimes,
    foreground: impl FnOnce(&mut StepTimes) -> Result<()>,
    background: impl FnOnce(&mut StepTimes) -> Result<()> + Send,
) -> Result<()> {
    let mut own_steps = StepTimes::default();
    let outcome = thread::scope(|scope| {
        let background = scope.spawn(|| {
            lower_priority();
            background(&mut own_steps)
        });
        let foreground = foreground(steps);
        let background =
            background.join().map_err(|_| anyhow!("the thread for work in the background has panicked"))?;
        foreground.and(background)
    });
    steps.add_background(own_steps);
    outcome
}

/// On Linux, this applies to the calling thread, and to the threads and programs that it starts.
/// Other systems would lower the priority of the whole process.
fn lower_priority() {
    #[cfg(target_os = "linux")]
    let _ = rustix::process::nice(19); // without it, the tests only take longer
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::process::Command;

    use super::*;

    fn niceness() -> String {
        String::from_utf8_lossy(&Command::new("nice").output().expect("it is installed").stdout).trim().to_owned()
    }

    #[test]
    fn only_the_background_yields_and_its_failure_counts() {
        let (usual, (lowered, told)) = (niceness(), std::sync::mpsc::channel());
        let foreground = |_: &mut StepTimes| {
            assert_eq!((told.recv()?, niceness()), ("19".to_owned(), usual));
            Ok(())
        };
        let background = move |_: &mut StepTimes| {
            lowered.send(niceness())?;
            anyhow::bail!("it failed")
        };
        let error = beside(&mut StepTimes::default(), foreground, background).expect_err("one of them fails");
        assert_eq!(error.to_string(), "it failed");
    }
}
