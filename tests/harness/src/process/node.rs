//! A node of the cluster, as its clients and operators see it.

use std::net::SocketAddr;
use std::process::Child;
use std::time::Duration;

use ukehi::admin::StatusView;

use super::wait_until;
use crate::certificates::Certificates;

/// The version of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    /// The component of the previous version, which supports fewer features.
    Previous,
    /// Another build, such as a release: the program that `UKEHI_OTHER` names.
    Other,
    /// The present one.
    Present,
}

/// A node of the cluster, whose process may be stopped.
pub struct Process {
    /// The node's id.
    pub id: u64,
    /// Its address for peers.
    pub listen: SocketAddr,
    /// The address that its peers are given, which differs if there is a link in between.
    pub(super) reached: SocketAddr,
    /// Its address for RESP clients.
    pub client: SocketAddr,
    /// Its administration address.
    pub admin: SocketAddr,
    /// Whether it joined an existing cluster, and so is not an initial member.
    pub(super) joins: bool,
    pub(super) certificates: Option<Certificates>,
    pub(super) version: Version,
    pub(super) child: Option<Child>,
    /// The time limit of its clients for a connection or an answer.
    pub(crate) patience: Duration,
}

impl Process {
    pub(super) fn new(id: u64, [listen, client, admin]: [SocketAddr; 3], patience: Duration) -> Self {
        let (reached, version) = (listen, Version::Present);
        Self { id, listen, reached, client, admin, joins: false, certificates: None, version, child: None, patience }
    }

    /// A copy without the process, for use on other threads.
    pub fn address(&self) -> Self {
        Self { child: None, certificates: self.certificates.clone(), ..*self }
    }

    /// The node's status; `None` if it doesn't answer.
    pub fn status(&self) -> Option<StatusView> {
        self.get("status")?.body_mut().read_json().ok()
    }

    /// The node's status. Waits until it answers.
    pub fn awaited_status(&self) -> StatusView {
        wait_until("the node tells its status", || self.status())
    }

    /// The answer of the administration port, if it is a success.
    fn get(&self, path: &str) -> Option<ureq::http::Response<ureq::Body>> {
        let patience = self.patience;
        let (scheme, agent) = match &self.certificates {
            Some(certificates) => ("https", certificates.agent(patience)),
            None => ("http", ureq::Agent::config_builder().timeout_global(Some(patience)).build().new_agent()),
        };
        agent.get(format!("{scheme}://{}/{path}", self.admin)).call().ok()
    }

    /// Whether `/readyz` reports that the node serves clients.
    pub fn is_ready(&self) -> bool {
        self.get("readyz").is_some()
    }

    /// The text of `/metrics`.
    pub fn metrics(&self) -> Option<String> {
        self.get("metrics")?.body_mut().read_to_string().ok()
    }

    /// The value of a counter or gauge in `/metrics`. The name includes the labels.
    pub fn metric(&self, name: &str) -> Option<f64> {
        self.metrics()?.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
    }

    /// Connects to this node, and waits until it accepts clients.
    pub fn connect(&self) -> redis::Connection {
        wait_until("the node takes clients", || self.try_connect())
    }

    /// Like [`Process::connect`], but doesn't wait.
    pub fn try_connect(&self) -> Option<redis::Connection> {
        let client = match &self.certificates {
            Some(certificates) => certificates.redis(self.client),
            None => redis::Client::open(format!("redis://{}", self.client)).expect("the address is valid"),
        };
        let connection = client.get_connection_with_timeout(self.patience).ok()?;
        connection.set_read_timeout(Some(self.patience)).expect("a time-out can be set");
        Some(connection)
    }
}
