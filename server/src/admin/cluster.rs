//! `GET /cluster`: the status of all members.
//!
//! The node asks the others at their admin ports, with its certificate if it uses TLS. Answers are
//! cached for half a second, so many viewers cost no more than one.

use std::convert::Infallible;
use std::future::pending;
use std::io::ErrorKind;
use std::time::Duration;

use amaters_cluster::tls::{Socket, Tls};
use axum::Json;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::http::header::HOST;
use axum::response::{IntoResponse, Response};
use futures_util::future::join_all;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use super::authorization::Requester;
use super::cluster_health::ClusterHealth;
use super::history::{self, EventView};
use super::members::{MemberRoleView, MemberView};
use super::routes::{AdminState, SharedAdminState, StatusSource, error};
use super::view::{RoleView, StatusView};

/// Timeout for the answer of another node.
const PATIENCE: Duration = Duration::from_millis(800);

/// Lifetime of cached answers.
const CACHE_LIFETIME: Duration = Duration::from_millis(500);

/// Error for a node that answers 401: it asks for a user, and without TLS this node has no
/// certificate to use instead.
const LOGIN_REQUIRED: &str = "it requires a login: open its own page";

/// Maximum size of an answer.
const ANSWER_BYTES: usize = 1 << 20;

/// The body of `GET /cluster`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ClusterView {
    /// The node that answers.
    pub id: u64,
    /// Unix time in milliseconds, by the clock of the node that answers.
    pub now: u64,
    /// Whether the client may change the cluster.
    pub may_order: bool,
    /// The leader; null if there is none.
    pub leader: Option<u64>,
    /// The latest term that any node knows.
    pub term: u64,
    /// Summary of the cluster's state.
    pub verdict: ClusterHealth,
    /// The members, by their ids.
    pub nodes: Vec<NodeView>,
    /// Recent events on the node that answers, oldest first.
    pub events: Vec<EventView>,
}

/// A member, with its own status.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NodeView {
    /// The member, according to the log.
    #[serde(flatten)]
    pub member: MemberView,
    /// The member's last log entry, according to itself or the leader; null if neither knows.
    pub last: Option<u64>,
    /// Whether the member seems to be down: it does not answer or, if it has no admin address, the
    /// leader does not hear from it, or an election waits for it.
    pub away: bool,
    /// The member's status; null if it did not answer.
    pub status: Option<StatusView>,
    /// Why the member did not answer; null if it did.
    pub error: Option<String>,
}

/// The latest answers of all nodes, and their time.
#[derive(Debug, Default)]
pub(super) struct StatusCache(Mutex<Option<(Instant, Vec<NodeView>)>>);

pub(super) async fn cluster<S: StatusSource>(State(state): SharedAdminState<S>, request: Request) -> Response {
    let may_order = request.extensions().get().is_some_and(Requester::may_order);
    let (id, nodes) = match collect_statuses(&state).await {
        Ok(known) => known,
        Err(reason) => return error(StatusCode::SERVICE_UNAVAILABLE, &reason),
    };
    let leader = leader_id(&nodes);
    let term = nodes.iter().filter_map(|node| Some(node.status.as_ref()?.term)).max().unwrap_or_default();
    let (verdict, events) = (ClusterHealth::of(&nodes, leader), state.info.history.latest());
    Json(ClusterView { id, now: history::now(), may_order, leader, term, verdict, nodes, events }).into_response()
}

/// The leader of the latest term that has one, according to the nodes that answered, and its status
/// if it is one of them. Its own word counts: followers notice late that it has stepped down.
fn leader(nodes: &[NodeView]) -> Option<(u64, Option<&StatusView>)> {
    let statuses = || nodes.iter().filter_map(|node| node.status.as_ref());
    let (term, leader) = statuses().filter_map(|status| Some((status.term, status.leader?))).max()?;
    let own = statuses().find(|status| status.id == leader);
    own.is_none_or(|own| own.role == RoleView::Leader || own.term < term).then_some((leader, own))
}

pub(super) fn leader_id(nodes: &[NodeView]) -> Option<u64> {
    leader(nodes).map(|(id, _)| id)
}

/// The nodes, according to their own answers: the members that the best informed one knows, and any
/// other process that has answered and was not removed. `None` without an answer.
pub(super) fn nodes_of<'a>(answers: impl Iterator<Item = &'a StatusView>) -> Option<Vec<NodeView>> {
    let own = |status: &StatusView| status.members.iter().find(|member| member.id == status.id).cloned();
    // A node may have been asked by two names. It has one role and one term at a time.
    let process = |status: &StatusView| {
        let addresses = own(status).map(|own| (own.address, own.admin));
        (status.id, status.cluster_id.clone(), addresses, status.term, status.role.to_string())
    };
    let mut statuses: Vec<_> = answers.collect();
    statuses.sort_by_key(|status| process(status));
    statuses.dedup_by_key(|status| process(status));
    let knowledge = |it: &&&StatusView| {
        (it.is_founded(), it.leader.is_some(), it.term, it.role == RoleView::Leader, it.config, it.members.len())
    };
    let members = statuses.iter().max_by_key(knowledge)?.members.clone();
    let view = |member, status: Option<&StatusView>| NodeView {
        member,
        last: None,
        away: status.is_none(),
        status: status.cloned(),
        error: None,
    };
    let mut nodes = Vec::new();
    for member in members {
        let status = statuses.iter().position(|status| status.id == member.id).map(|at| statuses.remove(at));
        nodes.push(view(member, status));
    }
    for status in statuses.into_iter().filter(|status| !status.removed) {
        let member = MemberView { id: status.id, address: String::new(), admin: None, role: MemberRoleView::Learner };
        nodes.push(view(member, Some(status)));
    }
    add_leader_view(&mut nodes);
    Some(nodes)
}

