//! The key-value state machine: an ordered map with the semantics of Redis' string commands.
//!
//! [`KeyValue`] applies the log's commands and answers queries. Commands, queries and results are
//! [`Write`], [`Query`] and [`Reply`], which encode to the log's opaque bytes. A [`Transaction`]
//! combines several commands.
//!
//! All nodes apply the same commands in the same order and must reach the same state. So nothing
//! here depends on time, randomness, settings or the program's version, except for what the bytes
//! say: limits are constants, and an unknown command changes nothing and returns
//! [`Failure::NotUnderstood`].
//!
//! Snapshots are written in chunks while the map goes on changing, from a copy-on-write view.
//!
//! For experiments, commands and queries can also be text: `SET key value`, `GET key` and a few
//! more.
//!

// Nodes of a cluster run natively and as 32-bit components, and must compute the same results.
// These lints, and `clippy.toml` in this folder, reject what could differ.
#![cfg_attr(
    not(test),
    deny(
        clippy::cast_possible_truncation,
        clippy::cast_possible_wrap,
        clippy::cast_precision_loss,
        clippy::cast_sign_loss,
        clippy::disallowed_methods,
        clippy::disallowed_types,
        clippy::float_arithmetic,
        clippy::iter_over_hash_type
    )
)]
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "a test has one platform"))]
#![doc = include_str!("format.md")]

mod change_texts;
mod changes;
mod checked_transaction;
mod codec;
#[cfg(feature = "component")]
#[allow(unsafe_code, reason = "wit-bindgen's glue to the host is unsafe by nature")]
pub mod component;
mod conversions;
mod cow_view;
mod databases;
mod decimal;
mod digest;
mod entry;
mod execute;
mod expiries;
mod fences;
mod glob;
mod keys;
mod locks;
mod number;
mod recent_keys;
mod sharded_map;
mod snapshot;
mod sorted_keys;
mod strings;
mod table;
#[cfg(test)]
mod tests;
mod text_commands;
mod time;
mod transaction;
mod users;
mod value;
mod view;

use std::sync::Arc;

use amaters_cluster_core::{
    ApplyResult, Committed, EntryId, LogIndex, RestoreError, SnapshotData, StateDigest, StateMachine, Timestamp,
};
use bytes::Bytes;

use changes::{ChangeHistory, KeyFilter};
use codec::{CHECKED_TRANSACTION_TAG, MIXED_TRANSACTION_TAG, TRANSACTION_TAG};
use databases::Databases;
use digest::{Digest, PartHash};
use fences::Fences;
use recent_keys::RecentKeys;
use snapshot::{RestoreProgress, RestoredMetadata, SnapshotCursor};

pub use changes::{Change, Event, MAX_CHANGES, MAX_CHANGES_BYTES};
pub use checked_transaction::{CheckedTransaction, Conflict, Expected};
pub use codec::{Begins, Condition, Expiry, Failure, Holder, Query, Reply, Write};
pub use databases::{Database, DatabaseSet};
pub use glob::{Pattern as GlobPattern, matches as glob_matches};
pub use number::parse_i64;
/// Bytes that are borrowed from a command.
pub use serde_bytes::Bytes as Slice;
pub use snapshot::SnapshotDigest;
pub use transaction::{MixedTransaction, Outcome, Step, Transaction, Watched};

use entry::Entry;
use users::StoredUsers;
use value::{LONG_BYTES, NewValue};
use view::DatabaseView;

