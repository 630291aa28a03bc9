//! A copy of each Raft group's newest hard state (its term and vote) outside the segments, which a
//! node needs to repair itself if its journal is damaged. The [journal's format](super) describes
//! the files and their rules.
//!
//! The journal always contains what the copy has; a start verifies this with [`all`].

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use amaters_cluster_core::GroupId;
use thiserror::Error;

use super::disk::{Disk, DiskFile, SystemDisk, is_damage, is_full};
use super::error::WalError;
use super::record::{checksum, u32_at, u64_at};
use super::segment::FORMAT;

const MAGIC: &[u8; 8] = b"UKEHIHST";
const NAME: &str = "hard-state-";
const TEMPORARY: &str = ".tmp";

/// The size in bytes of the fields before the state: magic, format, journal and Raft group.
const BEFORE: usize = 8 + 4 + 8 + 8;

/// Why the copy of a hard state can't be used.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum SavedStateError {
    /// The operating system reported an error.
    #[error("can't read {}: {source}", .path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// The file is damaged, or belongs to another Raft group.
    #[error(
        "{} is damaged: the disk can't read it, its checksum does not match, or it belongs elsewhere",
        .path.display()
    )]
    Damaged {
        /// The file.
        path: PathBuf,
    },
    /// The file has a format that this version does not know.
    #[error("{} has format {got}, and this version reads format {FORMAT}: start the version that wrote it, or a \
        newer one", .path.display())]
    UnsupportedFormat {
        /// The file.
        path: PathBuf,
        /// The file's format.
        got: u32,
    },
}

/// Reads the copy of a group's newest hard state from the journal's directory. `None` if there is
/// no such file.
///
/// # Errors
/// An I/O error, a damaged file, or an unknown format.
pub fn saved_hard_state(dir: &Path, group: GroupId) -> Result<Option<Vec<u8>>, SavedStateError> {
    read(&SystemDisk, dir, group)
}

pub(crate) fn read(disk: &dyn Disk, dir: &Path, group: GroupId) -> Result<Option<Vec<u8>>, SavedStateError> {
    let [newer, copy] = paths(dir, group);
    let found = match read_copy(disk, &newer, group) {
        // The first file may be torn by a crash, or written by a later version.
        Ok(None) | Err(SavedStateError::Damaged { .. } | SavedStateError::UnsupportedFormat { .. }) => {
            read_copy(disk, &copy, group)?
        }
        found => found?,
    };
    Ok(found.map(|copy| copy.state))
}

/// An intact copy of a Raft group's hard state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SavedCopy {
    /// The id of the journal that contains the copied record.
    pub(crate) journal: u64,
    pub(crate) group: GroupId,
    pub(crate) state: Vec<u8>,
}

/// Returns the newest intact copy of each group and journal in a directory, and ignores damaged
/// ones.
///
/// # Errors
/// An I/O error. Unlike a damaged copy it can't be ignored, since the copy's content is unknown.
pub(crate) fn all(disk: &dyn Disk, dir: &Path) -> Result<Vec<SavedCopy>, WalError> {
    let names = disk.list(dir).map_err(WalError::io("list", dir))?;
    let groups: BTreeSet<_> = names.iter().filter_map(|name| group_of(name)).collect();
    let mut copies: Vec<SavedCopy> = Vec::new();
    for (group, path) in groups.into_iter().flat_map(|group| paths(dir, group).map(|path| (group, path))) {
        match read_copy(disk, &path, group) {
            Ok(Some(copy)) if copies.iter().any(|newer| (newer.journal, newer.group) == (copy.journal, group)) => {}
            Ok(copy) => copies.extend(copy),
            Err(SavedStateError::Io { path, source }) => return Err(WalError::io("read", &path)(source)),
            Err(SavedStateError::Damaged { .. } | SavedStateError::UnsupportedFormat { .. }) => {}
        }
    }
    Ok(copies)
}

fn read_copy(disk: &dyn Disk, path: &Path, group: GroupId) -> Result<Option<SavedCopy>, SavedStateError> {
    let path = path.to_owned();
    let image = match disk.read(&path) {
        Ok(image) => image,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) if is_damage(&error) => return Err(SavedStateError::Damaged { path }),
        Err(source) => return Err(SavedStateError::Io { path, source }),
    };
    match u32_at(&image, 8) {
        Some(got) if image.starts_with(MAGIC) && got != FORMAT => {
            return Err(SavedStateError::UnsupportedFormat { path, got });
        }
        _ => {}
    }
    let journal = u64_at(&image, 12).unwrap_or_default();
    let end = image.len().saturating_sub(4).max(BEFORE);
    match image.get(BEFORE..end) {
        Some(state) if self::image(journal, group, state) == image => {
            Ok(Some(SavedCopy { journal, group, state: state.to_vec() }))
        }
        _ => Err(SavedStateError::Damaged { path }),
    }
}

