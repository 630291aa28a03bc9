//! The admin port: a node's status over HTTP/1.1, for operators, scripts and Prometheus.
//!
//! | route | response |
//! |---|---|
//! | `GET /` | the web page for operators, which requests `/cluster` each second |
//! | `GET /status` | 200 and a [`StatusView`] as JSON |
//! | `GET /cluster` | 200 and a [`ClusterView`] as JSON: the status of all nodes, and recent events |
//! | `GET /history?since=MS` | 200 and a [`LoadView`] as JSON: the node's load in the last hour, or since a Unix time in milliseconds |
//! | `GET /cluster/history?since=MS` | 200 and a [`ClusterLoadView`] as JSON: the same of all nodes |
//! | `GET /config` | 200 and the node's settings as JSON, without secrets |
//! | `GET /healthz` | 200 `ok` while the node's loop answers within 1 s |
//! | `GET /readyz` | 200 `ok` if a linearizable read was just confirmed, and the leader accepts writes |
//! | `POST /transfer` | makes this node, the leader, transfer leadership: to `{"to": 2}` or to the most suitable node; 200 and `{"leader": 2}` afterwards |
//! | `GET /members` | 200 and a [`MembersView`] as JSON: the current configuration |
//! | `POST /members` | applies a [`ChangeRequest`], and returns a [`MembersView`]; 202 if it takes longer than 8 s |
//! | `POST /snapshots` | makes this node take a snapshot; 200 and its [`SnapshotView`] once it is durable, 202 if that takes longer than 8 s |
//! | `POST /keys/rotate` | makes this node, the leader, encrypt with the version of the key in a [`RotateRequest`]; 200 and an [`EncryptionView`] afterwards, 202 if it takes longer than 8 s |
//! | `GET /snapshots/INDEX/TERM/OFFSET` | 200 and up to 1 MiB of that snapshot from `OFFSET` on, empty at its end; 410 once it was deleted |
//! | `GET /changes?prefix=P&key=K&since=N` | 200 and the changes of keys as endless [server-sent events](changes); 410 if some are no longer available |
//! | `GET /apps`, and routes below it | the cluster's apps, their deployment and their logs: see `docs/admin-api.md` |
//! | `GET /metrics` | 200 and Prometheus' text format 0.0.4; all names start with `amaters_cluster_` |
//!
//! A rejected change gets 409 and the reason, or 421 if it must be sent to another node, the
//! `leader`, if known. If the node does not answer, the response is 503 with the reason; `/metrics`
//! then has `amaters_cluster_up 0` and omits the node's metrics. An error with `"reason":
//! "unknown-outcome"` is no refusal: the change may have been made, or may still be. Unknown paths get 404, other
//! methods 405, and invalid bodies 400 or 422, with `{"error": …}`.
//!
//! # Authorization
//!
//! Operators' certificates have all permissions, as does everyone without TLS until the user
//! `default` is changed. Other clients authenticate as a user of the cluster with HTTP Basic
//! authentication; invalid credentials get 401. The user needs `+info` or `+@admin`; for
//! `/changes`, `+changes` and permissions for the keys; for `/snapshots/…`, `+@admin ~*`; and for
//! each `POST`, `+@admin`. Otherwise, the response is 403. Nodes may read with their certificates,
//! and add themselves.
//!
//! `/healthz` and `/readyz` need no authorization, since health checks have no password. Each
//! accepted `POST` is logged with its sender.
//!
//! # Limits
//!
//! | what | bound | reason in `amaters_cluster_admin_closes_total` |
//! |---|---|---|
//! | connections | 256 authenticated and 256 others: the oldest is closed for a new one | `crowded_out` |
//! | TLS handshake | 5 s | `slow_handshake`, `tls_…` |
//! | a request's header, from its first byte or the start of the connection | 5 s, 16 KiB | `slow_header`, `malformed` |
//! | a request and its answer | 10 s | `slow_request` |
//! | a request's body | 64 KiB, or 512 KiB of a component (413) | |
//! | a connection between two requests | 60 s | `idle` |
//! | a stream that the client does not read | 30 s | `slow_stream` |

