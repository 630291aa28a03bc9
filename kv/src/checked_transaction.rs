//! Transactions that state what their author has read, and apply only if that is still true.
//!
//! Unlike watched keys, expectations also cover listings, and a conflict names the one that failed.

use std::ops::Bound;

use amaters_cluster_core::{EntryId, LogIndex, SUPPORTED_LEVEL};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_bytes::Bytes as Slice;
use xxhash_rust::xxh3::Xxh3;

use super::codec::{CHECKED_TRANSACTION_TAG, decode, encode};
use super::transaction::{check, failed, level};
use super::{Database, Failure, KeyValue, MAX_KEYS_BYTES, MAX_KEYS_COUNT, MAX_SCAN_COUNT, Step};

/// Maximum number of keys that [`Expected::Keys`] examines: those of a scan, and as many that have
/// expired.
const MAX_RANGE_KEYS: usize = 2 * MAX_SCAN_COUNT as usize;

/// Steps that are applied together if all expectations hold. The result is an
/// [`Outcome::Done`](crate::Outcome::Done) or a [`Conflict`]. It needs [`Database::LEVEL`].
///
/// Its ranges together may examine as many keys as one [`Query::Keys`](crate::Query::Keys). Beyond
/// that, it fails with [`Failure::TooManyKeys`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckedTransaction<'a> {
    /// What must be true before the first step.
    #[serde(borrow)]
    pub expected: Vec<(Database, Expected<'a>)>,
    /// Steps, with the databases that they work on. A transaction with queries alone can be sent as
    /// a query.
    pub steps: Vec<(Database, Step<'a>)>,
}

/// A statement about a database.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Expected<'a> {
    /// A key has this value.
    Value {
        /// The key.
        #[serde(borrow)]
        key: &'a Slice,
        /// Its value; `None` for an absent key.
        value: Option<&'a Slice>,
    },
    /// A key exists, and has not changed. This keeps a long value out of the log.
    Unchanged {
        /// The key.
        key: &'a Slice,
        /// The last log entry that may have written it.
        as_of: LogIndex,
    },
    /// A range has exactly certain keys, and no more than one scan returns.
    Keys {
        /// The start of the range.
        from: &'a Slice,
        /// The first key after the range; `None` if it has no end.
        before: Option<&'a Slice>,
        /// [`Expected::hash_of_keys`] of the keys.
        hash: (u64, u64),
    },
}

/// Result of a [`CheckedTransaction`] that was not applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Conflict {
    /// Position of the first expectation that does not hold, from 0.
    pub expectation: u64,
}

/// The keys that the ranges of one transaction have examined.
#[derive(Default)]
struct Examined {
    keys: usize,
    bytes: usize,
}

impl Examined {
    /// Counts a key, and returns whether it is within the limits.
    fn add(&mut self, key: &[u8]) -> bool {
        self.keys += 1;
        self.bytes += key.len();
        self.is_within_limits()
    }

    fn is_within_limits(&self) -> bool {
        self.keys <= MAX_KEYS_COUNT && self.bytes <= MAX_KEYS_BYTES
    }
}

impl<'a> CheckedTransaction<'a> {
    /// Encodes the transaction as a command or query.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        encode(CHECKED_TRANSACTION_TAG, self, 32 * (self.expected.len() + self.steps.len()))
    }

    fn decode(bytes: &'a [u8]) -> Option<Self> {
        let is_known = |it: &Self| level(it.steps.iter().map(|(_, step)| step)).max(Database::LEVEL) <= SUPPORTED_LEVEL;
        decode(CHECKED_TRANSACTION_TAG, bytes).filter(is_known)
    }
}

impl Expected<'_> {
    /// The hash of keys that are in order: its high and its low half.
    #[must_use]
    pub fn hash_of_keys<'k>(keys: impl IntoIterator<Item = &'k [u8]>) -> (u64, u64) {
        let mut hasher = Xxh3::new();
        for key in keys {
            hasher.update(&(key.len() as u64).to_le_bytes());
            hasher.update(key);
        }
        let [a, b, c, d, e, f, g, h, low @ ..] = hasher.digest128().to_be_bytes();
        (u64::from_be_bytes([a, b, c, d, e, f, g, h]), u64::from_be_bytes(low))
    }
}

impl Conflict {
    /// Decodes the result of a transaction; `None` if it is not a conflict.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        decode(CHECKED_TRANSACTION_TAG, bytes)
    }
}

impl KeyValue {
    /// Applies a transaction that is a command.
    pub(super) fn transact_checked(&mut self, entry: EntryId, bytes: &[u8]) -> Bytes {
        self.checked_steps_of(bytes).map_or_else(|reply| reply, |steps| self.apply_steps(entry, steps.into_iter()))
    }

    /// Answers a transaction that is a query.
    pub(super) fn query_checked_transaction(&self, bytes: &[u8]) -> Bytes {
        self.checked_steps_of(bytes).map_or_else(|reply| reply, |steps| self.answer_steps(steps.into_iter()))
    }

    /// The steps to apply, or the reply if none may be.
    fn checked_steps_of<'a>(&self, bytes: &'a [u8]) -> Result<Vec<(Database, Step<'a>)>, Bytes> {
        let CheckedTransaction { expected, steps } =
            CheckedTransaction::decode(bytes).ok_or_else(|| failed(Failure::NotUnderstood))?;
        check([], steps.iter().map(|(_, step)| step)).map_err(failed)?;
        let mut examined = Examined::default();
        match expected.iter().position(|(database, expected)| !self.holds(*database, expected, &mut examined)) {
            _ if !examined.is_within_limits() => Err(failed(Failure::TooManyKeys)),
            None => Ok(steps),
            Some(position) => Err(encode(CHECKED_TRANSACTION_TAG, &Conflict { expectation: position as u64 }, 0)),
        }
    }

    fn holds(&self, database: Database, expected: &Expected<'_>, examined: &mut Examined) -> bool {
        let view = self.view_of(database);
        match *expected {
            Expected::Value { key, value } => view.value(key) == value.map(|value| &value[..]),
            Expected::Unchanged { key, as_of } => {
                view.live(key).is_some_and(|entry| entry.changed <= as_of && self.databases.swapped <= as_of)
            }
            Expected::Keys { from, before, hash } => {
                let keys = view.table.keys_between(Bound::Included(from), Bound::Unbounded);
                let mut keys = keys.take_while(|key| before.is_none_or(|before| *key < &before[..]));
                let is_live = |key: &&[u8]| !view.has_expired_keys() || view.live(key).is_some();
                let allowed = keys.by_ref().take(MAX_RANGE_KEYS).take_while(|key| examined.add(key));
                Expected::hash_of_keys(allowed.filter(is_live)) == hash
                    && keys.next().is_none()
                    && examined.is_within_limits()
            }
        }
    }
}

#[cfg(test)]
mod tests;
