//! Developer commands: `cargo xtask`.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, ExitStatus};
use std::{env, fmt};

use anyhow::{Context, Result, ensure};
use clap::Parser;

mod apps;
mod background;
mod conformance;
mod container;
mod dist;
mod fuzz;
mod git_dependency;
#[path = "../../host/build/guest.rs"]
mod guest;
mod js;
mod lint;
mod package;
mod parallel;
mod play;
mod python;
mod quick_build;
mod server;
mod setup;
mod steps;
mod test;

/// Set-up and developer commands of Ukehi.
#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask")]
enum Task {
    /// Installs a toolchain for the component, if none is found
    Setup,
    /// Builds the components in the target folder: the node as ukehi-raft.wasm, the key-value map as
    /// ukehi-kv.wasm
    Component,
    /// Makes a component of a module
    #[command(hide = true)]
    Encode { module: PathBuf, component: PathBuf },
    /// Builds the examples of apps in target/apps: counter.wasm, shop.wasm, which needs Node.js, and
    /// links.wasm, which needs Python
    Apps,
    /// Packages the crates in target/package, including the component
    Package {
        /// Also runs a program that uses the library from this checkout's git URL
        #[arg(long)]
        test: bool,
    },
    /// Packs the npm package `ukehi` in the target folder, including the component. Needs Node.js
    Js {
        /// Also installs the package in a new project, and runs its tests
        #[arg(long)]
        test: bool,
        /// Also compares the speed of nodes in memory with native ones
        #[arg(long)]
        speed: bool,
    },
    /// Packs the Python package `ukehi` as a wheel in the target folder, including the component. Needs
    /// Python
    Python {
        /// Also installs the wheel in an empty environment, and runs the tests there
        #[arg(long)]
        test: bool,
    },
    /// Writes the files of a release, except the crates, to target/packages: the program as an
    /// archive and as a Debian package, the component, its WIT interfaces, the npm and Python
    /// packages, and checksums. Needs Node.js and Python
    Dist {
        /// Only the archive and the Debian package of the program. Needs neither
        #[arg(long)]
        server: bool,
        /// The cargo profile of the program. `release` builds several minutes faster
        #[arg(long, default_value = "dist")]
        profile: String,
    },
    /// Builds the page that visualises consensus in target/play.html, a single file
    Play {
        /// Also tests the page in Chromium, and takes a screenshot: target/play.png
        #[arg(long)]
        check: bool,
    },
    /// Starts a cluster of three nodes, kills its leader, and counts lost writes. Arguments are
    /// passed to `ukehi demo`
    Demo(PassedOn),
    /// Checks formatting, lints, types, spelling and dependencies. Installs the tools
    Lint {
        /// The checks to run [default: all]
        #[arg(value_enum)]
        checks: Vec<lint::Check>,
        /// Fixes what the tools can fix
        #[arg(long)]
        fix: bool,
    },
    /// Installs the Debian package in containers, and runs the commands of the operators' pages
    /// there. Needs root, systemd-nspawn and mmdebstrap
    Container,
    /// Runs the tests that need only Rust, or all tests
    Test(test::TestOptions),
    /// Counts the instructions and allocations of a write, and compares them with their bounds. Needs
    /// valgrind
    Cost,
    /// Simulates clusters, one for each seed. Arguments are passed to the simulator: `--seeds N
    /// --from S`, and others that `--help` lists
    Sim(PassedOn),
    /// Checks all states of a small cluster. Arguments are its bounds: `--nodes N --terms T
    /// --entries E --crashes C`, and others that `--help` lists
    Model(PassedOn),
    /// Fuzzes the node or the parsers of its files, and stores new inputs in fuzz/corpus. Needs
    /// cargo-fuzz
    Fuzz {
        /// The target to fuzz.
        #[arg(long, value_enum, default_value = "envelopes")]
        target: fuzz::Target,
        /// The duration in minutes.
        #[arg(long, default_value_t = 10)]
        minutes: u32,
    },
    /// Checks that a host of the component keeps the promises of docs/write-a-host.md. Arguments are
    /// passed to the suite: see `--help`. Without any, checks all hosts of this repository
    Conformance(PassedOn),
    /// Runs real nodes under load, kills, suspends and damages them, and counts lost writes.
    /// Arguments: `--minutes M --seed S`, or `--minutes M --overwrite` to check that disks don't
    /// fill up
    Soak(PassedOn),
    /// Runs Valkey's test suite on a cluster, and lists the tests that pass. The argument is the
    /// path of Valkey's source code. Needs Tcl
    Compat(PassedOn),
    /// Compares the speed with other systems on this machine. Arguments are passed to the benchmark:
    /// see `--help`. With `--sealing` first, measures the encryption of log entries; with `--apps`, apps
    Bench(PassedOn),
}

/// Arguments for another program.
#[derive(clap::Args)]
#[command(disable_help_flag = true)]
struct PassedOn {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    args: Vec<OsString>,
}

fn main() -> ExitCode {
    match run_task(Task::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => error.downcast::<Failed>().map_or_else(
            |error| {
                eprintln!("error: {error:#}");
                ExitCode::FAILURE
            },
            |Failed(code)| ExitCode::from(code),
        ),
    }
}

