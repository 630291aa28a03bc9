//! A server on loopback with one object, which understands the conditions of all four protocols.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::{Arc, Mutex, MutexGuard};

pub(super) struct Server {
    /// `http://127.0.0.1:PORT`, or the same with `https`.
    pub(super) url: String,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) object: Option<Vec<u8>>,
    generation: u64,
    pub(super) requests: Vec<Request>,
    pub(super) fault: Fault,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum Fault {
    #[default]
    None,
    IgnoresHeader(&'static str),
    /// Like `IgnoresHeader("if-match")`, but only while the object exists, or only while it does not.
    IgnoresIfMatch {
        exists: bool,
    },
    /// Refuses an ETag in quotes. With `checks_others` off, it accepts any without them.
    WantsNoQuotes {
        checks_others: bool,
    },
    /// Answers each write so, and reads as usual.
    AnswersWrites(u16, &'static str),
    Etag(&'static str),
    Answers(u16, &'static str),
    /// Carries out a write, and closes the connection without an answer.
    LosesAnswers,
}

pub(super) struct Request {
    /// Method and target.
    pub(super) line: String,
    pub(super) headers: BTreeMap<String, String>,
    body: Vec<u8>,
}

impl Server {
    pub(super) fn start(fault: Fault) -> Self {
        Self::start_with(fault, None)
    }

    pub(super) fn start_with(fault: Fault, tls: Option<Arc<rustls::ServerConfig>>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        let scheme = if tls.is_some() { "https" } else { "http" };
        let url = format!("{scheme}://{}", listener.local_addr().expect("it is bound"));
        let state = Arc::new(Mutex::new(State { fault, ..State::default() }));
        let shared = Arc::clone(&state);
        std::thread::spawn(move || {
            for connection in listener.incoming().flatten() {
                // The client may have left.
                let _ = match tls.clone().map(|tls| rustls::ServerConnection::new(tls).expect("it is complete")) {
                    Some(tls) => serve(rustls::StreamOwned::new(tls, connection), &shared),
                    None => serve(connection, &shared),
                };
            }
        });
        Self { url, state }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("the server does not panic")
    }

    /// A header of the latest request.
    pub(super) fn header(&self, name: &str) -> String {
        self.state().requests.last().and_then(|request| request.headers.get(name).cloned()).unwrap_or_default()
    }
}

fn serve(mut connection: impl Read + Write, state: &Mutex<State>) -> io::Result<()> {
    let request = Request::read(&mut connection);
    if request.line.is_empty() {
        return Ok(());
    }
    let answer = state.lock().expect("no test panics with the lock").answer(request);
    connection.write_all(&answer)
}

impl Request {
    fn read(connection: impl Read) -> Self {
        let mut reader = BufReader::new(connection);
        let mut lines = reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty());
        let line = lines.next().unwrap_or_default().replace(" HTTP/1.1", "");
        let header = |line: String| line.split_once(": ").map(|(name, value)| (name.to_lowercase(), value.to_owned()));
        let headers: BTreeMap<_, _> = lines.filter_map(header).collect();
        let mut body = vec![0; headers.get("content-length").map_or(0, |length| length.parse().expect("a number"))];
        reader.read_exact(&mut body).expect("the body is complete");
        Self { line, headers, body }
    }
}

impl State {
    fn answer(&mut self, request: Request) -> Vec<u8> {
        let (status, body) = match (self.fault, &self.object) {
            (Fault::Answers(status, body), _) => (status, body.into()),
            (Fault::AnswersWrites(status, body), _) if request.line.starts_with("PUT") => (status, body.into()),
            (_, Some(object)) if request.line.starts_with("GET") => (200, object.clone()),
            _ if request.line.starts_with("GET") => (404, Vec::new()),
            _ if !self.allows(&request) => (412, Vec::new()),
            _ => {
                (self.object, self.generation) = (Some(request.body.clone()), self.generation + 1);
                (200, Vec::new())
            }
        };
        self.requests.push(request);
        if self.fault == Fault::LosesAnswers && status == 200 && body.is_empty() {
            return Vec::new();
        }
        let etag = Some(self.etag()).filter(|etag| !etag.is_empty()).map(|etag| format!("ETag: {etag}\r\n"));
        let head = format!(
            "HTTP/1.1 {status} Status\r\n{}x-goog-generation: {}\r\nLast-Modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n\
             Content-Length: {}\r\nConnection: close\r\n\r\n",
            etag.unwrap_or_default(),
            self.generation,
            body.len()
        );
        [head.into_bytes(), body].concat()
    }

    fn allows(&self, request: &Request) -> bool {
        let exists = self.object.is_some();
        let generation = if exists { self.generation } else { 0 };
        request.headers.iter().all(|(name, value)| match name.as_str() {
            name if matches!(self.fault, Fault::IgnoresHeader(ignored) if ignored == name) => true,
            "if-match" => match self.fault {
                Fault::WantsNoQuotes { checks_others } => {
                    !value.contains('"') && (!checks_others || exists && format!("\"{value}\"") == self.etag())
                }
                fault => fault == Fault::IgnoresIfMatch { exists } || exists && *value == self.etag(),
            },
            "if-none-match" => !exists,
            "x-goog-if-generation-match" => *value == generation.to_string(),
            _ => true,
        })
    }

    fn etag(&self) -> String {
        if let Fault::Etag(etag) = self.fault { etag.to_owned() } else { format!("\"v{}\"", self.generation) }
    }
}
