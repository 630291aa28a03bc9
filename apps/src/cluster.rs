//! Queries and commands of the map. Commands are applied at most once, also if they are repeated.

pub(crate) mod batches;
mod sessions;

use std::sync::Arc;
use std::time::Duration;

use amaters_cluster::error::with_causes;
use amaters_cluster::kv::{Database, Outcome, Query, Reply, Slice};
use amaters_cluster::node::Consistency;
use amaters_cluster::{Handle, RaftError};
use bytes::Bytes;
use tokio::time::Instant;

use batches::Batches;
use sessions::{BATCH_COMMANDS, PATIENCE, Sessions};

/// Pause before a request to the node is repeated.
pub(crate) const PAUSE: Duration = Duration::from_millis(20);

/// A longer command is proposed alone, so that it delays no short ones.
const SHORT_COMMAND_BYTES: usize = 1 << 10;

/// The cluster, as one of its nodes reaches it.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) node: Handle,
    sessions: Arc<Sessions>,
    short_commands: Batches,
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
        Self { sessions: Arc::new(Sessions::new(node.clone())), node, short_commands: Batches::default() }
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

    /// Proposes a command, repeats it until its outcome is known, and returns its result. If the
    /// caller gives up before the cluster has accepted the command, it is not proposed again.
    pub(crate) async fn commit(&self, command: Bytes) -> Result<Bytes, ClusterError> {
        let (sessions, alone) = (self.sessions.clone(), (command.len() > SHORT_COMMAND_BYTES).then(Batches::default));
        let deadline = Instant::now() + PATIENCE;
        let send = move |mut batch: Vec<_>| async move {
            while batch.len() > BATCH_COMMANDS {
                let (sessions, part) = (sessions.clone(), batch.split_off(batch.len() - BATCH_COMMANDS));
                tokio::spawn(async move { sessions.commit(part, deadline).await });
            }
            sessions.commit(batch, deadline).await;
        };
        alone.as_ref().unwrap_or(&self.short_commands).submit(command, send).await
    }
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
