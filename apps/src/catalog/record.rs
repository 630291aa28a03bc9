//! The versions of an app, and the steps by which it changes from one to another.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::Settings;

/// Number of versions that are kept for rollbacks, with the active one.
const VERSIONS_KEPT: usize = 5;

/// The replicated state of one app.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    /// Oldest first.
    pub(crate) versions: Vec<Version>,
    /// The id of the version that serves.
    active: Option<u64>,
    /// The latest deployment or rollback.
    pub(crate) change: Option<Change>,
}

/// A component with its settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Version {
    /// Unique in the cluster, also after the app was removed and deployed again.
    pub(crate) id: u64,
    /// Counts the versions of the app from 1.
    pub(crate) number: u64,
    /// The id of the version that served when this one was deployed. A rollback returns to it.
    pub(crate) replaced: Option<u64>,
    pub(crate) sha256: String,
    pub(crate) bytes: u64,
    /// SHA-256 of each chunk.
    pub(crate) chunks: Vec<String>,
    /// Unix time in milliseconds.
    pub(crate) deployed_at: u64,
    pub(crate) settings: Settings,
}

/// A deployment or rollback.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Change {
    /// Unique in the cluster. The version of a deployment has the same id.
    pub(crate) id: u64,
    /// The id of the version to switch to.
    pub(crate) version: u64,
    pub(crate) phase: Phase,
    /// The nodes that have begun to compile the version.
    #[serde(default)]
    pub(crate) begun: BTreeSet<u64>,
    /// The nodes that have completed the phase.
    pub(crate) done: BTreeSet<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Phase {
    /// The nodes compile the version, and start it once.
    Compiling,
    /// The version is the active one, and the nodes route requests to it.
    Switched,
    /// A node could not compile or start the version, for this reason.
    Rejected(String),
}

impl Record {
    pub(crate) fn active(&self) -> Option<&Version> {
        self.versions.iter().find(|version| Some(version.id) == self.active)
    }

    /// The version that the nodes have to compile.
    pub(crate) fn candidate(&self) -> Option<&Version> {
        let change = self.change.as_ref().filter(|change| change.phase == Phase::Compiling)?;
        self.versions.iter().find(|version| version.id == change.version)
    }

    /// Begins the change `id` to a version. It replaces a change that is in progress.
    pub(crate) fn begin(&mut self, id: u64, version: u64) {
        self.discard_new_version();
        self.change =
            Some(Change { id, version, phase: Phase::Compiling, begun: BTreeSet::new(), done: BTreeSet::new() });
    }

    /// Removes the version of a deployment that has not switched.
    fn discard_new_version(&mut self) {
        if let Some(change) = self.change.as_ref().filter(|change| change.phase == Phase::Compiling) {
            self.versions.retain(|version| version.id != change.id);
        }
    }

    /// Records that a node has completed the present phase. Switches if all `voters` have compiled.
    pub(crate) fn complete(&mut self, node: u64, voters: &BTreeSet<u64>) {
        let Some(change) = &mut self.change else { return };
        change.done.insert(node);
        if change.phase == Phase::Compiling && change.done.is_superset(voters) {
            (change.phase, change.done, self.active) = (Phase::Switched, BTreeSet::new(), Some(change.version));
            self.discard_oldest_version();
        }
    }

    /// Keeps the version that a rollback would return to. Only a deployment adds a version, and that
    /// one is the last.
    fn discard_oldest_version(&mut self) {
        if self.versions.len() > VERSIONS_KEPT {
            let is_needed = self.active().is_some_and(|active| active.replaced == Some(self.versions[0].id));
            self.versions.remove(usize::from(is_needed));
        }
    }

    pub(crate) fn reject(&mut self, reason: String) {
        self.discard_new_version();
        if let Some(change) = &mut self.change {
            change.phase = Phase::Rejected(reason);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn deploy(record: &mut Record, id: u64) {
        record.begin(id, id);
        let (sha256, chunks, settings) = (String::new(), Vec::new(), Settings::default());
        record.versions.push(Version {
            id,
            number: id,
            replaced: record.active,
            sha256,
            bytes: 0,
            chunks,
            deployed_at: 0,
            settings,
        });
    }

    fn ids(record: &Record) -> (Option<u64>, Vec<u64>) {
        (record.active, record.versions.iter().map(|version| version.id).collect())
    }

    #[test]
    fn a_version_serves_once_all_voters_have_compiled_it() {
        let (mut record, voters) = (Record::default(), BTreeSet::from([1, 2]));
        deploy(&mut record, 1);
        record.complete(1, &voters);
        record.complete(9, &voters);
        assert_eq!(ids(&record), (None, vec![1]));
        record.complete(2, &voters);
        assert_eq!(ids(&record), (Some(1), vec![1]));
    }

    #[test]
    fn the_version_that_served_last_is_kept() {
        let mut record = Record::default();
        for id in 1..=5 {
            deploy(&mut record, id);
            record.complete(1, &BTreeSet::new());
        }
        record.begin(6, 1);
        record.complete(1, &BTreeSet::new());
        deploy(&mut record, 7);
        record.complete(1, &BTreeSet::new());
        assert_eq!(ids(&record), (Some(7), vec![1, 3, 4, 5, 7]));
    }

    #[test]
    fn only_versions_that_have_served_are_kept() {
        let mut record = Record::default();
        for id in 1..=6 {
            deploy(&mut record, id);
            record.complete(1, &BTreeSet::new());
        }
        deploy(&mut record, 7);
        deploy(&mut record, 8);
        record.reject(String::new());
        record.begin(9, 3);
        record.reject(String::new());
        assert_eq!(ids(&record), (Some(6), vec![2, 3, 4, 5, 6]));
    }
}
