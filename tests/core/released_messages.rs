//! The bytes of all messages of version 0.2.0. Nodes of both versions form one cluster during an
//! upgrade, so these bytes must never change.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use amaters_cluster_core::entry::{EntryKind, LogEntry, Origin, Proposal};
use amaters_cluster_core::message::*;
use amaters_cluster_core::sealing::ChainLink;
use amaters_cluster_core::sessions::{SessionChange, SessionStamp};
use amaters_cluster_core::{
    ChainPoint, ChainSpan, ClusterConfig, ClusterId, ConfigState, DirectoryId, EntryId, FeatureLevel, GroupId, Instant,
    KeyVersion, LogIndex, LogTime, NodeId, Rejection, SessionId, Term, Timestamp, wire,
};
use ukehi_sim::cluster::key_of;

/// Names and bytes of the messages, as version 0.2.0 has encoded them.
const RELEASED: &str = include_str!("released_messages/0.2.0.txt");

const TERM: Term = Term(300);
const ENTRY: EntryId = EntryId { index: LogIndex(70_000), term: Term(299) };
const NODES: [NodeId; 2] = [NodeId(2), NodeId(3)];

fn entries() -> Vec<LogEntry> {
    let origin = Origin { node: NodeId(2), run: u64::MAX, sequence: 9 };
    let (time, stamp) = (LogTime(5000), SessionStamp { session: SessionId(41), sequence: 3, acknowledged: 2 });
    let config = |version| ClusterConfig {
        version: LogIndex(version),
        cluster: ClusterId([0xC1; 16]),
        level: FeatureLevel(2),
        voters: BTreeMap::from([(NodeId(1), "a:7101".to_owned()), (NodeId(2), String::new())]),
        learners: BTreeMap::from([(NodeId(9), "b:7101".to_owned())]),
        directories: BTreeMap::from([(NodeId(1), DirectoryId([0xD1; 8]))]),
    };
    let session = |change| EntryKind::Session { origin, time, change };
    let kinds = [
        EntryKind::NoOp,
        EntryKind::Command { origin, payload: b"x=1".as_slice().into() },
        EntryKind::SessionCommand { origin, time, stamp, payload: b"".as_slice().into() },
        session(SessionChange::Open { timeout_ms: 60_000 }),
        session(SessionChange::KeepAlive { session: SessionId(41), acknowledged: 4 }),
        session(SessionChange::Close { session: SessionId(41) }),
        EntryKind::Configuration(Box::new(ConfigState::Stable(config(70_007)))),
        EntryKind::Configuration(Box::new(ConfigState::Joint { old: config(70_007), new: config(70_008) })),
        EntryKind::KeyVersion(KeyVersion(2)),
    ];
    let entry = |(index, kind)| LogEntry {
        id: EntryId { index: LogIndex(index), term: TERM },
        timestamp: Timestamp(1_790_000_000_000),
        kind,
    };
    (70_001..).zip(kinds).map(entry).collect()
}

const REJECTIONS: [Rejection; 28] = [
    Rejection::NoLeader,
    Rejection::UnknownOutcome,
    Rejection::Overloaded,
    Rejection::TooLarge,
    Rejection::LogFull,
    Rejection::NotLeader,
    Rejection::UnknownTarget,
    Rejection::TargetSilent,
    Rejection::TransferUnderWay,
    Rejection::TransferFailed,
    Rejection::SessionExpired,
    Rejection::ResponseDropped,
    Rejection::SessionFull,
    Rejection::ChangeUnderWay,
    Rejection::NotReady,
    Rejection::AlreadyMember,
    Rejection::NotMember,
    Rejection::MemberLimits,
    Rejection::NotCaughtUp,
    Rejection::NoMajority,
    Rejection::Removed,
    Rejection::SnapshotUnderWay,
    Rejection::SnapshotFailed,
    Rejection::NotEncrypted,
    Rejection::KeyVersionInUse,
    Rejection::KeyNotHeld,
    Rejection::DiskFull,
    Rejection::ReadOnly,
];

