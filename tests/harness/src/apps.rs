//! A cluster whose nodes serve apps, and its clients.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::Once;

use crate::built::component;
use crate::process::{PATIENCE, Processes, said, ukehi};
use crate::timeouts::Timeouts;

/// Nodes that each have a port for apps.
pub struct AppCluster {
    /// The processes of the nodes.
    pub nodes: Processes,
    ports: BTreeMap<u64, SocketAddr>,
    /// Flags of each `ukehi app`.
    pub credentials: Vec<String>,
}

impl AppCluster {
    /// Starts nodes with a port for apps, and waits until they are ready.
    pub fn start(count: u64) -> Self {
        Self::start_prepared(Processes::prepare(count, &[]))
    }

    /// Like [`AppCluster::start`], with nodes that have further settings.
    pub fn start_prepared(nodes: Processes) -> Self {
        // Nodes find the probe in wasmtime's cache then, and don't all compile it at the same time.
        static WARM: Once = Once::new();
        WARM.call_once(|| _ = Self::launch(Processes::prepare(1, &[])).deploy("probe", &[]));
        Self::launch(nodes)
    }

    fn launch(nodes: Processes) -> Self {
        let ids: Vec<_> = nodes.nodes().iter().map(|node| node.id).collect();
        let mut cluster = Self { nodes, ports: BTreeMap::new(), credentials: Vec::new() };
        ids.iter().for_each(|id| cluster.restart(*id));
        ids.iter().for_each(|id| cluster.nodes.ready(*id));
        cluster
    }

    /// Gives the next node that starts the port of this one.
    pub fn use_port_of(&mut self, id: u64) {
        let port = self.ports.entry(id).or_insert_with(|| self.nodes.free_port()).to_string();
        self.nodes.set_flags(&["--http", &port]);
    }

    /// Starts a node's process.
    pub fn restart(&mut self, id: u64) {
        self.use_port_of(id);
        self.nodes.restart(id);
    }

    /// A node's address for apps.
    pub fn port(&self, id: u64) -> SocketAddr {
        self.ports[&id]
    }

    /// A client of the apps at a node.
    pub fn client(&self, id: u64) -> Client {
        Client::new(self.port(id))
    }

    /// `ukehi app …` for this cluster.
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = ukehi();
        command.arg("app").args(arguments).args(["--admin", &self.nodes.admin_addresses()]).args(&self.credentials);
        command
    }

    /// Runs a command that must succeed, and returns its output.
    #[track_caller]
    pub fn app(&self, arguments: &[&str]) -> String {
        let (done, words) = said(&mut self.command(arguments));
        assert!(done, "{arguments:?}: {words}");
        words
    }

    /// Runs a command that must fail with these words.
    #[track_caller]
    pub fn refuses(&self, arguments: &[&str], expected: &str) {
        let (done, words) = said(&mut self.command(arguments));
        assert!(!done && words.contains(expected), "{arguments:?}: {words}");
    }

    /// Deploys the probe under a name. In tests, its requests have a long time limit unless the
    /// flags set one.
    #[track_caller]
    pub fn deploy(&self, name: &str, flags: &[&str]) -> String {
        let has_limit = flags.contains(&"--timeout") || self.nodes.timeouts() == Timeouts::Product;
        let limit: &[&str] = if has_limit { &[] } else { &["--timeout", "60s"] };
        self.app(&[&["deploy", text(&component("app-probe")), "--name", name], flags, limit].concat())
    }

    /// A value as a Redis client reads it.
    pub fn value(&self, id: u64, key: &str) -> Option<String> {
        self.redis(id, &["GET", key])
    }

    /// The reply of a node to a Redis command that must succeed.
    #[track_caller]
    pub fn redis<T: redis::FromRedisValue>(&self, id: u64, command: &[&str]) -> T {
        redis::cmd(command[0]).arg(&command[1..]).query(&mut self.nodes.node(id).connect()).expect("the node answers")
    }
}

/// A path as an argument.
pub fn text(path: &Path) -> &str {
    path.to_str().expect("the path is text")
}

/// An HTTP client that keeps its connection.
pub struct Client {
    /// Sends the requests.
    pub agent: ureq::Agent,
    /// The beginning of each URL.
    pub origin: String,
}

/// A response of an app, or of its node.
#[derive(Debug)]
pub struct Answer {
    /// The HTTP status.
    pub code: u16,
    /// The header `ukehi-error`; empty if the app has answered.
    pub error: String,
    /// The body, as text.
    pub body: String,
}

impl Client {
    fn new(port: SocketAddr) -> Self {
        let config = ureq::Agent::config_builder().timeout_global(Some(3 * PATIENCE)).http_status_as_error(false);
        Self { agent: config.proxy(None).max_redirects(0).build().into(), origin: format!("http://{port}") }
    }

    /// Sends a request that may fail.
    pub fn try_post(&self, path: &str, body: impl ureq::AsSendBody) -> Result<Answer, ureq::Error> {
        let mut response = self.agent.post(format!("{}{path}", self.origin)).send(body)?;
        let error =
            response.headers().get("ukehi-error").and_then(|it| it.to_str().ok()).unwrap_or_default().to_owned();
        Ok(Answer { code: response.status().as_u16(), error, body: response.body_mut().read_to_string()? })
    }

    /// The body of a response that must succeed.
    #[track_caller]
    pub fn ask(&self, path: &str) -> String {
        let answer = self.try_post(path, "").expect("the node answers");
        assert_eq!(answer.code, 200, "{path}: {answer:?}");
        answer.body
    }

    /// Expects an error of the node.
    #[track_caller]
    pub fn fails(&self, path: &str, code: u16, error: &str) -> String {
        let answer = self.try_post(path, "").expect("the node answers");
        assert_eq!((answer.code, answer.error.as_str()), (code, error), "{path}: {answer:?}");
        answer.body
    }
}
