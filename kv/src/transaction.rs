//! Transactions: commands and queries that are applied together or not at all.
//!
//! A transaction is one command of the log. So nothing is applied between its steps, and a node
//! that crashes has applied all of them or none. It can depend on watched keys: if one has changed
//! since its client read it, nothing is applied.

use amaters_cluster_core::{EntryId, FeatureLevel, LogIndex, SUPPORTED_LEVEL};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_bytes::Bytes as Slice;

use super::codec::{CopiedBytes, MIXED_TRANSACTION_TAG, TRANSACTION_TAG, check_key, decode, encode};
use super::databases::Database;
use super::{Failure, KeyValue, MAX_ANSWER_BYTES, MAX_COPIED_BYTES, MAX_VALUE_BYTES, Query, Reply, Write};

/// Commands and queries, applied in this order. A step that fails, as `INCR` does on text, changes
/// nothing; the others are applied all the same.
///
/// The replies have at most [`MAX_ANSWER_BYTES`] of values together, and the steps copy at most
/// [`MAX_COPIED_BYTES`] of existing values. A step that would exceed a limit fails and changes
/// nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transaction<'a> {
    /// Keys that must not have changed. Otherwise nothing is applied.
    #[serde(borrow)]
    pub watched: Vec<Watched<'a>>,
    /// Steps. A transaction with queries alone can be sent as a query; others are commands for the
    /// log.
    pub steps: Vec<Step<'a>>,
}

/// A step of a [`Transaction`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step<'a> {
    /// A command.
    Write(#[serde(borrow)] Write<'a>),
    /// A query, which sees the changes of earlier steps.
    Query(Query<'a>),
}

/// A key that must not have changed since [`Query::Watch`] examined it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Watched<'a> {
    /// The key.
    #[serde(borrow)]
    pub key: &'a Slice,
    /// Whether the key existed.
    pub existed: bool,
    /// The last log entry applied at that time.
    pub as_of: LogIndex,
}

/// A [`Transaction`] with parts in several databases.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MixedTransaction<'a> {
    /// Keys that must not have changed, with their databases.
    #[serde(borrow)]
    pub watched: Vec<(Database, Watched<'a>)>,
    /// Steps, with the databases that they work on.
    pub steps: Vec<(Database, Step<'a>)>,
}

/// Result of a [`Transaction`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome<'a> {
    /// A watched key has changed, and nothing was applied.
    Changed,
    /// The reply to each step.
    Done(#[serde(borrow)] Vec<Reply<'a>>),
}

impl<'a> Transaction<'a> {
    /// Encodes the transaction as a command or query.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        encode(TRANSACTION_TAG, self, 0)
    }

    /// Decodes a transaction; `None` if this version does not know it.
    #[must_use]
    pub fn decode(bytes: &'a [u8]) -> Option<Self> {
        decode(TRANSACTION_TAG, bytes).filter(|transaction: &Self| transaction.level() <= SUPPORTED_LEVEL)
    }

    /// Feature level that it needs as a command: see [`Write::level`].
    #[must_use]
    pub fn level(&self) -> FeatureLevel {
        level(&self.steps)
    }

    /// Checks keys, values and names against the limits.
    ///
    /// # Errors
    /// As [`Write::check`], for the first step that exceeds a limit.
    pub fn check(&self) -> Result<(), Failure> {
        check(&self.watched, &self.steps)
    }
}

impl<'a> MixedTransaction<'a> {
    /// Encodes the transaction as a command or query: as a [`Transaction`] if all parts are in
    /// database 0.
    #[must_use]
    pub fn encode(self) -> Bytes {
        let in_zero = |database: &Database| *database == Database::ZERO;
        if self.watched.iter().all(|(it, _)| in_zero(it)) && self.steps.iter().all(|(it, _)| in_zero(it)) {
            let watched = self.watched.into_iter().map(|(_, watched)| watched).collect();
            let steps = self.steps.into_iter().map(|(_, step)| step).collect();
            return Transaction { watched, steps }.encode();
        }
        encode(MIXED_TRANSACTION_TAG, &self, 0)
    }

