//! The latest changes, for clients that watch keys.
//!
//! They exist only in memory. Once the oldest are discarded, a request for changes since then
//! fails, and the client reads the keys again. Long values share memory with the map.

use std::collections::{BTreeSet, VecDeque};

use amaters_cluster_core::{LogIndex, Timestamp};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_bytes::Bytes as Slice;

use super::change_texts::{ChangeTexts, TextPlace};
use super::databases::{Database, DatabaseSet};
use super::value::NewValue;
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
    texts: ChangeTexts,
}

/// An owned [`Change`].
#[derive(Clone, Debug)]
struct OwnedChange {
    database: Database,
    index: LogIndex,
    event: Event,
    /// The key, followed by the value if that is short.
    text: TextPlace,
    value: ChangedValue,
    expires: Timestamp,
}

#[derive(Clone, Debug)]
enum ChangedValue {
    None,
    /// The length of the value at the end of the text.
    Short(usize),
    Long(Box<Bytes>),
}

impl OwnedChange {
    fn bytes(&self) -> usize {
        self.text.len() + if let ChangedValue::Long(value) = &self.value { value.len() } else { 0 }
    }

    fn borrowed<'a>(&'a self, texts: &'a ChangeTexts) -> Change<'a> {
        let text = texts.get(self.text);
        let (key, value) = match &self.value {
            ChangedValue::None => (text, None),
            ChangedValue::Short(length) => (&text[..text.len() - length], Some(&text[text.len() - length..])),
            ChangedValue::Long(value) => (text, Some(&value[..])),
        };
        let Self { index, event, expires, .. } = *self;
        Change { index, event, key: Slice::new(key), value: value.map(Slice::new), expires }
    }
}

impl ChangeHistory {
    /// An empty history: changes up to and including this entry are unknown.
    pub(super) fn from(forgotten: LogIndex) -> Self {
        Self { forgotten, ..Self::default() }
    }

    pub(super) fn add(
        &mut self,
        database: Database,
        index: LogIndex,
        event: Event,
        key: &[u8],
        value: Option<&NewValue<'_>>,
        expires: Timestamp,
    ) {
        if database == Database::RESERVED {
            return;
        }
        let (short, value) = match value {
            None => (&[][..], ChangedValue::None),
            Some(NewValue::Long(value)) => (&[][..], ChangedValue::Long(Box::new(value.bytes().clone()))),
            Some(NewValue::Short(value)) => (&value[..], ChangedValue::Short(value.len())),
        };
        let change = OwnedChange { database, index, event, text: self.texts.push(key, short), value, expires };
        self.bytes += change.bytes();
        self.last.push_back(change);
        while (self.last.len() > MAX_CHANGES || self.bytes > MAX_CHANGES_BYTES)
            && let Some(oldest) = self.last.pop_front()
        {
            self.bytes -= oldest.bytes();
            self.forgotten = oldest.index;
            self.texts.forget_before(oldest.text);
        }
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
            let change = it.borrowed(&self.texts);
            if filter.databases.contains(it.database) && (it.event.is_of_all_keys() || filter.has(change.key)) {
                bytes += it.bytes() + CHANGE_BYTES;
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
