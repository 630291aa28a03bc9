//! `cargo xtask setup`: installs a toolchain that can build the component.

use std::env;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Result, bail};

use crate::guest::{HOW_TO_SET_UP, TARGET, Toolchain};

/// The compiler, the sources of its standard library, and a linker for WebAssembly.
const DEBIAN_PACKAGES: [&str; 4] = ["rustc-web", "rust-web-src", "cargo-web", "lld-22"];

/// As [`toolchain`], unless the environment says that the node's component is not to be built.
pub(crate) fn setup() -> Result<()> {
    let given = ["UKEHI_COMPONENT", "UKEHI_SKIP_COMPONENT"].iter().any(|variable| env::var_os(variable).is_some());
    if given { Ok(()) } else { toolchain() }
}

/// Returns once a toolchain can build components. Never prompts. Prints each command that it runs.
pub(crate) fn toolchain() -> Result<()> {
    if Toolchain::find().is_some() {
        return Ok(());
    }
    for install in [with_rustup, with_apt] {
        match install() {
            Ok(()) if Toolchain::find().is_some() => return Ok(()),
            Ok(()) => eprintln!("setup: installed, but the toolchain still can't build for {TARGET}"),
            Err(InstallError::NotHere) => {}
            Err(InstallError::Failed(reason)) => eprintln!("setup: failed: {reason}"),
        }
    }
    bail!(HOW_TO_SET_UP)
}

/// Why an installation failed.
enum InstallError {
    /// The package manager is missing, or this user may not use it.
    NotHere,
    Failed(String),
}

fn with_rustup() -> Result<(), InstallError> {
    if !succeeds(Command::new("rustup").arg("--version")) {
        return Err(InstallError::NotHere);
    }
    let mut rustup = Command::new("rustup");
    // Fail fast without a network, and try the next method.
    rustup.args(["target", "add", TARGET]).env("RUSTUP_MAX_RETRIES", "0");
    announced(&mut rustup)
}

/// Installs Chromium, if a package manager has it. Tests that need a browser are skipped without
/// it.
pub(crate) fn chromium() {
    if !crate::js::is_here("chromium")
        && let Err(InstallError::Failed(reason)) = apt_install(&["chromium"])
    {
        eprintln!("setup: failed: {reason}");
    }
}

fn with_apt() -> Result<(), InstallError> {
    apt_install(&DEBIAN_PACKAGES)
}

fn apt_install(packages: &[&str]) -> Result<(), InstallError> {
    if !Path::new("/etc/debian_version").exists() || !succeeds(Command::new("apt-get").arg("--version")) {
        return Err(InstallError::NotHere);
    }
    let is_root = Command::new("id").arg("-u").output().is_ok_and(|output| output.stdout.trim_ascii() == b"0");
    if !is_root && !succeeds(Command::new("sudo").args(["-n", "true"])) {
        return Err(InstallError::NotHere);
    }
    let apt_get = || {
        let mut command = Command::new(if is_root { "env" } else { "sudo" });
        command.args(if is_root { &[][..] } else { &["-n", "env"] });
        command.args(["DEBIAN_FRONTEND=noninteractive", "apt-get"]);
        command
    };
    announced(apt_get().arg("update"))?;
    announced(apt_get().args(["install", "-y", "--no-install-recommends"]).args(packages))
}

fn succeeds(command: &mut Command) -> bool {
    command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status()
        .is_ok_and(|status| status.success())
}

/// Prints a command, and runs it. Shows its output only if it fails.
fn announced(command: &mut Command) -> Result<(), InstallError> {
    let words = [command.get_program()].into_iter().chain(command.get_args());
    eprintln!("setup: {}", words.map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" "));
    let output = command
        .stdin(Stdio::null())
        .env_remove("RUST_BACKTRACE")
        .output()
        .map_err(|error| InstallError::Failed(error.to_string()))?;
    if output.status.success() {
        return Ok(());
    }
    let errors = String::from_utf8_lossy(&output.stderr);
    Err(InstallError::Failed(format!("{}; {}", reason(&errors), output.status)))
}

/// The most useful line of an error output: the first error, or the last line.
fn reason(output: &str) -> &str {
    let mut lines = output.lines().map(str::trim).filter(|line| !line.is_empty());
    let error = lines.clone().find(|line| line.starts_with("error") || line.starts_with("E:"));
    error.or_else(|| lines.next_back()).unwrap_or("no output")
}

#[cfg(test)]
mod tests {
    use super::reason;

    #[test]
    fn the_first_error_is_the_reason() {
        assert_eq!(reason("info: downloading\nerror: no network\n\nCaused by:\n  much\n"), "error: no network");
        assert_eq!(reason("Reading lists\nE: Unable to locate package x\n"), "E: Unable to locate package x");
        assert_eq!(reason("a\n b \n\n"), "b");
        assert_eq!(reason(""), "no output");
    }
}
