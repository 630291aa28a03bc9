//! The file system operations that journal and snapshots need. Tests replace them with a disk that
//! fails and loses power on demand.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::Path;
#[cfg(unix)]
use std::sync::Once;
use std::thread;
use std::time::Duration;

use super::{descriptors, scan};

/// The size that file systems and disks usually write atomically. The journal pads each group of
/// records to a multiple of it.
pub(super) const BLOCK_BYTES: usize = 4096;

/// How many times an unreadable block is read again, with a pause before each attempt. Reads fail
/// temporarily, without any damage, while a disk is reset or reconnected over another path.
const MORE_READS: u32 = 5;
const PAUSE: Duration = Duration::from_millis(if cfg!(test) { 1 } else { 1000 });

/// A file system. No method repeats a failed write or sync.
pub(crate) trait Disk: Send + Sync {
    /// Lists the names in a directory, in any order.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;
    /// Reads a whole file.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>>;
    /// Reads a file up to the first block that the disk can't read.
    fn read_readable(&self, path: &Path) -> io::Result<FileContents>;
    /// Reads up to `max_bytes` of a file from `offset`; empty at its end.
    fn read_at(&self, path: &Path, offset: u64, max_bytes: usize) -> io::Result<Vec<u8>>;
    /// The size of a file in bytes.
    fn size(&self, path: &Path) -> io::Result<u64>;
    /// Opens an existing file for writing.
    fn open(&self, path: &Path) -> io::Result<Box<dyn DiskFile>>;
    /// Opens an existing file of its final size for many small writes with a sync after each.
    fn open_for_groups(&self, path: &Path) -> io::Result<Box<dyn DiskFile>>;
    /// Creates an empty file for writing, and replaces an existing one.
    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>>;
    /// Renames a file within its directory.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Makes new, renamed and removed names of a directory durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// The approximate free space in bytes; a quota may allow less.
    fn room(&self, dir: &Path) -> io::Result<u64>;
}

/// A file that is open for writing.
pub(crate) trait DiskFile: Send {
    /// Writes all of `bytes`, and extends the file if necessary.
    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Truncates the file, or extends it with zeros.
    fn set_len(&mut self, bytes: u64) -> io::Result<()>;
    /// Makes written data durable, including the metadata needed to read it.
    fn sync(&mut self) -> io::Result<()>;
    /// Called when writes are no longer followed by a sync each, so they may use the page cache.
    fn use_page_cache(&mut self);
}

/// A file's content, as far as the disk can read it.
#[derive(Debug)]
pub(crate) struct FileContents {
    pub(crate) bytes: Vec<u8>,
    /// The length without trailing zeros.
    pub(crate) used: usize,
    /// The error at the byte behind `bytes`; `None` at the end of the file.
    pub(crate) unreadable: Option<io::Error>,
}

/// Whether a write failed because the disk or the user's quota is full.
pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Whether a read error means damaged data: a bad sector, or a checksum mismatch in the file
/// system. Other errors say nothing about the data.
pub(crate) fn is_damage(error: &io::Error) -> bool {
    error.raw_os_error().is_some_and(|code| DAMAGE.contains(&code))
}

/// `EIO` from the disk, btrfs and ZFS; `ENODATA` for a medium error; `EUCLEAN`, `EBADMSG` and
/// `EILSEQ` from ext4, XFS and F2FS.
#[cfg(any(target_os = "android", target_os = "linux"))]
const DAMAGE: [i32; 5] = {
    use rustix::io::Errno;
    [
        Errno::IO.raw_os_error(),
        Errno::NODATA.raw_os_error(),
        Errno::UCLEAN.raw_os_error(),
        Errno::BADMSG.raw_os_error(),
        Errno::ILSEQ.raw_os_error(),
    ]
};

/// `EIO`.
#[cfg(all(unix, not(any(target_os = "android", target_os = "linux"))))]
const DAMAGE: [i32; 1] = [rustix::io::Errno::IO.raw_os_error()];

/// `ERROR_CRC`, `ERROR_READ_FAULT`, `ERROR_IO_DEVICE`, `ERROR_FILE_CORRUPT`, `ERROR_DISK_CORRUPT`.
#[cfg(not(unix))]
const DAMAGE: [i32; 5] = [23, 30, 1117, 1392, 1393];

/// The operating system's file system.
#[derive(Debug)]
pub(crate) struct SystemDisk;

