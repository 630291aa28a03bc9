//! Schedules reads between calls of the core.
//!
//! The core decides when a read can be served, during a call with a deadline. So the read is only
//! queued then, and served between two calls, for about [`SLICE`] at a time. Large requests thus
//! delay neither the core nor small requests. A later answer reflects a newer state, which is
//! equally valid.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::sync::oneshot;

use super::effects::panic_message;
use crate::error::{RaftError, RaftResult};
use crate::log::{ApplyResult, StateMachine};

/// The time for reads before the core's next turn.
pub(super) const SLICE: Duration = Duration::from_millis(1);

/// A request whose answers exceed this size in bytes waits behind smaller requests for the rest.
const SMALL_BYTES: usize = 64 << 10;

/// The maximum size of answers in one turn of a large request, unless a single one is larger.
const TURN_BYTES: usize = 1 << 20;

/// The maximum number of queries in one turn.
const TURN_QUERIES: usize = 1024;

/// The number of small requests after which a large one gets a turn.
const SMALL_PER_LARGE: usize = 64;

/// Answers to the first queries of a request: see
/// [`Handle::query_within`](crate::node::Handle::query_within).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answers {
    /// The answers, in the order of the queries.
    pub answers: Vec<ApplyResult>,
    /// The remaining queries. The answer to the first of them did not fit.
    pub rest: Vec<Bytes>,
    /// The size in bytes that the answer to the first remaining query would have now; 0 if no query
    /// remains.
    pub wanted: usize,
}

/// Queries of one caller, and the channel for the answers.
#[derive(Debug)]
pub(crate) struct ReadRequest {
    queries: VecDeque<Bytes>,
    /// The number of bytes that the remaining answers may have.
    room: usize,
    given: Answers,
    /// The message of a panic in the state machine.
    panic: Option<String>,
    reply: oneshot::Sender<RaftResult<Answers>>,
}

/// Reads that can be served.
#[derive(Debug, Default)]
pub(super) struct DueReads {
    /// Requests that have not had a turn yet.
    fresh: VecDeque<ReadRequest>,
    /// Requests that need more than one turn.
    large: VecDeque<ReadRequest>,
    /// The number of turns of fresh requests since the last turn of a large one.
    small_since_large: usize,
}

/// The read that is currently being served.
pub(super) struct CurrentRead {
    read: ReadRequest,
    is_first: bool,
}

impl ReadRequest {
    pub(super) fn new(queries: Vec<Bytes>, room: usize, reply: oneshot::Sender<RaftResult<Answers>>) -> Self {
        Self { queries: queries.into(), room, given: Answers::default(), panic: None, reply }
    }

    /// Sends the result to the caller.
    pub(super) fn resolve(self, outcome: RaftResult<()>) {
        let Self { queries, given, reply, .. } = self;
        // The caller may no longer wait.
        let _ = reply.send(outcome.map(|()| Answers { rest: queries.into(), ..given }));
    }
}

impl DueReads {
    pub(super) fn add(&mut self, read: ReadRequest) {
        self.fresh.push_back(read);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.fresh.is_empty() && self.large.is_empty()
    }

    /// Removes the read whose turn it is.
    pub(super) fn next(&mut self) -> Option<CurrentRead> {
        let fresh =
            if self.small_since_large < SMALL_PER_LARGE || self.large.is_empty() { pop(&mut self.fresh) } else { None };
        self.small_since_large = if fresh.is_some() { self.small_since_large + 1 } else { 0 };
        match fresh {
            Some(read) => Some(CurrentRead { read, is_first: true }),
            None => pop(&mut self.large).map(|read| CurrentRead { read, is_first: false }),
        }
    }

    /// Queues the read for its next turn.
    pub(super) fn put_back(&mut self, turn: CurrentRead) {
        self.large.push_back(turn.read);
    }
}

/// Removes the oldest read, and drops those whose callers no longer wait.
fn pop(reads: &mut VecDeque<ReadRequest>) -> Option<ReadRequest> {
    std::iter::from_fn(|| reads.pop_front()).find(|read| !read.reply.is_closed())
}

impl CurrentRead {
    /// Answers the next queries, for about `slice` at most, because a query that scans many keys
    /// takes longer than the size of its answer suggests. Returns whether the read is finished: all
    /// queries are answered, or the next answer does not fit.
    pub(super) fn take(&mut self, machine: &dyn StateMachine, slice: Duration) -> bool {
        let Self { read, is_first } = self;
        let mut left = if *is_first { SMALL_BYTES } else { read.room };
        // Most reads have a single query, which needs no time limit.
        let began = (read.queries.len() > 1).then(Instant::now);
        for count in 0..TURN_QUERIES {
            let Some(query) = read.queries.front() else { return true };
            if count > 0 && began.is_some_and(|began| began.elapsed() >= slice) {
                return false;
            }
            // A query changes nothing, so a panic is reported only to its caller. Otherwise, such a
            // query could stop one node after the other.
            let asked = catch_unwind(AssertUnwindSafe(|| machine.query_within(query, left.min(read.room))));
            let answer = match asked {
                Ok(answer) => answer,
                Err(panic) => {
                    read.panic = Some(panic_message(panic.as_ref()).to_owned());
                    return true;
                }
            };
            match answer {
                Ok(answer) => {
                    read.room = read.room.saturating_sub(answer.len());
                    left = left.min(TURN_BYTES).saturating_sub(answer.len());
                    read.given.answers.push(answer);
                    read.queries.pop_front();
                }
                Err(wanted) if wanted > read.room => {
                    read.given.wanted = wanted;
                    return true;
                }
                Err(_) => return false,
            }
        }
        read.queries.is_empty()
    }

