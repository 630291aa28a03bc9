//! The data directory that a restore creates. It may be a mount point or a link, which can't be
//! replaced as a whole, so the files are written to a directory inside it, and moved when they are
//! complete.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use amaters_cluster::archive::Lineage;
use amaters_cluster::durable::data_dir::{RESTORING, lock};
use amaters_cluster::durable::{create_dir, sync_dir};
use anyhow::{Context as _, Result, bail};

/// Directory that new file systems contain, and that a restore ignores.
const LOST_AND_FOUND: &str = "lost+found";

/// The name of the lock file in a data directory.
const LOCK: &str = "lock";

/// What a restore creates in a data directory.
const PARTS: [&str; 5] = ["identity", "identity.tmp", Lineage::FILE, "wal", "snapshots"];

/// A data directory that is being restored. While it has the staging directory, no node starts with
/// it, and the restore can be repeated.
pub(super) struct StagingDirectory {
    data_dir: PathBuf,
    path: PathBuf,
    /// Lock of the data directory, so that no node and no other restore uses it meanwhile.
    _lock: File,
}

impl StagingDirectory {
    /// Creates the directories, and removes what an interrupted restore has left.
    pub(super) fn create(data_dir: &Path) -> Result<Self> {
        create_dir(data_dir).with_context(|| format!("can't create {}", data_dir.display()))?;
        expect_no_other_files(data_dir)?; // before a lock file is created among them
        let lock = lock(data_dir)?;
        expect_no_other_files(data_dir)?; // another restore may have just completed
        let path = data_dir.join(RESTORING);
        for name in PARTS {
            remove(&data_dir.join(name)).with_context(|| format!("can't remove {name} of an interrupted restore"))?;
        }
        sync_dir(data_dir)?;
        remove(&path)?; // last, since no node starts while it exists
        create_dir(&path).with_context(|| format!("can't create {}", path.display()))?;
        Ok(Self { data_dir: data_dir.to_owned(), path, _lock: lock })
    }

    /// The directory to write the files to.
    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Removes the files of a restore that has failed.
    pub(super) fn discard(self) {
        let _ = fs::remove_dir_all(&self.path); // otherwise, the next restore does it
    }

    /// Moves the files to their places.
    pub(super) fn complete(&self) -> io::Result<()> {
        for name in names(&self.path)?.iter().filter(|name| *name != LOCK) {
            fs::rename(self.path.join(name), self.data_dir.join(name))?;
        }
        sync_dir(&self.data_dir)?;
        fs::remove_dir_all(&self.path)?;
        sync_dir(&self.data_dir)
    }
}

/// Fails if the directory contains anything but the remains of an interrupted restore.
fn expect_no_other_files(data_dir: &Path) -> Result<()> {
    let names = names(data_dir).with_context(|| format!("can't read {}", data_dir.display()))?;
    let is_interrupted = names.iter().any(|name| name == RESTORING);
    let is_ours = |name: &str| name == RESTORING || name == LOCK || is_interrupted && PARTS.contains(&name);
    match names.iter().find(|name| !is_ours(name)) {
        None => Ok(()),
        Some(name) => {
            bail!("{} is not empty, it contains {name}: expected an empty or new directory", data_dir.display())
        }
    }
}

/// The names of all files except [`LOST_AND_FOUND`].
fn names(dir: &Path) -> io::Result<Vec<String>> {
    let names = fs::read_dir(dir)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    names.filter(|name| name.as_ref().map_or(true, |name| name != LOST_AND_FOUND)).collect()
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) if error.kind() == ErrorKind::NotADirectory => fs::remove_file(path),
        removed => removed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interrupted_restore_is_repeated_and_other_files_are_kept() {
        let parent = tempfile::tempdir().unwrap();
        let dir = parent.path().join("data");
        fs::create_dir_all(dir.join(LOST_AND_FOUND)).unwrap();
        let staging = StagingDirectory::create(&dir).unwrap();
        fs::write(staging.path().join("identity"), "half").unwrap();
        fs::write(dir.join("identity"), "moved already").unwrap();
        let interrupted = staging.path().to_owned();
        drop(staging);
        fs::write(dir.join("backup"), "of the user").unwrap();
        let error = StagingDirectory::create(&dir).err().expect("it is not empty").to_string();
        assert!(error.contains("it contains backup"), "{error}");
        fs::remove_file(dir.join("backup")).unwrap();

        let staging = StagingDirectory::create(&dir).unwrap();
        assert!(!dir.join("identity").exists());
        fs::write(staging.path().join("identity"), "whole").unwrap();
        staging.complete().unwrap();
        drop(staging);
        assert_eq!(fs::read_to_string(dir.join("identity")).unwrap(), "whole");
        assert!(dir.join(LOST_AND_FOUND).exists() && !interrupted.exists());

        let error = StagingDirectory::create(&dir).err().expect("it is in use").to_string();
        assert!(error.contains("is not empty, it contains identity"), "{error}");
    }
}