/// Sets `last` and `away` of nodes that did not answer to what the leader knows about them.
fn add_leader_view(nodes: &mut [NodeView]) {
    let peers = leader(nodes).and_then(|(_, status)| Some(status?.peers.clone())).unwrap_or_default();
    let awaited: Vec<u64> =
        nodes.iter().filter_map(|node| node.status.as_ref()).flat_map(|it| it.awaited.clone()).collect();
    for node in nodes {
        let peer = peers.iter().find(|peer| peer.id == node.member.id);
        let told = peer.map(|peer| peer.match_index).filter(|index| *index > 0);
        node.last = node.status.as_ref().map(|status| status.last).or(told);
        // A node without an admin address for others can't be queried, so only the others can tell
        // whether it is down.
        let is_missed = peer.map_or(awaited.contains(&node.member.id), |peer| peer.failed);
        node.away &= node.status.is_none() && (node.member.admin.is_some() || is_missed);
    }
}

async fn collect_statuses<S: StatusSource>(state: &AdminState<S>) -> Result<(u64, Vec<NodeView>), String> {
    let own = state.view().await?;
    let id = own.id;
    // Concurrent requests wait here, and get the same answer.
    let mut latest = state.status_cache.0.lock().await;
    if let Some((at, nodes)) = &*latest
        && at.elapsed() < CACHE_LIFETIME
    {
        return Ok((id, nodes.clone()));
    }
    let members = own.members.clone();
    let asking = members.into_iter().map(|member| async {
        let answer = if member.id == id {
            Ok(own.clone())
        } else {
            ask::<StatusView>(state.info.tls.as_ref(), &member, "/status").await
        };
        let (status, error) = answer.map_or_else(|error| (None, Some(error)), |status| (Some(status), None));
        let away = error.as_deref().is_some_and(|error| error != LOGIN_REQUIRED);
        NodeView { member, last: None, away, status, error }
    });
    let mut nodes = join_all(asking).await;
    add_leader_view(&mut nodes);
    *latest = Some((Instant::now(), nodes.clone()));
    Ok((id, nodes))
}

/// Requests the JSON at a path of another node's admin port.
pub(super) async fn ask<T: DeserializeOwned>(tls: Option<&Tls>, member: &MemberView, path: &str) -> Result<T, String> {
    let answer = timeout(PATIENCE, ask_without_limit(tls, member, path)).await;
    answer.unwrap_or_else(|_| Err("no answer within the time limit".to_owned()))
}

async fn ask_without_limit<T: DeserializeOwned>(
    tls: Option<&Tls>,
    member: &MemberView,
    path: &str,
) -> Result<T, String> {
    let Some(address) = &member.admin else {
        return Err("it has no admin address that other nodes can reach".to_owned());
    };
    let stream = TcpStream::connect(address).await.map_err(|error| match error.kind() {
        ErrorKind::ConnectionRefused => format!("connection refused at {address}: check that the node is running"),
        _ => format!("{address}: {error}"),
    })?;
    let socket = match tls {
        None => Socket::Plain(stream),
        Some(tls) => {
            let (socket, answered) = tls.dial(stream).await.map_err(|error| format!("{address}: {error}"))?;
            if answered.0 != member.id {
                return Err(format!("{address} belongs to node {answered}"));
            }
            socket
        }
    };
    let failed = |error: hyper::Error| format!("{address}: {error}");
    let (mut sender, connection) = http1::handshake(TokioIo::new(socket)).await.map_err(failed)?;
    let request = Request::get(path).header(HOST, address).body(Body::empty()).map_err(|error| error.to_string())?;
    let answer = async {
        let response = sender.send_request(request).await.map_err(failed)?;
        let code = response.status();
        let body = axum::body::to_bytes(Body::new(response.into_body()), ANSWER_BYTES).await;
        let body = body.map_err(|error| format!("{address}: {error}"))?;
        if code == StatusCode::UNAUTHORIZED {
            return Err(LOGIN_REQUIRED.to_owned());
        }
        serde_json::from_slice(&body).map_err(|_| format!("{address} answered {code}"))
    };
    let drive = async {
        let _ = connection.await; // errors are returned by the request, too
        pending::<Infallible>().await
    };
    tokio::select! {
        answer = answer => answer,
        never = drive => match never {},
    }
}
