//! Storage of a node's snapshots. Their content is opaque here; the core encodes it.
//!
//! A snapshot is identified by the last log entry that it includes. [`DiskSnapshotStore`] stores
//! each one in a file:
//!
//! ```text
//! DATA_DIR/snapshots/0000000000000abc-0000000000000002.snap       complete: index and term in hexadecimal
//!                    ….snap.tmp                                   incomplete; removed at the next start
//!                    ….snap.bad                                   unreadable; only the last one is kept, for analysis
//! ```
//!
//! A file is synced before it gets its final name, and then the directory is synced. While a
//! snapshot is written, it is synced every few MiB, because the journal's small writes would wait
//! behind a single large sync.
//!
//! | failure | consequence |
//! |---|---|
//! | a write or a sync, of a new file or its directory | the file is removed, the core is notified, and the node continues with its log and retries with a new file |
//! | reading a complete snapshot, as a node starts | if the disk reports damage, the file is put aside and the previous snapshot is used; other errors end the start |
//! | the same, for a follower | a warning; the leader takes another snapshot |
//! | removing an old snapshot | a log message |
//!
//! A failed sync is never repeated on the same file. A snapshot counts only once it is durable, so
//! a failed one costs nothing but time.

mod disk;
mod files;
mod manager;
mod memory;
mod read_only;
mod receiver;
#[cfg(test)]
mod tests;

use std::io;
use std::path::{Path, PathBuf};

use amaters_cluster_core::{EntryId, Input, NodeId};
use thiserror::Error;

use crate::wal::disk::is_damage;

pub use amaters_cluster_core::message::{InstallSnapshotRequest, InstallSnapshotResponse};
pub use amaters_cluster_core::{SnapshotConfig, SnapshotMetadata, SnapshotPolicy, StoredSnapshot};
pub use disk::DiskSnapshotStore;
pub use manager::{Snapshot, SnapshotManager};
pub use memory::MemorySnapshots;
pub use read_only::ReadOnlySnapshots;
pub use receiver::{ReceiveError, SnapshotReceiver};

/// The former name of [`ReadOnlySnapshots`].
#[deprecated(since = "0.2.1", note = "renamed to `ReadOnlySnapshots`")]
pub type ShownSnapshots = ReadOnlySnapshots;

/// Stores a node's snapshots. The node's thread calls it, so [`SnapshotStore::submit`] must not
/// wait for the disk.
///
/// Jobs are executed in order, and their results are passed to the [`OnSnapshot`] that the store
/// was opened with.
pub trait SnapshotStore: Send + 'static {
    /// Lists the complete snapshots, newest first. Called before the first job.
    ///
    /// # Errors
    /// An I/O error.
    fn list(&mut self) -> Result<Vec<StoredSnapshot>, SnapshotStoreError>;

    /// Reads up to `max_bytes` of a complete snapshot from `offset`; empty at the end. Called
    /// before the first job, and may wait for the disk.
    ///
    /// # Errors
    /// An I/O error, or the snapshot does not exist.
    fn read(&mut self, id: EntryId, offset: u64, max_bytes: usize) -> Result<Vec<u8>, SnapshotStoreError>;

    /// Puts aside a snapshot that can't be decoded, so that it is no longer listed. Called before
    /// the first job.
    ///
    /// # Errors
    /// An I/O error.
    fn put_aside(&mut self, id: EntryId) -> Result<(), SnapshotStoreError>;

    /// Queues a job, and returns at once.
    fn submit(&mut self, job: SnapshotJob);
}

/// A job for a snapshot store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SnapshotJob {
    /// Writes a part. Offset 0 starts the snapshot, again if necessary; other parts must follow the
    /// previous one. Only one snapshot is written at a time.
    Write {
        /// The snapshot.
        id: EntryId,
        /// The part's offset in bytes.
        offset: u64,
        /// The part.
        bytes: Vec<u8>,
    },
    /// Makes the snapshot durable. It is complete from then on.
    Finish {
        /// The snapshot.
        id: EntryId,
    },
    /// Discards an incomplete snapshot.
    Discard {
        /// The snapshot.
        id: EntryId,
    },
    /// Removes all complete snapshots except these.
    Retain {
        /// The snapshots to keep.
        ids: Vec<EntryId>,
    },
    /// Reads a part of a complete snapshot.
    Read {
        /// The snapshot.
        id: EntryId,
        /// The node that requested the part; returned with the bytes.
        reader: NodeId,
        /// The offset in bytes.
        offset: u64,
        /// The maximum number of bytes.
        max_bytes: usize,
    },
}

