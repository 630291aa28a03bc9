//! Operations that the admin port performs on a cluster.

use std::sync::Arc;

use amaters_cluster_core::{EntryId, KeyVersion, LogIndex, NodeId, Term};
use axum::Json;
use axum::extract::rejection::{JsonRejection, PathRejection};
use axum::extract::{Path as UrlPath, State};
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use serde::Deserialize;
use serde_json::json;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::encryption::RotateRequest;
use super::routes::{AdminState, CHANGE, StatusSource, UNKNOWN_OUTCOME, error, named, unconfirmed};
use super::view::StatusView;
use amaters_cluster::error::RaftError;
use amaters_cluster::snapshot::SnapshotStoreError;

/// The body of `POST /transfer`.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct TransferRequest {
    /// The new leader; null for the most suitable node.
    to: Option<u64>,
}

pub(super) async fn transfer<S: StatusSource>(
    State(state): State<Arc<AdminState<S>>>,
    body: Result<Option<Json<TransferRequest>>, JsonRejection>,
) -> Response {
    let to = match body {
        Ok(body) => body.map_or_else(TransferRequest::default, |Json(body)| body).to,
        Err(refusal) => {
            return error(refusal.status(), &format!("expected {{\"to\": ID}} or nothing: {}", refusal.body_text()));
        }
    };
    if let Err(reason) = state.source.transfer(to.map(NodeId)).await {
        return refuse(&reason);
    }
    let leader = state.source.status().await.ok().map(|status| status.leader.0);
    Json(json!({ "leader": leader })).into_response()
}

/// Makes the leader encrypt with another version of the key. If the client disconnects, this
/// continues, and `GET /status` shows the version.
pub(super) async fn rotate_key<S: StatusSource>(
    State(state): State<Arc<AdminState<S>>>,
    body: Result<Json<RotateRequest>, JsonRejection>,
) -> Response {
    // Only JSON is accepted: browsers don't let pages of other origins send it without asking this
    // port first.
    let version = match body {
        Ok(Json(body)) => body.version,
        Err(refusal) => {
            return error(
                refusal.status(),
                &format!("expected {{\"version\": NUMBER}} or {{}}: {}", refusal.body_text()),
            );
        }
    };
    match timeout(CHANGE, state.source.rotate_key(version.map(KeyVersion))).await {
        Ok(Ok(())) => {}
        Ok(Err(reason)) => return refuse(&reason),
        Err(_) => return (StatusCode::ACCEPTED, Json(json!({ "under_way": true }))).into_response(),
    }
    match state.source.status().await {
        Ok(status) => Json(StatusView::new(&status, &state.info).encryption).into_response(),
        Err(reason) => unconfirmed(&reason.to_string()),
    }
}

/// Makes this node take a snapshot. If the client disconnects, this continues, and `GET /status`
/// shows the snapshot.
pub(super) async fn take_snapshot<S: StatusSource>(State(state): State<Arc<AdminState<S>>>) -> Response {
    match timeout(CHANGE, state.source.take_snapshot()).await {
        Ok(Ok(())) => {}
        Ok(Err(reason)) => return refuse(&reason),
        Err(_) => return (StatusCode::ACCEPTED, Json(json!({ "under_way": true }))).into_response(),
    }
    match state.source.status().await {
        Ok(status) => Json(StatusView::new(&status, &state.info).snapshot).into_response(),
        Err(reason) => unconfirmed(&reason.to_string()),
    }
}

/// Maximum size of a part of a snapshot: small enough for a slow connection to receive within the
/// time limit of a request.
const PART_BYTES: usize = 1 << 20;

/// Part of a complete snapshot, as stored. Large snapshots are only available in parts, since
/// responses have a time limit.
pub(super) async fn snapshot_part<S: StatusSource>(
    State(state): State<Arc<AdminState<S>>>,
    place: Result<UrlPath<(u64, u64, u64)>, PathRejection>,
) -> Response {
    let Ok(UrlPath((index, term, offset))) = place else {
        return error(StatusCode::BAD_REQUEST, "expected /snapshots/INDEX/TERM/OFFSET, all of them numbers");
    };
    let Some(snapshots) = state.info.snapshots.clone() else {
        return error(StatusCode::GONE, "this node does not store snapshots in files");
    };
    let id = EntryId { index: LogIndex(index), term: Term(term) };
    match spawn_blocking(move || snapshots.get(id)?.read(offset, PART_BYTES)).await {
        Ok(Ok(bytes)) => ([(CONTENT_TYPE, "application/octet-stream")], bytes).into_response(),
        Ok(Err(missing @ SnapshotStoreError::Missing { .. })) => error(StatusCode::GONE, &missing.to_string()),
        Ok(Err(reason)) => error(StatusCode::INTERNAL_SERVER_ERROR, &reason.to_string()),
        Err(_) => error(StatusCode::INTERNAL_SERVER_ERROR, "internal error: a thread failed"),
    }
}

/// The response for a failed operation. Its status code tells whether to ask another node, to
/// change the request, or to retry.
fn refuse(reason: &RaftError) -> Response {
    match reason {
        RaftError::NotLeader { leader } => {
            let leader = leader.map(|leader| leader.0);
            (StatusCode::MISDIRECTED_REQUEST, Json(json!({ "error": reason.to_string(), "leader": leader })))
                .into_response()
        }
        RaftError::ShuttingDown | RaftError::NodeFailed { .. } | RaftError::UnknownOutcome { .. } => {
            unconfirmed(&reason.to_string())
        }
        // The successor may still win its election.
        RaftError::TransferFailed => named(StatusCode::CONFLICT, reason, UNKNOWN_OUTCOME),
        RaftError::KeyNotHeld => named(StatusCode::CONFLICT, reason, "key-not-held"),
        RaftError::KeysBeingRead => named(StatusCode::CONFLICT, reason, "keys-being-read"),
        RaftError::NotReady => named(StatusCode::CONFLICT, reason, "not-ready"),
        RaftError::KeyVersionInUse => named(StatusCode::CONFLICT, reason, "key-version-in-use"),
        RaftError::Keys(source) => error(StatusCode::CONFLICT, &source.to_string()),
        _ => error(StatusCode::CONFLICT, &reason.to_string()),
    }
}
