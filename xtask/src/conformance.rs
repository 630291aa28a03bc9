//! The conformance suite for hosts, and the hosts of this repository.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};

use crate::parallel::{TestProgram, run_tests};
use crate::{js, python, quick_build, run, target_dir, workspace};

/// Hosts with a deliberate fault (`js/test/conformance-faults.mjs`), the case that must find it, and a
/// pattern of the reason: a host that does not even start fails all cases.
const FAULTS: [(&str, &str, &str); 17] = [
    ("acknowledges-before-sync", "power-failure", LOST),
    ("reports-snapshots-before-sync", "power-failure", "where a snapshot up to entry"),
    ("loses-the-end", "torn-write", LOST),
    ("cuts-damage", "damage", LOST),
    ("ignores-failed-syncs", "failed-sync", "the node ends after a failed sync"),
    ("does-not-repeat-the-last-write", "failed-sync", "is damaged at byte"),
    ("does-not-lock", "second-process", "the second node has started"),
    ("takes-copies", "copy", "the second node has started"),
    ("does-not-report-a-full-disk", "full-disk", "with the reason `disk-full`"),
    ("keeps-replaced-entries", "replaced-entries", LOST_OR_REFUSED),
    ("drops-all-before-a-compaction", "replaced-entries", LOST_OR_REFUSED),
    ("applies-at-random", "restarts", LOST),
    ("waits-for-silent-peers", "stopped-peer", "writes are rejected"),
    ("ignores-exceptions", "failing-apply", "`apply` can't handle"),
    ("keeps-the-log-twice", "large-log", "with 60 MiB of log"),
    ("blocks-during-syncs", "steady-leader", "have elected another leader|there is no leader yet"),
    ("keeps-broken-connections", "broken-link", "after the link was back, a write took"),
];
const LOST: &str = "acknowledged commands are lost";
/// The component notices some wrong journals itself.
const LOST_OR_REFUSED: &str = "acknowledged commands are lost|invalid journal";

/// Runs the suite with a program, or with all hosts of this repository.
pub(crate) fn conformance(args: &[OsString]) -> Result<()> {
    ensure!(js::is_here("python3"), "the conformance suite needs Python 3.9 or later: install `python3`");
    if !args.is_empty() {
        return run(suite(&[]).args(args));
    }
    quick_build::programs()?;
    js::install_if_possible()?;
    test_hosts()?;
    test_faulty_hosts()
}

/// Runs the suite with all hosts, which were built before.
pub(crate) fn test_hosts() -> Result<()> {
    if !js::is_here("python3") {
        println!("skipped: the conformance suite. It needs Python 3.9 or later");
        return Ok(());
    }
    let test = |host: &Host| {
        let mut command = suite(&[]);
        command.args(host.skips.iter().flat_map(|skip| ["--skip", skip])).args(&host.program);
        host.test(host.name.to_owned(), command)
    };
    run_tests(hosts()?.iter().map(test).collect(), 3)
}

/// Checks that the suite notices each deliberate fault. This tests the suite, not the hosts, so
/// `cargo xtask test --all` leaves it out.
fn test_faulty_hosts() -> Result<()> {
    let hosts = hosts()?;
    let Some(host) = hosts.iter().find(|host| host.name == "Node.js") else { return Ok(()) };
    let faulty = FAULTS.map(|(fault, case, reason)| {
        let mut command = suite(&["--must-fail", reason, "--only", case]);
        command.args(&host.program).env("FAULT", fault);
        host.test(format!("a host that {}", fault.replace('-', " ")), command)
    });
    run_tests(faulty.into(), 3)
}

fn suite(args: &[&str]) -> Command {
    let mut command = Command::new("python3");
    command.arg("-B").arg(workspace().join("tests/conformance")).args(args);
    command
}

/// A program that starts nodes.
struct Host {
    name: &'static str,
    /// The program and its arguments.
    program: Vec<PathBuf>,
    folder: PathBuf,
    /// Cases that it can't pass, with reasons.
    skips: &'static [&'static str],
}

impl Host {
    fn test(&self, name: String, mut command: Command) -> TestProgram {
        command.current_dir(&self.folder);
        TestProgram { name, command }
    }
}

fn hosts() -> Result<Vec<Host>> {
    let (target, workspace) = (target_dir()?, workspace());
    let mut hosts = vec![Host {
        name: "native host",
        program: vec![quick_build::path_of("examples/conformance")?],
        folder: workspace.clone(),
        skips: &["copy=this host notices an old copy only when the leader has more from it"],
    }];
    let (js, file) = (target.join("js"), PathBuf::from("conformance.mjs"));
    for (name, program) in [
        ("Node.js", vec!["node".into(), file.clone()]),
        ("Deno", vec![js.join("node_modules/.bin/deno"), "run".into(), "--allow-all".into(), file.clone()]),
        ("Bun", vec![js.join("node_modules/.bin/bun"), file]),
    ] {
        if js::is_here(&program[0]) && js.join("conformance.mjs").is_file() {
            hosts.push(Host { name, program, folder: js.clone(), skips: &[] });
        } else {
            println!("skipped: the conformance suite with {name}, which is not installed");
        }
    }
    if let Some(python) = python::with_package()? {
        hosts.push(Host {
            name: "Python",
            program: vec![python, "-B".into(), "conformance.py".into()],
            folder: workspace.join("python/tests"),
            skips: &[],
        });
    }
    Ok(hosts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_counts_as_found_only_for_its_own_reason() -> Result<()> {
        if !js::is_here("python3") {
            return Ok(());
        }
        let finds = |reason| -> Result<bool> {
            let mut command = suite(&["--must-fail", reason, "--only", "failing-apply", "false"]); // it just ends
            Ok(command.output()?.status.success())
        };
        let ended = "node 1 has ended with status 1";
        assert!(finds(ended)? && !finds("a command was acknowledged")?);
        assert!(FAULTS.iter().all(|(_, _, reason)| reason.split('|').all(|part| !ended.contains(part))));
        Ok(())
    }
}
