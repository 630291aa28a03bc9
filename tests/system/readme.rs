//! Runs the commands of the README, and compares their output.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Command};

use ukehi_harness::built;
use ukehi_harness::process::{free_ports, ukehi, wait_until};
use ukehi_harness::timeouts::Timeouts;

const README: &str = include_str!("../../README.md");

/// A shell for the README's commands, with separate ports.
struct ReadmeShell {
    dir: tempfile::TempDir,
    client: SocketAddr,
    admin: SocketAddr,
    listen: SocketAddr,
    http: SocketAddr,
    started: Vec<Child>,
}

impl ReadmeShell {
    fn new() -> Self {
        let [client, admin, listen, http] = free_ports();
        Self { dir: tempfile::tempdir().expect("a directory"), client, admin, listen, http, started: Vec::new() }
    }

    fn follow(&mut self, line: &str) {
        let (command, expected) = line.split_once('#').map_or((line, ""), |(line, comment)| (line, comment.trim()));
        let command = command.replace("127.0.0.1:8080", &self.http.to_string());
        let words: Vec<_> = command.split_whitespace().collect();
        match words[..] {
            ["cargo", "xtask", "test" | "apps"] => {} // the first one runs the second, and this test
            ["cargo", "xtask", "demo"] => self.says(&["demo"], "acknowledged 10000, lost 0"),
            ["cargo", "run", "--", "start", ..] => self.start(&words[3..]),
            ["cargo", "run", "--", "status"] => {
                self.says(&["status", "--admin", &self.admin.to_string()], "leader");
            }
            ["cargo", "run", "--", "app", "deploy", "target/apps/counter.wasm", ref flags @ ..] => {
                let (built, admin) = (built::component("counter").display().to_string(), self.admin.to_string());
                self.says(&[&["app", "deploy", &built, "--admin", &admin], flags].concat(), "counter");
            }
            ["curl", url] => {
                let body = ureq::get(url).call().expect("it answers").body_mut().read_to_string().expect("it is text");
                assert_eq!(body.trim(), expected, "{line}");
            }
            ["redis-cli", "-p", "6391", ..] => assert_eq!(self.ask(&words[3..]), expected, "{line}"),
            _ => panic!("the README has a command that nobody has tried: {line}"),
        }
    }

    fn ukehi(&self, args: &[&str]) -> Command {
        let mut command = ukehi();
        command.args(args).current_dir(self.dir.path());
        command
    }

    fn says(&self, args: &[&str], expected: &str) {
        let output = self.ukehi(args).output().expect("it runs");
        let said = String::from_utf8_lossy(&output.stdout);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && said.contains(expected), "{args:?}: {said}{errors}");
    }

    fn stop(&mut self) {
        for mut child in self.started.drain(..) {
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// Starts a node, in the place of the one before.
    fn start(&mut self, args: &[&str]) {
        self.stop();
        let mut command = self.ukehi(args);
        for (variable, address) in
            [("UKEHI_CLIENT", self.client), ("UKEHI_ADMIN", self.admin), ("UKEHI_LISTEN", self.listen)]
        {
            command.env(variable, address.to_string());
        }
        command.args(Timeouts::default().flags());
        self.started.push(command.spawn().expect("it runs"));
        wait_until("the node is ready", || ureq::get(format!("http://{}/readyz", self.admin)).call().ok());
    }

    /// Replaces redis-cli, which may not be installed.
    fn ask(&self, words: &[&str]) -> String {
        let mut stream = TcpStream::connect(self.client).expect("it listens");
        write!(stream, "{}\r\n", words.join(" ")).expect("it reads");
        let mut lines = BufReader::new(stream).lines().map(|line| line.expect("an answer"));
        let first = lines.next().expect("an answer");
        if first.starts_with('$') { lines.next().expect("a value") } else { first[1..].to_owned() }
    }
}

impl Drop for ReadmeShell {
    fn drop(&mut self) {
        self.stop();
    }
}

#[test]
fn commands_in_the_readme_work() {
    let mut reader = ReadmeShell::new();
    let mut commands = 0;
    for block in README.split("```sh\n").skip(1) {
        for line in block.lines().take_while(|line| *line != "```") {
            reader.follow(line);
            commands += 1;
        }
    }
    assert!(commands >= 11, "the README has lost its commands");
    assert!(reader.dir.path().join("data.key").exists(), "the key is where the README says");
}
