//! Errors of settings, and the words for failed requests.

use std::error::Error;
use std::path::PathBuf;

use amaters_cluster::witness::{WitnessError, WriteOutcome};
use reqwest::StatusCode;

/// Why a witness can't be opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The URL is not that of a witness, for this reason.
    #[error("expected s3://BUCKET/NAME, gs://BUCKET/NAME, az://CONTAINER/NAME or https://HOST/PATH, but {0}")]
    Url(String),
    /// A file with settings or credentials exists, but can't be read.
    #[error("{} can't be read", .path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The error of the system.
        source: std::io::Error,
    },
    /// Settings or credentials are missing or invalid.
    #[error("{0}")]
    Settings(String),
}

impl OpenError {
    /// The error of a library that could not build its client.
    pub(crate) fn of_client(error: &(dyn Error + 'static)) -> Self {
        let reason = first_cause(error);
        let advice = if reason.contains("CA certificates") {
            ": install the package ca-certificates, or set SSL_CERT_FILE"
        } else {
            ""
        };
        Self::Settings(format!("{reason}{advice}"))
    }
}

/// A request has not reached the server, or its answer was lost.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Unreached(String);

/// A write was refused because of another one at the same time. It has changed nothing, but the
/// server may not have looked at its condition.
#[derive(Debug, thiserror::Error)]
#[error("the server answered 409 Conflict, since it was busy with another write")]
pub(crate) struct Busy;

/// Takes a write that the server was too [`Busy`] for as a conflict.
pub(crate) fn busy_as_conflict(error: WitnessError) -> Result<WriteOutcome, WitnessError> {
    if error.is::<Busy>() { Ok(WriteOutcome::Conflict) } else { Err(error) }
}

/// Describes a request without an answer.
pub(crate) fn unanswered(cause: String) -> WitnessError {
    if cause.contains("UnknownIssuer") {
        return "the server's certificate is from an unknown authority: name the file with that authority's \
                certificate in SSL_CERT_FILE, or for s3:// in AWS_CA_BUNDLE"
            .into();
    }
    Unreached(cause).into()
}

/// The error that caused all others. The others only add the URL, whose query may be secret.
pub(crate) fn first_cause(error: &(dyn Error + 'static)) -> String {
    std::iter::successors(Some(error), |error| (*error).source()).last().unwrap_or(error).to_string()
}

/// Describes an answer that is no success. `code` is the provider's name for the error.
pub(crate) fn refused(status: StatusCode, code: Option<&str>) -> WitnessError {
    let advice = match (status.as_u16(), code) {
        (_, Some("NoSuchBucket" | "ContainerNotFound")) => ": create the bucket, or correct its name",
        (_, Some("AuthorizationHeaderMalformed")) => ": set AWS_REGION to the bucket's region",
        (_, Some("RequestTimeTooSkewed")) => ": set this machine's clock",
        (_, Some("AccessDenied")) => ": allow these credentials to read and write the object, and to list the bucket",
        (401 | 403, _) => ": check the credentials and their permissions",
        (300..=399, _) => ": name the address that it redirects to",
        (405 | 501, _) => ": expected a server that accepts PUT with If-Match and If-None-Match",
        _ => "",
    };
    let code = code.map(|code| format!(" ({code})")).unwrap_or_default();
    let text = format!("the server answered {status}{code}{advice}");
    // A proxy answers so in the server's place.
    if matches!(status.as_u16(), 407 | 502 | 504) { Unreached(text).into() } else { text.into() }
}

pub(crate) fn too_large() -> WitnessError {
    "the object is too large to be a witness, and is left as it is: choose a name that is not in use".into()
}

/// Checks that an ETag identifies one content, so that `If-Match` can name it (RFC 9110, §13.1.1).
pub(crate) fn strong_etag(etag: Option<&str>) -> Result<&str, WitnessError> {
    match etag {
        Some(etag) if etag.starts_with("W/") => {
            Err("the server sent a weak ETag (W/…): expected a strong one. Check whether a proxy compresses it".into())
        }
        Some(etag) if !etag.is_empty() => Ok(etag),
        _ => Err("the server sent no ETag: expected a server with strong ETags and conditional writes".into()),
    }
}