/// Writes the copies that are missing or differ from the journal.
pub(crate) fn renew<'s>(
    disk: &dyn Disk,
    dir: &Path,
    journal: u64,
    states: impl Iterator<Item = (GroupId, &'s [u8])>,
) -> Result<(), WalError> {
    for (group, state) in states {
        let image = image(journal, group, state);
        let [newer, copy] = paths(dir, group).map(|path| disk.read(&path).is_ok_and(|found| found == image));
        if newer && copy {
            continue;
        }
        // If a crash has torn the second file, the first is the only copy, and must not be written
        // before the second is whole again. A failure shows in the write below.
        if read_copy(disk, &path(dir, group), group).is_err() {
            let _ = overwrite(disk, dir, &path(dir, group), &image);
        }
        match write(disk, dir, journal, group, state) {
            // The first file of the copy is missing, because version 0.2.0 did not write it, and
            // there is no space to create it. The second one is overwritten in place, which needs
            // no space. A crash may tear it, but the journal is intact, and the next start writes
            // the copy again.
            Err(full @ WalError::DiskFull { .. }) => {
                if !newer && !copy && overwrite(disk, dir, &path(dir, group), &image).is_err() {
                    return Err(full);
                }
                tracing::warn!("no space is reserved for votes, and the next one waits for some: {full}");
            }
            written => written?,
        }
    }
    Ok(())
}

/// Writes a copy durably.
pub(crate) fn write(disk: &dyn Disk, dir: &Path, journal: u64, group: GroupId, state: &[u8]) -> Result<(), WalError> {
    let image = image(journal, group, state);
    paths(dir, group).iter().try_for_each(|path| {
        overwrite(disk, dir, path, &image).map_err(WalError::space("write", dir, path, image.len() as u64))
    })
}

/// Overwrites a file in place, which needs no space. If that fails, replaces it with a new file.
fn overwrite(disk: &dyn Disk, dir: &Path, path: &Path, image: &[u8]) -> io::Result<()> {
    let write = |mut file: Box<dyn DiskFile>| {
        file.write_at(image, 0)?;
        file.set_len(image.len() as u64)?;
        file.sync()
    };
    match disk.open(path).and_then(write) {
        Ok(()) => return Ok(()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) if is_full(&error) => return Err(error),
        Err(error) => {
            tracing::warn!("{} can't be written, and is replaced by a new file: {error}", path.display());
            disk.remove(path)?;
        }
    }
    let created = disk.create(path).and_then(write).and_then(|()| disk.sync_dir(dir));
    if created.is_err() {
        // Otherwise the next attempt would find the file, and assume that its name is durable.
        let _ = disk.remove(path);
    }
    created
}

/// The Raft group whose copy has this file name; `None` for other files.
fn group_of(name: &str) -> Option<GroupId> {
    let group = name.strip_prefix(NAME)?;
    group.strip_suffix(TEMPORARY).unwrap_or(group).parse().ok().map(GroupId)
}

/// The path of the copy's second file, which version 0.2.0 knows too.
pub(crate) fn path(dir: &Path, group: GroupId) -> PathBuf {
    dir.join(format!("{NAME}{group}"))
}

/// The paths of the copy's two files, in the order in which they are written.
pub(crate) fn paths(dir: &Path, group: GroupId) -> [PathBuf; 2] {
    [dir.join(format!("{NAME}{group}{TEMPORARY}")), path(dir, group)]
}

fn image(journal: u64, group: GroupId, state: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(BEFORE + state.len() + 4);
    bytes.extend_from_slice(MAGIC);
    bytes.extend_from_slice(&FORMAT.to_le_bytes());
    bytes.extend_from_slice(&journal.to_le_bytes());
    bytes.extend_from_slice(&group.0.to_le_bytes());
    bytes.extend_from_slice(state);
    let sum = checksum(journal, &bytes);
    bytes.extend_from_slice(&sum.to_le_bytes());
    bytes
}
