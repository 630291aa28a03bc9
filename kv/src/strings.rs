//! Operations on single values.

use amaters_cluster_core::Timestamp;
use bytes::Bytes;

use super::changes::Event;
use super::codec::{Condition, Failure, Reply};
use super::decimal::Decimal;
use super::entry::StoredEntry;
use super::value::NewValue;
use super::{KeyValue, MAX_VALUE_BYTES, Slice, conversions, count, parse_i64, value_reply};

/// Options of [`KeyValue::set`].
pub(super) struct SetOptions<'a> {
    pub(super) condition: Condition,
    pub(super) if_equal: Option<&'a Slice>,
    pub(super) get: bool,
    /// New expiry; `None` if it is in the past, which removes the key.
    pub(super) until: Option<Timestamp>,
}

impl KeyValue {
    pub(super) fn set(&mut self, key: &Slice, value: &Slice, terms: &SetOptions<'_>) -> Bytes {
        let SetOptions { condition, if_equal, get, until } = *terms;
        let wanted = get || condition != Condition::Always || if_equal.is_some();
        let old = if wanted { self.value(key) } else { None };
        let allowed = match condition {
            Condition::Always => true,
            Condition::IfAbsent => old.is_none(),
            Condition::IfPresent => old.is_some(),
        } && if_equal.is_none_or(|value| old == Some(&value[..]));
        let reply = match (get, allowed) {
            (true, _) => value_reply(old).encode(),
            (false, true) => Reply::Done.encode(),
            (false, false) => Reply::Value(None).encode(),
        };
        if allowed {
            self.put_until(Event::Set, key, value, until);
        }
        reply
    }

    /// Sets a key, or removes it if its expiry is in the past.
    pub(super) fn put_until(&mut self, event: Event, key: &[u8], value: &[u8], until: Option<Timestamp>) {
        match until {
            Some(expires) => self.put(event, key, value, expires),
            None => drop(self.remove(Event::Del, key)),
        }
    }

    /// Sets a key to a value from the current command.
    pub(super) fn put(&mut self, event: Event, key: &[u8], value: &[u8], expires: Timestamp) {
        self.put_value(event, key, NewValue::of(value), expires);
    }

    pub(super) fn put_value(&mut self, event: Event, key: &[u8], value: NewValue<'_>, expires: Timestamp) {
        let has_expired_keys = self.view().has_expired_keys();
        if has_expired_keys {
            self.remove_if_expired(key);
        }
        self.add_change(event, key, Some(&value), expires);
        if self.databases.selected_mut().put(key, value, self.applied, expires) {
            self.recent_keys.add(self.applied, self.databases.selected(), key);
        }
        if has_expired_keys && !expires.is_none() {
            self.remove_some_expired();
        }
    }

    /// Sets a key and keeps its expiry.
    fn change(&mut self, event: Event, key: &[u8], value: NewValue<'_>) {
        let expires = self.live(key).map_or(Timestamp::NONE, |entry| entry.expires);
        self.put_value(event, key, value, expires);
    }

    pub(super) fn remove(&mut self, event: Event, key: &[u8]) -> Option<StoredEntry> {
        if self.view().has_expired_keys() {
            self.remove_if_expired(key);
        }
        let old = self.databases.selected_mut().remove(key)?;
        self.add_change(event, key, None, Timestamp::NONE);
        Some(old)
    }

    /// The value as an integer; 0 for an absent key.
    pub(super) fn number(&self, key: &[u8]) -> Result<i64, Failure> {
        self.value(key).map_or(Some(0), parse_i64).ok_or(Failure::NotAnInteger)
    }

    pub(super) fn increment(&mut self, key: &Slice, by: i64) -> Result<i64, Failure> {
        let sum = self.number(key)?.checked_add(by).ok_or(Failure::Overflow)?;
        self.change(Event::IncrBy, key, NewValue::of(sum.to_string().as_bytes()));
        Ok(sum)
    }

    pub(super) fn increment_by_float(&mut self, key: &Slice, by: &Slice) -> Result<String, Failure> {
        let old = self.value(key).map_or(Ok(Decimal::ZERO), Decimal::parse)?;
        let sum = old.plus(Decimal::parse(by)?)?.to_string();
        self.change(Event::IncrByFloat, key, NewValue::of(sum.as_bytes()));
        Ok(sum)
    }

    pub(super) fn append(&mut self, key: &Slice, value: &Slice) -> Reply<'static> {
        let old = self.value(key).unwrap_or_default();
        let length = old.len() + value.len();
        if length > MAX_VALUE_BYTES {
            return Reply::Failed(Failure::ValueTooLong { bytes: length as u64 });
        }
        let new = [old, value].concat();
        self.change(Event::Append, key, NewValue::of(new));
        count(length)
    }

    pub(super) fn set_range(&mut self, key: &Slice, offset: u64, part: &Slice) -> Reply<'static> {
        let old = self.value(key).unwrap_or_default();
        if part.is_empty() {
            return count(old.len());
        }
        let end = offset.saturating_add(part.len() as u64);
        if end > MAX_VALUE_BYTES as u64 {
            return Reply::Failed(Failure::ValueTooLong { bytes: end });
        }
        let start = conversions::clamp_to_usize(offset, MAX_VALUE_BYTES);
        let length = old.len().max(start + part.len());
        let mut new = Vec::with_capacity(length); // avoids copies while it grows
        new.extend_from_slice(old);
        new.resize(length, 0);
        new[start..start + part.len()].copy_from_slice(part);
        self.change(Event::SetRange, key, NewValue::of(new));
        count(length)
    }
}
