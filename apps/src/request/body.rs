//! Bodies of requests and responses, and their limits.

use bytes::Bytes;
use bytesize::ByteSize;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::{Body, Incoming};
use hyper::{HeaderMap, Response};
use tokio::sync::oneshot;
use wasmtime_wasi_http::p2::bindings::http::types::ErrorCode;
use wasmtime_wasi_http::{Error, WasiBody};

use super::failure::{Failure, Reason};
use crate::app::App;
use crate::sandbox::memory::Reservation;

/// A longer body also counts towards the app's limit on large bodies.
const SMALL_BODY_BYTES: u64 = 16 << 10;

/// The body of a request.
pub(super) enum RequestBody {
    Unread(Incoming),
    Read(Buffered),
}

/// A whole body. It counts towards the app's memory until its last copy is dropped.
#[derive(Clone, Default)]
pub(super) struct Buffered {
    data: Bytes,
    trailers: Option<HeaderMap>,
}

struct ReservedBytes {
    bytes: Vec<u8>,
    reservation: Reservation,
    large: Reservation,
}

impl ReservedBytes {
    fn new(app: &App) -> Self {
        Self { bytes: Vec::new(), reservation: app.memory.reserve(), large: app.large_bodies.reserve() }
    }

    fn extend(&mut self, part: &[u8]) -> Result<(), Failure> {
        let length = (self.bytes.len() + part.len()) as u64;
        if length > SMALL_BODY_BYTES {
            self.large.grow(length - self.large.bytes())?;
        }
        self.reservation.grow(part.len() as u64)?;
        self.bytes.extend_from_slice(part);
        Ok(())
    }
}

impl AsRef<[u8]> for ReservedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl RequestBody {
    pub(super) fn check_announced_size(&self, limit: u64) -> Result<(), Failure> {
        let bytes = match self {
            Self::Unread(body) => body.size_hint().lower(),
            Self::Read(body) => body.data.len() as u64,
        };
        if bytes > limit { Err(request_too_large(limit)) } else { Ok(()) }
    }

    /// Reads the body, so that the request can run several times.
    pub(super) async fn buffer(&mut self, app: &App) -> Result<Buffered, Failure> {
        let limit = app.settings().max_request_body;
        let buffered = match self {
            Self::Read(body) => return Ok(body.clone()),
            Self::Unread(body) => {
                let broken = |_| Failure::new(Reason::BrokenRequest, "the request's body is incomplete");
                Buffered::read(body.map_err(broken), app, limit, request_too_large).await?
            }
        };
        *self = Self::Read(buffered.clone());
        Ok(buffered)
    }

    pub(super) fn take_stream(&mut self, limit: u64) -> WasiBody {
        match std::mem::replace(self, Self::Read(Buffered::default())) {
            Self::Read(body) => body.to_body(),
            Self::Unread(body) => Limited::new(body, usize::try_from(limit).unwrap_or(usize::MAX))
                .map_err(|error| error.downcast().map_or(Error::HttpRequestBodySize(None), |it| Error::Hyper(*it)))
                .boxed_unsync(),
        }
    }
}

impl Buffered {
    pub(super) async fn read(
        mut body: impl Body<Data = Bytes, Error = Failure> + Unpin,
        app: &App,
        limit: u64,
        too_large: fn(u64) -> Failure,
    ) -> Result<Self, Failure> {
        let (mut data, mut trailers) = (ReservedBytes::new(app), None);
        while let Some(frame) = body.frame().await {
            match frame?.into_data() {
                Ok(part) if data.reservation.bytes() + part.len() as u64 > limit => return Err(too_large(limit)),
                Ok(part) => data.extend(&part)?,
                Err(frame) => trailers = frame.into_trailers().ok(),
            }
        }
        Ok(Self { data: if data.bytes.is_empty() { Bytes::new() } else { Bytes::from_owner(data) }, trailers })
    }

    pub(super) fn len(&self) -> usize {
        self.data.len()
    }

    pub(super) fn to_body(&self) -> WasiBody {
        let data = Full::new(self.data.clone()).map_err(Error::from);
        match self.trailers.clone() {
            None => data.boxed_unsync(),
            Some(trailers) => data.with_trailers(std::future::ready(Some(Ok(trailers)))).boxed_unsync(),
        }
    }
}

/// Waits for the head of an instance's response.
pub(super) async fn response_head(
    head: oneshot::Receiver<Result<Response<WasiBody>, ErrorCode>>,
) -> Result<Response<WasiBody>, Failure> {
    let failure = Failure::new(Reason::NoResponse, "the app has sent no response");
    match head.await {
        Ok(Ok(response)) if response.status().is_informational() => {
            Err(failure.with_details(format!("{} is not a final status", response.status())))
        }
        Ok(Ok(response)) => Ok(response),
        Ok(Err(code)) => Err(failure.with_details(format!("it reports {code:?}"))),
        Err(_) => Err(failure),
    }
}

fn request_too_large(limit: u64) -> Failure {
    Failure::new(Reason::RequestBody, format!("the body exceeds the app's max-request-body of {}", ByteSize(limit)))
}

pub(super) fn response_too_large(limit: u64) -> Failure {
    Failure::new(Reason::Limit, format!("the response exceeds the app's max-response-body of {}", ByteSize(limit)))
}

pub(super) fn response_unfinished() -> Failure {
    Failure::new(Reason::NoResponse, "the app has not finished the body of its response")
}
