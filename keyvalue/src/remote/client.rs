//! One request at a time, repeated at one node after the other. Writes have numbers in a session
//! (Raft dissertation, §6.3), so that a repeated one is applied once.

use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};

use amaters_cluster::kv::Failure;
use redis::{Connection, ErrorKind, RedisError, ServerError, Value, cmd};

use super::RemoteOptions;
use crate::{Error, Result};

/// Time limit of a connection's set-up, and of each answer: longer than a node's own limit. It
/// doubles each time that it has passed, or a command that takes longer would never get its answer.
const ATTEMPT: Duration = Duration::from_secs(3);
/// Pause after all nodes have been tried.
const PAUSE: Duration = Duration::from_millis(20);
/// A session ends after an hour without writes. One that was unused for this long is replaced
/// first, so that it does not end while a write has no answer.
const MAX_IDLE: Duration = Duration::from_mins(30);

/// Whether a command changes the map.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    Read,
    Write,
}

pub(super) struct Client {
    nodes: Vec<redis::Client>,
    /// Index of the current node in `nodes`.
    turn: usize,
    options: Arc<RemoteOptions>,
    connection: Option<Connection>,
    session: Option<Session>,
}

struct Session {
    id: String,
    /// The number of the current write, or of the last one.
    number: u64,
    used: Instant,
    /// Whether the current connection is in this session.
    is_resumed: bool,
}

/// Why an attempt has failed.
enum Setback {
    /// The command was not applied, and can be repeated.
    NotApplied(String),
    /// The command may have been applied.
    Uncertain(String),
    /// The session does not exist, so this attempt was not applied.
    NoSession,
    /// The login or the command was not allowed, so this attempt was not applied.
    Denied(String),
    /// Another attempt would have the same result.
    Final(Error),
}

impl Client {
    pub(super) fn new(nodes: Vec<redis::Client>, turn: usize, options: Arc<RemoteOptions>) -> Self {
        Self { nodes, turn, options, connection: None, session: None }
    }

    /// Sends a command until its answer is final, or the deadline has passed.
    pub(super) fn ask(&mut self, access: Access, command: &[u8], deadline: Instant) -> Result<Value> {
        if access == Access::Write {
            self.take_number();
        }
        let (mut may_be_applied, mut last) = (false, "none, because all connections were busy".to_owned());
        let (mut attempts, mut limit) = (0, ATTEMPT);
        while Instant::now() < deadline {
            let began = Instant::now();
            let reason = match self.attempt(access, command, limit.min(deadline.saturating_duration_since(began))) {
                Ok(value) => return Ok(value),
                Err(Setback::Final(error)) => return Err(error),
                Err(Setback::Denied(reason)) if may_be_applied => return Err(unknown_outcome(&reason)),
                Err(Setback::Denied(reason)) => {
                    // The interface's error has no text.
                    tracing::warn!(reason, "the cluster denies access");
                    self.connection = None;
                    return Err(Error::AccessDenied);
                }
                Err(Setback::NotApplied(reason)) => reason,
                Err(Setback::Uncertain(reason)) => {
                    may_be_applied = access == Access::Write;
                    reason
                }
                Err(Setback::NoSession) => {
                    self.session = None;
                    if may_be_applied {
                        return Err(unknown_outcome("the session has ended while the write had no answer"));
                    }
                    "the session has ended".to_owned()
                }
            };
            last = format!("{}: {reason}", self.nodes[self.turn].get_connection_info().addr());
            (self.connection, self.turn) = (None, (self.turn + 1) % self.nodes.len());
            if began.elapsed() >= limit {
                limit *= 2;
            }
            attempts += 1;
            if attempts % self.nodes.len() == 0 {
                sleep(PAUSE);
            }
        }
        let reason = format!("the cluster did not answer within {:?}; the last attempt: {last}", self.options.timeout);
        Err(if may_be_applied { unknown_outcome(&reason) } else { Error::Other(reason) })
    }

    /// Ends the session, if its node answers. Otherwise it expires.
    pub(super) fn close(mut self) {
        if self.connection.is_some() && self.session.is_some() {
            self.take_number();
            let close = cmd("SESSION").arg("CLOSE").get_packed_command();
            let _ = self.attempt(Access::Write, &close, ATTEMPT);
        }
    }

    fn take_number(&mut self) {
        self.session.take_if(|session| session.used.elapsed() > MAX_IDLE);
        if let Some(session) = &mut self.session {
            (session.number, session.used) = (session.number + 1, Instant::now());
        }
    }

