//! The reads and writes of one run of a request.
//!
//! Reads come from this node's state, and each becomes an expectation. Writes stay in memory. The
//! commit is one command with both, so the request takes effect at one place of the log, where all
//! its reads are true. A run without writes only has to show that its reads were true together, at a
//! time after the request arrived.

mod backend;
mod footprint;
mod listing;
pub(crate) mod turns;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use amaters_cluster::LogIndex;
use amaters_cluster::kv::{self, CheckedTransaction, Conflict, Database, Expected, Query, Reply, Step, Write};
use amaters_cluster::node::Consistency;
use bytes::Bytes;
use tokio::sync::Notify;

use crate::app::{App, Services};
use crate::catalog::active_key;
use crate::cluster::{Cluster, ClusterError, replies, slice};
use crate::lock;
use crate::reads::Reads;
use crate::request::failure::{Failure, Reason};
use footprint::Footprint;
use turns::{KeyId, Turn, Turns};

/// Up to this number of earlier reads, each read checks them all, so a run that has lost a race ends
/// at once. Beyond it, they are checked whenever their number has doubled.
const ALWAYS_CHECKED: usize = 16;

/// Maximum size of a command, in bytes: the limit of a log entry, with room for its envelope.
const MAX_COMMAND_BYTES: usize = (2 << 20) - 1024;

/// Why a run has no effect.
#[derive(Clone, Debug)]
pub(crate) enum Abort {
    /// Another write came first, or has the turn for this key.
    Conflict(KeyId),
    /// Another version of the app has become the active one.
    Outdated,
    /// A read has failed, for this reason.
    Unavailable(String),
    /// The request fails. Its writes may be applied only if the reason says so.
    Failed(Failure),
}

impl From<ClusterError> for Abort {
    fn from(error: ClusterError) -> Self {
        Self::Unavailable(error.to_string())
    }
}

/// A key of the reserved database, and the value that it has while a version may run.
pub(crate) struct ActiveMark {
    key: String,
    value: Option<String>,
}

impl ActiveMark {
    /// Holds while this version is the active one.
    pub(crate) fn of(name: &str, version: u64) -> Self {
        Self { key: active_key(name), value: Some(version.to_string()) }
    }

    /// Always holds, since no app has the empty name.
    fn any_version() -> Self {
        Self { key: active_key(""), value: None }
    }

    fn expected(&self) -> Expected<'_> {
        Expected::Value { key: slice(&self.key), value: self.value.as_deref().map(slice) }
    }
}

/// A transaction, as the backend of one instance.
pub(crate) struct Transaction {
    cluster: Arc<Cluster>,
    reads: Arc<Reads>,
    active_mark: Arc<ActiveMark>,
    /// A linearizable first read saves a query at the end, if the run writes nothing.
    first_read: Consistency,
    /// The ticket of the request's turn.
    ticket: Option<String>,
    state: Mutex<State>,
    aborted: Notify,
}

struct State {
    footprint: Footprint,
    /// Number of the first reads that were true together in the last query that checked any.
    checked: usize,
    /// The keys that other nodes were queueing for at the first read; `None` before it.
    contended: Option<BTreeSet<KeyId>>,
    abort: Option<Abort>,
}

impl Transaction {
    pub(crate) fn new(services: &Services, app: &App, first_read: Consistency, turn: Option<&Turn>) -> Self {
        let footprint = Footprint::new(app.settings().max_keys as usize, app.memory.reserve());
        let state = Mutex::new(State { footprint, checked: 0, contended: None, abort: None });
        let (cluster, active_mark) = (services.cluster.clone(), app.active_mark.clone());
        let ticket = turn.and_then(Turn::ticket).map(str::to_owned);
        Self { cluster, reads: app.reads.clone(), active_mark, first_read, ticket, state, aborted: Notify::new() }
    }

    /// A transaction of a version that need not be the active one. It must not be committed.
    pub(crate) fn trial(services: &Services, app: &App) -> Self {
        Self { active_mark: Arc::new(ActiveMark::any_version()), ..Self::new(services, app, Consistency::Local, None) }
    }

    /// Waits until an operation has found that the run can't succeed.
    pub(crate) async fn aborted(&self) -> Abort {
        loop {
            self.aborted.notified().await;
            if let Some(abort) = lock(&self.state).abort.take() {
                return abort;
            }
        }
    }

    /// Never returns an error to the instance, which could ignore it. The instance is dropped
    /// instead.
    async fn or_abort<T>(&self, result: Result<T, Abort>) -> T {
        match result {
            Ok(value) => return value,
            Err(abort) => lock(&self.state).abort = Some(abort),
        }
        self.aborted.notify_one();
        std::future::pending().await
    }

    pub(crate) fn has_writes(&self) -> bool {
        lock(&self.state).footprint.has_writes()
    }

    /// Whether another node was queueing for this key.
    pub(crate) fn saw_queue(&self, key: KeyId) -> bool {
        lock(&self.state).contended.as_ref().is_some_and(|keys| keys.contains(&key))
    }

