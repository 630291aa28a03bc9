//! Reads of a database at the log's time: expired keys are absent.

use std::ops::Bound;

use amaters_cluster_core::Timestamp;

use super::codec::{Failure, Reply};
use super::entry::Entry;
use super::glob::{Pattern, literal_start};
use super::table::Table;
use super::{
    MAX_ANSWER_BYTES, MAX_KEYS_BYTES, MAX_KEYS_COUNT, MAX_PATTERN_BYTES, MAX_SCAN_BYTES, MAX_SCAN_COUNT, Slice,
    conversions,
};

/// [`DatabaseView::random_key`] picks a key at most this many times until one has not expired.
const RANDOM_KEY_ATTEMPTS: u64 = 100;
/// If all picked keys had expired, [`DatabaseView::random_key`] examines this many consecutive
/// ones.
const NEIGHBOURS: usize = 10_000;

/// A database, as of the log's time `now`.
#[derive(Clone, Copy, Debug)]
pub(super) struct DatabaseView<'a> {
    pub(super) table: &'a Table,
    pub(super) now: Timestamp,
}

impl<'a> DatabaseView<'a> {
    /// The entry of a key that has not expired.
    pub(super) fn live(self, key: &[u8]) -> Option<Entry<'a>> {
        self.table.get(key).filter(|entry| !entry.is_expired(self.now))
    }

    /// The value of a key that has not expired.
    pub(super) fn value(self, key: &[u8]) -> Option<&'a [u8]> {
        self.live(key).map(|entry| entry.value)
    }

    /// Whether any expired keys have yet to be removed.
    pub(super) fn has_expired_keys(self) -> bool {
        self.table.expiries().first().is_some_and(|(first, _)| first <= self.now)
    }

    /// Number of keys that have not expired.
    pub(super) fn len(self) -> usize {
        self.table.len() - self.table.expiries().count_expired(self.now)
    }

    /// Number of keys that have an expiry and have not expired yet.
    pub(super) fn expiring(self) -> usize {
        let expiries = self.table.expiries();
        expiries.len() - expiries.count_expired(self.now)
    }

    /// Expiry as a Unix time in milliseconds: -1 without an expiry, -2 for an absent key.
    pub(super) fn expire_time(self, key: &[u8]) -> i64 {
        match self.live(key) {
            None => -2,
            Some(entry) if entry.expires.is_none() => -1,
            Some(entry) => 0_i64.saturating_add_unsigned(entry.expires.0),
        }
    }

    pub(super) fn get_many(self, keys: &[&Slice]) -> Reply<'a> {
        let mut bytes = 0;
        let mut values = Vec::with_capacity(keys.len());
        for key in keys {
            let value = self.value(key);
            bytes += value.map_or(0, <[u8]>::len);
            if bytes > MAX_ANSWER_BYTES {
                return Reply::Failed(Failure::AnswerTooLong);
            }
            values.push(value.map(Slice::new));
        }
        Reply::Values(values)
    }

    /// Offsets as in Redis: an `end` before the start of the value means its first byte.
    pub(super) fn range(self, key: &Slice, start: i64, end: i64) -> &'a [u8] {
        let value = self.value(key).unwrap_or_default();
        let length = conversions::to_i64(value.len());
        if start < 0 && end < 0 && start > end {
            return &[];
        }
        let place = |at: i64| if at < 0 { (length + at.max(-length)).max(0) } else { at };
        let (start, end) = (place(start), place(end).min(length - 1));
        let place = |at: i64| conversions::clamp_to_usize(at.max(0).unsigned_abs(), value.len());
        if start > end { &[] } else { &value[place(start)..=place(end)] }
    }

    /// Visits keys in order. A scan that continues after the last visited key returns every key
    /// that exists throughout.
    pub(super) fn scan(
        self,
        after: Option<&Slice>,
        count: u32,
        pattern: Option<&Slice>,
        kind: Option<&Slice>,
    ) -> Reply<'a> {
        if pattern.is_some_and(|pattern| pattern.len() > MAX_PATTERN_BYTES) {
            return Reply::Failed(Failure::PatternTooLong);
        }
        if kind.is_some_and(|kind| !kind.eq_ignore_ascii_case(b"string")) {
            return Reply::Scanned { keys: Vec::new(), resume_after: None };
        }
        let pattern = pattern.map(|pattern| Pattern::new(pattern));
        let mut rest = self.table.keys_after(after.map(|after| &after[..]));
        let mut keys = Vec::new();
        let mut last = None;
        let mut bytes = 0;
        for key in rest.by_ref().take(count.clamp(1, MAX_SCAN_COUNT) as usize) {
            if pattern.as_ref().is_none_or(|pattern| pattern.matches(key)) && self.is_live(key) {
                keys.push(Slice::new(key));
            }
            last = Some(Slice::new(key));
            bytes += key.len();
            if bytes > MAX_SCAN_BYTES {
                break;
            }
        }
        Reply::Scanned { keys, resume_after: last.filter(|_| rest.next().is_some()) }
    }

    /// `KEYS`: a single answer, so the number of examined keys is limited.
    pub(super) fn keys(self, pattern: &[u8]) -> Reply<'a> {
        if pattern.len() > MAX_PATTERN_BYTES {
            return Reply::Failed(Failure::PatternTooLong);
        }
        let start = literal_start(pattern);
        let (pattern, mut keys, mut bytes) = (Pattern::new(pattern), Vec::new(), 0);
        let candidates = self.table.keys_between(Bound::Included(start), Bound::Unbounded);
        for (looked_at, key) in candidates.take_while(|key| key.starts_with(start)).enumerate() {
            bytes += key.len();
            if looked_at == MAX_KEYS_COUNT || bytes > MAX_KEYS_BYTES {
                return Reply::Failed(Failure::TooManyKeys);
            }
            if pattern.matches(key) && self.is_live(key) {
                keys.push(Slice::new(key));
            }
        }
        Reply::Scanned { keys, resume_after: None }
    }

    /// A random key; the same on all nodes for the same random bits.
    pub(super) fn random_key(self, mut random: u64) -> Option<&'a [u8]> {
        for _ in 0..RANDOM_KEY_ATTEMPTS {
            let key = self.table.random_key(&mut random)?;
            if self.is_live(key) {
                return Some(key);
            }
        }
        let place = self.table.random_key(&mut random)?;
        let behind = self.table.keys_after(Some(place)).take(NEIGHBOURS);
        behind.chain(self.table.keys_after(None).take(NEIGHBOURS)).find(|key| self.is_live(key))
    }

    fn is_live(self, key: &[u8]) -> bool {
        !self.has_expired_keys() || self.live(key).is_some()
    }
}
