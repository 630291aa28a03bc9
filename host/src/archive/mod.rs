//! The archive: a copy of all committed entries on another disk, from which `ukehi restore --until`
//! restores the state of an earlier time.
//!
//! # Why not copies of the journal's segments
//!
//! A journal also has entries that were never committed, and nothing in it tells which. Its segments
//! are removed after compactions, and one of them may be rewritten at any time by a repair. So the
//! archive has files of its own, with committed entries only, each once and in order. The entries
//! are those of the journal, byte for byte: an encrypted log stays encrypted, and its chain can be
//! verified.
//!
//! # Never in the way of the node
//!
//! The node's thread passes on the operations that the journal has encoded, which it no longer needs
//! itself, and the last applied index. Both take a short lock and no I/O. A thread writes and syncs
//! the files once a second. If that fails, it tries again, and further entries wait in memory up to a
//! limit. Then the oldest of them are dropped, which leaves a gap.
//!
//! At a start, the journal still has the entries that the archive lacks. So neither a crash nor a
//! restart makes a gap. A snapshot of the leader does: it contains the effects of entries that this
//! node never gets. The archives of other nodes have them.
//!
#![doc = include_str!("format.md")]

mod backlog;
mod end;
mod error;
mod files;
mod format;
mod lineage;
mod metrics;
mod reader;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::error::Error as _;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, Weak};
use std::thread;
use std::time::Duration;

use amaters_cluster_core::{ArchivedEntries, ClusterId, LogIndex, NodeId, Operation};
use prometheus::{IntCounter, Registry};

use crate::durable::DataDir;
use backlog::Backlog;
use files::ArchiveFiles;

pub use error::ArchiveError;
pub use format::ArchiveHeader;
pub use lineage::{Branching, Lineage};
pub use reader::{ArchiveReader, archive_files, first_index, replaced_archives};

/// How long entries are gathered before they are written together. One sync for each second costs
/// little, even on the disk of the journal.
const GATHER: Duration = Duration::from_secs(1);

/// The pause before a failed write is repeated.
const RETRY: Duration = Duration::from_secs(5);

/// How long a closing node waits for the archive's disk. The next start archives the rest.
const CLOSE: Duration = Duration::from_secs(2);

/// The archive of a running node. Dropping it writes the remaining entries, unless the disk takes too
/// long.
#[derive(Debug)]
pub(crate) struct Archive {
    state: Arc<ArchiveState>,
    /// Disconnected when the thread has ended.
    ended: Mutex<Receiver<()>>,
    /// The thread needs the cluster's id from it, even for the last entries.
    _data_dir: Arc<DataDir>,
}

/// The state that the node shares with the archive's thread.
#[derive(Debug, Default)]
struct ArchiveState {
    queue: Mutex<ArchiveQueue>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct ArchiveQueue {
    backlog: Backlog,
    /// Whether the thread waits for entries, and was not notified yet.
    is_awaited: bool,
    closed: bool,
}

/// What the archive's thread needs.
struct ArchiveTask {
    dir: PathBuf,
    node: NodeId,
    /// Tells the cluster's id. Weak, because a hanging archive disk must not keep the data directory
    /// locked.
    data_dir: Weak<DataDir>,
    state: Arc<ArchiveState>,
    gaps: IntCounter,
    files: Option<ArchiveFiles>,
    /// The last entry that was archived since the start.
    archived: LogIndex,
}

/// Registers the metrics of a node without an archive.
pub(crate) fn register_without_archive(registry: &Registry) {
    metrics::register(registry, None);
}

impl Archive {
    /// Archives the entries of a node in `dir`. Starts the thread, which opens the directory.
    pub(crate) fn start(dir: &Path, node: NodeId, data_dir: &Arc<DataDir>, registry: &Registry) -> Self {
        let state = Arc::new(ArchiveState::default());
        let task = ArchiveTask {
            dir: dir.to_owned(),
            node,
            data_dir: Arc::downgrade(data_dir),
            state: Arc::clone(&state),
            gaps: metrics::register(registry, Some(&state)),
            files: None,
            archived: LogIndex::NONE,
        };
        let (running, ended) = mpsc::channel();
        if let Err(error) = thread::Builder::new().name("archive".to_owned()).spawn(move || task.run(running)) {
            tracing::error!("nothing is archived until the next start, since its thread can't be started: {error}");
            state.lock().closed = true;
        }
        Self { state, ended: Mutex::new(ended), _data_dir: Arc::clone(data_dir) }
    }

    /// The journal is about to be read.
    pub(crate) fn begin_recovery(&self) {
        self.state.lock().backlog.begin_recovery();
    }

    /// Takes an operation that was read from the journal.
    pub(crate) fn recovered(&self, operation: &Operation) {
        self.state.lock().backlog.recover(operation);
    }

    /// Takes new operations of the journal, after all earlier ones.
    pub(crate) fn appended(&self, operations: Vec<Operation>) {
        let mut queue = self.state.lock();
        if !queue.closed {
            operations.into_iter().for_each(|operation| queue.backlog.add(operation));
        }
    }

