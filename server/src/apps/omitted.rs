//! Stand-ins for a build without the feature `apps`.

use amaters_cluster::Handle;
use anyhow::{Result, anyhow};
use axum::routing::any;
use axum::{Json, Router, http::StatusCode};
use prometheus::Registry;
use tokio::net::TcpListener;

use crate::cli::Advice;
use crate::cli::options::StartOptions;

const PROBLEM: &str = "this program was built without apps";
const ADVICE: &str = "build it with its default features: `cargo build`";

/// Fails, since this program can neither serve nor deploy apps.
pub(crate) fn check_built() -> Result<()> {
    Err(anyhow!(PROBLEM).context(Advice(ADVICE)))
}

/// The apps of a node that serves none.
pub(crate) struct Apps;

impl Apps {
    pub(crate) fn start(options: &StartOptions, _: Option<TcpListener>, node: Handle, _: &Registry) -> Result<Self> {
        tokio::spawn(super::withdraw(node, options.id));
        Ok(Self)
    }

    pub(crate) fn admin_api(&self) -> AdminApi {
        AdminApi
    }

    pub(crate) async fn stop(self) {}
}

/// Routes that refuse all requests about apps.
#[derive(Clone, Debug)]
pub(crate) struct AdminApi;

impl AdminApi {
    pub(crate) fn router<S: Clone + Send + Sync + 'static>(&self) -> Router<S> {
        let error = serde_json::json!({ "error": format!("{PROBLEM}: ask another node, or {ADVICE}") });
        let refuse = any(move || std::future::ready((StatusCode::NOT_IMPLEMENTED, Json(error.clone()))));
        Router::new().route("/apps", refuse.clone()).route("/apps/{*rest}", refuse)
    }

    pub(crate) fn is_ready(&self) -> bool {
        true
    }
}
