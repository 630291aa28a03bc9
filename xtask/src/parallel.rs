//! Runs test programs that are not cargo's, several at a time.

use std::collections::VecDeque;
use std::io::Write as _;
use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

/// A test program.
pub(crate) struct TestProgram {
    pub(crate) name: String,
    pub(crate) command: Command,
}

/// Runs test programs, `at_once` in parallel. Prints a line for each that passes, and the whole
/// output of those that fail.
pub(crate) fn run_tests(tests: Vec<TestProgram>, at_once: usize) -> Result<()> {
    let waiting = Mutex::new(VecDeque::from(tests));
    let next = || waiting.lock().unwrap_or_else(PoisonError::into_inner).pop_front();
    let (sender, ended) = mpsc::channel();
    let failed = thread::scope(|scope| {
        for _ in 0..at_once {
            let sender = sender.clone();
            scope.spawn(move || {
                while let Some(test) = next() {
                    let _ = sender.send(run_test(test)); // the receiver outlives this thread
                }
            });
        }
        drop(sender);
        ended.iter().filter_map(report).collect::<Vec<_>>()
    });
    ensure!(failed.is_empty(), "these tests failed: {}", failed.join(", "));
    Ok(())
}

/// The result of a test program.
struct TestResult {
    name: String,
    time: Duration,
    /// Whether the program passed. If it can't be run, `output` has the error.
    success: bool,
    output: Vec<u8>,
}

fn run_test(TestProgram { name, mut command }: TestProgram) -> TestResult {
    let start = Instant::now();
    let (success, output) = match command.stdin(Stdio::null()).output() {
        Ok(output) => (output.status.success(), [output.stdout, output.stderr].concat()),
        Err(error) => (false, format!("{} can't be run: {error}\n", command.get_program().display()).into_bytes()),
    };
    TestResult { name, time: start.elapsed(), success, output }
}

/// Prints the result of a test program. Returns its name if it failed.
fn report(TestResult { name, time, success, output }: TestResult) -> Option<String> {
    println!("{} {:>6.1} s  {name}", if success { "passed" } else { "FAILED" }, time.as_secs_f64());
    if success {
        // Skipped tests are no failure, but must be visible.
        let skipped = output.split_inclusive(|byte| *byte == b'\n').filter(|line| line.starts_with(b"skipped"));
        skipped.for_each(print_bytes);
        return None;
    }
    print_bytes(&output);
    Some(name)
}

fn print_bytes(bytes: &[u8]) {
    let _ = std::io::stdout().write_all(bytes); // fails only if the output was closed
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_test_that_fails_is_named_and_the_others_run() {
        let shell = |name: &str, script: &str| {
            let mut command = Command::new("sh");
            command.args(["-c", script]);
            TestProgram { name: name.to_owned(), command }
        };
        let folder = std::env::temp_dir().join(format!("ukehi-xtask-{}", std::process::id()));
        let last = shell("last", &format!("mkdir {}", folder.display()));
        let error = run_tests(vec![shell("first", "exit 3"), last], 1).expect_err("one fails");
        assert_eq!(error.to_string(), "these tests failed: first");
        fs::remove_dir(folder).expect("the other one ran");
    }
}