mod address_check;
mod authentication;
mod authorization;
pub mod changes;
mod cluster;
mod cluster_health;
mod control;
pub(crate) mod encryption;
mod history;
mod key_fingerprints;
mod load;
mod members;
mod metrics;
mod page;
mod routes;
#[cfg(test)]
mod tests;
mod timeouts;
mod view;
pub(crate) mod witness;

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use prometheus::Registry;
use tokio::net::TcpStream;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tower::Service;

#[cfg(feature = "apps")]
pub(crate) use {authorization::Requester, routes::CHANGE, routes::error};

pub use cluster::{ClusterView, NodeView};
pub use cluster_health::{ClusterHealth, Severity};
pub use encryption::{ChainHead, EncryptionView, RotateRequest};
pub use history::{EventView, History, RecentEvent};
pub use key_fingerprints::KeyFingerprints;
pub use load::{ClusterLoadView, LoadSample, LoadView};
pub use members::{AddressView, ChangeRequest, MemberRoleView, MemberView, MembersView};
pub use routes::StatusSource;
pub(crate) use routes::UNKNOWN_OUTCOME;
pub(crate) use view::memory_for;
pub use view::{CertificateView, NodeInfo, PeerView, RoleView, SnapshotView, StatesView, StatusView};
pub use witness::WitnessView;

use crate::changes::Feed;
use amaters_cluster::tls::Tls;
use amaters_cluster::transport::{ConnectionLimit, ConnectionSlot};
use authentication::ClientIdentity;
use cluster::StatusCache;
use load::{LoadHistory, PeerLoad};
use metrics::AdminMetrics;
use routes::AdminState;
use timeouts::{PhaseTracker, TrackedStream};

use crate::socket::Port;

/// Maximum number of connections, for authenticated and for unauthenticated ones each. Beyond it,
/// the oldest is closed for a new one.
const CONNECTIONS: usize = 256;

/// Maximum size of an incomplete header, in bytes.
const HEADER_BYTES: usize = 16 << 10;

/// Time for requests to complete when the node stops.
const FAREWELL: Duration = Duration::from_secs(1);

/// Pause after a failed accept, mostly for lack of file descriptors: an immediate retry would fail
/// again.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Serves the admin port until `shutdown` becomes true or its sender is dropped; requests in
/// progress then have a second to complete. The node is only ready while `is_open` says that the
/// client port is open.
///
/// # Errors
/// The registry already has metrics with these names.
pub async fn serve<S: StatusSource>(
    port: impl Into<Port>,
    source: S,
    feed: Feed,
    info: NodeInfo,
    registry: Registry,
    is_open: watch::Receiver<bool>,
    mut shutdown: watch::Receiver<bool>,
) -> prometheus::Result<()> {
    let (port, metrics) = (port.into(), Arc::new(AdminMetrics::register(registry)?));
    let is_local = port.local_addr().is_ok_and(|address| address.ip().is_loopback());
    let Port { listener, tls, access, apps } = port;
    let load = LoadHistory::default();
    let mut recording = pin!(load.clone().keep(source.clone(), info.clients.clone()));
    let state = AdminState {
        source,
        access,
        apps,
        feed,
        info,
        status_cache: StatusCache::default(),
        load,
        peer_load: PeerLoad::default(),
        is_local,
        is_open,
        metrics: Arc::clone(&metrics),
    };
    let router = routes::router(Arc::new(state));
    let (unauthenticated, known, mut connections) =
        (ConnectionLimit::new(CONNECTIONS), ConnectionLimit::new(CONNECTIONS), JoinSet::new());
    loop {
        tokio::select! {
            () = stopped(&mut shutdown) => break,
            never = recording.as_mut() => match never {},
            accepted = listener.accept() => match accepted {
                Ok((stream, remote)) => {
                    let (tls, router, metrics) = (tls.clone(), router.clone(), Arc::clone(&metrics));
                    let places = (unauthenticated.enter(), known.clone());
                    connections.spawn(handle_connection((stream, remote), tls, router, metrics, places, shutdown.clone()));
                }
                Err(error) => {
                    metrics.closed("cannot_accept");
                    tracing::warn!(%error, "can't accept admin connections: check the limit of open files");
                    sleep(ACCEPT_PAUSE).await;
                }
            },
            Some(ended) = connections.join_next() => if let Err(error) = ended {
                tracing::error!(%error, "the task of an admin connection failed");
            },
        }
    }
    drop(listener);
    // Remaining requests are aborted when the set is dropped.
    let _ = timeout(FAREWELL, async { while connections.join_next().await.is_some() {} }).await;
    Ok(())
}

