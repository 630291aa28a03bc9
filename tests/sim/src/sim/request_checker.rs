//! Checks the answers to clients: a command is executed once and is never lost, a rejected one is
//! never executed, and reads are linearizable.

use std::collections::BTreeMap;

use amaters_cluster_core::{Committed, LogEntry, LogIndex, LogLevel, NodeId, Rejected, Rejection, Reply, Term, Token};

use super::CheckResult;
use super::checker;
use super::command::token_of;
use super::coverage::{Coverage, RarePath};
use super::session_model::{ExpectedOutcome, SessionModel, attempt_of};

/// Returns the token of a command, with or without a session.
fn proposal_of(command: &[u8]) -> Option<Token> {
    token_of(command).or_else(|| attempt_of(command))
}

/// All requests by their tokens, and the applied index of each node.
#[derive(Default)]
pub(super) struct RequestChecker {
    requests: Vec<Request>,
    /// The number of committed entries that were checked.
    checked_entries: usize,
    /// The last index whose effects a client has seen.
    seen: LogIndex,
    applied: BTreeMap<NodeId, LogIndex>,
    /// Requests that their own node has applied in this step, and not answered yet.
    awaiting_answer: Vec<(NodeId, Token)>,
    pub(super) sessions: SessionModel,
    /// Whether the log may be full, because of a small limit in the settings. Otherwise a rejection
    /// for that reason is an error.
    pub(super) log_may_be_full: bool,
}

struct Request {
    node: NodeId,
    asked_in: Term,
    kind: RequestKind,
    state: RequestState,
}

enum RequestKind {
    /// The index of the entry, once it is committed.
    Write { placed: Option<LogIndex> },
    /// The index of the last entry that the read must see, because a client had seen its effect
    /// before.
    Read { floor: LogIndex },
    /// A transfer of leadership.
    Change,
    /// Opens, keeps or closes a session.
    Session,
    /// A membership change.
    Members,
    /// A key rotation.
    Key,
    /// An operator's snapshot.
    Snapshot,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RequestState {
    Open,
    Answered,
    Rejected(Rejection),
    /// Its node has crashed, so there will be no answer.
    Orphaned,
}

// Requests and crashes.
impl RequestChecker {
    /// Records a proposed command, which gets the next token.
    pub(super) fn proposed(&mut self, node: NodeId, asked_in: Term) {
        self.requests.push(Request {
            node,
            asked_in,
            kind: RequestKind::Write { placed: None },
            state: RequestState::Open,
        });
    }

    /// Records a change of a session, which gets the next token.
    pub(super) fn session_change_requested(&mut self, node: NodeId, asked_in: Term) {
        self.requests.push(Request { node, asked_in, kind: RequestKind::Session, state: RequestState::Open });
    }

    /// Records a read, which gets the next token. It must see everything that clients have seen
    /// before.
    pub(super) fn read_requested(&mut self, node: NodeId, asked_in: Term) {
        self.requests.push(Request {
            node,
            asked_in,
            kind: RequestKind::Read { floor: self.seen },
            state: RequestState::Open,
        });
    }

    /// Records a transfer of leadership, which gets the next token.
    pub(super) fn transfer_requested(&mut self, node: NodeId, asked_in: Term) {
        self.requests.push(Request { node, asked_in, kind: RequestKind::Change, state: RequestState::Open });
    }

    /// Records a membership change, which gets the next token.
    pub(super) fn membership_change_requested(&mut self, node: NodeId, asked_in: Term) {
        self.requests.push(Request { node, asked_in, kind: RequestKind::Members, state: RequestState::Open });
    }

    /// Records a key rotation, which gets the next token.
    pub(super) fn key_rotation_requested(&mut self, node: NodeId, asked_in: Term) {
        self.requests.push(Request { node, asked_in, kind: RequestKind::Key, state: RequestState::Open });
    }

    /// Records a request for a snapshot, which gets the next token.
    pub(super) fn snapshot_requested(&mut self, node: NodeId, asked_in: Term) {
        self.requests.push(Request { node, asked_in, kind: RequestKind::Snapshot, state: RequestState::Open });
    }

    /// Records a crash. Open requests get no answer, and the state machine restarts.
    pub(super) fn crashed(&mut self, node: NodeId) {
        self.applied.remove(&node);
        for request in
            self.requests.iter_mut().filter(|request| request.node == node && request.state == RequestState::Open)
        {
            request.state = RequestState::Orphaned;
        }
    }

