//! A simple model of sessions, which the nodes are compared with.
//!
//! The model reads the committed entries in order, and never forgets anything. Each attempt of a
//! command has its own token, so that the model can tell the correct answer to each attempt.

use std::collections::{BTreeMap, BTreeSet};

use amaters_cluster_core::sessions::{MAX_OPEN_COMMANDS, MAX_SESSION_TIMEOUT, MIN_SESSION_TIMEOUT, SessionImage};
use amaters_cluster_core::{
    EntryKind, LogEntry, LogIndex, NodeId, Rejection, Reply, SessionChange, SessionId, SessionStamp, Sessions, Token,
};

use super::CheckResult;

/// The state of all sessions.
#[derive(Default)]
pub(super) struct SessionModel {
    time: u64,
    sessions: BTreeMap<SessionId, OpenSession>,
    /// The number of executed commands, with and without a session.
    commands: u64,
    /// The index and the result of each executed command.
    done: BTreeMap<CommandId, (LogIndex, String)>,
    attempts: BTreeMap<Token, CommandAttempt>,
    by_index: BTreeMap<LogIndex, Token>,
    /// The sessions at each applied index, as the first node that got there had them. All others
    /// must have the same.
    images: BTreeMap<LogIndex, SessionImage>,
    /// The applied index at which each node was last compared.
    compared: BTreeMap<NodeId, LogIndex>,
}

/// Identifies a command: its session and its sequence number.
type CommandId = (SessionId, u64);

struct OpenSession {
    timeout: u64,
    heard_at: u64,
    acknowledged: u64,
    carried_out: BTreeSet<u64>,
}

/// The correct outcome of a committed attempt: one of the requests that a client sends for the same
/// command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ExpectedOutcome {
    First,
    Repeated,
    Refused(Rejection),
}

struct CommandAttempt {
    index: LogIndex,
    place: CommandId,
    due: ExpectedOutcome,
}

/// Encodes a command of a session: the token of the request, padded with dots to `bytes`.
pub(super) fn session_command_of(token: Token, bytes: usize) -> Vec<u8> {
    format!("{:.<bytes$}", format!("={token}.plaintext.")).into_bytes()
}

/// Returns the token in a command of a session, or `None` for other commands.
pub(super) fn attempt_of(command: &[u8]) -> Option<Token> {
    let digits = command.strip_prefix(b"=")?.split(|byte| *byte == b'.').next()?;
    Some(Token(str::from_utf8(digits).ok()?.parse().ok()?))
}

impl SessionModel {
    /// Applies a committed entry.
    pub(super) fn apply_entry(&mut self, entry: &LogEntry) -> CheckResult {
        if let Some(time) = entry.time() {
            if time.0 < self.time {
                return Err(format!("the log's time falls from {} to {time} at entry {}", self.time, entry.id));
            }
            self.time = time.0;
            self.sessions.retain(|_, open| time.0 - open.heard_at < open.timeout);
        }
        match &entry.kind {
            EntryKind::NoOp | EntryKind::Configuration(_) | EntryKind::KeyVersion(_) => {}
            EntryKind::Command { .. } => self.commands += 1,
            EntryKind::SessionCommand { stamp, payload, .. } => {
                let Some(token) = attempt_of(payload) else {
                    return Err(format!("entry {} holds a command that nobody proposed", entry.id));
                };
                let due = self.command(stamp);
                let place = (stamp.session, stamp.sequence);
                if self.attempts.insert(token, CommandAttempt { index: entry.id.index, place, due }).is_some() {
                    return Err(format!("the one attempt {token} is committed again at {}", entry.id));
                }
                self.by_index.insert(entry.id.index, token);
                if due == ExpectedOutcome::First {
                    self.commands += 1;
                    if let Some((before, _)) = self.done.insert(place, (entry.id.index, self.commands.to_string())) {
                        return Err(format!("exactly once: {place:?} is carried out at {before} and at {}", entry.id));
                    }
                }
            }
            EntryKind::Session { change, .. } => self.change(entry.id.index, change),
        }
        Ok(())
    }

