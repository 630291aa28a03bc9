//! Commands, with one row for each that has all its properties.

use amaters_cluster_core::{FeatureLevel, FencingToken, LogIndex, SUPPORTED_LEVEL};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_bytes::Bytes as Slice;

use super::parts::CommandParts;
use super::{Failure, SINGLE_TAG, decode, encode};
use crate::databases::Database;

#[cfg(doc)]
use super::Reply;

/// A command for the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Write<'a> {
    /// Sets a key. Returns [`Reply::Done`], or an empty [`Reply::Value`] if the condition did not
    /// hold; with `get`, always the old value.
    Set {
        /// The key.
        #[serde(borrow)]
        key: &'a Slice,
        /// Its new value.
        value: &'a Slice,
        /// When to set it.
        condition: Condition,
        /// Whether to return the old value.
        get: bool,
    },
    /// Removes a key and returns its value.
    GetDel {
        /// The key.
        key: &'a Slice,
    },
    /// Sets several keys atomically. Returns [`Reply::Done`].
    MSet(Vec<(&'a Slice, &'a Slice)>),
    /// Removes keys. Returns the number of keys that existed.
    Del(Vec<&'a Slice>),
    /// Adds to a value that is an integer; an absent key counts as 0. Returns the sum.
    IncrBy {
        /// The key.
        key: &'a Slice,
        /// The addend.
        by: i64,
    },
    /// Appends to a value; an absent key counts as empty. Returns the new length.
    Append {
        /// The key.
        key: &'a Slice,
        /// The bytes to append.
        value: &'a Slice,
    },
    /// Removes all keys of the database, which is number 0 unless the command is [addressed to
    /// another](Database::address). Returns [`Reply::Done`]. Fences stay, so earlier fencing tokens
    /// remain invalid.
    FlushAll,
    /// Issues the next token of a fence, greater than all earlier tokens of any fence. Returns
    /// [`Reply::Token`].
    FenceNext {
        /// The fence.
        name: &'a Slice,
    },
    /// Removes a fence, which invalidates all its tokens. Returns 1 if it existed, or 0.
    FenceDrop {
        /// The fence.
        name: &'a Slice,
    },
    /// [`Write::Set`] if the token is the fence's latest; otherwise [`Failure::Stale`].
    FencedSet {
        /// The fence.
        name: &'a Slice,
        /// The writer's token.
        token: FencingToken,
        /// The key.
        key: &'a Slice,
        /// Its new value.
        value: &'a Slice,
        /// When to set it.
        condition: Condition,
        /// Whether to return the old value.
        get: bool,
    },
    /// [`Write::Set`] with all options of Redis and Valkey, and an optional fence as in
    /// [`Write::FencedSet`].
    SetUntil {
        /// The key.
        key: &'a Slice,
        /// Its new value.
        value: &'a Slice,
        /// The new expiry. Times that are not positive give [`Failure::InvalidExpiry`].
        expiry: Expiry,
        /// When to set it.
        condition: Condition,
        /// Sets the key only if it has this value.
        if_equal: Option<&'a Slice>,
        /// Whether to return the old value.
        get: bool,
        /// Sets the key only if this is the latest token of this fence.
        fence: Option<(&'a Slice, FencingToken)>,
    },
    /// Sets several keys atomically if none of them exists. Returns 1 if they were set, or 0.
    MSetNx(Vec<(&'a Slice, &'a Slice)>),
    /// Changes a key's expiry, or removes the key if the time is in the past. Returns 1, or 0 if
    /// nothing has changed.
    Expire {
        /// The key.
        key: &'a Slice,
        /// The new expiry.
        expiry: Expiry,
        /// Only if the key has no expiry.
        nx: bool,
        /// Only if the key has an expiry.
        xx: bool,
        /// Only if the new expiry is later than the current one. No expiry counts as the latest.
        gt: bool,
        /// Only if the new expiry is earlier than the current one.
        lt: bool,
    },
    /// Returns a key's value and changes its expiry. Times that are not positive give
    /// [`Failure::InvalidExpiry`].
    GetEx {
        /// The key.
        key: &'a Slice,
        /// The new expiry.
        expiry: Expiry,
    },
    /// Returns a key's time to live in milliseconds: -1 without an expiry, -2 for an absent key. It
    /// changes nothing, but is a command because only the log has a time that all nodes agree on.
    TimeLeft {
        /// The key.
        key: &'a Slice,
    },
    /// Overwrites part of a value, and pads it with zeros if it is too short. Returns the new
    /// length.
    SetRange {
        /// The key.
        key: &'a Slice,
        /// Offset of the part, in bytes.
        offset: u64,
        /// The new bytes. If empty, nothing changes.
        value: &'a Slice,
    },
    /// Adds a decimal fraction to a value. Returns the sum as text.
    IncrByFloat {
        /// The key.
        key: &'a Slice,
        /// The addend, as text.
        by: &'a Slice,
    },
    /// Renames a key, and replaces the destination if it exists. Returns [`Reply::Done`], or
    /// [`Failure::NoSuchKey`].
    Rename {
        /// The key.
        key: &'a Slice,
        /// Its new name.
        to: &'a Slice,
    },
    /// [`Write::Rename`] if the destination does not exist. Returns 1 if it renamed the key, or 0.
    RenameNx {
        /// The key.
        key: &'a Slice,
        /// Its new name.
        to: &'a Slice,
    },
    /// Copies a value and its expiry to another key. Returns 1 if it did, or 0. Source and
    /// destination must differ: otherwise [`Failure::SameKey`].
    Copy {
        /// The key.
        key: &'a Slice,
        /// The destination.
        to: &'a Slice,
        /// Whether to replace the destination if it exists.
        replace: bool,
    },
    /// Acquires or extends a distributed lock: sets all keys to one value if `holder` allows it for
    /// each of them. Returns the number of keys, or 0.
    Hold {
        /// The keys.
        keys: Vec<&'a Slice>,
        /// The value that identifies the lock's owner.
        value: &'a Slice,
        /// Expiry of the lock.
        expiry: Expiry,
        /// Required current owner of the keys.
        holder: Holder,
    },
    /// Releases a distributed lock: removes the keys that have this value. Returns their number.
    DelIfEqual {
        /// The keys.
        keys: Vec<&'a Slice>,
        /// The value that identifies the lock's owner.
        value: &'a Slice,
    },
    /// Changes a key's expiry if it has this value. Returns 1 if the value matches, or 0.
    ExpireIfEqual {
        /// The key.
        key: &'a Slice,
        /// The value that identifies the lock's owner.
        value: &'a Slice,
        /// New time to live in milliseconds. If the result is not positive, the expiry stays as it
        /// is.
        by: i64,
        /// Adds `by` to the current time to live instead. Returns 0 for a key without an expiry.
        add: bool,
    },
    /// Counts requests for a rate limiter: adds to a number that expires after a time window.
    /// Returns the sum and the remaining milliseconds, as [`Reply::Integers`].
    Count {
        /// The key.
        key: &'a Slice,
        /// The addend.
        by: i64,
        /// Length of the time window, in milliseconds.
        window: i64,
        /// When the window starts.
        begins: Begins,
    },
    /// Replaces the text with all users and their permissions, which the map stores without
    /// interpreting it. Returns 1 if the current text is from entry `after`; otherwise it stays,
    /// and the result is 0.
    SetUsers {
        /// Log entry of the text that the change is based on; 0 if there was none.
        after: LogIndex,
        /// The new text, at most [`MAX_VALUE_BYTES`](crate::MAX_VALUE_BYTES) long.
        text: &'a Slice,
    },
    /// [`Write::IncrBy`] if the key exists; otherwise returns an empty [`Reply::Value`].
    IncrByIfPresent {
        /// The key.
        key: &'a Slice,
        /// The addend.
        by: i64,
    },
    /// Removes all keys of all databases. Returns [`Reply::Done`]. Fences stay.
    FlushDatabases,
    /// Exchanges the keys of two databases. Returns [`Reply::Done`].
    SwapDatabases {
        /// A database.
        one: Database,
        /// Another one, or the same.
        other: Database,
    },
    /// Moves a key with its expiry to another database. Returns 1, or 0 if it is absent here or
    /// present there. For the same database, [`Failure::SameKey`].
    Move {
        /// The key.
        key: &'a Slice,
        /// The other database.
        to: Database,
    },
    /// [`Write::Copy`] to another database.
    CopyTo {
        /// The key.
        key: &'a Slice,
        /// The destination.
        to: &'a Slice,
        /// Its database.
        database: Database,
        /// Whether to replace the destination if it exists.
        replace: bool,
    },
}

/// The properties of a command.
struct WriteProperties<'w, 'a> {
    /// Feature level that all members must support before the command may be proposed.
    level: u64,
    /// Keys, values and names, with their limits.
    parts: CommandParts<'w, 'a>,
    /// Size of the command's other texts, in bytes.
    more_bytes: usize,
    /// The key whose old value the reply contains.
    returns: Option<&'a Slice>,
    copies: CopiedBytes<'a>,
}

/// The bytes that a command copies besides its own: those of existing values, and of a value that
/// it stores repeatedly.
pub(crate) enum CopiedBytes<'a> {
    Nothing,
    /// The value of a key.
    Value(&'a Slice),
    /// The value of a key, or the padding up to an offset.
    Padded(&'a Slice, u64),
    Bytes(u64),
}

impl<'a> Write<'a> {
    /// The command's key, if it has exactly one.
    pub(crate) fn only_key(&self) -> Option<&'a [u8]> {
        match self.row().parts {
            CommandParts::Key(key) | CommandParts::Entry(key, _) | CommandParts::FencedEntry(_, key, _) => Some(key),
            _ => None,
        }
    }

    /// One row for each command. All other functions about commands read it.
    fn row(&self) -> WriteProperties<'_, 'a> {
        use CopiedBytes::{Nothing, Padded, Value};
        let old = |get: &bool, key: &&'a Slice| get.then_some(*key);
        let row =
            |level, parts, more_bytes, returns, copies| WriteProperties { level, parts, more_bytes, returns, copies };
        match self {
            Self::Set { key, value, get, .. } => row(1, CommandParts::Entry(key, value), 0, old(get, key), Nothing),
            Self::GetDel { key } => row(1, CommandParts::Key(key), 0, Some(key), Nothing),
            Self::MSet(pairs) => row(1, CommandParts::Entries(pairs), 0, None, Nothing),
            Self::Del(keys) => row(1, CommandParts::Keys(keys), 0, None, Nothing),
            Self::IncrBy { key, .. } => row(1, CommandParts::Key(key), 0, None, Nothing),
            Self::Append { key, value } => row(1, CommandParts::Entry(key, value), 0, None, Value(key)),
            Self::FlushAll => row(1, CommandParts::None, 0, None, Nothing),
            Self::FenceNext { name } | Self::FenceDrop { name } => row(1, CommandParts::Fence(name), 0, None, Nothing),
            Self::FencedSet { name, key, value, get, .. } => {
                row(1, CommandParts::FencedEntry(name, key, value), 0, old(get, key), Nothing)
            }
            Self::SetUntil { key, value, if_equal, get, fence, .. } => {
                let entry = CommandParts::Entry(key, value);
                let parts = fence.map_or(entry, |(name, _)| CommandParts::FencedEntry(name, key, value));
                row(2, parts, if_equal.map_or(0, |value| value.len()), old(get, key), Nothing)
            }
            Self::MSetNx(pairs) => row(2, CommandParts::Entries(pairs), 0, None, Nothing),
            Self::Expire { key, .. } => row(2, CommandParts::Key(key), 0, None, Nothing),
            Self::GetEx { key, .. } => row(2, CommandParts::Key(key), 0, Some(key), Nothing),
            Self::TimeLeft { key } => row(2, CommandParts::Key(key), 0, None, Nothing),
            // An offset beyond the limit fails before anything is copied.
            Self::SetRange { key, offset, value } => {
                row(2, CommandParts::Entry(key, value), 0, None, Padded(key, *offset))
            }
            Self::IncrByFloat { key, by } => row(2, CommandParts::Key(key), by.len(), None, Nothing),
            Self::Rename { key, to } | Self::RenameNx { key, to } => {
                row(2, CommandParts::TwoKeys(key, to), 0, None, Nothing)
            }
            Self::Copy { key, to, .. } => row(2, CommandParts::TwoKeys(key, to), 0, None, Value(key)),
            Self::Hold { keys, value, .. } => {
                let copied = keys.len() as u64 * value.len() as u64;
                row(2, CommandParts::SharedValue(keys, value), 0, None, CopiedBytes::Bytes(copied))
            }
            Self::DelIfEqual { keys, value } => row(2, CommandParts::SharedValue(keys, value), 0, None, Nothing),
            Self::ExpireIfEqual { key, value, .. } => row(2, CommandParts::Key(key), value.len(), None, Nothing),
            Self::Count { key, .. } => row(2, CommandParts::Key(key), 0, None, Nothing),
            Self::SetUsers { text, .. } => row(2, CommandParts::Text(text), 0, None, Nothing),
            Self::IncrByIfPresent { key, .. } => row(2, CommandParts::Key(key), 0, None, Nothing),
            Self::FlushDatabases | Self::SwapDatabases { .. } => row(3, CommandParts::None, 0, None, Nothing),
            Self::Move { key, .. } => row(3, CommandParts::Key(key), 0, None, Nothing),
            Self::CopyTo { key, to, .. } => row(3, CommandParts::TwoKeys(key, to), 0, None, Value(key)),
        }
    }

    /// Encodes the command for the log.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let row = self.row();
        encode(SINGLE_TAG, self, row.parts.bytes() + row.more_bytes)
    }

    /// Decodes a command; `None` if this version does not know it.
    #[must_use]
    pub fn decode(bytes: &'a [u8]) -> Option<Self> {
        decode(SINGLE_TAG, bytes).filter(|write: &Self| write.level() <= SUPPORTED_LEVEL)
    }

    /// Feature level that all members must support before the command may be proposed.
    #[must_use]
    pub fn level(&self) -> FeatureLevel {
        FeatureLevel(self.row().level)
    }

    /// Whether an encoded command, for any database, only removes data or makes it expire.
    #[must_use]
    pub fn frees_space(command: &[u8]) -> bool {
        matches!(
            Write::decode(Database::of(command).1),
            Some(
                Write::Del(_)
                    | Write::DelIfEqual { .. }
                    | Write::GetDel { .. }
                    | Write::FlushAll
                    | Write::FlushDatabases
                    | Write::Expire { .. }
            )
        )
    }

    /// Checks keys, values and names against the limits.
    ///
    /// # Errors
    /// [`Failure::KeyTooLong`], [`Failure::ValueTooLong`] or [`Failure::FenceNameTooLong`], for the
    /// first that exceeds its limit.
    pub fn check(&self) -> Result<(), Failure> {
        self.row().parts.check()
    }

    /// The key whose old value the reply contains.
    #[must_use]
    pub fn returned_key(&self) -> Option<&'a Slice> {
        self.row().returns
    }

    pub(crate) fn copied(&self) -> CopiedBytes<'a> {
        self.row().copies
    }
}

/// Expiry of a key. Times are in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Expiry {
    /// The key does not expire.
    Never,
    /// The expiry stays as it is.
    Keep,
    /// Time to live, from the log's time on. For a moment after a cluster was bootstrapped the log
    /// has no time yet, and this gives [`Failure::NoClock`].
    In(i64),
    /// Unix time.
    At(i64),
}

/// Required current owner of the keys that [`Write::Hold`] sets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Holder {
    /// No owner: the keys are absent.
    Nobody,
    /// The same owner: the keys have the same value already.
    Same,
    /// Either of these.
    NobodyElse,
}

/// When the time window of [`Write::Count`] starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Begins {
    /// With the first request: when the key is absent or has no expiry.
    Once,
    /// As [`Self::Once`], but a number without an expiry is reset to 0 first.
    Anew,
    /// With each request.
    EachTime,
}

/// Condition for [`Write::Set`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    /// None.
    Always,
    /// The key must be absent.
    IfAbsent,
    /// The key must exist.
    IfPresent,
}
