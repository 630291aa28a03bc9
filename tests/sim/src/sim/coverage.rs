//! Counts how often runs take rare paths. A simulation that never takes a path proves nothing about
//! it.

mod labels;
mod rare;

use std::fmt;

use amaters_cluster_core::MAX_VOTERS;

use super::situations::Situations;
pub use rare::RarePath;

/// How often runs took each path, and how many nodes they had.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Coverage {
    counts: [u64; RarePath::ALL.len()],
    /// The number of runs with 1 node, with 2 nodes, and so on.
    sizes: [u64; MAX_VOTERS],
    /// The number of runs with an encrypted log.
    sealed: u64,
}

impl Default for Coverage {
    fn default() -> Self {
        Self { counts: [0; RarePath::ALL.len()], sizes: [0; MAX_VOTERS], sealed: 0 }
    }
}

impl Coverage {
    /// Creates the counters of a run with this number of nodes.
    pub(super) fn of(nodes: u64, sealed: bool) -> Self {
        let mut coverage = Self { sealed: sealed.into(), ..Self::default() };
        coverage.sizes[usize::try_from(nodes).map_or(0, |nodes| nodes - 1)] += 1;
        coverage
    }

    pub(super) fn hit(&mut self, rare: RarePath) {
        self.counts[rare as usize] += 1;
    }

    pub(super) fn hit_if(&mut self, holds: bool, rare: RarePath) {
        if holds {
            self.hit(rare);
        }
    }

    /// Counts the paths that a node's log message reveals.
    pub(super) fn note(&mut self, message: &str, sealed: bool) {
        self.hit_if(message.starts_with("starts an election"), RarePath::Candidacies);
        self.hit_if(message.contains("it is not a member in configuration"), RarePath::NonMembers);
        self.hit_if(message.contains(" was taken: "), RarePath::SnapshotsTaken);
        self.hit_if(message.starts_with("installed snapshot"), RarePath::SnapshotsInstalled);
        self.hit_if(sealed && message.starts_with("installed snapshot"), RarePath::SealedSnapshotsInstalled);
        self.hit_if(message.ends_with(" of the key is available"), RarePath::KeysWaitedFor);
        self.hit_if(message.ends_with("but a lease forbids it"), RarePath::PromisesKept);
        self.hit_if(message.starts_with("accepts no entries until"), RarePath::RefusedEntries);
        self.hit_if(message.starts_with("the disk has made no progress"), RarePath::DiskStalls);
    }

    /// Adds the counters of another run.
    pub fn add(&mut self, other: &Self) {
        for (count, more) in self.counts.iter_mut().zip(other.counts) {
            *count += more;
        }
        for (count, more) in self.sizes.iter_mut().zip(other.sizes) {
            *count += more;
        }
        self.sealed += other.sealed;
    }

    /// Returns how often a path was taken.
    #[must_use]
    pub fn count(&self, rare: RarePath) -> u64 {
        self.counts[rare as usize]
    }

    /// Returns the paths that were never taken, except for those that need a situation which is not
    /// in `situations`.
    #[must_use]
    pub fn missing(&self, situations: Situations) -> Vec<String> {
        let sizes =
            (1..).zip(self.sizes).filter(|(_, count)| *count == 0).map(|(nodes, _)| format!("clusters of {nodes}"));
        let sizes = sizes.chain((self.sealed == 0).then(|| "clusters that seal their log".to_owned()));
        RarePath::ALL
            .into_iter()
            .filter(|rare| rare.situation().is_none_or(|it| situations.contains(it)) && self.count(*rare) == 0)
            .map(|rare| rare.label().to_owned())
            .chain(sizes)
            .collect()
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (1..).zip(self.sizes).try_for_each(|(nodes, count)| writeln!(f, "{count:>10}  clusters of {nodes}"))?;
        writeln!(f, "{:>10}  clusters that seal their log", self.sealed)?;
        RarePath::ALL.into_iter().try_for_each(|rare| writeln!(f, "{:>10}  {}", self.count(rare), rare.label()))
    }
}
