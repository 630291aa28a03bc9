//! Describes messages and entries for readers. Messages have the names of the Raft paper, and
//! entries are written as `index@term`.

use std::fmt::Write as _;

use amaters_cluster_core::message::{AppendOutcome, DigestVerdict, InstallProgress, Message};
use amaters_cluster_core::{
    ClusterConfig, ConfigState, EntryKind, LogEntry, NodeId, NodeState, Operation, Proposal, Rejection, SessionChange,
    SessionStamp, wire,
};

/// Describes a message, as `AppendEntries term=2 prev=3@1 entries=[4@2 "x=1"] commit=3`.
#[expect(clippy::too_many_lines, reason = "one match for all messages")]
pub(super) fn message(message: &Message) -> String {
    let term = message.term();
    match message {
        Message::PreVoteRequest(m) => format!("PreVote term={term} proposed={} last={}", m.proposed_term, m.last_log),
        Message::PreVoteResponse(m) => {
            format!("PreVoteResponse term={term} proposed={} {}", m.proposed_term, granted(m.vote_granted))
        }
        Message::RequestVoteRequest(m) => {
            format!("RequestVote term={term} last={}{}", m.last_log, if m.by_transfer { " by transfer" } else { "" })
        }
        Message::RequestVoteResponse(m) => format!("RequestVoteResponse term={term} {}", granted(m.vote_granted)),
        Message::AppendEntriesRequest(m) => {
            format!(
                "AppendEntries term={term} prev={} entries={} commit={}",
                m.prev_log,
                entries(&m.entries),
                m.leader_commit
            )
        }
        Message::AppendEntriesResponse(m) => match &m.outcome {
            AppendOutcome::Appended { match_index } => format!("AppendEntriesResponse term={term} match={match_index}"),
            AppendOutcome::Conflict { rejected, conflict, first_of_term } => {
                format!(
                    "AppendEntriesResponse term={term} refused prev={rejected}, has {conflict}, its term from \
                     {first_of_term}"
                )
            }
        },
        Message::HeartbeatRequest(m) => {
            let wanted = if m.sent_at.is_some() { " wants a promise" } else { "" };
            format!("Heartbeat term={term} commit={}{}{wanted}", m.committed.index, round(m.round))
        }
        Message::CommitNotice(m) => format!("CommitNotice term={term} commit={}", m.committed.index),
        Message::HeartbeatResponse(m) => {
            let promised =
                m.promise.map_or(String::new(), |promise| format!(" promises {} ms", promise.lasts.as_millis()));
            format!("HeartbeatResponse term={term}{}{promised}", round(m.round))
        }
        Message::InstallSnapshotRequest(m) => {
            let done = if m.done { ", the end" } else { "" };
            format!(
                "InstallSnapshot term={term} snapshot={} offset={} bytes={}{done}",
                m.snapshot,
                m.offset,
                m.data.len()
            )
        }
        Message::InstallSnapshotResponse(m) => match m.progress {
            InstallProgress::Received { end } => {
                format!("InstallSnapshotResponse term={term} snapshot={} received={end}", m.snapshot)
            }
            InstallProgress::Installed => {
                format!("InstallSnapshotResponse term={term} snapshot={} installed", m.snapshot)
            }
        },
        Message::RemovalNotice(m) => format!("RemovalNotice term={term} version={}", m.version),
        Message::FoundingRequest(m) => format!("Founding with {:?}", Vec::from_iter(m.founders.iter().map(|id| id.0))),
        Message::FoundingResponse(m) => format!("FoundingResponse {:?}", m.answer),
        Message::StateDigestRequest(m) => format!("StateDigest term={term} index={} {}", m.index, verdict(m.verdict)),
        Message::StateDigestResponse(m) => {
            let digest = m.digest.map_or("unknown".to_owned(), |digest| digest.to_string());
            format!("StateDigestResponse term={term} index={} {digest}", m.index)
        }
        Message::CopiedDigestResponse(m) => format!("CopiedDigestResponse term={term} index={}", m.index),
        Message::SnapshotRequest(m) => format!("SnapshotRequest term={term} from={}", m.from),
        Message::TimeNotice(m) => format!("TimeNotice term={term} time={}", m.time),
        Message::WitnessNotice(m) => format!("WitnessNotice can_write={}", m.can_write),
        Message::TimeoutNowRequest(_) => format!("TimeoutNow term={term}"),
        Message::ForwardRequest(m) => {
            let commands: Vec<_> = (m.proposals.iter())
                .map(|forwarded| forwarded.proposal.as_ref().map_or("given up".to_owned(), proposal))
                .collect();
            format!("Forward term={term} position={} [{}]", m.position, commands.join(", "))
        }
        Message::ForwardResponse(m) => {
            let refused: Vec<_> = m.refused.iter().map(|(_, reason)| rejection(*reason)).collect();
            let refused = if refused.is_empty() { String::new() } else { format!(" refused: {}", refused.join(", ")) };
            format!("ForwardResponse term={term} received={}{refused}", m.received)
        }
        Message::ReadIndexRequest(m) => format!("ReadIndex term={term} number={}", m.id.number),
        Message::ReadIndexResponse(m) => {
            format!("ReadIndexResponse term={term} number={} index={}", m.id.number, m.read_index)
        }
    }
}

