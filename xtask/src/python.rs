//! The Python package, and virtual environments for programs from PyPI.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use anyhow::{Context as _, Result, bail};

use crate::parallel::{TestProgram, run_tests};
use crate::{js, package, quick_build, run, target_dir, workspace};

/// The number of test files that run in parallel. Most of them wait for timers and other processes.
const AT_ONCE: usize = 3;

const HOW_TO_INSTALL: &str = "this needs Python 3.9 or later with venv: on Debian, the package python3-venv";

/// Packs the package, and optionally tests it.
pub(crate) fn python(test: bool) -> Result<()> {
    let wheel = pack(&target_dir()?)?;
    println!("{}", wheel.display());
    if test { test_as_user(&wheel) } else { Ok(()) }
}

/// Tests the package, if Python is installed.
pub(crate) fn test_if_possible() -> Result<()> {
    if environment("python")?.is_some() { python(true) } else { Ok(()) }
}

/// Installs the package in an environment in the target folder. Returns its interpreter, or `None`
/// without Python.
pub(crate) fn with_package() -> Result<Option<PathBuf>> {
    let Some(environment) = environment("python")? else { return Ok(None) };
    let wheel = pack(&target_dir()?)?;
    run(pip(&environment, "install").arg(&wheel))?;
    // pip keeps a package of the same version.
    run(pip(&environment, "install").args(["--force-reinstall", "--no-deps"]).arg(wheel))?;
    Ok(Some(environment.join("bin/python")))
}

/// Packs a wheel in a folder. Returns the path of the file.
pub(crate) fn pack(folder: &Path) -> Result<PathBuf> {
    let Some(environment) = environment("python")? else { bail!(HOW_TO_INSTALL) };
    package::component()?;
    let mut pip = pip(&environment, "wheel");
    pip.args(["--no-deps", "--wheel-dir"]).arg(folder).arg(workspace().join("python"));
    run(pip.env("UKEHI_COMPONENT", target_dir()?.join(package::COMPONENTS[0])))?;
    Ok(folder.join(concat!("ukehi-", env!("CARGO_PKG_VERSION"), "-py3-none-any.whl")))
}

/// Installs the wheel in an empty environment outside of the checkout, and runs the tests there.
fn test_as_user(wheel: &Path) -> Result<()> {
    let folder = test_folder();
    let result = test_in(&folder, wheel);
    let removed = fs::remove_dir_all(&folder);
    result?;
    removed.with_context(|| format!("{} can't be removed", folder.display()))
}

fn test_folder() -> PathBuf {
    env::temp_dir().join(format!("ukehi-python-{}", std::process::id()))
}

fn test_in(folder: &Path, wheel: &Path) -> Result<()> {
    let (workspace, target) = (workspace(), target_dir()?);
    let (tests, environment) = (folder.join("tests"), folder.join("venv"));
    package::copy_dir(&workspace.join("python/tests"), &tests)?;
    for file in ["python/README.md", "js/test/wire.txt"] {
        fs::copy(workspace.join(file), tests.join(Path::new(file).file_name().context("it has a name")?))?;
    }
    run(Command::new("python3").args(["-m", "venv"]).arg(&environment))?;
    run(pip(&environment, "install").arg(wheel).arg("-r").arg(tests.join("requirements.txt")))?;

    let native = quick_build::path_of("ukehi")?;
    let program = |file: &str| {
        let mut command = Command::new(environment.join("bin/python"));
        command.args(["-B", "run.py", file]).current_dir(&tests);
        command.env("CHECKOUT", &workspace).env("COMPONENT", target.join(package::COMPONENTS[0]));
        // Tests of mixed clusters need the native program, which `cargo xtask test` has built before.
        if native.is_file() {
            command.env("UKEHI", &native);
        }
        TestProgram { name: format!("Python: {file}"), command }
    };
    let mut files = Vec::new();
    for entry in fs::read_dir(&tests)? {
        let name = entry?.file_name().into_string().unwrap_or_default();
        files.extend(name.strip_suffix(".py").filter(|name| name.starts_with("test_")).map(str::to_owned));
    }
    files.sort_by_key(|name| name != "test_readme"); // the longest one first
    run_tests(files.iter().map(|file| program(file)).collect(), AT_ONCE)
}

/// Creates a virtual environment in the target folder, unless it exists. Without Python, prints a
/// message and returns `None`.
pub(crate) fn environment(name: &str) -> Result<Option<PathBuf>> {
    let environment = target_dir()?.join(name);
    let mut create = Command::new("python3");
    create.args(["-m", "venv"]).arg(&environment);
    let exists = environment.join("bin/pip").is_file();
    if !exists && (!js::is_here("python3") || !create.output()?.status.success()) {
        println!("skipped: {HOW_TO_INSTALL}");
        return Ok(None);
    }
    Ok(Some(environment))
}

/// Installs packages into an environment, unless the same requirements are installed.
pub(crate) fn install(environment: &Path, requirements: &Path) -> Result<()> {
    let wanted = fs::read(requirements).with_context(|| format!("can't read {}", requirements.display()))?;
    let installed = environment.join("requirements.txt");
    if fs::read(&installed).is_ok_and(|installed| installed == wanted) {
        return Ok(());
    }
    run(pip(environment, "install").arg("-r").arg(requirements))?;
    fs::write(&installed, wanted).with_context(|| format!("can't write {}", installed.display()))
}

fn pip(environment: &Path, command: &str) -> Command {
    let mut pip = Command::new(environment.join("bin/python"));
    pip.args(["-m", "pip", command, "--quiet", "--disable-pip-version-check"]);
    pip
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_installation_leaves_no_files_behind() {
        assert!(test_as_user(Path::new("missing.whl")).is_err());
        assert!(!test_folder().exists());
    }
}
