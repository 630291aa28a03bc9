//! `cargo xtask test`: builds and runs the tests, and prints the time of each step.

use std::ffi::OsString;
use std::process::Command;

use anyhow::Result;

use crate::background::beside;
use crate::parallel::{TestProgram, run_tests};
use crate::quick_build::{self, CORE_TESTS, PRODUCTS};
use crate::steps::StepTimes;
use crate::{apps, cargo, conformance, container, git_dependency, js, package, python, run, setup, workspace};

/// Options of `cargo xtask test`.
#[derive(clap::Args)]
#[command(override_usage = "cargo xtask test [ARGS]...\n       cargo xtask test --all [--skip-rust]")]
pub(crate) struct TestOptions {
    /// Adds the tests that need more than Rust: the npm and Python packages, the conformance suite,
    /// apps of other toolchains, containers, a browser, the git URL, released data, counts of
    /// instructions, and long unit tests. Installs what it can, and names what it skips
    #[arg(long, conflicts_with = "args")]
    all: bool,
    /// With --all: leaves out the tests that run without --all
    #[arg(long, requires = "all")]
    skip_rust: bool,
    /// Arguments for `cargo test`: a part of a test's name, or a selection such as `--test system`
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    args: Vec<OsString>,
}

/// System tests mostly wait for timers, disks and other processes, so more of them run at once than
/// a small machine has processors.
const SYSTEM_THREADS: &str = "--test-threads=6";

/// Leaves out the packages whose tests have steps of their own.
pub(crate) const NO_UNIT_TESTS: [&str; 3] =
    ["--exclude=released-api*", "--exclude=ukehi-cost", "--exclude=ukehi-system-tests"];

/// The scripts that check the program against what was released, below `tests/released`.
const RELEASED: [&str; 3] = ["0.2.0/data/check.py", "0.2.1/data/check.py", "0.2.1/data/surface.py"];

pub(crate) fn test(options: &TestOptions) -> Result<()> {
    if !options.args.is_empty() {
        return test_selected(&options.args);
    }
    let mut steps = StepTimes::default();
    steps.check("build the products and their tests", || run(cargo_test(&PRODUCTS)?.arg("--no-run")));
    steps.require_success()?;
    if !options.skip_rust {
        test_rust(&mut steps);
    }
    if options.all {
        test_others(&mut steps)?;
    }
    steps.finish("all tests passed")
}

fn test_selected(args: &[OsString]) -> Result<()> {
    quick_build::programs()?;
    let names_target = |name: &str| args.windows(2).any(|pair| pair[0] == "--test" && pair[1] == name);
    if !names_target("core") {
        run(cargo_test(&PRODUCTS)?.args(args))?;
    }
    if names_target("core") || !args.iter().any(|arg| arg == "--test" || arg == "--doc") {
        run(cargo_test(&CORE_TESTS)?.args(args))?;
    }
    Ok(())
}

/// The tests that need only Rust.
fn test_rust(steps: &mut StepTimes) {
    let test =
        |packages: &[&str], args: &[&str]| run(cargo_test(packages)?.args(["--quiet", "--no-fail-fast"]).args(args));
    steps.check("build the tests of the core", || run(cargo_test(&CORE_TESTS)?.arg("--no-run")));
    steps.check("test the core", || test(&CORE_TESTS, &[]));
    steps.check("run the unit tests", || test(&PRODUCTS, &NO_UNIT_TESTS));
    // One by one, since these programs can't be changed, and some of them expect no election.
    steps.check("run the programs of released versions", || {
        test(&PRODUCTS, &["--test", "api", "--", "--test-threads=1"])
    });
    steps.check("run the system tests", || test(&PRODUCTS, &["--test", "system", "--", SYSTEM_THREADS]));
}

/// Most of these tests wait. Meanwhile, the processors run those that compile or count.
fn test_others(steps: &mut StepTimes) -> Result<()> {
    steps.check("build the components", package::component);
    steps.check("build the examples of apps", apps::build);
    steps.require_success()?;
    setup::chromium();
    let waiting = |steps: &mut StepTimes| {
        steps.check("run the system tests that need more than Rust", || {
            run(cargo_test(&PRODUCTS)?.args(["--quiet", "--test", "system", "--", "--ignored", SYSTEM_THREADS]))
        });
        steps.check("test the npm package", js::test_if_possible);
        steps.check("test the Python package", python::test_if_possible);
        steps.check("run the conformance suite with all hosts", conformance::test_hosts);
        steps.check("open the data of released versions", test_released_data);
        steps.check("install the Debian package in containers", container::test_if_possible);
    };
    beside(steps, waiting, |steps| {
        steps.check("use the library from a git URL", git_dependency::test_if_possible);
        steps.check("count the instructions of a write", cost);
        steps.check("run the long unit tests", || {
            run(cargo_test(&PRODUCTS)?.args(NO_UNIT_TESTS).args(["--quiet", "--tests", "--", "--ignored"]))
        });
    });
    Ok(())
}

/// Runs the tests of `tests/cost`, with the crates that they measure optimised.
pub(crate) fn cost() -> Result<()> {
    let mut test = cargo_test(&PRODUCTS)?;
    test.arg("--config").arg(workspace().join("tests/cost/profile.toml"));
    run(test.args(["--quiet", "--test", "cost", "--", "--ignored"]))
}

fn test_released_data() -> Result<()> {
    if !js::is_here("python3") {
        println!("skipped: data of released versions. It needs Python 3.9 or later");
        return Ok(());
    }
    let program = quick_build::path_of("ukehi")?;
    let check = |script: &str| {
        let mut command = Command::new("python3");
        command.arg("-B").arg(workspace().join("tests/released").join(script)).env("UKEHI", &program);
        TestProgram { name: script.to_owned(), command }
    };
    // One by one, since they take ports without reserving them.
    run_tests(RELEASED.map(check).into(), 1)
}

fn cargo_test(packages: &[&str]) -> Result<Command> {
    let mut test = cargo("test");
    // The profile `test` optimises the core, so all that depends on it would be built again.
    test.args(["--profile", if packages == CORE_TESTS { "test" } else { "dev" }]);
    test.args(packages).env("UKEHI", quick_build::path_of("ukehi")?); // for the programs of released versions
    Ok(test)
}
