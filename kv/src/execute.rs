//! Executes the commands that change the map.

use amaters_cluster_core::{EntryId, LogIndex, Timestamp};
use bytes::Bytes;

use crate::strings::SetOptions;
use crate::{Database, Event, KeyValue, Reply, Slice, Write, count, value_reply, whether};

impl KeyValue {
    /// Applies a command that has passed [`Write::check`].
    #[expect(clippy::too_many_lines, reason = "a table of the commands")]
    pub(crate) fn execute(&mut self, entry: EntryId, command: Write<'_>) -> Bytes {
        let selected = self.databases.selected();
        match command {
            Write::Set { key, value, condition, get } => {
                self.set(key, value, &SetOptions { condition, if_equal: None, get, until: Some(Timestamp::NONE) })
            }
            Write::GetDel { key } => {
                value_reply(self.remove(Event::Del, key).as_ref().map(|old| old.entry().value)).encode()
            }
            Write::MSet(pairs) => {
                self.set_all(&pairs);
                Reply::Done.encode()
            }
            Write::Del(keys) => {
                count(keys.iter().filter(|key| self.remove(Event::Del, key).is_some()).count()).encode()
            }
            Write::IncrByIfPresent { key, .. } if self.live(key).is_none() => Reply::Value(None).encode(),
            Write::IncrBy { key, by } | Write::IncrByIfPresent { key, by } => {
                self.increment(key, by).map_or_else(Reply::Failed, Reply::Integer).encode()
            }
            Write::Append { key, value } => self.append(key, value).encode(),
            Write::FlushAll => self.flush(&[selected]),
            Write::FlushDatabases => {
                let mut databases = self.databases.in_use();
                databases.retain(|database| *database != Database::RESERVED);
                self.flush(&databases)
            }
            Write::SwapDatabases { one, other } => self.swap_databases(one, other),
            Write::FenceNext { name } => {
                self.fences.next(name, entry).map_or_else(Reply::Failed, Reply::Token).encode()
            }
            Write::FenceDrop { name } => count(usize::from(self.fences.remove(name))).encode(),
            Write::FencedSet { name, token, key, value, condition, get } => match self.fences.admits(name, token) {
                Ok(()) => {
                    self.set(key, value, &SetOptions { condition, if_equal: None, get, until: Some(Timestamp::NONE) })
                }
                Err(stale) => Reply::Failed(stale).encode(),
            },
            Write::SetUntil { key, value, expiry, condition, if_equal, get, fence } => {
                let admitted = fence.map_or(Ok(()), |(name, token)| self.fences.admits(name, token));
                match admitted.and_then(|()| self.resolve_positive_expiry(key, expiry)) {
                    Ok(until) => self.set(key, value, &SetOptions { condition, if_equal, get, until }),
                    Err(failure) => Reply::Failed(failure).encode(),
                }
            }
            Write::MSetNx(pairs) => {
                let free = pairs.iter().all(|(key, _)| self.live(key).is_none());
                if free {
                    self.set_all(&pairs);
                }
                whether(Ok(free)).encode()
            }
            Write::Expire { key, expiry, nx, xx, gt, lt } => {
                let applies = |present: Option<Timestamp>, new: Timestamp| match present {
                    Some(present) => !nx && (!gt || new > present) && (!lt || new < present),
                    None => !xx && !gt,
                };
                whether(self.expire(key, expiry, applies)).encode()
            }
            Write::GetEx { key, expiry } => self.get_and_expire(key, expiry),
            Write::TimeLeft { key } => Reply::Integer(self.time_left(key)).encode(),
            Write::SetRange { key, offset, value } => self.set_range(key, offset, value).encode(),
            Write::IncrByFloat { key, by } => match self.increment_by_float(key, by) {
                Ok(sum) => value_reply(Some(sum.as_bytes())).encode(),
                Err(failure) => Reply::Failed(failure).encode(),
            },
            Write::Rename { key, to } => {
                self.rename(key, to, false).map_or_else(Reply::Failed, |_| Reply::Done).encode()
            }
            Write::RenameNx { key, to } => whether(self.rename(key, to, true)).encode(),
            Write::Copy { key, to, replace } => whether(self.copy(key, to, selected, replace)).encode(),
            Write::CopyTo { key, to, database, replace } => whether(self.copy(key, to, database, replace)).encode(),
            Write::Move { key, to } => whether(self.move_to(key, to)).encode(),
            Write::Hold { keys, value, expiry, holder } => self.hold(&keys, value, expiry, holder).encode(),
            Write::DelIfEqual { keys, value } => self.remove_if_equal(&keys, value).encode(),
            Write::ExpireIfEqual { key, value, by, add } => self.expire_if_equal(key, value, by, add).encode(),
            Write::Count { key, by, window, begins } => self.count(key, by, window, begins).encode(),
            Write::SetUsers { after, text } => whether(Ok(self.set_users(entry.index, after, text))).encode(),
        }
    }

    /// Replaces the text with all users, but only if entry `after` wrote the current one. Returns
    /// whether it was replaced.
    fn set_users(&mut self, index: LogIndex, after: LogIndex, text: &[u8]) -> bool {
        let is_current = after == self.users.changed;
        if is_current {
            self.users.replace(index, Bytes::copy_from_slice(text));
        }
        is_current
    }

    fn set_all(&mut self, pairs: &[(&Slice, &Slice)]) {
        pairs.iter().for_each(|(key, value)| self.put(Event::Set, key, value, Timestamp::NONE));
    }

    /// Removes all keys of these databases.
    fn flush(&mut self, databases: &[Database]) -> Bytes {
        for database in databases {
            self.databases.get_mut(*database).clear();
            self.changes.add(*database, self.applied, Event::FlushAll, b"", None, Timestamp::NONE);
        }
        Reply::Done.encode()
    }

    fn swap_databases(&mut self, one: Database, other: Database) -> Bytes {
        if one != other {
            self.databases.swap(one, other, self.applied);
            for database in [one, other] {
                self.changes.add(database, self.applied, Event::SwapDb, b"", None, Timestamp::NONE);
            }
        }
        Reply::Done.encode()
    }
}
