//! The map itself: a hash table for lookups, and an ordered index for scans.

use std::ops::Bound;

use amaters_cluster_core::{LogIndex, Timestamp};
use smallvec::SmallVec;

use super::cow_view::{self, CowView};
use super::databases::Database;
use super::digest::{Digest, PartHash, hash};
use super::entry::{Entry, StoredEntry};
use super::expiries::Expiries;
use super::sharded_map::ShardedMap;
use super::sorted_keys::SortedKeys;
use super::value::NewValue;

/// Short keys are stored inline, which saves a memory access per comparison.
pub(super) type Key = SmallVec<[u8; 24]>;

/// Tables with at least this many keys are dropped on a thread of their own, which takes about a
/// second per ten million keys.
const MANY_KEYS: usize = 10_000;

/// Keys and values, ordered by key.
///
/// An ordered tree alone would do. But most commands name existing keys, and a hash table finds
/// those with one memory access, where a tree needs one or two per level. The tree is updated only
/// when keys are created or removed.
///
/// Expired keys stay in the table until [`Table::pop_expired`] removes them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Table {
    /// Never iterated, since its order differs between nodes.
    values: ShardedMap,
    /// The same keys in order.
    order: SortedKeys,
    expiries: Expiries,
    /// Digest of all entries.
    digest: Digest,
    /// View for the snapshot in progress.
    capture: Option<Box<CapturedTable>>,
}

/// The table at the time of a capture.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct CapturedTable {
    /// The number that the database had.
    database: Database,
    view: CowView<StoredEntry>,
    /// The captured table, if all keys were removed since.
    emptied: Option<Table>,
}

impl Table {
    pub(super) fn len(&self) -> usize {
        self.values.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<Entry<'_>> {
        self.values.get(key).map(StoredEntry::entry)
    }

