//! The queue of inputs for a node's thread.
//!
//! Sockets, disk and clients add inputs from their own threads. The node's thread takes everything
//! at once, so that a burst costs one lock and one turn. The size is limited: for envelopes by
//! [`MAX_RECEIVED_BYTES`], for requests by the [`Handle`](crate::node::handle::Handle).

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use amaters_cluster_core::{Input, KeyRing, NodeId, SessionChange, SessionStamp, Status, Ticket, Token};
use bytes::Bytes;
use tokio::sync::{Notify, OwnedSemaphorePermit, oneshot, watch};

use crate::error::{RaftError, RaftResult, with_causes};
use crate::node::handle::Outcome;
use crate::node::reads::ReadRequest;
use crate::node::witness::WitnessInput;
use crate::snapshot::SnapshotReport;

/// The maximum number of queued envelope bytes. Connections that receive more have to wait.
const MAX_RECEIVED_BYTES: usize = 64 << 20;

/// The maximum number of envelope bytes in one [turn](crate::engine::Engine::turn), and likewise of
/// command bytes, except for a single larger one. The sandbox has little memory besides the log,
/// and a longer turn delays heartbeats.
const MAX_TURN_BYTES: usize = 4 << 20;

/// A queue with many producers and a single consumer.
#[derive(Default)]
pub(crate) struct Inbox {
    contents: Mutex<InboxContents>,
    filled: Notify,
    room: Notify,
    /// Notifies subscribers that the state machine has changed.
    state: watch::Sender<()>,
    /// Why the node has ended, unless it was requested.
    failure: OnceLock<String>,
}

/// The inputs since the last call of [`Inbox::take`].
#[derive(Default)]
pub(crate) struct InboxContents {
    pub(crate) received: Vec<(NodeId, Vec<u8>)>,
    received_bytes: usize,
    pub(crate) persisted: Option<Ticket>,
    pub(crate) writes: Vec<WriteRequest>,
    pub(crate) sessions: Vec<SessionRequest>,
    pub(crate) reads: Vec<ReadRequest>,
    pub(crate) local_reads: Vec<ReadRequest>,
    pub(crate) controls: Vec<ControlRequest>,
    pub(crate) status: Vec<oneshot::Sender<Status>>,
    /// Results of snapshot jobs.
    pub(crate) snapshots: Vec<SnapshotReport>,
    /// The newest keys from the key source.
    pub(crate) keys: Option<KeyRing>,
    pub(crate) witness: Vec<WitnessInput>,
    pub(crate) storage_failure: Option<Box<dyn std::error::Error + Send + Sync>>,
    pub(crate) closed: bool,
    /// Whether the node is waiting. A notification at any other time would be wasted.
    sleeping: bool,
}

/// Commands of one caller, and the channel for their outcomes.
#[derive(Debug)]
pub(crate) struct WriteRequest {
    pub(crate) commands: Vec<Bytes>,
    /// The position of the first command in a session, if there is one; the others follow it.
    pub(crate) session: Option<SessionStamp>,
    pub(crate) reply: oneshot::Sender<Vec<RaftResult<Outcome>>>,
    /// The commands' share of the memory for requests. It is held until the node has taken them,
    /// even if the caller no longer waits.
    pub(crate) _room: Arc<OwnedSemaphorePermit>,
}

/// A request to open, keep alive or close a session, and the channel for its outcome.
#[derive(Debug)]
pub(crate) struct SessionRequest {
    pub(crate) change: SessionChange,
    pub(crate) reply: oneshot::Sender<Vec<RaftResult<Outcome>>>,
}

/// A request to change the cluster, and the channel for its outcome.
pub(crate) struct ControlRequest {
    /// Creates the core's input from the request's token.
    pub(crate) input: Box<dyn FnOnce(Token) -> Input + Send>,
    pub(crate) reply: oneshot::Sender<RaftResult<()>>,
}

impl fmt::Debug for Inbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Inbox").field("closed", &self.is_closed()).finish_non_exhaustive()
    }
}

impl Inbox {
    /// Takes all inputs, except for envelopes and commands that exceed the size of one turn.
    pub(crate) fn take(&self) -> InboxContents {
        let mut contents = self.lock();
        let received = first_of(&mut contents.received, |(_, envelope)| envelope.len());
        let writes = first_of(&mut contents.writes, |request| request.commands.iter().map(Bytes::len).sum());
        let taken_bytes: usize = received.iter().map(|(_, envelope)| envelope.len()).sum();
        let rest = InboxContents {
            closed: contents.closed,
            received_bytes: contents.received_bytes.saturating_sub(taken_bytes),
            received: std::mem::replace(&mut contents.received, received),
            writes: std::mem::replace(&mut contents.writes, writes),
            ..InboxContents::default()
        };
        let taken = std::mem::replace(&mut *contents, rest);
        drop(contents);
        if taken_bytes > 0 {
            self.room.notify_waiters();
        }
        taken
    }

    /// Resolves when there are inputs. Only one task may wait.
    pub(crate) async fn filled(&self) {
        loop {
            {
                let mut contents = self.lock();
                if !contents.is_empty() {
                    contents.sleeping = false;
                    return;
                }
                contents.sleeping = true;
            }
            self.filled.notified().await;
        }
    }

    /// Adds an input. Returns `false` if the node has ended.
    pub(crate) fn put(&self, change: impl FnOnce(&mut InboxContents)) -> bool {
        let mut contents = self.lock();
        if contents.closed {
            return false;
        }
        change(&mut contents);
        self.wake(contents);
        true
    }

