//! Direct I/O, which bypasses the page cache.
//!
//! For a file with many small writes and a sync after each, this needs a quarter less CPU time, and
//! the disk finishes sooner. Direct writes need whole blocks from aligned memory. Groups end at a
//! block boundary but begin anywhere, so the last written block is kept in memory. File systems
//! without direct I/O get ordinary writes.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;

use rustix::fs::{Advice, OFlags, fadvise};

use super::disk::{BLOCK_BYTES as BLOCK, DiskFile, sync_file};

/// The maximum number of bytes in one write. A longer group takes several writes, so that the
/// buffer stays small.
const PIECE: usize = 256 * BLOCK;

/// A preallocated file that receives groups of records.
pub(super) struct DirectFile {
    /// `None` once the file system has rejected a direct write.
    direct: Option<File>,
    /// The same file, opened with the page cache.
    cached: File,
    blocks: AlignedBuffer,
    /// The last written block, and its offset.
    last: Option<(u64, Vec<u8>)>,
}

impl DirectFile {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let mut options = File::options();
        options.read(true).write(true);
        let cached = options.open(path)?;
        // Drops the pages left from preparing the file. Otherwise each direct write would have to
        // invalidate some.
        let _ = fadvise(&cached, 0, None, Advice::DontNeed);
        let direct = options.custom_flags(OFlags::DIRECT.bits().cast_signed()).open(path).ok();
        Ok(Self { direct, cached, blocks: AlignedBuffer::default(), last: None })
    }

    /// Writes bytes that end at a block boundary. Returns false if the file system rejects direct
    /// I/O.
    fn write_blocks(&mut self, bytes: &[u8], offset: u64) -> io::Result<bool> {
        let Some(direct) = &self.direct else { return Ok(false) };
        let before = usize::try_from(offset % BLOCK as u64).expect("less than a block");
        let start = offset - before as u64;
        let window = self.blocks.window(before + bytes.len());
        match &self.last {
            _ if before == 0 => {}
            Some((at, block)) if *at == start => window[..before].copy_from_slice(&block[..before]),
            _ => self.cached.read_exact_at(&mut window[..before], start)?,
        }
        window[before..].copy_from_slice(bytes);
        match direct.write_all_at(window, start) {
            Err(error) if matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported) => {
                self.direct = None;
                return Ok(false);
            }
            written => written?,
        }
        let last = window.len() - BLOCK;
        let (at, block) = self.last.get_or_insert_default();
        *at = start + last as u64;
        block.clear();
        block.extend_from_slice(&window[last..]);
        Ok(true)
    }
}

impl DiskFile for DirectFile {
    fn write_at(&mut self, mut bytes: &[u8], mut offset: u64) -> io::Result<()> {
        while !bytes.is_empty() {
            let before = usize::try_from(offset % BLOCK as u64).expect("less than a block");
            let (piece, rest) = bytes.split_at(bytes.len().min(PIECE - before));
            if !(before + piece.len()).is_multiple_of(BLOCK) || !self.write_blocks(piece, offset)? {
                self.last = None;
                self.cached.write_all_at(piece, offset)?;
            }
            offset += piece.len() as u64;
            bytes = rest;
        }
        Ok(())
    }

    fn set_len(&mut self, bytes: u64) -> io::Result<()> {
        self.last = None;
        self.cached.set_len(bytes)
    }

    fn sync(&mut self) -> io::Result<()> {
        sync_file(&self.cached)
    }

    fn use_page_cache(&mut self) {
        self.direct = None;
    }
}

/// A buffer for direct writes. The part that `window` returns begins at a block boundary in memory,
/// which direct writes require.
#[derive(Default)]
struct AlignedBuffer(Vec<u8>);

impl AlignedBuffer {
    fn window(&mut self, bytes: usize) -> &mut [u8] {
        if self.0.len() < bytes + BLOCK {
            self.0.resize(bytes + BLOCK, 0);
        }
        let start = self.0.as_ptr().align_offset(BLOCK);
        &mut self.0[start..start + bytes]
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use proptest::prelude::*;

    use super::*;

    const BYTES: usize = 3 * PIECE;

    /// Writes that mostly follow each other, as the journal's do.
    fn writes() -> impl Strategy<Value = Vec<(usize, usize, u8)>> {
        prop::collection::vec((0..BYTES, prop_oneof![9 => 0..4 * BLOCK, 1 => 0..2 * PIECE], any::<u8>()), 1..20)
    }

    fn write_all(path: &Path, writes: &[(usize, usize, u8)], refuses: bool) {
        let mut expected = vec![0; BYTES];
        fs::write(path, &expected).expect("there is room");
        let (mut file, mut end) = (DirectFile::open(path).expect("it is there"), 0);
        if refuses {
            file.direct = Some(refusing_file());
        }
        for &(start, length, byte) in writes {
            // Most writes start where the last one ended, and fill their last block.
            let start = if byte.is_multiple_of(5) { start } else { end };
            let whole = (start + length).next_multiple_of(BLOCK);
            let padded = if byte.is_multiple_of(7) { start + length } else { whole }.clamp(start, BYTES);
            let bytes =
                [vec![byte; length.min(padded - start)], vec![0; (padded - start).saturating_sub(length)]].concat();
            file.write_at(&bytes, start as u64).expect("it is written");
            file.sync().expect("it is synced");
            expected[start..padded].copy_from_slice(&bytes);
            end = (start + length).min(BYTES);
        }
        assert!(fs::read(path).expect("it is there") == expected, "the file holds something else");
    }

    /// A file that accepts a number, and fails other writes with the error of a file system without
    /// direct I/O.
    fn refusing_file() -> File {
        use rustix::process::{DumpableBehavior, set_dumpable_behavior};

        // Whenever another test loads a key, core dumps are disabled, and the file then belongs to root.
        let open = || {
            set_dumpable_behavior(DumpableBehavior::Dumpable).expect("a process may allow that");
            File::options().write(true).open("/proc/self/oom_score_adj").ok()
        };
        std::iter::repeat_with(open).take(1000).flatten().next().expect("every process has this file")
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn direct_writes_give_the_same_file(writes in writes()) {
            let dir = tempfile::tempdir_in(env!("OUT_DIR")).expect("a directory");
            write_all(&dir.path().join("file"), &writes, false);
        }
    }

    #[test]
    fn falls_back_to_cached_writes_without_direct_io() {
        let dir = tempfile::tempdir().expect("a directory");
        write_all(&dir.path().join("file"), &[(0, 5000, 1), (0, 3, 2), (0, 9000, 3)], true);
    }
}
