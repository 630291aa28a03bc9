//! A key with its value and metadata, and how it is stored.

use amaters_cluster_core::{LogIndex, Timestamp};

use super::digest::hash;
use super::value::{LONG_BYTES, LongValue, NewValue};

/// Value and metadata of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Entry<'a> {
    pub(super) value: &'a [u8],
    /// Log entry that wrote the value or changed its expiry.
    pub(super) changed: LogIndex,
    /// Expiry; none if the key does not expire.
    pub(super) expires: Timestamp,
}

impl Entry<'_> {
    /// Whether the key has expired.
    pub(super) fn is_expired(&self, now: Timestamp) -> bool {
        !self.expires.is_none() && self.expires <= now
    }
}

/// A key and its [`Entry`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum StoredEntry {
    /// One allocation with `changed`, two bytes for the key's length and [`EXPIRES`], the key, the
    /// value, and the expiry if there is one.
    Packed(Box<[u8]>),
    Long(Box<LongEntry>),
}

/// An entry whose key and value have at least [`LONG_BYTES`] together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct LongEntry {
    key: Box<[u8]>,
    value: LongValue,
    changed: LogIndex,
    expires: Timestamp,
}

/// The bytes of a packed entry before its key.
const HEAD_BYTES: usize = 10;
/// The bit beside the key's length that marks a packed entry with an expiry.
const EXPIRES: usize = 1 << 15;

impl StoredEntry {
    pub(super) fn new(key: &[u8], value: NewValue<'_>, changed: LogIndex, expires: Timestamp) -> Self {
        if let Some(length) = packed_length(key, &value, expires) {
            let mut packed = Vec::with_capacity(length);
            packed.extend_from_slice(&head(key, changed, expires));
            packed.extend_from_slice(key);
            packed.extend_from_slice(&value);
            packed.extend_from_slice(&expires.0.to_le_bytes()[..length - packed.len()]);
            return Self::Packed(packed.into_boxed_slice());
        }
        let value = match value {
            NewValue::Short(value) => LongValue::of(value.into_owned()), // the key is long
            NewValue::Long(value) => value,
        };
        Self::Long(Box::new(LongEntry { key: key.into(), value, changed, expires }))
    }

    /// Replaces the entry of `key`, which is this one's: in place if the lengths are equal.
    pub(super) fn replace(&mut self, key: &[u8], value: NewValue<'_>, changed: LogIndex, expires: Timestamp) {
        match self {
            Self::Packed(packed) if packed_length(key, &value, expires) == Some(packed.len()) => {
                packed[..HEAD_BYTES].copy_from_slice(&head(key, changed, expires));
                let (place, tail) = packed[HEAD_BYTES + key.len()..].split_at_mut(value.len());
                place.copy_from_slice(&value);
                tail.copy_from_slice(&expires.0.to_le_bytes()[..tail.len()]);
            }
            _ => *self = Self::new(key, value, changed, expires),
        }
    }

    pub(super) fn set_expiry(&mut self, changed: LogIndex, expires: Timestamp) {
        match self {
            Self::Packed(_) => *self = Self::new(self.key(), NewValue::of(self.entry().value), changed, expires),
            Self::Long(long) => (long.changed, long.expires) = (changed, expires),
        }
    }

    pub(super) fn key(&self) -> &[u8] {
        match self {
            Self::Packed(packed) => &packed[HEAD_BYTES..HEAD_BYTES + (length_field(packed) & !EXPIRES)],
            Self::Long(long) => &long.key,
        }
    }

