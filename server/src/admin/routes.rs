//! Routes of the admin port.

use std::future::Future;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use amaters_cluster_core::{KeyVersion, MembershipChange, NodeId, Status};
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::header::{
    ACCEPT_LANGUAGE, AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, HOST, ORIGIN, WWW_AUTHENTICATE,
};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use serde_json::json;
use tokio::sync::watch;
use tokio::time::timeout;

use super::address_check::find_wrong_port;
use super::authentication::ClientIdentity;
use super::authorization::{AccessDenied, Requester, is_health_check};
use super::cluster::StatusCache;
use super::load::{LoadHistory, PeerLoad};
use super::members::{ChangeRequest, MembersView};
use super::metrics::AdminMetrics;
use super::view::{NodeInfo, StatusView};
use super::witness::readiness_line;
use super::{AuthenticatedSignal, RemoteAddress, changes, cluster, control, load, page};
use crate::apps::AdminApi;
use crate::changes::Feed;
use crate::resp::Access;
use amaters_cluster::error::{RaftError, RaftResult};
use amaters_cluster::node::Handle;
use amaters_cluster::witness::WitnessStatus;

/// Time after which a node's loop that does not answer counts as stuck.
const ANSWER: Duration = Duration::from_secs(1);

/// Time that a response waits for a membership change or a snapshot: less than the time limit of a
/// request.
pub(crate) const CHANGE: Duration = Duration::from_secs(8);

/// The `reason` of an error after which a change may or may not be made.
pub(crate) const UNKNOWN_OUTCOME: &str = "unknown-outcome";

/// Maximum size of a request's body, in bytes.
const BODY_BYTES: usize = 64 << 10;

/// A node whose status can be read, and whose cluster can be changed.
pub trait StatusSource: Clone + Send + Sync + 'static {
    /// Requests the status from the node's loop.
    fn status(&self) -> impl Future<Output = RaftResult<Status>> + Send;

    /// Requests the status of the witness from the node's loop; `None` without a witness.
    fn witness_status(&self) -> impl Future<Output = RaftResult<Option<WitnessStatus>>> + Send {
        async { Ok(None) }
    }

    /// Waits until the node could answer a linearizable read.
    fn confirm_read(&self) -> impl Future<Output = RaftResult<()>> + Send;

    /// Makes the node, which must be the leader, transfer leadership to `to` or else to the most
    /// suitable node, and waits for the result.
    fn transfer(&self, to: Option<NodeId>) -> impl Future<Output = RaftResult<()>> + Send;

    /// Makes the node take a snapshot, and waits until it is durable.
    fn take_snapshot(&self) -> impl Future<Output = RaftResult<()>> + Send;

    /// Makes the node, which must be the leader, encrypt with this version of the key, or with the
    /// latest.
    fn rotate_key(&self, version: Option<KeyVersion>) -> impl Future<Output = RaftResult<()>> + Send;

    /// Makes the node, which must be the leader, change the members.
    fn change_membership(&self, change: MembershipChange) -> impl Future<Output = RaftResult<()>> + Send;
}

impl StatusSource for Handle {
    async fn status(&self) -> RaftResult<Status> {
        Self::status(self).await
    }

    async fn witness_status(&self) -> RaftResult<Option<WitnessStatus>> {
        Self::witness_status(self).await
    }

    async fn confirm_read(&self) -> RaftResult<()> {
        Self::query(self, Vec::new()).await.map(drop)
    }

    async fn transfer(&self, to: Option<NodeId>) -> RaftResult<()> {
        Self::transfer(self, to).await
    }

    async fn rotate_key(&self, version: Option<KeyVersion>) -> RaftResult<()> {
        Self::rotate_key(self, version).await
    }

    async fn take_snapshot(&self) -> RaftResult<()> {
        Self::take_snapshot(self).await
    }

    async fn change_membership(&self, change: MembershipChange) -> RaftResult<()> {
        Self::change_membership(self, change).await
    }
}

