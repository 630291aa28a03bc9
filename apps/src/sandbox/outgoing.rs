//! Requests of apps to other services.

use std::sync::Arc;
use std::time::Duration;

use http_body_util::BodyExt as _;
use hyper::body::Body as _;
use hyper::header::HOST;
use hyper::{Request, Response};
use reqwest::{Client, Url, redirect};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use wasmtime_wasi_http::{Error, RequestOptions, WasiBody, WasiHttpHooks};

use crate::metrics::Monitor;
use crate::settings::hosts::AllowedHost;

/// Maximum number of an app's outgoing requests at a time. Further ones wait.
const REQUESTS: usize = 128;

/// Maximum size of one write to a body, in bytes. The host buffers two for each body.
pub(super) const WRITE_BYTES: usize = 64 << 10;

type Completion = Box<dyn Future<Output = Result<(), Error>> + Send>;

/// The client of an app that may call other services.
pub(crate) struct Outgoing {
    hosts: Vec<AllowedHost>,
    client: Client,
    requests: Arc<Semaphore>,
}

impl Outgoing {
    /// `None` without hosts.
    pub(crate) fn new(hosts: Vec<AllowedHost>) -> Result<Option<Self>, String> {
        if hosts.is_empty() {
            return Ok(None);
        }
        // The app gets redirects, and a request that follows one is checked like any other.
        let client = Client::builder().redirect(redirect::Policy::none()).no_proxy().pool_max_idle_per_host(16).build();
        let client = client.map_err(|error| format!("no client for outgoing requests: {}", causes(&error)))?;
        Ok(Some(Self { hosts, client, requests: Arc::new(Semaphore::new(REQUESTS)) }))
    }

    async fn send(&self, url: Url, request: Request<WasiBody>) -> Result<Response<WasiBody>, reqwest::Error> {
        let permit = self.requests.clone().acquire_owned().await;
        let (mut head, body) = request.into_parts();
        head.headers.remove(HOST); // the client takes it from the URL
        let mut request = self.client.request(head.method, url).headers(head.headers);
        if !body.is_end_stream() {
            request = request.body(reqwest::Body::wrap_stream(body.into_data_stream()));
        }
        let broken = move |_| {
            let _held_with_the_body = &permit;
            Error::HttpResponseIncomplete
        };
        Ok(Response::from(request.send().await?).map(|body: reqwest::Body| body.map_err(broken).boxed_unsync()))
    }
}

/// Decides about the outgoing requests of an instance.
pub(super) struct Hooks {
    pub(super) outgoing: Option<Arc<Outgoing>>,
    pub(super) monitor: Arc<Monitor>,
}

impl WasiHttpHooks for Hooks {
    fn send_request(
        &mut self,
        request: Request<WasiBody>,
        options: Option<RequestOptions>,
        _: Completion,
    ) -> Box<dyn Future<Output = Result<(Response<WasiBody>, Completion), Error>> + Send> {
        let (outgoing, monitor) = (self.outgoing.clone(), self.monitor.clone());
        Box::new(async move {
            // The URL that is checked is the one that the client connects to.
            let url = Url::parse(&request.uri().to_string()).map_err(|_| Error::HttpRequestUriInvalid)?;
            let origin = url.origin().ascii_serialization();
            let Some(outgoing) = outgoing.filter(|it| it.hosts.iter().any(|host| host.allows(&url))) else {
                monitor.log.add("node", &format!("a request to {origin} was denied: it is not in outgoing-hosts"));
                return Err(Error::HttpRequestDenied);
            };
            let response = timeout(patience(options.unwrap_or_default()), outgoing.send(url, request)).await;
            let response = response.map_err(|_| Error::ConnectionReadTimeout)?.map_err(|error| {
                let is_connect = error.is_connect();
                monitor.log.add("node", &format!("a request to {origin} failed: {}", causes(&error.without_url())));
                if is_connect { Error::ConnectionRefused } else { Error::HttpProtocolError }
            })?;
            Ok((response, Box::new(async { Ok(()) }) as Completion))
        })
    }

    fn p2_outgoing_body_chunk_size(&mut self) -> usize {
        WRITE_BYTES
    }
}

/// Time limit for the head of a response. The app's own timeout applies in any case.
fn patience(options: RequestOptions) -> Duration {
    let connect = options.connect_timeout.unwrap_or_default();
    options.first_byte_timeout.map_or(Duration::MAX, |first_byte| first_byte.saturating_add(connect))
}

fn causes(error: &reqwest::Error) -> String {
    amaters_cluster::error::with_causes(error)
}
