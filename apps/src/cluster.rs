//! Queries and commands of the map. Commands are applied at most once, also if they are repeated.

use std::sync::Mutex;
use std::time::Duration;

use amaters_cluster::error::with_causes;
use amaters_cluster::kv::{Database, Outcome, Query, Reply, Slice};
use amaters_cluster::node::Consistency;
use amaters_cluster::{Handle, RaftError, SessionChange, SessionId, SessionStamp};
use bytes::Bytes;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

use crate::lock;

/// Time for which a command is repeated while its outcome is unknown, or no leader accepts it.
const PATIENCE: Duration = Duration::from_secs(10);

/// Pause before a request to the node is repeated.
pub(crate) const PAUSE: Duration = Duration::from_millis(20);

/// Time without a command after which the cluster ends a session, in milliseconds.
const SESSION_TIMEOUT_MS: u64 = 60_000;

/// A session is not used after this idle time, so it does not end while a command is repeated.
const SESSION_IDLE: Duration = Duration::from_secs(30);

/// Maximum number of sessions, and so of commands at a time.
const SESSIONS: usize = 256;

/// The cluster, as one of its nodes reaches it.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) node: Handle,
    /// Sessions without a command, the most recently used one last.
    idle: Mutex<Vec<Session>>,
    sessions: Semaphore,
}

/// A client session with one command at a time.
#[derive(Debug)]
struct Session {
    id: SessionId,
    sequence: u64,
    used: Instant,
}

/// A session in use. It becomes idle when this is dropped, also if its caller has given up: the next
/// command acknowledges this one, which can't be applied after that.
struct BusySession<'a> {
    stamp: SessionStamp,
    /// `None` once the session has expired.
    idle: Option<&'a Mutex<Vec<Session>>>,
}

impl Drop for BusySession<'_> {
    fn drop(&mut self) {
        if let Some(idle) = self.idle {
            lock(idle).push(Session {
                id: self.stamp.session,
                sequence: self.stamp.sequence + 1,
                used: Instant::now(),
            });
        }
    }
}

/// Why a query or command has no result.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum ClusterError {
    /// Nothing was changed.
    #[error("{0}")]
    Unavailable(String),
    /// The command may or may not be applied.
    #[error("{0}")]
    Uncertain(String),
}

impl From<RaftError> for ClusterError {
    /// For requests that change no key.
    fn from(error: RaftError) -> Self {
        Self::Unavailable(with_causes(&error))
    }
}

impl ClusterError {
    pub(crate) fn unexpected_reply() -> Self {
        Self::Unavailable("the map has refused the request: check that all nodes run this version".to_owned())
    }
}

impl Cluster {
    pub(crate) fn new(node: Handle) -> Self {
        Self { node, idle: Mutex::default(), sessions: Semaphore::new(SESSIONS) }
    }

    pub(crate) async fn query(&self, query: Bytes, consistency: Consistency) -> Result<Bytes, ClusterError> {
        let mut answers = self.node.query_within(usize::MAX, vec![query], consistency).await?;
        answers.answers.pop().ok_or_else(ClusterError::unexpected_reply)
    }

    /// The value of a key of the reserved database.
    pub(crate) async fn reserved(&self, key: &str, consistency: Consistency) -> Result<Option<Bytes>, ClusterError> {
        let query = Database::RESERVED.address(Query::Get { key: slice(key) }.encode());
        let answer = self.query(query, consistency).await?;
        let Some(Reply::Value(value)) = Reply::decode(&answer) else { return Err(ClusterError::unexpected_reply()) };
        Ok(value.map(|value| answer.slice_ref(value)))
    }

    /// The keys of the reserved database with this prefix, in order and without the prefix.
    pub(crate) async fn reserved_keys(&self, prefix: &str) -> Result<Vec<String>, ClusterError> {
        let query = Database::RESERVED.address(Query::Keys { pattern: slice(&format!("{prefix}*")) }.encode());
        let answer = self.query(query, Consistency::Local).await?;
        let Some(Reply::Scanned { keys, .. }) = Reply::decode(&answer) else {
            return Err(ClusterError::unexpected_reply());
        };
        Ok(keys.iter().map(|key| String::from_utf8_lossy(&key[prefix.len()..]).into_owned()).collect())
    }

    /// Proposes a command, repeats it until its outcome is known, and returns its result.
    pub(crate) async fn commit(&self, command: Bytes) -> Result<Bytes, ClusterError> {
        let _permit = self.sessions.acquire().await;
        let deadline = Instant::now() + PATIENCE;
        let (mut session, mut is_uncertain) = (self.session(deadline).await?, false);
        loop {
            let error = match self.node.propose_in_session(session.stamp, vec![command.clone()]).await.pop() {
                Some(Ok(outcome)) => return Ok(outcome.result),
                Some(Err(error)) => error,
                None => RaftError::ResponseDropped,
            };
            is_uncertain |= !is_refusal(&error);
            if matches!(error, RaftError::SessionExpired) {
                session.idle = None;
            }
            let has_time = Instant::now() < deadline;
            match error {
                RaftError::SessionExpired if has_time && !is_uncertain => session = self.session(deadline).await?,
                _ if has_time && may_pass(&error) => sleep(PAUSE).await,
                _ if is_uncertain => return Err(ClusterError::Uncertain(with_causes(&error))),
                _ => return Err(error.into()),
            }
        }
    }

    /// An idle session, or a new one.
    async fn session(&self, deadline: Instant) -> Result<BusySession<'_>, ClusterError> {
        let busy = |session, sequence| BusySession {
            stamp: SessionStamp { session, sequence, acknowledged: sequence },
            idle: Some(&self.idle),
        };
        {
            let mut idle = lock(&self.idle);
            match idle.pop() {
                Some(session) if session.used.elapsed() < SESSION_IDLE => {
                    return Ok(busy(session.id, session.sequence));
                }
                _ => idle.clear(), // the others are older
            }
        }
        loop {
            match self.node.change_session(SessionChange::Open { timeout_ms: SESSION_TIMEOUT_MS }).await {
                Ok(id) => return Ok(busy(id, 1)),
                Err(error) if may_pass(&error) && Instant::now() < deadline => sleep(PAUSE).await,
                Err(error) => return Err(error.into()),
            }
        }
    }
}

/// Whether this attempt has certainly not applied the command.
fn is_refusal(error: &RaftError) -> bool {
    use RaftError::{LogFull, SessionExpired, SessionFull, ShuttingDown, TooLarge};
    error.is_retryable() || matches!(error, LogFull | SessionExpired | SessionFull | ShuttingDown | TooLarge)
}

/// Whether another attempt may succeed within seconds.
fn may_pass(error: &RaftError) -> bool {
    use RaftError::{NoLeader, NotLeader, NotReady, Overloaded, StateReplaced, UnknownOutcome};
    matches!(error, NoLeader { .. } | NotLeader { .. } | NotReady | Overloaded | StateReplaced | UnknownOutcome { .. })
}

/// The replies to the steps of a transaction that had no conflict.
pub(crate) fn replies(result: &[u8]) -> Result<Vec<Reply<'_>>, ClusterError> {
    match Outcome::decode(result) {
        Some(Outcome::Done(replies)) => Ok(replies),
        Some(Outcome::Changed) | None => Err(ClusterError::unexpected_reply()),
    }
}

pub(crate) fn slice(text: &str) -> &Slice {
    Slice::new(text.as_bytes())
}
