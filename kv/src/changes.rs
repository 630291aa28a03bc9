//! The latest changes, for clients that watch keys.
//!
//! They exist only in memory. Once the oldest are discarded, a request for changes since then
//! fails, and the client reads the keys again. Values share memory with the command or the map
//! where that saves a copy.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;

use amaters_cluster_core::{LogIndex, Timestamp};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_bytes::Bytes as Slice;

use super::databases::{Database, DatabaseSet};
use super::{Failure, MAX_ANSWER_BYTES, conversions};

/// Maximum number of changes kept. Older ones are discarded.
pub const MAX_CHANGES: usize = 64 << 10;
/// Maximum size of the keys and values of the changes kept, in bytes.
pub const MAX_CHANGES_BYTES: usize = 16 << 20;

/// A change of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change<'a> {
    /// Log entry that made the change. One entry may make many.
    pub index: LogIndex,
    /// Kind of change.
    pub event: Event,
    /// The key; empty if the event [is of all keys](Event::is_of_all_keys).
    #[serde(borrow)]
    pub key: &'a Slice,
    /// New value; `None` if the key was removed or only its expiry changed.
    pub value: Option<&'a Slice>,
    /// Expiry of the key; [`Timestamp::NONE`] if it has no expiry or was removed.
    pub expires: Timestamp,
}

/// Kind of change of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    /// The key was set.
    Set,
    /// Part of the key's value was overwritten.
    SetRange,
    /// Bytes were appended to the key's value.
    Append,
    /// An integer was added to the key's value.
    IncrBy,
    /// A decimal fraction was added to the key's value.
    IncrByFloat,
    /// The key was created or replaced as a copy of another key.
    CopyTo,
    /// Another key was renamed to this key.
    RenameTo,
    /// The key was renamed, and no longer exists.
    RenameFrom,
    /// The key's expiry was set.
    Expire,
    /// The key's expiry was removed.
    Persist,
    /// A command removed the key.
    Del,
    /// The key was removed because it had expired.
    Expired,
    /// All keys of the database were removed.
    FlushAll,
    /// The key was moved to another database.
    MoveFrom,
    /// The key came from another database.
    MoveTo,
    /// All keys of the database were exchanged for those of another one.
    SwapDb,
}

impl Event {
    /// The event's name in Redis' keyspace notifications.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Set => "set",
            Self::SetRange => "setrange",
            Self::Append => "append",
            Self::IncrBy => "incrby",
            Self::IncrByFloat => "incrbyfloat",
            Self::CopyTo => "copy_to",
            Self::RenameTo => "rename_to",
            Self::RenameFrom => "rename_from",
            Self::Expire => "expire",
            Self::Persist => "persist",
            Self::Del => "del",
            Self::Expired => "expired",
            Self::FlushAll => "flushall",
            Self::MoveFrom => "move_from",
            Self::MoveTo => "move_to",
            Self::SwapDb => "swapdb",
        }
    }

    /// Whether the event concerns all keys of the database. Its change then names no key.
    #[must_use]
    pub fn is_of_all_keys(self) -> bool {
        match self {
            Self::FlushAll | Self::SwapDb => true,
            Self::Set
            | Self::SetRange
            | Self::Append
            | Self::IncrBy
            | Self::IncrByFloat
            | Self::CopyTo
            | Self::RenameTo
            | Self::RenameFrom
            | Self::Expire
            | Self::Persist
            | Self::Del
            | Self::Expired
            | Self::MoveFrom
            | Self::MoveTo => false,
        }
    }
}

/// The latest changes, oldest first.
#[derive(Clone, Debug, Default)]
pub(super) struct ChangeHistory {
    last: VecDeque<OwnedChange>,
    /// Size of the keys and values of these changes, in bytes.
    bytes: usize,
    /// Changes up to this entry may have been discarded. Requests for them fail.
    forgotten: LogIndex,
    /// The command being applied. Keys and values of its changes are mostly slices of it.
    command: Bytes,
}

/// An owned [`Change`].
#[derive(Clone, Debug)]
struct OwnedChange {
    database: Database,
    index: LogIndex,
    event: Event,
    key: Bytes,
    value: Option<Bytes>,
    expires: Timestamp,
}

impl OwnedChange {
    fn bytes(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, Bytes::len)
    }
}

impl ChangeHistory {
    /// An empty history: changes up to and including this entry are unknown.
    pub(super) fn from(forgotten: LogIndex) -> Self {
        Self { forgotten, ..Self::default() }
    }

    /// Remembers the command whose changes follow, so that their keys and values can be slices of
    /// it.
    pub(super) fn begin(&mut self, command: &Bytes) {
        self.command = command.clone();
    }