/// State shared by the routes.
pub(super) struct AdminState<S> {
    pub(super) source: S,
    pub(super) access: Access,
    pub(super) apps: Option<AdminApi>,
    pub(super) feed: Feed,
    pub(super) info: NodeInfo,
    pub(super) status_cache: StatusCache,
    pub(super) load: LoadHistory,
    pub(super) peer_load: PeerLoad,
    /// Whether the port is only reachable from this machine.
    pub(super) is_local: bool,
    /// Whether the client port is open. If it is not, the node is not ready.
    pub(super) is_open: watch::Receiver<bool>,
    pub(super) metrics: Arc<AdminMetrics>,
}

impl<S: StatusSource> AdminState<S> {
    /// The body of `/status`, or an error.
    pub(super) async fn view(&self) -> Result<StatusView, String> {
        let (status, witness) = tokio::join!(self.status(), self.witness());
        Ok(StatusView { witness: witness.map(Into::into), ..StatusView::new(&status?, &self.info) })
    }

    /// The status of the witness; `None` without one, or if the node does not answer.
    async fn witness(&self) -> Option<WitnessStatus> {
        timeout(ANSWER, self.source.witness_status()).await.ok()?.ok()?
    }

    /// The current status, or an error.
    pub(super) async fn status(&self) -> Result<Status, String> {
        match timeout(ANSWER, self.source.status()).await {
            Ok(Ok(status)) => Ok(status),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err(format!("the node's loop did not answer within {} s", ANSWER.as_secs())),
        }
    }
}

pub(super) type SharedAdminState<S> = State<Arc<AdminState<S>>>;

pub(super) fn router<S: StatusSource>(state: Arc<AdminState<S>>) -> Router {
    Router::new()
        .route("/", get(page::html).options(readyz::<S>))
        .route("/page.css", get(page::style))
        .route("/page.js", get(page::script))
        .route("/charts.js", get(page::charts))
        .route("/cluster", get(cluster::cluster::<S>))
        .route("/cluster/history", get(load::of_cluster::<S>))
        .route("/history", get(load::own::<S>))
        .route("/status", get(status::<S>))
        .route("/config", get(config::<S>))
        .route("/healthz", get(healthz::<S>))
        .route("/readyz", get(readyz::<S>))
        .route("/members", get(members::<S>).post(change_members::<S>))
        .route("/metrics", get(metrics::<S>))
        .route("/changes", get(changes::follow::<S>))
        .route("/transfer", post(control::transfer::<S>))
        .route("/keys/rotate", post(control::rotate_key::<S>))
        .route("/snapshots", post(control::take_snapshot::<S>))
        .route("/snapshots/{index}/{term}/{offset}", get(control::snapshot_part::<S>))
        .merge(state.apps.as_ref().map(AdminApi::router).unwrap_or_default())
        .fallback(|| async {
            error(
                StatusCode::NOT_FOUND,
                "expected /, /status, /cluster, /history, /config, /members, /healthz, /readyz, /metrics, /changes, /apps, /transfer, /keys/rotate or /snapshots",
            )
        })
        .method_not_allowed_fallback(|| async {
            error(
                StatusCode::METHOD_NOT_ALLOWED,
                "expected GET; POST for /transfer, /members, /keys/rotate and /snapshots",
            )
        })
        .layer(DefaultBodyLimit::max(BODY_BYTES))
        .layer(from_fn_with_state(Arc::clone(&state), guard::<S>))
        .with_state(state)
}

async fn status<S: StatusSource>(State(state): SharedAdminState<S>) -> Response {
    match state.view().await {
        Ok(view) => Json(view).into_response(),
        Err(reason) => error(StatusCode::SERVICE_UNAVAILABLE, &reason),
    }
}

async fn config<S: StatusSource>(State(state): SharedAdminState<S>) -> Response {
    Json(&state.info.config).into_response()
}

