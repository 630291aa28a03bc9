//! Well-formed messages from a malicious peer.

use std::collections::BTreeSet;
use std::time::Duration;

use amaters_cluster_core::message::{
    AppendEntriesRequest, AppendEntriesResponse, AppendOutcome, CommitNotice, DigestVerdict, ForwardRequest,
    ForwardResponse, Forwarded, FoundingAnswer, FoundingRequest, FoundingResponse, HeartbeatRequest, HeartbeatResponse,
    InstallProgress, InstallSnapshotRequest, InstallSnapshotResponse, LeasePromise, Message, NamedKey, PreVoteRequest,
    PreVoteResponse, ReadId, ReadIndexRequest, ReadIndexResponse, RemovalNotice, RequestVoteRequest,
    RequestVoteResponse, SnapshotRequest, StateDigestRequest, StateDigestResponse, TimeNotice, TimeoutNowRequest,
};
use amaters_cluster_core::{
    ClusterId, EntryId, EntryKind, Instant, KeyVersion, LogEncryptionKey, LogEntry, LogIndex, LogTime, NodeId, Origin,
    Proposal, Rejection, SUPPORTED_LEVEL, SessionChange, SessionId, SessionStamp, StateDigest, Term, Timestamp,
};

use super::bytes::FuzzInput;
use super::test_node::TestNode;
use super::{members, near, near_term};

/// Returns a message that feature level 3 or 4 has added.
fn of_level_3(test_node: &TestNode, bytes: &mut FuzzInput<'_>, term: Term) -> Message {
    let (index, digest) = (near_index(test_node, bytes), StateDigest(bytes.number(3).into()));
    let verdict = match bytes.number(4) {
        0 => DigestVerdict::Open,
        1 => DigestVerdict::NoMajority,
        _ => DigestVerdict::Majority(digest),
    };
    match bytes.number(6) {
        0 | 1 => Message::StateDigestRequest(StateDigestRequest { term, index, verdict }),
        2 => Message::SnapshotRequest(SnapshotRequest { term, from: index }),
        5 => Message::TimeNotice(TimeNotice { term, time: Timestamp(bytes.number(3)) }),
        known => {
            let digest = (known == 3).then_some(digest);
            // No further byte decides this, so that stored inputs keep their meaning.
            let message = if index.0 % 3 == 2 { Message::CopiedDigestResponse } else { Message::StateDigestResponse };
            message(StateDigestResponse { term, index, digest, verdict })
        }
    }
}