    /// Answers queries of database 0 from one state. `record` adds their replies to the footprint.
    async fn read<T>(
        &self,
        queries: Vec<Query<'_>>,
        record: impl FnOnce(&mut Footprint, &[Reply<'_>], LogIndex) -> Result<T, Abort>,
    ) -> Result<T, Abort> {
        let count = queries.len();
        let (query, is_first, checks) = {
            let state = lock(&self.state);
            let (is_first, reads) = (state.contended.is_none(), state.footprint.reads());
            let checks = reads <= ALWAYS_CHECKED || reads >= 2 * state.checked;
            let mut steps: Vec<_> = queries.into_iter().map(|query| (Database::ZERO, Step::Query(query))).collect();
            steps.push((Database::ZERO, Step::Query(Query::Watch(Vec::new()))));
            steps.extend(is_first.then(|| (Database::RESERVED, Step::Query(turns::all_tickets()))));
            let expected = if checks { state.footprint.expected(&self.active_mark) } else { Vec::new() };
            (CheckedTransaction { expected, steps }.encode(), is_first, checks)
        };
        let answer = self.reads.query(query, if is_first { self.first_read } else { Consistency::Local }).await?;
        self.expect_no_conflict(&answer)?;
        let replies = replies(&answer)?;
        let Some(Reply::Watched { as_of, .. }) = replies.get(count) else {
            return Err(ClusterError::unexpected_reply().into());
        };
        let mut state = lock(&self.state);
        let result = record(&mut state.footprint, &replies[..count], *as_of)?;
        state.contended.get_or_insert_with(|| turns::contended_keys(replies.get(count + 1), self.ticket.as_deref()));
        if checks {
            state.checked = state.footprint.reads();
        }
        Ok(result)
    }

    fn expect_no_conflict(&self, result: &[u8]) -> Result<(), Abort> {
        if Reply::decode(result) == Some(Reply::Failed(kv::Failure::TooManyKeys)) {
            return Err(footprint::too_much_listed());
        }
        let Some(conflict) = Conflict::decode(result) else { return Ok(()) };
        Err(lock(&self.state).footprint.key_of(conflict).map_or(Abort::Outdated, Abort::Conflict))
    }

    /// Checks that the reads were true together, at a time after the request arrived.
    pub(crate) async fn validate(&self) -> Result<(), Abort> {
        let is_recent = self.first_read == Consistency::Linearizable;
        let query = {
            let state = lock(&self.state);
            if state.footprint.reads() == if is_recent { state.checked } else { 0 } {
                return Ok(());
            }
            CheckedTransaction { expected: state.footprint.expected(&self.active_mark), steps: Vec::new() }.encode()
        };
        let answer = self.reads.query(query, if is_recent { Consistency::Local } else { Consistency::Linearizable });
        let answer = answer.await?;
        self.expect_no_conflict(&answer)?;
        Ok(replies(&answer).map(drop)?)
    }

    /// Applies the writes if the reads are still true. The same command ends the `turn`.
    pub(crate) async fn commit(&self, turns: &Turns, turn: Option<&mut Turn>) -> Result<(), Abort> {
        if let Some(key) = self.key_to_wait_for(turns, turn.as_deref()) {
            return Err(Abort::Conflict(key));
        }
        let command = self.command();
        if command.len() > MAX_COMMAND_BYTES {
            return Err(footprint::too_much_written());
        }
        let result = self.cluster.commit(command).await.map_err(|error| {
            Abort::Failed(match error {
                ClusterError::Unavailable(reason) => Failure::unavailable(reason),
                ClusterError::Uncertain(reason) => {
                    let message = "no majority has answered in time, so the request may or may not take effect";
                    Failure::new(Reason::Uncertain, message).with_details(reason)
                }
            })
        })?;
        self.expect_no_conflict(&result)?;
        replies(&result)?;
        turn.into_iter().for_each(Turn::forget_ticket);
        Ok(())
    }

    /// A key that this run has read and written, and that other requests are waiting for.
    fn key_to_wait_for(&self, turns: &Turns, turn: Option<&Turn>) -> Option<KeyId> {
        let state = lock(&self.state);
        let is_contended = |key: &KeyId| state.contended.as_ref().is_some_and(|keys| keys.contains(key));
        match turn {
            // With one turn, a request waits for no other: two keys could send it back and forth.
            Some(turn) => Some(turn.key()).filter(|key| turn.ticket().is_none() && is_contended(key)),
            None => state.footprint.updated_keys().find(|key| is_contended(key) || turns.has_queue(*key)),
        }
    }

    fn command(&self) -> Bytes {
        let state = lock(&self.state);
        let mut steps: Vec<_> = state.footprint.writes().map(|write| (Database::ZERO, Step::Write(write))).collect();
        let ticket = self.ticket.as_deref().map(slice);
        steps.extend(ticket.map(|key| (Database::RESERVED, Step::Write(Write::Del(vec![key])))));
        CheckedTransaction { expected: state.footprint.expected(&self.active_mark), steps }.encode()
    }
}
