//! A node's data directory: its layout, its owner, and the lock that reserves it for one process.
//!
//! ```text
//! DIR/lock        locked exclusively while the node runs; contains its process id
//! DIR/identity    the node, its cluster, and whether other members could restore it
//! DIR/addresses   where the other nodes are; the transport writes it
//! DIR/wal/        the journal: votes, entries, and the journal's unique id
//! DIR/snapshots/  snapshots
//! ```
//!
//! Only the journal records the votes and entries that a node has acknowledged. A node that has
//! lost its journal does not vote until the other members have sent it all data, so starting it is
//! safe. If it has no other members, the start is refused, because it would continue without any
//! data.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use amaters_cluster_core::ClusterId;

use crate::wal::disk::{create_dir, is_full};
use crate::wal::held_lock::HeldLock;

mod error;
mod identity;
#[cfg(test)]
mod tests;

pub use error::DataDirError;
pub use identity::{Identity, identity_of};

use error::failed;
use identity::{ClusterFacts, parse_identity, write_identity};

/// The directory, within a data directory, that a restore from a backup writes to. While it exists,
/// the data is incomplete, and no node starts.
pub const RESTORING: &str = ".restoring";

/// An open data directory, locked until this is dropped.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    identity: Identity,
    membership: Mutex<ClusterFacts>,
    /// Released on drop, and by the operating system if the process crashes.
    _lock: HeldLock,
}

impl DataDir {
    /// Creates the directory if necessary, locks it, and checks its owner. A new directory gets its
    /// owner only when the journal is created ([`DataDir::claim`]), so a start that fails earlier
    /// has no effect.
    ///
    /// # Errors
    /// The directory can't be created, read or written; another process uses it; it belongs to
    /// another node, cluster, version or state machine, or to the npm package; or the journal is
    /// missing and can't be restored from other members.
    pub fn open(path: &Path, identity: &Identity) -> Result<Self, DataDirError> {
        create_dir(path).map_err(failed("create", path))?;
        // Checked before the lock file is created, because the npm package's node refuses a
        // directory that has one.
        if path.join("node.json").exists() {
            return Err(DataDirError::OfNpm { path: path.to_owned() });
        }
        let lock = HeldLock(lock(path)?); // a restore in progress holds it
        if path.join(RESTORING).exists() {
            return Err(DataDirError::Restoring { path: path.to_owned() });
        }
        let (identity, membership) = (identity.clone(), Mutex::default());
        let mut dir = Self { path: path.to_owned(), identity, membership, _lock: lock };
        dir.check_identity()?;
        Ok(dir)
    }

    /// Durably makes this node the directory's owner if it has none. Must be called before anything
    /// is stored in it.
    ///
    /// # Errors
    /// The directory can't be written.
    pub fn claim(&self) -> Result<(), DataDirError> {
        if self.path.join("identity").exists() {
            return Ok(());
        }
        write_identity(&self.path, &self.identity, *self.membership())
    }

    /// The id of the node's cluster; zeros until it belongs to one.
    #[must_use]
    pub fn cluster_id(&self) -> ClusterId {
        self.membership().cluster
    }

    /// Whether the node is one of at most two voters. Then no majority could restore it if it lost
    /// its journal.
    #[must_use]
    pub fn is_alone(&self) -> bool {
        self.membership().alone
    }

    /// Durably records the node's cluster, and whether the node is [alone](Self::is_alone).
    ///
    /// # Errors
    /// The directory can't be written.
    pub fn belongs_to(&self, cluster: ClusterId, alone: bool) -> Result<(), DataDirError> {
        let (mut known, new) = (self.membership(), ClusterFacts { cluster, alone });
        if new != *known {
            // Updated after the write, so that the next call repeats a failed one.
            write_identity(&self.path, &self.identity, new)?;
            *known = new;
        }
        Ok(())
    }

    /// The path of the directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The path of the journal, which may not exist yet.
    #[must_use]
    pub fn wal(&self) -> PathBuf {
        self.path.join("wal")
    }

    /// The path of the snapshots, which may not exist yet.
    #[must_use]
    pub fn snapshots(&self) -> PathBuf {
        self.path.join("snapshots")
    }

    /// Whether nothing has been stored here yet: the node belongs to no cluster and has no journal.
    ///
    /// # Errors
    /// The directory can't be read.
    pub fn is_blank(&self) -> Result<bool, DataDirError> {
        Ok(self.cluster_id().is_none() && !self.has_journal()?)
    }

