//! `cargo xtask lint`: formats, lints, types, spelling and known vulnerabilities, for all
//! languages.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};
use clap::ValueEnum;

use crate::steps::StepTimes;
use crate::{apps, cargo, js, python, target_dir, workspace};

/// A group of checks that are selected together.
#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Check {
    /// Formats and lints of the crates, and their documentation
    Rust,
    /// Biome and the TypeScript compiler
    Javascript,
    /// Ruff and mypy
    Python,
    /// ShellCheck
    Shell,
    /// typos, on all files
    Spelling,
    /// Licences, sources and known vulnerabilities of dependencies, with cargo-deny and npm
    Dependencies,
}

/// Clippy and rustdoc select the same features, so that dependencies are checked once.
const FEATURES: [&str; 2] = ["--features", "ukehi-bench/compare"];

/// The members of the workspace that are built as components only.
const GUESTS: [&str; 4] = ["app-hello", "app-probe", "counter", "keyvalue-probe"];

const SHELL_SCRIPTS: [&str; 4] =
    [".ci/run", "server/package/debian/postinst", "server/package/debian/postrm", "server/package/debian/prerm"];

/// Folders with an npm lock file.
const NPM_PROJECTS: [&str; 3] = ["js", "play", "examples/apps/shop"];

/// Runs the selected checks, or all if none is selected. A failure does not stop the others.
pub(crate) fn lint(selected: &[Check], fix: bool) -> Result<()> {
    let mut steps = StepTimes::default();
    for check in Check::value_variants() {
        if !selected.is_empty() && !selected.contains(check) {
            continue;
        }
        let (name, run): (_, fn(bool) -> Result<()>) = match check {
            Check::Rust => ("Rust", rust),
            Check::Javascript => ("JavaScript and TypeScript", javascript),
            Check::Python => ("Python", python),
            Check::Shell => ("shell scripts", shell),
            Check::Spelling => ("spelling", spelling),
            Check::Dependencies => ("dependencies", dependencies),
        };
        steps.check(name, || run(fix));
    }
    steps.finish("all checks passed")
}

fn rust(fix: bool) -> Result<()> {
    let deny_warnings = ["--", "-D", "warnings"];
    let guests = |flag| GUESTS.into_iter().flat_map(move |package| [flag, package]);
    all([
        cargo("fmt").arg("--all").args((!fix).then_some("--check")),
        cargo("clippy")
            .args(["--workspace", "--all-targets"])
            .args(guests("--exclude"))
            .args(FEATURES)
            .args(deny_warnings),
        // The component's exports, which no other target compiles natively, the core without the
        // deliberate bugs of its tests, and the other components. Their macros are in the guests' folder.
        cargo("clippy")
            .args(["--profile", "component", "--target-dir"])
            .arg(target_dir()?.join("guest"))
            .args(["--package", "amaters-cluster-core", "--features", "amaters-cluster-core/component"])
            .args(guests("--package"))
            .args(deny_warnings),
        cargo("doc")
            .args(["--workspace", "--no-deps", "--document-private-items"])
            .args(guests("--exclude"))
            .args(FEATURES)
            .env("RUSTDOCFLAGS", "-D warnings"),
    ])
}

fn javascript(fix: bool) -> Result<()> {
    if let Err(reason) = js::find_node() {
        println!("skipped: {reason}");
        return Ok(());
    }
    let package = js::install_dependencies()?;
    let program = |name: &str| Command::new(package.join("node_modules/.bin").join(name));
    let shop = apps::examples().join("shop");
    all([
        program("biome").args(["check", "--error-on-warnings"]).args(fix.then_some("--write")).current_dir(workspace()),
        // Generates the types of the component's interfaces, which tsc needs.
        Command::new("node").arg("build.mjs").current_dir(&package),
        program("tsc").arg("--noEmit").current_dir(&package),
        program("tsc").args(["--project", "play/page"]).current_dir(workspace()),
        program("tsc").args(["--project", "server/src/admin/page"]).current_dir(workspace()),
        // The same for the example of an app.
        program("jco")
            .args(["guest-types", "../wit", "--world-name=state", "--out-dir=types", "--quiet"])
            .current_dir(&shop),
        program("tsc").current_dir(&shop),
    ])
}

fn python(fix: bool) -> Result<()> {
    let Some(tools) = python_tools()? else { return Ok(()) };
    let ruff = || Command::new(tools.join("ruff"));
    all([
        ruff().arg("format").args((!fix).then_some("--diff")).current_dir(workspace()),
        ruff().arg("check").args(fix.then_some("--fix")).current_dir(workspace()),
        Command::new(tools.join("mypy")).current_dir(workspace()),
    ])
    .and(types_of_python_app(&tools))
}

/// Checks the example of an app against the bindings that its tool generates.
fn types_of_python_app(tools: &Path) -> Result<()> {
    let mut componentize = match apps::componentize_py() {
        Ok(command) => command,
        Err(reason) => {
            println!("skipped: types of the app in Python: {reason:#}");
            return Ok(());
        }
    };
    let bindings = target_dir()?.join("apps-bindings");
    let _ = fs::remove_dir_all(&bindings); // the tool replaces no files
    let mut mypy = Command::new(tools.join("mypy"));
    mypy.args(["--follow-imports=silent", "examples/apps/links"]).env("MYPYPATH", &bindings);
    all([componentize.arg("bindings").arg(&bindings), mypy.current_dir(workspace())])
}

