//! An object in a bucket of S3, GCS or Azure.

use amaters_cluster::witness::{Witness, WitnessError, WitnessObject, WriteOutcome};
use object_store::client::HttpError;
use object_store::path::Path;
use object_store::{ClientConfigKey, Error, GetOptions, ObjectStore, PutMode, RetryConfig, UpdateVersion};
use reqwest::{StatusCode, Url};

use crate::error::{Busy, first_cause, refused, strong_etag, too_large, unanswered};
use crate::proxy::Proxy;
use crate::{IDLE_CONNECTION, MAX_OBJECT_BYTES, OpenError, WitnessUrl};

/// Separates the ETag, which S3 and Azure compare, from the generation, which GCS compares. Both
/// come from HTTP headers, which have no line breaks.
const SEPARATOR: char = '\n';

/// A version that no object has: an ETag in the form of S3's, and a generation in the form of GCS's.
pub(crate) const WRONG_VERSION: &str = "\"00000000000000000000000000000000\"\n1000000000000001";

/// A client for a bucket.
pub(crate) struct Bucket {
    pub(crate) store: Box<dyn ObjectStore>,
    /// Whether it is at its provider's own endpoint, which is known to honour conditions.
    pub(crate) is_at_provider: bool,
    pub(crate) proxy: Proxy,
}

pub(crate) struct BucketObject {
    store: Box<dyn ObjectStore>,
    path: Path,
}

impl BucketObject {
    pub(crate) fn new(store: Box<dyn ObjectStore>, url: &WitnessUrl) -> Result<Self, OpenError> {
        let path = Path::from_url_path(url.with_secrets().path()).map_err(|error| OpenError::Url(error.to_string()))?;
        Ok(Self { store, path })
    }
}

impl Witness for BucketObject {
    async fn read(&self) -> Result<Option<WitnessObject>, WitnessError> {
        let found = match self.store.get_opts(&self.path, GetOptions::default()).await {
            Ok(found) => found,
            Err(error @ Error::NotFound { .. }) if !lacks_bucket(&error) => return Ok(None),
            Err(error) => return Err(in_words(&error)),
        };
        if found.meta.size > MAX_OBJECT_BYTES {
            return Err(too_large());
        }
        let etag = strong_etag(found.meta.e_tag.as_deref())?;
        let version = format!("{etag}{SEPARATOR}{}", found.meta.version.as_deref().unwrap_or_default());
        let bytes = found.bytes().await.map_err(|error| in_words(&error))?;
        Ok(Some(WitnessObject { version, bytes: bytes.into() }))
    }

    async fn write(&self, replaces: Option<&str>, bytes: &[u8]) -> Result<WriteOutcome, WitnessError> {
        let mode = replaces.map_or(PutMode::Create, |version| {
            let (etag, generation) = version.split_once(SEPARATOR).unwrap_or((version, ""));
            let version = (!generation.is_empty()).then(|| generation.to_owned());
            PutMode::Update(UpdateVersion { e_tag: Some(etag.to_owned()), version })
        });
        match self.store.put_opts(&self.path, bytes.to_vec().into(), mode.into()).await {
            Ok(_) => Ok(WriteOutcome::Written),
            Err(error @ Error::AlreadyExists { .. }) if is_busy(&error) => Err(Busy.into()),
            Err(error @ (Error::Precondition { .. } | Error::AlreadyExists { .. })) if !lacks_bucket(&error) => {
                Ok(WriteOutcome::Conflict)
            }
            Err(error) => Err(in_words(&error)),
        }
    }
}

pub(crate) fn no_retries() -> RetryConfig {
    RetryConfig { max_retries: 0, ..RetryConfig::default() }
}

/// The settings of the HTTP client for a provider, or for the server at `endpoint`.
pub(crate) fn client_settings(endpoint: Option<&str>) -> Result<Vec<(ClientConfigKey, String)>, OpenError> {
    let mut settings = vec![(ClientConfigKey::PoolIdleTimeout, format!("{}s", IDLE_CONNECTION.as_secs()))];
    if let Some(endpoint) = endpoint {
        settings.push((ClientConfigKey::AllowHttp, (parse_endpoint(endpoint)?.scheme() == "http").to_string()));
    }
    Ok(settings)
}

/// Checks an endpoint, since `object_store` panics at the first request to one that is no URL.
pub(crate) fn parse_endpoint(endpoint: &str) -> Result<Url, OpenError> {
    let is_plain = endpoint.bytes().all(|byte| byte.is_ascii_graphic() && !b"@?#<>`".contains(&byte));
    let url = Url::parse(endpoint).ok().filter(|url| is_plain && endpoint.starts_with(&format!("{}://", url.scheme())));
    url.filter(|url| matches!(url.scheme(), "http" | "https")).ok_or_else(|| {
        let expected = "http://HOST:PORT or https://HOST, without credentials";
        OpenError::Settings(format!("the endpoint in the variables or the profile is invalid: expected {expected}"))
    })
}

/// The host of an endpoint with TLS.
pub(crate) fn secure_host(endpoint: &str) -> Option<String> {
    parse_endpoint(endpoint).ok().filter(|url| url.scheme() == "https")?.host_str().map(str::to_owned)
}

/// Azure also answers a false `If-None-Match` with 409.
fn is_busy(error: &Error) -> bool {
    let cause = first_cause(error);
    status_in(&cause) == Some(StatusCode::CONFLICT) && error_code(&cause) != Some("BlobAlreadyExists")
}

fn lacks_bucket(error: &Error) -> bool {
    matches!(error_code(&first_cause(error)), Some("NoSuchBucket" | "ContainerNotFound"))
}

/// Describes a failed request. Of an answer's body, only the error's code is used: S3 repeats the
/// request's token there. `object_store` gives status and body only as text.
fn in_words(error: &Error) -> WitnessError {
    let cause = first_cause(error);
    match status_in(&cause) {
        Some(status) => refused(status, error_code(&cause)),
        None if cause.contains("redirect without LOCATION") => {
            "the bucket is in another region: set AWS_REGION to that one".into()
        }
        None if has_http_cause(error) => unanswered(cause),
        None => cause.into(),
    }
}

fn has_http_cause(error: &(dyn std::error::Error + 'static)) -> bool {
    std::iter::successors(Some(error), |error| (*error).source()).any(|cause| cause.is::<HttpError>())
}

fn status_in(cause: &str) -> Option<StatusCode> {
    cause.split_once("status code: ")?.1.get(..3)?.parse().ok()
}

fn error_code(body: &str) -> Option<&str> {
    let (code, _) = body.split_once("<Code>")?.1.split_once("</Code>")?;
    (code.len() <= 64 && code.bytes().all(|byte| byte.is_ascii_alphanumeric())).then_some(code)
}