    fn membership(&self) -> MutexGuard<'_, ClusterFacts> {
        self.membership.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the journal has any segment.
    fn has_journal(&self) -> Result<bool, DataDirError> {
        let wal = self.wal();
        let names = match fs::read_dir(&wal) {
            Ok(entries) => entries.map(|entry| entry.map(|entry| entry.file_name())).collect::<Result<Vec<_>, _>>(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            Err(error) => Err(error),
        };
        Ok(names
            .map_err(failed("read", &wal))?
            .iter()
            .any(|name| Path::new(name).extension().is_some_and(|extension| extension == "wal")))
    }

    fn check_identity(&mut self) -> Result<(), DataDirError> {
        let file = self.path.join("identity");
        let text = match fs::read(&file) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(failed("read", &file)(error)),
        };
        let (found, membership) = match parse_identity(&self.path, &file, &String::from_utf8_lossy(&text)) {
            Err(DataDirError::NoIdentity { reason, .. }) => return self.replace_identity(&file, &reason),
            parsed => parsed?,
        };
        let (path, expected) = (self.path.clone(), self.identity.clone());
        if (&found.cluster, found.node) != (&expected.cluster, expected.node) {
            return Err(DataDirError::Foreign { path, found: Box::new(found), expected: Box::new(expected) });
        }
        self.membership = Mutex::new(membership);
        if !self.is_blank()? && found.sealed != expected.sealed {
            return Err(DataDirError::OtherEncryption { path, sealed: found.sealed });
        }
        if !self.is_blank()? && is_other(&found.machine, &expected.machine) {
            return Err(DataDirError::OtherMachine { path, found: found.machine, expected: expected.machine });
        }
        if expected.machine.is_empty() {
            self.identity.machine.clone_from(&found.machine);
        }
        // As long as nothing is stored, a new start may use other settings, because the previous
        // one may have failed for lack of a key. If an existing log only lacks the state machine's
        // name, the next change of the members adds it ([`DataDir::belongs_to`]).
        if found != self.identity && (self.is_blank()? || !found.machine.is_empty()) {
            write_identity(&self.path, &self.identity, membership)?;
        }
        if membership.cluster.is_none() || self.has_journal()? {
            return Ok(());
        }
        if membership.alone {
            return Err(DataDirError::JournalGone { path: self.wal(), node: found.node });
        }
        tracing::error!(
            "the journal of this node is gone from {}: was it removed, or is a file system not mounted? The node has no \
             vote until the others have brought it everything",
            self.wal().display()
        );
        Ok(())
    }

    /// Replaces a damaged identity file. Journal and command line contain the same facts, and the
    /// core checks that they belong to the same node.
    fn replace_identity(&self, file: &Path, reason: &str) -> Result<(), DataDirError> {
        let aside = file.with_extension("damaged");
        fs::rename(file, &aside).map_err(failed("put aside", file))?;
        tracing::warn!(
            "{} was damaged ({reason}): it was moved to {}, and has been replaced",
            file.display(),
            aside.display()
        );
        Ok(())
    }
}

/// Whether two state machines are known to be different. An empty name is unknown, and may be any.
fn is_other(found: &str, expected: &str) -> bool {
    !found.is_empty() && !expected.is_empty() && found != expected
}

/// Takes the lock, and writes the process id into its file.
pub fn lock(dir: &Path) -> Result<File, DataDirError> {
    let path = dir.join("lock");
    // The file is not truncated when it is opened, because it may contain the current holder's
    // process id.
    let opened = OpenOptions::new().create(true).truncate(false).write(true).open(&path);
    let mut file = opened.map_err(failed("write to", &path))?;
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => {
            let holder = fs::read_to_string(&path).ok().map(|pid| pid.trim().to_owned()).filter(|pid| !pid.is_empty());
            return Err(DataDirError::InUse { path: dir.to_owned(), holder });
        }
        Err(TryLockError::Error(error)) => return Err(failed("lock", &path)(error)),
    }
    // Overwrites the old id and then truncates the file, which needs no space on most file systems.
    let id = format!("{}\n", std::process::id());
    match file.write_all(id.as_bytes()).and_then(|()| file.set_len(id.len() as u64)) {
        // On btrfs it does. The id only serves an error message, which must not name the old one.
        Err(error) if is_full(&error) => drop(file.set_len(0)),
        written => written.map_err(failed("write to", &path))?,
    }
    Ok(file)
}
