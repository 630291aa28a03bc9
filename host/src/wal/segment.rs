//! Segments of the journal: file names, headers, and the preparation of new ones.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Instant;

use super::disk::{Disk, DiskFile};
use super::error::{Corruption, WalError};
use super::record::{checksum, u32_at, u64_at};

/// The format that this version writes, and the only one it reads.
pub(crate) const FORMAT: u32 = 1;

/// The size of a segment's header in bytes.
pub(crate) const HEADER_BYTES: usize = 8 + 4 + 8 + 8 + 8 + 4;

const MAGIC: &[u8; 8] = b"UKEHIWAL";
const EXTENSION: &str = ".wal";
const TEMPORARY: &str = ".tmp";

/// A chunk of the zeros that fill a new segment. While the journal is in use, each chunk is synced
/// before the next, followed by a pause of the same length, because the journal's small writes wait
/// behind each large one.
static ZEROS: [u8; 512 << 10] = [0; 512 << 10];

/// The header of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentHeader {
    /// The journal's id, drawn at random when it is created.
    pub(crate) journal: u64,
    /// The segment's number, as in its file name.
    pub(crate) number: u64,
    /// The sequence number of the segment's first record. All earlier records were durable when the
    /// header was written.
    pub(crate) first_sequence: u64,
}

impl SegmentHeader {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(HEADER_BYTES);
        bytes.extend_from_slice(MAGIC);
        bytes.extend_from_slice(&FORMAT.to_le_bytes());
        bytes.extend_from_slice(&self.journal.to_le_bytes());
        bytes.extend_from_slice(&self.number.to_le_bytes());
        bytes.extend_from_slice(&self.first_sequence.to_le_bytes());
        let sum = checksum(self.journal, &bytes);
        bytes.extend_from_slice(&sum.to_le_bytes());
        bytes
    }

    /// Decodes the header of a segment.
    ///
    /// # Errors
    /// The inner error means that the header is missing or torn. The outer one means an unknown
    /// format, whose remaining bytes can't be interpreted.
    pub(crate) fn decode(path: &Path, image: &[u8]) -> Result<Result<Self, Corruption>, WalError> {
        let is_ours = image.starts_with(MAGIC);
        match u32_at(image, 8) {
            // A torn write may leave zeros here, so 0 is no unknown format.
            Some(got) if is_ours && got != FORMAT && got != 0 => {
                return Err(WalError::UnsupportedFormat { path: path.to_owned(), got });
            }
            _ => {}
        }
        Ok(Self::parse(image).filter(|_| is_ours).ok_or(Corruption::Header))
    }

    fn parse(image: &[u8]) -> Option<Self> {
        let header =
            Self { journal: u64_at(image, 12)?, number: u64_at(image, 20)?, first_sequence: u64_at(image, 28)? };
        let intact = u32_at(image, 36)? == checksum(header.journal, image.get(..36)?) && u32_at(image, 8)? == FORMAT;
        intact.then_some(header)
    }
}

/// The path of a segment.
pub(crate) fn path(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number:016x}{EXTENSION}"))
}

/// The segment number in a file name.
pub(crate) fn number_of(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(EXTENSION)?;
    let canonical = digits.len() == 16 && digits.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'));
    u64::from_str_radix(digits, 16).ok().filter(|_| canonical)
}

/// Whether the name is that of an unfinished segment.
pub(crate) fn is_temporary(name: &str) -> bool {
    name.strip_suffix(TEMPORARY).is_some_and(|name| number_of(name).is_some())
}

/// Creates a segment filled with zeros, durable under its name. Later syncs then need not write
/// metadata.
///
/// Without a header, the segment is unused, and not part of the journal yet. The first segment gets
/// its header at once, so a first segment without a valid header is certainly damaged.
///
/// Pauses after each chunk, so that the journal's own writes are not delayed, until `is_awaited` is
/// set.
///
/// # Errors
/// The disk is full, or an I/O error.
pub(crate) fn prepare(
    disk: &dyn Disk,
    dir: &Path,
    number: u64,
    bytes: u64,
    header: Option<&SegmentHeader>,
    is_awaited: &AtomicBool,
) -> Result<Box<dyn DiskFile>, WalError> {
    let path = path(dir, number);
    let temporary = dir.join(format!("{number:016x}{EXTENSION}{TEMPORARY}"));
    let fill = || {
        let mut file = disk.create(&temporary)?;
        let mut done = 0;
        while done < bytes {
            let (piece, began) = (usize::try_from(bytes - done).unwrap_or(usize::MAX).min(ZEROS.len()), Instant::now());
            file.write_at(&ZEROS[..piece], done)?;
            done += piece as u64;
            if !is_awaited.load(Ordering::Relaxed) {
                file.sync()?;
                thread::sleep(began.elapsed());
            }
        }
        if let Some(header) = header {
            file.write_at(&header.encode(), 0)?;
        }
        file.sync()?;
        disk.rename(&temporary, &path)?;
        disk.sync_dir(dir)?;
        disk.open_for_groups(&path)
    };
    fill().map_err(|error| {
        // An unfinished segment, or one whose name may not be durable, only wastes space. If it
        // can't be removed now, the next start does it.
        let _ = disk.remove(&temporary);
        let _ = disk.remove(&path);
        WalError::space("prepare", dir, &path, bytes)(error)
    })
}
