//! Inputs and effects of a node: the contract between the node and the program that drives it.
//!
//! [`Node::step`](crate::Node::step) takes one [`Input`]. Inputs only change the node's state in
//! memory. The next [`Input::Tick`] returns the effects of all inputs since the last one, so that
//! one write to storage and one message serve them all.
//!
//! # The order of effects
//!
//! The durability of the whole system depends on this contract. The driver executes effects in
//! their order. In detail:
//!
//! 1. [`Effect::Persist`] is passed to storage. The driver need not wait for it, but reports
//!    [`Input::Persisted`] when it is durable.
//! 2. [`Effect::Send`] can be executed at once. The node itself holds back each message until the
//!    state that it depends on is durable: a vote, a new term, an acknowledgement of entries. The
//!    only exception are a leader's entries, which are sent before its own copy is durable
//!    (dissertation, §10.2.1). The leader does not count that copy before.
//! 3. [`Effect::Apply`] contains only committed commands, each once, in the order of the log.
//! 4. [`Effect::ServeReads`] follows the `Apply` of all commands that those reads must see.
//! 5. [`Effect::CaptureState`] stands between the `Apply` of commands that the snapshot contains
//!    and the `Apply` of later ones. [`Operation::Compact`] follows only when that snapshot was
//!    reported as durable.

use crate::cluster_config::{MemberStatus, MembershipChange};
use crate::detector::FailureEvent;
use crate::sealing::{KeyRing, KeyVersion};
use crate::sessions::{Applied, SessionChange, SessionStamp};
use crate::state_machine::StateDigest;
use crate::types::{ClusterId, EntryId, LogIndex, NodeId, Payload, Term, Ticket, Timestamp, Token};

pub use crate::rejection::Rejection;
pub use crate::state_machine::Committed;

/// An event that the node has to handle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// Ends a batch of inputs, and returns their effects. Needed after each batch, and about every
    /// 10 ms if there are no inputs, since timeouts are checked here.
    Tick,
    /// A message came from a peer, which the transport has authenticated.
    Receive {
        /// The peer.
        sender: NodeId,
        /// The bytes of the encoded [`Envelope`](crate::message::Envelope) as they came. The node
        /// validates them.
        envelope: Vec<u8>,
    },
    /// A command was proposed.
    Propose {
        /// Identifies the request. The effect that reports its outcome contains the same token.
        token: Token,
        /// The command, as bytes that only the state machine interprets.
        command: Payload,
        /// The client session and the command's number in it; `None` for a command without a
        /// session, which is executed again if a client repeats it.
        session: Option<SessionStamp>,
    },
    /// A client session is to be opened, prolonged or closed. [`Effect::Reply`] has the answer.
    Session {
        /// Identifies the request. The effect that reports its outcome contains the same token.
        token: Token,
        /// The change.
        change: SessionChange,
    },
    /// The state machine's results for all commands whose [`Committed::result_wanted`] is true,
    /// each once, in the order of the log.
    Applied {
        /// The results.
        results: Vec<Applied>,
    },
    /// A linearizable read was requested.
    Read {
        /// Identifies the read in [`Effect::ServeReads`].
        token: Token,
    },
    /// Leadership is to be transferred (dissertation, §3.10). [`Effect::Done`] follows when the
    /// other node is leader.
    Transfer {
        /// Identifies the request. The effect that reports its outcome contains the same token.
        token: Token,
        /// The new leader; `NONE` to let the node choose one.
        to: NodeId,
    },
    /// The members are to be changed (Raft paper, §6). [`Effect::Done`] follows when the change is
    /// complete.
    ChangeMembership {
        /// Identifies the request. The effect that reports its outcome contains the same token.
        token: Token,
        /// The change.
        change: MembershipChange,
    },
    /// New entries are to be encrypted with another version of the key. [`Effect::Done`] follows
    /// when the entry with the new version is committed.
    RotateKey {
        /// Identifies the request. The effect that reports its outcome contains the same token.
        token: Token,
        /// The new version. If it is not higher than the current one, the request is rejected.
        version: KeyVersion,
    },
    /// The encryption keys that the host has. Answers [`Effect::RequestKey`], and can also be sent
    /// at any time.
    KeysLoaded {
        /// All keys. The node ignores those that it has already.
        keys: KeyRing,
    },
    /// The operations of all [`Effect::Persist`] up to this ticket are durable.
    Persisted {
        /// The last durable ticket.
        ticket: Ticket,
    },
    /// A snapshot is to be taken, regardless of the policy. [`Effect::Done`] follows when a
    /// snapshot contains everything that was applied before this input.
    TakeSnapshot {
        /// Identifies the request. The effect that reports its outcome contains the same token.
        token: Token,
    },
    /// Answers [`Effect::ReadState`].
    StateRead {
        /// The next chunk of the captured state, which may be empty.
        piece: Payload,
        /// Whether it is the last one.
        last: bool,
    },
    /// Answers [`Effect::WriteSnapshot`]: the bytes were written. They need not be durable.
    SnapshotWritten {
        /// The snapshot, named by the last entry that it contains.
        id: EntryId,
        /// The number of bytes that were written, from the beginning of the snapshot.
        end: u64,
    },
    /// Answers [`Effect::FinishSnapshot`]: the snapshot is durable, and available after a restart.
    SnapshotStored {
        /// The snapshot, named by the last entry that it contains.
        id: EntryId,
    },
    /// Answers [`Effect::ReadSnapshot`].
    SnapshotRead {
        /// The snapshot, named by the last entry that it contains.
        id: EntryId,
        /// The `reader` of the effect.
        reader: NodeId,
        /// The `offset` of the effect.
        offset: u64,
        /// The bytes; empty at the end of the snapshot, or if there is no such snapshot.
        bytes: Vec<u8>,
    },
    /// The time on the host's wall clock, to be sent before each tick. Without it, entries have no
    /// timestamps.
    WallClock {
        /// Milliseconds since 1970.
        time: Timestamp,
    },
    /// The state machine waits for this time. If there are no writes until then, the leader commits
    /// an entry with the time only ([`Effect::TimePassed`]). `None` if it no longer waits.
    WakeAt {
        /// Milliseconds since 1970.
        time: Option<Timestamp>,
    },
    /// The digest of the state machine's state after the entry of an [`Effect::TimePassed`], and
    /// before any later entry. Must be reported before the next tick. Nodes compare these digests
    /// to detect states that differ. Hosts whose state machine has no digest omit this input.
    ///
    /// Also the digest after an [`Effect::StateRestored`], which the node compares with the one in
    /// the snapshot.
    StateDigest {
        /// That entry's index; `NONE` for a restored state.
        index: LogIndex,
        /// The digest.
        digest: StateDigest,
    },
    /// The digests of the state that [`Effect::CaptureState`] has captured. Reported after its last
    /// chunk was read and before the next tick, by hosts whose state machine has a digest. If the
    /// two differ, the state is wrong, and the snapshot is dropped.
    StateCaptured {
        /// The state machine's digest at the time of the capture
        /// ([`StateMachine::digest`](crate::StateMachine::digest)).
        digest: StateDigest,
        /// The digest that was computed from the chunks, if there is one
        /// ([`StateMachine::captured_digest`](crate::StateMachine::captured_digest)).
        pieces: Option<StateDigest>,
    },
    /// Reports whether the disk is full. Without a report, the node assumes free space. A full disk
    /// should be reported early, while all submitted operations and a few small ones still fit.
    /// Until there is space again, a leader appends only entries that can't wait.
    DiskSpace {
        /// Whether the disk is full.
        full: bool,
    },
    /// A snapshot could not be written, for instance because the disk is full. The part that was
    /// written is deleted.
    SnapshotFailed {
        /// The snapshot, named by the last entry that it contains.
        id: EntryId,
        /// The reason, for operators.
        reason: String,
    },
}

