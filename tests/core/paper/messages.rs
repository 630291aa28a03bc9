//! Builders for Raft messages. Log positions are written as (index, term). The incarnation is
//! always 0; `TestNode` replaces it by that of the peer's current replication session.

use amaters_cluster_core::message::{
    AppendEntriesRequest, AppendEntriesResponse, AppendOutcome, CommitNotice, HeartbeatRequest, HeartbeatResponse,
    Message, PreVoteRequest, PreVoteResponse, RequestVoteRequest, RequestVoteResponse,
};
use amaters_cluster_core::{EntryId, EntryKind, KeyVersion, LogEntry, LogIndex, NodeId, Origin, Term};

/// A position in the log: index and term.
pub(crate) type LogPosition = (u64, u64);

pub(crate) fn id((index, term): LogPosition) -> EntryId {
    EntryId { index: LogIndex(index), term: Term(term) }
}

/// An entry whose command contains its log position.
pub(crate) fn entry(place: LogPosition) -> LogEntry {
    let origin = Origin { node: NodeId(9), run: 9, sequence: place.0 };
    LogEntry {
        id: id(place),
        timestamp: amaters_cluster_core::Timestamp::NONE,
        kind: EntryKind::Command { origin, payload: format!("{}@{}", place.0, place.1).into() },
    }
}

/// An AppendEntries request with entries of the given terms after `prev`.
pub(crate) fn append(term: u64, prev: LogPosition, terms: &[u64], commit: u64) -> Message {
    let entries = (prev.0 + 1..).zip(terms).map(|(index, term)| entry((index, *term))).collect();
    let (term, prev_log, leader_commit) = (Term(term), id(prev), LogIndex(commit));
    Message::AppendEntriesRequest(AppendEntriesRequest {
        term,
        incarnation: 0,
        prev_log,
        leader_commit,
        chain: None,
        entries,
    })
}

pub(crate) fn appended(term: u64, match_index: u64) -> Message {
    let outcome = AppendOutcome::Appended { match_index: LogIndex(match_index) };
    Message::AppendEntriesResponse(AppendEntriesResponse { term: Term(term), incarnation: 0, outcome })
}

/// An AppendEntries response that reports a conflict at index `rejected`. `conflict` is the
/// follower's entry there, or its last entry if its log is shorter; `first_of_term` is the index of
/// the first entry of that entry's term.
pub(crate) fn conflict(term: u64, rejected: u64, conflict: LogPosition, first_of_term: u64) -> Message {
    let outcome = AppendOutcome::Conflict {
        rejected: LogIndex(rejected),
        conflict: id(conflict),
        first_of_term: LogIndex(first_of_term),
    };
    Message::AppendEntriesResponse(AppendEntriesResponse { term: Term(term), incarnation: 0, outcome })
}

/// A heartbeat whose committed entry is of the heartbeat's own term.
pub(crate) fn heartbeat(term: u64, commit: u64) -> Message {
    Message::HeartbeatRequest(HeartbeatRequest {
        term: Term(term),
        incarnation: 0,
        committed: committed(term, commit),
        round: 0,
        sent_at: None,
        failed: Vec::new(),
        doubtful: Vec::new(),
        key: None,
        takes_writes: true,
    })
}

pub(crate) fn commit_notice(term: u64, commit: u64) -> Message {
    Message::CommitNotice(CommitNotice { term: Term(term), committed: committed(term, commit) })
}

fn committed(term: u64, commit: u64) -> EntryId {
    if commit == 0 { EntryId::default() } else { id((commit, term)) }
}

pub(crate) fn alive(term: u64, round: u64) -> Message {
    Message::HeartbeatResponse(HeartbeatResponse {
        term: Term(term),
        incarnation: 0,
        round,
        promise: None,
        disk_full: false,
        key: KeyVersion::NONE,
        clock: amaters_cluster_core::Timestamp::NONE,
        level: amaters_cluster_core::SUPPORTED_LEVEL,
    })
}

pub(crate) fn request_vote(term: u64, last: LogPosition) -> Message {
    Message::RequestVoteRequest(RequestVoteRequest { term: Term(term), last_log: id(last), by_transfer: false })
}

pub(crate) fn vote(term: u64, vote_granted: bool) -> Message {
    Message::RequestVoteResponse(RequestVoteResponse {
        term: Term(term),
        vote_granted,
        clock: amaters_cluster_core::Timestamp::NONE,
    })
}

/// A pre-vote request for the term after the sender's.
pub(crate) fn request_pre_vote(term: u64, last: LogPosition) -> Message {
    Message::PreVoteRequest(PreVoteRequest {
        term: Term(term),
        proposed_term: Term(term + 1),
        last_log: id(last),
        key: None,
    })
}

pub(crate) fn pre_vote(term: u64, proposed: u64, vote_granted: bool) -> Message {
    Message::PreVoteResponse(PreVoteResponse { term: Term(term), proposed_term: Term(proposed), vote_granted })
}