/// Returns a message whose terms and indexes are usually close to those of the node.
#[expect(clippy::too_many_lines, reason = "one match for all messages")]
pub(super) fn message(test_node: &TestNode, bytes: &mut FuzzInput<'_>) -> Message {
    let term = near_term(test_node, bytes);
    match bytes.number(22) {
        0 => Message::PreVoteRequest(PreVoteRequest {
            term,
            proposed_term: near_term(test_node, bytes),
            last_log: entry_id(test_node, bytes),
            key: (term.0 % 2 == 1).then(|| named_key(version_of(term.0))),
        }),
        1 => {
            let (proposed_term, vote_granted) = (near_term(test_node, bytes), bytes.number(4) > 0);
            Message::PreVoteResponse(PreVoteResponse { term, proposed_term, vote_granted })
        }
        2 => Message::RequestVoteRequest(RequestVoteRequest {
            term,
            last_log: entry_id(test_node, bytes),
            by_transfer: bytes.number(4) == 0,
        }),
        3 => Message::RequestVoteResponse(RequestVoteResponse {
            term,
            vote_granted: bytes.number(4) > 0,
            clock: Timestamp(term.0),
        }),
        4..=7 => append(test_node, bytes, term),
        8 => Message::AppendEntriesResponse(AppendEntriesResponse {
            term,
            incarnation: near(bytes, 6),
            outcome: outcome(test_node, bytes),
        }),
        9 => {
            let (committed, round) = (entry_id(test_node, bytes), near(bytes, 1));
            let sent_at = (bytes.number(2) == 0).then(|| moment(test_node, bytes));
            let (failed, doubtful) = (nodes(bytes), nodes(bytes));
            let incarnation = near(bytes, 6);
            let key = (incarnation % 2 == 1).then(|| named_key(version_of(incarnation)));
            Message::HeartbeatRequest(HeartbeatRequest {
                term,
                incarnation,
                committed,
                round,
                sent_at,
                failed,
                doubtful,
                key,
                takes_writes: round % 2 == 0,
            })
        }
        10 => heartbeat_response(test_node, bytes, term),
        11 => Message::CommitNotice(CommitNotice { term, committed: entry_id(test_node, bytes) }),
        12 => {
            let (run, position) = (bytes.number(3), near(bytes, 1));
            let count = bytes.number(4);
            let proposals =
                (0..count).map(|_| Forwarded { sequence: near(bytes, 1), proposal: proposal(bytes) }).collect();
            Message::ForwardRequest(ForwardRequest { term, run, position, proposals })
        }
        13 => {
            let (run, received, sequence) = (test_node.some_run(bytes), near(bytes, 1), near(bytes, 1));
            let reasons = [Rejection::NoLeader, Rejection::UnknownOutcome, Rejection::TooLarge, Rejection::LogFull];
            let refused =
                reasons.into_iter().take(usize::from(bytes.byte() % 5)).map(|reason| (sequence, reason)).collect();
            Message::ForwardResponse(ForwardResponse { term, run, received, refused })
        }
        14 => Message::TimeoutNowRequest(TimeoutNowRequest { term }),
        15 => Message::RemovalNotice(RemovalNotice { term, version: near_index(test_node, bytes) }),
        16 => Message::ReadIndexRequest(ReadIndexRequest {
            term,
            id: ReadId { run: bytes.number(3), number: near(bytes, 1) },
        }),
        18 => {
            let (snapshot, offset, done) = (entry_id(test_node, bytes), near(bytes, 1), bytes.number(2) == 0);
            let data = (0..bytes.number(30)).map(|_| bytes.byte()).collect::<Vec<_>>().into();
            Message::InstallSnapshotRequest(InstallSnapshotRequest {
                term,
                incarnation: near(bytes, 6),
                snapshot,
                offset,
                data,
                done,
            })
        }
        19 => {
            let progress = if bytes.number(3) == 0 {
                InstallProgress::Installed
            } else {
                InstallProgress::Received { end: bytes.any() }
            };
            let (incarnation, snapshot) = (near(bytes, 6), entry_id(test_node, bytes));
            Message::InstallSnapshotResponse(InstallSnapshotResponse { term, incarnation, snapshot, progress })
        }
        20 => Message::FoundingRequest(FoundingRequest {
            run: bytes.number(3),
            founders: members(bytes),
            missing: members(bytes),
        }),
        21 => {
            let answer = match bytes.number(4) {
                0 => FoundingAnswer::Member { cluster: ClusterId([bytes.byte(); 16]) },
                1 => FoundingAnswer::OtherFounders { founders: members(bytes) },
                _ => FoundingAnswer::Ready { term, level: SUPPORTED_LEVEL },
            };
            Message::FoundingResponse(FoundingResponse { run: test_node.some_run(bytes), answer })
        }
        _ if bytes.number(2) == 0 => of_level_3(test_node, bytes, term),
        _ => {
            let id = ReadId { run: test_node.some_run(bytes), number: near(bytes, 1) };
            Message::ReadIndexResponse(ReadIndexResponse { term, id, read_index: near_index(test_node, bytes) })
        }
    }
}

fn append(test_node: &TestNode, bytes: &mut FuzzInput<'_>, term: Term) -> Message {
    let prev_log = entry_id(test_node, bytes);
    let leader_commit = near_index(test_node, bytes);
    let mut before = prev_log;
    let entries = (0..bytes.number(6))
        .map(|_| {
            let honest = bytes.number(16) > 0;
            let newer = if bytes.number(3) == 0 { term } else { before.term.max(Term(1)) };
            let id = if honest {
                EntryId { index: LogIndex(before.index.0.saturating_add(1)), term: newer }
            } else {
                entry_id(test_node, bytes)
            };
            before = id;
            LogEntry { id, timestamp: Timestamp::NONE, kind: kind(id.index, bytes) }
        })
        .collect();
    Message::AppendEntriesRequest(AppendEntriesRequest {
        term,
        incarnation: near(bytes, 6),
        prev_log,
        leader_commit,
        chain: None,
        entries,
    })
}

fn heartbeat_response(test_node: &TestNode, bytes: &mut FuzzInput<'_>, term: Term) -> Message {
    let promise = (bytes.number(2) == 0)
        .then(|| LeasePromise { since: moment(test_node, bytes), lasts: Duration::from_nanos(bytes.any()) });
    let incarnation = near(bytes, 6);
    let (key, disk_full) = (version_of(incarnation), incarnation % 4 == 3);
    let round = near(bytes, 1);
    Message::HeartbeatResponse(HeartbeatResponse {
        term,
        incarnation,
        round,
        promise,
        key,
        disk_full,
        clock: Timestamp(round),
        level: SUPPORTED_LEVEL,
    })
}

