//! The lines of history in archives, like the timelines of PostgreSQL.
//!
//! A restore or a recovery makes a cluster with a new id, which may go on writing into the same
//! archive. Only the operator knows whether that is the production or a copy of it. So a restore
//! refuses to choose, and follows the [`Lineage`] of the cluster that the operator names.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use amaters_cluster::archive::{ArchiveError, ArchiveReader, Branching, Lineage, archive_files, replaced_archives};
use amaters_cluster_core::{ClusterId, Timestamp};
use anyhow::{Result, anyhow, ensure};

use super::archives::{BackupEnd, utc};
use super::runs::{Contents, hides_records};
use super::until::Until;
use crate::cli::Advice;

/// All that the archives have, as seen from a backup.
#[derive(Debug)]
pub(super) struct Histories {
    backup: BackupEnd,
    clusters: BTreeMap<ClusterId, History>,
    /// Directories with entries that a node's log has lost since.
    replaced: BTreeSet<PathBuf>,
    /// The directories that were given, each with its clusters.
    given: Vec<(PathBuf, BTreeSet<ClusterId>)>,
}

/// The archives of one cluster.
#[derive(Debug, Default)]
struct History {
    /// Those of each node are in the order of their entries.
    files: Vec<PathBuf>,
    lineage: Option<Lineage>,
}

impl Histories {
    /// Lists the files in these directories.
    pub(super) fn read(dirs: &[PathBuf], backup: &BackupEnd) -> Result<Self> {
        let mut this =
            Self { backup: *backup, clusters: BTreeMap::new(), replaced: BTreeSet::new(), given: Vec::new() };
        for dir in dirs {
            let files = archive_files(dir)?;
            ensure!(
                !files.is_empty(),
                "there is no archive in {}: expected the directory of `--archive`",
                dir.display()
            );
            let clusters = files.into_iter().map(|path| this.add(path)).collect::<Result<_>>()?;
            this.given.push((dir.clone(), clusters));
            this.replaced.extend(replaced_archives(dir)?);
        }
        Ok(this)
    }

    /// Adds a file, and returns its cluster.
    fn add(&mut self, path: PathBuf) -> Result<ClusterId> {
        let cluster = match ArchiveReader::open(&path) {
            Err(ArchiveError::Damaged { .. }) => cluster_in_path(&path).unwrap_or(self.backup.cluster),
            opened => opened?.header().cluster,
        };
        let history = self.clusters.entry(cluster).or_default();
        if history.lineage.is_none() {
            // Without it, the cluster is still named, but can't be followed.
            let lineage = path.parent().and_then(|dir| Lineage::read(dir).ok().flatten());
            history.lineage = lineage.filter(|lineage| lineage.cluster == cluster);
        }
        history.files.push(path);
        Ok(cluster)
    }

    /// The files of a cluster.
    pub(super) fn files(&self, cluster: ClusterId) -> &[PathBuf] {
        self.clusters.get(&cluster).map_or(&[], |history| &history.files)
    }

    /// The clusters that lead from the backup's to the one to follow, oldest first; none if that is
    /// the backup's own.
    ///
    /// # Errors
    /// There are several lines of history up to that time, and none was chosen; the chosen one does
    /// not come from the backup; or a directory has nothing of it.
    pub(super) fn line(&self, follow: Option<ClusterId>, until: Until) -> Result<Vec<&Lineage>> {
        let line = match follow {
            Some(cluster) => self.line_to(cluster).map_err(|reason| {
                anyhow!("cluster {cluster} can't be followed from this backup: {reason}")
                    .context(Advice("omit --follow to see the choices"))
            })?,
            None => self.expect_one_line(until).map(|()| Vec::new())?,
        };
        let wanted: BTreeSet<_> = line.iter().map(|lineage| lineage.cluster).chain([self.backup.cluster]).collect();
        if let Some((dir, others)) = self.given.iter().find(|(_, clusters)| clusters.is_disjoint(&wanted)) {
            let others: Vec<_> = others.iter().map(ToString::to_string).collect();
            return Err(anyhow!(
                "{} has no entries after the backup of cluster {}, only those of {}",
                dir.display(),
                self.backup.cluster,
                others.join(", ")
            ));
        }
        Ok(line)
    }

    /// The line from the backup to a cluster, or why there is none.
    fn line_to(&self, mut cluster: ClusterId) -> Result<Vec<&Lineage>, String> {
        let mut line: Vec<&Lineage> = Vec::new();
        while cluster != self.backup.cluster {
            let history = self.clusters.get(&cluster);
            let history = history.ok_or_else(|| format!("the archives have no entries of cluster {cluster}"))?;
            // Forged files could make a circle.
            let lineage = history.lineage.as_ref().filter(|_| line.len() < self.clusters.len()).ok_or_else(|| {
                format!(
                    "the archives don't show that cluster {cluster} comes from the backup's. Use a backup of that \
                     cluster, or add the archive of its first node"
                )
            })?;
            if lineage.sealed != self.backup.is_sealed {
                return Err(format!("only one of it and the backup is encrypted. Use a backup of cluster {cluster}"));
            }
            line.insert(0, lineage);
            cluster = lineage.parent;
        }
        match line.first() {
            Some(first) if first.last.index < self.backup.last.index => {
                Err("it has branched off before this backup. Use an earlier backup, or one of that cluster".to_owned())
            }
            _ => Ok(line),
        }
    }

