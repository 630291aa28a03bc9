//! The example of a host, with the example of a counter.

use std::ffi::OsStr;
use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};

use ukehi_harness::process::{Processes, warm_cache};

use ukehi_harness::built;

/// The process is killed on drop.
struct Host {
    process: Child,
    url: String,
}

impl Host {
    fn start(flag: &str, place: impl AsRef<OsStr>) -> Self {
        warm_cache();
        let mut command = Command::new(built::program("examples/own_host"));
        command.arg(built::component("counter")).args(["127.0.0.1:0", flag]).arg(place).stdout(Stdio::piped());
        let mut host = Self { process: command.spawn().expect("the example can be run"), url: String::new() };
        let output = host.process.stdout.as_mut().expect("it is piped");
        BufReader::new(output).read_line(&mut host.url).expect("it prints its URL");
        host
    }

    fn count(&self) -> String {
        let mut response = ureq::get(format!("{}/visits", self.url.trim())).call().expect("the host answers");
        response.body_mut().read_to_string().expect("the body is text")
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        // The process may have ended by itself.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
fn the_examples_have_the_same_wit_file() {
    let examples = include_str!("../../../examples/apps/wit/deps/keyvalue.wit");
    assert_eq!(examples, include_str!("../../../keyvalue/wit/draft2/keyvalue.wit"));
}

#[test]
fn the_count_survives_a_kill_of_the_host() {
    let folder = tempfile::tempdir().unwrap();
    assert_eq!(Host::start("--data-dir", folder.path()).count(), "1\n");
    assert_eq!(Host::start("--data-dir", folder.path()).count(), "2\n");
}

#[test]
fn two_hosts_share_the_count_of_a_cluster() {
    let cluster = Processes::start(1);
    let hosts = [(); 2].map(|()| Host::start("--cluster", cluster.node(1).client.to_string()));
    assert_eq!(hosts.each_ref().map(Host::count), ["1\n", "2\n"]);
}
