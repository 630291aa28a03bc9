//! A hash map in many small tables.
//!
//! A single table moves all entries when it grows. With four million keys, that took 0.4 s on all
//! nodes at the same log entry, so the cluster stalled and elected another leader. Here, only one
//! of the small tables moves at a time.

use std::hash::{BuildHasher as _, Hasher as _, RandomState};
use std::hint::black_box;

use amaters_cluster_core::MAX_APPLIED;
use hashbrown::HashTable;
use smallvec::SmallVec;

use super::conversions;
use super::entry::StoredEntry;

/// The number of tables. With ten million keys, each has ten thousand, and moves them in a
/// millisecond when it grows.
const SHARDS: usize = 1024;

/// So few entries are in the processor's cache anyway.
const CACHED_ENTRIES: usize = 4096;

#[derive(Clone, Debug)]
pub(super) struct ShardedMap {
    shards: Box<[HashTable<StoredEntry>]>,
    /// Has a secret seed, so that clients can't choose keys that collide.
    hasher: RandomState,
    len: usize,
}

impl Default for ShardedMap {
    fn default() -> Self {
        Self { shards: (0..SHARDS).map(|_| HashTable::new()).collect(), hasher: RandomState::new(), len: 0 }
    }
}

impl ShardedMap {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&StoredEntry> {
        let hash = hash_of(&self.hasher, key);
        self.shards[shard_of(hash)].find(hash, |stored| stored.key() == key)
    }

    pub(super) fn get_mut(&mut self, key: &[u8]) -> Option<&mut StoredEntry> {
        let hash = hash_of(&self.hasher, key);
        self.shards[shard_of(hash)].find_mut(hash, |stored| stored.key() == key)
    }

    /// Loads the entries of keys into the processor's cache. No step of a loop depends on the one
    /// before, so the processor makes many at once.
    pub(super) fn prefetch<'k>(&self, keys: impl Iterator<Item = &'k [u8]>) {
        if self.len < CACHED_ENTRIES {
            return;
        }
        let hashes: SmallVec<[_; MAX_APPLIED]> = keys.map(|key| hash_of(&self.hasher, key)).collect();
        let candidates = hashes.iter().filter_map(|hash| self.shards[shard_of(*hash)].iter_hash(*hash).next());
        let candidates: SmallVec<[_; MAX_APPLIED]> = candidates.collect();
        load_into_cache(candidates.into_iter());
    }

    /// Adds an entry whose key is not in the map.
    pub(super) fn insert(&mut self, stored: StoredEntry) {
        let hash = |stored: &StoredEntry| hash_of(&self.hasher, stored.key());
        let new = hash(&stored);
        let shard = &mut self.shards[shard_of(new)];
        if shard.len() == shard.capacity() {
            load_into_cache(shard.iter()); // it hashes all keys when it grows
            shard.reserve(1, hash);
        }
        shard.insert_unique(new, stored, hash);
        self.len += 1;
    }

    pub(super) fn remove(&mut self, key: &[u8]) -> Option<StoredEntry> {
        let hash = hash_of(&self.hasher, key);
        let (stored, _) = self.shards[shard_of(hash)].find_entry(hash, |stored| stored.key() == key).ok()?.remove();
        self.len -= 1;
        Some(stored)
    }
}

impl PartialEq for ShardedMap {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.shards.iter().flatten().all(|stored| other.get(stored.key()) == Some(stored))
    }
}

impl Eq for ShardedMap {}

fn load_into_cache<'a>(entries: impl Iterator<Item = &'a StoredEntry>) {
    black_box(entries.fold(0, |sum, stored| sum ^ stored.touch()));
}

fn hash_of(hasher: &RandomState, key: &[u8]) -> u64 {
    let mut hasher = hasher.build_hasher();
    hasher.write(key);
    hasher.finish()
}

/// Takes bits that the tables don't use: they use the lowest ones, and the highest seven of a word.
fn shard_of(hash: u64) -> usize {
    conversions::clamp_to_usize((hash >> 32) % SHARDS as u64, SHARDS - 1)
}

#[cfg(test)]
mod tests {
    use amaters_cluster_core::{LogIndex, Timestamp};

    use super::*;
    use crate::value::NewValue;

    #[test]
    fn keys_of_any_form_are_spread_over_all_shards() {
        for form in [|n| format!("{n}"), |n| format!("user:{n}:settings"), |n| format!("{n:0>200}")] {
            let mut values = ShardedMap::default();
            for number in 0..100_000_u32 {
                let key = form(number);
                values.insert(StoredEntry::new(key.as_bytes(), NewValue::of(&b""[..]), LogIndex(1), Timestamp::NONE));
            }
            assert_eq!(values.len(), 100_000);
            let most = values.shards.iter().map(HashTable::len).max().expect("there are some");
            assert!(most < 200, "about 98 belong into each, {most} are in one");
        }
    }
}