    /// Loads the entries of keys into the processor's cache.
    pub(super) fn prefetch<'k>(&self, keys: impl Iterator<Item = &'k [u8]>) {
        self.values.prefetch(keys);
    }

    pub(super) fn expiries(&self) -> &Expiries {
        &self.expiries
    }

    pub(super) fn digest(&self) -> Digest {
        self.digest
    }

    /// Sets a key. Returns whether it is new.
    pub(super) fn put(&mut self, key: &[u8], value: NewValue<'_>, changed: LogIndex, expires: Timestamp) -> bool {
        let view = self.capture.as_mut().and_then(|capture| capture.view_for(key));
        let key_hash = hash(key);
        if let Some(place) = self.values.get_mut(key) {
            self.digest.remove(PartHash::entry(key_hash, place));
            self.expiries.change(key, place.entry().expires, expires);
            if let Some(view) = view {
                view.keep(Key::from_slice(key), Some(place.clone()));
            }
            place.replace(key, value, changed, expires);
            self.digest.add(PartHash::entry(key_hash, place));
            return false;
        }
        if let Some(view) = view {
            view.keep(Key::from_slice(key), None);
        }
        self.order.insert(key);
        self.add(key_hash, StoredEntry::new(key, value, changed, expires));
        true
    }

    /// Adds an entry whose key is new, and in `order` already.
    fn add(&mut self, key_hash: u128, stored: StoredEntry) {
        self.expiries.change(stored.key(), Timestamp::NONE, stored.entry().expires);
        self.digest.add(PartHash::entry(key_hash, &stored));
        self.values.insert(stored);
    }

    /// Changes a key's expiry, if the key exists.
    pub(super) fn set_expiry(&mut self, key: &[u8], changed: LogIndex, expires: Timestamp) {
        let Some(place) = self.values.get_mut(key) else { return };
        if let Some(view) = self.capture.as_mut().and_then(|capture| capture.view_for(key)) {
            view.keep(Key::from_slice(key), Some(place.clone()));
        }
        let key_hash = hash(key);
        self.digest.remove(PartHash::entry(key_hash, place));
        self.expiries.change(key, place.entry().expires, expires);
        place.set_expiry(changed, expires);
        self.digest.add(PartHash::entry(key_hash, place));
    }

    /// Changes a bit of a value as a fault of the memory does.
    #[cfg(test)]
    pub(super) fn flip(&mut self, key: &[u8]) {
        self.values.get_mut(key).expect("the key exists").flip();
    }

    /// Removes the key with the earliest expiry, if it has expired.
    pub(super) fn pop_expired(&mut self, now: Timestamp) -> Option<Key> {
        let key = self.expiries.first().filter(|(at, _)| *at <= now).map(|(_, key)| key.clone())?;
        self.remove(&key);
        Some(key)
    }

    pub(super) fn remove(&mut self, key: &[u8]) -> Option<StoredEntry> {
        let old = self.values.remove(key)?;
        self.order.remove(key);
        self.digest.remove(PartHash::entry(hash(key), &old));
        self.expiries.change(key, old.entry().expires, Timestamp::NONE);
        if let Some(view) = self.capture.as_mut().and_then(|capture| capture.view_for(key)) {
            view.keep(Key::from_slice(key), Some(old.clone()));
        }
        Some(old)
    }

    /// Removes all keys. A captured state stays.
    pub(super) fn clear(&mut self) {
        let mut capture = self.capture.take();
        let old = std::mem::take(self);
        match &mut capture {
            Some(capture) if capture.emptied.is_none() => capture.emptied = Some(old),
            _ => drop_in_background(old.values.len(), old),
        }
        self.capture = capture;
    }

    /// Captures the current table, until [`Table::release`].
    pub(super) fn capture(&mut self, database: Database) {
        self.release();
        self.capture = Some(Box::new(CapturedTable { database, ..CapturedTable::default() }));
    }

    /// The database's number in the captured state; `None` if nothing is captured.
    pub(super) fn captured_as(&self) -> Option<Database> {
        self.capture.as_ref().map(|capture| capture.database)
    }

    /// Discards the captured state.
    pub(super) fn release(&mut self) {
        if let Some(capture) = self.capture.take() {
            drop_in_background(capture.view.kept() + capture.emptied.as_ref().map_or(0, Self::len), capture);
        }
    }

    /// Visits the next captured entries, as [`cow_view::walk`] does. Without a captured state there
    /// are none.
    pub(super) fn walk_captured(&mut self, room: usize, mut give: impl FnMut(&[u8], Entry<'_>) -> usize) -> bool {
        let Some(mut capture) = self.capture.take() else { return true };
        let CapturedTable { view, emptied, .. } = capture.as_mut();
        let table = emptied.as_ref().unwrap_or(self);
        let after = view.visited().cloned();
        let give = |key: &[u8], stored: &StoredEntry| give(key, stored.entry());
        let ended = cow_view::walk(
            view,
            table.prefetched_keys_after(after.as_deref()),
            |key| table.values.get(key),
            room,
            give,
        );
        self.capture = Some(capture);
        ended
    }

    /// Appends an entry while a snapshot is restored into an empty table. Returns false if the entry
    /// is out of order.
    pub(super) fn push_restored(&mut self, key: &[u8], Entry { value, changed, expires }: Entry<'_>) -> bool {
        let fits = self.order.push(key);
        if fits {
            self.add(hash(key), StoredEntry::new(key, NewValue::of(value), changed, expires));
        }
        fits
    }

    /// A random key. `random` is the state of the random number generator, which this method
    /// advances.
    ///
    /// Descends the prefix tree of the keys and picks a random branch at each fork. Keys with few
    /// neighbours are therefore more likely, and every key is possible.
    pub(super) fn random_key(&self, random: &mut u64) -> Option<&[u8]> {
        let all = || self.keys_between(Bound::Unbounded, Bound::Unbounded);
        let (mut first, mut last) = (all().next()?, all().next_back()?);
        while first != last {
            let fork = first.iter().zip(last).take_while(|(a, b)| a == b).count();
            // The keys differ first at byte `fork`. A key that ends there is a branch by itself.
            let ends = first.len() == fork;
            let longer = if ends { self.keys_after(Some(first)).next()? } else { first };
            let (low, high) = (u64::from(longer[fork]), u64::from(last[fork]));
            let chosen = low + next_random(random) % (high - low + 1 + u64::from(ends));
            if chosen > high {
                return Some(first);
            }
            // The branch of keys with the chosen byte at the fork, or the next existing one.
            let mut start = last[..fork].to_vec();
            let [byte, ..] = chosen.to_le_bytes(); // `chosen` fits a byte
            start.push(byte);
            first = self.keys_between(Bound::Included(&start), Bound::Included(last)).next()?;
            let branch = &first[..=fork];
            let mut end = branch.to_vec();
            while end.last() == Some(&u8::MAX) {
                end.pop();
            }
            let behind = end.last_mut().map(|byte| *byte += 1).map_or(Bound::Unbounded, |()| Bound::Excluded(&end[..]));
            last = self.keys_between(Bound::Included(first), behind).next_back()?;
        }
        Some(first)
    }

    /// The keys after `after`, or all keys, in order.
    pub(super) fn keys_after<'a>(&'a self, after: Option<&[u8]>) -> impl Iterator<Item = &'a [u8]> {
        self.keys_between(after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded)
    }

    /// Like [`Self::keys_after`], for a caller that looks up each key.
    fn prefetched_keys_after<'a>(&'a self, after: Option<&[u8]>) -> impl Iterator<Item = &'a [u8]> {
        const AT_ONCE: usize = 32;
        let mut ahead = self.keys_after(after);
        self.keys_after(after).enumerate().map(move |(number, key)| {
            if number % AT_ONCE == 0 {
                self.prefetch(ahead.by_ref().take(AT_ONCE));
            }
            key
        })
    }

    /// The keys in a range, in order.
    pub(super) fn keys_between<'a>(
        &'a self,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
    ) -> impl DoubleEndedIterator<Item = &'a [u8]> {
        self.order.range(from, to)
    }
}

