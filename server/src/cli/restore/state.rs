//! The state on its way from a backup through the archives. After each step it is a backup, too, and so
//! is restored like any other.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};

use amaters_cluster::archive::Lineage;
use amaters_cluster_core::{DirectoryId, Member, NodeId};
use anyhow::{Context as _, Result, anyhow};

use super::archives::{BackupEnd, Part};
use super::replay::{LastWrite, Replay};
use super::runs::TWO_LOGS;
use super::until::Until;
use super::{BackupKeys, VerifiedBackup, check, next_piece};
use crate::cli::offline_keys::{OfflineKeys, offline_config};

/// The state that was restored so far.
pub(super) struct RestoredState<'a> {
    /// The backup with this state: at first, the one that was given.
    pub(super) file: PathBuf,
    pub(super) backup: VerifiedBackup,
    /// The keys of the file; `None` if it is not encrypted.
    pub(super) keys: Option<OfflineKeys>,
    /// The last write from an archive.
    pub(super) last_write: Option<LastWrite>,
    /// The directory for later files.
    pub(super) later: &'a Path,
    /// The new node.
    pub(super) id: NodeId,
}

impl RestoredState<'_> {
    /// Applies archived entries up to a time.
    pub(super) fn apply(&mut self, parts: &[Part], until: Until) -> Result<()> {
        if parts.is_empty() {
            return Ok(());
        }
        let mut replay = Replay::new(&self.file, offline_config(self.keys.as_ref(), self.id)?)?;
        self.last_write = replay.apply(parts, until.timestamp())?.or(self.last_write);
        if !replay.has_advanced(self.backup.end.last) {
            return Ok(());
        }
        let next = self.next_file();
        replay.write_backup(&next)?;
        self.go_on_with(next)
    }

    /// Converts the state as an earlier restore did, so that the entries of that cluster follow it.
    pub(super) fn repeat_restore(&mut self, lineage: &Lineage) -> Result<()> {
        let BackupEnd { cluster, last, time, is_sealed } = self.backup.end;
        // A node that has forgotten a term may use it again, at a later time.
        if (cluster, last) != (lineage.parent, lineage.last) || time > lineage.time {
            let (child, expected) = (lineage.cluster, lineage.last);
            return Err(
                anyhow!("cluster {child} began with another entry {expected} than the archives have").context(TWO_LOGS)
            );
        }
        let original = self.keys.take();
        self.keys = original.as_ref().map(|keys| keys.in_cluster(&lineage.name));
        // The members and their disks don't matter: the last step replaces them.
        let (founder, directory) = (Member { id: self.id, address: String::new() }, DirectoryId([1; 8]));
        let ciphers = BackupKeys { original, copy: self.keys.clone() };
        let mut copying = ciphers.copying(lineage.cluster, founder, directory, is_sealed)?;
        let next = self.next_file();
        let (mut from, mut to) = (File::open(&self.file)?, File::create_new(&next)?);
        while let Some(piece) = next_piece(&mut from)? {
            let mut copy = Vec::new();
            copying.push(&piece, &mut copy)?;
            to.write_all(&copy).context("the restored state can't be written")?;
        }
        copying.finish()?;
        self.go_on_with(next)
    }

    /// A new name: each step leads to a later entry.
    fn next_file(&self) -> PathBuf {
        self.later.join(format!("after-{}", self.backup.end.last.index))
    }

    fn go_on_with(&mut self, next: PathBuf) -> Result<()> {
        self.backup = check(&next, self.keys.as_ref()).context("internal error: the restored state is not valid")?;
        let before = std::mem::replace(&mut self.file, next);
        if before.starts_with(self.later) {
            fs::remove_file(before)?;
        }
        Ok(())
    }
}