/// An action that the host has to execute. The [module](self) explains their order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Make these operations durable, in this order, after all earlier ones.
    Persist {
        /// Identifies the submission in [`Input::Persisted`].
        ticket: Ticket,
        /// Never empty.
        operations: Vec<Operation>,
    },
    /// Send a message. It may be lost.
    Send {
        /// The peer.
        to: NodeId,
        /// The encoded envelope.
        envelope: Vec<u8>,
    },
    /// Send a large message that is not urgent, so that other messages don't have to wait for it.
    /// It may be lost, but must not overtake other messages of this kind.
    SendBulk {
        /// The peer.
        to: NodeId,
        /// The encoded envelope.
        envelope: Vec<u8>,
    },
    /// Apply committed commands, in this order.
    Apply {
        /// Never empty.
        commands: Vec<Committed>,
    },
    /// The log's timestamp has advanced to this time by an entry without a command. All nodes get
    /// this effect at the same place among the commands.
    TimePassed {
        /// The entry's index.
        index: LogIndex,
        /// Its timestamp.
        timestamp: Timestamp,
    },
    /// Answer these proposals without the state machine: repeated commands of a client session, and
    /// changes of a session. No [`Effect::Apply`] contains their tokens.
    Reply {
        /// Never empty.
        replies: Vec<Reply>,
    },
    /// Serve these reads from the present state.
    ServeReads {
        /// Never empty.
        tokens: Vec<Token>,
    },
    /// These requests have succeeded: transfers of leadership, changes of members or key, and
    /// snapshots.
    Done {
        /// Never empty.
        tokens: Vec<Token>,
    },
    /// These requests have failed.
    Reject {
        /// Never empty.
        requests: Vec<Rejected>,
    },
    /// The present members, to which the host needs connections. The first effect after a start,
    /// repeated after each change.
    Members {
        /// The index of the configuration's entry; 0 before the cluster is bootstrapped, when these
        /// are its initial members.
        version: LogIndex,
        /// The cluster's id; `NONE` before it is bootstrapped.
        cluster: ClusterId,
        /// The members, by id. Empty if the node waits to be added.
        members: Vec<MemberStatus>,
    },
    /// Write a message to the host's log.
    Log {
        /// The severity.
        level: LogLevel,
        /// The message.
        message: String,
    },
    /// A peer has failed or recovered. Each change is reported once.
    Failure {
        /// The change.
        event: FailureEvent,
    },
    /// There is another leader than before, or none. Each change is reported once.
    LeaderChanged {
        /// The latest known term.
        term: Term,
        /// The leader of that term, or `NONE`.
        leader: NodeId,
    },
    /// Capture the present state of the state machine: with all commands that were applied before
    /// this effect, and none after it. Only one capture exists at a time.
    CaptureState,
    /// Return the next chunk of the captured state, by [`Input::StateRead`].
    ReadState {
        /// The approximate size of the chunk, in bytes.
        max_bytes: usize,
    },
    /// Drop the captured state.
    ReleaseState,
    /// Clear the state. Another one follows in chunks, by [`Effect::RestoreState`], until
    /// [`Effect::StateRestored`]. No command is applied and no read served in between.
    ClearState,
    /// Restore a chunk of the state, as [`Input::StateRead`] has returned it.
    RestoreState {
        /// The chunk.
        piece: Payload,
    },
    /// All chunks were restored. The state is complete, and can be used again.
    StateRestored,
    /// Write a part of a snapshot. It follows the part before, or begins the snapshot anew at
    /// offset 0.
    WriteSnapshot {
        /// The last entry that the snapshot contains, which identifies it.
        id: EntryId,
        /// The offset in the snapshot.
        offset: u64,
        /// The bytes.
        bytes: Vec<u8>,
    },
    /// All parts were written: make the snapshot durable. Only then may it be found after a
    /// restart.
    FinishSnapshot {
        /// The snapshot, named by the last entry that it contains.
        id: EntryId,
    },
    /// Delete the written part of a snapshot.
    DiscardSnapshot {
        /// The snapshot, named by the last entry that it contains.
        id: EntryId,
    },
    /// Delete all other complete snapshots. One that is being written is not affected.
    RetainSnapshots {
        /// The snapshots to keep. Never empty. Includes a snapshot after its
        /// [`Effect::FinishSnapshot`], since storage may complete it before the node gets
        /// [`Input::SnapshotStored`]. It may also fail, so ids without a complete snapshot have to
        /// be ignored.
        ids: Vec<EntryId>,
    },
    /// Read a part of a complete snapshot, by [`Input::SnapshotRead`].
    ReadSnapshot {
        /// The snapshot, named by the last entry that it contains.
        id: EntryId,
        /// The node that the bytes are for, to be returned with them.
        reader: NodeId,
        /// The offset in the snapshot.
        offset: u64,
        /// The most bytes to read.
        max_bytes: usize,
    },
    /// The state can't be used any more, and the node has to restart from its own disk: a stored
    /// value has changed without a command, or a snapshot that was verified can't be read.
    StateLost {
        /// The reason, for operators.
        reason: String,
    },
    /// The node lacks an encryption key: load the keys again, and return them by
    /// [`Input::KeysLoaded`]. Repeated every second at most.
    RequestKey {
        /// The version of the missing key.
        version: KeyVersion,
    },
    /// The data of two nodes contradict each other, this node's data was changed without the key,
    /// or it has begun a [second cluster](crate::SECOND_CLUSTER). The node has stopped for good.
    Diverged {
        /// The reason, for operators.
        reason: String,
    },
}