    /// All entries up to this one are committed.
    pub(crate) fn committed(&self, last: LogIndex) {
        let mut queue = self.state.lock();
        queue.backlog.commit(last);
        if queue.backlog.is_ready() && std::mem::take(&mut queue.is_awaited) {
            drop(queue);
            self.state.changed.notify_one();
        }
    }
}

impl Drop for Archive {
    fn drop(&mut self) {
        self.state.lock().closed = true;
        self.state.changed.notify_one();
        let ended = self.ended.get_mut().unwrap_or_else(PoisonError::into_inner);
        if ended.recv_timeout(CLOSE) == Err(mpsc::RecvTimeoutError::Timeout) {
            tracing::warn!("the archive's disk takes too long: the next start archives the last entries");
        }
    }
}

impl ArchiveState {
    /// Waits for committed entries, and then for more. `None` once the archive is closed and all are
    /// taken.
    fn next_entries(&self) -> Option<VecDeque<ArchivedEntries>> {
        let mut queue = self.lock();
        loop {
            queue.is_awaited = true;
            let ready = self.changed.wait_while(queue, |queue| !queue.closed && !queue.backlog.is_ready());
            let ready = ready.unwrap_or_else(PoisonError::into_inner);
            let gathered = self.changed.wait_timeout_while(ready, GATHER, |queue| !queue.closed);
            queue = gathered.unwrap_or_else(PoisonError::into_inner).0;
            queue.is_awaited = false;
            if queue.backlog.is_ready() {
                return Some(queue.backlog.take());
            } else if queue.closed {
                return None;
            }
        }
    }

    /// Whether the archive was closed within a time.
    fn is_closed_within(&self, pause: Duration) -> bool {
        let waited = self.changed.wait_timeout_while(self.lock(), pause, |queue| !queue.closed);
        waited.unwrap_or_else(PoisonError::into_inner).0.closed
    }

    /// No thread panics while it holds the lock, and the queue would stay consistent even then.
    fn lock(&self) -> MutexGuard<'_, ArchiveQueue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ArchiveTask {
    /// The main function of the archive's thread. `_running` is dropped at its end.
    fn run(mut self, _running: Sender<()>) {
        while let Some(entries) = self.state.next_entries() {
            let mut failures = 0;
            while let Err(error) = self.write(&entries) {
                if failures == 0 {
                    self.report(&error);
                }
                failures += 1;
                if self.state.is_closed_within(RETRY) {
                    return; // the next start archives these entries
                }
            }
            if failures > 0 {
                tracing::info!("the archive in {} can be written again, and continues", self.dir.display());
            }
        }
    }

    fn write(&mut self, entries: &VecDeque<ArchivedEntries>) -> Result<(), ArchiveError> {
        let mut files = match self.files.take() {
            Some(files) => files,
            None => {
                let mut files = ArchiveFiles::open(&self.dir, self.cluster()?, self.node, self.archived)?;
                files.keep_lineage(self.lineage())?;
                tracing::info!("archives writes in {}, after entry {}", self.dir.display(), files.last());
                files
            }
        };
        let written = files.write(entries);
        // After other errors than a full disk, the directory may have changed.
        let is_usable = written.as_ref().err().is_none_or(ArchiveError::is_full);
        let last = files.last();
        self.files = Some(files).filter(|_| is_usable);
        for (first, last) in written? {
            self.gaps.inc();
            tracing::warn!(
                "the archive in {} lacks entries {first} to {last}: other nodes may have archived them. Make a new \
                 backup, from which any later time can be restored",
                self.dir.display()
            );
        }
        self.archived = last;
        self.state.lock().backlog.written();
        Ok(())
    }

    /// The cluster's id, which the data directory has before any entry is committed.
    fn cluster(&self) -> Result<ClusterId, ArchiveError> {
        let cluster = self.data_dir.upgrade().map(|data_dir| data_dir.cluster_id()).filter(|id| !id.is_none());
        let unknown = || io::Error::other("the node's cluster is not known yet");
        cluster.ok_or_else(|| ArchiveError::io("write to", &self.dir)(unknown()))
    }

    /// The origin of a restored or recovered cluster, if this is its first node.
    fn lineage(&self) -> Option<Lineage> {
        let dir = self.data_dir.upgrade()?.path().to_owned();
        Lineage::read(&dir).unwrap_or_else(|error| {
            tracing::warn!("{error}: backups from before this cluster don't lead to its archive. Make a new backup");
            None
        })
    }

    fn report(&self, error: &ArchiveError) {
        let cause = error.source().and_then(|cause| cause.downcast_ref::<io::Error>());
        let advice = match cause.filter(|_| self.files.is_none()).map(io::Error::kind) {
            Some(io::ErrorKind::NotFound) => ". Create the directory, or mount its disk",
            // The directory below a mounted disk usually belongs to root.
            Some(io::ErrorKind::PermissionDenied) => ". Mount its disk, or let the node's user write there",
            _ => "",
        };
        tracing::error!(
            "nothing is archived in {} at present, and every {} s it is tried again. The node itself works. {error}{advice}",
            self.dir.display(),
            RETRY.as_secs()
        );
    }
}
