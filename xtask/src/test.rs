//! `cargo xtask test`: builds and runs all tests, and prints the time of each step.

use std::collections::VecDeque;
use std::ffi::OsString;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};

use crate::background::beside;
use crate::conformance::Part;
use crate::steps::StepTimes;
use crate::{
    Failed, apps, cargo, conformance, container, git_dependency, js, package, python, run, setup, target_dir, workspace,
};

/// Packages that are built together, so that they share their dependencies.
const PRODUCTS: [&str; 12] = [
    "amaters-cluster-core",
    "amaters-cluster",
    "ukehi-kv",
    "ukehi",
    "ukehi-apps",
    "ukehi-keyvalue",
    "ukehi-witness",
    "ukehi-play",
    "xtask",
    "released-api",
    "amaters-cluster-host-tests",
    "amaters-cluster-cost-tests",
];

/// The tests of the core. They build the core with deliberate bugs, which the program must not
/// include.
const CORE: [&str; 1] = ["amaters-cluster-tests"];

/// Tests that measure times or use the whole machine. They run one by one. So do the programs of
/// released versions, which can't be changed, and expect no election.
const ALONE: [&str; 4] = ["restarts", "heavy_clients", "namespaces", "api"];

/// Tests that take longest. They start first, so that none of them is left to run alone.
const LONGEST: [&str; 4] = ["app_examples", "amaters_cluster", "deploy", "witness"];

/// The number of tests that run in parallel. Most of them wait for timers, disks and other
/// processes.
const AT_ONCE: usize = 4;

/// Runs all tests, or those that `args` select. The arguments are those of `cargo test`.
pub(crate) fn test(args: &[OsString]) -> Result<()> {
    if args.is_empty() {
        return test_all();
    }
    package::earlier_component()?;
    apps::build()?;
    run(cargo_test(&PRODUCTS).args(args))?;
    run(cargo_test(&CORE).args(args))
}

/// Most tests wait for timers, disks and other processes. Meanwhile, the processors compile other
/// tests, and run those that only compute.
fn test_all() -> Result<()> {
    let mut steps = StepTimes::default();
    // A component is compiled on one processor, so these must not be the last to end.
    let build_guests = |steps: &mut StepTimes| {
        steps.check("build the components", build_components);
        steps.check("build the examples of apps", apps::build);
    };
    beside(&mut steps, build_guests, |steps| steps.check("build the programs", build_programs));
    steps.require_success()?;
    let (mut products, mut core) = (Vec::new(), Vec::new());
    beside(&mut steps, test_packages, |steps| {
        steps.check("build the tests of the products", || build_tests(&PRODUCTS).map(|built| products = built));
        steps.check("build the tests of the core", || build_tests(&CORE).map(|built| core = built));
    });
    let (alone, mut together) = products.into_iter().partition::<Vec<_>, _>(|test| ALONE.contains(&test.name.as_str()));
    together.extend(released_data()?);
    together.sort_by_key(|test| !LONGEST.contains(&test.name.as_str()));
    let test_products = |steps: &mut StepTimes| {
        steps.check("run the tests of the products", || run_tests(together, AT_ONCE));
    };
    beside(&mut steps, test_products, |steps| {
        steps.check("run the tests of the core", || run_tests(core, 2));
        steps.check("use the library from a git URL", git_dependency::test_if_possible);
        steps.check("run the examples in the documentation", || run(cargo_test(&PRODUCTS).arg("--doc")));
    });
    steps.check("run tests that measure, one by one", || run_tests(alone, 1));
    steps.check("run the conformance cases that measure", || conformance::test_hosts(Part::Measuring));
    steps.finish("all tests passed")
}

fn build_components() -> Result<()> {
    package::component()?;
    package::earlier_component()
}

/// Builds the programs and examples that tests start.
fn build_programs() -> Result<()> {
    run(cargo_with("build", &PRODUCTS).args(["--bins", "--examples"]))
}

