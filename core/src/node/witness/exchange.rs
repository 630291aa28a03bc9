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

/// The requests of a node.
#[derive(Clone, Debug, Default)]
pub(super) struct Exchange {
    pub(super) reads: u64,
    pub(super) writes: u64,
    pub(super) failures: u64,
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

/// The request whose answer counts.
#[derive(Clone, Debug)]
struct Awaited {
    number: u64,
    is_write: bool,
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
    pub(super) fn send(&mut self, now: Instant, write: Option<WitnessWrite>) {
        let is_write = write.is_some();
        *(if is_write { &mut self.writes } else { &mut self.reads }) += 1;
        let number = self.reads + self.writes;
        self.tries = self.tries.saturating_add(1);
        self.awaited = Some(Awaited { number, is_write, sent_at: now, outcome: None });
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
            self.send(now, None);
        }
    }

    /// Keeps the host's answer for the next tick, unless the request was given up.
    pub(super) fn answered(&mut self, number: u64, outcome: Result<Option<WitnessObject>, String>) {
        if let Some(awaited) = self.awaited.as_mut().filter(|awaited| awaited.number == number) {
            awaited.outcome = Some(outcome);
        }
    }

    /// Ends the request if it has an answer, or has waited too long. Returns a successful answer.
    pub(super) fn take_answer(&mut self, now: Instant, second: Duration) -> Option<Answer> {
        let timeouts = &mut self.timeouts[usize::from(self.awaited.as_ref()?.is_write)];
        let timeout = second * (TIMEOUT_SECONDS << (*timeouts).min(MAX_DOUBLINGS));
        let Awaited { is_write, outcome, .. } =
            self.awaited.take_if(|it| it.outcome.is_some() || now.since(it.sent_at) >= timeout)?;
        *timeouts = if outcome.is_some() { 0 } else { timeouts.saturating_add(1) };
        let outcome = outcome.unwrap_or_else(|| Err(format!("no answer within {} ms", timeout.as_millis())));
        self.ended_at = now;
        let error = outcome.as_ref().err().map(|error| one_line(error));
        self.failures += u64::from(error.is_some());
        if is_write {
            self.write_failed_at = error.is_some().then_some(now);
            (self.read_error, self.write_error) = (None, error);
        } else {
            self.read_error = error;
        }
        outcome.ok().map(|object| Answer { object, follows_write: is_write })
    }

    /// Why requests fail, if they do.
    pub(super) fn error(&self) -> Option<&str> {
        self.read_error.as_deref().or(self.write_error.as_deref())
    }

    /// Lets the next read follow without a pause.
    pub(super) fn hurry(&mut self) {
        self.tries = 0;
    }

    /// Like [`Self::hurry`], and gives up a read that may show an outdated object.
    pub(super) fn start_over(&mut self) {
        self.awaited.take_if(|awaited| !awaited.is_write);
        self.hurry();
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