    /// Reports a disk failure. If the node has already ended, logs it, since nobody else would.
    pub(crate) fn disk_failed(&self, failure: impl std::error::Error + Send + Sync + 'static) {
        let mut contents = self.lock();
        if contents.closed {
            tracing::error!("the node's last writes are not on disk: {}", with_causes(&failure));
            return;
        }
        contents.storage_failure = Some(Box::new(failure));
        self.wake(contents);
    }

    /// Adds envelopes once there is enough space. Returns `false` if the node has ended.
    pub(crate) async fn put_received(&self, sender: NodeId, envelopes: Vec<Vec<u8>>) -> bool {
        let bytes: usize = envelopes.iter().map(Vec::len).sum();
        loop {
            let room = self.room.notified();
            {
                let mut contents = self.lock();
                if contents.closed {
                    return false;
                }
                if contents.received_bytes == 0 || contents.received_bytes + bytes <= MAX_RECEIVED_BYTES {
                    contents.received_bytes += bytes;
                    contents.received.extend(envelopes.into_iter().map(|envelope| (sender, envelope)));
                    self.wake(contents);
                    return true;
                }
            }
            room.await;
        }
    }

    fn wake(&self, mut contents: MutexGuard<'_, InboxContents>) {
        let sleeping = std::mem::take(&mut contents.sleeping);
        drop(contents);
        if sleeping {
            self.filled.notify_one();
        }
    }

    /// Notifies subscribers that the state machine has changed.
    pub(crate) fn state_changed(&self) {
        self.state.send_replace(());
    }

    /// Notifies whenever the state machine has changed.
    pub(crate) fn state_changes(&self) -> watch::Receiver<()> {
        self.state.subscribe()
    }

    /// Ends the node with an error, which current and later callers receive.
    pub(crate) fn fail(&self, error: &RaftError) {
        // If there are several errors, the first one is kept, because it explains the others.
        let _ = self.failure.set(with_causes(error));
        self.close();
    }

    /// The error for requests that were refused or dropped; `None` while the node runs.
    pub(crate) fn why_ended(&self) -> Option<RaftError> {
        let reason = || self.failure.get().cloned();
        self.is_closed().then(|| reason().map_or(RaftError::ShuttingDown, |reason| RaftError::NodeFailed { reason }))
    }

    /// Ends the node: drops all inputs, and accepts no more.
    pub(crate) fn close(&self) {
        let dropped = std::mem::replace(&mut *self.lock(), InboxContents { closed: true, ..InboxContents::default() });
        drop(dropped);
        self.filled.notify_one();
        self.room.notify_waiters();
    }

    /// Whether the node has ended or is ending.
    pub(crate) fn is_closed(&self) -> bool {
        self.lock().closed
    }

    /// No thread panics while it holds the lock, and the contents would stay consistent even then.
    fn lock(&self) -> MutexGuard<'_, InboxContents> {
        self.contents.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Removes the first items, up to the size of one turn, and leaves the rest.
fn first_of<T>(all: &mut Vec<T>, bytes: impl Fn(&T) -> usize) -> Vec<T> {
    let mut sum = 0;
    let fits = |thing: &&T| {
        let first = sum == 0;
        sum += bytes(thing);
        first || sum <= MAX_TURN_BYTES
    };
    let fitting = all.iter().take_while(fits).count();
    let rest = all.split_off(fitting);
    std::mem::replace(all, rest)
}

impl InboxContents {
    fn is_empty(&self) -> bool {
        self.received.is_empty()
            && self.persisted.is_none()
            && self.writes.is_empty()
            && self.sessions.is_empty()
            && self.reads.is_empty()
            && self.local_reads.is_empty()
            && self.controls.is_empty()
            && self.status.is_empty()
            && self.snapshots.is_empty()
            && self.keys.is_none()
            && self.witness.is_empty()
            && self.storage_failure.is_none()
            && !self.closed
    }
}

/// Passes envelopes from peers to a node.
#[derive(Clone, Debug)]
pub struct Inlet(pub(crate) Arc<Inbox>);

impl Inlet {
    /// Delivers envelopes from a peer, once there is enough space. Returns `false` if the node has
    /// ended.
    ///
    /// The caller must have authenticated `sender`; the node checks that the envelopes name it.
    pub async fn deliver(&self, sender: NodeId, envelopes: Vec<Vec<u8>>) -> bool {
        self.0.put_received(sender, envelopes).await
    }

    /// Delivers an envelope at once, regardless of the queue's size. Returns `false` if the node
    /// has ended. For networks that limit envelopes in transit themselves.
    pub fn deliver_now(&self, sender: NodeId, envelope: Vec<u8>) -> bool {
        self.0.put(|contents| contents.received.push((sender, envelope)))
    }
}

impl crate::transport::Deliver for Inlet {
    async fn deliver(&self, sender: NodeId, envelopes: Vec<Vec<u8>>) -> bool {
        Inlet::deliver(self, sender, envelopes).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backlog_is_taken_in_order_and_in_parts() {
        let inbox = Inbox::default();
        let half = MAX_TURN_BYTES / 2;
        for (sender, bytes) in [(1, half), (2, half), (3, 1), (4, 3 * half), (5, 1)] {
            assert!(inbox.put(|contents| contents.received.push((NodeId(sender), vec![0; bytes]))));
        }
        let pieces = std::iter::from_fn(|| Some(inbox.take().received).filter(|piece| !piece.is_empty()));
        let senders = pieces.map(|piece| piece.iter().map(|(sender, _)| sender.0).collect::<Vec<_>>());
        assert_eq!(senders.collect::<Vec<_>>(), [vec![1, 2], vec![3], vec![4], vec![5]]);
    }
}
