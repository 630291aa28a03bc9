//! The npm package.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};

use crate::{package, setup, target_dir, workspace};

/// The oldest version of Node.js that the package supports, according to its README.
const OLDEST_NODE: (u32, u32) = (20, 15);

/// The versions whose programs and data are in `tests/released`.
const RELEASES: [&str; 2] = ["0.2.0", "0.2.1"];

/// Packs the package, and optionally tests it or measures its speed.
pub(crate) fn js(test: bool, speed: bool) -> Result<()> {
    let packed = pack(&target_dir()?)?;
    println!("{}", packed.display());
    if test || speed {
        install(&packed)?;
    }
    if test {
        try_as_user()?;
    }
    if speed { compare_with_native() } else { Ok(()) }
}

/// Tests the package, if a supported version of Node.js is installed.
pub(crate) fn test_if_possible() -> Result<()> {
    if_possible(|| js(true, false))
}

/// Installs the package where its tests run, if a supported version of Node.js is installed.
pub(crate) fn install_if_possible() -> Result<()> {
    if_possible(|| install(&pack(&target_dir()?)?))
}

fn if_possible(task: impl FnOnce() -> Result<()>) -> Result<()> {
    match find_node() {
        Ok(()) => task(),
        Err(reason) => {
            println!("skipped: tests in JavaScript. {reason}");
            Ok(())
        }
    }
}

/// Builds the package, and packs it in a folder. Returns the path of the file.
pub(crate) fn pack(folder: &Path) -> Result<PathBuf> {
    find_node()?;
    package::component()?;
    let (js, built) = (install_dependencies()?, target_dir()?);
    let components = package::COMPONENTS.map(|name| built.join(name));
    crate::run(Command::new("node").arg("build.mjs").args(components).current_dir(&js))?;
    npm(&js, &["exec", "--", "tsc"])?;
    let mut pack = Command::new("npm");
    let output = pack.args(["pack", "--silent", "--pack-destination"]).arg(folder).current_dir(&js).output();
    let output = output.context("npm can't be run")?;
    ensure!(output.status.success(), "npm packs nothing: {}", String::from_utf8_lossy(&output.stderr));
    Ok(folder.join(String::from_utf8(output.stdout)?.trim()))
}

/// Installs the package's development dependencies, unless they are up to date. Returns the
/// package's folder.
pub(crate) fn install_dependencies() -> Result<PathBuf> {
    let js = workspace().join("js");
    let modified = |file: &str| std::fs::metadata(js.join(file)).and_then(|file| file.modified()).ok();
    // npm writes the second file at the end of an installation.
    if modified("package-lock.json") > modified("node_modules/.package-lock.json") {
        npm(&js, &["ci", "--no-audit", "--no-fund", "--silent"])?;
    }
    Ok(js)
}

/// Whether a program is installed.
pub(crate) fn is_here(program: impl AsRef<OsStr>) -> bool {
    Command::new(program).arg("--version").output().is_ok()
}

/// Fails with instructions if Node.js is missing or too old.
pub(crate) fn find_node() -> Result<()> {
    let (major, minor) = OLDEST_NODE;
    let found = Command::new("node").arg("--version").output();
    let found = found.map_or("none".to_owned(), |output| String::from_utf8_lossy(&output.stdout).trim().to_owned());
    if version(&found).is_none_or(|version| version < OLDEST_NODE) || !is_here("npm") {
        bail!(
            "The npm package needs Node.js {major}.{minor} or later with npm, and here is {found}: see https://nodejs.org"
        );
    }
    Ok(())
}

/// Parses the major and minor version: (20, 15) for `v20.15.1`.
fn version(output: &str) -> Option<(u32, u32)> {
    let mut numbers = output.strip_prefix('v')?.split('.').map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

/// Installs the package in a new project that contains the tests.
fn install(packed: &Path) -> Result<()> {
    let (workspace, project) = (workspace(), project()?);
    let _ = std::fs::remove_dir_all(&project);
    package::copy_dir(&workspace.join("js/test"), &project)?;
    package::copy_dir(&workspace.join("examples"), &project.join("examples"))?;
    for version in RELEASES {
        let released = workspace.join("tests/released").join(version).join("npm");
        let copy = project.join("released").join(version);
        package::copy_dir(&released, &copy)?;
        package::copy_dir(&released.join("data"), &copy.join("data"))?; // copy_dir leaves out folders of this name
    }
    let packed = packed.to_str().context("a path is text")?;
    npm(&project, &["install", "--no-audit", "--no-fund", "--silent", packed])
}

fn project() -> Result<PathBuf> {
    Ok(target_dir()?.join("js"))
}

fn try_as_user() -> Result<()> {
    setup::chromium();
    let mut tests = Command::new("node");
    tests.args(["--test", "--test-reporter=spec", "--test-concurrency=2"]).current_dir(project()?);
    // Tests of mixed clusters need the native program, which `cargo xtask test` has built before.
    let program = crate::quick_build::path_of("ukehi")?;
    if program.is_file() {
        tests.env("UKEHI", program);
    }
    crate::run(&mut tests)
}

/// Compares clusters of three nodes in memory with native ones, in alternating runs.
fn compare_with_native() -> Result<()> {
    let example = ["--release", "--package", "amaters-cluster", "--example", "in_memory"];
    crate::run(crate::cargo("build").args(example))?;
    let native = target_dir()?.join("release/examples/in_memory");
    for clients in ["64", "1024"] {
        let mut ratios = Vec::new();
        for _ in 0..9 {
            let theirs = writes(Command::new(&native).arg(clients))?;
            let ours = writes(Command::new("node").args(["speed.mjs", clients]).current_dir(project()?))?;
            println!("{clients} clients: {ours} writes a second in Node.js, {theirs} natively");
            ratios.push(ours / theirs);
        }
        ratios.sort_by(f64::total_cmp);
        let (least, median, most) = (ratios[0], ratios[ratios.len() / 2], ratios[ratios.len() - 1]);
        println!("{clients} clients: {median:.2} times, from {least:.2} to {most:.2}");
    }
    Ok(())
}

/// Runs a benchmark, which prints a number.
fn writes(measurement: &mut Command) -> Result<f64> {
    let output = measurement.output().context("a measurement can't be run")?;
    String::from_utf8(output.stdout)?.trim().parse().context("a measurement gives a number")
}

fn npm(folder: &Path, args: &[&str]) -> Result<()> {
    crate::run(Command::new("npm").args(args).current_dir(folder))
}

#[cfg(test)]
mod tests {
    use super::version;

    #[test]
    fn versions_of_node_are_compared_as_numbers() {
        assert!(version("v20.15.1") > version("v20.9.0"));
        assert_eq!(version("none"), None);
    }
}