/// The longest key, in bytes.
pub const MAX_KEY_BYTES: usize = 64 << 10;
/// The longest value, in bytes.
pub const MAX_VALUE_BYTES: usize = 1 << 20;
/// The longest pattern of a scan, in bytes.
pub const MAX_PATTERN_BYTES: usize = 1 << 10;
/// Maximum size of the values in one reply to [`Query::MGet`], in bytes.
pub const MAX_ANSWER_BYTES: usize = 16 << 20;
/// Maximum size of existing values that one [`Transaction`] copies, as `APPEND` and `COPY` do, in
/// bytes. It takes a millisecond or two, during which a node does nothing else.
pub const MAX_COPIED_BYTES: usize = 4 << 20;
/// The longest name of a fence, in bytes.
pub const MAX_FENCE_NAME_BYTES: usize = 256;
/// Maximum number of fences, which take about 20 MiB with names and tokens. [`Write::FenceDrop`]
/// removes one.
pub const MAX_FENCES: usize = 64 << 10;
/// Maximum number of keys that one [`Query::Scan`] examines.
pub const MAX_SCAN_COUNT: u32 = 1 << 10;
/// A scan ends early after this many bytes of keys, so that long keys don't stall the node.
const MAX_SCAN_BYTES: usize = 256 << 10;
/// Maximum number of keys that one [`Query::Keys`] examines.
pub const MAX_KEYS_COUNT: usize = 100_000;
/// Maximum size of the keys that one [`Query::Keys`] examines, in bytes.
const MAX_KEYS_BYTES: usize = 4 << 20;

/// An ordered map from keys to values, in databases 0 to 15.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyValue {
    databases: Databases,
    fences: Fences,
    recent_keys: RecentKeys,
    /// Last applied log entry.
    applied: LogIndex,
    /// Log time of the last applied entry. Keys expire by it.
    now: Timestamp,
    changes: ChangeHistory,
    users: StoredUsers,
    /// Progress of the snapshot being written.
    snapshot_cursor: Option<SnapshotCursor>,
    /// Progress of the snapshot being restored.
    restore_progress: Option<RestoreProgress>,
}

impl StateMachine for KeyValue {
    fn name() -> &'static str {
        "ukehi-kv"
    }

    fn apply(&mut self, commands: &[Committed]) -> Vec<ApplyResult> {
        self.prefetch(commands);
        let execute = |it: &Committed| {
            self.advance_time(it.index, it.timestamp);
            self.write(EntryId { term: it.term, index: it.index }, &it.command)
        };
        commands.iter().map(execute).collect()
    }

    fn time_passed(&mut self, index: LogIndex, now: Timestamp) {
        self.advance_time(index, now);
    }

    fn wake_at(&self) -> Option<Timestamp> {
        self.next_wakeup()
    }

    fn query(&self, query: &[u8]) -> ApplyResult {
        let (database, query) = Database::of(query);
        let answer = |query: Option<Query<'_>>| {
            query.map_or(Reply::Failed(Failure::NotUnderstood).encode(), |query| self.answer(database, &query).encode())
        };
        match query.first() {
            Some(&TRANSACTION_TAG) => self.query_transaction(database, query),
            Some(&MIXED_TRANSACTION_TAG) => self.query_mixed_transaction(query),
            Some(&CHECKED_TRANSACTION_TAG) => self.query_checked_transaction(query),
            _ if text_commands::is_text(query) => text_commands::in_words(&answer(text_commands::query(query))),
            _ => answer(Query::decode(query)),
        }
    }

    /// `max_bytes` applies only to a single encoded [`Query`]. Queries in text form and
    /// transactions are always answered.
    fn query_within(&self, query: &[u8], max_bytes: usize) -> Result<ApplyResult, usize> {
        let (database, plain) = Database::of(query);
        match Query::decode(plain).map(|query| self.answer(database, &query)) {
            Some(reply) if reply.max_bytes() > max_bytes => Err(reply.max_bytes()),
            Some(reply) => Ok(reply.encode()),
            None => Ok(self.query(query)),
        }
    }

    /// Covers everything in a snapshot except the last index: nodes compare states at the same
    /// index.
    fn digest(&self) -> Option<StateDigest> {
        let mut rest = Digest::default();
        rest.add(PartHash::forgotten_keys(self.recent_keys.forgotten()));
        if self.databases.first_expiry().is_some() {
            rest.add(PartHash::time(self.now));
        }
        if self.users.changed > LogIndex::NONE {
            rest.add(PartHash::users(self.users.changed, &self.users.text));
        }
        Some(rest.and(self.databases.digest()).and(self.fences.digest()).and(self.recent_keys.digest()).into())
    }

    fn captured_digest(&self) -> Option<StateDigest> {
        self.snapshot_cursor.as_ref().map(|giving| giving.digest().into())
    }

    fn capture(&mut self) {
        self.databases.capture();
        self.fences.capture();
        self.snapshot_cursor = Some(SnapshotCursor::of(self));
    }

    fn next_piece(&mut self, max_bytes: usize) -> SnapshotData {
        // Without a capture the result is empty, and lacks the end marker of a complete state.
        let Some(snapshot_cursor) = &mut self.snapshot_cursor else {
            return SnapshotData { bytes: Vec::new(), last: true };
        };
        snapshot_cursor.next(&mut self.databases, &mut self.fences, max_bytes)
    }

    fn release(&mut self) {
        self.databases.release();
        self.fences.release();
        self.snapshot_cursor = None;
    }

    fn clear(&mut self) {
        self.release();
        self.databases.clear();
        self.databases.swapped = LogIndex::NONE;
        self.fences = Fences::default();
        self.restore_progress = Some(RestoreProgress::default());
    }

    fn restore(&mut self, piece: &[u8]) -> Result<(), RestoreError> {
        let restore_progress = self
            .restore_progress
            .as_mut()
            .ok_or_else(|| RestoreError::new("a chunk came before the restore was started"))?;
        restore_progress.next(piece, &mut self.databases, &mut self.fences)
    }

    fn restored(&mut self) -> Result<(), RestoreError> {
        let RestoredMetadata { applied, now, recent_keys, users } =
            self.restore_progress.take().unwrap_or_default().finish()?;
        (self.applied, self.now, self.recent_keys, self.changes) =
            (applied, now, recent_keys, ChangeHistory::from(applied));
        self.users.replace(users.0, users.1);
        Ok(())
    }
}