impl Disk for SystemDisk {
    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        // The names of our files are ASCII, so others are ignored.
        descriptors::open(|| fs::read_dir(dir))?
            .filter_map(|entry| entry.map(|entry| entry.file_name().into_string().ok()).transpose())
            .collect()
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        descriptors::open(|| fs::read(path))
    }

    fn read_readable(&self, path: &Path) -> io::Result<FileContents> {
        let file = descriptors::open(|| File::open(path))?;
        let size = usize::try_from(file.metadata()?.len()).map_err(io::Error::other)?;
        read_sparsely(file, size)
    }

    fn read_at(&self, path: &Path, offset: u64, max_bytes: usize) -> io::Result<Vec<u8>> {
        let mut file = descriptors::open(|| File::open(path))?;
        file.seek(SeekFrom::Start(offset))?;
        let mut bytes = Vec::with_capacity(max_bytes.min(4 << 20));
        RetryingReader(file).take(max_bytes as u64).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    fn size(&self, path: &Path) -> io::Result<u64> {
        Ok(fs::metadata(path)?.len())
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(descriptors::open(|| OpenOptions::new().write(true).open(path))?))
    }

    #[cfg(target_os = "linux")]
    fn open_for_groups(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(descriptors::open(|| super::direct_io::DirectFile::open(path))?))
    }

    #[cfg(not(target_os = "linux"))]
    fn open_for_groups(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.open(path)
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        let file = descriptors::open(|| File::create(path))?;
        #[cfg(target_os = "linux")]
        overwrite_in_place(&file);
        Ok(Box::new(file))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        sync_dir(dir)
    }

    fn room(&self, dir: &Path) -> io::Result<u64> {
        room(dir)
    }
}

/// Makes btrfs overwrite the blocks of a new file. By default it writes them elsewhere, which fails on a
/// full disk, although the file has its space already. Records have their own checksums, so they don't
/// need those of btrfs, which this switches off.
#[cfg(target_os = "linux")]
fn overwrite_in_place(file: &File) {
    use rustix::fs::{IFlags, fstatfs, ioctl_getflags, ioctl_setflags};

    const BTRFS: u64 = 0x9123_683E;
    if fstatfs(file).is_ok_and(|system| u64::try_from(system.f_type) == Ok(BTRFS)) {
        // Without this, only a full disk is different.
        let _ = ioctl_getflags(file).and_then(|flags| ioctl_setflags(file, flags | IFlags::NOCOW));
    }
}

impl DiskFile for File {
    #[cfg(unix)]
    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<()> {
        std::os::unix::fs::FileExt::write_all_at(self, bytes, offset)
    }

    #[cfg(not(unix))]
    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<()> {
        use std::io::Write as _;
        self.seek(SeekFrom::Start(offset))?;
        self.write_all(bytes)
    }

    fn set_len(&mut self, bytes: u64) -> io::Result<()> {
        Self::set_len(self, bytes)
    }

    fn sync(&mut self) -> io::Result<()> {
        sync_file(self)
    }

    fn use_page_cache(&mut self) {}
}

/// Reads a file into zeroed memory, and copies only chunks that are not all zeros. Segments are
/// mostly zeros, and untouched zero pages use no memory, so reading a new journal takes a fraction
/// of the time.
fn read_sparsely(mut file: impl io::Read, size: usize) -> io::Result<FileContents> {
    const PIECE: usize = 128 << 10;
    static ZEROS: [u8; PIECE] = [0; PIECE];
    let (mut bytes, mut piece, mut end, mut used) = (vec![0; size], vec![0; PIECE], 0, 0);
    let unreadable = loop {
        let is_block = piece.len() == BLOCK_BYTES;
        let read = if is_block { RetryingReader(&mut file).read(&mut piece) } else { file.read(&mut piece) };
        let got = match read {
            Ok(0) => break None,
            Ok(got) => got,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            // The blocks before the bad one can still be read, one by one.
            Err(error) if is_damage(&error) && !is_block => {
                piece.truncate(BLOCK_BYTES);
                continue;
            }
            Err(error) if is_damage(&error) => break Some(error),
            Err(error) => return Err(error),
        };
        // The file may have grown in the meantime.
        bytes.resize(bytes.len().max(end + got), 0);
        if piece[..got] != ZEROS[..got] {
            bytes[end..end + got].copy_from_slice(&piece[..got]);
            used = end + scan::used(&piece[..got]);
        }
        end += got;
    };
    bytes.truncate(end);
    Ok(FileContents { bytes, used, unreadable })
}

/// Repeats reads whose errors would count as damage, up to [`MORE_READS`] times.
struct RetryingReader<R>(R);