/// The result of a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SnapshotReport {
    /// Result of [`SnapshotJob::Write`]: all bytes before `end` are written, but may not be
    /// durable.
    Written {
        /// The snapshot.
        id: EntryId,
        /// The end's offset in bytes.
        end: u64,
    },
    /// Result of [`SnapshotJob::Finish`]: the snapshot is complete and durable.
    Stored {
        /// The snapshot.
        id: EntryId,
    },
    /// Result of [`SnapshotJob::Read`].
    Read {
        /// The snapshot.
        id: EntryId,
        /// The same as in the job.
        reader: NodeId,
        /// The same as in the job.
        offset: u64,
        /// The bytes; empty at the end, or if the snapshot does not exist.
        bytes: Vec<u8>,
    },
    /// The snapshot can't be written, and its incomplete file is removed.
    Failed {
        /// The snapshot.
        id: EntryId,
        /// The reason, for operators.
        reason: String,
    },
}

/// Reports are inputs of the core.
impl From<SnapshotReport> for Input {
    fn from(report: SnapshotReport) -> Self {
        match report {
            SnapshotReport::Written { id, end } => Self::SnapshotWritten { id, end },
            SnapshotReport::Stored { id } => Self::SnapshotStored { id },
            SnapshotReport::Read { id, reader, offset, bytes } => Self::SnapshotRead { id, reader, offset, bytes },
            SnapshotReport::Failed { id, reason } => Self::SnapshotFailed { id, reason },
        }
    }
}

/// Called with the result of each job, from any thread, or once with the error that ended the
/// store.
pub type OnSnapshot = Box<dyn FnMut(Result<SnapshotReport, SnapshotStoreError>) + Send>;

/// An error that ends the store, and with it the node.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum SnapshotStoreError {
    /// The operating system reported an error.
    #[error("can't {action} {}: {source}", .path.display())]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// A new snapshot could not be written.
    #[error("{reason}")]
    NotWritten {
        /// The reason, for operators.
        reason: String,
    },
    /// The snapshot does not exist.
    #[error("there is no snapshot {id}")]
    Missing {
        /// The requested snapshot.
        id: EntryId,
    },
}

/// Writes a snapshot into a directory. The caller must ensure that no node uses the directory
/// meanwhile, because a node removes incomplete snapshots when it starts.
pub struct NewSnapshot {
    files: files::SnapshotDirectory,
    id: EntryId,
    end: u64,
}

impl NewSnapshot {
    /// Starts a snapshot in an existing directory.
    pub fn begin(dir: &Path, id: EntryId) -> Result<Self, SnapshotStoreError> {
        let mut this = Self { files: files::SnapshotDirectory::beside(dir), id, end: 0 };
        this.push(&[])?;
        Ok(this)
    }

    /// Appends bytes.
    pub fn push(&mut self, bytes: &[u8]) -> Result<(), SnapshotStoreError> {
        let report = self.files.write(self.id, self.end, bytes);
        self.end += bytes.len() as u64;
        or_not_written(report)
    }

    /// Makes the snapshot durable and complete.
    pub fn finish(mut self) -> Result<(), SnapshotStoreError> {
        or_not_written(self.files.finish(self.id))
    }
}

fn or_not_written(report: Option<SnapshotReport>) -> Result<(), SnapshotStoreError> {
    match report {
        Some(SnapshotReport::Written { .. } | SnapshotReport::Stored { .. }) => Ok(()),
        Some(SnapshotReport::Failed { reason, .. }) => Err(SnapshotStoreError::NotWritten { reason }),
        Some(SnapshotReport::Read { .. }) | None => {
            Err(SnapshotStoreError::NotWritten { reason: "the snapshot was not begun".to_owned() })
        }
    }
}

impl SnapshotStoreError {
    /// Whether the disk reports damaged data.
    pub(crate) fn is_damage(&self) -> bool {
        matches!(self, Self::Io { source, .. } if is_damage(source))
    }

    fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { action, path: path.to_owned(), source }
    }
}
