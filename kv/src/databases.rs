//! The databases 0 to 15, as in Redis.
//!
//! Together they are one ordered map: by database first, then by key. Each database has its own
//! table, and a command works on the selected one. A state that has only database 0 has no other
//! table, and the same snapshot and digest as in versions with a single database.

use std::sync::LazyLock;

use amaters_cluster_core::{FeatureLevel, LogIndex, SUPPORTED_LEVEL, Timestamp};
use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use super::digest::{Digest, PartHash};
use super::entry::Entry;
use super::table::{Key, Table};

/// First byte of a command or query of a database other than 0. The number of the database follows,
/// then the command or query with its own first byte.
const DATABASE_TAG: u8 = 3;

/// Number of databases.
const COUNT: u8 = 16;

/// A database, from 0 to 15, or the [reserved](Self::RESERVED) one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Database(u8);

impl Database {
    /// Database 0, which all versions have.
    pub const ZERO: Self = Self(0);

    /// A database for the server's own state, such as apps. Clients have no number for it, its
    /// changes are not recorded, and [`Write::FlushDatabases`](crate::Write::FlushDatabases) keeps
    /// its keys.
    pub const RESERVED: Self = Self(COUNT);

    /// Feature level that all members must support before another database than 0 is used.
    pub const LEVEL: FeatureLevel = FeatureLevel(3);

    /// The database with this number; `None` if there are fewer.
    #[must_use]
    pub fn new(number: u64) -> Option<Self> {
        let [low, ..] = number.to_le_bytes();
        (number < COUNT.into()).then_some(Self(low))
    }

    /// All databases but the reserved one.
    pub fn all() -> impl DoubleEndedIterator<Item = Self> {
        (0..COUNT).map(Self)
    }

    fn all_and_reserved() -> impl Iterator<Item = Self> {
        (0..=COUNT).map(Self)
    }

    /// The database's number, from 0 to 15; 16 for the reserved one.
    #[must_use]
    pub fn number(self) -> u8 {
        self.0
    }

    /// Addresses an encoded command or query to this database. For database 0, it stays as it is.
    #[must_use]
    pub fn address(self, command: Bytes) -> Bytes {
        if self == Self::ZERO { command } else { [&[DATABASE_TAG, self.0], &command[..]].concat().into() }
    }

    /// The database that a command or query is addressed to, and the command or query itself. Bytes
    /// with an invalid address are returned unchanged, and can't be decoded.
    pub(crate) fn of(command: &[u8]) -> (Self, &[u8]) {
        match command {
            [DATABASE_TAG, number @ 1..=COUNT, rest @ ..] if SUPPORTED_LEVEL >= Self::LEVEL => (Self(*number), rest),
            _ => (Self::ZERO, command),
        }
    }
}

impl Serialize for Database {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u32(self.0.into())
    }
}

impl<'de> Deserialize<'de> for Database {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let number = u32::deserialize(deserializer)?;
        let reserved = (number == u32::from(COUNT)).then_some(Self::RESERVED);
        Self::new(number.into()).or(reserved).ok_or_else(|| de::Error::custom("there is no such database"))
    }
}

/// A set of databases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseSet(u32);

impl DatabaseSet {
    /// All databases.
    pub const ALL: Self = Self((1 << COUNT) - 1);

    /// Whether it contains a database.
    #[must_use]
    pub fn contains(self, database: Database) -> bool {
        self.0 & Self::from(database).0 != 0
    }

    /// The databases that are in at least one of the sets.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl From<Database> for DatabaseSet {
    fn from(database: Database) -> Self {
        Self(1 << database.0)
    }
}

/// All databases, of which one is selected.
#[derive(Clone, Debug, Default)]
pub(super) struct Databases {
    zero: Table,
    /// Databases 1 to the highest that was ever used.
    others: Vec<Table>,
    selected: Database,
    /// Log entry that last exchanged two databases. It counts as a change of all keys that were
    /// watched before.
    pub(super) swapped: LogIndex,
}

impl Databases {
    /// Selects the database of the current command.
    pub(super) fn select(&mut self, database: Database) {
        self.selected = database;
    }

    pub(super) fn selected(&self) -> Database {
        self.selected
    }

