//! Builds a program with the libraries from a git URL, in an empty project outside of this checkout.

use std::path::Path;
use std::process::{self, Command};
use std::{env, fs};

use anyhow::{Context as _, Result, ensure};

use crate::{apps, package, quick_build, target_dir, workspace};

/// The program of the README, with a type that one of the library's functions takes, and a
/// wasmtime host as in docs/keyvalue.md.
const PROGRAM: &str = r#"
use std::sync::Arc;

use amaters_cluster::{GroupId, LogName, RaftNode};
use ukehi_keyvalue::{Buckets, NodeBackend, WasiKeyValueCtx, WasiKeyValueCtxView, WasiKeyValueView};
use wasmtime::component::{Component, Linker, ResourceTable};
use wasmtime::{Engine, Store};

struct State {
    keyvalue: WasiKeyValueCtx,
    table: ResourceTable,
}

impl WasiKeyValueView for State {
    fn keyvalue(&mut self) -> WasiKeyValueCtxView<'_> {
        WasiKeyValueCtxView { ctx: &mut self.keyvalue, table: &mut self.table }
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    LogName::new("dev", GroupId(0))?;
    let node = RaftNode::open("data")?;
    node.propose("SET motto durable")?;
    assert_eq!(node.query("GET motto")?, "durable");

    let engine = Engine::default();
    let mut linker = Linker::new(&engine);
    ukehi_keyvalue::add_to_linker_sync(&mut linker)?;
    let backend = Arc::new(NodeBackend::new(node.handle()));
    let keyvalue = WasiKeyValueCtx::new(backend, Buckets::new().allow("default", "shop:"));
    let mut store = Store::new(&engine, State { keyvalue, table: ResourceTable::new() });
    let probe = Component::from_file(&engine, std::env::var("PROBE")?)?;
    let instance = linker.instantiate(&mut store, &probe)?;
    let run = instance.get_typed_func::<(&str, &[&str]), (Result<Vec<String>, String>,)>(&mut store, "run")?;
    run.call(&mut store, ("default", &["set", "stock", "7"]))?.0?;
    assert_eq!(node.query("GET shop:stock")?, "7");
    println!("durable");
    Ok(())
}
"#;

/// The program's own dependency, as in docs/keyvalue.md.
const WASMTIME: &str = "wasmtime = { version = \"48\", default-features = false }\n";

/// Runs the test, or prints why that is impossible here.
pub(crate) fn test_if_possible() -> Result<()> {
    match find_commit("git", &workspace()) {
        Ok(()) => test(),
        Err(reason) => {
            println!("skipped: the library from a git URL: {reason:#}");
            Ok(())
        }
    }
}

/// Adds the library to a new project as the README says, and runs a program with it.
pub(crate) fn test() -> Result<()> {
    let checkout = workspace().canonicalize()?;
    find_commit("git", &checkout)?;
    let folder = env::temp_dir().join(format!("ukehi-git-dependency-{}", process::id()));
    fs::create_dir(&folder)?;
    let result = run_program(&checkout, &folder);
    fs::remove_dir_all(&folder)?;
    result
}

/// Fails with the reason if a folder has no commit that could be used.
fn find_commit(git: &str, folder: &Path) -> Result<()> {
    let output = Command::new(git).args(["rev-parse", "HEAD"]).current_dir(folder).output();
    let output = output.with_context(|| format!("it needs {git}, which can't be run"))?;
    ensure!(output.status.success(), "{} is no git repository with a commit", folder.display());
    Ok(())
}

fn run_program(checkout: &Path, folder: &Path) -> Result<()> {
    let project = folder.join("program");
    output_of(cargo(folder, "new").args(["--quiet", "--vcs", "none", "program"]))?;
    let url = format!("file://{}", checkout.display());
    output_of(cargo(&project, "add").args(["--quiet", "--git", &url, "ukehi-raft"]))?;
    output_of(cargo(&project, "add").args(["--quiet", "--git", &url, "ukehi-keyvalue"]))?;
    let manifest = fs::read_to_string(project.join("Cargo.toml"))?;
    ensure!(manifest.contains("ukehi-raft = { git = ") && !manifest.contains("path ="), "the manifest is {manifest}");

    fs::write(project.join("src/main.rs"), PROGRAM)?;
    fs::write(project.join("Cargo.toml"), manifest + WASMTIME)?;
    share_build(checkout, &project)?;
    let target = target_dir()?;
    let mut build = cargo(&project, "build");
    build.args(["--quiet", "--workspace", "--bin", "program", "--target-dir"]).arg(&target);
    output_of(build.env("UKEHI_COMPONENT", target.join(package::COMPONENTS[0])))?;
    let mut program = Command::new(quick_build::path_of("program")?);
    let output = output_of(program.current_dir(&project).env("PROBE", apps::rust("keyvalue-probe")?))?;
    ensure!(output == "durable\n", "the program printed {output:?}");
    Ok(())
}

/// Lets cargo reuse what it has built for this checkout, since a build of wasmtime takes minutes. The
/// project gets the same versions and profiles, and a second package, which asks for the same features
/// and is not built.
fn share_build(checkout: &Path, project: &Path) -> Result<()> {
    fs::copy(checkout.join("Cargo.lock"), project.join("Cargo.lock"))?;
    let ours = fs::read_to_string(checkout.join("Cargo.toml"))?;
    let profiles = &ours[ours.find("[profile.dev]").context("the workspace has profiles")?..];
    let manifest = project.join("Cargo.toml");
    fs::write(&manifest, fs::read_to_string(&manifest)? + "\n[workspace]\n\n" + profiles)?;
    output_of(cargo(project, "new").args(["--quiet", "--vcs", "none", "--lib", "features"]))?;
    for member in ["server", "xtask/features"] {
        output_of(cargo(&project.join("features"), "add").args(["--quiet", "--path"]).arg(checkout.join(member)))?;
    }
    Ok(())
}

fn cargo(folder: &Path, command: &str) -> Command {
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.arg(command).current_dir(folder);
    cargo
}

/// Runs a command that has to succeed, and returns its output.
fn output_of(command: &mut Command) -> Result<String> {
    let output = command.output().context("a program can't be run")?;
    ensure!(output.status.success(), "{command:?} failed: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_without_git_or_a_repository_gets_the_reason() {
        let empty = env::temp_dir().join(format!("ukehi-no-repository-{}", process::id()));
        fs::create_dir(&empty).expect("a new folder");
        let reason = |git| format!("{:#}", find_commit(git, &empty).expect_err("there is no commit"));
        assert!(reason("no-such-program").starts_with("it needs no-such-program, which can't be run: "));
        // `false` fails as git does.
        assert_eq!(reason("false"), format!("{} is no git repository with a commit", empty.display()));
        fs::remove_dir(empty).expect("it is empty");
    }
}
