//! Three nodes that serve the examples.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;

use redis::{Commands as _, cmd};
use ukehi_harness::built;
use ukehi_harness::external_programs::skip;
use ukehi_harness::process::{Processes, free_ports, said, ukehi, wait_until};

use super::clients::Client;

pub(crate) struct Cluster {
    processes: Processes,
    /// The addresses for apps, in the order of the nodes' ids.
    http: [SocketAddr; 3],
    apps: Vec<&'static str>,
}

impl Cluster {
    /// Deploys those of the examples that are built. The first node compiles them alone. The others
    /// join then, and find its result in wasmtime's cache.
    pub(crate) fn start(examples: &[&'static str]) -> Self {
        let mut cluster = Self { processes: Processes::prepare(1, &[]), http: free_ports(), apps: Vec::new() };
        cluster.restart(1);
        for name in examples {
            match component(name) {
                Some(file) => cluster.deploy(name, file),
                None => skip(&format!("the example {name}"), "`cargo xtask apps` has not built it"),
            }
        }
        for id in [2, 3] {
            cluster.choose_port(id);
            cluster.processes.join(id);
            cluster.wait_until_serving(id);
        }
        cluster
    }

    fn deploy(&mut self, name: &'static str, file: PathBuf) {
        let flags = ["--route", &format!("/{name}"), "--timeout", "60s", "--admin", &self.processes.admin_addresses()];
        let (done, words) = said(ukehi().args(["app", "deploy"]).arg(file).args(flags));
        assert!(done, "{words}");
        self.apps.push(name);
    }

    pub(crate) fn serves(&self, app: &str) -> bool {
        self.apps.contains(&app)
    }

    /// A client that asks the nodes in turn. Clients with consecutive numbers start at different
    /// ones.
    pub(crate) fn client(&self, number: usize) -> Client {
        Client::new(&self.http, number)
    }

    /// Returns its id.
    pub(crate) fn kill_leader(&mut self) -> u64 {
        let leader = self.processes.leader();
        self.processes.kill(leader);
        leader
    }

    pub(crate) fn restart(&mut self, id: u64) {
        self.choose_port(id);
        self.processes.restart(id);
        self.wait_until_serving(id);
    }

    fn choose_port(&mut self, id: u64) {
        self.processes.set_flags(&["--http", &self.address(id).to_string()]);
    }

    fn address(&self, id: u64) -> SocketAddr {
        self.http[usize::try_from(id - 1).expect("ids are small")]
    }

    fn wait_until_serving(&self, id: u64) {
        self.processes.ready(id);
        for app in &self.apps {
            Client::new(&[self.address(id)], 0).read(&format!("/{app}/ready"));
        }
    }

    /// All keys and values in a node's own state, once it has applied all that is committed.
    pub(crate) fn state(&self, id: u64) -> BTreeMap<String, String> {
        let mut node = self.processes.node(id).connect();
        wait_until("a linearizable read is answered", || cmd("DBSIZE").exec(&mut node).ok());
        cmd("READONLY").exec(&mut node).expect("the node answers");
        let keys: Vec<String> = node.keys("*").expect("the node answers");
        let values: Vec<String> = keys.iter().map(|key| node.get(key).expect("the key has a value")).collect();
        keys.into_iter().zip(values).collect()
    }

    pub(crate) fn expect_equal_states(&self) {
        let first = self.state(1);
        for id in [2, 3] {
            assert!(self.state(id) == first, "node {id} has another state than node 1");
        }
    }
}

/// The example in Rust is always built. The others need `cargo xtask apps`.
fn component(name: &str) -> Option<PathBuf> {
    let places = [built::component(name), built::target_dir().join("apps").join(name).with_extension("wasm")];
    places.into_iter().find(|file| file.is_file())
}