fn elections() -> Vec<(&'static str, Message)> {
    let (term, last_log) = (TERM, ENTRY);
    let key = NamedKey { version: KeyVersion(2), fingerprint: key_of(KeyVersion(2)).fingerprint() };
    let pre_vote = |key| Message::PreVoteRequest(PreVoteRequest { term, proposed_term: Term(301), last_log, key });
    vec![
        ("PreVoteRequest", pre_vote(None)),
        ("PreVoteRequest/encrypted", pre_vote(Some(key))),
        (
            "PreVoteResponse",
            Message::PreVoteResponse(PreVoteResponse { term, proposed_term: Term(301), vote_granted: true }),
        ),
        ("RequestVoteRequest", Message::RequestVoteRequest(RequestVoteRequest { term, last_log, by_transfer: true })),
        (
            "RequestVoteResponse",
            Message::RequestVoteResponse(RequestVoteResponse {
                term,
                vote_granted: true,
                clock: Timestamp(1_790_000_000_000),
            }),
        ),
        ("TimeoutNowRequest", Message::TimeoutNowRequest(TimeoutNowRequest { term })),
    ]
}

fn replication() -> Vec<(&'static str, Message)> {
    let (term, incarnation, version) = (TERM, 6, KeyVersion(1));
    let span = ChainSpan { before: ChainPoint { link: ChainLink([7; 32]), version }, last: ChainLink([8; 32]) };
    let append = |chain, entries| {
        let (prev_log, leader_commit) = (ENTRY, LogIndex(69_999));
        Message::AppendEntriesRequest(AppendEntriesRequest {
            term,
            incarnation,
            prev_log,
            leader_commit,
            chain,
            entries,
        })
    };
    let appended = |outcome| Message::AppendEntriesResponse(AppendEntriesResponse { term, incarnation, outcome });
    let conflict = AppendOutcome::Conflict { rejected: ENTRY.index, conflict: ENTRY, first_of_term: LogIndex(5) };
    let heartbeat = HeartbeatRequest {
        term,
        incarnation,
        committed: ENTRY,
        round: 77,
        sent_at: Some(Instant(123_456_789)),
        failed: vec![NODES[0]],
        doubtful: vec![NODES[1]],
        key: Some(NamedKey { version, fingerprint: key_of(version).fingerprint() }),
        takes_writes: true,
    };
    let plain = HeartbeatRequest {
        sent_at: None,
        failed: Vec::new(),
        doubtful: Vec::new(),
        key: None,
        takes_writes: false,
        ..heartbeat.clone()
    };
    let answer = HeartbeatResponse {
        term,
        incarnation,
        round: 77,
        promise: Some(LeasePromise { since: Instant(123_456_789), lasts: Duration::from_millis(150) }),
        key: version,
        disk_full: true,
        clock: Timestamp(1_790_000_000_000),
        level: FeatureLevel(2),
    };
    vec![
        ("AppendEntriesRequest", append(None, entries())),
        ("AppendEntriesRequest/encrypted", append(Some(span), Vec::new())),
        ("AppendEntriesResponse/Appended", appended(AppendOutcome::Appended { match_index: ENTRY.index })),
        ("AppendEntriesResponse/Conflict", appended(conflict)),
        ("HeartbeatRequest", Message::HeartbeatRequest(plain)),
        ("HeartbeatRequest/all", Message::HeartbeatRequest(heartbeat)),
        ("HeartbeatResponse", Message::HeartbeatResponse(HeartbeatResponse { promise: None, ..answer.clone() })),
        ("HeartbeatResponse/all", Message::HeartbeatResponse(answer)),
        ("CommitNotice", Message::CommitNotice(CommitNotice { term, committed: ENTRY })),
    ]
}

