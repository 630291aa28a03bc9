//! Requests about apps, at whichever node answers.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow};
use serde::Serialize;
use serde::de::DeserializeOwned;
use ukehi_apps::AppsView;
use ureq::Agent;
use ureq::http::StatusCode;

use crate::cli::Advice;
use crate::cli::nodes::{agent, ask_all, failures, in_words, of_one_cluster, reason, some_answered, statuses, url};
use crate::cli::orders::was_not_sent;

/// Time limit of a request: more than a node's own.
const REQUEST: Duration = Duration::from_secs(12);

/// Time for which a request is repeated while the cluster is unavailable, as during an election.
const PATIENCE: Duration = Duration::from_secs(5);

const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Maximum size of a response, in bytes.
const ANSWER_BYTES: u64 = 32 << 20;

/// The admin ports of a cluster.
pub(super) struct AdminPorts {
    agent: Agent,
    /// The addresses of the nodes that have answered.
    pub(super) addresses: Vec<String>,
    /// The addresses that have not, each with its error.
    pub(super) silent: Vec<String>,
    /// Counts the changes to the next address.
    current: AtomicUsize,
}

/// No node could answer a request in time.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Unavailable(String);

/// Why a request has no answer.
enum Failure {
    /// It has changed nothing, and another node or a later attempt may succeed.
    Passing(String),
    /// It may have been carried out.
    Uncertain(String),
    Final(String),
}

impl AdminPorts {
    /// Finds the cluster's nodes from some of their addresses.
    pub(super) fn find(admin: &[String]) -> Result<Self> {
        let answers = ask_all(admin);
        some_answered(&answers).and_then(|()| of_one_cluster(&answers))?;
        let addresses = statuses(&answers).map(|(address, _)| address.to_owned()).collect();
        Ok(Self {
            agent: agent(REQUEST),
            addresses,
            silent: failures(&answers).collect(),
            current: AtomicUsize::new(0),
        })
    }

    pub(super) fn apps(&self) -> Result<AppsView> {
        self.request("apps", None, true)
    }

    /// Uploads a chunk. That can be repeated safely.
    pub(super) fn upload(&self, chunk: &[u8]) -> Result<()> {
        self.request::<serde_json::Value>("apps/chunks", Some(("application/octet-stream", chunk)), true).map(drop)
    }

    /// Sends a change, at most once.
    pub(super) fn order<T: DeserializeOwned>(&self, path: &str, body: &impl Serialize) -> Result<T> {
        self.request(path, Some(("application/json", &serde_json::to_vec(body)?)), false)
    }

    /// Asks one node, once. `None` if it does not answer now.
    pub(super) fn get_at<T: DeserializeOwned>(&self, address: &str, path: &str) -> Result<Option<T>> {
        match send(&agent(Duration::from_secs(2)), address, path, None) {
            Ok(body) => parse(&body).map(Some),
            Err(Failure::Passing(_) | Failure::Uncertain(_)) => Ok(None),
            Err(Failure::Final(reason)) => Err(anyhow!(reason)),
        }
    }

    fn request<T: DeserializeOwned>(&self, path: &str, body: Option<(&str, &[u8])>, may_repeat: bool) -> Result<T> {
        let (began, mut attempts) = (Instant::now(), 0);
        loop {
            let address = &self.addresses[self.current.load(Ordering::Relaxed) % self.addresses.len()];
            let reason = match send(&self.agent, address, path, body) {
                Ok(body) => return parse(&body),
                Err(Failure::Final(reason)) => return Err(anyhow!(reason)),
                Err(Failure::Uncertain(reason)) if !may_repeat => {
                    let advice = Advice("check `ukehi app list`");
                    return Err(anyhow!("the change may have been made: {address}: {reason}").context(advice));
                }
                Err(Failure::Passing(reason) | Failure::Uncertain(reason)) => reason,
            };
            attempts += 1;
            if began.elapsed() > PATIENCE && attempts >= self.addresses.len() {
                return Err(Unavailable(format!("{address}: {reason}")).into());
            }
            self.current.fetch_add(1, Ordering::Relaxed);
            sleep(RETRY_PAUSE);
        }
    }
}

fn send(agent: &Agent, address: &str, path: &str, body: Option<(&str, &[u8])>) -> Result<String, Failure> {
    let sent = match body {
        None => agent.get(url(address, path)).call(),
        Some((kind, body)) => agent.post(url(address, path)).content_type(kind).send(body),
    };
    let unanswered = |error: ureq::Error| {
        if was_not_sent(&error) { Failure::Passing(in_words(&error)) } else { Failure::Uncertain(in_words(&error)) }
    };
    let mut response = sent.map_err(unanswered)?;
    let text = response.body_mut().with_config().limit(ANSWER_BYTES).read_to_string().map_err(unanswered)?;
    let code = response.status();
    let reason = || reason(&text).unwrap_or_else(|| format!("{address} answered {code}"));
    match code {
        StatusCode::OK => Ok(text),
        StatusCode::SERVICE_UNAVAILABLE | StatusCode::NOT_IMPLEMENTED => Err(Failure::Passing(reason())),
        _ if code.is_server_error() => Err(Failure::Uncertain(reason())),
        StatusCode::NOT_FOUND if path == "apps" => Err(Failure::Final(format!("{address} has no apps: upgrade it"))),
        _ => Err(Failure::Final(reason())),
    }
}

fn parse<T: DeserializeOwned>(body: &str) -> Result<T> {
    serde_json::from_str(body).context("the node's answer is not understood: use the same version of ukehi")
}
