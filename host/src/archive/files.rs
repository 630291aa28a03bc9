//! Writes the files of a node's archive.

use std::collections::VecDeque;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use amaters_cluster_core::{ArchivedEntries, ClusterId, LogIndex, NodeId};

use super::end::ArchiveEnd;
use super::error::ArchiveError;
use super::format::{self, ArchiveHeader, HEADER_BYTES};
use super::lineage::Lineage;
use super::reader::{EXTENSION, REPLACED, last_record};
use crate::wal::disk::sync_dir;

/// The size and age from which the next write begins another file.
const MAX_BYTES: u64 = 64 << 20;
const MAX_AGE: Duration = Duration::from_secs(3600);

/// The number of bytes that are written at once.
const PIECE_BYTES: usize = 1 << 20;

/// The archive of one node of one cluster.
#[derive(Debug)]
pub(super) struct ArchiveFiles {
    dir: PathBuf,
    cluster: ClusterId,
    node: NodeId,
    /// The last archived entry.
    last: LogIndex,
    /// The last entry that the directory had when it was opened.
    found: Option<ArchiveEnd>,
    /// Whether there was an archive before, so that a later beginning is a gap.
    continues: bool,
    lineage: Option<Lineage>,
    current: Option<OpenFile>,
}

#[derive(Debug)]
struct OpenFile {
    path: PathBuf,
    file: File,
    id: u64,
    /// When the file is old enough to be complete.
    complete_at: Instant,
    /// The number of durable bytes.
    durable: u64,
}

impl ArchiveFiles {
    /// Opens the directory of this node, and creates it in `dir`, which must exist: otherwise a disk
    /// that is not mounted would go unnoticed. `archived` is the last entry that this run of the node
    /// has archived, if its files were deleted since.
    pub(super) fn open(dir: &Path, cluster: ClusterId, node: NodeId, archived: LogIndex) -> Result<Self, ArchiveError> {
        fs::metadata(dir).map_err(ArchiveError::io("write to", dir))?;
        let of_cluster = dir.join(cluster.to_string());
        let own = of_cluster.join(format!("node-{node}"));
        create_private_dir(&of_cluster, dir)?;
        create_private_dir(&own, &of_cluster)?;
        let record = last_record(&own)?;
        let last = record.as_ref().map_or(LogIndex::NONE, ArchivedEntries::last);
        let found = record.as_ref().and_then(ArchiveEnd::of);
        let continues = !last.is_none() || !archived.is_none();
        Ok(Self { dir: own, cluster, node, last, found, continues, lineage: None, current: None })
    }

    /// Stores the cluster's origin beside its entries. That of another cluster is ignored: a recovery
    /// that was interrupted has left it.
    pub(super) fn keep_lineage(&mut self, lineage: Option<Lineage>) -> Result<(), ArchiveError> {
        self.lineage = lineage.filter(|lineage| lineage.cluster == self.cluster);
        self.write_lineage()
    }

    fn write_lineage(&self) -> Result<(), ArchiveError> {
        self.lineage.as_ref().map_or(Ok(()), |lineage| lineage.write(&self.dir))
    }

    /// The last archived entry; 0 for none.
    pub(super) fn last(&self) -> LogIndex {
        self.last
    }

    /// Archives entries durably. Returns the gaps before them, as the first and last missing index.
    /// After an error, the same entries must be written again, to another file.
    pub(super) fn write(
        &mut self,
        batches: &VecDeque<ArchivedEntries>,
    ) -> Result<Vec<(LogIndex, LogIndex)>, ArchiveError> {
        let written = self.try_write(batches);
        if written.is_err()
            && let Some(failed) = self.current.take()
        {
            failed.remove_unsynced();
        }
        written
    }

    fn try_write(&mut self, batches: &VecDeque<ArchivedEntries>) -> Result<Vec<(LogIndex, LogIndex)>, ArchiveError> {
        if self.found.is_some_and(|found| found.is_replaced_by(batches)) {
            self.begin_again()?;
        }
        // Only here, since each record is encoded for one file.
        if self.current.as_ref().is_some_and(OpenFile::is_complete) {
            self.current = None;
        }
        let (mut last, mut gaps, mut piece) = (self.last, Vec::new(), Vec::new());
        for batch in batches {
            if batch.last() <= last {
                continue;
            }
            if batch.first > last.next() && (self.continues || !last.is_none()) {
                gaps.push((last.next(), batch.first.previous()));
            }
            let file = match &mut self.current {
                Some(file) => file,
                None => {
                    let file = OpenFile::create(&self.dir, self.cluster, self.node, batch)?;
                    self.current.insert(file)
                }
            };
            format::encode(file.id, batch, &mut piece);
            last = batch.last();
            if piece.len() >= PIECE_BYTES {
                file.append(&mut piece)?;
            }
        }
        if let Some(file) = &mut self.current {
            file.append(&mut piece)?;
            file.sync()?;
        }
        self.last = last;
        Ok(gaps)
    }