impl KeyValue {
    /// An empty map.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Calls `listener` with each new text of [`Write::SetUsers`] and the log entry that wrote it.
    /// The listener must not block, since the state machine waits for it. It sees old texts again
    /// when the log is replayed.
    #[must_use]
    pub fn on_users(self, listener: impl Fn(LogIndex, &Bytes) + Send + Sync + 'static) -> Self {
        Self { users: self.users.with_listener(Arc::new(listener)), ..self }
    }

    /// Applies one encoded [`Write`] or [`Transaction`], and returns its encoded [`Reply`] or
    /// [`Outcome`]. `entry` is its log entry. The log's time does not advance, so no key expires.
    pub fn write(&mut self, entry: EntryId, command: &[u8]) -> Bytes {
        self.applied = entry.index;
        let (database, command) = Database::of(command);
        self.databases.select(database);
        match command.first() {
            Some(&TRANSACTION_TAG) => return self.transact(entry, command),
            Some(&MIXED_TRANSACTION_TAG) => return self.transact_mixed(entry, command),
            Some(&CHECKED_TRANSACTION_TAG) => return self.transact_checked(entry, command),
            _ => {}
        }
        let is_text = text_commands::is_text(command);
        let write = if is_text { text_commands::command(command) } else { Write::decode(command) };
        let write = write.ok_or(Failure::NotUnderstood).and_then(|write| write.check().map(|()| write));
        let reply = write.map_or_else(|failure| Reply::Failed(failure).encode(), |write| self.execute(entry, write));
        if is_text { text_commands::in_words(&reply) } else { reply }
    }

