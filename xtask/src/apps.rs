//! `cargo xtask apps`: builds the components of examples/apps in target/apps.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

use anyhow::{Context as _, Result, bail, ensure};

use crate::guest::{HOW_TO_SET_UP, Toolchain};
use crate::{js, package, python, target_dir, workspace};

/// Builds the components that are out of date. One whose tools can't be installed is skipped.
pub(crate) fn build() -> Result<()> {
    rust("counter")?;
    shop(&file_of("shop")?)?;
    links(&file_of("links")?)
}

/// The path of a component. Its folder exists.
fn file_of(name: &str) -> Result<PathBuf> {
    let folder = target_dir()?.join("apps");
    fs::create_dir_all(&folder).with_context(|| format!("{} can't be made", folder.display()))?;
    Ok(folder.join(name).with_extension("wasm"))
}

/// Builds a package, and returns the path of its component.
///
/// It uses the target of the node's own component, which is installed already. Users' own builds for
/// `wasm32-wasip2` also import the interfaces that its standard library needs.
pub(crate) fn rust(package: &str) -> Result<PathBuf> {
    let toolchain = Toolchain::find().context(HOW_TO_SET_UP)?;
    let module = toolchain.compile_app(&workspace(), &target_dir()?.join("guest"), package);
    let module = module.map_err(anyhow::Error::msg)?;
    let component = file_of(package)?;
    if modified(&component) <= modified(&module) {
        package::encode(&module, &component)?;
    }
    Ok(component)
}

fn shop(component: &Path) -> Result<()> {
    let folder = examples().join("shop");
    if is_current(component, &folder)? {
        return Ok(());
    }
    if let Err(reason) = js::find_node().and_then(|()| install_npm(&folder)) {
        return skip(component, &reason);
    }
    // The last `--out` counts.
    run(Command::new("npm").args(["run", "--silent", "build", "--", "--out"]).arg(component).current_dir(folder))?;
    print_size(component)
}

fn install_npm(folder: &Path) -> Result<()> {
    // npm writes the second file at the end of an installation.
    if modified(&folder.join("package-lock.json")) < modified(&folder.join("node_modules/.package-lock.json")) {
        return Ok(());
    }
    run(Command::new("npm").args(["ci", "--no-audit", "--no-fund", "--fetch-retries=1"]).current_dir(folder))
}

fn links(component: &Path) -> Result<()> {
    if is_current(component, &examples().join("links"))? {
        return Ok(());
    }
    match componentize_py() {
        Ok(mut tool) => run(tool.args(["componentize", "links", "--output"]).arg(component))?,
        Err(reason) => return skip(component, &reason),
    }
    print_size(component)
}

/// Installs componentize-py. Returns its command for the world of the examples.
pub(crate) fn componentize_py() -> Result<Command> {
    let folder = examples().join("links");
    let Some(environment) = python::environment("componentize-py")? else { bail!("it needs Python") };
    let mut pip = Command::new(environment.join("bin/python"));
    pip.args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--retries=1", "-r"]);
    run(pip.arg(folder.join("requirements.txt")))?;
    let mut tool = Command::new(environment.join("bin/componentize-py"));
    tool.args(["--wit-path", "../wit", "--world", "app"]).current_dir(folder).env("VIRTUAL_ENV", environment);
    Ok(tool)
}

pub(crate) fn examples() -> PathBuf {
    workspace().join("examples/apps")
}

/// Whether a component is newer than the files in its folder, and than the WIT files.
fn is_current(component: &Path, folder: &Path) -> Result<bool> {
    let built = modified(component);
    for folder in [folder.to_owned(), examples().join("wit"), examples().join("wit/deps")] {
        for entry in fs::read_dir(&folder).with_context(|| format!("{} can't be read", folder.display()))? {
            let file = entry?.path();
            if file.is_file() && modified(&file) >= built {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

/// `None`, which is less than any time, if the file is missing.
fn modified(file: &Path) -> Option<SystemTime> {
    fs::metadata(file).and_then(|file| file.modified()).ok()
}

/// Removes the component too, so that no test runs one that is out of date.
fn skip(component: &Path, reason: &anyhow::Error) -> Result<()> {
    let name = component.file_name().unwrap_or_default().display();
    let reason = format!("{reason:#}");
    println!("skipped: the example {name}: {}", reason.split_whitespace().collect::<Vec<_>>().join(" "));
    if component.exists() {
        fs::remove_file(component)?;
    }
    Ok(())
}

fn print_size(component: &Path) -> Result<()> {
    println!("{}: {} bytes", component.display(), fs::metadata(component)?.len());
    Ok(())
}

/// Runs a command, whose output matters only if it fails.
fn run(command: &mut Command) -> Result<()> {
    let program = command.get_program().display().to_string();
    let output = command.output().with_context(|| format!("{program} can't be run"))?;
    ensure!(output.status.success(), "{program} has failed: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(())
}
