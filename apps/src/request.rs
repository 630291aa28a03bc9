//! Finds the app for a request, and runs it within the app's limits.

mod body;
pub(crate) mod failure;
mod streaming;
mod transactional;

use std::sync::Arc;
use std::time::Duration;

use hyper::body::Incoming;
use hyper::header::{HOST, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Request, Response, Uri};
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::{Instant, timeout_at};
use wasmtime_wasi_http::WasiBody;

use crate::app::{App, Services};
use crate::routes::{Routes, Target, below};
use body::RequestBody;
use failure::{Failure, Reason};

/// Time for which a request waits while this node compiles its app.
const LOAD_PATIENCE: Duration = Duration::from_secs(10);

/// Answers the requests of all apps.
pub(crate) struct Handler {
    pub(crate) services: Arc<Services>,
    pub(crate) routes: watch::Receiver<Arc<Routes>>,
}

impl Handler {
    pub(crate) async fn answer(&self, request: Request<Incoming>) -> Response<WasiBody> {
        let (mut head, body) = request.into_parts();
        if head.uri.authority().is_none() && head.headers.get(HOST).is_none_or(|host| host.to_str().is_err()) {
            head.headers.insert(HOST, HeaderValue::from_static("localhost")); // HTTP/1.0 needs none
        }
        let (arrived, mut body, mut outdated) = (Instant::now(), RequestBody::Unread(body), None);
        loop {
            let app = match self.find(head.uri.path(), outdated.as_ref()).await {
                Ok(app) => app,
                Err(failure) => return failure.response(),
            };
            let response = match self.run(&app, &head, &mut body).await {
                Ok(Some(response)) => response,
                Ok(None) => {
                    outdated = Some(app);
                    continue;
                }
                Err(failure) => {
                    app.monitor.failed(&failure);
                    failure.response()
                }
            };
            app.monitor.answered(response.status(), arrived.elapsed());
            return response;
        }
    }

    /// The app of a path. Waits while it is being compiled, or is the `outdated` version.
    async fn find(&self, path: &str, outdated: Option<&Arc<App>>) -> Result<Arc<App>, Failure> {
        let decide = |routes: &Routes| match routes.find(path) {
            None => Some(Err(Failure::new(Reason::NoRoute, "no app has this route"))),
            Some(Target::Broken) => Some(Err(Failure::new(Reason::Unavailable, "the app can't run on this node"))),
            Some(Target::Ready(app)) if outdated.is_none_or(|outdated| !Arc::ptr_eq(outdated, &app)) => Some(Ok(app)),
            Some(Target::Ready(_) | Target::Loading) => None,
        };
        let mut decision = decide(&self.routes.borrow());
        if decision.is_none() {
            let mut routes = self.routes.clone();
            let decided = routes.wait_for(|routes| {
                decision = decide(routes);
                decision.is_some()
            });
            let _ = tokio::time::timeout(LOAD_PATIENCE, decided).await; // the decision says how it has ended
        }
        decision.unwrap_or_else(|| Err(Failure::new(Reason::Unavailable, "this node is still loading the app")))
    }

    /// Returns `None` if the request has had no effect, since another version has become active.
    async fn run(
        &self,
        app: &Arc<App>,
        head: &Parts,
        body: &mut RequestBody,
    ) -> Result<Option<Response<WasiBody>>, Failure> {
        let settings = app.settings();
        let deadline = Instant::now() + settings.timeout;
        body.check_announced_size(settings.max_request_body)?;
        if settings.single_operations {
            let permit = admit(app, deadline).await?;
            let request = Request::from_parts(head_for(app, head), body.take_stream(settings.max_request_body));
            return streaming::run(self.services.clone(), app.clone(), request, permit, deadline).await.map(Some);
        }
        // The body is read first, so slow clients take none of the app's permits.
        let body = timeout_at(deadline, body.buffer(app)).await;
        let body =
            body.map_err(|_| Failure::new(Reason::SlowClient, "the request's body did not arrive in time"))??;
        let _permit = admit(app, deadline).await?;
        let request = || Request::from_parts(head_for(app, head), body.to_body());
        transactional::run(&self.services, app, request, deadline).await
    }
}

/// Waits until the app has fewer requests than its concurrency allows.
async fn admit(app: &App, deadline: Instant) -> Result<OwnedSemaphorePermit, Failure> {
    let permit = timeout_at(deadline, app.requests.clone().acquire_owned()).await.ok().and_then(Result::ok);
    permit.ok_or_else(|| {
        let message = format!("the app is busy with its concurrency of {} requests", app.settings().concurrency);
        Failure::new(Reason::Overloaded, message)
    })
}

/// The head of a request as the app sees it.
fn head_for(app: &App, head: &Parts) -> Parts {
    let mut head = head.clone();
    if app.settings().strip_route
        && let Some(rest) = below(&app.settings().route, head.uri.path())
    {
        let query = head.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        let mut parts = head.uri.clone().into_parts();
        parts.path_and_query = format!("/{}{query}", rest.strip_prefix('/').unwrap_or(rest)).parse().ok();
        head.uri = Uri::from_parts(parts).unwrap_or(head.uri);
    }
    head
}