    /// Loads the entries that commands are going to change into the processor's cache. It waits for
    /// many of them at once, where the commands would wait for one after the other.
    fn prefetch(&self, commands: &[Committed]) {
        let [first, _, ..] = commands else { return };
        let (database, _) = Database::of(&first.command);
        let short = commands.iter().filter(|it| it.command.len() < LONG_BYTES);
        let keys = short.map(|it| Database::of(&it.command)).filter(|(other, _)| *other == database);
        self.databases.get(database).prefetch(keys.filter_map(|(_, command)| Write::decode(command)?.only_key()));
    }

    /// Records a change in the selected database.
    fn add_change(&mut self, event: Event, key: &[u8], value: Option<&NewValue<'_>>, expires: Timestamp) {
        self.changes.add(self.databases.selected(), self.applied, event, key, value, expires);
    }

    fn view_of(&self, database: Database) -> DatabaseView<'_> {
        DatabaseView { table: self.databases.get(database), now: self.now }
    }

    /// The selected database.
    fn view(&self) -> DatabaseView<'_> {
        self.view_of(self.databases.selected())
    }

    /// The entry of a key that has not expired.
    fn live(&self, key: &[u8]) -> Option<Entry<'_>> {
        self.view().live(key)
    }

    /// The value of a key that has not expired.
    fn value(&self, key: &[u8]) -> Option<&[u8]> {
        self.view().value(key)
    }

    fn answer(&self, database: Database, query: &Query<'_>) -> Reply<'_> {
        let view = self.view_of(database);
        match query {
            Query::Get { key } => value_reply(view.value(key)),
            Query::MGet(keys) => view.get_many(keys),
            Query::Exists(keys) => count(keys.iter().filter(|key| view.live(key).is_some()).count()),
            Query::StrLen { key } => count(view.value(key).map_or(0, <[u8]>::len)),
            Query::Type { key } => Reply::Type { exists: view.live(key).is_some() },
            Query::DbSize => count(view.len()),
            Query::Scan { after, count, pattern, kind } => view.scan(*after, *count, *pattern, *kind),
            Query::Watch(keys) => {
                let existed = keys.iter().map(|key| view.live(key).is_some()).collect();
                Reply::Watched { as_of: self.applied, existed }
            }
            Query::FenceCheck { name, token } => count(usize::from(self.fences.admits(name, *token).is_ok())),
            Query::ExpireTime { key } => Reply::Integer(view.expire_time(key)),
            Query::GetRange { key, start, end } => value_reply(Some(view.range(key, *start, *end))),
            Query::Keys { pattern } => view.keys(pattern),
            Query::RandomKey { random } => value_reply(view.random_key(*random)),
            Query::Expiring => count(view.expiring()),
            Query::Users => Reply::Users { changed: self.users.changed, text: Slice::new(&self.users.text) },
            Query::Changes { after, keys, prefixes, max_bytes } => {
                let filter = KeyFilter::new(database.into(), keys, prefixes);
                let changes = self.changes.after(*after, self.applied, &filter, *max_bytes);
                changes.map_or_else(Reply::Failed, |(as_of, changes)| Reply::Changes {
                    as_of,
                    changes: changes.into_iter().map(|(_, change)| change).collect(),
                })
            }
            Query::ChangesIn { after, databases, keys, prefixes, max_bytes } => {
                let filter = KeyFilter::new(*databases, keys, prefixes);
                let changes = self.changes.after(*after, self.applied, &filter, *max_bytes);
                changes.map_or_else(Reply::Failed, |(as_of, changes)| Reply::ChangesIn { as_of, changes })
            }
        }
    }
}

fn value_reply(value: Option<&[u8]>) -> Reply<'_> {
    Reply::Value(value.map(Slice::new))
}

/// A boolean as 1 or 0.
fn whether(done: Result<bool, Failure>) -> Reply<'static> {
    done.map_or_else(Reply::Failed, |done| Reply::Integer(done.into()))
}

fn count(number: usize) -> Reply<'static> {
    Reply::Integer(conversions::to_i64(number))
}
