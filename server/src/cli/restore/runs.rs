//! Reads which entries the files of an archive have.

use std::fs;
use std::path::{Path, PathBuf};

use amaters_cluster::archive::{ArchiveError, ArchiveHeader, ArchiveReader, first_index};
use amaters_cluster_core::{ArchivedEntries, EntryId, LogIndex, Timestamp, wire};
use anyhow::{Result, anyhow};

use crate::cli::Advice;

/// Consecutive entries in a file.
#[derive(Clone, Debug)]
pub(super) struct Run {
    pub(super) path: PathBuf,
    pub(super) first: LogIndex,
    pub(super) last: LogIndex,
    pub(super) began: Timestamp,
    pub(super) ended: Timestamp,
    /// The id of the last entry; `None` if it can't be decoded.
    pub(super) end: Option<EntryId>,
}

/// A damaged or incomplete place in a file.
#[derive(Clone, Debug)]
pub(super) struct Damage {
    /// The last entry that is known to be before it.
    pub(super) after: LogIndex,
    /// Whether it makes records unreadable that may be whole. A crash only tears the last one.
    pub(super) hides_records: bool,
    /// The first entry of the same node's next file, before which those records end; `None` if unknown.
    pub(super) next_file: Option<LogIndex>,
    pub(super) description: String,
}

/// What some files of one cluster have.
#[derive(Debug, Default)]
pub(super) struct Contents {
    pub(super) runs: Vec<Run>,
    pub(super) damaged: Vec<Damage>,
}

impl Contents {
    /// Reads the files that may have the entry `from`, or later ones.
    pub(super) fn after(from: LogIndex, files: &[PathBuf]) -> Result<Self> {
        let mut contents = Self::default();
        for path in files.iter().filter(|path| !is_followed_by_needed(path, files, from)) {
            contents.add(path, next_file(path, files))?;
        }
        Ok(contents)
    }

    /// Reads one file.
    pub(super) fn of(path: &Path) -> Result<Self> {
        let mut contents = Self::default();
        contents.add(path, None)?;
        Ok(contents)
    }

    /// Damage is noted, since another file may have its entries.
    fn add(&mut self, path: &Path, next_file: Option<LogIndex>) -> Result<()> {
        let mut after = first_index(path).map_or(LogIndex::NONE, LogIndex::previous);
        let mut file = match ArchiveReader::open(path) {
            Err(error @ ArchiveError::Damaged { .. }) => {
                let hides_records = hides_records(path)?;
                self.damaged.push(Damage { after, hides_records, next_file, description: error.to_string() });
                return Ok(());
            }
            opened => opened?,
        };
        let mut current: Option<(ArchivedEntries, ArchivedEntries)> = None;
        loop {
            match file.next_record() {
                Ok(Some(next)) => {
                    after = next.last();
                    current = match current.take() {
                        Some((first, last)) if next.first <= last.last().next() => Some((first, next)),
                        before => {
                            self.runs.extend(before.map(|(first, last)| Run::new(path, &first, &last)));
                            Some((next.clone(), next))
                        }
                    }
                }
                Ok(None) => break,
                Err(error @ ArchiveError::Damaged { .. }) => {
                    self.damaged.push(Damage {
                        after,
                        hides_records: false,
                        next_file,
                        description: error.to_string(),
                    });
                    file.skip_damage()?;
                }
                Err(error) => return Err(error.into()),
            }
        }
        self.runs.extend(current.map(|(first, last)| Run::new(path, &first, &last)));
        Ok(())
    }

    /// Fails unless all runs are parts of one log. Two logs are the same up to an entry that both have
    /// (log matching property; Raft paper, §5.3), so the end of each run is looked up in the others.
    pub(super) fn expect_one_log(&self) -> Result<()> {
        for run in &self.runs {
            let is_inside = |other: &&Run| other.path != run.path && (run.first..=run.last).contains(&other.last);
            let mut others: Vec<_> = self.runs.iter().filter(is_inside).collect();
            others.sort_unstable_by_key(|other| other.last);
            if let Some(other) = run.first_contradicted(&others)? {
                let (path, other_path) = (run.path.display(), other.path.display());
                return Err(anyhow!("{path} has another entry {} than {other_path}", other.last).context(TWO_LOGS));
            }
        }
        Ok(())
    }
}

