//! Encoding of the state for snapshots: a sequence of chunks. The crate's documentation has the
//! format.
//!
//! Records are never divided, so a chunk has at least one record, even if that is longer than
//! requested. Snapshots outlive versions of the program, so each version of the format stays
//! readable. Records that an older version does not know are written only if needed, so it can read
//! all other states.

use std::collections::VecDeque;
use std::fmt;

use amaters_cluster_core::{FencingToken, LogIndex, RestoreError, SnapshotData, StateDigest, Timestamp};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_bytes::Bytes as Slice;

use super::databases::{Database, Databases};
use super::digest::{Digest, PartHash, hash};
use super::entry::Entry;
use super::fences::Fences;
use super::recent_keys::{MAX_RECENT_KEYS, RecentKeys};
use super::users::StoredUsers;
use super::{KeyValue, MAX_FENCE_NAME_BYTES, MAX_KEY_BYTES, MAX_VALUE_BYTES, conversions};

#[cfg(test)]
mod tests;

/// Version of the format.
const VERSION: u8 = 1;

/// Maximum size of a record besides key, value or name: its type and five numbers.
const PART_OVERHEAD: usize = 1 + 5 * 10;

/// A record of the snapshot.
#[derive(Debug, Serialize, Deserialize)]
enum SnapshotRecord<'a> {
    Entry {
        #[serde(borrow)]
        key: &'a Slice,
        value: &'a Slice,
        changed: LogIndex,
    },
    Fence {
        name: &'a Slice,
        last: FencingToken,
    },
    RecentKey {
        index: LogIndex,
        key: u32,
    },
    End {
        counts: RecordCounts,
        applied: LogIndex,
        forgotten: LogIndex,
    },
    Expiring {
        key: &'a Slice,
        value: &'a Slice,
        changed: LogIndex,
        expires: Timestamp,
    },
    Time {
        now: Timestamp,
    },
    Users {
        changed: LogIndex,
        text: &'a Slice,
    },
    /// The following entries are of this database. Those of database 0 come first.
    Database {
        database: Database,
    },
    /// Log entry that last exchanged two databases. The record is missing if none did.
    Swapped {
        index: LogIndex,
    },
}

/// Number of records of each type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct RecordCounts {
    entries: u64,
    fences: u64,
    recent_keys: u64,
}

/// Progress of writing a captured state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SnapshotCursor {
    given: RecordCounts,
    /// Whether any written entry has an expiry. Only then does the snapshot contain the log's time.
    expiring: bool,
    /// Digest of the written parts, without the entries of the current database.
    digest: Digest,
    /// The current database, and the digest of its written entries.
    database: Database,
    entries: Digest,
    swapped: LogIndex,
    now: Timestamp,
    applied: LogIndex,
    recent_keys: RecentKeys,
    users: StoredUsers,
}

impl SnapshotCursor {
    pub(super) fn of(state: &KeyValue) -> Self {
        Self {
            given: RecordCounts::default(),
            expiring: false,
            digest: Digest::default(),
            database: Database::ZERO,
            entries: Digest::default(),
            swapped: state.databases.swapped,
            now: state.now,
            applied: state.applied,
            recent_keys: state.recent_keys.clone(),
            users: state.users.clone(),
        }
    }

    /// The digest of the whole state, computed from the chunks. Valid once the last one was
    /// written.
    pub(super) fn digest(&self) -> Digest {
        self.digest
    }

    pub(super) fn next(&mut self, databases: &mut Databases, fences: &mut Fences, max_bytes: usize) -> SnapshotData {
        let mut bytes = Vec::with_capacity(max_bytes.min(1 << 20) + PART_OVERHEAD);
        bytes.push(VERSION);
        // Each chunk makes progress, even if no bytes were requested.
        let room = max_bytes.max(1);
        let mut last = self.add_entries(&mut bytes, databases, room);
        if last {
            last = fences.walk_captured(room.saturating_sub(bytes.len() - 1), |name, last| {
                self.given.fences += 1;
                self.digest.add(PartHash::fence(name, last));
                add(&mut bytes, &SnapshotRecord::Fence { name: Slice::new(name), last })
            });
        }
        if last {
            let passed = conversions::clamp_to_usize(self.given.recent_keys, MAX_RECENT_KEYS);
            let mut rest = self.recent_keys.iter().skip(passed).peekable();
            while bytes.len() <= room
                && let Some((index, key)) = rest.next()
            {
                self.given.recent_keys += 1;
                self.digest.add(PartHash::recent_key(index, key));
                add(&mut bytes, &SnapshotRecord::RecentKey { index, key });
            }
            last = rest.peek().is_none();
        }
        if last {
            if self.expiring {
                self.digest.add(PartHash::time(self.now));
                add(&mut bytes, &SnapshotRecord::Time { now: self.now });
            }
            if !self.swapped.is_none() {
                self.digest.add(PartHash::swapped(self.swapped));
                add(&mut bytes, &SnapshotRecord::Swapped { index: self.swapped });
            }
            let StoredUsers { changed, text, .. } = &self.users;
            if *changed > LogIndex(0) {
                self.digest.add(PartHash::users(*changed, text));
                add(&mut bytes, &SnapshotRecord::Users { changed: *changed, text: Slice::new(text) });
            }
            let (counts, applied, forgotten) = (self.given, self.applied, self.recent_keys.forgotten());
            self.digest.add(PartHash::forgotten_keys(forgotten));
            self.digest.add_database(self.database, self.entries);
            add(&mut bytes, &SnapshotRecord::End { counts, applied, forgotten });
        }
        SnapshotData { bytes, last }
    }

