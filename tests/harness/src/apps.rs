//! A cluster whose nodes serve apps, and its clients.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use amaters_cluster_host_tests::process::{PATIENCE, Processes, free_ports, said, ukehi};

/// The path of a component that `cargo xtask apps` has built.
pub(crate) fn component(name: &str) -> PathBuf {
    let own = std::env::current_exe().expect("a program knows its own path");
    let mut places = own.ancestors().map(|folder| folder.join("apps").join(name).with_extension("wasm"));
    places.find(|place| place.is_file()).unwrap_or_else(|| panic!("{name}.wasm is missing: run `cargo xtask apps`"))
}

pub(crate) struct AppCluster {
    pub(crate) nodes: Processes,
    ports: BTreeMap<u64, SocketAddr>,
    /// Flags of each `ukehi app`.
    pub(crate) credentials: Vec<String>,
}

impl AppCluster {
    /// Starts nodes with a port for apps, and waits until they are ready.
    pub(crate) fn start(count: u64) -> Self {
        Self::start_prepared(Processes::prepare(count, &[]))
    }

    pub(crate) fn start_prepared(nodes: Processes) -> Self {
        let ids: Vec<_> = nodes.nodes().iter().map(|node| node.id).collect();
        let mut cluster = Self { nodes, ports: BTreeMap::new(), credentials: Vec::new() };
        ids.iter().for_each(|id| cluster.restart(*id));
        ids.iter().for_each(|id| cluster.nodes.ready(*id));
        cluster
    }

    /// Gives the next node that starts the port of this one.
    pub(crate) fn use_port_of(&mut self, id: u64) {
        let port = self.ports.entry(id).or_insert_with(|| free_ports::<1>()[0]).to_string();
        self.nodes.set_flags(&["--http", &port]);
    }

    pub(crate) fn restart(&mut self, id: u64) {
        self.use_port_of(id);
        self.nodes.restart(id);
    }

    pub(crate) fn port(&self, id: u64) -> SocketAddr {
        self.ports[&id]
    }

    pub(crate) fn client(&self, id: u64) -> Client {
        Client::new(self.port(id))
    }

    /// `ukehi app …` for this cluster.
    pub(crate) fn command(&self, arguments: &[&str]) -> Command {
        let mut command = ukehi();
        command.arg("app").args(arguments).args(["--admin", &self.nodes.admin_addresses()]).args(&self.credentials);
        command
    }

    /// Runs a command that must succeed, and returns its output.
    #[track_caller]
    pub(crate) fn app(&self, arguments: &[&str]) -> String {
        let (done, words) = said(&mut self.command(arguments));
        assert!(done, "{arguments:?}: {words}");
        words
    }

    /// Runs a command that must fail with these words.
    #[track_caller]
    pub(crate) fn refuses(&self, arguments: &[&str], expected: &str) {
        let (done, words) = said(&mut self.command(arguments));
        assert!(!done && words.contains(expected), "{arguments:?}: {words}");
    }

    /// Deploys the probe under a name.
    #[track_caller]
    pub(crate) fn deploy(&self, name: &str, flags: &[&str]) -> String {
        self.app(&[&["deploy", text(&component("app-probe")), "--name", name], flags].concat())
    }

    /// A value as a Redis client reads it.
    pub(crate) fn value(&self, id: u64, key: &str) -> Option<String> {
        self.redis(id, &["GET", key])
    }

    #[track_caller]
    pub(crate) fn redis<T: redis::FromRedisValue>(&self, id: u64, command: &[&str]) -> T {
        redis::cmd(command[0]).arg(&command[1..]).query(&mut self.nodes.node(id).connect()).expect("the node answers")
    }
}

pub(crate) fn text(path: &Path) -> &str {
    path.to_str().expect("the path is text")
}

/// An HTTP client that keeps its connection.
pub(crate) struct Client {
    pub(crate) agent: ureq::Agent,
    pub(crate) origin: String,
}

#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) code: u16,
    /// The header `ukehi-error`; empty if the app has answered.
    pub(crate) error: String,
    pub(crate) body: String,
}

impl Client {
    fn new(port: SocketAddr) -> Self {
        let config = ureq::Agent::config_builder().timeout_global(Some(3 * PATIENCE)).http_status_as_error(false);
        Self { agent: config.proxy(None).max_redirects(0).build().into(), origin: format!("http://{port}") }
    }

    pub(crate) fn try_post(&self, path: &str, body: impl ureq::AsSendBody) -> Result<Answer, ureq::Error> {
        let mut response = self.agent.post(format!("{}{path}", self.origin)).send(body)?;
        let error =
            response.headers().get("ukehi-error").and_then(|it| it.to_str().ok()).unwrap_or_default().to_owned();
        Ok(Answer { code: response.status().as_u16(), error, body: response.body_mut().read_to_string()? })
    }

    /// The body of a response that must succeed.
    #[track_caller]
    pub(crate) fn ask(&self, path: &str) -> String {
        let answer = self.try_post(path, "").expect("the node answers");
        assert_eq!(answer.code, 200, "{path}: {answer:?}");
        answer.body
    }

    /// Expects an error of the node.
    #[track_caller]
    pub(crate) fn fails(&self, path: &str, code: u16, error: &str) -> String {
        let answer = self.try_post(path, "").expect("the node answers");
        assert_eq!((answer.code, answer.error.as_str()), (code, error), "{path}: {answer:?}");
        answer.body
    }
}
