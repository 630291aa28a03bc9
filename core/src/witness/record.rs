//! The content of the object, and the writes that it allows. `docs/on-disk.md` has the format.

use crate::types::{EntryId, LogIndex, NodeId, Term};
use crate::wire::LIMIT;

/// The version of the format, which is the first byte.
const FORMAT: u8 = 1;

/// The length of the object in bytes.
const LENGTH: usize = 69;

/// Identifies an object: the first half of its cluster's id, and 8 random bytes. An object with an
/// id is created only once.
pub type WitnessId = [u8; 16];

/// The content of the object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WitnessRecord {
    /// The id that the cluster's configuration names.
    pub id: WitnessId,
    /// Random bytes, new for each write. A node recognizes its own write by them, and no two
    /// versions have the same hash.
    pub write: [u8; 16],
    /// The node that acts alone, or `NONE`.
    pub holder: NodeId,
    /// The term for which this was written.
    pub term: Term,
    /// A candidate's last entry must be this one or a later one.
    pub last: EntryId,
}

impl WitnessRecord {
    /// The bytes of the object.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = [&[FORMAT][..], &self.id, &self.write].concat();
        for number in [self.holder.0, self.term.0, self.last.term.0, self.last.index.0] {
            bytes.extend(number.to_le_bytes());
        }
        bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
        bytes
    }

    /// Decodes an object; `None` if it is damaged, has another format, or is no witness at all.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (content, checksum) = bytes.split_last_chunk()?;
        if bytes.len() != LENGTH || content[0] != FORMAT || crc32fast::hash(content) != u32::from_le_bytes(*checksum) {
            return None;
        }
        let (id, rest) = content[1..].split_first_chunk()?;
        let (write, rest) = rest.split_first_chunk()?;
        let number = |position: usize| rest[position * 8..].first_chunk().copied().map(u64::from_le_bytes);
        let (holder, term) = (NodeId(number(0)?), Term(number(1)?));
        let last = EntryId { term: Term(number(2)?), index: LogIndex(number(3)?) };
        let is_in_range = term.0 < LIMIT && last.term <= term && last.index.0 < LIMIT;
        is_in_range.then_some(Self { id: *id, write: *write, holder, term, last })
    }

    /// Whether another node acts alone, or did so and has not released the object.
    pub(crate) fn is_held_against(&self, node: NodeId) -> bool {
        !self.holder.is_none() && self.holder != node
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECORD: WitnessRecord = WitnessRecord {
        id: [0xA1; 16],
        write: [0xB2; 16],
        holder: NodeId(2),
        term: Term(7),
        last: EntryId { term: Term(6), index: LogIndex(300) },
    };

    #[test]
    fn the_bytes_are_the_documented_ones() {
        let numbers = [2_u64, 7, 6, 300].map(u64::to_le_bytes).concat();
        let bytes = [&[1][..], &[0xA1; 16], &[0xB2; 16], &numbers, &[0x7C, 0x32, 0xD1, 0x26]].concat();
        assert_eq!(RECORD.encode(), bytes);
        assert_eq!(WitnessRecord::decode(&bytes), Some(RECORD));
    }

    #[test]
    fn every_cut_and_every_flipped_bit_is_refused() {
        let bytes = RECORD.encode();
        for length in 0..bytes.len() {
            assert_eq!(WitnessRecord::decode(&bytes[..length]), None, "{length} bytes");
        }
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(WitnessRecord::decode(&flipped), None, "bit {bit}");
        }
    }

    #[test]
    fn a_term_out_of_range_is_refused() {
        assert_eq!(WitnessRecord::decode(&WitnessRecord { term: Term(u64::MAX), ..RECORD }.encode()), None);
    }
}