    pub(super) fn entry(&self) -> Entry<'_> {
        match self {
            Self::Packed(packed) => {
                let rest = &packed[HEAD_BYTES + self.key().len()..];
                let expiring = rest.split_last_chunk().filter(|_| length_field(packed) & EXPIRES != 0);
                let (value, expires) = expiring.unwrap_or((rest, &[0; 8]));
                let changed = u64::from_le_bytes(*packed.first_chunk().expect("the head begins with it"));
                Entry { value, changed: LogIndex(changed), expires: Timestamp(u64::from_le_bytes(*expires)) }
            }
            Self::Long(long) => Entry { value: long.value.bytes(), changed: long.changed, expires: long.expires },
        }
    }

    /// The hash of the value, which long values have stored.
    pub(super) fn value_hash(&self) -> u128 {
        match self {
            Self::Packed(_) => hash(self.entry().value),
            Self::Long(long) => long.value.hash(),
        }
    }

    /// The value, to be stored under another key.
    pub(super) fn into_value(self) -> NewValue<'static> {
        match self {
            Self::Packed(_) => NewValue::of(self.entry().value.to_vec()),
            Self::Long(long) => NewValue::Long(long.value),
        }
    }

    /// Changes a bit of the value as a fault of the memory does.
    #[cfg(test)]
    pub(super) fn flip(&mut self) {
        let start = HEAD_BYTES + self.key().len();
        match self {
            Self::Packed(packed) => packed[start] ^= 1,
            Self::Long(long) => long.value.flip(),
        }
    }

    /// Reads the first, the middle and the last byte, so that the processor loads them into its cache.
    pub(super) fn touch(&self) -> u8 {
        match self {
            Self::Packed(packed) => packed[0] ^ packed[packed.len() / 2] ^ packed[packed.len() - 1],
            Self::Long(_) => 0,
        }
    }
}

/// The length of a packed entry; `None` if the entry is too long to be packed.
fn packed_length(key: &[u8], value: &[u8], expires: Timestamp) -> Option<usize> {
    let both = key.len() + value.len();
    (both < LONG_BYTES).then(|| HEAD_BYTES + both + if expires.is_none() { 0 } else { 8 })
}

fn head(key: &[u8], changed: LogIndex, expires: Timestamp) -> [u8; HEAD_BYTES] {
    let field = key.len() | if expires.is_none() { 0 } else { EXPIRES };
    let mut head = [0; HEAD_BYTES];
    head[..8].copy_from_slice(&changed.0.to_le_bytes());
    head[8..].copy_from_slice(&field.to_le_bytes()[..2]);
    head
}

fn length_field(packed: &[u8]) -> usize {
    u16::from_le_bytes([packed[8], packed[9]]).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_takes_two_words_in_its_table() {
        assert_eq!(size_of::<StoredEntry>(), 2 * size_of::<usize>());
    }

    #[test]
    fn any_entry_replaces_any_other() {
        // With 8 bytes less, an entry that expires is as long as one that does not.
        let lengths = [0, 1, 8, 9, LONG_BYTES - 9, LONG_BYTES - 2, LONG_BYTES - 1, LONG_BYTES];
        let forms = || lengths.into_iter().flat_map(|length| [(length, Timestamp::NONE), (length, Timestamp(1 << 40))]);
        for key in [&b""[..], b"k", &[3; LONG_BYTES - 1], &[3; crate::MAX_KEY_BYTES]] {
            for ((old, was), (new, expires)) in forms().flat_map(|old| forms().map(move |new| (old, new))) {
                let mut stored = StoredEntry::new(key, NewValue::of(vec![1; old]), LogIndex(1), was);
                let (value, changed) = (&vec![2; new][..], LogIndex(u64::MAX));
                stored.replace(key, NewValue::of(value), changed, expires);
                assert_eq!((stored.key(), stored.entry()), (key, Entry { value, changed, expires }));
                assert_eq!(stored, StoredEntry::new(key, NewValue::of(value), changed, expires));
                assert_eq!(stored.value_hash(), hash(value));
                stored.set_expiry(LogIndex(2), was);
                assert_eq!(stored.entry(), Entry { value, changed: LogIndex(2), expires: was });
                assert_eq!(&stored.into_value()[..], value);
            }
        }
    }
}
