//! Errors that the node answers in place of an app.

use std::fmt;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::header::{CONTENT_TYPE, HeaderValue, RETRY_AFTER};
use hyper::{Response, StatusCode};
use wasmtime_wasi_http::WasiBody;

use crate::app::App;

/// Why a request has failed.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    pub(crate) reason: Reason,
    /// For the client and the app's log.
    message: String,
    /// Only for the app's log.
    details: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    NoRoute,
    BrokenRequest,
    SlowClient,
    RequestBody,
    Trap,
    NoResponse,
    Memory,
    Limit,
    Timeout,
    Overloaded,
    Conflict,
    Unavailable,
    Uncertain,
}

impl Reason {
    /// The reasons for which a request of an app can fail.
    pub(crate) const ALL: [Self; 12] = [
        Self::BrokenRequest,
        Self::SlowClient,
        Self::RequestBody,
        Self::Trap,
        Self::NoResponse,
        Self::Memory,
        Self::Limit,
        Self::Timeout,
        Self::Overloaded,
        Self::Conflict,
        Self::Unavailable,
        Self::Uncertain,
    ];

    /// The name in metrics and in the header `ukehi-error`, and the status code.
    fn row(self) -> (&'static str, StatusCode) {
        match self {
            Self::NoRoute => ("no-route", StatusCode::NOT_FOUND),
            Self::BrokenRequest => ("broken-request", StatusCode::BAD_REQUEST),
            Self::SlowClient => ("slow-client", StatusCode::REQUEST_TIMEOUT),
            Self::RequestBody => ("request-body", StatusCode::PAYLOAD_TOO_LARGE),
            Self::Trap => ("trap", StatusCode::INTERNAL_SERVER_ERROR),
            Self::NoResponse => ("no-response", StatusCode::INTERNAL_SERVER_ERROR),
            Self::Memory => ("memory", StatusCode::INTERNAL_SERVER_ERROR),
            Self::Limit => ("limit", StatusCode::INTERNAL_SERVER_ERROR),
            Self::Timeout => ("timeout", StatusCode::INTERNAL_SERVER_ERROR),
            Self::Overloaded => ("overloaded", StatusCode::SERVICE_UNAVAILABLE),
            Self::Conflict => ("conflict", StatusCode::SERVICE_UNAVAILABLE),
            Self::Unavailable => ("unavailable", StatusCode::SERVICE_UNAVAILABLE),
            Self::Uncertain => ("uncertain", StatusCode::GATEWAY_TIMEOUT),
        }
    }

    pub(crate) fn name(self) -> &'static str {
        self.row().0
    }
}

impl Failure {
    pub(crate) fn new(reason: Reason, message: impl Into<String>) -> Self {
        Self { reason, message: message.into(), details: None }
    }

    pub(crate) fn with_details(self, details: String) -> Self {
        Self { details: Some(details), ..self }
    }

    pub(crate) fn unavailable(details: String) -> Self {
        Self::new(Reason::Unavailable, "the cluster is not available, and nothing was changed").with_details(details)
    }

    pub(super) fn timeout(app: &App) -> Self {
        Self::new(Reason::Timeout, format!("the app has exceeded its timeout of {:?}", app.settings().timeout))
    }

    /// The same failure for a request that may have had effects. It does not invite a repetition.
    pub(super) fn after_effects(self) -> Self {
        if self.reason == Reason::Overloaded { Self { reason: Reason::Memory, ..self } } else { self }
    }

    pub(super) fn response(&self) -> Response<WasiBody> {
        let (name, status) = self.reason.row();
        let body = Full::new(Bytes::from(format!("{}\n", self.message)));
        let mut response = Response::new(body.map_err(Into::into).boxed_unsync());
        *response.status_mut() = status;
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
        headers.insert("ukehi-error", HeaderValue::from_static(name));
        if status == StatusCode::SERVICE_UNAVAILABLE {
            headers.insert(RETRY_AFTER, HeaderValue::from_static("1"));
        }
        response
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        self.details.iter().try_for_each(|details| write!(f, ": {details}"))
    }
}

impl std::error::Error for Failure {}
