//! The encoding of archive files. `format.md` describes it.

use amaters_cluster_core::{ArchivedEntries, ClusterId, LogIndex, NodeId};
use crc32fast::Hasher;

const MAGIC: [u8; 8] = *b"UKEHIARC";

/// The version of the format.
pub(super) const FORMAT: u32 = 1;

/// The size of a file's header.
pub(super) const HEADER_BYTES: usize = 48;

/// The size of a record without its entries.
pub(super) const RECORD_OVERHEAD: usize = 24;

/// The size of the length and of the checksum.
const NUMBER_BYTES: usize = 4;

/// The header of an archive file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ArchiveHeader {
    /// The file's random id, which is part of all its checksums.
    pub(super) file: u64,
    /// The cluster.
    pub cluster: ClusterId,
    /// The node that has written the file.
    pub node: NodeId,
}

/// Why the beginning of a file is not a header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HeaderError {
    /// It is damaged, or no archive file.
    Invalid,
    /// A valid header of an unknown format.
    Format(u32),
}

impl ArchiveHeader {
    /// The size of a header in bytes: a longer file has records.
    pub const BYTES: u64 = HEADER_BYTES as u64;

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(HEADER_BYTES);
        bytes.extend_from_slice(&MAGIC);
        bytes.extend_from_slice(&FORMAT.to_le_bytes());
        bytes.extend_from_slice(&self.file.to_le_bytes());
        bytes.extend_from_slice(&self.cluster.0);
        bytes.extend_from_slice(&self.node.0.to_le_bytes());
        seal(self.file, &mut bytes, 0);
        bytes
    }

    pub(super) fn decode(bytes: &[u8; HEADER_BYTES]) -> Result<Self, HeaderError> {
        let number = |at: usize| bytes[at..].first_chunk().copied().map(u64::from_le_bytes).unwrap_or_default();
        let file = number(12);
        let (covered, sum) = bytes.split_at(HEADER_BYTES - NUMBER_BYTES);
        if covered[..MAGIC.len()] != MAGIC || sum != checksum(file, covered).to_le_bytes() {
            return Err(HeaderError::Invalid);
        }
        let format = covered[MAGIC.len()..].first_chunk().copied().map(u32::from_le_bytes).unwrap_or_default();
        if format != FORMAT {
            return Err(HeaderError::Format(format));
        }
        let cluster = ClusterId(covered[20..].first_chunk().copied().unwrap_or_default());
        Ok(Self { file, cluster, node: NodeId(number(36)) })
    }
}

/// Appends a record to `out`.
pub(super) fn encode(file: u64, archived: &ArchivedEntries, out: &mut Vec<u8>) {
    let start = out.len();
    let length = RECORD_OVERHEAD + archived.entries.len();
    let length = u32::try_from(length).expect("records of the journal have at most 1 GiB");
    out.extend_from_slice(&length.to_le_bytes());
    out.extend_from_slice(&archived.first.0.to_le_bytes());
    out.extend_from_slice(&archived.count.to_le_bytes());
    out.extend_from_slice(&archived.committed.to_le_bytes());
    out.extend_from_slice(&archived.entries);
    seal(file, out, start);
}

/// Decodes a whole record; `None` if it is invalid.
pub(super) fn decode(file: u64, record: &[u8]) -> Option<ArchivedEntries> {
    let (covered, sum) = record.split_last_chunk::<NUMBER_BYTES>()?;
    if u32::from_le_bytes(*sum) != checksum(file, covered) {
        return None;
    }
    let (length, rest) = covered.split_first_chunk()?;
    let (first, rest) = rest.split_first_chunk()?;
    let (count, rest) = rest.split_first_chunk()?;
    let (committed, entries) = rest.split_first_chunk()?;
    let archived = ArchivedEntries {
        first: LogIndex(u64::from_le_bytes(*first)),
        count: u32::from_le_bytes(*count),
        committed: u32::from_le_bytes(*committed),
        entries: entries.to_vec(),
    };
    let is_valid = u32::from_le_bytes(*length) as usize == record.len()
        && (1..=archived.count).contains(&archived.committed)
        && archived.first.0.checked_add(u64::from(archived.count)).is_some();
    is_valid.then_some(archived)
}

/// Whether these bytes begin with a valid record. Its fields are checked before its checksum, so that
/// a search for the next record takes little time.
pub(super) fn begins_with_record(file: u64, bytes: &[u8]) -> bool {
    let number = |at: usize| bytes.get(at..)?.first_chunk().map(|number| u32::from_le_bytes(*number));
    let (Some(length), Some(count), Some(committed)) = (number(0), number(12), number(16)) else { return false };
    (1..=count).contains(&committed)
        && count < length
        && bytes.get(..length as usize).is_some_and(|record| decode(file, record).is_some())
}

/// Appends the checksum of all bytes from `start` on.
fn seal(file: u64, bytes: &mut Vec<u8>, start: usize) {
    let sum = checksum(file, &bytes[start..]);
    bytes.extend_from_slice(&sum.to_le_bytes());
}

fn checksum(file: u64, bytes: &[u8]) -> u32 {
    let mut hasher = Hasher::new();
    hasher.update(&file.to_le_bytes());
    hasher.update(bytes);
    hasher.finalize()
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADER: ArchiveHeader =
        ArchiveHeader { file: 0x0102_0304_0506_0708, cluster: ClusterId([0xc1; 16]), node: NodeId(2) };

    fn archived() -> ArchivedEntries {
        ArchivedEntries { first: LogIndex(7), count: 3, committed: 2, entries: b"entries".to_vec() }
    }

    #[test]
    fn the_format_is_stable() {
        let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        let mut record = Vec::new();
        encode(HEADER.file, &archived(), &mut record);
        assert_eq!(
            hex(&HEADER.encode()),
            "554b454849415243010000000807060504030201c1c1c1c1c1c1c1c1c1c1c1c1c1c1c1c10200000000000000cb0bbfe2"
        );
        assert_eq!(hex(&record), "1f00000007000000000000000300000002000000656e7472696573e7e9d673");
    }

    #[test]
    fn any_flipped_bit_is_detected() {
        let header: [u8; HEADER_BYTES] = HEADER.encode().try_into().expect("its size is fixed");
        assert_eq!(ArchiveHeader::decode(&header), Ok(HEADER));
        for bit in 0..HEADER_BYTES * 8 {
            let mut flipped = header;
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(ArchiveHeader::decode(&flipped), Err(HeaderError::Invalid), "bit {bit}");
        }
        let mut record = Vec::new();
        encode(HEADER.file, &archived(), &mut record);
        assert_eq!(decode(HEADER.file, &record), Some(archived()));
        assert_eq!(decode(HEADER.file + 1, &record), None, "it belongs to another file");
        for bit in 0..record.len() * 8 {
            let mut flipped = record.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(HEADER.file, &flipped), None, "bit {bit}");
        }
        for length in 0..record.len() {
            assert_eq!(decode(HEADER.file, &record[..length]), None, "{length} bytes");
        }
    }

    #[test]
    fn a_later_format_is_named() {
        let mut header = HEADER.encode();
        header.truncate(HEADER_BYTES - NUMBER_BYTES);
        header[8] = 2;
        seal(HEADER.file, &mut header, 0);
        let header = header.try_into().expect("its size is fixed");
        assert_eq!(ArchiveHeader::decode(&header), Err(HeaderError::Format(2)));
    }
}