    pub(super) fn get(&self, database: Database) -> &Table {
        static EMPTY: LazyLock<Table> = LazyLock::new(Table::default);
        match usize::from(database.0).checked_sub(1) {
            None => &self.zero,
            Some(place) => self.others.get(place).unwrap_or_else(|| &EMPTY),
        }
    }

    pub(super) fn get_mut(&mut self, database: Database) -> &mut Table {
        let count = usize::from(database.0);
        if self.others.len() < count {
            self.others.resize_with(count, Table::default);
        }
        match count.checked_sub(1) {
            None => &mut self.zero,
            Some(place) => &mut self.others[place],
        }
    }

    pub(super) fn selected_mut(&mut self) -> &mut Table {
        self.get_mut(self.selected)
    }

    fn tables(&self) -> impl Iterator<Item = (Database, &Table)> {
        Database::all_and_reserved().zip([&self.zero].into_iter().chain(&self.others))
    }

    fn tables_mut(&mut self) -> impl Iterator<Item = (Database, &mut Table)> {
        Database::all_and_reserved().zip([&mut self.zero].into_iter().chain(&mut self.others))
    }

    /// Database 0, and others that have keys.
    pub(super) fn in_use(&self) -> Vec<Database> {
        let in_use = self.tables().filter(|(database, table)| *database == Database::ZERO || !table.is_empty());
        in_use.map(|(database, _)| database).collect()
    }

    /// Exchanges two databases, by log entry `index`.
    pub(super) fn swap(&mut self, one: Database, other: Database, index: LogIndex) {
        let first = std::mem::take(self.get_mut(one));
        let second = std::mem::replace(self.get_mut(other), first);
        *self.get_mut(one) = second;
        self.swapped = index;
    }

    /// Removes all keys of all databases. A captured state stays.
    pub(super) fn clear(&mut self) {
        self.tables_mut().for_each(|(_, table)| table.clear());
    }

    /// The earliest expiry, with its database.
    pub(super) fn first_expiry(&self) -> Option<(Timestamp, Database)> {
        let first = |(database, table): (Database, &Table)| Some((table.expiries().first()?.0, database));
        self.tables().filter_map(first).min()
    }

    /// Removes the key with the earliest expiry, if it has expired.
    pub(super) fn pop_expired(&mut self, now: Timestamp) -> Option<(Database, Key)> {
        let (_, database) = self.first_expiry()?;
        self.get_mut(database).pop_expired(now).map(|key| (database, key))
    }

    pub(super) fn digest(&self) -> Digest {
        let mut digest = Digest::default();
        for (database, table) in self.tables().filter(|(_, table)| !table.is_empty()) {
            digest.add_database(database, table.digest());
        }
        if !self.swapped.is_none() {
            digest.add(PartHash::swapped(self.swapped));
        }
        digest
    }

    /// Captures the current state, until [`Databases::release`].
    pub(super) fn capture(&mut self) {
        self.release();
        for database in self.in_use() {
            self.get_mut(database).capture(database);
        }
    }

    /// Discards the captured state.
    pub(super) fn release(&mut self) {
        self.tables_mut().for_each(|(_, table)| table.release());
    }

    /// Visits the next captured entries of a database, as [`Table::walk_captured`] does.
    pub(super) fn walk_captured(
        &mut self,
        database: Database,
        room: usize,
        give: impl FnMut(&[u8], Entry<'_>) -> usize,
    ) -> bool {
        // The database may have been exchanged since the capture, and have another number now.
        let captured = self.tables_mut().find(|(_, table)| table.captured_as() == Some(database));
        captured.is_none_or(|(_, table)| table.walk_captured(room, give))
    }

    /// The next database after this one in the captured state.
    pub(super) fn next_captured(&self, after: Database) -> Option<Database> {
        self.tables().filter_map(|(_, table)| table.captured_as()).filter(|database| *database > after).min()
    }
}

/// Ignores which database is selected, and databases without keys.
impl PartialEq for Databases {
    fn eq(&self, other: &Self) -> bool {
        self.swapped == other.swapped
            && Database::all_and_reserved().all(|database| self.get(database) == other.get(database))
    }
}

impl Eq for Databases {}