async fn members<S: StatusSource>(State(state): SharedAdminState<S>) -> Response {
    match state.status().await {
        Ok(status) => Json(MembersView::new(&status, &state.info)).into_response(),
        Err(reason) => error(StatusCode::SERVICE_UNAVAILABLE, &reason),
    }
}

/// Changes the members. If the client disconnects, this continues, and `GET /members` shows the
/// result.
async fn change_members<S: StatusSource>(State(state): SharedAdminState<S>, request: Request) -> Response {
    // Browsers send a preflight request before pages of other origins can send JSON, so a link
    // can't change the members.
    let is_json =
        request.headers().get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"application/json"));
    if !is_json {
        return error(StatusCode::UNSUPPORTED_MEDIA_TYPE, "expected content-type: application/json");
    }
    let node = request
        .extensions()
        .get::<Requester>()
        .filter(|requester| requester.login.user().is_none())
        .and_then(|it| it.node);
    let Ok(body) = axum::body::to_bytes(request.into_body(), BODY_BYTES).await else {
        return error(StatusCode::PAYLOAD_TOO_LARGE, &format!("expected a body of at most {BODY_BYTES} bytes"));
    };
    let wanted: ChangeRequest = match serde_json::from_slice(&body) {
        Ok(wanted) => wanted,
        Err(reason) => {
            let expected = "a change such as {\"change\":\"add\",\"id\":4,\"address\":\"HOST:PORT\"}";
            return error(StatusCode::BAD_REQUEST, &format!("expected {expected}: {reason}"));
        }
    };
    if let Some(node) = node
        && !matches!(wanted, ChangeRequest::Add { id, .. } | ChangeRequest::AddLearner { id, .. } if id == node.0)
    {
        return error(StatusCode::FORBIDDEN, &format!("expected an operator: node {node} may only add itself"));
    }
    // Checked here, since the core does not interpret addresses.
    let members_now = state.status().await.map(|status| status.members).unwrap_or_default();
    if let Some(taken) = wanted.taken_address(&members_now) {
        return (StatusCode::BAD_REQUEST, Json(json!({ "error": taken, "reason": "address-taken" }))).into_response();
    }
    if let Some(find_wrong_port) = find_wrong_port(&wanted.new_addresses(&members_now)).await {
        return error(StatusCode::BAD_REQUEST, &find_wrong_port);
    }
    match timeout(CHANGE, state.source.change_membership(wanted.into())).await {
        Ok(Ok(())) => match state.status().await {
            Ok(status) => Json(MembersView::new(&status, &state.info)).into_response(),
            Err(reason) => unconfirmed(&reason),
        },
        Ok(Err(reason)) => refused(&reason),
        Err(_) => (StatusCode::ACCEPTED, Json(json!({ "under_way": true }))).into_response(),
    }
}

fn refused(reason: &RaftError) -> Response {
    match reason {
        RaftError::NotLeader { leader } => (
            StatusCode::MISDIRECTED_REQUEST,
            Json(json!({ "error": reason.to_string(), "leader": leader.map(|leader| leader.0) })),
        )
            .into_response(),
        RaftError::AlreadyMember => named(StatusCode::BAD_REQUEST, reason, "already-member"),
        RaftError::NotMember => named(StatusCode::BAD_REQUEST, reason, "not-member"),
        RaftError::MemberLimits => named(StatusCode::BAD_REQUEST, reason, "limits"),
        RaftError::NotCaughtUp => named(StatusCode::BAD_REQUEST, reason, "not-caught-up"),
        RaftError::NoMajority => named(StatusCode::BAD_REQUEST, reason, "no-majority"),
        RaftError::ChangeUnderWay => named(StatusCode::SERVICE_UNAVAILABLE, reason, "change-under-way"),
        _ if reason.is_retryable() || matches!(reason, RaftError::TransferUnderWay) => {
            named(StatusCode::SERVICE_UNAVAILABLE, reason, "not-now")
        }
        _ => unconfirmed(&reason.to_string()),
    }
}