fn verdict(verdict: DigestVerdict) -> String {
    match verdict {
        DigestVerdict::Open => "open".to_owned(),
        DigestVerdict::Majority(digest) => format!("majority={digest}"),
        DigestVerdict::NoMajority => "no majority".to_owned(),
    }
}

/// Describes entries, as `[4@2 "x=1", 5@2 no-op]`.
pub(super) fn entries<'a>(entries: impl IntoIterator<Item = &'a LogEntry>) -> String {
    let entries: Vec<_> = entries.into_iter().map(entry).collect();
    format!("[{}]", entries.join(", "))
}

/// Describes an entry, as `4@2 "x=1"`.
pub(super) fn entry(entry: &LogEntry) -> String {
    match &entry.kind {
        EntryKind::NoOp => format!("{} no-op", entry.id),
        EntryKind::Command { payload, .. } => format!("{} {}", entry.id, command(payload)),
        EntryKind::SessionCommand { stamp, time, payload, .. } => {
            format!("{} {} at {time} ms", entry.id, in_session(stamp, payload))
        }
        EntryKind::Session { change, time, .. } => format!("{} {} at {time} ms", entry.id, session_change(change)),
        EntryKind::Configuration(state) => format!("{} {}", entry.id, configuration(state)),
        EntryKind::KeyVersion(version) => format!("{} seals with version {version}", entry.id),
    }
}

fn proposal(proposal: &Proposal) -> String {
    match proposal {
        Proposal::Command(payload) => command(payload),
        Proposal::SessionCommand { stamp, payload } => in_session(stamp, payload),
        Proposal::Session(change) => session_change(change),
    }
}

/// Describes a command of a session with its number, here 3: `"x=1" as 3 of session 2`.
pub(super) fn in_session(stamp: &SessionStamp, payload: &[u8]) -> String {
    format!("{} as {} of session {}", command(payload), stamp.sequence, stamp.session)
}

/// Describes a change of a session.
pub(super) fn session_change(change: &SessionChange) -> String {
    match change {
        SessionChange::Open { timeout_ms } => format!("opens a session of {timeout_ms} ms"),
        SessionChange::KeepAlive { session, .. } => format!("keeps session {session}"),
        SessionChange::Close { session } => format!("closes session {session}"),
    }
}