/// Tests the packages for Node.js, Python and Debian, which need no test programs of cargo.
fn test_packages(steps: &mut StepTimes) {
    steps.check("test the npm package", js::test_if_possible);
    steps.check("test the Python package", python::test_if_possible);
    steps.check("run the conformance suite with all hosts", || conformance::test_hosts(Part::Parallel));
    steps.check("install the Debian package in containers", container::test_if_possible);
    setup::chromium(); // for the node's page
}

/// Builds the program, and tests its Debian package in containers.
pub(crate) fn test_package() -> Result<()> {
    build_components()?;
    build_programs()?;
    container::test()
}

fn cargo_test(packages: &[&str]) -> Command {
    cargo_with("test", packages)
}

fn cargo_with(command: &str, packages: &[&str]) -> Command {
    let mut cargo = cargo(command);
    cargo.arg("--release").args(packages.iter().flat_map(|package| ["--package", package]));
    cargo
}

/// Builds an example together with the same packages as the tests, so that its dependencies are built once.
pub(crate) fn build_example(name: &str) -> Result<()> {
    run(cargo_with("build", &PRODUCTS).args(["--example", name]))
}

/// A test program.
pub(crate) struct TestProgram {
    pub(crate) name: String,
    pub(crate) command: Command,
}

/// Builds the test programs of some packages.
fn build_tests(packages: &[&str]) -> Result<Vec<TestProgram>> {
    let mut build = cargo_test(packages);
    build.args(["--no-run", "--message-format", "json-render-diagnostics"]).stdout(Stdio::piped());
    let mut building = build.spawn().context("cargo can't be run")?;
    let output = building.stdout.take().context("cargo's output is piped")?;
    let mut tests = Vec::new();
    for line in BufReader::new(output).lines() {
        tests.extend(test_of(&line.context("cargo's output can't be read")?)?);
    }
    Failed::check(building.wait().context("cargo can't be waited for")?)?;
    ensure!(!tests.is_empty(), "cargo names no test programs: does `cargo test --message-format json` work?");
    Ok(tests)
}

/// Parses a line of cargo's output. Returns the test program, if the line reports one.
fn test_of(line: &str) -> Result<Option<TestProgram>> {
    let message: serde_json::Value = serde_json::from_str(line).context("cargo's output is no JSON")?;
    let text = |pointer: &str| message.pointer(pointer).and_then(serde_json::Value::as_str);
    if text("/reason") != Some("compiler-artifact") || message.pointer("/profile/test") != Some(&true.into()) {
        return Ok(None);
    }
    let (Some(program), Some(name), Some(manifest)) =
        (text("/executable"), text("/target/name"), text("/manifest_path"))
    else {
        return Ok(None);
    };
    let mut command = Command::new(program);
    // cargo runs tests in the folder of their package.
    command.current_dir(Path::new(manifest).parent().context("a manifest is in a folder")?);
    if name == "api" {
        command.env("UKEHI", target_dir()?.join("release/ukehi"));
    }
    Ok(Some(TestProgram { name: name.to_owned(), command }))
}

/// The check of data from released versions, if Python is installed.
fn released_data() -> Result<Option<TestProgram>> {
    if !js::is_here("python3") {
        println!("skipped: data of released versions. It needs Python 3.9 or later");
        return Ok(None);
    }
    let mut command = Command::new("python3");
    command.args(["-B", "check.py"]).env("UKEHI", target_dir()?.join("release/ukehi"));
    command.current_dir(workspace().join("tests/released/data"));
    Ok(Some(TestProgram { name: "data of released versions".to_owned(), command }))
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
    fn cargo_names_test_programs_among_other_things() {
        let artifact = r#"{"reason":"compiler-artifact","manifest_path":"/p/Cargo.toml","target":{"name":"storage"},
            "profile":{"test":true},"executable":"/p/target/storage-1"}"#;
        let test = test_of(artifact).expect("it is valid").expect("it is a test");
        assert_eq!((test.name.as_str(), test.command.get_program()), ("storage", "/p/target/storage-1".as_ref()));
        assert_eq!(test.command.get_current_dir(), Some(Path::new("/p")));
        for other in [artifact.replace("true", "false"), artifact.replace("compiler-artifact", "build-finished")] {
            assert!(test_of(&other).expect("it is valid").is_none());
        }
    }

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
