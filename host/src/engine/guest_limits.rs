//! Limits on the resources that a guest can make its host use. Exceeding one ends the guest like a
//! trap, with an error that names the limit. The core stays far below all of them.

use std::borrow::Cow;
use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use amaters_cluster_core::{MAX_LEARNERS, MAX_VOTERS, NodeId, Operation, Ticket};
use thiserror::Error;

use crate::persistence::bytes_of;

/// The maximum number of bytes that a guest passes to the host during one call of an export. An
/// envelope counts as [`IMPORT_BYTES`] whatever its size, because the transport limits its queues
/// itself and drops excess envelopes.
const CALL_BYTES: usize = 256 << 20;

/// The number of bytes that each call of an import counts in addition to its data, since the host
/// may have to store more than the data.
const IMPORT_BYTES: usize = 256;

/// The maximum number of snapshot bytes requested but not delivered yet.
const ASKED_BYTES: usize = 256 << 20;

/// The maximum number of jobs per second, such as deleting a snapshot; the responsible thread can
/// keep up with this many.
const JOBS: u32 = 100_000;

/// The maximum number of events per second. Each one is logged.
const EVENTS: u32 = 1_000;

/// The maximum number of members: voters of two joint configurations, and learners.
const MEMBERS: usize = 2 * MAX_VOTERS + MAX_LEARNERS;

/// The maximum number of different members over the lifetime of an instance. A member with a new
/// address counts again.
const MEMBERS_EVER: usize = 1024;

/// The maximum length in bytes of a guest's text in log messages and errors. The rest is cut off.
const TEXT_BYTES: usize = 4 << 10;