fn requests() -> Vec<(&'static str, Message)> {
    let (term, run, id) = (TERM, u64::MAX, ReadId { run: 5, number: 200 });
    let stamp = SessionStamp { session: SessionId(41), sequence: 3, acknowledged: 2 };
    let proposals = [
        Some(Proposal::Command(b"x=1".as_slice().into())),
        Some(Proposal::SessionCommand { stamp, payload: b"y".as_slice().into() }),
        Some(Proposal::Session(SessionChange::Open { timeout_ms: 60_000 })),
        None,
    ];
    let proposals = (9..).zip(proposals).map(|(sequence, proposal)| Forwarded { sequence, proposal }).collect();
    let refused = (9..).zip(REJECTIONS).collect();
    vec![
        ("ForwardRequest", Message::ForwardRequest(ForwardRequest { term, run, position: 8, proposals })),
        ("ForwardResponse", Message::ForwardResponse(ForwardResponse { term, run, received: 8, refused })),
        ("ReadIndexRequest", Message::ReadIndexRequest(ReadIndexRequest { term, id })),
        ("ReadIndexResponse", Message::ReadIndexResponse(ReadIndexResponse { term, id, read_index: ENTRY.index })),
    ]
}

fn snapshots_and_members() -> Vec<(&'static str, Message)> {
    let (term, incarnation, snapshot, run) = (TERM, 6, ENTRY, u64::MAX);
    let part = InstallSnapshotRequest {
        term,
        incarnation,
        snapshot,
        offset: 1 << 40,
        data: b"part".as_slice().into(),
        done: true,
    };
    let installed =
        |progress| Message::InstallSnapshotResponse(InstallSnapshotResponse { term, incarnation, snapshot, progress });
    let founders = BTreeSet::from(NODES);
    let request = FoundingRequest { run, founders: founders.clone(), missing: BTreeSet::from([NODES[1]]) };
    let answer = |answer| Message::FoundingResponse(FoundingResponse { run, answer });
    vec![
        ("RemovalNotice", Message::RemovalNotice(RemovalNotice { term, version: ENTRY.index })),
        ("InstallSnapshotRequest", Message::InstallSnapshotRequest(part)),
        ("InstallSnapshotResponse/Received", installed(InstallProgress::Received { end: 1 << 40 })),
        ("InstallSnapshotResponse/Installed", installed(InstallProgress::Installed)),
        ("FoundingRequest", Message::FoundingRequest(request)),
        ("FoundingResponse/Ready", answer(FoundingAnswer::Ready { term, level: FeatureLevel(2) })),
        ("FoundingResponse/Member", answer(FoundingAnswer::Member { cluster: ClusterId([0xC1; 16]) })),
        ("FoundingResponse/OtherFounders", answer(FoundingAnswer::OtherFounders { founders })),
    ]
}

fn messages() -> Vec<(&'static str, Envelope)> {
    let envelope = |message| Envelope {
        cluster: ClusterId([0xC1; 16]),
        group: GroupId(0),
        from: NodeId(1),
        directory: DirectoryId([0xD1; 8]),
        to: NodeId(2),
        message,
    };
    let all = [elections(), replication(), requests(), snapshots_and_members()];
    all.into_iter().flatten().map(|(name, message)| (name, envelope(message))).collect()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn from_hex(text: &str) -> Vec<u8> {
    let digits = |at: usize| u8::from_str_radix(&text[at..at + 2], 16).expect("two digits");
    (0..text.len()).step_by(2).map(digits).collect()
}

#[test]
fn messages_of_version_0_2_0_have_the_same_bytes() {
    let released: BTreeMap<_, _> = RELEASED.lines().filter_map(|line| line.split_once(' ')).collect();
    let messages = messages();
    assert_eq!(released.len(), messages.len());
    for (name, envelope) in messages {
        let expected = released[name];
        assert_eq!(hex(&wire::encode_envelope(&envelope)), expected, "{name}");
        assert_eq!(wire::decode_envelope(&from_hex(expected)), Ok(envelope), "{name}");
    }
}