    /// Fails all queries with this error.
    pub(super) fn fail(self, error: RaftError) {
        self.read.resolve(Err(error));
    }

    /// Sends the answers to the caller.
    pub(super) fn finish(self) {
        let mut read = self.read;
        let failed = read.panic.take().map(|reason| RaftError::QueryFailed { reason });
        read.resolve(failed.map_or(Ok(()), Err));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::{KeyValue, Query, Slice};
    use amaters_cluster_core::EntryId;

    const MIB: usize = 1 << 20;

    /// A state with a small value and a large one.
    fn machine() -> KeyValue {
        let mut machine = KeyValue::new();
        let large = "x".repeat(MIB);
        for (key, value) in [("small", "x"), ("large", &*large)] {
            machine.write(EntryId::default(), format!("SET {key} {value}").as_bytes());
        }
        machine
    }

    fn ask(due: &mut DueReads, key: &str, count: usize, room: usize) -> oneshot::Receiver<RaftResult<Answers>> {
        let (reply, answers) = oneshot::channel();
        let query = Query::Get { key: Slice::new(key.as_bytes()) }.encode();
        due.add(ReadRequest::new(vec![query; count], room, reply));
        answers
    }

    /// Runs one turn, which does not end sooner on a slow machine.
    fn serve_one(due: &mut DueReads, machine: &KeyValue) {
        serve_for(Duration::MAX, due, machine);
    }

    fn serve_for(slice: Duration, due: &mut DueReads, machine: &KeyValue) {
        let mut turn = due.next().expect("somebody waits");
        if turn.take(machine, slice) { turn.finish() } else { due.put_back(turn) }
    }

    fn answers(receiver: &mut oneshot::Receiver<RaftResult<Answers>>) -> Option<Answers> {
        receiver.try_recv().ok().map(|answers| answers.expect("the node is well"))
    }

    #[test]
    fn small_requests_are_answered_before_large_ones() {
        let (machine, mut due) = (machine(), DueReads::default());
        let mut large: Vec<_> = (0..3).map(|_| ask(&mut due, "large", 3, usize::MAX)).collect();
        let mut small = ask(&mut due, "small", 1000, usize::MAX);
        (0..4).for_each(|_| serve_one(&mut due, &machine));
        assert_eq!(answers(&mut small).expect("it had its turn").answers.len(), 1000);
        assert!(large.iter_mut().all(|large| answers(large).is_none()));
        let turns = std::iter::from_fn(|| (!due.is_empty()).then(|| serve_one(&mut due, &machine))).count();
        assert_eq!(turns, 9, "one for each long answer");
        assert!(large.iter_mut().all(|large| answers(large).is_some_and(|given| given.answers.len() == 3)));
    }

    /// Scanning 60,000 keys takes about a millisecond.
    #[test]
    fn queries_with_short_answers_that_take_long_need_several_turns() {
        let (mut machine, mut due) = (KeyValue::new(), DueReads::default());
        for key in 0..3000 {
            machine.write(EntryId::default(), format!("SET {key} x").as_bytes());
        }
        let (reply, mut greedy) = oneshot::channel();
        let query = Query::Keys { pattern: Slice::new(b"*1*2*3*4*5*6") }.encode();
        due.add(ReadRequest::new(vec![query; 300], usize::MAX, reply));
        serve_for(SLICE, &mut due, &machine);
        assert!(answers(&mut greedy).is_none(), "others have their turn between");
        while !due.is_empty() {
            serve_one(&mut due, &machine);
        }
        assert_eq!(answers(&mut greedy).expect("it has had all its turns").answers.len(), 300);
    }

    #[test]
    fn large_requests_are_not_starved() {
        let (machine, mut due) = (machine(), DueReads::default());
        let mut large = ask(&mut due, "large", 1, usize::MAX);
        let _small: Vec<_> = (0..1000).map(|_| ask(&mut due, "small", 1, usize::MAX)).collect();
        (0..=SMALL_PER_LARGE).for_each(|_| serve_one(&mut due, &machine));
        assert!(answers(&mut large).is_some());
    }

    #[test]
    fn answers_are_limited_to_the_requested_size() {
        let (machine, mut due) = (machine(), DueReads::default());
        for (room, fit) in [(5 * MIB / 2, 2), (MIB, 0), (4 * MIB, 3)] {
            let mut asked = ask(&mut due, "large", 3, room);
            while !due.is_empty() {
                serve_one(&mut due, &machine);
            }
            let Answers { answers, rest, wanted } = answers(&mut asked).expect("it is done with");
            assert_eq!((answers.len(), rest.len()), (fit, 3 - fit));
            assert_eq!(wanted > MIB, fit < 3, "{wanted}");
        }
    }

    #[test]
    fn requests_of_dropped_callers_are_skipped() {
        let mut due = DueReads::default();
        drop(ask(&mut due, "small", 1, usize::MAX));
        assert!(due.next().is_none() && due.is_empty());
    }
}
