//! The digest of the state: the sum, modulo 2^128, of one hash for each of its parts.
//!
//! A change of a part subtracts the old hash and adds the new one. So the cost does not depend on
//! the number of keys, and the sum does not depend on their order.
//!
//! The hash is XXH3 without a secret, so that the digest of a backup can be checked without its
//! cluster. Clients can therefore construct two states with the same digest, but gain nothing from
//! it: all nodes apply the same commands, and only a fault of a machine or a program makes their
//! states differ. An attacker who can change the state of a single node can also change the digest
//! that it reports.

use amaters_cluster_core::{FencingToken, LogIndex, StateDigest, Timestamp};
use xxhash_rust::xxh3::xxh3_128;

use super::databases::Database;
use super::entry::{Entry, StoredEntry};

/// Sum of the hashes of parts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Digest(u128);

impl Digest {
    pub(super) fn add(&mut self, part: PartHash) {
        self.0 = self.0.wrapping_add(part.0);
    }

    /// Adds all entries of a database. Their digest does not depend on its number, so exchanging
    /// databases takes no time.
    pub(super) fn add_database(&mut self, database: Database, entries: Self) {
        if database == Database::ZERO {
            *self = self.and(entries);
        } else {
            self.add(PartHash::of(7, [entries.0, 0], [database.number().into(), 0]));
        }
    }

    pub(super) fn remove(&mut self, part: PartHash) {
        self.0 = self.0.wrapping_sub(part.0);
    }

    /// The digest of both sets of parts together.
    pub(super) fn and(self, other: Self) -> Self {
        Self(self.0.wrapping_add(other.0))
    }
}

impl From<Digest> for StateDigest {
    fn from(digest: Digest) -> Self {
        Self(digest.0)
    }
}

/// Hash of a part of the state. It includes the number that this kind of part has in snapshots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PartHash(u128);

impl PartHash {
    /// Takes the key's hash, since callers need it twice when they replace an entry.
    pub(super) fn entry(key: u128, stored: &StoredEntry) -> Self {
        let Entry { changed, expires, .. } = stored.entry();
        Self::entry_parts(key, stored.value_hash(), changed, expires)
    }

    /// Like [`PartHash::entry`], but computes the value's hash from its bytes, instead of using the
    /// stored hash of a long value.
    pub(super) fn entry_as_stored(key: &[u8], entry: Entry<'_>) -> Self {
        Self::entry_parts(hash(key), hash(entry.value), entry.changed, entry.expires)
    }

    pub(super) fn entry_parts(key: u128, value: u128, changed: LogIndex, expires: Timestamp) -> Self {
        Self::of(0, [key, value], [changed.0, expires.0])
    }

    pub(super) fn fence(name: &[u8], last: FencingToken) -> Self {
        Self::of(1, [hash(name), 0], [last.term.0, last.sequence])
    }

    pub(super) fn recent_key(index: LogIndex, checksum: u32) -> Self {
        Self::of(2, [checksum.into(), 0], [index.0, 0])
    }

    pub(super) fn forgotten_keys(up_to: LogIndex) -> Self {
        Self::of(3, [0, 0], [up_to.0, 0])
    }

    pub(super) fn time(now: Timestamp) -> Self {
        Self::of(5, [0, 0], [now.0, 0])
    }

    pub(super) fn users(changed: LogIndex, text: &[u8]) -> Self {
        Self::of(6, [hash(text), 0], [changed.0, 0])
    }

    pub(super) fn swapped(index: LogIndex) -> Self {
        Self::of(8, [0, 0], [index.0, 0])
    }

    fn of(number: u8, texts: [u128; 2], numbers: [u64; 2]) -> Self {
        let mut bytes = [number; 49];
        bytes[1..17].copy_from_slice(&texts[0].to_le_bytes());
        bytes[17..33].copy_from_slice(&texts[1].to_le_bytes());
        bytes[33..41].copy_from_slice(&numbers[0].to_le_bytes());
        bytes[41..].copy_from_slice(&numbers[1].to_le_bytes());
        Self(hash(&bytes))
    }
}

/// The same on every platform and in every version of the library: XXH3 is specified.
pub(super) fn hash(bytes: &[u8]) -> u128 {
    xxh3_128(bytes)
}