fn shell(_: bool) -> Result<()> {
    let Some(tools) = python_tools()? else { return Ok(()) };
    all([Command::new(tools.join("shellcheck")).args(SHELL_SCRIPTS).current_dir(workspace())])
}

fn spelling(fix: bool) -> Result<()> {
    let Some(tools) = python_tools()? else { return Ok(()) };
    all([Command::new(tools.join("typos")).args(fix.then_some("--write-changes")).current_dir(workspace())])
}

/// Installs the programs of `lint-requirements.txt`, unless they are up to date. Returns their
/// folder, or `None` without Python.
fn python_tools() -> Result<Option<PathBuf>> {
    let Some(environment) = python::environment("lint")? else { return Ok(None) };
    python::install(&environment, &workspace().join("xtask/lint-requirements.txt"))?;
    Ok(Some(environment.join("bin")))
}

fn dependencies(_: bool) -> Result<()> {
    let crates = crates();
    let packages = if js::find_node().is_ok() { npm_packages() } else { Ok(()) };
    crates.and(packages)
}

fn crates() -> Result<()> {
    if !js::is_here("cargo-deny") {
        println!(
            "skipped: licences, sources and vulnerabilities of crates. `cargo install cargo-deny` installs the check"
        );
        return Ok(());
    }
    let deny = || cargo("deny");
    all([deny().args(["check", "bans", "licenses", "sources"])])?;
    // The database is fetched separately, so that a failure of the check can only mean that it
    // found vulnerabilities.
    let fetched = deny().args(["fetch", "db"]).output().context("cargo can't be run")?;
    if !fetched.status.success() {
        println!("skipped: vulnerabilities of crates. The RustSec database can't be fetched");
        return Ok(());
    }
    all([deny().args(["--offline", "check", "advisories"])])
}

fn npm_packages() -> Result<()> {
    for project in NPM_PROJECTS {
        let folder = workspace().join(project);
        // Dependencies of users may have no known vulnerability, and development tools no severe
        // one.
        for scope in ["--omit=dev", "--audit-level=high"] {
            match audit(&folder, scope)? {
                AuditOutcome::Passed => {}
                AuditOutcome::Unavailable(reason) => {
                    println!("skipped: vulnerabilities of npm packages. The registry gives no advisories: {reason}");
                    return Ok(());
                }
                AuditOutcome::Failed => {
                    let _ = Command::new("npm").args(["audit", scope]).current_dir(&folder).status(); // prints the vulnerabilities
                    bail!("packages of {project} have known vulnerabilities");
                }
            }
        }
    }
    Ok(())
}

/// The outcome of `npm audit`.
#[derive(Debug, PartialEq)]
enum AuditOutcome {
    Passed,
    Failed,
    /// The registry could not be reached, or has no advisories.
    Unavailable(String),
}

fn audit(folder: &Path, scope: &str) -> Result<AuditOutcome> {
    let mut npm = Command::new("npm");
    npm.args(["audit", "--json", "--fetch-retries=0", "--fetch-timeout=20000", scope]).current_dir(folder);
    let output = npm.output().context("npm can't be run")?;
    Ok(audit_outcome(output.status.success(), &output.stdout))
}

/// npm returns the same exit code if it finds vulnerabilities and if it can't reach the registry.
/// Only a report of a completed audit has a summary.
fn audit_outcome(success: bool, report: &[u8]) -> AuditOutcome {
    let report: serde_json::Value = serde_json::from_slice(report).unwrap_or_default();
    if report.pointer("/metadata/vulnerabilities").is_none() {
        let reason = report.pointer("/message").or_else(|| report.pointer("/error/summary"));
        return AuditOutcome::Unavailable(
            reason.and_then(|text| text.as_str()).unwrap_or("npm gave no report").to_owned(),
        );
    }
    if success { AuditOutcome::Passed } else { AuditOutcome::Failed }
}

/// Runs all commands, and fails if one of them does.
fn all<'a>(commands: impl IntoIterator<Item = &'a mut Command>) -> Result<()> {
    let mut failed = Vec::new();
    for command in commands {
        let program = Path::new(command.get_program()).file_name().unwrap_or_default().display().to_string();
        let status = command.status().with_context(|| format!("{program} can't be run"))?;
        if !status.success() {
            failed.push(program);
        }
    }
    ensure!(failed.is_empty(), "{} failed", failed.join(", "));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_registry_without_advisories_is_no_verdict() {
        let report = br#"{"auditReportVersion":2,"vulnerabilities":{},"metadata":{"vulnerabilities":{"total":0}}}"#;
        assert_eq!(audit_outcome(true, report), AuditOutcome::Passed);
        assert_eq!(audit_outcome(false, report), AuditOutcome::Failed);
        let refused = br#"{"message":"405 Method Not Allowed","statusCode":405,"error":{"summary":""}}"#;
        assert_eq!(audit_outcome(false, refused), AuditOutcome::Unavailable("405 Method Not Allowed".to_owned()));
        assert_eq!(audit_outcome(true, b""), AuditOutcome::Unavailable("npm gave no report".to_owned()));
    }
}
