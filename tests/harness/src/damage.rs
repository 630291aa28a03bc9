//! Damages the files of a stopped node like a bad disk.

use std::fs;
use std::path::{Path, PathBuf};

use amaters_cluster::wal::{Body, WalError, WalReader};

/// Flips a bit of a record that was certainly durable, because a later one was written after it.
/// `place`, from 0 to 1, selects the position in the journal. Returns the segment, or `None` if the
/// journal is too short.
pub fn flip_in_wal(data_dir: &Path, place: f64) -> Option<PathBuf> {
    let wal = data_dir.join("wal");
    let (mut records, mut proven) = (Vec::new(), 0);
    let read = WalReader::new(&wal).read(|located| {
        proven = proven.max(located.record.synced);
        records.push((located.segment, located.offset, located.record.sequence));
        Ok::<_, WalError>(())
    });
    read.expect("the journal is whole before it is damaged");
    records.retain(|(_, _, sequence)| *sequence <= proven);
    let (segment, offset, _) = records.get(nth(place, records.len()))?;
    let path = wal.join(format!("{segment:016x}.wal"));
    // Skips length, type and group, and changes the record's sequence number.
    flip(&path, offset + 15);
    Some(path)
}

/// Whether a node can't start from its journal alone, since the log in the journal does not begin
/// with entry 1.
pub fn needs_snapshot(data_dir: &Path) -> bool {
    let mut first_needed = 1;
    let read = WalReader::new(&data_dir.join("wal")).read(|located| {
        if let Body::Compact { first, .. } = located.record.body {
            first_needed = first.0;
        }
        Ok::<_, WalError>(())
    });
    read.expect("the journal is whole before it is damaged");
    first_needed > 1
}

/// Flips a bit of the newest snapshot, at a place from 0 (its start) to 1 (its end). Returns the
/// file, or `None` if there is no snapshot.
pub fn flip_in_newest_snapshot(data_dir: &Path, place: f64) -> Option<PathBuf> {
    let path = snapshots(data_dir).pop()?;
    let bytes = fs::metadata(&path).expect("a snapshot has a size").len();
    let at = nth(place, usize::try_from(bytes).expect("it fits into memory"));
    flip(&path, at as u64);
    Some(path)
}

/// Changes the digest at the end of an unencrypted snapshot, and corrects the checksum.
pub fn with_other_digest(snapshot: &[u8]) -> Vec<u8> {
    let mut bytes = snapshot.to_vec();
    // length, type, two counts, digest and checksum
    let (start, checksum) = (bytes.len() - (5 + 16 + 16 + 4), bytes.len() - 4);
    assert_eq!(bytes[start + 4], 4, "the last frame has a digest");
    // A checksum is linear: a changed bit changes it in the same way, whatever the other bytes are.
    let frame = bytes[start..checksum].to_vec();
    bytes[checksum - 1] ^= 1;
    let change = crc32fast::hash(&frame) ^ crc32fast::hash(&bytes[start..checksum]);
    let old = u32::from_le_bytes(bytes[checksum..].try_into().expect("it has 4 bytes"));
    bytes[checksum..].copy_from_slice(&(old ^ change).to_le_bytes());
    bytes
}

/// The files of complete snapshots, oldest first.
pub fn snapshots(data_dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(data_dir.join("snapshots")).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut files: Vec<_> =
        entries.filter(|path| path.extension().is_some_and(|extension| extension == "snap")).collect();
    files.sort(); // names begin with an index of fixed width
    files
}

fn flip(path: &Path, at: u64) {
    let mut bytes = fs::read(path).expect("the file can be read");
    bytes[usize::try_from(at).expect("the place is in memory")] ^= 0x20;
    fs::write(path, bytes).expect("the file can be written");
}

/// Returns the index at `place` among `count` items: 0 is the first one, and 1 the last.
#[allow(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "counts of records and bytes here are small and positive"
)]
fn nth(place: f64, count: usize) -> usize {
    ((place * count as f64) as usize).min(count.saturating_sub(1))
}
