//! Operations on key names: renames, copies and moves.

use super::changes::Event;
use super::codec::Failure;
use super::databases::Database;
use super::value::NewValue;
use super::{KeyValue, Slice};

impl KeyValue {
    pub(super) fn rename(&mut self, key: &Slice, to: &Slice, only_free: bool) -> Result<bool, Failure> {
        if self.live(key).is_none() {
            return Err(Failure::NoSuchKey);
        }
        if only_free && self.live(to).is_some() {
            return Ok(false);
        }
        if key != to
            && let Some(stored) = self.remove(Event::RenameFrom, key)
        {
            let expires = stored.entry().expires;
            self.put_value(Event::RenameTo, to, stored.into_value(), expires);
        }
        Ok(true)
    }

    /// Copies a value to a key of any database.
    pub(super) fn copy(&mut self, key: &Slice, to: &Slice, database: Database, replace: bool) -> Result<bool, Failure> {
        let selected = self.databases.selected();
        if key == to && database == selected {
            return Err(Failure::SameKey);
        }
        let Some(entry) = self.live(key) else { return Ok(false) };
        if !replace && self.view_of(database).live(to).is_some() {
            return Ok(false);
        }
        // The copy does not share memory with the original. Otherwise, a node that restored a
        // snapshot would need more memory than this one.
        let (value, expires) = (NewValue::of(entry.value.to_vec()), entry.expires);
        self.databases.select(database);
        self.put_value(Event::CopyTo, to, value, expires);
        self.databases.select(selected);
        Ok(true)
    }

    /// Moves a key to another database.
    pub(super) fn move_to(&mut self, key: &Slice, database: Database) -> Result<bool, Failure> {
        let selected = self.databases.selected();
        if database == selected {
            return Err(Failure::SameKey);
        }
        if self.live(key).is_none() || self.view_of(database).live(key).is_some() {
            return Ok(false);
        }
        let moved = self.remove(Event::MoveFrom, key);
        if let Some(stored) = moved {
            let expires = stored.entry().expires;
            self.databases.select(database);
            self.put_value(Event::MoveTo, key, stored.into_value(), expires);
            self.databases.select(selected);
        }
        Ok(true)
    }
}
