//! Proposes commands in client sessions, so they can be repeated until their outcome is known.

use std::sync::Mutex;
use std::time::Duration;

use amaters_cluster::error::with_causes;
use amaters_cluster::{Handle, RaftError, SessionChange, SessionId, SessionStamp};
use bytes::Bytes;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, sleep, timeout_at};

use super::batches::Item;
use super::{ClusterError, PAUSE};
use crate::lock;

/// Maximum number of commands in a batch: a session has at most so many without an answer.
pub(super) const BATCH_COMMANDS: usize = 64;

/// Time for which a command waits for a session, and is repeated while its outcome is unknown or no
/// leader accepts it.
pub(super) const PATIENCE: Duration = Duration::from_secs(10);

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
    command: Bytes,
    /// `None` once its result is known.
    result: Option<oneshot::Sender<Result<Bytes, ClusterError>>>,
    /// Whether any attempt may have applied it.
    may_be_applied: bool,
}

impl Progress {
    fn new((command, result): Item) -> Self {
        Self { command, result: Some(result), may_be_applied: false }
    }

    fn is_awaited(&self) -> bool {
        self.result.as_ref().is_some_and(|result| !result.is_closed())
    }
}

/// Waits until all callers have given up.
async fn abandoned(batch: &mut [Progress]) {
    for result in batch.iter_mut().filter_map(|progress| progress.result.as_mut()) {
        result.closed().await;
    }
}

impl Sessions {
    pub(super) fn new(node: Handle) -> Self {
        Self { node, idle: Mutex::default(), permits: Semaphore::new(SESSIONS) }
    }

    /// Proposes up to [`BATCH_COMMANDS`] commands, and sends each its result.
    pub(super) async fn commit(&self, batch: Vec<Item>, deadline: Instant) {
        let mut batch: Vec<_> = batch.into_iter().map(Progress::new).collect();
        let ready = async { (self.permits.acquire().await, self.session(deadline).await) };
        let ready = tokio::select! {
            biased;
            ready = timeout_at(deadline, ready) => ready,
            () = abandoned(&mut batch) => return,
        };
        let reason = match ready {
            Ok((_permit, Ok(session))) => match self.propose(session, &mut batch, deadline).await {
                Ok(()) => return,
                Err(error) => with_causes(&error),
            },
            Ok((_, Err(error))) => with_causes(&error),
            Err(_) => format!("the cluster has not accepted the command within {PATIENCE:?}"),
        };
        for Progress { result, may_be_applied, .. } in batch {
            let failure = if may_be_applied { ClusterError::Uncertain } else { ClusterError::Unavailable };
            let _ = result.map(|result| result.send(Err(failure(reason.clone())))); // it may have given up
        }
    }

    /// Repeats the whole batch until each command has its result. The session answers those that
    /// were applied before.
    async fn propose(
        &self,
        mut session: Session,
        batch: &mut Vec<Progress>,
        deadline: Instant,
    ) -> Result<(), RaftError> {
        loop {
            // A command that may be applied fixes the positions of the others.
            if batch.iter().all(|it| !it.may_be_applied) {
                batch.retain(Progress::is_awaited);
            }
            let commands = batch.iter().map(|it| it.command.clone()).collect();
            let Session { id, sequence, .. } = session;
            let first = SessionStamp { session: id, sequence, acknowledged: sequence };
            let outcomes = self.node.propose_in_session(first, commands).await;
            let mut failure = None;
            for (progress, outcome) in batch.iter_mut().zip(outcomes) {
                progress.may_be_applied |= !outcome.as_ref().is_err_and(is_refusal);
                match outcome {
                    Ok(outcome) => drop(progress.result.take().map(|result| result.send(Ok(outcome.result)))),
                    Err(error) if progress.result.is_some() => failure = failure.filter(may_pass).or(Some(error)),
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
                    let sequence = sequence + batch.len() as u64;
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

#[cfg(test)]
mod tests {
    use amaters_cluster::kv::{Reply, Write};
    use amaters_cluster::{EngineKind, RaftConfig, RaftNode};

    use super::*;
    use crate::cluster::slice;

    #[test]
    fn late_and_abandoned_commands_are_not_applied() {
        let folder = tempfile::tempdir().unwrap();
        let mut config = RaftConfig::new(1, vec![1]);
        config.request_timeout = 6 * PATIENCE;
        let node = RaftNode::builder(config).engine(EngineKind::Native).data_dir(folder.path()).start().unwrap();
        let sessions = Sessions::new(node.handle());
        let add = |by| {
            let (sender, result) = oneshot::channel();
            ((Write::IncrBy { key: slice("n"), by }.encode(), sender), result)
        };
        tokio::runtime::Runtime::new().unwrap().block_on(async {
            let (busy, (late, result)) = (sessions.permits.acquire_many(SESSIONS.try_into().unwrap()).await, add(100));
            sessions.commit(vec![late], Instant::now() + PAUSE).await;
            assert!(matches!(result.await, Ok(Err(ClusterError::Unavailable(_)))));
            drop(busy);

            let (abandoned, (awaited, result)) = (add(10).0, add(1));
            sessions.commit(vec![abandoned, awaited], Instant::now() + 6 * PATIENCE).await;
            assert_eq!(Reply::decode(&result.await.unwrap().unwrap()), Some(Reply::Integer(1)));
        });
    }
}