    /// Decodes a transaction; `None` if it needs a higher [`FeatureLevel`] than this program
    /// supports. The previous version, which tests compile, supports no databases.
    fn decode(bytes: &'a [u8]) -> Option<Self> {
        let is_known = |level| level <= SUPPORTED_LEVEL && Database::LEVEL <= SUPPORTED_LEVEL;
        decode(MIXED_TRANSACTION_TAG, bytes)
            .filter(|transaction: &Self| is_known(level(transaction.steps.iter().map(|(_, step)| step))))
    }
}

pub(super) fn level<'s, 'a: 's>(steps: impl IntoIterator<Item = &'s Step<'a>>) -> FeatureLevel {
    let levels = steps.into_iter().map(|step| match step {
        Step::Write(write) => write.level(),
        Step::Query(query) => query.level(),
    });
    levels.max().unwrap_or(FeatureLevel(1))
}

pub(super) fn check<'s, 'a: 's>(
    watched: impl IntoIterator<Item = &'s Watched<'a>>,
    steps: impl IntoIterator<Item = &'s Step<'a>>,
) -> Result<(), Failure> {
    watched.into_iter().try_for_each(|watched| check_key(watched.key))?;
    steps.into_iter().try_for_each(|step| match step {
        Step::Write(write) => write.check(),
        Step::Query(query) => query.check(),
    })
}

impl<'a> Outcome<'a> {
    /// Decodes an outcome; `None` if this version does not know it. If nothing was applied for
    /// another reason than a changed key, the bytes are a [`Reply::Failed`].
    #[must_use]
    pub fn decode(bytes: &'a [u8]) -> Option<Self> {
        decode(TRANSACTION_TAG, bytes)
    }
}

impl KeyValue {
    /// Applies a transaction that is a command.
    pub(super) fn transact(&mut self, entry: EntryId, bytes: &[u8]) -> Bytes {
        let database = self.databases.selected();
        let steps = self.steps_of(database, bytes).map(|steps| steps.into_iter().map(|step| (database, step)));
        steps.map_or_else(|reply| reply, |steps| self.apply_steps(entry, steps))
    }

    /// Like [`Self::transact`], with steps in several databases.
    pub(super) fn transact_mixed(&mut self, entry: EntryId, bytes: &[u8]) -> Bytes {
        self.mixed_steps_of(bytes).map_or_else(|reply| reply, |steps| self.apply_steps(entry, steps.into_iter()))
    }

    pub(super) fn apply_steps<'a>(
        &mut self,
        entry: EntryId,
        steps: impl ExactSizeIterator<Item = (Database, Step<'a>)>,
    ) -> Bytes {
        let (mut outcome, mut copied) = (OutcomeEncoder::to(steps.len()), 0);
        for (database, step) in steps {
            self.databases.select(database);
            outcome.add(&match step {
                Step::Write(write) if self.returned_bytes(&write) > outcome.room => too_long(),
                Step::Write(write) if copied + self.copied_bytes(&write) > MAX_COPIED_BYTES as u64 => {
                    failed(Failure::TooMuchToCopy)
                }
                Step::Write(write) => {
                    copied += self.copied_bytes(&write);
                    self.execute(entry, write)
                }
                // The change history differs between nodes that started at different times.
                Step::Query(Query::Changes { .. } | Query::ChangesIn { .. }) => failed(Failure::NotUnderstood),
                Step::Query(query) => outcome.encode_if_fits(&self.answer(database, &query)),
            });
        }
        outcome.bytes.into()
    }

    /// Answers a transaction that is a query.
    pub(super) fn query_transaction(&self, database: Database, bytes: &[u8]) -> Bytes {
        let steps = self.steps_of(database, bytes).map(|steps| steps.into_iter().map(|step| (database, step)));
        steps.map_or_else(|reply| reply, |steps| self.answer_steps(steps))
    }

    /// Like [`Self::query_transaction`], with steps in several databases.
    pub(super) fn query_mixed_transaction(&self, bytes: &[u8]) -> Bytes {
        self.mixed_steps_of(bytes).map_or_else(|reply| reply, |steps| self.answer_steps(steps.into_iter()))
    }