/// What to do if a cluster has written two different entries with the same index.
pub(super) const TWO_LOGS: Advice = Advice(
    "the cluster has lost archived entries, or a copy of its disks was started: use a later backup, or only the \
     archives of the history that you want",
);

impl Run {
    /// Entries that can't be decoded are reported when they are replayed.
    fn new(path: &Path, first: &ArchivedEntries, last: &ArchivedEntries) -> Self {
        let (began, end) = (first.times().unwrap_or_default().0, entry(last, last.last()));
        let ended = end.map_or(Timestamp::NONE, |(_, time)| time);
        let end = end.map(|(id, _)| id);
        Self { path: path.to_owned(), first: first.first, last: last.last(), began, ended, end }
    }

    /// The first of these runs whose last entry is another one here. They are sorted by that entry.
    /// Times are compared, too: a node that has forgotten a term may use it again.
    fn first_contradicted<'a>(&self, mut others: &[&'a Self]) -> Result<Option<&'a Self>> {
        let mut file = ArchiveReader::open(&self.path)?;
        while !others.is_empty()
            && let Some(record) = next_whole_record(&mut file)?
        {
            while let [other, rest @ ..] = others
                && other.last <= record.last()
            {
                let theirs = other.end.map(|id| (id, other.ended));
                if entry(&record, other.last).zip(theirs).is_some_and(|(own, theirs)| own != theirs) {
                    return Ok(Some(*other));
                }
                others = rest;
            }
        }
        Ok(None)
    }
}

/// The next record that is not damaged; `None` at the end of the file.
pub(super) fn next_whole_record(file: &mut ArchiveReader) -> Result<Option<ArchivedEntries>, ArchiveError> {
    match file.next_record() {
        Err(ArchiveError::Damaged { .. }) => file.skip_damage().and_then(|()| file.next_record()),
        read => read,
    }
}

/// The id and the time of an entry in a record.
fn entry(record: &ArchivedEntries, index: LogIndex) -> Option<(EntryId, Timestamp)> {
    let (entries, _) = wire::decode_entries(record.first, record.count, &record.entries).ok()?;
    entries.iter().find(|entry| entry.id.index == index).map(|entry| (entry.id, entry.timestamp))
}

/// Whether the same node's next file begins at the backup or before, so that this file is not needed.
/// Of files that begin with the same entry, only one has records.
fn is_followed_by_needed(path: &Path, files: &[PathBuf], backup: LogIndex) -> bool {
    next_file(path, files).is_some_and(|first| first <= backup.next())
}

/// The first entry of the same node's next file.
fn next_file(path: &Path, files: &[PathBuf]) -> Option<LogIndex> {
    let own = first_index(path)?;
    let of_node = files.iter().filter(|other| other.parent() == path.parent());
    of_node.filter_map(|other| first_index(other)).filter(|first| *first > own).min()
}

/// Whether a file has a damaged header, and more after it.
pub(super) fn hides_records(path: &Path) -> Result<bool> {
    let is_damaged = matches!(ArchiveReader::open(path), Err(ArchiveError::Damaged { .. }));
    Ok(is_damaged && fs::metadata(path)?.len() > ArchiveHeader::BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_without_records_does_not_hide_the_next_one() {
        // The second one sorts first.
        let files = ["b-Z-2.entries", "b-Z.entries", "15-Z.entries"].map(|name| Path::new("node-1").join(name));
        let skipped = |backup| files.clone().map(|path| is_followed_by_needed(&path, &files, LogIndex(backup)));
        assert_eq!(skipped(10), [false, false, false]);
        assert_eq!(skipped(20), [true, true, false]);
        let others = [files[0].clone(), Path::new("node-2").join("c-Z.entries")];
        assert!(!is_followed_by_needed(&others[0], &others, LogIndex(20)));
    }
}
