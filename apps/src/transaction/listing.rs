//! A page of a bucket's keys within a transaction. The whole range of the page is expected, so a key
//! that another request adds to it is a conflict.

use std::collections::BTreeSet;

use amaters_cluster::kv::{Expected, MAX_SCAN_COUNT, Query, Reply, Slice};
use ukehi_keyvalue::{Error, KeyPage, cursor};

use super::Abort;
use super::footprint::{Footprint, Range};
use crate::cluster::{ClusterError, slice};

pub(super) struct Listing<'a> {
    prefix: &'a str,
    /// The last key of the previous page.
    after: Option<Vec<u8>>,
}

impl<'a> Listing<'a> {
    pub(super) fn new(prefix: &'a str, cursor: Option<&str>) -> Result<Self, Error> {
        Ok(Self { prefix, after: cursor.map(|cursor| cursor::decode(prefix, cursor)).transpose()? })
    }

    /// A scan starts after a key, so the key that is the prefix itself needs its own query.
    pub(super) fn queries(&self) -> Vec<Query<'_>> {
        let after = Some(Slice::new(self.after.as_deref().unwrap_or(self.prefix.as_bytes())));
        let scan = Query::Scan { after, count: MAX_SCAN_COUNT, pattern: None, kind: None };
        vec![Query::Exists(vec![slice(self.prefix)]), scan]
    }

    /// The page with the transaction's own writes. Adds its range to the footprint.
    pub(super) fn page(&self, footprint: &mut Footprint, replies: &[Reply<'_>]) -> Result<KeyPage, Abort> {
        let [Reply::Integer(exists), Reply::Scanned { keys, resume_after }] = replies else {
            return Err(ClusterError::unexpected_reply().into());
        };
        let prefix = self.prefix.as_bytes();
        let first = (self.after.is_none() && *exists > 0).then_some(prefix);
        let scanned = keys.iter().map(|key| &key[..]).take_while(|key| key.starts_with(prefix));
        let stored: Vec<_> = first.into_iter().chain(scanned).collect();
        let last = resume_after.filter(|key| key.starts_with(prefix));
        let range = Range {
            from: self.after.as_deref().map_or_else(|| prefix.to_vec(), next_key),
            before: last.map(|last| next_key(last)).or_else(|| end_of(self.prefix)),
            hash: Expected::hash_of_keys(stored.iter().copied()),
        };
        let mut page: BTreeSet<_> = stored.iter().filter_map(|key| str::from_utf8(key).ok()).collect();
        let is_in_range = |key: &[u8]| key >= &range.from[..] && last.is_none_or(|last| key <= &last[..]);
        for (key, exists) in footprint.written_with(self.prefix).filter(|(key, _)| is_in_range(key.as_bytes())) {
            if exists {
                page.insert(key);
            } else {
                page.remove(key);
            }
        }
        let keys = page.into_iter().map(str::to_owned).collect();
        footprint.add_range(range, &stored)?;
        Ok(KeyPage { keys, cursor: last.map(|last| cursor::encode(self.prefix, last)) })
    }
}

/// The first key after this one.
fn next_key(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

/// The first key after all that have this prefix; `None` if all keys have it.
fn end_of(prefix: &str) -> Option<Vec<u8>> {
    let (last, start) = prefix.as_bytes().split_last()?;
    Some([start, &[last + 1]].concat()) // UTF-8 has no byte 255
}