/// The response if the node can't tell what has become of a change.
pub(super) fn unconfirmed(reason: &str) -> Response {
    (StatusCode::SERVICE_UNAVAILABLE, Json(json!({ "error": reason, "reason": UNKNOWN_OUTCOME }))).into_response()
}

/// Liveness: whether the node's loop answers.
async fn healthz<S: StatusSource>(State(state): SharedAdminState<S>) -> (StatusCode, String) {
    verdict(state.status().await.map(drop))
}

/// Readiness: whether a read and a write would succeed now. A linearizable read is performed, which
/// costs a round of heartbeats for all concurrent reads; with it, the leader reports whether it
/// accepts writes.
async fn readyz<S: StatusSource>(State(state): SharedAdminState<S>) -> (StatusCode, String) {
    let ((code, text), witness) = tokio::join!(readiness(&state), state.witness());
    (code, text + &readiness_line(witness.map(Into::into)))
}

async fn readiness<S: StatusSource>(state: &AdminState<S>) -> (StatusCode, String) {
    if !*state.is_open.borrow() {
        return verdict(Err("the client port is closed: this node is starting or stopping".to_owned()));
    }
    let read = match timeout(ANSWER, state.source.confirm_read()).await {
        Ok(read) => read.map_err(|error| error.to_string()),
        Err(_) => Err(format!("no majority has confirmed a leader within {} ms", ANSWER.as_millis())),
    };
    let status = state.status().await.and_then(|status| ready(&status));
    let has_apps = state.apps.as_ref().is_none_or(AdminApi::is_ready);
    let apps = if has_apps { Ok(()) } else { Err("this node is still compiling its apps".to_owned()) };
    verdict(status.and(read).and(apps)) // the status has the most specific error
}

async fn metrics<S: StatusSource>(State(state): SharedAdminState<S>) -> Response {
    let (status, witness) = tokio::join!(state.status(), state.witness());
    match state.metrics.render(status.ok().as_ref(), witness.as_ref()) {
        Ok(text) => ([(CONTENT_TYPE, prometheus::TEXT_FORMAT)], text).into_response(),
        Err(reason) => error(StatusCode::INTERNAL_SERVER_ERROR, &reason.to_string()),
    }
}

fn ready(status: &Status) -> Result<(), String> {
    if status.removed {
        return Err("this node was removed from its cluster".to_owned());
    }
    if status.returning {
        return Err("this node lost its log, and receives it from the other nodes".to_owned());
    }
    if status.states.no_majority {
        return Err(RaftError::StatesDiffer.to_string());
    }
    if status.states.differing.contains(&status.id) {
        return Err("the state of this node differs from the majority's, and is being replaced".to_owned());
    }
    if status.leader.is_none() {
        let awaited: Vec<_> = status.awaited.iter().map(|node| format!("; waits for node {node}")).collect();
        return Err(format!("no leader is known in term {}{}", status.term, awaited.concat()));
    }
    if !status.takes_writes {
        return Err(format!(
            "the leader, node {}, accepts no writes: the disks of a majority are full or stalled",
            status.leader
        ));
    }
    Ok(())
}

fn verdict(outcome: Result<(), String>) -> (StatusCode, String) {
    match outcome {
        Ok(()) => (StatusCode::OK, "ok\n".to_owned()),
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
    }
}

pub(crate) fn error(code: StatusCode, reason: &str) -> Response {
    (code, Json(json!({ "error": reason }))).into_response()
}

/// An error with a fixed `name`, by which programs can decide what to do.
pub(super) fn named(code: StatusCode, reason: &RaftError, name: &str) -> Response {
    (code, Json(json!({ "error": reason.to_string(), "reason": name }))).into_response()
}

