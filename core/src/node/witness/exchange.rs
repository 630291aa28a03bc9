//! Requests to the witness: one at a time, with a timeout, and with growing pauses between those
//! that change nothing.

use std::time::Duration;

use crate::types::Instant;
use crate::witness::{WitnessObject, WitnessRequest, WitnessWrite};

/// The seconds after which a request is given up.
const TIMEOUT_SECONDS: u32 = 2;

/// How often the timeout doubles while requests get no answer, so that slow storage works, too.
const MAX_DOUBLINGS: u32 = 3;

/// The most characters of an error that are kept.
const MAX_ERROR_CHARS: usize = 400;

const FALSE_CONFLICT: &str = "the storage has refused a write although its condition held: expected storage that \
                              replaces the version that it has returned, and reads that no cache answers";

/// The requests of a node.
#[derive(Clone, Debug, Default)]
pub(super) struct Exchange {
    pub(super) reads: u64,
    pub(super) writes: u64,
    pub(super) failures: u64,
    /// Whether this node has replaced a version of the object, and no write has failed since.
    pub(super) has_written: bool,
    /// The request that the host has not taken yet.
    untaken: Option<WitnessRequest>,
    awaited: Option<Awaited>,
    /// When the last request has ended.
    ended_at: Instant,
    /// The number of requests since all was in order.
    tries: u32,
    /// The numbers of reads and of writes in a row that got no answer in time. Storage may answer
    /// reads at once, and take seconds for writes.
    timeouts: [u32; 2],
    /// When a write has last failed. It may still land.
    write_failed_at: Option<Instant>,
    /// Why the last read has failed.
    read_error: Option<String>,
    /// Why the last write has failed. A successful read does not show that the next one will work.
    write_error: Option<String>,
}

/// What a request is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    Read,
    Write,
    /// A write that only proves access. It gets the longest timeout, since the host may check the
    /// storage first, and it gives way to other requests.
    Proof,
}

/// The request whose answer counts.
#[derive(Clone, Debug)]
struct Awaited {
    number: u64,
    purpose: Purpose,
    /// The version that its write names.
    replaces: Option<String>,
    sent_at: Instant,
    outcome: Option<Result<Option<WitnessObject>, String>>,
}

/// The answer to a successful request.
pub(super) struct Answer {
    pub(super) object: Option<WitnessObject>,
    pub(super) follows_write: bool,
}

impl Exchange {
    pub(super) fn take_request(&mut self) -> Option<WitnessRequest> {
        self.untaken.take()
    }

    /// Sends a request: a read, with or without a write before it.
    pub(super) fn send(&mut self, now: Instant, purpose: Purpose, write: Option<WitnessWrite>) {
        *(if write.is_some() { &mut self.writes } else { &mut self.reads }) += 1;
        let number = self.reads + self.writes;
        self.tries = self.tries.saturating_add(1);
        let replaces = write.as_ref().and_then(|write| write.version.clone());
        self.awaited = Some(Awaited { number, purpose, replaces, sent_at: now, outcome: None });
        self.untaken = Some(WitnessRequest { number, write });
    }

    /// Sends a read after a pause of `seconds`. Unless all `is_in_order` and the exchange is at
    /// rest, the pauses begin with none, and grow to that length.
    pub(super) fn read_if_due(&mut self, now: Instant, second: Duration, seconds: u32, is_in_order: bool) {
        if self.awaited.is_some() {
            return;
        }
        let pause = match self.tries {
            0 if is_in_order => second * seconds,
            0 => Duration::ZERO,
            tries => (second * (1 << tries.min(16)) / 16).min(second * seconds),
        };
        if now.since(self.ended_at) >= pause {
            self.send(now, Purpose::Read, None);
        }
    }

    /// Keeps the host's answer for the next tick, unless the request was given up.
    pub(super) fn answered(&mut self, number: u64, outcome: Result<Option<WitnessObject>, String>) {
        if let Some(awaited) = self.awaited.as_mut().filter(|awaited| awaited.number == number) {
            awaited.outcome = Some(outcome);
        }
    }

    /// Ends the request if it has an answer, or has waited too long. Returns a successful answer.
    pub(super) fn take_answer(&mut self, now: Instant, second: Duration, trusts_conflicts: bool) -> Option<Answer> {
        let purpose = self.awaited.as_ref()?.purpose;
        let is_write = purpose != Purpose::Read;
        let timeouts = &mut self.timeouts[usize::from(is_write)];
        let doublings = if purpose == Purpose::Proof { MAX_DOUBLINGS } else { (*timeouts).min(MAX_DOUBLINGS) };
        let timeout = second * (TIMEOUT_SECONDS << doublings);
        let Awaited { replaces, outcome, .. } =
            self.awaited.take_if(|it| it.outcome.is_some() || now.since(it.sent_at) >= timeout)?;
        *timeouts = if outcome.is_some() { 0 } else { timeouts.saturating_add(1) };
        let outcome = outcome.unwrap_or_else(|| Err(format!("no answer within {} ms", timeout.as_millis())));
        self.ended_at = now;
        let error = match &outcome {
            Ok(object) => {
                let is_unchanged = object.as_ref().map(|object| &object.version) == replaces.as_ref();
                (is_write && is_unchanged && !trusts_conflicts).then(|| FALSE_CONFLICT.to_owned())
            }
            Err(error) => Some(one_line(error)),
        };
        self.record_end(purpose, error);
        outcome.ok().map(|object| Answer { object, follows_write: is_write })
    }

    fn record_end(&mut self, purpose: Purpose, error: Option<String>) {
        self.failures += u64::from(error.is_some());
        if purpose == Purpose::Read {
            self.read_error = error;
            return;
        }
        if purpose == Purpose::Write {
            self.write_failed_at = error.is_some().then_some(self.ended_at);
        }
        self.has_written &= error.is_none();
        (self.read_error, self.write_error) = (None, error);
    }

    /// Why requests fail, if they do.
    pub(super) fn error(&self) -> Option<&str> {
        self.read_error.as_deref().or(self.write_error.as_deref())
    }

    /// Lets the next read follow without a pause.
    pub(super) fn hurry(&mut self) {
        self.tries = 0;
    }

    /// Like [`Self::hurry`], and gives up a read or a proof, which may show an outdated object.
    pub(super) fn start_over(&mut self) {
        self.awaited.take_if(|awaited| awaited.purpose != Purpose::Write);
        self.hurry();
    }

    /// Stops waiting for a proof.
    pub(super) fn give_up_proof(&mut self) {
        self.awaited.take_if(|awaited| awaited.purpose == Purpose::Proof);
    }

    /// Records that all is in order.
    pub(super) fn rest(&mut self) {
        (self.tries, self.write_error) = (0, None);
    }

    /// Whether no request was sent since all was in order, and no write has failed within this time.
    pub(super) fn is_at_rest(&self, now: Instant, time: Duration) -> bool {
        self.tries == 0 && self.write_failed_at.is_none_or(|failed_at| now.since(failed_at) >= time)
    }
}

/// An error from storage as one short line, since it becomes part of the log and the status.
fn one_line(error: &str) -> String {
    error.trim().chars().map(|it| if it.is_control() { ' ' } else { it }).take(MAX_ERROR_CHARS).collect()
}