/// The limit that a guest exceeded.
#[derive(Debug, Error, PartialEq, Eq)]
pub(super) enum LimitExceeded {
    #[error("in one call it has handed over more than {max} MiB, and then {0}", max = CALL_BYTES >> 20)]
    HandedOver(&'static str),
    #[error("{0} MiB of what it has submitted wait for the disk: at most {1} may")]
    Submitted(usize, usize),
    #[error("it waits for {mib} MiB of snapshots: at most {max} may be asked for", mib = .0 >> 20, max = ASKED_BYTES >> 20)]
    Asked(usize),
    #[error("within a second it has come with {0} more than {1} times")]
    Often(&'static str, u32),
    #[error("it names {0} members: there are at most {MEMBERS}")]
    Members(usize),
    #[error("it has named more than {MEMBERS_EVER} members, one after the other")]
    MembersEver,
}

/// The resources that an instance uses on its host.
#[derive(Debug)]
pub(super) struct GuestLimits {
    /// The number of bytes passed during the current call.
    handed_over: usize,
    /// The maximum number of bytes that may wait for the disk.
    max_submitted: usize,
    /// Submissions that are not durable yet, and their total size.
    submitted: (VecDeque<(Ticket, usize)>, usize),
    /// Requested parts of snapshots, and their total size.
    asked: (VecDeque<usize>, usize),
    /// When the current second began, for which `jobs` and `events` are counted.
    second: Instant,
    jobs: u32,
    events: u32,
    /// All members so far, with their addresses.
    members: BTreeSet<(NodeId, String)>,
}

impl GuestLimits {
    /// Creates the limits for a guest with this much memory. Submissions are part of the log, which
    /// is in the guest's memory, so the limit follows from that.
    pub(super) fn new(memory: usize) -> Self {
        Self {
            handed_over: 0,
            max_submitted: (memory / 2).max(ASKED_BYTES),
            submitted: Default::default(),
            asked: Default::default(),
            second: Instant::now(),
            jobs: 0,
            events: 0,
            members: BTreeSet::new(),
        }
    }

    /// Resets the count for another call of an export.
    pub(super) fn begin_call(&mut self) {
        self.handed_over = 0;
    }

    /// Counts data that the guest passes to the host. `what` names it in the error.
    pub(super) fn hand_over(&mut self, what: &'static str, bytes: usize) -> Result<(), LimitExceeded> {
        self.handed_over = self.handed_over.saturating_add(bytes).saturating_add(IMPORT_BYTES);
        if self.handed_over > CALL_BYTES { Err(LimitExceeded::HandedOver(what)) } else { Ok(()) }
    }

    /// Counts a request for an operation that should be rare.
    pub(super) fn job(&mut self, what: &'static str) -> Result<(), LimitExceeded> {
        self.reset_each_second();
        self.jobs += 1;
        if self.jobs > JOBS { Err(LimitExceeded::Often(what, JOBS)) } else { Ok(()) }
    }

    /// Counts an event reported by the guest.
    pub(super) fn event(&mut self) -> Result<(), LimitExceeded> {
        self.reset_each_second();
        self.events += 1;
        if self.events > EVENTS { Err(LimitExceeded::Often("an event", EVENTS)) } else { Ok(()) }
    }

    /// Keeps the current second from ending, however slowly a test runs.
    #[cfg(test)]
    pub(super) fn prolong_second(&mut self) {
        self.second += Duration::from_secs(3600);
    }

    fn reset_each_second(&mut self) {
        if self.second.elapsed() >= Duration::from_secs(1) {
            (self.second, self.jobs, self.events) = (Instant::now(), 0, 0);
        }
    }

    /// Counts operations submitted to storage.
    pub(super) fn submit(&mut self, ticket: Ticket, operations: &[Operation]) -> Result<(), LimitExceeded> {
        let bytes = IMPORT_BYTES + operations.iter().map(bytes_of).sum::<usize>();
        self.hand_over("a submission to storage", bytes)?;
        let (waiting, all) = &mut self.submitted;
        waiting.push_back((ticket, bytes));
        *all += bytes;
        if *all > self.max_submitted {
            Err(LimitExceeded::Submitted(*all >> 20, self.max_submitted >> 20))
        } else {
            Ok(())
        }
    }

    /// Stops counting the submissions up to this ticket, because they are durable.
    pub(super) fn persisted(&mut self, ticket: Ticket) {
        let (waiting, all) = &mut self.submitted;
        while let Some((_, bytes)) = waiting.pop_front_if(|(waiting, _)| *waiting <= ticket) {
            *all -= bytes;
        }
    }

    /// Counts a requested part of a snapshot.
    pub(super) fn ask(&mut self, bytes: usize) -> Result<(), LimitExceeded> {
        let (waiting, all) = &mut self.asked;
        waiting.push_back(bytes + IMPORT_BYTES);
        *all += bytes + IMPORT_BYTES;
        if *all > ASKED_BYTES { Err(LimitExceeded::Asked(*all)) } else { Ok(()) }
    }

    /// Stops counting the oldest requested part, because it has been delivered.
    pub(super) fn answered(&mut self) {
        let (waiting, all) = &mut self.asked;
        *all -= waiting.pop_front().unwrap_or_default();
    }

    /// Counts the members that the guest names.
    pub(super) fn name_members<'a>(
        &mut self,
        all: impl ExactSizeIterator<Item = (NodeId, &'a str)>,
    ) -> Result<(), LimitExceeded> {
        self.job("a list of members")?;
        if all.len() > MEMBERS {
            return Err(LimitExceeded::Members(all.len()));
        }
        self.members.extend(all.map(|(id, address)| (id, address.to_owned())));
        if self.members.len() > MEMBERS_EVER { Err(LimitExceeded::MembersEver) } else { Ok(()) }
    }

    /// Whether a node is or was a member.
    pub(super) fn knows(&self, node: NodeId) -> bool {
        self.members.range((node, String::new())..).next().is_some_and(|(id, _)| *id == node)
    }
}

/// Formats a guest's text for a log message or error: on one line, and with limited length.
pub(crate) fn in_one_line(text: &str) -> Cow<'_, str> {
    let breaks = |it: char| it.is_control() || matches!(it, '\u{2028}' | '\u{2029}');
    let end = text.floor_char_boundary(TEXT_BYTES);
    if end == text.len() && !text.contains(breaks) {
        return Cow::Borrowed(text);
    }
    let mut line = String::with_capacity(end);
    for character in text[..end].chars() {
        if breaks(character) { line.extend(character.escape_default()) } else { line.push(character) }
    }
    if end < text.len() {
        line.push_str(&format!("… ({} bytes)", text.len()));
    }
    Cow::Owned(line)
}