/// Checks the origin, the size and the authorization of each request, and counts responses.
async fn guard<S: StatusSource>(State(state): SharedAdminState<S>, mut request: Request, next: Next) -> Response {
    let caller = request.extensions().get().cloned().unwrap_or(ClientIdentity::Anonymous);
    let remote = request.extensions().get::<RemoteAddress>().copied().unwrap_or_default().0;
    let has_tls = !matches!(caller, ClientIdentity::NoTls);
    // Health checks use any host name or none. Their answers are useless to other web pages.
    let may_be_foreign = is_health_check(request.method(), request.uri().path());
    let foreign = foreign(request.headers(), has_tls, state.is_local).filter(|_| !may_be_foreign);
    let response = if let Some(reason) = foreign {
        error(StatusCode::FORBIDDEN, reason)
    } else if announced(request.headers()) > BODY_BYTES as u64 && request.uri().path() != "/apps/chunks" {
        error(StatusCode::PAYLOAD_TOO_LARGE, &format!("expected a body of at most {BODY_BYTES} bytes"))
    } else {
        let requester = Requester::of(&state.access, (&caller, remote), request.headers(), async {
            state.source.confirm_read().await.is_ok()
        });
        let requester = requester
            .await
            .and_then(|requester| requester.check(request.method(), request.uri().path()).map(|()| requester));
        match requester {
            Ok(requester) => {
                if request.headers().contains_key(AUTHORIZATION)
                    && let Some(authenticated) = request.extensions().get::<AuthenticatedSignal>()
                {
                    authenticated.0.notify_one();
                }
                let order = (request.method() == Method::POST).then(|| request.uri().path().to_owned());
                let user = requester.login.name().to_owned();
                request.extensions_mut().insert(requester);
                let response = next.run(request).await;
                if let Some(order) = order {
                    tracing::info!(%caller, user, code = response.status().as_u16(), "order: POST {order:?}");
                }
                response
            }
            Err(refused) => refuse(refused),
        }
    };
    state.metrics.answered(response.status().as_u16());
    response
}

fn refuse(refused: AccessDenied) -> Response {
    let reason = match refused {
        AccessDenied::NoRight(right) => {
            return error(StatusCode::FORBIDDEN, &format!("this user needs the permission {right}: see ACL SETUSER"));
        }
        AccessDenied::NoLogin => {
            "expected an operator's certificate, or a user and its password: name them with --ca, --cert and --key, or --user"
        }
        AccessDenied::WrongPassword => "invalid user name or password",
    };
    let mut response = error(StatusCode::UNAUTHORIZED, reason);
    response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"ukehi\""));
    response
}

/// Rejects requests from web pages other than this node's own. Browsers name the page's origin in a
/// header. With DNS rebinding, a page's host name can resolve to this machine, so that the browser
/// treats both as the same origin; only the host name reveals it. With TLS, the certificate would
/// not match.
fn foreign(headers: &HeaderMap, has_tls: bool, is_local: bool) -> Option<&'static str> {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let authority = text(HOST).and_then(|host| host.parse::<Authority>().ok());
    let host = authority.as_ref().map_or("", |host| host.host().trim_matches(['[', ']']));
    let is_sure = has_tls || host.eq_ignore_ascii_case("localhost") || host.parse::<IpAddr>().is_ok();
    if headers.contains_key(ORIGIN) {
        let own = format!("{}://{}", if has_tls { "https" } else { "http" }, text(HOST).unwrap_or_default());
        if text(ORIGIN) != Some(&own) {
            return Some("requests from other web pages are not allowed");
        }
    }
    // All browsers send `Accept-Language`, and scripts can't remove it.
    let is_browser = headers.contains_key(ORIGIN) || headers.contains_key(ACCEPT_LANGUAGE);
    if is_browser && !is_sure {
        return Some("without TLS, open this page by the node's IP address, or as localhost");
    }
    (is_local && !is_sure).then_some("expected this machine's address or localhost as the Host")
}

/// The announced length of the body in bytes, which hyper has checked to be a number. It is 0 for
/// chunked bodies: their size is limited while they are read, and hyper closes the connection if a
/// part is left unread.
fn announced(headers: &HeaderMap) -> u64 {
    headers
        .get(CONTENT_LENGTH)
        .and_then(|length| length.to_str().ok())
        .and_then(|length| length.parse().ok())
        .unwrap_or(0)
}
