//! Proposes commands in client sessions, so they can be repeated until their outcome is known.

use std::sync::Mutex;
use std::time::Duration;

use amaters_cluster::error::with_causes;
use amaters_cluster::{Handle, RaftError, SessionChange, SessionId, SessionStamp};
use bytes::Bytes;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

use super::batches::Item;
use super::{ClusterError, PAUSE};
use crate::lock;

/// Maximum number of commands in a batch: a session has at most so many without an answer.
pub(super) const BATCH_COMMANDS: usize = 64;

/// Time for which a command is repeated while its outcome is unknown, or no leader accepts it.
const PATIENCE: Duration = Duration::from_secs(10);

/// Time without a command after which the cluster ends a session, in milliseconds.
const SESSION_TIMEOUT_MS: u64 = 60_000;

/// A session is not used after this idle time, so it does not end while a command is repeated.
const SESSION_IDLE: Duration = Duration::from_secs(30);

/// Maximum number of sessions, and so of batches at a time.
const SESSIONS: usize = 256;

#[derive(Debug)]
pub(super) struct Sessions {
    node: Handle,
    /// Sessions without a batch, the most recently used one last.
    idle: Mutex<Vec<Session>>,
    permits: Semaphore,
}

#[derive(Debug)]
struct Session {
    id: SessionId,
    /// The number of its next command.
    sequence: u64,
    used: Instant,
}

/// The progress of a command.
struct Progress {
    /// `None` once its result is known.
    item: Option<Item>,
    /// Whether any attempt may have applied it.
    may_be_applied: bool,
}

impl Sessions {
    pub(super) fn new(node: Handle) -> Self {
        Self { node, idle: Mutex::default(), permits: Semaphore::new(SESSIONS) }
    }

    /// Proposes up to [`BATCH_COMMANDS`] commands, and sends each its result.
    pub(super) async fn commit(&self, batch: Vec<Item>) {
        let _permit = self.permits.acquire().await;
        let commands: Vec<_> = batch.iter().map(|(command, _)| command.clone()).collect();
        let mut batch: Vec<_> =
            batch.into_iter().map(|it| Progress { item: Some(it), may_be_applied: false }).collect();
        let Err(error) = self.propose(&commands, &mut batch).await else { return };
        for Progress { item, may_be_applied } in batch {
            let failure = if may_be_applied { ClusterError::Uncertain } else { ClusterError::Unavailable };
            let _ = item.map(|(_, result)| result.send(Err(failure(with_causes(&error))))); // it may have given up
        }
    }

    /// Repeats the whole batch until each command has its result. The session answers those that
    /// were applied before.
    async fn propose(&self, commands: &[Bytes], batch: &mut [Progress]) -> Result<(), RaftError> {
        let deadline = Instant::now() + PATIENCE;
        let mut session = self.session(deadline).await?;
        loop {
            let Session { id, sequence, .. } = session;
            let first = SessionStamp { session: id, sequence, acknowledged: sequence };
            let outcomes = self.node.propose_in_session(first, commands.to_vec()).await;
            let mut failure = None;
            for (progress, outcome) in batch.iter_mut().zip(outcomes) {
                progress.may_be_applied |= !outcome.as_ref().is_err_and(is_refusal);
                match outcome {
                    Ok(outcome) => drop(progress.item.take().map(|(_, result)| result.send(Ok(outcome.result)))),
                    Err(error) if progress.item.is_some() => failure = failure.filter(may_pass).or(Some(error)),
                    Err(_) => {}
                }
            }
            let (has_time, is_new) = (Instant::now() < deadline, batch.iter().all(|it| !it.may_be_applied));
            match failure {
                Some(RaftError::SessionExpired) if has_time && is_new => session = self.session(deadline).await?,
                Some(error @ RaftError::SessionExpired) => return Err(error),
                Some(error) if has_time && may_pass(&error) => sleep(PAUSE).await,
                _ => {
                    // The next batch acknowledges this one, of which nothing can be applied after that.
                    let sequence = sequence + commands.len() as u64;
                    lock(&self.idle).push(Session { id, sequence, used: Instant::now() });
                    return failure.map_or(Ok(()), Err);
                }
            }
        }
    }

    /// An idle session, or a new one.
    async fn session(&self, deadline: Instant) -> Result<Session, RaftError> {
        {
            let mut idle = lock(&self.idle);
            match idle.pop() {
                Some(session) if session.used.elapsed() < SESSION_IDLE => return Ok(session),
                _ => idle.clear(), // the others are older
            }
        }
        loop {
            match self.node.change_session(SessionChange::Open { timeout_ms: SESSION_TIMEOUT_MS }).await {
                Ok(id) => return Ok(Session { id, sequence: 1, used: Instant::now() }),
                Err(error) if may_pass(&error) && Instant::now() < deadline => sleep(PAUSE).await,
                Err(error) => return Err(error),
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