    fn request(&mut self, token: Token) -> Result<&mut Request, String> {
        let position = usize::try_from(token.0).ok().and_then(|number| number.checked_sub(1));
        position
            .and_then(|position| self.requests.get_mut(position))
            .ok_or_else(|| format!("token {token} was never given out"))
    }

    fn answer(&mut self, node: NodeId, token: Token, state: RequestState) -> Result<&mut Request, String> {
        let request = self.request(token)?;
        if request.node != node || request.state != RequestState::Open {
            return Err(format!(
                "node {node} answers request {token} of node {}, which is {:?}",
                request.node, request.state
            ));
        }
        request.state = state;
        Ok(request)
    }
}

// Answers.
impl RequestChecker {
    /// Exactly once: no command is committed twice, and no rejected command is committed.
    pub(super) fn check_committed(&mut self, committed: &[checker::Committed]) -> CheckResult {
        for checker::Committed { entry, .. } in &committed[self.checked_entries..] {
            self.place(entry)?;
            self.sessions.apply_entry(entry)?;
        }
        self.checked_entries = committed.len();
        Ok(())
    }

    fn place(&mut self, entry: &LogEntry) -> CheckResult {
        let (Some(origin), Some(payload)) = (entry.origin(), entry.payload()) else { return Ok(()) };
        let Some(token) = proposal_of(payload) else {
            return Err(format!("entry {} holds a command that nobody proposed", entry.id));
        };
        let request = self.request(token)?;
        let RequestKind::Write { placed } = &mut request.kind else {
            return Err(format!("entry {} is no command", entry.id));
        };
        if let Some(index) = placed {
            return Err(format!("exactly once: request {token} is committed at {index} and at {}", entry.id));
        }
        *placed = Some(entry.id.index);
        match request.state {
            RequestState::Rejected(reason) if reason != Rejection::UnknownOutcome => {
                Err(format!("request {token} was refused ({reason:?}), and is committed as {}", entry.id))
            }
            _ if request.node != origin.node => {
                Err(format!("entry {} names node {} as its origin: it is node {}", entry.id, origin.node, request.node))
            }
            _ => Ok(()),
        }
    }

    /// State-machine safety: all nodes apply each committed command once and in order, and answer
    /// their own clients.
    pub(super) fn check_applied(
        &mut self,
        node: NodeId,
        commands: &[Committed],
        committed: &[checker::Committed],
    ) -> CheckResult {
        for command in commands {
            let before = self.applied.insert(node, command.index).unwrap_or_default();
            if command.index <= before {
                return Err(format!("node {node} applies entry {} after entry {before}", command.index));
            }
            let position = |index: LogIndex| usize::try_from(index.0).expect("a log fits into memory");
            let Some(entries) = committed.get(position(before)..position(command.index)) else {
                return Err(format!("node {node} applies entry {}, which is not committed", command.index));
            };
            let (applied, skipped) = entries.split_last().expect("the range holds this command's entry at least");
            skipped.iter().try_for_each(|skipped| self.check_skipped(node, &skipped.entry))?;
            let due = self.sessions.attempt_at(command.index).map(|(_, due)| due);
            if due.is_some_and(|due| due != ExpectedOutcome::First) || due.is_some() != command.result_wanted {
                return Err(format!("node {node} applies entry {}, to which {due:?} was due", command.index));
            }
            if applied.entry.payload() != Some(&command.command) || applied.entry.id.term != command.term {
                return Err(format!("node {node} applies another command at {} than is committed", command.index));
            }
            self.check_answer(node, command)?;
        }
        Ok(())
    }

    /// A state from a snapshot is equal to that of nodes that have applied its entries.
    pub(super) fn check_restored(
        &mut self,
        node: NodeId,
        machine: &[Committed],
        committed: &[checker::Committed],
    ) -> CheckResult {
        self.applied.remove(&node);
        self.check_applied(node, machine, committed)
    }

    /// A node may only skip a command if its session has executed it before, or rejects it.
    fn check_skipped(&mut self, node: NodeId, entry: &LogEntry) -> CheckResult {
        match self.sessions.attempt_at(entry.id.index) {
            None | Some((_, ExpectedOutcome::First)) if entry.payload().is_some() => {
                Err(format!("node {node} does not apply entry {}", entry.id))
            }
            Some((token, ExpectedOutcome::Refused(_))) => self.expect_answer(node, token),
            _ => Ok(()),
        }
    }

    fn check_answer(&mut self, node: NodeId, command: &Committed) -> CheckResult {
        let proposed = proposal_of(&command.command).unwrap_or_default();
        match command.token {
            Some(token) if token != proposed => {
                Err(format!("the command of request {proposed} comes with token {token}"))
            }
            Some(token) => {
                self.answer(node, token, RequestState::Answered)?;
                self.seen = self.seen.max(command.index);
                Ok(())
            }
            None => self.expect_answer(node, proposed),
        }
    }

