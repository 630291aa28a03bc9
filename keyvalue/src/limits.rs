//! Limits of operations, and of what a component makes its host keep. An operation that exceeds one
//! fails with `other`, and changes nothing.

pub use amaters_cluster::kv::{MAX_ANSWER_BYTES, MAX_KEY_BYTES, MAX_VALUE_BYTES};

use crate::{Error, Result};

/// Maximum number of keys in a batch.
pub const MAX_BATCH_KEYS: usize = 1024;
/// Maximum size of the whole keys and the values of a batch or a swap, in bytes. With its encoding,
/// that fits into one log entry.
pub const MAX_BATCH_BYTES: usize = 2_000_000;
/// Maximum number of `bucket` and `cas` handles of an instance. Languages with a garbage collector
/// drop handles late.
pub const MAX_HANDLES: usize = 16_384;
/// Maximum size of the keys and values in the `cas` handles of an instance, in bytes.
pub const MAX_HANDLE_BYTES: usize = 16 << 20;

pub(crate) fn check_key(prefix: &str, key: &str) -> Result<()> {
    let room = MAX_KEY_BYTES.saturating_sub(prefix.len());
    check("the key has", key.len(), "bytes", room, "use a shorter one")
}

pub(crate) fn check_value(value: &[u8]) -> Result<()> {
    check("the value has", value.len(), "bytes", MAX_VALUE_BYTES, "divide it among several keys")
}

/// Checks a batch, given the size of each entry.
pub(crate) fn check_batch(sizes: impl ExactSizeIterator<Item = usize>) -> Result<()> {
    check("the batch has", sizes.len(), "keys", MAX_BATCH_KEYS, "divide it")?;
    check("the batch has", sizes.sum(), "bytes", MAX_BATCH_BYTES, "divide it")
}

pub(crate) fn check_swap(bytes: usize) -> Result<()> {
    check("the key, its old value and the new one have", bytes, "bytes", MAX_BATCH_BYTES, "use smaller values")
}

pub(crate) fn check_handles(count: usize, bytes: usize) -> Result<()> {
    check("the instance would have", count, "open handles", MAX_HANDLES, "drop some")?;
    check("the instance's `cas` handles would have", bytes, "bytes", MAX_HANDLE_BYTES, "drop some")
}

fn check(subject: &str, amount: usize, unit: &str, limit: usize, advice: &str) -> Result<()> {
    if amount > limit {
        return Err(Error::Other(format!("{subject} {amount} {unit}, and the limit is {limit}: {advice}")));
    }
    Ok(())
}