    /// Puts the files aside whose last entries the log has lost: mixed with the new ones, they could not
    /// be restored.
    fn begin_again(&mut self) -> Result<(), ArchiveError> {
        self.current = None; // some systems rename no directory with open files
        let mut names = (1_u32..).map(|number| self.dir.with_extension(format!("{REPLACED}-{number}")));
        let aside = names.find(|path| !path.exists()).expect("a directory has fewer names");
        fs::rename(&self.dir, &aside).map_err(ArchiveError::io("rename", &self.dir))?;
        create_private_dir(&self.dir, self.dir.parent().unwrap_or(&self.dir))?;
        tracing::error!(
            "this node's log has lost entries that were archived, up to entry {}: its journal was cut, or its \
             directory is an old copy. They are now in {}, and a new archive begins. Make a new backup",
            self.last,
            aside.display()
        );
        (self.last, self.found) = (LogIndex::NONE, None);
        self.write_lineage()
    }
}

#[cfg(test)]
impl ArchiveFiles {
    /// Makes the present file complete after a time.
    pub(super) fn complete_after(&mut self, time: Duration) {
        self.current.as_mut().expect("a file was written").complete_at = Instant::now() + time;
    }
}

impl OpenFile {
    fn create(dir: &Path, cluster: ClusterId, node: NodeId, first: &ArchivedEntries) -> Result<Self, ArchiveError> {
        let mut id = [0; 8];
        getrandom::fill(&mut id).map_err(|error| ArchiveError::io("create a file in", dir)(io::Error::other(error)))?;
        let header = ArchiveHeader { file: u64::from_le_bytes(id), cluster, node };
        let began = first.times().map_or(0, |(began, _)| began.0);
        let began = if began == 0 { SystemTime::now() } else { UNIX_EPOCH + Duration::from_millis(began) };
        let time = humantime::format_rfc3339_seconds(began).to_string().replace(':', "");
        let (path, file) = create_new(dir, &format!("{:016x}-{time}", first.first.0))?;
        let mut new = Self { path, file, id: header.file, complete_at: Instant::now() + MAX_AGE, durable: 0 };
        match new.append(&mut header.encode()).and_then(|()| sync_dir(dir).map_err(ArchiveError::io("sync", dir))) {
            Ok(()) => Ok(new),
            Err(error) => {
                new.remove_unsynced();
                Err(error)
            }
        }
    }

    fn is_complete(&self) -> bool {
        Instant::now() >= self.complete_at || self.durable >= MAX_BYTES
    }

    /// Writes all bytes, and clears the buffer.
    fn append(&mut self, bytes: &mut Vec<u8>) -> Result<(), ArchiveError> {
        self.file.write_all(bytes).map_err(ArchiveError::io("write", &self.path))?;
        bytes.clear();
        bytes.shrink_to(PIECE_BYTES);
        Ok(())
    }

    fn sync(&mut self) -> Result<(), ArchiveError> {
        self.file.sync_data().map_err(ArchiveError::io("sync", &self.path))?;
        let file = self.file.metadata().map_err(ArchiveError::io("read", &self.path))?;
        #[cfg(unix)]
        if std::os::unix::fs::MetadataExt::nlink(&file) == 0 {
            return Err(ArchiveError::Deleted { path: self.path.clone() });
        }
        self.durable = file.len();
        Ok(())
    }

    /// Removes what a failed write has left, to free its space. Otherwise readers skip it.
    fn remove_unsynced(self) {
        let _ = if self.durable <= HEADER_BYTES as u64 {
            fs::remove_file(&self.path)
        } else {
            self.file.set_len(self.durable)
        };
    }
}

/// Creates a file with a new name. An earlier file of the same name has no valid record, or the entry
/// would not be archived again; it is kept all the same.
fn create_new(dir: &Path, name: &str) -> Result<(PathBuf, File), ArchiveError> {
    let mut options = OpenOptions::new();
    options.write(true).create_new(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let mut path = dir.join(format!("{name}.{EXTENSION}"));
    for attempt in 2.. {
        match options.open(&path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                path = dir.join(format!("{name}-{attempt}.{EXTENSION}"));
            }
            opened => return Ok((path.clone(), opened.map_err(ArchiveError::io("create", &path))?)),
        }
    }
    unreachable!("a directory has fewer files")
}

/// Creates a directory durably, unless it exists.
fn create_private_dir(dir: &Path, parent: &Path) -> Result<(), ArchiveError> {
    let mut builder = DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    match builder.create(dir) {
        // It may be from a start that has crashed before the next line.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        created => created.map_err(ArchiveError::io("create", dir))?,
    }
    sync_dir(parent).map_err(ArchiveError::io("sync", parent))
}
