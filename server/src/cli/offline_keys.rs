//! Reads the files of a stopped node, with the cluster's keys if they are encrypted.

use std::fs;
use std::path::{Path, PathBuf};

use amaters_cluster_core::sealing::{Boot, LogName, SnapshotKeys};
use amaters_cluster_core::{
    Config, Encryption, EntryEncryptor, EntryId, GroupId, KeyRing, Node, NodeId, SnapshotError,
};
use anyhow::{Context as _, Result, anyhow};

use super::key::KeySource;
use amaters_cluster::encryption::{self, KeyProvider as _};
use amaters_cluster::snapshot::SnapshotManager;

/// The Raft group whose log is read. A process has only one so far.
const GROUP: GroupId = GroupId(0);

/// Amount of a snapshot that is read at once.
const PIECE_BYTES: usize = 1 << 20;

/// Decrypts the files of a cluster.
#[derive(Clone)]
pub(super) struct OfflineKeys {
    cluster: String,
    keys: KeyRing,
}

impl OfflineKeys {
    /// Loads the keys of a source; `None` if none is given.
    pub(super) fn new(source: &KeySource, cluster: &str) -> Result<Option<Self>> {
        let Some(provider) = source.clone().provider() else { return Ok(None) };
        encryption::forbid_core_dumps()?;
        Ok(Some(Self { cluster: cluster.to_owned(), keys: provider.load()? }))
    }

    /// The same keys for another cluster name.
    pub(super) fn in_cluster(&self, cluster: &str) -> Self {
        Self { cluster: cluster.to_owned(), keys: self.keys.clone() }
    }

    /// Configuration to read a node's own files.
    pub(super) fn config(&self, id: NodeId) -> Result<Config> {
        let encryption = Encryption { cluster: self.cluster.clone(), boot: new_boot()?, keys: self.keys.clone() };
        Ok(Config { encryption: Some(encryption), ..Config::new(id, vec![id]) })
    }

    /// Decrypts snapshots.
    pub(super) fn snapshot_keys(&self) -> Result<SnapshotKeys> {
        Ok(SnapshotKeys::new(self.name()?, self.keys.clone()))
    }

    /// Encrypts and decrypts as a node of the cluster.
    pub(super) fn encryptor(&self, id: NodeId) -> Result<EntryEncryptor> {
        Ok(EntryEncryptor::new(self.name()?, id, new_boot()?, self.keys.clone())?)
    }

    fn name(&self) -> Result<LogName> {
        Ok(LogName::new(self.cluster.clone(), GROUP)?)
    }
}

/// Configuration to read a node's files, with keys if they are encrypted.
pub(super) fn offline_config(offline_keys: Option<&OfflineKeys>, id: NodeId) -> Result<Config> {
    let config = offline_keys.map_or_else(|| Ok(Config::new(id, vec![id])), |offline_keys| offline_keys.config(id))?;
    let mut seed = [0; 8];
    getrandom::fill(&mut seed).context("the system has no random numbers")?;
    Ok(Config { seed: u64::from_le_bytes(seed), ..config })
}

/// Restores the newest intact snapshot, as a start does. Returns its last log entry.
pub(super) fn restore_newest_snapshot(
    node: &mut Node,
    dir: &Path,
    offline_keys: Option<&OfflineKeys>,
    node_id: NodeId,
) -> Result<Option<EntryId>> {
    let snapshots = dir.join("snapshots");
    let stored = if snapshots.is_dir() { SnapshotManager::new(&snapshots).list()? } else { Vec::new() };
    for snapshot in stored {
        let id = snapshot.id();
        let (mut effects, mut offset) = (Vec::new(), 0);
        let mut restore = || -> Result<(), RestoreFailure> {
            loop {
                let bytes = snapshot.read(offset, PIECE_BYTES).map_err(|error| RestoreFailure::File(error.into()))?;
                if bytes.is_empty() {
                    return Ok(());
                }
                offset += bytes.len() as u64;
                node.restore(&bytes, &mut effects)?;
                effects.clear();
            }
        };
        match restore() {
            Ok(()) => return Ok(Some(id)),
            Err(RestoreFailure::File(error)) => return Err(error),
            Err(RestoreFailure::Bytes(error @ (SnapshotError::Tampered(_) | SnapshotError::MissingKey(_)))) => {
                return Err(anyhow!(error).context(format!("snapshot {id}")));
            }
            Err(RestoreFailure::Bytes(error)) => {
                println!("snapshot {id} is damaged, so the previous one is used, as at a start: {error}");
                *node = Node::new(offline_config(offline_keys, node_id)?)?;
            }
        }
    }
    Ok(None)
}

/// Why a snapshot could not be restored.
enum RestoreFailure {
    File(anyhow::Error),
    Bytes(SnapshotError),
}

impl From<SnapshotError> for RestoreFailure {
    fn from(error: SnapshotError) -> Self {
        Self::Bytes(error)
    }
}

/// Whether a directory has files with this extension.
pub(super) fn has_files(dir: &Path, extension: &str) -> bool {
    let has_extension = |path: PathBuf| path.extension().is_some_and(|its| its == extension);
    fs::read_dir(dir).is_ok_and(|mut entries| entries.any(|entry| entry.is_ok_and(|entry| has_extension(entry.path()))))
}

/// Error for a directory that is not a node's data directory.
pub(super) fn not_found(dir: &Path, what: &str) -> anyhow::Error {
    match fs::read_dir(dir) {
        Ok(_) => anyhow!("there is no {what} in {}: expected a node's data directory", dir.display()),
        Err(error) => anyhow!("{} can't be read: {error}", dir.display()),
    }
}

fn new_boot() -> Result<Boot> {
    let mut boot = Boot::default();
    getrandom::fill(&mut boot.0).context("the system has no random numbers")?;
    Ok(boot)
}
