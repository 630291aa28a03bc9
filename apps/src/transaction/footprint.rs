//! The keys that a transaction has read and written, and their limits.

use std::collections::BTreeMap;
use std::ops::Bound;

use amaters_cluster::LogIndex;
use amaters_cluster::kv::{Conflict, Database, Expected, Slice, Write};

use super::turns::KeyId;
use super::{Abort, ActiveMark, MAX_COMMAND_BYTES};
use crate::cluster::slice;
use crate::request::failure::{Failure, Reason};
use crate::sandbox::memory::Reservation;

/// A longer value is expected by its log entry, so that the command need not contain it.
const SHORT_VALUE_BYTES: usize = 64;

/// This many listed keys count as one key that is read, since checking them takes about as long.
const LISTED_PER_KEY: usize = 16;

/// So do this many bytes of listed keys.
const LISTED_BYTES_PER_KEY: usize = 2 << 10;

pub(super) struct Footprint {
    keys: BTreeMap<String, Entry>,
    ranges: Vec<Range>,
    /// Number of keys and ranges that were read.
    reads: usize,
    /// The keys that count towards `max_keys`.
    counted: usize,
    max_keys: usize,
    /// Size of the keys and of the ends of the ranges. Each check has to carry them.
    key_bytes: usize,
    /// Size of the written keys and values.
    written_bytes: usize,
    /// The largest `written_bytes` so far, for which memory is reserved.
    reserved_for_writes: usize,
    memory: Reservation,
}

#[derive(Default)]
struct Entry {
    /// The stored value, and the last log entry at that time.
    read: Option<(Option<Vec<u8>>, LogIndex)>,
    written: Option<Written>,
}

/// The new state of a key.
pub(super) struct Written {
    /// `None` removes the key.
    pub(super) value: Option<Vec<u8>>,
    /// The sum of all increments, if the key was not set or removed. An increment keeps the expiry.
    pub(super) added: Option<i64>,
}

/// A range of keys that was listed.
#[derive(PartialEq)]
pub(super) struct Range {
    pub(super) from: Vec<u8>,
    pub(super) before: Option<Vec<u8>>,
    pub(super) hash: (u64, u64),
}

impl Footprint {
    pub(super) fn new(max_keys: usize, memory: Reservation) -> Self {
        Self {
            keys: BTreeMap::new(),
            ranges: Vec::new(),
            reads: 0,
            counted: 0,
            max_keys,
            key_bytes: 0,
            written_bytes: 0,
            reserved_for_writes: 0,
            memory,
        }
    }

    pub(super) fn reads(&self) -> usize {
        self.reads
    }

    pub(super) fn has_writes(&self) -> bool {
        self.written_bytes > 0
    }

    /// The value that the transaction sees; `None` if it has to be read first.
    pub(super) fn value(&self, key: &str) -> Option<Option<&[u8]>> {
        let Entry { read, written } = self.keys.get(key)?;
        let value = written.as_ref().map(|written| &written.value).or(read.as_ref().map(|(value, _)| value));
        value.map(Option::as_deref)
    }

    /// The sum of the increments of a key; `None` if it was set or removed.
    pub(super) fn added(&self, key: &str) -> Option<i64> {
        self.keys.get(key).and_then(|entry| entry.written.as_ref()).map_or(Some(0), |written| written.added)
    }

    pub(super) fn add_read(&mut self, key: &str, value: Option<&[u8]>, as_of: LogIndex) -> Result<(), Abort> {
        self.memory.grow(value.map_or(0, <[u8]>::len) as u64).map_err(Abort::Failed)?;
        if self.entry(key)?.read.replace((value.map(<[u8]>::to_vec), as_of)).is_none() {
            self.reads += 1;
        }
        Ok(())
    }

    pub(super) fn add_range(&mut self, range: Range, keys: &[&[u8]]) -> Result<(), Abort> {
        if self.ranges.contains(&range) {
            return Ok(());
        }
        let bytes: usize = keys.iter().map(|key| key.len()).sum();
        let listed = (keys.len() / LISTED_PER_KEY).max(bytes / LISTED_BYTES_PER_KEY);
        self.count(1 + listed, range.from.len() + range.before.as_ref().map_or(0, Vec::len))?;
        self.ranges.push(range);
        self.reads += 1;
        Ok(())
    }

