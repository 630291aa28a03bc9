//! An object at an HTTP server with strong ETags and conditional requests (RFC 9110, §13).

use std::time::Duration;

use amaters_cluster::witness::{Witness, WitnessError, WitnessObject, WriteOutcome};
use reqwest::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG, IF_MATCH, IF_NONE_MATCH};
use reqwest::{Client, StatusCode, Url, redirect, retry};

use crate::error::{Busy, first_cause, refused, strong_etag, too_large, unanswered};
use crate::{IDLE_CONNECTION, MAX_OBJECT_BYTES, OpenError, WitnessUrl};

/// An ETag in the form of S3's that no object has.
pub(crate) const WRONG_VERSION: &str = "\"00000000000000000000000000000000\"";

/// The time limit of a connection attempt, which is also that of `object_store`.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) struct HttpObject {
    client: Client,
    /// The client sends its user and password by Basic authentication.
    url: Url,
}

impl HttpObject {
    pub(crate) fn new(url: &WitnessUrl) -> Result<Self, OpenError> {
        let url = url.with_secrets().clone();
        let builder = Client::builder()
            .redirect(redirect::Policy::none())
            .retry(retry::never())
            .connect_timeout(CONNECT_TIMEOUT)
            .pool_idle_timeout(IDLE_CONNECTION);
        // Without TLS, a system without certificates is no obstacle.
        let builder = if url.scheme() == "http" { builder.tls_certs_only([]) } else { builder };
        Ok(Self { client: builder.build().map_err(|error| OpenError::of_client(&error))?, url })
    }
}

impl Witness for HttpObject {
    async fn read(&self) -> Result<Option<WitnessObject>, WitnessError> {
        let request = self.client.get(self.url.clone()).header(CACHE_CONTROL, "no-cache, no-store");
        let mut response = request.send().await.map_err(in_words)?;
        match response.status() {
            StatusCode::OK => {}
            StatusCode::NOT_FOUND | StatusCode::GONE => return Ok(None),
            status => return Err(refused(status, None)),
        }
        let version = strong_etag(response.headers().get(ETAG).and_then(|etag| etag.to_str().ok()))?.to_owned();
        let mut bytes = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(in_words)? {
            bytes.extend_from_slice(&chunk);
            if bytes.len() as u64 > MAX_OBJECT_BYTES {
                return Err(too_large());
            }
        }
        Ok(Some(WitnessObject { version, bytes }))
    }

    async fn write(&self, replaces: Option<&str>, bytes: &[u8]) -> Result<WriteOutcome, WitnessError> {
        let request = self.client.put(self.url.clone()).header(CONTENT_TYPE, "application/octet-stream");
        let request = match replaces {
            Some(version) => request.header(IF_MATCH, version),
            None => request.header(IF_NONE_MATCH, "*"),
        };
        let mut response = request.body(bytes.to_vec()).send().await.map_err(in_words)?;
        match response.status() {
            status if status.is_success() => Ok(WriteOutcome::Written),
            StatusCode::PRECONDITION_FAILED => Ok(WriteOutcome::Conflict),
            // S3 and servers like it answer so if the version to replace does not exist.
            StatusCode::NOT_FOUND if replaces.is_some() => Ok(WriteOutcome::Conflict),
            status @ (StatusCode::NOT_FOUND | StatusCode::CONFLICT) => {
                let body = response.chunk().await.map_err(in_words)?.unwrap_or_default();
                if String::from_utf8_lossy(&body).contains("ConditionalRequestConflict") {
                    return Err(Busy.into());
                }
                // WebDAV creates no folders on the way (RFC 4918, §9.7.1).
                Err(format!("the server answered {status}: create the object's folder, or correct its path").into())
            }
            status => Err(refused(status, None)),
        }
    }
}

fn in_words(error: reqwest::Error) -> WitnessError {
    unanswered(first_cause(&error.without_url()))
}
