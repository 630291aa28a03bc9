//! Runs the examples.

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use ukehi_harness::built;
use ukehi_harness::process::{consecutive_free_ports, warm_cache};

fn example(name: &str, args: &[&str]) -> Command {
    warm_cache();
    let mut command = Command::new(built::program(&format!("examples/{name}")));
    command.args(args);
    command
}

fn said(name: &str, dir: &Path) -> String {
    let output = example(name, &[dir.to_str().expect("UTF-8")]).output().expect("it runs");
    let (said, errors) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{name}: {said}{errors}");
    said.into_owned()
}

#[test]
fn one_node_continues_after_a_restart() {
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().join("data");
    assert_eq!(said("one_node", &data), "started 1 times\n");
    assert_eq!(said("one_node", &data), "started 2 times\n");
    assert!(include_str!("../../../host/examples/one_node.rs").lines().count() < 30);
}

#[test]
fn the_bank_keeps_its_accounts_across_restarts() {
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().join("data");
    assert!(said("bank", &data).ends_with("after a restart Ann has 70 cents, Bob 30\n"));
    assert!(said("bank", &data).ends_with("after a restart Ann has 140 cents, Bob 60\n"));
}

#[test]
fn the_custom_storage_keeps_acknowledged_commands() {
    let dir = tempfile::tempdir().expect("a directory");
    assert_eq!(said("own_storage", dir.path()), "started 1 times\nstarted 2 times\n");
    assert_eq!(said("own_storage", dir.path()), "started 3 times\nstarted 4 times\n");
}

#[test]
fn subscribers_learn_of_the_next_leader() {
    let said = said("who_leads", Path::new("."));
    let lines: Vec<_> = said.lines().collect();
    assert!(lines[0].ends_with("leads, and ends") && lines.last().is_some_and(|it| it.ends_with("leads")), "{said}");
}

/// The example with three nodes, and its output.
struct ExampleCluster {
    child: Child,
    lines: std::io::Lines<BufReader<std::process::ChildStdout>>,
}

impl ExampleCluster {
    fn start(dir: &Path, port: u16) -> Self {
        let mut command = example("three_nodes", &[dir.to_str().expect("UTF-8"), &port.to_string()]);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("it runs");
        let lines = BufReader::new(child.stdout.take().expect("piped")).lines();
        let mut this = Self { child, lines };
        assert_eq!(this.line(), "three nodes are up");
        this
    }

    fn line(&mut self) -> String {
        self.lines.next().expect("it says something").expect("text")
    }

    fn ask(&mut self, command: &str) -> String {
        writeln!(self.child.stdin.as_mut().expect("piped"), "{command}").expect("it reads");
        self.line()
    }
}

impl Drop for ExampleCluster {
    fn drop(&mut self) {
        let _ = self.child.kill(); // SIGKILL: no time for anything
        let _ = self.child.wait();
    }
}

#[test]
fn three_nodes_continue_after_being_killed() {
    let dir = tempfile::tempdir().expect("a directory");
    let port = consecutive_free_ports(3);
    let mut cluster = ExampleCluster::start(dir.path(), port);
    assert_eq!(cluster.ask("SET motto slow and steady"), "OK");
    for n in 1..=20 {
        assert_eq!(cluster.ask("INCR visits"), n.to_string());
    }
    drop(cluster);
    let mut cluster = ExampleCluster::start(dir.path(), port);
    assert_eq!(cluster.ask("GET motto"), "slow and steady");
    assert_eq!(cluster.ask("INCR visits"), "21");
}
