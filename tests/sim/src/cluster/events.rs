//! Events that tests can observe.

use std::rc::Rc;

use amaters_cluster_core::message::Envelope;
use amaters_cluster_core::{
    Committed, EntryId, FailureEvent, KeyVersion, LogIndex, LogLevel, MemberStatus, NodeId, Operation, Rejected,
    Rejection, Reply, Term, Ticket, Token,
};

/// The outcome of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestOutcome {
    /// The command was applied at this index, at the node that received it.
    Applied(LogIndex),
    /// The session answered: with the index of the first execution of a command, or with the id of
    /// a new session.
    Replied(LogIndex),
    /// The read was served from a state up to this index.
    Served(LogIndex),
    /// The transfer, the change of members or key, or the snapshot was completed.
    Done,
    /// The request was rejected, or its outcome is unknown.
    Rejected(Rejection),
}

/// An event at a node.
#[derive(Clone, Debug)]
pub enum NodeEvent {
    /// It sent a message.
    Sent(Rc<Envelope>),
    /// It started a write to its disk.
    Submitted(NodeId, Ticket, Vec<Operation>),
    /// It applied commands.
    Applied(NodeId, Vec<Committed>),
    /// Its sessions answered requests.
    Replied(NodeId, Vec<Reply>),
    /// It served reads.
    Served(NodeId, Vec<Token>),
    /// It completed requests.
    Done(NodeId, Vec<Token>),
    /// It rejected requests.
    Rejected(NodeId, Vec<Rejected>),
    /// It reported the members of the configuration with this version.
    Members(NodeId, LogIndex, Vec<MemberStatus>),
    /// It logged a message.
    Logged(NodeId, LogLevel, String),
    /// It changed its opinion about the health of a peer.
    PeerHealthChanged(NodeId, FailureEvent),
    /// It learned about the leader of a term, or lost contact with it; then the leader is `NONE`.
    LeaderChanged(NodeId, Term, NodeId),
    /// It restored its state from a snapshot, to the result of these commands.
    Restored(NodeId, Vec<Committed>),
    /// It did something else with its snapshots, which the text describes.
    Snapshots(NodeId, String),
    /// It wrote a part of a snapshot at this offset.
    WroteSnapshot(NodeId, EntryId, u64, Vec<u8>),
    /// It requested a version of the key.
    KeyRequested(NodeId, KeyVersion),
    /// It stopped, because its log or state does not match that of the cluster.
    Diverged(NodeId, String),
    /// It lost its state, and needs a restart.
    StateLost(NodeId, String),
}
