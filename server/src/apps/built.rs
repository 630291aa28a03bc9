//! The apps of a node, and their routes of the admin port.

use std::fmt;

use amaters_cluster::Handle;
use anyhow::{Context as _, Result};
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, Path, RawQuery, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use prometheus::Registry;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::net::TcpListener;
use tokio::time::timeout;
use ukehi_apps::{AppServer, CHUNK_BYTES, Deployment, Deployments, Error, Observer, ServerOptions};

use crate::admin::{CHANGE, Requester, error};
use crate::cli::options::StartOptions;
use crate::resp::acl::KeyAccess;

/// Succeeds, since this program can serve and deploy apps.
pub(crate) fn check_built() -> Result<()> {
    Ok(())
}

/// The apps of a node.
pub(crate) struct Apps {
    /// `None` without `--http`.
    server: Option<AppServer>,
    deployments: Deployments,
}

impl Apps {
    pub(crate) fn start(
        options: &StartOptions,
        port: Option<TcpListener>,
        node: Handle,
        registry: &Registry,
    ) -> Result<Self> {
        let deployments = Deployments::new(node.clone());
        let Some(port) = port else {
            tokio::spawn(super::withdraw(node, options.id));
            return Ok(Self { server: None, deployments });
        };
        tracing::info!("apps are served at {}", port.local_addr()?);
        let (listener, tls) = (port.into_std()?, options.tls.clone());
        let options = ServerOptions { id: options.id, listener, tls, max_connections: options.max_clients };
        let server = AppServer::start(node, options, registry).context("apps can't be served")?;
        Ok(Self { server: Some(server), deployments })
    }

    pub(crate) fn admin_api(&self) -> AdminApi {
        AdminApi { deployments: self.deployments.clone(), observer: self.server.as_ref().map(AppServer::observer) }
    }

    /// Closes the port, and lets requests complete.
    pub(crate) async fn stop(self) {
        if let Some(server) = self.server {
            server.stop().await;
        }
    }
}

/// The routes below `/apps`.
#[derive(Clone)]
pub(crate) struct AdminApi {
    deployments: Deployments,
    observer: Option<Observer>,
}

impl fmt::Debug for AdminApi {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AdminApi").finish_non_exhaustive()
    }
}

impl AdminApi {
    pub(crate) fn router<S: Clone + Send + Sync + 'static>(&self) -> Router<S> {
        Router::new()
            .route("/apps", get(list))
            .route("/apps/chunks", post(upload).layer(DefaultBodyLimit::max(CHUNK_BYTES)))
            .route("/apps/{name}/deploy", post(deploy))
            .route("/apps/{name}/rollback", post(roll_back))
            .route("/apps/{name}/remove", post(remove))
            .route("/apps/{name}/logs", get(logs))
            .with_state(self.clone())
    }

    /// Whether no request of an app would wait for the compiler.
    pub(crate) fn is_ready(&self) -> bool {
        self.observer.as_ref().is_none_or(Observer::is_ready)
    }
}

async fn list(State(api): State<AdminApi>) -> Response {
    respond(async {
        let mut view = api.deployments.list().await?;
        for app in &mut view.apps {
            app.traffic = api.observer.as_ref().and_then(|observer| observer.traffic(&app.name));
        }
        Ok(view)
    })
    .await
}

async fn upload(State(api): State<AdminApi>, chunk: Bytes) -> Response {
    respond(async { Ok(json!({ "sha256": api.deployments.upload(&chunk).await? })) }).await
}

async fn deploy(
    State(api): State<AdminApi>,
    Path(name): Path<String>,
    Extension(requester): Extension<Requester>,
    body: Bytes,
) -> Response {
    let deployment: Deployment = match parse(&body) {
        Ok(deployment) => deployment,
        Err(invalid) => return refuse(&invalid),
    };
    for (prefix, is_writable) in deployment.settings.prefixes(&name).into_values() {
        let access = if is_writable { KeyAccess::BOTH } else { KeyAccess::READ };
        if !requester.login.user().is_some_and(|user| user.may_with_prefix(prefix.as_bytes(), access)) {
            let reason = format!("this user needs the permission ~{prefix}* to give it to an app: see ACL SETUSER");
            return error(StatusCode::FORBIDDEN, &reason);
        }
    }
    respond(api.deployments.deploy(&name, deployment)).await
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Rollback {
    to: Option<u64>,
}

async fn roll_back(State(api): State<AdminApi>, Path(name): Path<String>, body: Bytes) -> Response {
    respond(async {
        let Rollback { to } = if body.is_empty() { Rollback::default() } else { parse(&body)? };
        api.deployments.roll_back(&name, to).await
    })
    .await
}

async fn remove(State(api): State<AdminApi>, Path(name): Path<String>) -> Response {
    respond(async { api.deployments.remove(&name).await.map(|()| json!({ "removed": name })) }).await
}

async fn logs(State(api): State<AdminApi>, Path(name): Path<String>, RawQuery(query): RawQuery) -> Response {
    let Some(since) = query.map_or(Some(0), |query| query.strip_prefix("since=")?.parse().ok()) else {
        return error(StatusCode::BAD_REQUEST, "expected since=NUMBER, the `next` of the last answer");
    };
    Json(api.observer.map(|observer| observer.log(&name, since)).unwrap_or_default()).into_response()
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, Error> {
    serde_json::from_slice(body).map_err(|reason| Error::Invalid(format!("the body is invalid: {reason}")))
}

async fn respond(request: impl Future<Output = Result<impl Serialize, Error>>) -> Response {
    match timeout(CHANGE, request).await {
        Ok(Ok(answer)) => Json(answer).into_response(),
        Ok(Err(failure)) => refuse(&failure),
        Err(_) => refuse(&Error::Uncertain("no majority has answered in time: check `ukehi status`".to_owned())),
    }
}

fn refuse(failure: &Error) -> Response {
    let code = match failure {
        Error::Invalid(_) => StatusCode::BAD_REQUEST,
        Error::NoSuchApp(_) => StatusCode::NOT_FOUND,
        Error::Refused(_) => StatusCode::CONFLICT,
        Error::Unavailable(_) => StatusCode::SERVICE_UNAVAILABLE,
        Error::Uncertain(_) => StatusCode::GATEWAY_TIMEOUT,
    };
    error(code, &failure.to_string())
}
