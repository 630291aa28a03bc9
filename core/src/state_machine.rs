//! The interface to the application's state, which committed commands change.

use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::types::{LogIndex, Payload, Term, Timestamp, Token};

/// An application's state, which every node changes by the same commands in the same order.
///
/// It must be deterministic: the result of a command may only depend on the state and the command,
/// never on time, randomness or the order of a hash map. It runs on the node's own thread, so slow
/// commands slow down the node; only during a restore does it have its own thread. A node applies
/// up to [`MAX_APPLIED`] commands before it does anything else, so a command should take much less
/// than a millisecond.
///
/// # Snapshots
///
/// The beginning of the log is deleted when a snapshot contains its effects. For that, the state is
/// read in chunks, and restored from them on this node or another one. Other calls come between the
/// chunks, and each call should take well under a millisecond per 64 KiB.
/// [`capture`](Self::capture) can copy a small state. A large one needs a copy-on-write view.
///
/// The state machine defines the format of the chunks. Other nodes and later versions of the
/// program must be able to read it.
///
/// ```
/// use amaters_cluster_core::{ApplyResult, Committed, SnapshotData, RestoreError, StateMachine};
///
/// /// Counts commands.
/// #[derive(Default)]
/// struct Counter {
///     count: u64,
///     captured: u64,
/// }
///
/// impl StateMachine for Counter {
///     fn apply(&mut self, commands: &[Committed]) -> Vec<ApplyResult> {
///         let mut next = || {
///             self.count += 1;
///             self.count.to_string().into()
///         };
///         commands.iter().map(|_| next()).collect()
///     }
///
///     fn query(&self, _query: &[u8]) -> ApplyResult {
///         self.count.to_string().into()
///     }
///
///     fn capture(&mut self) {
///         self.captured = self.count; // a small state can be copied
///     }
///
///     fn next_piece(&mut self, _max_bytes: usize) -> SnapshotData {
///         SnapshotData { bytes: self.captured.to_le_bytes().to_vec(), last: true }
///     }
///
///     fn release(&mut self) {}
///
///     fn clear(&mut self) {
///         self.count = 0;
///     }
///
///     fn restore(&mut self, piece: &[u8]) -> Result<(), RestoreError> {
///         let bytes = piece.try_into().map_err(|_| RestoreError::new(format!("expected 8 bytes, got {}", piece.len())))?;
///         self.count = u64::from_le_bytes(bytes);
///         Ok(())
///     }
///
///     fn restored(&mut self) -> Result<(), RestoreError> {
///         Ok(())
///     }
/// }
///
/// let mut here = Counter { count: 7, ..Counter::default() };
/// here.capture();
/// let mut there = Counter::default();
/// there.clear();
/// there.restore(&here.next_piece(64 << 10).bytes)?;
/// there.restored()?;
/// assert_eq!(there.query(b""), "7");
/// # Ok::<(), RestoreError>(())
/// ```
pub trait StateMachine: Send + 'static {
    /// The name of the state machine's format of commands and snapshots. A node does not open a
    /// data directory that was written with another name, so change it only together with the
    /// format. A state machine that wraps another one should return the other one's name.
    #[must_use]
    fn name() -> &'static str
    where
        Self: Sized,
    {
        "own"
    }

    /// Applies committed commands in this order. Returns one result for each, which the proposer
    /// gets.
    fn apply(&mut self, commands: &[Committed]) -> Vec<ApplyResult>;

    /// Answers a query from the present state, without changing it.
    fn query(&self, query: &[u8]) -> ApplyResult;

    /// Answers a query like [`query`](Self::query), but fails if the answer is longer than
    /// `max_bytes`. By default, this creates the answer to determine its length. If answers can be
    /// long, compute the length first: the query is repeated when there is room for the answer.
    ///
    /// # Errors
    /// The length of the answer in bytes, or a slightly greater value.
    fn query_within(&self, query: &[u8], max_bytes: usize) -> Result<ApplyResult, usize> {
        let answer = self.query(query);
        if answer.len() > max_bytes { Err(answer.len()) } else { Ok(answer) }
    }

    /// The log's time has advanced by an entry without a command. This time and
    /// [`Committed::timestamp`] are the only clock that a state machine may use, so that all nodes
    /// act at the same place in the log. It never decreases. Does nothing by default.
    fn time_passed(&mut self, _index: LogIndex, _now: Timestamp) {}

    /// The next time at which the state machine has to act, for instance to expire a key. If there
    /// are no writes until then, the leader commits an entry with the time only. `None` by default.
    fn wake_at(&self) -> Option<Timestamp> {
        None
    }

    /// The digest of the present state. Nodes compare their digests to detect states that differ.
    /// This must take almost no time, so update the digest with each command instead of computing
    /// it here. `None` by default: then states are not compared.
    ///
    /// Snapshots contain the digest, too, and a restored state must have the same one: otherwise
    /// the snapshot counts as damaged. So all versions of a program must compute it in the same way.
    fn digest(&self) -> Option<StateDigest> {
        None
    }

    /// The digest of the captured state, computed from the chunks that
    /// [`next_piece`](Self::next_piece) has returned. Called after the last chunk, and before
    /// [`release`](Self::release). If it differs from the result of [`digest`](Self::digest) at the
    /// time of the capture, a stored value has changed without a command. Then the snapshot is
    /// dropped, and the node's state is replaced. `None` by default: then snapshots are not
    /// checked.
    ///
    /// Test that both digests are equal after every kind of command. If one of them has a bug, no
    /// node can take snapshots.
    fn captured_digest(&self) -> Option<StateDigest> {
        None
    }

    /// Captures the present state: the chunks must not contain the effects of later commands. Only
    /// one capture exists at a time, until [`release`](Self::release). A second call replaces it.
    fn capture(&mut self);

    /// Returns the next chunk of the captured state, and whether it is the last one. It should have
    /// about `max_bytes`, but can be longer if something can't be divided, and can be empty. Only
    /// called between `capture` and `release`, and not after the last chunk.
    fn next_piece(&mut self, max_bytes: usize) -> SnapshotData;

    /// Drops the captured state, whether it was read completely or not.
    fn release(&mut self);

    /// Clears the state and any capture, since another state follows in chunks. No commands and
    /// queries come until [`restored`](Self::restored).
    fn clear(&mut self);

    /// Restores a chunk of the state, as [`next_piece`](Self::next_piece) has returned it. Chunks
    /// come in order.
    ///
    /// # Errors
    /// The chunk is invalid. Then this state machine is not used any more, and the node creates
    /// another one.
    fn restore(&mut self, piece: &[u8]) -> Result<(), RestoreError>;

    /// Called after the last chunk. The state must be complete now.
    ///
    /// # Errors
    /// The state is incomplete or invalid. Then this state machine is not used any more, as after
    /// an error of [`restore`](Self::restore).
    fn restored(&mut self) -> Result<(), RestoreError>;
}