/// The address of a request's client.
#[derive(Clone, Copy, Debug)]
struct RemoteAddress(SocketAddr);

/// A placeholder, never used in practice: [`handle_connection`] adds an address to each request.
impl Default for RemoteAddress {
    fn default() -> Self {
        Self(SocketAddr::from(([0, 0, 0, 0], 0)))
    }
}

/// Notified when a request has been authenticated. Its connection then counts as authenticated, so
/// that a flood of new connections can't close it.
#[derive(Clone, Debug, Default)]
struct AuthenticatedSignal(Arc<Notify>);

/// Handles a connection until it ends. It counts towards the limit of unauthenticated connections
/// until a request is authenticated, and then towards that of authenticated ones.
async fn handle_connection(
    (stream, remote): (TcpStream, SocketAddr),
    tls: Option<Tls>,
    router: Router,
    metrics: Arc<AdminMetrics>,
    (mut place, known): (ConnectionSlot, ConnectionLimit),
    mut shutdown: watch::Receiver<bool>,
) {
    let (stream, caller) = match authentication::ask(stream, tls.as_ref(), &mut place).await {
        Ok(known) => known,
        Err(reason) => {
            metrics.closed(reason);
            tracing::debug!(reason, "an admin connection was refused");
            return;
        }
    };
    let (watch, authenticated) = (PhaseTracker::new(), AuthenticatedSignal::default());
    if matches!(caller, ClientIdentity::Authenticated(_)) {
        authenticated.0.notify_one();
    }
    let service = service_fn(|request: hyper::Request<hyper::body::Incoming>| {
        let (mut router, watch) = (router.clone(), watch.clone());
        let mut request = request.map(Body::new);
        request.extensions_mut().insert(caller.clone());
        request.extensions_mut().insert(RemoteAddress(remote));
        request.extensions_mut().insert(authenticated.clone());
        async move {
            let response = watch.answering(router.call(request)).await;
            if response.as_ref().is_ok_and(changes::is_stream) {
                watch.streaming();
            }
            response
        }
    });
    let io = TokioIo::new(TrackedStream::new(stream, watch.clone()));
    let connection = http1::Builder::new().max_buf_size(HEADER_BYTES).serve_connection(io, service);
    let mut connection = pin!(connection);
    let mut is_known = false;
    let reason = loop {
        tokio::select! {
            outcome = connection.as_mut() => break outcome.err().map(|error| reason(&error)),
            reason = watch.overstayed() => break Some(reason),
            () = authenticated.0.notified(), if !is_known => (place, is_known) = (known.enter(), true),
            () = place.evicted() => break Some("crowded_out"),
            () = stopped(&mut shutdown) => {
                connection.as_mut().graceful_shutdown();
                let _ = connection.await;
                break None;
            }
        }
    };
    if let Some(reason) = reason {
        metrics.closed(reason);
        tracing::debug!(reason, "an admin connection was closed");
    }
}

/// Completes when the node stops.
async fn stopped(shutdown: &mut watch::Receiver<bool>) {
    // An error means that the sender was dropped, which has the same meaning.
    let _ = shutdown.wait_for(|stop| *stop).await;
}

fn reason(error: &hyper::Error) -> &'static str {
    if error.is_parse() {
        "malformed"
    } else if error.is_incomplete_message() {
        "cut_short"
    } else {
        "broken"
    }
}