    fn command(&mut self, stamp: &SessionStamp) -> ExpectedOutcome {
        let Some(open) = self.sessions.get_mut(&stamp.session) else {
            return ExpectedOutcome::Refused(Rejection::SessionExpired);
        };
        open.heard_at = self.time;
        open.acknowledged = open.acknowledged.max(stamp.acknowledged);
        if stamp.sequence < open.acknowledged {
            return ExpectedOutcome::Refused(Rejection::ResponseDropped);
        }
        if stamp.sequence >= open.acknowledged + MAX_OPEN_COMMANDS {
            return ExpectedOutcome::Refused(Rejection::SessionFull);
        }
        if open.carried_out.insert(stamp.sequence) { ExpectedOutcome::First } else { ExpectedOutcome::Repeated }
    }

    fn change(&mut self, index: LogIndex, change: &SessionChange) {
        match *change {
            SessionChange::Open { timeout_ms } => {
                let bound = |timeout: std::time::Duration| u64::try_from(timeout.as_millis()).expect("a day at most");
                let timeout = timeout_ms.clamp(bound(MIN_SESSION_TIMEOUT), bound(MAX_SESSION_TIMEOUT));
                let open = OpenSession { timeout, heard_at: self.time, acknowledged: 1, carried_out: BTreeSet::new() };
                self.sessions.insert(SessionId(index.0), open);
            }
            SessionChange::KeepAlive { session, acknowledged } => {
                if let Some(open) = self.sessions.get_mut(&session) {
                    open.heard_at = self.time;
                    open.acknowledged = open.acknowledged.max(acknowledged);
                }
            }
            SessionChange::Close { session } => drop(self.sessions.remove(&session)),
        }
    }

    /// Returns the token of the session command at an index of the log, and its correct outcome.
    /// Returns `None` for other entries.
    pub(super) fn attempt_at(&self, index: LogIndex) -> Option<(Token, ExpectedOutcome)> {
        let token = self.by_index.get(&index)?;
        Some((*token, self.attempts[token].due))
    }

    /// Returns the index of the session command with this token, once it is committed. Returns
    /// `None` for other requests.
    pub(super) fn index_of(&self, token: Token) -> Option<LogIndex> {
        self.attempts.get(&token).map(|attempt| attempt.index)
    }

    /// Checks that a repeated command gets the result of its first execution. Returns `false` if
    /// the request was not a command of a session.
    pub(super) fn check_reply(&self, node: NodeId, reply: &Reply) -> Result<bool, String> {
        let Some(CommandAttempt { place, due, .. }) = self.attempts.get(&reply.token) else { return Ok(false) };
        let first = self.done.get(place).map(|(index, result)| (*index, result.as_bytes()));
        if *due == ExpectedOutcome::Repeated && first == Some((reply.index, &reply.result[..])) {
            return Ok(true);
        }
        Err(format!(
            "node {node} answers {reply:?} for {place:?}, to which {due:?} was due, and which gave {first:?} first"
        ))
    }

    /// Checks that a command of a session had to be rejected, for this reason.
    pub(super) fn check_refusal(&self, node: NodeId, token: Token, reason: Rejection) -> CheckResult {
        match self.attempts.get(&token) {
            Some(CommandAttempt { due: ExpectedOutcome::Refused(due), .. }) if *due == reason => Ok(()),
            attempt => Err(format!(
                "node {node} refuses attempt {token} ({reason:?}), to which {:?} was due",
                attempt.map(|attempt| attempt.due)
            )),
        }
    }

    /// Nodes that have applied the same entries have the same sessions.
    pub(super) fn check_image(&mut self, node: NodeId, applied: LogIndex, sessions: &Sessions) -> CheckResult {
        if self.compared.get(&node) == Some(&applied) {
            return Ok(());
        }
        let Some(image) = sessions.image() else { return Ok(()) };
        self.compared.insert(node, applied);
        match self.images.entry(applied).or_insert_with(|| image.clone()) {
            known if *known == image => Ok(()),
            known => {
                Err(format!("node {node} has other sessions at entry {applied}: {image:?}, and elsewhere {known:?}"))
            }
        }
    }
}
