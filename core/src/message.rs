//! The messages between nodes, with the names of the Raft papers.
//!
//! Departures from the Raft paper:
//!
//! - Heartbeats are separate messages instead of empty AppendEntries requests. They contain no
//!   entries, so they need not wait for a disk.
//! - Pre-votes have their own request (dissertation, §9.6).
//! - The answer to an AppendEntries request names the last entry that this request made durable.

use serde::{Deserialize, Serialize};

use crate::types::{ClusterId, DirectoryId, GroupId, NodeId, Term};

mod elections;
mod membership;
mod replication;
mod requests;
mod snapshots;
mod states;
mod witness;

pub use elections::{PreVoteRequest, PreVoteResponse, RequestVoteRequest, RequestVoteResponse, TimeoutNowRequest};
pub use membership::{FoundingAnswer, FoundingRequest, FoundingResponse, RemovalNotice};
pub use replication::{
    AppendEntriesRequest, AppendEntriesResponse, AppendOutcome, CommitNotice, HeartbeatRequest, HeartbeatResponse,
    LeasePromise, NamedKey, TimeNotice,
};
pub use requests::{ForwardRequest, ForwardResponse, Forwarded, ReadId, ReadIndexRequest, ReadIndexResponse};
pub use snapshots::{InstallProgress, InstallSnapshotRequest, InstallSnapshotResponse};
pub use states::{DigestVerdict, SnapshotRequest, StateDigestRequest, StateDigestResponse};
pub use witness::WitnessNotice;

/// A message. Nodes of two versions exchange messages, so the fields of released ones never change:
/// new data needs a new message. New ones are added at the end, since the encoding numbers them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "each variant is documented at its struct")]
pub enum Message {
    PreVoteRequest(PreVoteRequest),
    PreVoteResponse(PreVoteResponse),
    RequestVoteRequest(RequestVoteRequest),
    RequestVoteResponse(RequestVoteResponse),
    AppendEntriesRequest(AppendEntriesRequest),
    AppendEntriesResponse(AppendEntriesResponse),
    HeartbeatRequest(HeartbeatRequest),
    HeartbeatResponse(HeartbeatResponse),
    ForwardRequest(ForwardRequest),
    ForwardResponse(ForwardResponse),
    ReadIndexRequest(ReadIndexRequest),
    ReadIndexResponse(ReadIndexResponse),
    CommitNotice(CommitNotice),
    TimeoutNowRequest(TimeoutNowRequest),
    RemovalNotice(RemovalNotice),
    InstallSnapshotRequest(InstallSnapshotRequest),
    InstallSnapshotResponse(InstallSnapshotResponse),
    FoundingRequest(FoundingRequest),
    FoundingResponse(FoundingResponse),
    StateDigestRequest(StateDigestRequest),
    StateDigestResponse(StateDigestResponse),
    SnapshotRequest(SnapshotRequest),
    TimeNotice(TimeNotice),
    WitnessNotice(WitnessNotice),
    /// The answer of a node whose state is an unconfirmed copy of another node's. Requires
    /// [feature level](crate::FeatureLevel) 4.
    CopiedDigestResponse(StateDigestResponse),
}

/// The earlier name of [`LeasePromise`].
#[deprecated(since = "0.2.1", note = "renamed to `LeasePromise`")]
pub type Promise = LeasePromise;

/// The number of a peer's incarnation within a leader's term. A peer gets a new one when it is
/// removed and added again, or has lost its log. The leader ignores answers with an earlier one,
/// since they may acknowledge entries that the peer no longer has.
pub type Incarnation = u64;

impl Message {
    /// The sender's term.
    #[must_use]
    pub fn term(&self) -> Term {
        match self {
            Self::PreVoteRequest(m) => m.term,
            Self::PreVoteResponse(m) => m.term,
            Self::RequestVoteRequest(m) => m.term,
            Self::RequestVoteResponse(m) => m.term,
            Self::AppendEntriesRequest(m) => m.term,
            Self::AppendEntriesResponse(m) => m.term,
            Self::HeartbeatRequest(m) => m.term,
            Self::HeartbeatResponse(m) => m.term,
            Self::ForwardRequest(m) => m.term,
            Self::ForwardResponse(m) => m.term,
            Self::ReadIndexRequest(m) => m.term,
            Self::ReadIndexResponse(m) => m.term,
            Self::CommitNotice(m) => m.term,
            Self::TimeoutNowRequest(m) => m.term,
            Self::RemovalNotice(m) => m.term,
            Self::InstallSnapshotRequest(m) => m.term,
            Self::InstallSnapshotResponse(m) => m.term,
            Self::StateDigestRequest(m) => m.term,
            Self::StateDigestResponse(m) | Self::CopiedDigestResponse(m) => m.term,
            Self::SnapshotRequest(m) => m.term,
            Self::TimeNotice(m) => m.term,
            Self::WitnessNotice(_) => Term::NONE, // it holds in any term
            // There is no leader yet, and so no term.
            Self::FoundingRequest(_) | Self::FoundingResponse(_) => Term::NONE,
        }
    }

    /// Whether only the leader of a term sends such messages.
    #[must_use]
    pub fn is_from_leader(&self) -> bool {
        matches!(
            self,
            Self::AppendEntriesRequest(_)
                | Self::HeartbeatRequest(_)
                | Self::CommitNotice(_)
                | Self::TimeoutNowRequest(_)
                | Self::InstallSnapshotRequest(_)
                | Self::StateDigestRequest(_)
        )
    }
}

/// A message with its sender and receiver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Envelope {
    /// The cluster's id; `NONE` if the sender does not know it.
    pub cluster: ClusterId,
    /// The group that both nodes belong to: 0 unless the cluster has several logs.
    pub group: GroupId,
    /// The sender.
    pub from: NodeId,
    /// The id of the sender's data directory. Another one than before shows that the sender has
    /// lost its disk.
    pub directory: DirectoryId,
    /// The receiver.
    pub to: NodeId,
    /// The message.
    pub message: Message,
}

impl Envelope {
    /// A message of the default group, without cluster and directory.
    #[must_use]
    pub fn new(from: NodeId, to: NodeId, message: Message) -> Self {
        let (cluster, group, directory) = (ClusterId::NONE, GroupId(0), DirectoryId::NONE);
        Self { cluster, group, from, directory, to, message }
    }
}