    fn expect_one_line(&self, until: Until) -> Result<()> {
        let mut choices = Vec::new();
        for (&cluster, history) in self.clusters.iter().filter(|(cluster, _)| **cluster != self.backup.cluster) {
            choices.extend(self.other_cluster(cluster, history, until)?);
        }
        for dir in &self.replaced {
            let files = archive_files(dir)?;
            if let Some(unreadable) = unreadable(&files)? {
                choices.push(format!("only --archive {}: {unreadable}", dir.display()));
            } else if let Some((_, ended)) =
                period(&files)?.filter(|&(began, ended)| self.overlaps(began, ended, until))
            {
                let (dir, ended) = (dir.display(), utc(ended));
                choices.push(format!("only --archive {dir}: entries until {ended} that the node's log has lost since"));
            }
        }
        if choices.is_empty() {
            return Ok(());
        }
        let own = period(self.files(self.backup.cluster))?.map_or(self.backup.time, |(_, ended)| ended);
        Err(anyhow!(
            "the archives have several lines of history after the backup:\n    --follow {}: the cluster of the \
             backup, with entries until {}\n    {}",
            self.backup.cluster,
            utc(own.max(self.backup.time)),
            choices.join("\n    ")
        )
        .context(Advice(
            "choose one. The newest may be that of a staging copy: `ukehi status --json` and the file `identity` in \
             a data directory show a `cluster_id`",
        )))
    }

    /// Describes a cluster if it may have entries between the backup and `until`.
    fn other_cluster(&self, cluster: ClusterId, history: &History, until: Until) -> Result<Option<String>> {
        let line = self.line_to(cluster);
        let choice = |entries: String| match &line {
            Ok(_) => format!("--follow {cluster}: {entries}"),
            Err(reason) => format!("cluster {cluster}, {entries}, can't be followed: {reason}"),
        };
        if let Some(unreadable) = unreadable(&history.files)? {
            return Ok(Some(choice(unreadable)));
        }
        let Some((began, ended)) = period(&history.files)? else { return Ok(None) };
        // The archive of a recovered cluster begins with entries of its parent.
        let began = history.lineage.as_ref().map_or(began, |lineage| began.max(lineage.time));
        // A descendant is newer than the backup, even if its clocks are behind.
        let is_newer = self.overlaps(began, ended, until) || line.is_ok() && began <= until.timestamp();
        let origin = history.lineage.as_ref().map_or_else(String::new, |lineage| {
            let Lineage { name, made_by, parent, time, .. } = lineage;
            let how = match made_by {
                Branching::Restore => "restored",
                Branching::Recovery => "recovered",
            };
            format!("'{name}', {how} from the state of {parent} at {}, ", utc(*time))
        });
        let entries = format!("{origin}with entries from {} until {}", utc(began), utc(ended));
        Ok(is_newer.then(|| choice(entries)))
    }

    /// Whether a period has times after the backup, and up to `until`.
    fn overlaps(&self, began: Timestamp, ended: Timestamp, until: Until) -> bool {
        ended > self.backup.time && began <= until.timestamp()
    }
}

/// Describes the first of these files whose entries can't be read, and so may be of any time.
fn unreadable(files: &[PathBuf]) -> Result<Option<String>> {
    for path in files {
        if hides_records(path)? {
            return Ok(Some(format!("with entries of unknown times in the damaged file {}", path.display())));
        }
    }
    Ok(None)
}

/// The times of the first and the last entry in these files; `None` if they have none. Only the first
/// and the last file of each node are read.
fn period(files: &[PathBuf]) -> Result<Option<(Timestamp, Timestamp)>> {
    let mut times = Vec::new();
    for dir in files.iter().map(|path| path.parent()).collect::<BTreeSet<_>>() {
        let of_node = files.iter().filter(|path| path.parent() == dir);
        times.extend(times_in_first(of_node.clone())?);
        times.extend(times_in_first(of_node.rev())?);
    }
    Ok(times.iter().copied().min().zip(times.iter().copied().max()))
}

/// The times at which the runs of the first file with entries begin and end.
fn times_in_first<'a>(files: impl Iterator<Item = &'a PathBuf>) -> Result<Vec<Timestamp>> {
    for path in files {
        let runs = Contents::of(path)?.runs;
        if !runs.is_empty() {
            return Ok(runs.iter().flat_map(|run| [run.began, run.ended]).collect());
        }
    }
    Ok(Vec::new())
}

/// The cluster that the directories above a file name.
fn cluster_in_path(file: &Path) -> Option<ClusterId> {
    file.parent()?.parent()?.file_name()?.to_str()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use amaters_cluster_core::{EntryId, LogIndex, Term};

    use super::*;

    #[test]
    fn a_cluster_with_an_unreadable_file_is_listed() {
        let last = EntryId { term: Term(1), index: LogIndex(10) };
        let backup = BackupEnd { cluster: ClusterId([1; 16]), last, time: Timestamp(10_000), is_sealed: false };
        let (archive, other) = (tempfile::tempdir().expect("a temporary directory"), ClusterId([2; 16]));
        let dir = archive.path().join(other.to_string()).join("node-1");
        fs::create_dir_all(&dir).expect("a new directory");
        let with_file = |bytes: &[u8]| {
            fs::write(dir.join("b-Z.entries"), bytes).expect("it is written");
            Histories::read(&[archive.path().to_owned()], &backup).expect("an archive").expect_one_line(Until::Latest)
        };
        with_file(&[]).expect("an empty file hides nothing");
        let refusal = format!("{:#}", with_file(&[0; 200]).expect_err("it may be the newer history"));
        assert!(refusal.contains(&format!("cluster {other}, with entries of unknown times")), "{refusal}");
    }
}