    pub(super) fn add(
        &mut self,
        database: Database,
        index: LogIndex,
        event: Event,
        key: &[u8],
        value: Option<Bytes>,
        expires: Timestamp,
    ) {
        if database == Database::RESERVED {
            return;
        }
        // A value that is a slice of the command keeps it in memory, and then the key can, too.
        let keeps_command = value.as_ref().is_some_and(|value| !value.is_empty() && self.place_of(value).is_some());
        let shared = if keeps_command { self.place_of(key) } else { None };
        let key = shared.map_or_else(|| self.share(key), |place| self.command.slice(place));
        let change = OwnedChange { database, index, event, key, value, expires };
        self.bytes += change.bytes();
        self.last.push_back(change);
        while (self.last.len() > MAX_CHANGES || self.bytes > MAX_CHANGES_BYTES)
            && let Some(oldest) = self.last.pop_front()
        {
            self.bytes -= oldest.bytes();
            self.forgotten = oldest.index;
        }
    }

    /// A slice of the command without a copy, unless that would keep a much larger command in
    /// memory.
    pub(super) fn share(&self, part: &[u8]) -> Bytes {
        let place = self.place_of(part).filter(|_| self.command.len() <= part.len() * 2 + 64);
        place.map_or_else(|| Bytes::copy_from_slice(part), |place| self.command.slice(place))
    }

    /// Where the command contains this slice; `None` if it is not a part of it.
    fn place_of(&self, part: &[u8]) -> Option<Range<usize>> {
        let from = (part.as_ptr() as usize).checked_sub(self.command.as_ptr() as usize)?;
        (from + part.len() <= self.command.len()).then_some(from..from + part.len())
    }

    /// Changes after entry `after` of the wanted keys. Also returns the entry up to which the
    /// result is complete. The result exceeds `max_bytes` by the changes of one entry at most.
    pub(super) fn after(
        &self,
        after: LogIndex,
        applied: LogIndex,
        filter: &KeyFilter<'_>,
        max_bytes: u32,
    ) -> Result<(LogIndex, Vec<(Database, Change<'_>)>), Failure> {
        if after < self.forgotten {
            return Err(Failure::Forgotten { up_to: self.forgotten });
        }
        let room = conversions::clamp_to_usize(max_bytes.into(), MAX_ANSWER_BYTES);
        let (mut changes, mut bytes, mut covered) = (Vec::new(), 0, after);
        let mut work = 0;
        for it in self.last.range(self.last.partition_point(|it| it.index <= after)..) {
            if (bytes >= room || work >= MAX_COMPARISONS) && it.index > covered {
                return Ok((covered, changes));
            }
            covered = it.index;
            work += 1 + filter.lengths.len();
            if filter.databases.contains(it.database) && (it.event.is_of_all_keys() || filter.has(&it.key)) {
                bytes += it.bytes() + CHANGE_BYTES;
                let (key, value) = (Slice::new(&it.key), it.value.as_deref().map(Slice::new));
                let change = Change { index: it.index, event: it.event, key, value, expires: it.expires };
                changes.push((it.database, change));
            }
        }
        Ok((applied.max(after), changes))
    }
}

/// Maximum number of comparisons for one answer, a few milliseconds of work. The client continues
/// from the entry that the answer names.
const MAX_COMPARISONS: usize = 64 << 10;

/// Encoded size of a change besides its key and value.
pub(super) const CHANGE_BYTES: usize = 32;

/// The history is not part of the state: it depends on when a node started.
impl PartialEq for ChangeHistory {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for ChangeHistory {}

/// The watched keys.
pub(super) struct KeyFilter<'a> {
    databases: DatabaseSet,
    all: bool,
    keys: BTreeSet<&'a [u8]>,
    prefixes: BTreeSet<&'a [u8]>,
    /// Distinct lengths of the prefixes. Matching a key takes one lookup for each.
    lengths: BTreeSet<usize>,
}

impl<'a> KeyFilter<'a> {
    /// These keys and those with these prefixes; all keys if both lists are empty.
    pub(super) fn new(databases: DatabaseSet, keys: &[&'a Slice], prefixes: &[&'a Slice]) -> Self {
        Self {
            databases,
            all: keys.is_empty() && prefixes.is_empty(),
            keys: keys.iter().map(|key| &key[..]).collect(),
            prefixes: prefixes.iter().map(|prefix| &prefix[..]).collect(),
            lengths: prefixes.iter().map(|prefix| prefix.len()).collect(),
        }
    }

    fn has(&self, key: &[u8]) -> bool {
        let begins = |length: &usize| key.get(..*length).is_some_and(|start| self.prefixes.contains(start));
        self.all || self.keys.contains(key) || self.lengths.iter().any(begins)
    }
}