    fn expect_answer(&mut self, node: NodeId, token: Token) -> CheckResult {
        let request = self.request(token)?;
        if request.node == node && request.state == RequestState::Open {
            self.awaiting_answer.push((node, token));
        }
        Ok(())
    }

    /// The answer to a repeated command is the result of its first execution.
    pub(super) fn check_replied(&mut self, node: NodeId, replies: &[Reply], coverage: &mut Coverage) -> CheckResult {
        for reply in replies {
            self.answer(node, reply.token, RequestState::Answered)?;
            let repeated = self.sessions.check_reply(node, reply)?;
            coverage.hit(if repeated { RarePath::RepeatsAnswered } else { RarePath::SessionsChanged });
            if repeated {
                self.seen = self.seen.max(reply.index);
            }
        }
        Ok(())
    }

    /// At the end of a step, a node has answered all its own requests that it has applied.
    pub(super) fn check_applied_answered(&mut self) -> CheckResult {
        for (node, token) in std::mem::take(&mut self.awaiting_answer) {
            if self.request(token)?.state == RequestState::Open {
                return Err(format!("node {node} applies its own request {token} without telling"));
            }
        }
        Ok(())
    }

    /// Linearizable reads: a read sees everything that a client had seen before the request.
    pub(super) fn check_served(
        &mut self,
        node: NodeId,
        tokens: &[Token],
        term: Term,
        coverage: &mut Coverage,
    ) -> CheckResult {
        let state = self.applied.get(&node).copied().unwrap_or_default();
        for token in tokens {
            let request = self.answer(node, *token, RequestState::Answered)?;
            coverage.hit(RarePath::ReadsServed);
            coverage.hit_if(term > request.asked_in, RarePath::ReadsAcrossLeaders);
            let RequestKind::Read { floor } = request.kind else {
                return Err(format!("request {token} is not a read, and is served"));
            };
            if state < floor {
                return Err(format!(
                    "stale read: node {node} serves read {token} from entry {state}, a client had seen entry \
                     {floor} before"
                ));
            }
        }
        self.seen = self.seen.max(state);
        Ok(())
    }

    /// Checks requests that report completion only, such as transfers.
    pub(super) fn check_done(&mut self, node: NodeId, tokens: &[Token], coverage: &mut Coverage) -> CheckResult {
        for token in tokens {
            let request = self.answer(node, *token, RequestState::Answered)?;
            coverage.hit(match request.kind {
                RequestKind::Snapshot => continue, // counted when it was asked for
                RequestKind::Change => RarePath::TransfersDone,
                RequestKind::Members => RarePath::ChangesDone,
                RequestKind::Key => RarePath::RotationsDone,
                RequestKind::Write { .. } | RequestKind::Read { .. } | RequestKind::Session => {
                    return Err(format!("request {token} changes no leader, no members and no key, and is done"));
                }
            });
        }
        Ok(())
    }