    /// Adds entries of all databases, in order, until `bytes` has about the length `room`. Returns
    /// whether these were the last ones.
    fn add_entries(&mut self, bytes: &mut Vec<u8>, databases: &mut Databases, room: usize) -> bool {
        loop {
            let room = room.saturating_sub(bytes.len() - 1);
            let ended = databases.walk_captured(self.database, room, |key, entry| {
                let Entry { changed, expires, .. } = entry;
                self.entries.add(PartHash::entry_as_stored(key, entry));
                let (key, value) = (Slice::new(key), Slice::new(entry.value));
                self.given.entries += 1;
                if expires.is_none() {
                    add(bytes, &SnapshotRecord::Entry { key, value, changed })
                } else {
                    self.expiring = true;
                    add(bytes, &SnapshotRecord::Expiring { key, value, changed, expires })
                }
            });
            if !ended {
                return false;
            }
            let Some(next) = databases.next_captured(self.database) else { return true };
            self.digest.add_database(self.database, std::mem::take(&mut self.entries));
            self.database = next;
            add(bytes, &SnapshotRecord::Database { database: next });
        }
    }
}

/// Appends a record, and returns its encoded size.
fn add(bytes: &mut Vec<u8>, part: &SnapshotRecord<'_>) -> usize {
    let before = bytes.len();
    *bytes =
        postcard::to_extend(part, std::mem::take(bytes)).expect("a vector takes any length, and all lengths are known");
    bytes.len() - before
}

/// Computes the digest of a state from the chunks of its snapshot, without keeping the state in
/// memory.
#[derive(Clone, Debug, Default)]
pub struct SnapshotDigest {
    /// Digest of the parts, without the entries of the current database.
    digest: Digest,
    /// The current database, and the digest of its entries.
    database: Database,
    entries: Digest,
    is_complete: bool,
}

impl SnapshotDigest {
    /// Adds the next chunk.
    ///
    /// # Errors
    /// It is not a chunk of a state.
    pub fn push(&mut self, chunk: &[u8]) -> Result<(), RestoreError> {
        let mut rest = records_of(chunk)?;
        while !rest.is_empty() {
            let (part, after): (SnapshotRecord<'_>, _) = postcard::take_from_bytes(rest)
                .map_err(|error| RestoreError::new(format!("a record can't be decoded ({error})")))?;
            self.add(&part);
            rest = after;
        }
        Ok(())
    }

    fn add(&mut self, part: &SnapshotRecord<'_>) {
        let entry = |key, value, changed, expires| PartHash::entry_parts(hash(key), hash(value), changed, expires);
        let hash = match *part {
            SnapshotRecord::Entry { key, value, changed } => {
                return self.entries.add(entry(key, value, changed, Timestamp::NONE));
            }
            SnapshotRecord::Expiring { key, value, changed, expires } => {
                return self.entries.add(entry(key, value, changed, expires));
            }
            SnapshotRecord::Database { database } => return self.end_database(database),
            SnapshotRecord::Fence { name, last } => PartHash::fence(name, last),
            SnapshotRecord::RecentKey { index, key } => PartHash::recent_key(index, key),
            SnapshotRecord::Time { now } => PartHash::time(now),
            SnapshotRecord::Users { changed, text } => PartHash::users(changed, text),
            SnapshotRecord::Swapped { index } => PartHash::swapped(index),
            SnapshotRecord::End { forgotten, .. } => {
                self.end_database(Database::ZERO);
                self.is_complete = true;
                PartHash::forgotten_keys(forgotten)
            }
        };
        self.digest.add(hash);
    }

    fn end_database(&mut self, next: Database) {
        self.digest.add_database(self.database, std::mem::take(&mut self.entries));
        self.database = next;
    }

    /// The digest, or `None` until the last chunk was added.
    #[must_use]
    pub fn finish(&self) -> Option<StateDigest> {
        self.is_complete.then(|| self.digest.into())
    }
}

/// The encoded records of a chunk.
fn records_of(chunk: &[u8]) -> Result<&[u8], RestoreError> {
    match chunk.split_first() {
        Some((&VERSION, records)) => Ok(records),
        Some((version, _)) => {
            Err(RestoreError::new(format!("the snapshot has format version {version}, expected {VERSION}")))
        }
        None => Err(RestoreError::new("a chunk is empty")),
    }
}

/// Progress of restoring a state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct RestoreProgress {
    database: Database,
    entries: u64,
    fences: u64,
    recent_keys: VecDeque<(LogIndex, u32)>,
    now: Timestamp,
    users: (LogIndex, Bytes),
    /// From the last record: the last entry applied to the state, and the one up to which recent
    /// keys may be missing.
    end: Option<(LogIndex, LogIndex)>,
}

