//! Expiration of keys, by the log's time.
//!
//! An expired key is absent at once for all commands and queries. Its memory is released
//! incrementally as the log's time advances, in the same order and at the same log entries on all
//! nodes. So a million keys that expire together don't stall a node.

use amaters_cluster_core::snapshot::FEWEST_SKIPPED;
use amaters_cluster_core::{LogIndex, Timestamp};

use super::changes::{ChangeHistory, Event};
use super::codec::{Expiry, Failure, Reply};
use super::{KeyValue, Slice, value_reply};

/// Expired keys removed per millisecond of log time. This takes about a tenth of a node's time.
const REMOVED_PER_MS: u64 = 100;
/// After a pause, expired keys are removed for at most this many milliseconds of log time at once,
/// which takes one or two milliseconds.
const MAX_MS_AT_ONCE: u64 = 5;
/// Expired keys removed for each key that gets an expiry, so that they can't accumulate.
const REMOVED_PER_NEW_EXPIRY: u64 = 2;

impl KeyValue {
    /// Advances the log's time to that of this entry.
    pub(super) fn advance_time(&mut self, index: LogIndex, now: Timestamp) {
        if index.0.saturating_sub(self.applied.0) >= FEWEST_SKIPPED {
            // The state was restored from a backup, and this is the new cluster's first entry:
            // changes between the two are unknown.
            self.changes = ChangeHistory::from(index.previous());
        }
        self.applied = index;
        if now > self.now {
            let passed = now.0 - self.now.0;
            self.now = now;
            self.remove_expired(passed.min(MAX_MS_AT_ONCE) * REMOVED_PER_MS);
        }
    }

    /// Removes up to `most` expired keys.
    pub(super) fn remove_expired(&mut self, most: u64) {
        for _ in 0..most {
            let Some((database, key)) = self.databases.pop_expired(self.now) else { break };
            self.changes.add(database, self.applied, Event::Expired, &key, None, Timestamp::NONE);
        }
    }

    /// Removes expired keys when another key gets an expiry.
    pub(super) fn remove_some_expired(&mut self) {
        self.remove_expired(REMOVED_PER_NEW_EXPIRY);
    }

    /// When the state machine has to run again to remove expired keys; `None` if no key has an
    /// expiry.
    pub(super) fn next_wakeup(&self) -> Option<Timestamp> {
        let (first, _) = self.databases.first_expiry()?;
        Some(if first <= self.now { Timestamp(self.now.0 + MAX_MS_AT_ONCE) } else { first })
    }

    /// Removes a key if it has expired, before it is set again.
    pub(super) fn remove_if_expired(&mut self, key: &[u8]) {
        let table = self.databases.selected_mut();
        if table.get(key).is_some_and(|entry| entry.is_expired(self.now)) {
            table.remove(key);
            self.add_change(Event::Expired, key, None, Timestamp::NONE);
        }
    }

    /// The resulting expiry of a key; `None` if it is in the past.
    pub(super) fn resolve_expiry(&self, key: &[u8], expiry: Expiry) -> Result<Option<Timestamp>, Failure> {
        let at = match expiry {
            Expiry::Never => return Ok(Some(Timestamp::NONE)),
            Expiry::Keep => return Ok(Some(self.live(key).map_or(Timestamp::NONE, |entry| entry.expires))),
            Expiry::In(_) if self.now.is_none() => return Err(Failure::NoClock),
            Expiry::In(ms) => ms.checked_add_unsigned(self.now.0),
            Expiry::At(ms) => Some(ms),
        };
        let at = Timestamp(at.ok_or(Failure::InvalidExpiry)?.max(0).unsigned_abs());
        Ok(Some(at).filter(|at| !at.is_none() && *at > self.now))
    }

    /// Like [`Self::resolve_expiry`], for commands that reject times that are not positive.
    pub(super) fn resolve_positive_expiry(&self, key: &[u8], expiry: Expiry) -> Result<Option<Timestamp>, Failure> {
        match expiry {
            Expiry::In(ms) | Expiry::At(ms) if ms <= 0 => Err(Failure::InvalidExpiry),
            _ => self.resolve_expiry(key, expiry),
        }
    }

    /// Changes the expiry of an existing key.
    pub(super) fn set_expiry(&mut self, key: &[u8], until: Option<Timestamp>) {
        match until {
            Some(expires) => {
                self.databases.selected_mut().set_expiry(key, self.applied, expires);
                let event = if expires.is_none() { Event::Persist } else { Event::Expire };
                self.add_change(event, key, None, expires);
            }
            None => drop(self.remove(Event::Del, key)),
        }
    }

    /// `EXPIRE` and similar commands. `applies` compares the current expiry with the new one; none
    /// counts as the latest.
    pub(super) fn expire(
        &mut self,
        key: &[u8],
        expiry: Expiry,
        applies: impl Fn(Option<Timestamp>, Timestamp) -> bool,
    ) -> Result<bool, Failure> {
        let until = self.resolve_expiry(key, expiry)?;
        let Some(entry) = self.live(key) else { return Ok(false) };
        let present = Some(entry.expires).filter(|at| !at.is_none());
        let applies = if until == Some(Timestamp::NONE) {
            present.is_some()
        } else {
            applies(present, until.unwrap_or_default())
        };
        if applies {
            self.set_expiry(key, until);
        }
        Ok(applies)
    }

    /// `GETEX`.
    pub(super) fn get_and_expire(&mut self, key: &Slice, expiry: Expiry) -> bytes::Bytes {
        let Some(entry) = self.live(key) else { return Reply::Value(None).encode() };
        let (reply, present) = (value_reply(Some(entry.value)).encode(), entry.expires);
        match self.resolve_positive_expiry(key, expiry) {
            Ok(until) if until == Some(present) => reply,
            Ok(until) => {
                self.set_expiry(key, until);
                reply
            }
            Err(failure) => Reply::Failed(failure).encode(),
        }
    }

    /// Time to live in milliseconds: -1 without an expiry, -2 for an absent key.
    pub(super) fn time_left(&self, key: &[u8]) -> i64 {
        match self.view().expire_time(key) {
            at if at < 0 => at,
            at => at.saturating_sub_unsigned(self.now.0),
        }
    }
}