    pub(super) fn check_rejected(
        &mut self,
        node: NodeId,
        requests: &[Rejected],
        coverage: &mut Coverage,
    ) -> CheckResult {
        let log_may_be_full = self.log_may_be_full;
        for Rejected { token, reason, .. } in requests {
            let request = self.answer(node, *token, RequestState::Rejected(*reason))?;
            match (reason, &request.kind) {
                (Rejection::UnknownOutcome, RequestKind::Members) => coverage.hit(RarePath::ChangesUnknown),
                (Rejection::NotCaughtUp, RequestKind::Members) => coverage.hit(RarePath::NotCaughtUp),
                (Rejection::NoMajority, RequestKind::Members) => coverage.hit(RarePath::ChangesRefused),
                (Rejection::UnknownOutcome, RequestKind::Key) => coverage.hit(RarePath::RotationsUnknown),
                (Rejection::KeyNotHeld, RequestKind::Key) => coverage.hit(RarePath::RotationsNotHeld),
                (reason, RequestKind::Key) if is_key_rejection(*reason) => coverage.hit(RarePath::RotationsRefused),
                (reason, RequestKind::Members) if is_membership_rejection(*reason) => {
                    coverage.hit(RarePath::ChangesRefused)
                }
                (Rejection::NoMajority | Rejection::SnapshotUnderWay, kind) if !matches!(kind, RequestKind::Change) => {
                    coverage.hit(RarePath::RefusedForState);
                }
                (Rejection::SnapshotFailed, RequestKind::Snapshot) => {}
                (Rejection::UnknownTarget, RequestKind::Change) => coverage.hit(RarePath::TransfersRefused),
                (Rejection::Removed, RequestKind::Write { .. } | RequestKind::Read { .. } | RequestKind::Session) => {
                    coverage.hit(RarePath::RefusedAsRemoved)
                }
                (Rejection::NoLeader, _) => coverage.hit(RarePath::NoLeader),
                (Rejection::UnknownOutcome, _) => coverage.hit(RarePath::UnknownOutcomes),
                (Rejection::Overloaded, _) => coverage.hit(RarePath::Overloaded),
                (Rejection::TooLarge, _) => coverage.hit(RarePath::TooLarge),
                (Rejection::TransferFailed, RequestKind::Change) => coverage.hit(RarePath::TransfersFailed),
                (Rejection::TargetSilent | Rejection::TransferUnderWay | Rejection::NotLeader, RequestKind::Change) => {
                    coverage.hit(RarePath::TransfersRefused);
                }
                (Rejection::SessionExpired, _) => coverage.hit(RarePath::SessionsExpired),
                (Rejection::ResponseDropped, _) => coverage.hit(RarePath::ResponsesDropped),
                (Rejection::SessionFull, _) => coverage.hit(RarePath::SessionsFull),
                (Rejection::DiskFull, RequestKind::Write { .. } | RequestKind::Session) => {
                    coverage.hit(RarePath::RefusedForSpace)
                }
                (Rejection::LogFull, _) if log_may_be_full => coverage.hit(RarePath::FullLogs),
                (Rejection::LogFull, _) => return Err(format!("the log of node {node} is full")),
                (reason, _) => {
                    return Err(format!("request {token} is refused for a reason that is not its own: {reason:?}"));
                }
            }
            let by_session =
                matches!(reason, Rejection::SessionExpired | Rejection::ResponseDropped | Rejection::SessionFull);
            if by_session && matches!(request.kind, RequestKind::Write { .. }) {
                self.sessions.check_refusal(node, *token, *reason)?;
            } else if let RequestKind::Write { placed: Some(index) } = request.kind
                && *reason != Rejection::UnknownOutcome
            {
                return Err(format!("request {token} is refused ({reason:?}), and was committed at {index}"));
            }
        }
        Ok(())
    }

    /// Apart from the simulated faults nothing fails, so no node may log an error about a peer or
    /// its disk.
    pub(super) fn check_log_message(node: NodeId, level: LogLevel, message: &str) -> CheckResult {
        // Keys may be late or missing.
        let lacks_key = message.contains("replication continues when the key is available");
        // A message may arrive long after its sender has lost its disk and bootstrapped another
        // cluster.
        let is_late = message.ends_with("its sender has lost its log since then, and bootstraps another cluster")
            || message.ends_with("do two nodes have this id?");
        if level == LogLevel::Error && !lacks_key || message.starts_with("an envelope from") && !is_late {
            return Err(format!("node {node} complains: {message}"));
        }
        Ok(())
    }

    /// Every request is answered, unless its node has crashed.
    pub(super) fn check_all_answered(&self) -> CheckResult {
        let open = self.requests.iter().position(|request| request.state == RequestState::Open);
        open.map_or(Ok(()), |position| {
            Err(format!("request {} at node {} was never answered", position + 1, self.requests[position].node))
        })
    }

    /// Whether a request has no answer yet.
    pub(super) fn is_open(&mut self, token: Token) -> bool {
        self.request(token).is_ok_and(|request| request.state == RequestState::Open)
    }

    /// Whether a request was successful.
    pub(super) fn is_answered(&mut self, token: Token) -> bool {
        self.request(token).is_ok_and(|request| request.state == RequestState::Answered)
    }
}

/// Whether a key rotation may be rejected for this reason.
fn is_key_rejection(reason: Rejection) -> bool {
    matches!(
        reason,
        Rejection::NotLeader
            | Rejection::NotReady
            | Rejection::ChangeUnderWay
            | Rejection::KeyVersionInUse
            | Rejection::NotEncrypted
    )
}

/// Whether a membership change may be rejected for this reason.
fn is_membership_rejection(reason: Rejection) -> bool {
    matches!(
        reason,
        Rejection::NotLeader
            | Rejection::NotReady
            | Rejection::TransferUnderWay
            | Rejection::ChangeUnderWay
            | Rejection::AlreadyMember
            | Rejection::NotMember
            | Rejection::MemberLimits
    )
}