impl CapturedTable {
    /// The view, if it has to preserve this key's value before a change.
    fn view_for(&mut self, key: &[u8]) -> Option<&mut CowView<StoredEntry>> {
        (self.emptied.is_none() && self.view.needs_original(key)).then_some(&mut self.view)
    }
}

/// Drops a value with at least [`MANY_KEYS`] parts on a separate thread, so that it does not stall
/// the node.
fn drop_in_background<T: Send + 'static>(parts: usize, thing: T) {
    if parts >= MANY_KEYS {
        // If no thread can be started, the closure is dropped here, and the value with it.
        let _ = std::thread::Builder::new().name("kv-drop".to_owned()).spawn(move || drop(thing));
    }
}

/// SplitMix64 (Steele and others, "Fast splittable pseudorandom number generators", 2014).
fn next_random(state: &mut u64) -> u64 {
    *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mixed = (*state ^ (*state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_ordered_and_unique_after_any_changes() {
        let mut table = Table::default();
        for key in ["b", "c", "a", "b"] {
            table.put(key.as_bytes(), NewValue::of(&b"v"[..]), LogIndex(1), Timestamp::NONE);
        }
        let entry = |value, changed| Entry { value, changed, expires: Timestamp::NONE };
        assert!(!table.put(b"c", NewValue::of(&b"w"[..]), LogIndex(2), Timestamp::NONE));
        assert_eq!(table.remove(b"a").as_ref().map(StoredEntry::entry), Some(entry(b"v", LogIndex(1))));
        assert_eq!(table.remove(b"a"), None);
        assert_eq!((table.len(), table.get(b"c")), (2, Some(entry(b"w", LogIndex(2)))));
        assert!(table.keys_after(None).eq([b"b", b"c"]));
        assert!(table.keys_after(Some(b"b")).eq([b"c"]));
        assert!(table.keys_after(Some(b"c")).next().is_none());
    }
}
