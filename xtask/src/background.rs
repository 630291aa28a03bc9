//! Work that only computes, beside tests that mostly wait.

use std::thread;

use crate::steps::StepTimes;

/// Runs both at once. On Linux, `background` and its programs only get the processor time that
/// `foreground` leaves. They still share memory and disk, so neither may measure times.
pub(crate) fn beside(
    steps: &mut StepTimes,
    foreground: impl FnOnce(&mut StepTimes),
    background: impl FnOnce(&mut StepTimes) + Send,
) {
    let mut own_steps = StepTimes::default();
    thread::scope(|scope| {
        scope.spawn(|| {
            lower_priority();
            background(&mut own_steps);
        });
        foreground(steps);
    });
    steps.add_background(own_steps);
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
        let mut steps = StepTimes::default();
        let foreground = |_: &mut StepTimes| assert_eq!((told.recv(), niceness()), (Ok("19".to_owned()), usual));
        beside(&mut steps, foreground, move |steps| {
            lowered.send(niceness()).expect("the foreground waits for it");
            steps.check("compute", || anyhow::bail!("it failed"));
        });
        assert_eq!(steps.finish("done").expect_err("one has failed").to_string(), "these steps failed: compute");
    }
}