/// The restored state besides entries and fences.
pub(super) struct RestoredMetadata {
    /// Last log entry applied to the state.
    pub(super) applied: LogIndex,
    /// The log's time; [`Timestamp::NONE`] if no key has an expiry.
    pub(super) now: Timestamp,
    pub(super) recent_keys: RecentKeys,
    /// The text with all users, and the log entry that wrote it.
    pub(super) users: (LogIndex, Bytes),
}

impl RestoreProgress {
    pub(super) fn next(
        &mut self,
        piece: &[u8],
        databases: &mut Databases,
        fences: &mut Fences,
    ) -> Result<(), RestoreError> {
        let mut rest = records_of(piece)?;
        while !rest.is_empty() {
            let (part, after) = postcard::take_from_bytes(rest)
                .map_err(|error| self.flaw(&format!("it can't be decoded ({error})")))?;
            self.part(&part, databases, fences).map_err(|flaw| self.flaw(flaw))?;
            rest = after;
        }
        Ok(())
    }

    fn part(
        &mut self,
        part: &SnapshotRecord<'_>,
        databases: &mut Databases,
        fences: &mut Fences,
    ) -> Result<(), &'static str> {
        if self.end.is_some() {
            return Err("it follows the end of the state");
        }
        match *part {
            SnapshotRecord::Entry { key, value, changed } => {
                self.entry(databases, key, Entry { value, changed, expires: Timestamp::NONE })?;
            }
            SnapshotRecord::Expiring { key, value, changed, expires } => {
                self.entry(databases, key, Entry { value, changed, expires })?;
            }
            SnapshotRecord::Time { now } => self.now = now,
            SnapshotRecord::Database { database } => {
                if database <= self.database || self.fences > 0 || !self.recent_keys.is_empty() {
                    return Err("the database is out of order");
                }
                self.database = database;
            }
            SnapshotRecord::Swapped { index } => databases.swapped = index,
            SnapshotRecord::Users { text, .. } if text.len() > MAX_VALUE_BYTES => {
                return Err("the text with all users is too long");
            }
            SnapshotRecord::Users { changed, text } => self.users = (changed, Bytes::copy_from_slice(text)),
            SnapshotRecord::Fence { name, last } => {
                if name.len() > MAX_FENCE_NAME_BYTES {
                    return Err("the fence's name is too long");
                }
                if !self.recent_keys.is_empty() || !fences.push(name, last) {
                    return Err("the fence is out of order, or exceeds the limit");
                }
                self.fences += 1;
            }
            SnapshotRecord::RecentKey { index, key } => {
                if self.recent_keys.len() == MAX_RECENT_KEYS
                    || self.recent_keys.back().is_some_and(|(last, _)| *last > index)
                {
                    return Err("the recent key is out of order, or exceeds the limit");
                }
                self.recent_keys.push_back((index, key));
            }
            SnapshotRecord::End { counts, .. } if counts != self.counts() => {
                return Err("the numbers of records at the end don't match");
            }
            SnapshotRecord::End { applied, forgotten, .. } => self.end = Some((applied, forgotten)),
        }
        Ok(())
    }

    fn entry(&mut self, databases: &mut Databases, key: &[u8], entry: Entry<'_>) -> Result<(), &'static str> {
        if key.len() > MAX_KEY_BYTES || entry.value.len() > MAX_VALUE_BYTES {
            return Err("the key or value is too long");
        }
        let table = databases.get_mut(self.database);
        if self.fences > 0 || !self.recent_keys.is_empty() || !table.push_restored(key, entry) {
            return Err("the entry is out of order");
        }
        self.entries += 1;
        Ok(())
    }

    fn flaw(&self, flaw: &str) -> RestoreError {
        RestoreError::new(format!("invalid record after {}: {flaw}", self.counts()))
    }

    fn counts(&self) -> RecordCounts {
        RecordCounts { entries: self.entries, fences: self.fences, recent_keys: self.recent_keys.len() as u64 }
    }

    /// Checks that the state is complete.
    pub(super) fn finish(self) -> Result<RestoredMetadata, RestoreError> {
        let Some((applied, forgotten)) = self.end else {
            return Err(RestoreError::new(format!(
                "the snapshot ends after {}, without the record for the end",
                self.counts()
            )));
        };
        Ok(RestoredMetadata {
            applied,
            now: self.now,
            recent_keys: RecentKeys::from_parts(self.recent_keys, forgotten),
            users: self.users,
        })
    }
}

impl fmt::Display for RecordCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} entries, {} fences and {} recent keys", self.entries, self.fences, self.recent_keys)
    }
}