/// Describes a configuration, as `voters 1 2 3, learners 4`, or a joint one as `voters 1 2 3 and 1
/// 2 4`.
pub(super) fn configuration(state: &ConfigState) -> String {
    let list = |ids: Vec<&NodeId>| ids.into_iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
    let voters = |config: &ClusterConfig| list(config.voters.keys().collect());
    let learners = list(state.latest().learners.keys().collect());
    let old = state.outgoing().map(|old| format!("{} and ", voters(old))).unwrap_or_default();
    let learners = if learners.is_empty() { String::new() } else { format!(", learners {learners}") };
    format!("voters {old}{}{learners}", voters(state.latest()))
}

/// Quotes a command, and truncates a long one.
pub(super) fn command(command: &[u8]) -> String {
    const LONGEST: usize = 16;
    let text = String::from_utf8_lossy(command);
    if text.chars().count() <= LONGEST {
        return format!("\"{text}\"");
    }
    let head: String = text.chars().take(LONGEST / 2).collect();
    format!("\"{head}…\" ({} bytes)", command.len())
}

/// Describes operations on disk, as `term=2 vote=1, [4@2 "x=1"]`.
pub(super) fn operations(operations: &[Operation]) -> String {
    let mut text = String::new();
    for operation in operations {
        let separator = if text.is_empty() { "" } else { ", " };
        let written = match operation {
            Operation::HardState(bytes) => match wire::decode_hard_state(bytes) {
                Ok(state) if state.voted_for.is_none() => format!("term={}", state.current_term),
                Ok(state) => format!("term={} vote={}", state.current_term, state.voted_for),
                Err(error) => error.to_string(),
            },
            Operation::Compact { first, .. } => format!("the log from {first}"),
            Operation::Append { first, count, entries: bytes } => match wire::decode_entries(*first, *count, bytes) {
                Ok((decoded, _)) => entries(&decoded),
                Err(error) => error.to_string(),
            },
        };
        let _ = write!(text, "{separator}{written}"); // writing to a `String` never fails
    }
    text
}

/// Returns the name of a role.
pub(super) fn state(state: NodeState) -> &'static str {
    match state {
        NodeState::Follower => "follower",
        NodeState::PreCandidate => "pre-candidate",
        NodeState::Candidate => "candidate",
        NodeState::Leader => "leader",
        NodeState::Learner => "learner",
    }
}

/// Explains a rejection.
pub(super) fn rejection(reason: Rejection) -> &'static str {
    match reason {
        Rejection::NoLeader => "no leader",
        Rejection::UnknownOutcome => "unknown outcome",
        Rejection::Overloaded => "overloaded",
        Rejection::TooLarge => "too large",
        Rejection::LogFull => "log full",
        Rejection::DiskFull => "disk full",
        Rejection::ReadOnly => "read-only",
        Rejection::NotLeader => "not the leader",
        Rejection::UnknownTarget => "unknown target",
        Rejection::TargetSilent => "target silent",
        Rejection::TransferUnderWay => "transfer under way",
        Rejection::TransferFailed => "transfer failed",
        Rejection::SessionExpired => "no such session",
        Rejection::ResponseDropped => "its response is not kept",
        Rejection::SessionFull => "too many open commands",
        Rejection::ChangeUnderWay => "change under way",
        Rejection::NotReady => "not ready",
        Rejection::AlreadyMember => "a member already",
        Rejection::NotMember => "no member",
        Rejection::MemberLimits => "beyond the limits of members",
        Rejection::NotCaughtUp => "not caught up",
        Rejection::NoMajority => "no majority",
        Rejection::Removed => "removed",
        Rejection::SnapshotUnderWay => "snapshot under way",
        Rejection::SnapshotFailed => "snapshot failed",
        Rejection::NotEncrypted => "not encrypted",
        Rejection::KeyVersionInUse => "this version, or a later one, is in use",
        Rejection::KeyNotHeld => "a voter lacks the key",
    }
}

fn granted(vote_granted: bool) -> &'static str {
    if vote_granted { "granted" } else { "refused" }
}

fn round(round: u64) -> String {
    if round == 0 { String::new() } else { format!(" round={round}") }
}