/// An operation on the stored data. After a restart, storage returns all operations in their order.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Operation {
    /// Replaces the encoded term and vote.
    HardState(Vec<u8>),
    /// Replaces all entries from index `first` on by these entries, atomically.
    Append {
        /// The index of the first entry.
        first: LogIndex,
        /// The number of entries, at least 1.
        count: u32,
        /// The encoded entries.
        entries: Vec<u8>,
    },
    /// Entries before `first` are no longer needed, since a durable snapshot contains their
    /// effects. Storage may delete all earlier operations that only concern such entries. The same
    /// [`Effect::Persist`] repeats the hard state, since its earlier copy may be deleted, too.
    Compact {
        /// The first index that is still needed.
        first: LogIndex,
        /// The encoded id of the entry before `first`.
        base: Vec<u8>,
    },
}

/// An answer to a repeated command or to a change of a client session, which the state machine does
/// not execute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The proposal.
    pub token: Token,
    /// For a repeated command, the index where it was executed. For a change of a session, the
    /// session's id.
    pub index: LogIndex,
    /// For a repeated command, its first response; empty for a change of a session.
    pub result: Payload,
}

/// A request that has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rejected {
    /// The request.
    pub token: Token,
    /// The reason.
    pub reason: Rejection,
    /// The known leader, or `NONE`.
    pub leader: NodeId,
}

/// The severity of a log message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogLevel {
    /// For developers.
    Debug,
    /// For operators, such as a change of the leader.
    Info,
    /// A problem that the node can handle.
    Warn,
    /// A problem that needs an operator.
    Error,
}
