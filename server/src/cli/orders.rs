//! Requests that change something, and what their answers prove. A request without a definite answer
//! may have been carried out, so it is never reported as refused.

use std::io::ErrorKind;
use std::time::Duration;

use serde::Serialize;
use serde_json::Value;

use super::nodes::{agent, in_words, url};
use crate::admin::UNKNOWN_OUTCOME;

/// Timeout for the node's answer, which takes up to 8 s.
const ANSWER: Duration = Duration::from_secs(12);

/// What has become of a request.
#[derive(Debug, PartialEq)]
pub(super) enum Outcome {
    /// It was carried out, with this answer.
    Done(Value),
    /// It takes longer, and continues.
    UnderWay,
    /// It was not carried out, and a repetition would not be either.
    Refused(Refusal),
    /// It was not carried out, but may succeed later or at another node.
    NotNow(Refusal),
    /// It may or may not be carried out.
    Unknown(String),
}

/// Why a request was not carried out.
#[derive(Debug, PartialEq)]
pub(super) struct Refusal {
    /// The name for programs; empty if the node gave none.
    pub(super) reason: String,
    pub(super) error: String,
}

/// Sends a request to an admin port, once.
pub(super) fn send(address: &str, path: &str, body: &impl Serialize) -> Outcome {
    let mut response = match agent(ANSWER).post(url(address, path)).send_json(body) {
        Ok(response) => response,
        Err(error) if was_not_sent(&error) => {
            return Outcome::NotNow(Refusal { reason: String::new(), error: in_words(&error) });
        }
        Err(error) => return Outcome::Unknown(in_words(&error)),
    };
    Outcome::of(response.status().as_u16(), response.body_mut().read_json().ok())
}

/// Whether there was no connection, so that the node has not seen the request.
pub(super) fn was_not_sent(error: &ureq::Error) -> bool {
    matches!(error, ureq::Error::HostNotFound | ureq::Error::BadUri(_))
        || matches!(error, ureq::Error::Io(cause) if cause.kind() == ErrorKind::ConnectionRefused)
}

impl Outcome {
    /// Only a 503 with a reason is definite: nodes up to version 0.2.1 give none for unknown outcomes,
    /// and neither do proxies.
    fn of(code: u16, body: Option<Value>) -> Self {
        let text = |key: &str| Some(body.as_ref()?.get(key)?.as_str()?.to_owned());
        let error = text("error").unwrap_or_else(|| format!("it answered {code}"));
        let reason = text("reason").unwrap_or_default();
        match code {
            200 => body.map_or_else(|| Self::Unknown("its answer is incomplete".to_owned()), Self::Done),
            202 => Self::UnderWay,
            _ if reason == UNKNOWN_OUTCOME => Self::Unknown(error),
            421 => Self::NotNow(Refusal { reason, error }),
            503 if !reason.is_empty() => Self::NotNow(Refusal { reason, error }),
            400..500 => Self::Refused(Refusal { reason, error }),
            _ => Self::Unknown(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_definite_answers_are_refusals() {
        for (code, body, expected) in [
            (200, Some(json!({})), "Done"),
            (200, None, "Unknown"),
            (202, None, "UnderWay"),
            (400, Some(json!({ "error": "no", "reason": "not-member" })), "Refused"),
            (403, Some(json!({ "error": "no" })), "Refused"),
            (409, Some(json!({ "error": "late", "reason": "unknown-outcome" })), "Unknown"),
            (421, Some(json!({ "error": "node 2 leads" })), "NotNow"),
            (502, None, "Unknown"),
            (503, Some(json!({ "error": "later", "reason": "not-now" })), "NotNow"),
            (503, Some(json!({ "error": "no answer came", "reason": "unknown-outcome" })), "Unknown"),
            (503, Some(json!({ "error": "no answer came" })), "Unknown"),
        ] {
            let outcome = format!("{:?}", Outcome::of(code, body));
            assert!(outcome.starts_with(expected), "{code}: {outcome}");
        }
    }
}
