//! Encoding of commands, queries and replies.
//!
//! The first byte gives the type and version, and the rest is postcard. The log keeps commands
//! indefinitely, so old encodings stay readable: a change other than appending an enum variant
//! needs a new first byte. Decoded byte strings borrow from the input.

mod parts;
mod query;
mod reader;
mod reply;
mod write;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use reader::ValueReader;

pub use query::Query;
pub use reply::{Failure, Reply};
pub use write::{Begins, Condition, Expiry, Holder, Write};

pub(super) use parts::check_key;
pub(super) use write::CopiedBytes;

/// First byte of a [`Write`], a [`Query`] or a [`Reply`].
const SINGLE_TAG: u8 = 1;
/// First byte of a [`Transaction`](super::Transaction), or of its [`Outcome`](super::Outcome).
pub(super) const TRANSACTION_TAG: u8 = 2;
/// First byte of a [`MixedTransaction`](super::MixedTransaction). The 3 between is `DATABASE_TAG`,
/// which precedes the number of a database.
pub(super) const MIXED_TRANSACTION_TAG: u8 = 4;
/// First byte of a [`CheckedTransaction`](super::CheckedTransaction), or of its
/// [`Conflict`](super::Conflict).
pub(super) const CHECKED_TRANSACTION_TAG: u8 = 5;

/// Encoded size in bytes of the first byte, the variant, lengths and small fields, at most.
const OVERHEAD: usize = 24;

pub(super) fn encode(what: u8, value: &impl Serialize, payload: usize) -> Bytes {
    let mut bytes = Vec::with_capacity(OVERHEAD + payload);
    bytes.push(what);
    postcard::to_extend(value, bytes).expect("a vector takes any length, and all lengths are known").into()
}

pub(super) fn decode<'a, T: Deserialize<'a>>(what: u8, bytes: &'a [u8]) -> Option<T> {
    let (&first, body) = bytes.split_first()?;
    if first != what {
        return None;
    }
    let mut reader = ValueReader::of(body);
    let value = T::deserialize(&mut reader).ok()?;
    reader.is_at_end().then_some(value)
}
