//! Checks of the witness as a voter: its term never falls, it forgets nothing, and it would elect no
//! node that lacks a committed entry.

use std::collections::BTreeSet;

use amaters_cluster_core::witness::{WitnessId, WitnessRecord};
use amaters_cluster_core::{ClusterConfig, EntryKind, Node, NodeId, WitnessState};

use super::{SafetyChecker, leader_term};
use crate::cluster::Cluster;
use crate::sim::CheckResult;
use crate::sim::coverage::{Coverage, RarePath};

/// The versions of the object so far.
#[derive(Default)]
pub(in crate::sim) struct WitnessChecker {
    /// The number of versions that were checked.
    checked: usize,
    /// The ids of all objects that nodes have created.
    created: BTreeSet<WitnessId>,
}

impl WitnessChecker {
    /// Accepts the latest versions, which are an operator's.
    pub(in crate::sim) fn skip_changes(&mut self, cluster: &Cluster) {
        self.checked = cluster.witness.versions.len();
    }

    /// Checks the latest version, if it is new. Returns it then.
    pub(in crate::sim) fn check(
        &mut self,
        cluster: &Cluster,
        coverage: &mut Coverage,
    ) -> Result<Option<WitnessRecord>, String> {
        let store = &cluster.witness;
        let is_new = std::mem::replace(&mut self.checked, store.versions.len()) < store.versions.len();
        let Some(record) = store.record().filter(|_| is_new) else { return Ok(None) };
        let before = store.object(1).and_then(|object| WitnessRecord::decode(&object.bytes));
        match before.filter(|before| before.id == record.id) {
            Some(before) if record.term < before.term => {
                return Err(format!("the witness's term falls from {} to {}", before.term, record.term));
            }
            Some(before) => {
                coverage.hit_if(record.holder.is_none() && !before.holder.is_none(), RarePath::Releases);
                coverage.hit_if(!record.holder.is_none() && record.term == before.term, RarePath::Holds);
            }
            None if self.created.insert(record.id) => coverage.hit_if(self.created.len() > 1, RarePath::NewObjects),
            None => return Err("an object is created again, and has forgotten its votes".to_owned()),
        }
        Ok(Some(record))
    }
}

impl SafetyChecker {
    /// Checks the pair and the present object together.
    pub(in crate::sim) fn check_witness(&self, cluster: &Cluster) -> CheckResult {
        let running = || cluster.ids().into_iter().filter_map(|id| Some((id, cluster.node(id)?)));
        running().try_for_each(|(id, node)| check_lease(cluster, id, node))?;
        let Some(record) = cluster.witness.record() else { return Ok(()) };
        running().try_for_each(|(id, node)| check_holder(id, node, &record))?;
        let is_its_pair = |half: &&ClusterConfig| half.voters.len() == 2 && half.witness() == Some(record.id);
        let mut pairs = self.committing_configuration.halves().filter(is_its_pair);
        pairs.try_for_each(|pair| self.check_refusals(cluster, pair, &record))
    }

    /// A node writes an object only after the configuration with its id was committed on both disks.
    pub(in crate::sim) fn check_id(&self, record: &WitnessRecord) -> CheckResult {
        let naming = self.committed.iter().enumerate().find_map(|(position, committed)| match &committed.entry.kind {
            EntryKind::Configuration(state) if state.latest().witness() == Some(record.id) => Some((position, state)),
            _ => None,
        });
        let is_on_both = naming.is_some_and(|(position, state)| {
            let lost = |voter: &NodeId| self.lost.get(&(*voter, state.latest().directory_of(*voter))).copied();
            state.latest().voters.keys().all(|voter| lost(voter).unwrap_or(self.views[voter].durable) > position)
        });
        if is_on_both { Ok(()) } else { Err("an object exists before both disks have its id".to_owned()) }
    }

    /// The witness refuses its vote to a voter whose disk lacks a committed entry.
    fn check_refusals(&self, cluster: &Cluster, pair: &ClusterConfig, record: &WitnessRecord) -> CheckResult {
        let Some(last) = self.committed.last().map(|committed| committed.entry.id) else { return Ok(()) };
        for voter in pair.voters.keys() {
            let has_its_disk = pair.directory_of(*voter) == cluster.member(*voter).disk.durable().directory;
            let is_refused = if record.holder.is_none() { record.last >= last } else { record.holder != *voter };
            if has_its_disk && self.views[voter].durable < self.committed.len() && !is_refused {
                return Err(format!(
                    "the witness would elect node {voter}, whose disk lacks the committed entry {last}"
                ));
            }
        }
        Ok(())
    }

    /// A new leader has its own vote on its disk, and so all entries that it had before.
    pub(in crate::sim) fn check_election(cluster: &Cluster, id: NodeId, coverage: &mut Coverage) -> CheckResult {
        let Some((node, term)) = cluster.node(id).and_then(|node| Some((node, leader_term(node)?))) else {
            return Ok(());
        };
        coverage.hit_if(acts_alone(id, node), RarePath::ElectionsByWitness);
        coverage.hit_if(
            acts_alone(id, node) && node.configuration().outgoing().is_some(),
            RarePath::JointElectionsByWitness,
        );
        let disk = cluster.member(id).disk.durable();
        if (disk.state.current_term, disk.state.voted_for) == (term, id) {
            return Ok(());
        }
        Err(format!("node {id} leads term {term}, and may forget its vote in a crash"))
    }
}

fn acts_alone(id: NodeId, node: &Node) -> bool {
    leader_term(node).is_some()
        && node.witness_status().is_some_and(|it| it.state == WitnessState::Alone && it.node == id)
}

/// A leader acts alone only while the object names it. Only another half of a joint configuration
/// can have elected a later leader.
fn check_holder(id: NodeId, node: &Node, record: &WitnessRecord) -> CheckResult {
    let (term, state) = (node.persistent_state().current_term, node.configuration());
    let is_named = (record.holder, record.term) == (id, term) || record.term > term && state.outgoing().is_some();
    if is_named || state.latest().witness() != Some(record.id) || !acts_alone(id, node) {
        return Ok(());
    }
    Err(format!(
        "node {id} acts alone in term {term}, and the witness has holder {} in term {}",
        record.holder, record.term
    ))
}

/// No later leader exists while a leader has a lease.
fn check_lease(cluster: &Cluster, id: NodeId, node: &Node) -> CheckResult {
    match cluster.leader() {
        Some(later)
            if later != id && leader_term(node).is_some() && node.status(cluster.member(id).clock).has_lease =>
        {
            Err(format!("node {id} has a lease, and node {later} leads a later term"))
        }
        _ => Ok(()),
    }
}
