//! Errors of the interfaces.

use amaters_cluster::RaftError;
use amaters_cluster::error::with_causes;
use amaters_cluster::kv::{Failure, MAX_ANSWER_BYTES};

/// The result of an operation.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why an operation failed: the cases of `error` in `wasi:keyvalue/store`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The component has no bucket of this name.
    #[error("the component has no bucket of this name")]
    NoSuchStore,
    /// The component, or its host, may not do this with the bucket.
    #[error("access to the bucket is denied")]
    AccessDenied,
    /// Any other reason. Nothing was changed, unless the text starts with [`Error::UNCERTAIN`].
    #[error("{0}")]
    Other(String),
}

impl Error {
    /// The start of the text of an error after which a write may or may not be applied.
    pub const UNCERTAIN: &'static str = "UNCERTAIN";

    /// The error of a write that may or may not be applied.
    pub fn uncertain(reason: impl std::fmt::Display) -> Self {
        Self::Other(format!("{} {reason}", Self::UNCERTAIN))
    }

    /// The error of a write that a node did not complete.
    #[must_use]
    pub fn of_write(error: &RaftError) -> Self {
        let is_refused =
            error.is_retryable() || matches!(error, RaftError::TooLarge | RaftError::LogFull | RaftError::ShuttingDown);
        if is_refused { Self::of_read(error) } else { Self::uncertain(with_causes(error)) }
    }

    /// The error of a read that a node did not answer.
    #[must_use]
    pub fn of_read(error: &RaftError) -> Self {
        Self::Other(with_causes(error))
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        Self::Other(match failure {
            Failure::NotAnInteger => "the value is not an integer: `increment` needs decimal text, such as 42".into(),
            Failure::Overflow => "the sum would overflow a signed 64-bit integer".into(),
            Failure::AnswerTooLong => {
                format!("the values have more than {MAX_ANSWER_BYTES} bytes together: read fewer keys at a time")
            }
            Failure::NotUnderstood => "the node does not understand the command: upgrade all nodes".into(),
            other => format!("the map refused the command: {other:?}"),
        })
    }
}