    pub(super) fn add_write(&mut self, key: &str, written: Written) -> Result<(), Abort> {
        let bytes = |written: &Written| 1 + key.len() + written.value.as_ref().map_or(0, Vec::len);
        self.written_bytes += bytes(&written);
        let replaced = self.entry(key)?.written.replace(written);
        self.written_bytes -= replaced.as_ref().map_or(0, bytes);
        if self.written_bytes > MAX_COMMAND_BYTES {
            return Err(too_much_written());
        }
        let more = self.written_bytes.saturating_sub(self.reserved_for_writes);
        self.reserved_for_writes += more;
        self.memory.grow(more as u64).map_err(Abort::Failed)
    }

    fn entry(&mut self, key: &str) -> Result<&mut Entry, Abort> {
        if !self.keys.contains_key(key) {
            self.count(1, key.len())?;
        }
        Ok(self.keys.entry(key.to_owned()).or_default())
    }

    fn count(&mut self, keys: usize, bytes: usize) -> Result<(), Abort> {
        self.counted += keys;
        if self.counted > self.max_keys {
            let message = format!("the request uses more keys than the app's max-keys of {}", self.max_keys);
            return Err(Abort::Failed(Failure::new(Reason::Limit, message)));
        }
        self.key_bytes += bytes;
        if self.key_bytes > MAX_COMMAND_BYTES {
            return Err(too_much_written());
        }
        self.memory.grow(bytes as u64).map_err(Abort::Failed)
    }

    /// The written keys with a prefix, and whether each exists afterwards.
    pub(super) fn written_with<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, bool)> {
        let keys = self.keys.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        keys.take_while(move |(key, _)| key.starts_with(prefix))
            .filter_map(|(key, entry)| Some((key.as_str(), entry.written.as_ref()?.value.is_some())))
    }

    /// The keys that were both read and written.
    pub(super) fn updated_keys(&self) -> impl Iterator<Item = KeyId> {
        let updated = self.keys.iter().filter(|(_, entry)| entry.read.is_some() && entry.written.is_some());
        updated.map(|(key, _)| KeyId::of(key.as_bytes()))
    }

    /// The expectations: first that the app's version is the active one, then one for each read.
    pub(super) fn expected<'a>(&'a self, mark: &'a ActiveMark) -> Vec<(Database, Expected<'a>)> {
        let version = (Database::RESERVED, mark.expected());
        let keys = self.keys.iter().filter_map(|(key, entry)| {
            Some(match entry.read.as_ref()? {
                (Some(value), as_of) if value.len() > SHORT_VALUE_BYTES => {
                    Expected::Unchanged { key: slice(key), as_of: *as_of }
                }
                (value, _) => Expected::Value { key: slice(key), value: value.as_deref().map(Slice::new) },
            })
        });
        let ranges = self.ranges.iter().map(|Range { from, before, hash }| Expected::Keys {
            from: Slice::new(from),
            before: before.as_deref().map(Slice::new),
            hash: *hash,
        });
        [version].into_iter().chain(keys.chain(ranges).map(|expected| (Database::ZERO, expected))).collect()
    }

    /// The key of the expectation that has failed; `None` if it is that of the version.
    pub(super) fn key_of(&self, conflict: Conflict) -> Option<KeyId> {
        let keys = self.keys.iter().filter(|(_, entry)| entry.read.is_some()).map(|(key, _)| key.as_bytes());
        let position = usize::try_from(conflict.expectation.checked_sub(1)?).ok()?;
        keys.chain(self.ranges.iter().map(|range| &range.from[..])).nth(position).map(KeyId::of)
    }

    /// The commands that apply the writes. None of them can fail where the expectations hold.
    pub(super) fn writes(&self) -> impl Iterator<Item = Write<'_>> {
        let (mut set, mut removed, mut increments) = (Vec::new(), Vec::new(), Vec::new());
        for (key, entry) in &self.keys {
            match &entry.written {
                None => {}
                Some(Written { added: Some(by), .. }) => increments.push(Write::IncrBy { key: slice(key), by: *by }),
                Some(Written { value: Some(value), .. }) => set.push((slice(key), Slice::new(value))),
                Some(Written { value: None, .. }) => removed.push(slice(key)),
            }
        }
        let set = (!set.is_empty()).then_some(Write::MSet(set));
        set.into_iter().chain((!removed.is_empty()).then_some(Write::Del(removed))).chain(increments)
    }
}

pub(super) fn too_much_written() -> Abort {
    let message = "the keys that the request uses and the values that it writes have more than 2 MiB together";
    Abort::Failed(Failure::new(Reason::Limit, message))
}

pub(super) fn too_much_listed() -> Abort {
    let message = "the request has listed more than 100,000 keys or 4 MiB of keys";
    Abort::Failed(Failure::new(Reason::Limit, message))
}