    fn attempt(&mut self, access: Access, command: &[u8], limit: Duration) -> Result<Value, Setback> {
        let limit = limit.max(Duration::from_millis(1));
        let connection = match self.connection.take() {
            Some(connection) => connection,
            None => {
                self.session.iter_mut().for_each(|session| session.is_resumed = false);
                self.connect(limit)?
            }
        };
        let connection = self.connection.insert(connection);
        set_limit(connection, limit)?;
        if access == Access::Read {
            return exchange(connection, command);
        }
        let session = match &mut self.session {
            Some(session) => session,
            none => none.insert(open_session(connection)?),
        };
        session.write(connection, command)
    }

    fn connect(&self, limit: Duration) -> Result<Connection, Setback> {
        let mut connection = self.nodes[self.turn].get_connection_with_timeout(limit).map_err(|error| {
            if error.kind() == ErrorKind::AuthenticationFailed {
                Setback::Denied(error.to_string())
            } else {
                unsent(&error)
            }
        })?;
        set_limit(&connection, limit)?;
        if let Some((user, password)) = &self.options.login {
            prepare(&mut connection, cmd("AUTH").arg(user).arg(password))?;
        }
        if self.options.local_reads {
            prepare(&mut connection, &cmd("READONLY"))?;
        }
        Ok(connection)
    }
}

impl Session {
    /// `SESSION RESUME` gives the write its number, and confirms the answers to earlier ones.
    fn write(&mut self, connection: &mut Connection, command: &[u8]) -> Result<Value, Setback> {
        let mut resume = cmd("SESSION");
        resume.arg("RESUME").arg(&self.id).arg(self.number);
        if !self.is_resumed {
            // If the node refused, a write that was sent along would be applied outside of the session.
            prepare(connection, &resume)?;
            self.is_resumed = true;
            return exchange(connection, command);
        }
        let both = [&resume.get_packed_command(), command].concat();
        connection
            .send_packed_command(&both)
            .and_then(|()| connection.recv_response())
            .map_err(|error| lost(&error))?;
        receive(connection)
    }
}

fn open_session(connection: &mut Connection) -> Result<Session, Setback> {
    let reply = prepare(connection, cmd("SESSION").arg("OPEN"))?;
    let id = redis::from_redis_value(reply)
        .map_err(|error| Setback::Final(Error::Other(format!("expected the id of a session: {error}"))))?;
    Ok(Session { id, number: 1, used: Instant::now(), is_resumed: false })
}

fn set_limit(connection: &Connection, limit: Duration) -> Result<(), Setback> {
    connection
        .set_read_timeout(Some(limit))
        .and_then(|()| connection.set_write_timeout(Some(limit)))
        .map_err(|error| unsent(&error))
}

/// Sends a command that comes before the caller's, which is not applied whatever happens here.
fn prepare(connection: &mut Connection, command: &redis::Cmd) -> Result<Value, Setback> {
    exchange(connection, &command.get_packed_command()).map_err(|setback| match setback {
        Setback::Uncertain(reason) => Setback::NotApplied(reason),
        other => other,
    })
}

fn exchange(connection: &mut Connection, command: &[u8]) -> Result<Value, Setback> {
    connection.send_packed_command(command).map_err(|error| lost(&error))?;
    receive(connection)
}

fn receive(connection: &mut Connection) -> Result<Value, Setback> {
    match connection.recv_response().map_err(|error| lost(&error))? {
        Value::ServerError(error) => Err(classify(&error)),
        value => Ok(value),
    }
}

/// What an error reply means for the command.
fn classify(error: &ServerError) -> Setback {
    let (code, details) = (error.code(), error.details().unwrap_or_default());
    let starts = |start| details.starts_with(start);
    match code {
        "CLUSTERDOWN" | "TRYAGAIN" | "OOM" | "MISCONF" | "READONLY" => Setback::NotApplied(details.to_owned()),
        "ERR" if starts("this node was removed") || starts("max number of clients") => {
            Setback::NotApplied(details.to_owned())
        }
        "UNCERTAIN" => Setback::Uncertain(details.to_owned()),
        "NOSESSION" => Setback::NoSession,
        "NORESPONSE" => Setback::Final(unknown_outcome("the answer was lost")),
        "ERR" if starts("a node does not understand") => Setback::Final(unknown_outcome(details)),
        "NOAUTH" | "WRONGPASS" | "NOPERM" => Setback::Denied(details.to_owned()),
        "ERR" if starts("value is not an integer") => Setback::Final(Failure::NotAnInteger.into()),
        "ERR" if starts("increment or decrement would overflow") => Setback::Final(Failure::Overflow.into()),
        "ERR" if starts("the values exceed") => Setback::Final(Failure::AnswerTooLong.into()),
        _ => Setback::Final(Error::Other(details.to_owned())),
    }
}

fn unsent(error: &RedisError) -> Setback {
    Setback::NotApplied(error.to_string())
}

fn lost(error: &RedisError) -> Setback {
    Setback::Uncertain(error.to_string())
}

fn unknown_outcome(reason: &str) -> Error {
    Error::uncertain(format_args!("the write may or may not be applied: {reason}"))
}