fn run_task(task: Task) -> Result<()> {
    match task {
        // These compile the core natively, and need no WebAssembly toolchain.
        Task::Sim(_) | Task::Model(_) | Task::Fuzz { .. } => {}
        // These build the components of the tests, also if that of the node is given.
        Task::Test(_) | Task::Bench(_) | Task::Soak(_) | Task::Compat(_) => setup::toolchain()?,
        _ => setup::setup()?,
    }
    match task {
        Task::Setup => Ok(()),
        Task::Component => package::component(),
        Task::Encode { module, component } => package::encode(&module, &component),
        Task::Apps => apps::build(),
        Task::Package { test } => {
            package::package()?;
            if test { git_dependency::test() } else { Ok(()) }
        }
        Task::Js { test, speed } => js::js(test, speed),
        Task::Python { test } => python::python(test),
        Task::Dist { server, profile } => dist::dist(server, &profile),
        Task::Play { check } => play::play(check),
        Task::Demo(PassedOn { args }) => run(Command::new(quick_build::for_demo()?).arg("demo").args(args)),
        Task::Lint { checks, fix } => lint::lint(&checks, fix),
        Task::Container => quick_build::programs().and_then(|()| container::test()),
        Task::Test(options) => test::test(&options),
        Task::Cost => test::cost(),
        Task::Sim(PassedOn { args }) => run_search("sim", &args),
        Task::Model(PassedOn { args }) => run_search("model", &args),
        Task::Fuzz { target, minutes } => fuzz::fuzz(target, minutes),
        Task::Conformance(PassedOn { args }) => conformance::conformance(&args),
        Task::Soak(PassedOn { args }) => run_benchmark("soak", &args),
        Task::Compat(PassedOn { args }) => run_benchmark("compat", &args),
        Task::Bench(PassedOn { args }) => match args.split_first() {
            Some((first, rest)) if first == "--sealing" => bench_sealing(rest),
            Some((first, rest)) if first == "--apps" => run_benchmark("bench_apps", rest),
            _ => run_benchmark("compare", &args),
        },
    }
}

/// Compiles the benchmark for WebAssembly in the same way as the component.
fn bench_sealing(args: &[OsString]) -> Result<()> {
    let toolchain = guest::Toolchain::find().context(guest::HOW_TO_SET_UP)?;
    let guest = toolchain
        .compile_example(&workspace(), &target_dir()?.join("guest"), "sealing_speed")
        .map_err(anyhow::Error::msg)?;
    run(Command::new(build_benchmark("sealing")?).arg("--guest").arg(guest).args(args))
}

fn run_benchmark(program: &str, args: &[OsString]) -> Result<()> {
    run(Command::new(build_benchmark(program)?).args(args))
}

/// Builds a program of `tests/bench`, and returns its path. It is built together with `ukehi`, so that
/// their dependencies are built once.
fn build_benchmark(program: &str) -> Result<PathBuf> {
    let mut build = cargo("build");
    build.args(["--release", "--package", "ukehi", "--package", "ukehi-bench", "--features", "ukehi-bench/compare"]);
    run(build.args(["--bin", "ukehi", "--bin", program]))?;
    Ok(target_dir()?.join("release").join(program))
}

/// Runs a program of `tests/sim`. Long searches are worth an optimised build.
fn run_search(program: &str, args: &[OsString]) -> Result<()> {
    run(cargo("run").args(["--release", "--package", "ukehi-sim", "--bin", program, "--"]).args(args))
}

/// Cargo for this workspace. It runs in the current folder, so that relative paths in arguments
/// work.
fn cargo(command: &str) -> Command {
    cargo_in(&workspace(), command)
}

/// Cargo for another workspace.
fn cargo_in(workspace: &Path, command: &str) -> Command {
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.arg(command).arg("--manifest-path").arg(workspace.join("Cargo.toml"));
    cargo
}

/// The target folder, as cargo itself names it.
fn target_dir() -> Result<PathBuf> {
    let output = cargo("metadata").args(["--no-deps", "--format-version=1"]).output().context("cargo can't be run")?;
    ensure!(output.status.success(), "`cargo metadata` failed: {}", String::from_utf8_lossy(&output.stderr));
    let metadata: serde_json::Value = serde_json::from_slice(&output.stdout)?;
    Ok(metadata["target_directory"].as_str().context("`cargo metadata` names no target folder")?.into())
}

fn workspace() -> PathBuf {
    let xtask = env::var_os("CARGO_MANIFEST_DIR").unwrap_or_else(|| env!("CARGO_MANIFEST_DIR").into());
    Path::new(&xtask).parent().expect("xtask is a folder of the workspace").to_owned()
}

/// Runs a command in the foreground.
fn run(command: &mut Command) -> Result<()> {
    let status = command.status().with_context(|| format!("{} can't be run", command.get_program().display()))?;
    Failed::check(status)
}

/// The exit code of a command that has printed its error. xtask ends with the same code.
#[derive(Debug)]
struct Failed(u8);

impl Failed {
    fn check(status: ExitStatus) -> Result<()> {
        ensure!(status.success(), Self(status.code().and_then(|code| code.try_into().ok()).unwrap_or(1)));
        Ok(())
    }
}

impl fmt::Display for Failed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a command has failed with exit code {}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_sound() {
        <Task as clap::CommandFactory>::command().debug_assert();
        let Task::Demo(demo) = Task::parse_from(["xtask", "demo", "--hold", "--nodes", "5"]) else { panic!("demo") };
        assert_eq!(demo.args, ["--hold", "--nodes", "5"]);
    }
}
