//! Checks of committed entries: state-machine safety, durability, and leader completeness.

use amaters_cluster_core::{EntryId, EntryKind, LogIndex, Node, NodeId};

use super::configurations::check_configuration_change;
use super::{Committed, SafetyChecker, index, leader_term, length};
use crate::cluster::Cluster;
use crate::sim::CheckResult;
use crate::sim::coverage::{Coverage, RarePath};

impl SafetyChecker {
    /// The commit index never decreases, and all nodes commit the same entries.
    pub(super) fn check_commit(&mut self, id: NodeId, node: &Node, coverage: &mut Coverage) -> CheckResult {
        let commit_index = node.log().commit_index();
        let view = self.views.entry(id).or_default();
        if commit_index < view.commit_index {
            return Err(format!("the commit index of node {id} fell from {} to {commit_index}", view.commit_index));
        }
        view.commit_index = commit_index;
        let in_term = node.persistent_state().current_term;
        let (known, before) = (self.committed.len(), view.configuration.clone());
        for entry in
            node.log().iter_from(index(self.committed.len() + 1)).take_while(|entry| entry.id.index <= commit_index)
        {
            coverage.hit_if(entry.id.term < in_term, RarePath::EarlierTermsCommitted);
            if entry.switch().is_some() {
                coverage.hit_if(entry.id.term < in_term, RarePath::RotationsByAnother);
                coverage.hit_if(is_between_commands(node, entry.id.index), RarePath::RotationsUnderLoad);
            }
            let opened = self.decryptor.as_mut().map(|decryptor| decryptor.open(entry)).transpose()?;
            self.committed.push(Committed {
                entry: opened.unwrap_or_else(|| entry.clone()),
                stored: entry.clone(),
                in_term,
            });
        }
        if self.committed.len() > known {
            // A leader counts acknowledgements by the configuration before this step. In the same
            // step it may append the next one.
            self.committing_configuration = before.unwrap_or_else(|| node.configuration().clone());
        }
        for entry in self.committed[known..].iter().map(|committed| &committed.entry) {
            let EntryKind::Configuration(next) = &entry.kind else { continue };
            let appended_by = |at: usize| self.committed[at - 1].entry.id.term;
            let by_another = length(self.configuration.version()) > 0
                && appended_by(length(self.configuration.version())) < entry.id.term;
            check_configuration_change(&self.configuration, next, by_another, coverage)?;
            coverage.hit_if(self.leaders.get(&in_term) == Some(&id) && !next.is_voter(id), RarePath::LeadersRemoved);
            self.configuration = (**next).clone();
        }
        let view = self.views.entry(id).or_default();
        let base = node.log().base().index;
        view.held = count_held(&self.committed, view.held, |id| id.index < base || node.log().contains(id))
            .map_err(|lost| format!("node {id} held the committed entry {lost}, and has lost it"))?;
        if length(commit_index) > view.held {
            let (ours, theirs) = (node.log().term_at(index(view.held + 1)), self.committed[view.held].entry.id);
            let ours = ours.unwrap_or_default();
            return Err(format!(
                "state-machine safety: node {id} commits {}@{ours}, but {theirs} is committed",
                theirs.index
            ));
        }
        Ok(())
    }

    /// A committed entry is durable on a majority of each configuration that committed it, and
    /// stays on these disks.
    pub(super) fn check_copies(&mut self, cluster: &Cluster) -> CheckResult {
        for (id, view) in &mut self.views {
            let member = cluster.member(*id);
            let image = member.disk.durable();
            let snapshot = member.snapshot_store.newest().map_or(LogIndex::NONE, |(id, _)| id.index);
            view.durable = count_held(&self.committed, view.durable, |id| id.index <= snapshot || image.holds(id))
                .map_err(|lost| format!("the disk of node {id} held the committed entry {lost}, and has lost it"))?;
        }
        for ((id, directory), held) in &mut self.lost {
            let Some((snapshot, image)) = cluster.member(*id).lost.get(directory) else { continue };
            *held = count_held(&self.committed, *held, |id| id.index <= *snapshot || image.holds(id))
                .map_err(|lost| format!("a lost disk of node {id} held the committed entry {lost} no more"))?;
        }
        for half in self.committing_configuration.halves().filter(|half| !half.voters.is_empty()) {
            let copies_of = |voter: &NodeId| {
                let (named, present) = (half.directory_of(*voter), cluster.member(*voter).disk.durable().directory);
                let lost = self.lost.get(&(*voter, named)).copied().unwrap_or_default();
                if named == present { self.views.get(voter).map_or(0, |view| view.durable) } else { lost }
            };
            let mut copies: Vec<usize> = half.voters.keys().map(copies_of).collect();
            copies.sort_unstable();
            // The witness's copy is that of a voter. `check_witness` checks that it knows which one.
            let has_witness = copies.len() == 2 && half.witness().is_some();
            let on_majority = copies[if has_witness { 1 } else { (copies.len() - 1) / 2 }];
            if let Some(Committed { entry, .. }) = self.committed.get(on_majority) {
                let voters: Vec<_> = half.voters.keys().map(ToString::to_string).collect();
                return Err(format!(
                    "entry {} is committed, but not durable on a majority of {}",
                    entry.id,
                    voters.join(", ")
                ));
            }
        }
        Ok(())
    }

    /// Leader completeness: a leader has all entries that leaders of earlier terms committed.
    pub(super) fn check_completeness(&self, id: NodeId, node: &Node) -> CheckResult {
        let Some(term) = leader_term(node) else { return Ok(()) };
        let due = self.committed.partition_point(|committed| committed.in_term < term);
        let held = self.views[&id].held;
        if held >= due {
            return Ok(());
        }
        Err(format!(
            "leader completeness: node {id} leads term {term} without the committed entry {}",
            self.committed[held].entry.id
        ))
    }
}

/// Counts the committed entries in a log, from the first one on. The log had `held` of them before.
/// Returns the entry that it has lost, if there is one.
fn count_held(committed: &[Committed], mut held: usize, holds: impl Fn(EntryId) -> bool) -> Result<usize, EntryId> {
    if let Some(last) = held.checked_sub(1).map(|last| committed[last].entry.id)
        && !holds(last)
    {
        return Err(last);
    }
    while committed.get(held).is_some_and(|next| holds(next.entry.id)) {
        held += 1;
    }
    Ok(held)
}

/// Whether the key rotation at `index` happens under load: there are commands directly before it,
/// and directly after the committed entries.
fn is_between_commands(node: &Node, index: LogIndex) -> bool {
    let is_command = |at: LogIndex| node.log().get(at).is_some_and(|entry| entry.payload().is_some());
    is_command(index.previous()) && is_command(node.log().commit_index().max(index).next())
}
