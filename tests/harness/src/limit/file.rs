//! The file of a node.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;

use rustix::fs::{Advice, OFlags, fadvise};

/// Direct writes need whole blocks from aligned memory.
const BLOCK: usize = 4096;
/// The size of the file: that of a journal segment.
const FILE_BYTES: usize = 32 << 20;

/// A file whose size never changes: after its end, writes continue at its beginning. They bypass
/// the page cache if the file system allows it, like those of Ukehi's journal.
pub struct PreallocatedFile {
    file: File,
    offset: usize,
    buffer: Vec<u8>,
}

impl PreallocatedFile {
    /// Creates the file, filled with zeros.
    ///
    /// # Errors
    /// The file can't be written.
    pub fn create(path: &Path) -> io::Result<Self> {
        let mut file = File::create(path)?;
        let zeros = vec![0; 1 << 20];
        for _ in 0..FILE_BYTES / zeros.len() {
            file.write_all(&zeros)?;
        }
        file.sync_all()?;
        // Otherwise each direct write would have to remove pages from the cache.
        let _ = fadvise(&file, 0, None, Advice::DontNeed);
        let direct = File::options().write(true).custom_flags(OFlags::DIRECT.bits().cast_signed()).open(path);
        Ok(Self { file: direct.unwrap_or(file), offset: 0, buffer: Vec::new() })
    }

    /// Writes some bytes, and waits until they are durable.
    ///
    /// # Errors
    /// The disk has failed.
    pub fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        let length = bytes.len().next_multiple_of(BLOCK);
        if self.offset + length > FILE_BYTES {
            self.offset = 0;
        }
        if self.buffer.len() < length + BLOCK {
            self.buffer.resize(length + BLOCK, 0);
        }
        let start = self.buffer.as_ptr().align_offset(BLOCK);
        let blocks = &mut self.buffer[start..start + length];
        blocks[..bytes.len()].copy_from_slice(bytes);
        self.file.write_all_at(blocks, self.offset as u64)?;
        self.offset += length;
        self.file.sync_data()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_go_on_at_the_beginning_after_the_end() {
        let dir = tempfile::tempdir().expect("a temporary directory can be made");
        let path = dir.path().join("file");
        let mut file = PreallocatedFile::create(&path).expect("there is room");
        let half = vec![1; FILE_BYTES / 2 - 1];
        for bytes in [half.as_slice(), &half, &[2; BLOCK + 1], &[3]] {
            file.write(bytes).expect("it is written");
        }
        let bytes = std::fs::read(&path).expect("it is there");
        assert_eq!(bytes.len(), FILE_BYTES);
        assert_eq!([0, BLOCK, 2 * BLOCK, 3 * BLOCK, FILE_BYTES - 2].map(|at| bytes[at]), [2, 2, 3, 1, 1]);
    }
}
