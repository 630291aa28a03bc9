//! Reads archive files.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, BufReader, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};

use amaters_cluster_core::{ArchivedEntries, LogIndex};

use super::error::ArchiveError;
use super::format::{self, ArchiveHeader, HEADER_BYTES, HeaderError, RECORD_OVERHEAD};

/// The extension of archive files.
pub(super) const EXTENSION: &str = "entries";

/// The extension of directories with the files of a log that has lost their last entries.
pub(super) const REPLACED: &str = "replaced";

/// How many levels of directories an archive has: cluster and node.
const LEVELS: u32 = 2;

/// Reads an archive file, record by record.
#[derive(Debug)]
pub struct ArchiveReader {
    path: PathBuf,
    header: ArchiveHeader,
    file: BufReader<File>,
    offset: u64,
    length: u64,
}

impl ArchiveReader {
    /// Opens a file, and reads its header.
    ///
    /// # Errors
    /// It can't be read, is damaged or no archive file, or has an unknown format.
    pub fn open(path: &Path) -> Result<Self, ArchiveError> {
        let failed = |error| ArchiveError::io("read", path)(error);
        let file = File::open(path).map_err(failed)?;
        let length = file.metadata().map_err(failed)?.len();
        let (mut file, mut header) = (BufReader::with_capacity(1 << 20, file), [0; HEADER_BYTES]);
        let damaged = || ArchiveError::Damaged { path: path.to_owned(), offset: 0 };
        match file.read_exact(&mut header) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Err(damaged()),
            read => read.map_err(failed)?,
        }
        let header = ArchiveHeader::decode(&header).map_err(|error| match error {
            HeaderError::Invalid => damaged(),
            HeaderError::Format(got) => ArchiveError::UnsupportedFormat { path: path.to_owned(), got },
        })?;
        Ok(Self { path: path.to_owned(), header, file, offset: HEADER_BYTES as u64, length })
    }

    /// The file's header.
    #[must_use]
    pub fn header(&self) -> &ArchiveHeader {
        &self.header
    }

    /// Reads the next record; `None` at the end of the file.
    ///
    /// # Errors
    /// The file can't be read, or the record is invalid. Then only [`Self::skip_damage`] leads on.
    pub fn next_record(&mut self) -> Result<Option<ArchivedEntries>, ArchiveError> {
        if self.offset == self.length {
            return Ok(None);
        }
        let left = self.length.saturating_sub(self.offset);
        let damaged = ArchiveError::Damaged { path: self.path.clone(), offset: self.offset };
        let mut prefix = [0; 4];
        if left < RECORD_OVERHEAD as u64 {
            return Err(damaged);
        }
        self.file.read_exact(&mut prefix).map_err(ArchiveError::io("read", &self.path))?;
        let length = u32::from_le_bytes(prefix) as usize;
        if length < RECORD_OVERHEAD || length as u64 > left {
            return Err(damaged);
        }
        let mut record = vec![0; length];
        record[..prefix.len()].copy_from_slice(&prefix);
        self.file.read_exact(&mut record[prefix.len()..]).map_err(ArchiveError::io("read", &self.path))?;
        let archived = format::decode(self.header.file, &record).ok_or(damaged)?;
        self.offset += length as u64;
        Ok(Some(archived))
    }

    /// Goes on at the next valid record after an invalid one, or at the end of the file.
    ///
    /// # Errors
    /// The file can't be read.
    pub fn skip_damage(&mut self) -> Result<(), ArchiveError> {
        let mut skip = || -> io::Result<()> {
            let mut rest = Vec::new();
            self.file.seek(SeekFrom::Start(self.offset))?;
            self.file.by_ref().take(self.length - self.offset).read_to_end(&mut rest)?;
            let next = (0..rest.len()).find(|at| format::begins_with_record(self.header.file, &rest[*at..]));
            self.offset = next.map_or(self.length, |at| self.offset + at as u64);
            self.file.seek(SeekFrom::Start(self.offset)).map(drop)
        };
        skip().map_err(ArchiveError::io("read", &self.path))
    }
}

/// The archive files in a directory and the directories of clusters and nodes below it, by name and
/// so in the order of their entries. Those that were put aside are only read if `dir` has them itself.
///
/// # Errors
/// A directory can't be read.
pub fn archive_files(dir: &Path) -> Result<Vec<PathBuf>, ArchiveError> {
    let mut files = Listing::of(dir)?.files;
    files.sort_unstable_by(|a, b| a.file_name().cmp(&b.file_name()).then_with(|| a.cmp(b)));
    Ok(files)
}

/// The directories below `dir` that were put aside, since their node's log has lost their last entries.
///
/// # Errors
/// A directory can't be read.
pub fn replaced_archives(dir: &Path) -> Result<Vec<PathBuf>, ArchiveError> {
    Ok(Listing::of(dir)?.replaced)
}

#[derive(Default)]
struct Listing {
    files: Vec<PathBuf>,
    replaced: Vec<PathBuf>,
}

impl Listing {
    fn of(dir: &Path) -> Result<Self, ArchiveError> {
        let mut listing = Self::default();
        listing.add(dir, LEVELS)?;
        Ok(listing)
    }

    fn add(&mut self, dir: &Path, levels: u32) -> Result<(), ArchiveError> {
        let is_replaced = |extension: &OsStr| extension.to_string_lossy().starts_with(REPLACED);
        for entry in fs::read_dir(dir).map_err(ArchiveError::io("read", dir))? {
            let path = entry.map_err(ArchiveError::io("read", dir))?.path();
            if path.extension().is_some_and(|extension| extension == EXTENSION) {
                self.files.push(path);
            } else if levels > 0 && path.is_dir() && !path.ends_with("lost+found") {
                if path.extension().is_some_and(is_replaced) {
                    self.replaced.push(path);
                } else {
                    self.add(&path, levels - 1)?;
                }
            }
        }
        Ok(())
    }
}

/// The index of the first entry in a file, from its name.
#[must_use]
pub fn first_index(path: &Path) -> Option<LogIndex> {
    let name = path.file_name()?.to_str()?;
    u64::from_str_radix(name.split_once('-')?.0, 16).ok().map(LogIndex)
}

/// The last record in a node's archive; `None` if it has none.
pub(super) fn last_record(dir: &Path) -> Result<Option<ArchivedEntries>, ArchiveError> {
    for path in archive_files(dir)?.iter().rev() {
        let mut last = None;
        let mut read = || -> Result<(), ArchiveError> {
            let mut file = ArchiveReader::open(path)?;
            while let Some(archived) = file.next_record()? {
                last = Some(archived);
            }
            Ok(())
        };
        match read() {
            // The rest was lost in a crash, and comes again.
            Ok(()) | Err(ArchiveError::Damaged { .. }) if last.is_none() => {}
            Ok(()) | Err(ArchiveError::Damaged { .. }) => return Ok(last),
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}