/// Returns initial members, usually valid ones.
fn members(bytes: &mut FuzzInput<'_>) -> BTreeSet<NodeId> {
    (1..=bytes.number(8)).map(NodeId).collect()
}

fn outcome(test_node: &TestNode, bytes: &mut FuzzInput<'_>) -> AppendOutcome {
    if bytes.number(2) == 0 {
        return AppendOutcome::Appended { match_index: near_index(test_node, bytes) };
    }
    AppendOutcome::Conflict {
        rejected: near_index(test_node, bytes),
        conflict: entry_id(test_node, bytes),
        first_of_term: near_index(test_node, bytes),
    }
}

/// Returns an entry id, usually of an entry in the log.
fn entry_id(test_node: &TestNode, bytes: &mut FuzzInput<'_>) -> EntryId {
    let index = near_index(test_node, bytes);
    let term = test_node.log().term_at(index).filter(|_| bytes.number(8) > 0);
    EntryId { index, term: term.unwrap_or_else(|| near_term(test_node, bytes)) }
}

fn near_index(test_node: &TestNode, bytes: &mut FuzzInput<'_>) -> LogIndex {
    let own = if bytes.number(2) == 0 { test_node.log().last().index } else { test_node.log().commit_index() };
    LogIndex(near(bytes, own.0))
}

/// Returns the content of an entry.
pub(super) fn kind(index: LogIndex, bytes: &mut FuzzInput<'_>) -> EntryKind {
    if bytes.number(8) == 0 {
        return EntryKind::Configuration(Box::new(members::configuration(index, bytes)));
    }
    let origin = Origin { node: NodeId(bytes.number(8)), run: bytes.number(3), sequence: near(bytes, 1) };
    let time = LogTime(near(bytes, 1000));
    match proposal(bytes) {
        None if time.0 % 4 == 3 => EntryKind::KeyVersion(version_of(time.0)),
        None => EntryKind::NoOp,
        Some(Proposal::Command(payload)) => EntryKind::Command { origin, payload },
        Some(Proposal::SessionCommand { stamp, payload }) => EntryKind::SessionCommand { origin, time, stamp, payload },
        Some(Proposal::Session(change)) => EntryKind::Session { origin, time, change },
    }
}

fn proposal(bytes: &mut FuzzInput<'_>) -> Option<Proposal> {
    let length = [0, 3, 3, 40, 900, 5000][usize::from(bytes.byte() % 6)];
    let payload = vec![b'x'; length].into();
    match bytes.number(6) {
        0 => None,
        1 => Some(Proposal::Session(change(bytes))),
        2 | 3 => Some(Proposal::SessionCommand { stamp: stamp(bytes), payload }),
        _ => Some(Proposal::Command(payload)),
    }
}

/// Returns the numbers of a command in a session. There are only 12 session ids, so that some of
/// them belong to open sessions.
pub(super) fn stamp(bytes: &mut FuzzInput<'_>) -> SessionStamp {
    SessionStamp { session: session(bytes), sequence: near(bytes, 4), acknowledged: near(bytes, 3) }
}

/// Returns a change of a session.
pub(super) fn change(bytes: &mut FuzzInput<'_>) -> SessionChange {
    match bytes.number(4) {
        0 | 1 => SessionChange::Open { timeout_ms: near(bytes, 1000) },
        2 => SessionChange::KeepAlive { session: session(bytes), acknowledged: near(bytes, 3) },
        _ => SessionChange::Close { session: session(bytes) },
    }
}

fn session(bytes: &mut FuzzInput<'_>) -> SessionId {
    SessionId(bytes.number(12))
}

/// Returns a key version. It is derived from a number that the message contains anyway, and not
/// from further bytes, so that inputs that were found before there were keys still have the same
/// effect.
fn version_of(number: u64) -> KeyVersion {
    KeyVersion(u32::try_from(number % 4).expect("it is small"))
}

fn named_key(version: KeyVersion) -> NamedKey {
    NamedKey { version, fingerprint: LogEncryptionKey::from_bytes(&[7; 32]).expect("a key").fingerprint() }
}

fn moment(test_node: &TestNode, bytes: &mut FuzzInput<'_>) -> Instant {
    Instant(near(bytes, test_node.now().0))
}

fn nodes(bytes: &mut FuzzInput<'_>) -> Vec<NodeId> {
    (0..bytes.number(3)).map(|_| NodeId(bytes.number(9))).collect()
}
