//! Runs Valkey's own tests of strings, counters, expiry, keys, scans and transactions on a cluster
//! of three nodes.
//!
//! The tests are not part of this repository; the command takes their path. `expected.txt` lists
//! the tests that are expected to fail, with reasons; all others must pass.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use clap::Parser;
use tempfile::TempDir;
use ukehi_harness::process::Processes;
use ukehi_harness::timeouts::Timeouts;

mod expected;
mod outcome;

use expected::ExpectedFailures;
use outcome::UnitOutcome;

/// Runs Valkey's own tests on a cluster; exit code 1 if one fails that should pass
#[derive(Debug, Parser)]
#[command(name = "compat")]
struct Options {
    /// Valkey's source code: `git clone https://github.com/valkey-io/valkey`
    path: PathBuf,
    /// The units to run, such as unit/expire
    #[arg(default_values = UNITS)]
    units: Vec<String>,
}

/// The units that test supported features.
const UNITS: [&str; 6] =
    ["unit/type/string", "unit/type/incr", "unit/expire", "unit/keyspace", "unit/scan", "unit/multi"];

/// Options for a single database, without tests of Valkey's internals, such as encodings, digests,
/// the DEBUG command and replicas. Tests marked as slow write 10,000 keys one by one.
const FLAGS: [&str; 8] = [
    "--singledb",
    "--durable",
    "--ignore-encoding",
    "--ignore-digest",
    "--tags",
    "-needs:debug -needs:repl -slow",
    "--skiptest",
    "SETNX against expired volatile key",
];

/// A patch that lets the test program continue after a failure.
const RECOVER: &str = include_str!("recover.tcl");

fn main() -> ExitCode {
    let options = Options::parse();
    if !options.path.join("tests/test_helper.tcl").is_file() {
        eprintln!("error: {} is not Valkey's source code: it has no tests/test_helper.tcl", options.path.display());
        return ExitCode::FAILURE;
    }
    let copy = match copy_of(&options.path) {
        Ok(copy) => copy,
        Err(error) => {
            eprintln!("error: the tests can't be copied: {error}");
            return ExitCode::FAILURE;
        }
    };
    let (expected, cluster) = (
        ExpectedFailures::read(),
        Processes::prepare(3, &["--segment-size", "4MiB"]).with(Timeouts::Product).started(),
    );
    let mut surprises = 0;
    for (unit, node) in options.units.iter().zip(cluster.nodes().iter().cycle()) {
        let outcome = match run(copy.path(), unit, &node.client.ip().to_string(), node.client.port()) {
            Ok(outcome) => outcome,
            Err(reason) => {
                eprintln!("error: {reason}");
                return ExitCode::FAILURE;
            }
        };
        println!("\n{unit}: {} pass, {} fail", outcome.passed.len(), outcome.failed.len());
        outcome.passed.iter().for_each(|test| println!("  {test}"));
        surprises += report(unit, &outcome, &expected);
    }
    println!("\n{surprises} differ from tests/bench/src/bin/compat/expected.txt");
    if surprises == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// A patched copy of Valkey's tests.
fn copy_of(valkey: &Path) -> io::Result<TempDir> {
    let copy = tempfile::tempdir()?;
    copy_folder(&valkey.join("tests"), &copy.path().join("tests"))?;
    fs::write(copy.path().join("tests/recover.tcl"), RECOVER)?;
    let (program, last) = (copy.path().join("tests/test_helper.tcl"), "source tests/support/util.tcl");
    let text = fs::read_to_string(&program)?.replace(last, &format!("{last}\nsource tests/recover.tcl"));
    fs::write(program, text)?;
    Ok(copy)
}

fn copy_folder(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if from.is_dir() { copy_folder(&from, &to)? } else { fs::copy(from, to).map(drop)? }
    }
    Ok(())
}

/// Runs a unit with Valkey's test program.
fn run(path: &Path, unit: &str, host: &str, port: u16) -> Result<UnitOutcome, String> {
    let mut tclsh = Command::new("tclsh");
    tclsh.arg("tests/test_helper.tcl").args(["--host", host, "--port", &port.to_string()]).args(FLAGS);
    tclsh.args(["--single", unit]).current_dir(path).env("TERM", "dumb"); // without colours
    let output = tclsh.output().map_err(|error| format!("`tclsh` can't be run: {error}: install Tcl 8.5 or later"))?;
    let said = String::from_utf8_lossy(&output.stdout);
    let outcome = UnitOutcome::read(&said);
    if outcome.passed.is_empty() && outcome.failed.is_empty() {
        let errors = String::from_utf8_lossy(&output.stderr);
        return Err(format!("{unit} has run no test: {said}{errors}"));
    }
    Ok(outcome)
}

/// Prints unexpected results, and returns their number.
fn report(unit: &str, outcome: &UnitOutcome, expected: &ExpectedFailures) -> usize {
    let mut surprises = 0;
    let mut tell = |what: &str, test: &str, more: &str| {
        println!("{what}: {test}{more}");
        surprises += 1;
    };
    for (test, words) in &outcome.failed {
        if expected.reason(unit, test).is_none() {
            tell("FAILS", test, &format!("\n{words}"));
        }
    }
    for test in outcome.passed.iter().filter(|test| expected.reason(unit, test).is_some()) {
        tell("passes, though it is listed as one that can't", test, "");
    }
    if let Some(end) = &outcome.broken_off {
        tell("BROKEN OFF", unit, &format!("\n{end}"));
    }
    surprises
}
