//! Values on their way into the map, and long values in it.

use std::borrow::Cow;
use std::ops::Deref;

use bytes::Bytes;

use super::digest::hash;

/// Values of at least this length are [long](LongValue).
pub(super) const LONG_BYTES: usize = 4 << 10;

/// A value to be stored.
#[derive(Debug)]
pub(super) enum NewValue<'a> {
    /// It is copied wherever it is needed.
    Short(Cow<'a, [u8]>),
    Long(LongValue),
}

/// A value that the map, the change history and captured states share. It stores its hash.
/// Otherwise, removing or renaming many long values would take too long.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct LongValue {
    bytes: Bytes,
    hash: u128,
}

impl<'a> NewValue<'a> {
    pub(super) fn of(bytes: impl Into<Cow<'a, [u8]>>) -> Self {
        let bytes = bytes.into();
        if bytes.len() < LONG_BYTES { Self::Short(bytes) } else { Self::Long(LongValue::of(bytes.into_owned())) }
    }
}

impl Deref for NewValue<'_> {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Short(bytes) => bytes,
            Self::Long(long) => &long.bytes,
        }
    }
}

impl LongValue {
    pub(super) fn of(bytes: Vec<u8>) -> Self {
        Self { hash: hash(&bytes), bytes: bytes.into() }
    }

    pub(super) fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    pub(super) fn hash(&self) -> u128 {
        self.hash
    }

    /// Changes a bit as a fault of the memory does: the stored hash stays.
    #[cfg(test)]
    pub(super) fn flip(&mut self) {
        let mut bytes = self.bytes.to_vec();
        bytes[0] ^= 1;
        self.bytes = bytes.into();
    }
}