impl<R: io::Read> io::Read for RetryingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        for _ in 0..MORE_READS {
            match self.0.read(buffer) {
                Err(error) if is_damage(&error) => {
                    tracing::warn!("the disk fails to read ({error}), and is asked again");
                    thread::sleep(PAUSE);
                }
                read => return read,
            }
        }
        self.0.read(buffer)
    }
}

/// Makes written data durable. Fails if the file has been removed, since its content could never be
/// found again.
pub(super) fn sync_file(file: &File) -> io::Result<()> {
    file.sync_data()?;
    #[cfg(unix)]
    if std::os::unix::fs::MetadataExt::nlink(&file.metadata()?) == 0 {
        let removed = "somebody has removed it while the node runs. Start the node again: it has lost its disk, and \
            gets everything from the others";
        return Err(io::Error::new(io::ErrorKind::NotFound, removed));
    }
    Ok(())
}

/// Makes new, renamed and removed names of a directory durable.
///
/// Some file systems can't sync a directory: network shares (CIFS) and shared folders of virtual
/// machines, for example. There this logs one warning for the whole process, and succeeds.
#[cfg(unix)]
pub fn sync_dir(dir: &Path) -> io::Result<()> {
    match descriptors::open(|| File::open(dir))?.sync_all() {
        Err(error) if matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported) => {
            warn_of_unsynced_names(dir, &error);
            Ok(())
        }
        synced => synced,
    }
}

#[cfg(unix)]
fn warn_of_unsynced_names(dir: &Path, error: &io::Error) {
    static WARNING: Once = Once::new();
    WARNING.call_once(|| {
        tracing::warn!(
            "the file system of {} can't sync directories ({error}): a power failure may remove files that were just \
             created. Keep the data on a local file system, such as ext4 or XFS",
            dir.display()
        );
    });
}

/// Elsewhere a directory can't be opened as a file, and names are journalled by the file system.
#[cfg(not(unix))]
pub fn sync_dir(_dir: &Path) -> io::Result<()> {
    Ok(())
}

#[cfg(unix)]
fn room(dir: &Path) -> io::Result<u64> {
    let disk = rustix::fs::statvfs(dir)?;
    Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// The free space is not known here: a write fails if there is none.
#[cfg(not(unix))]
fn room(_dir: &Path) -> io::Result<u64> {
    Ok(u64::MAX)
}

/// Durably replaces a file. It writes a temporary one and renames it, so that a crash leaves no partial file.
pub(crate) fn replace_file(path: &Path, content: &[u8]) -> io::Result<()> {
    let temporary = path.with_extension("tmp");
    let mut file = File::create(&temporary)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    path.parent().map_or(Ok(()), sync_dir)
}

/// Creates a directory and its parents, each durably. Existing ones are left as they are.
pub fn create_dir(dir: &Path) -> io::Result<()> {
    if dir.is_dir() {
        return Ok(());
    }
    // The parent of a relative path's first part is the current directory.
    let parent = match dir.parent() {
        Some(parent) if parent.as_os_str().is_empty() => Path::new("."),
        Some(parent) => parent,
        None => return fs::create_dir(dir),
    };
    create_dir(parent)?;
    match fs::create_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && dir.is_dir() => {}
        done => done?,
    }
    sync_dir(parent)
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    /// A file whose byte at `at` can't be read for this number of attempts.
    struct FailingReader<'b> {
        bytes: &'b [u8],
        end: usize,
        at: usize,
        failures: u32,
    }

    impl io::Read for FailingReader<'_> {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            let range = self.end..self.bytes.len().min(self.end + buffer.len());
            if self.failures > 0 && range.contains(&self.at) {
                self.failures -= 1;
                return Err(io::Error::from_raw_os_error(rustix::io::Errno::IO.raw_os_error()));
            }
            buffer[..range.len()].copy_from_slice(&self.bytes[range.clone()]);
            self.end = range.end;
            Ok(range.len())
        }
    }

    #[test]
    fn a_disk_that_fails_for_a_moment_has_damaged_nothing() {
        let bytes = vec![7; 300_000];
        for (failures, readable) in [(0, 300_000), (5, 300_000), (100, 196_608)] {
            let file = FailingReader { bytes: &bytes, end: 0, at: 200_000, failures };
            let found = read_sparsely(file, bytes.len()).unwrap();
            assert_eq!((found.bytes.len(), found.unreadable.is_some()), (readable, failures > 10), "{failures}");
            let mut all = Vec::new();
            let read =
                RetryingReader(FailingReader { bytes: &bytes, end: 0, at: 200_000, failures }).read_to_end(&mut all);
            assert_eq!(read.is_ok(), failures < 10, "{failures}");
        }
    }
}