    pub(super) fn answer_steps<'a>(&self, steps: impl ExactSizeIterator<Item = (Database, Step<'a>)>) -> Bytes {
        let mut outcome = OutcomeEncoder::to(steps.len());
        for (database, step) in steps {
            let Step::Query(query) = step else { return failed(Failure::NotUnderstood) };
            outcome.add(&outcome.encode_if_fits(&self.answer(database, &query)));
        }
        outcome.bytes.into()
    }

    /// The steps to apply, or the reply if none may be.
    fn steps_of<'a>(&self, database: Database, bytes: &'a [u8]) -> Result<Vec<Step<'a>>, Bytes> {
        let Transaction { watched, steps } =
            Transaction::decode(bytes).ok_or_else(|| failed(Failure::NotUnderstood))?;
        check(&watched, &steps).map_err(failed)?;
        self.expect_unchanged(watched.iter().map(|it| (database, it)))?;
        Ok(steps)
    }

    fn mixed_steps_of<'a>(&self, bytes: &'a [u8]) -> Result<Vec<(Database, Step<'a>)>, Bytes> {
        let transaction = MixedTransaction::decode(bytes).ok_or_else(|| failed(Failure::NotUnderstood))?;
        let MixedTransaction { watched, steps } = transaction;
        check(watched.iter().map(|(_, it)| it), steps.iter().map(|(_, it)| it)).map_err(failed)?;
        self.expect_unchanged(watched.iter().map(|(database, it)| (*database, it)))?;
        Ok(steps)
    }

    /// Returns an error if any of the watched keys has changed.
    fn expect_unchanged<'w, 'a: 'w>(
        &self,
        mut watched: impl Iterator<Item = (Database, &'w Watched<'a>)> + Clone,
    ) -> Result<(), Bytes> {
        let as_it_was = |(database, it): (Database, &Watched<'_>)| match self.view_of(database).live(it.key) {
            Some(entry) => entry.changed <= it.as_of && self.databases.swapped <= it.as_of,
            None => !it.existed && self.databases.swapped <= it.as_of,
        };
        // An absent key may have been created and removed again in the meantime.
        let absent =
            watched.clone().filter(|(_, it)| !it.existed).map(|(database, it)| (database, &it.key[..], it.as_of));
        let is_unchanged = watched.all(as_it_was) && !self.recent_keys.has_any_since(absent);
        if is_unchanged { Ok(()) } else { Err(encode(TRANSACTION_TAG, &Outcome::Changed, 0)) }
    }

    /// Size of the values that a command returns, in bytes.
    fn returned_bytes(&self, write: &Write<'_>) -> usize {
        write.returned_key().and_then(|key| self.value(key)).map_or(0, <[u8]>::len)
    }

    /// Size of the existing values that a command copies, in bytes. Counted in 64 bits on all
    /// platforms, since an offset may exceed a 32-bit `usize`.
    fn copied_bytes(&self, write: &Write<'_>) -> u64 {
        let length = |key: &Slice| self.value(key).map_or(0, <[u8]>::len) as u64;
        match write.copied() {
            CopiedBytes::Nothing => 0,
            CopiedBytes::Value(key) => length(key),
            CopiedBytes::Padded(key, offset) => length(key).max(offset.min(MAX_VALUE_BYTES as u64)),
            CopiedBytes::Bytes(bytes) => bytes,
        }
    }
}

/// Encodes an [`Outcome::Done`] incrementally, since a reply may borrow from a value that the next
/// step changes.
struct OutcomeEncoder {
    bytes: Vec<u8>,
    /// Number of bytes that the values in the remaining replies may have.
    room: usize,
}

impl OutcomeEncoder {
    fn to(steps: usize) -> Self {
        // In postcard, a list is its length followed by its elements. The length 0 at the end is
        // replaced by the number of steps.
        let none = encode(TRANSACTION_TAG, &Outcome::Done(Vec::new()), 0);
        let bytes = none[..none.len() - 1].to_vec();
        let bytes = postcard::to_extend(&steps, bytes).expect("a vector takes any length");
        Self { bytes, room: MAX_ANSWER_BYTES }
    }

    /// The encoded reply to a query, or an error if it exceeds the limit.
    fn encode_if_fits(&self, reply: &Reply<'_>) -> Bytes {
        if reply.payload() > self.room { too_long() } else { reply.encode() }
    }

    fn add(&mut self, reply: &[u8]) {
        let (_version, body) = reply.split_at(1);
        self.room = self.room.saturating_sub(body.len());
        self.bytes.extend_from_slice(body);
    }
}

fn too_long() -> Bytes {
    failed(Failure::AnswerTooLong)
}

pub(super) fn failed(failure: Failure) -> Bytes {
    Reply::Failed(failure).encode()
}

#[cfg(test)]
mod tests;