/// The most entries that a node applies in one tick. Even a short command may copy a value of 1
/// MiB, and meanwhile the node sends no heartbeats or answers. The remaining entries are applied in
/// the next ticks.
pub const MAX_APPLIED: usize = 128;

/// A committed command for the state machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// The index of its entry.
    pub index: LogIndex,
    /// The term of the leader that appended it.
    pub term: Term,
    /// The time when it was appended. It never decreases along the log, and follows the median of the
    /// voters' clocks. A state machine must use this time, and no other clock.
    pub timestamp: Timestamp,
    /// The token of the proposal, if this node's host has made it since the last start.
    pub token: Option<Token>,
    /// The command.
    pub command: Payload,
    /// Whether the command belongs to a session. Then the host must return its result by
    /// [`Input::Applied`](crate::Input::Applied).
    pub result_wanted: bool,
}

/// The result of a command or query: opaque bytes.
pub type ApplyResult = Bytes;

/// A digest of a state machine's state. Equal states have equal digests, on all platforms and
/// regardless of their history. Different states have different digests, with negligible
/// exceptions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StateDigest(pub u128);

impl fmt::Display for StateDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

/// A chunk of a state machine's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotData {
    /// The chunk, in the state machine's own format.
    pub bytes: Vec<u8>,
    /// Whether it is the last chunk.
    pub last: bool,
}

/// The reason why a state can't be restored.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("the state can't be restored: {reason}")]
pub struct RestoreError {
    /// The reason, for operators.
    pub reason: String,
}

impl RestoreError {
    /// Creates an error. The reason should name the expected and the actual value.
    #[must_use]
    pub fn new(reason: impl Into<String>) -> Self {
        Self { reason: reason.into() }
    }
}
