//! HTTP clients that tell what they know about each request.

use std::io::ErrorKind;
use std::net::SocketAddr;

use ukehi_harness::process::{PATIENCE, wait_until};
use ureq::http::Response;
use ureq::{Agent, Body};

/// Sends each request to the next node.
pub(crate) struct Client {
    agent: Agent,
    nodes: Vec<SocketAddr>,
    turn: usize,
}

/// What a client knows about its request.
#[derive(Debug)]
pub(crate) enum Outcome {
    Answered(Answer),
    /// The node was down, or has said that the request has no effect.
    NotApplied,
    /// The connection broke, or the node does not know.
    Uncertain,
}

/// A response of the app itself.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) location: Option<String>,
    /// Without the end of its line.
    pub(crate) body: String,
}

impl Client {
    pub(crate) fn new(nodes: &[SocketAddr], turn: usize) -> Self {
        let config = Agent::config_builder().http_status_as_error(false).max_redirects(0).proxy(None);
        Self { agent: config.timeout_global(Some(3 * PATIENCE)).build().new_agent(), nodes: nodes.to_vec(), turn }
    }

    pub(crate) fn get(&mut self, path: &str) -> Outcome {
        let url = self.next_url(path);
        outcome(self.agent.get(url).call())
    }

    pub(crate) fn post(&mut self, path: &str, body: &str) -> Outcome {
        let url = self.next_url(path);
        outcome(self.agent.post(url).send(body))
    }

    /// Repeats a `GET` until it is answered.
    pub(crate) fn read(&mut self, path: &str) -> Answer {
        self.until_answered(|client| client.get(path))
    }

    pub(crate) fn until_answered(&mut self, request: impl Fn(&mut Self) -> Outcome) -> Answer {
        wait_until("the app answers", || match request(self) {
            Outcome::Answered(answer) => Some(answer),
            Outcome::NotApplied | Outcome::Uncertain => None,
        })
    }

    fn next_url(&mut self, path: &str) -> String {
        self.turn += 1;
        format!("http://{}{path}", self.nodes[self.turn % self.nodes.len()])
    }
}

fn outcome(response: Result<Response<Body>, ureq::Error>) -> Outcome {
    let mut response = match response {
        Ok(response) => response,
        Err(ureq::Error::Io(error)) if error.kind() == ErrorKind::ConnectionRefused => return Outcome::NotApplied,
        Err(_) => return Outcome::Uncertain,
    };
    let header = |name| response.headers().get(name).map(|value| value.to_str().expect("it is text").to_owned());
    let (error, location) = (header("ukehi-error"), header("location"));
    let Ok(body) = response.body_mut().read_to_string() else { return Outcome::Uncertain };
    match error.as_deref() {
        None => {
            Outcome::Answered(Answer { status: response.status().as_u16(), location, body: body.trim_end().into() })
        }
        Some("uncertain") => Outcome::Uncertain,
        Some("unavailable" | "overloaded" | "conflict" | "timeout") => Outcome::NotApplied,
        Some(other) => panic!("the node has answered with the error {other}: {body}"),
    }
}

impl Outcome {
    pub(crate) fn answer(&self) -> Option<&Answer> {
        if let Self::Answered(answer) = self { Some(answer) } else { None }
    }
}

impl Answer {
    #[track_caller]
    pub(crate) fn expect(&self, status: u16) -> &Self {
        assert_eq!(self.status, status, "{}", self.body);
        self
    }

    pub(crate) fn number(&self) -> u64 {
        self.body.parse().expect("the body is a number")
    }

    /// A number in a flat JSON object, which must not be negative.
    pub(crate) fn field(&self, name: &str) -> u64 {
        let rest = self.body.split_once(&format!("\"{name}\":")).map(|(_, rest)| rest);
        let number = rest.and_then(|rest| rest.split([',', '}']).next()?.parse().ok());
        number.unwrap_or_else(|| panic!("expected a count as {name}, got {}", self.body))
    }
}
