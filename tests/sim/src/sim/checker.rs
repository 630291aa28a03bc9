//! Checks Raft's safety properties (Raft paper, figure 3) on the node that took the last step.
//!
//! A check only looks at what changed since the last step, so that its cost does not grow with the
//! logs. By induction that is enough. [`SafetyChecker::check_whole_logs`] checks everything from
//! time to time.

mod commits;
mod configurations;
mod logs;
mod witness;

use std::collections::{BTreeMap, BTreeSet};

use amaters_cluster_core::{
    ClusterId, ConfigState, DirectoryId, EntryId, LogEntry, LogIndex, Node, NodeId, NodeState, Term,
};

use super::CheckResult;
use super::coverage::{Coverage, RarePath};
use super::encryption_checker::EntryDecryptor;
use crate::cluster::Cluster;
use logs::Written;
pub(super) use witness::WitnessChecker;

/// The observed history of all nodes.
pub(super) struct SafetyChecker {
    /// The cluster that was bootstrapped last.
    founded: ClusterId,
    /// The configuration whose majority committed the latest entries.
    committing_configuration: ConfigState,
    /// The latest committed configuration.
    configuration: ConfigState,
    /// All configurations that were ever in a log, by index and term.
    configurations: BTreeSet<EntryId>,
    leaders: BTreeMap<Term, NodeId>,
    /// All entries that were ever in a log: for each index, by term.
    written: Vec<BTreeMap<Term, Written>>,
    committed: Vec<Committed>,
    /// Decrypts committed entries, if the log is encrypted.
    decryptor: Option<EntryDecryptor>,
    views: BTreeMap<NodeId, View>,
    /// The number of committed entries on each lost disk.
    lost: BTreeMap<(NodeId, DirectoryId), usize>,
}

/// A committed entry.
pub(super) struct Committed {
    /// The entry, decrypted if the log is encrypted.
    pub(super) entry: LogEntry,
    /// The entry as the logs contain it.
    stored: LogEntry,
    /// The term of the leader that committed the entry.
    in_term: Term,
}

/// The state of a node after its last step.
#[derive(Default)]
struct View {
    terms: Vec<Term>,
    /// The active configuration.
    configuration: Option<ConfigState>,
    /// The index of the latest key rotation in its log; 0 if there is none.
    switch: usize,
    /// The term in which the node is leader.
    led: Option<Term>,
    commit_index: LogIndex,
    /// The number of committed entries in its log.
    held: usize,
    /// The number of committed entries on its disk. A crash keeps them.
    durable: usize,
}

impl SafetyChecker {
    pub(super) fn new(cluster: &Cluster, sealed: bool) -> Self {
        let views: BTreeMap<_, _> = cluster.ids().into_iter().map(|id| (id, View::default())).collect();
        let initial = cluster
            .ids()
            .first()
            .and_then(|id| cluster.node(*id))
            .expect("a cluster has a node that is up")
            .configuration();
        Self {
            founded: ClusterId::NONE,
            committing_configuration: initial.clone(),
            configuration: initial.clone(),
            configurations: BTreeSet::new(),
            leaders: BTreeMap::new(),
            written: Vec::new(),
            committed: Vec::new(),
            decryptor: sealed.then(EntryDecryptor::new),
            views,
            lost: BTreeMap::new(),
        }
    }

    /// Returns the latest committed configuration.
    pub(super) fn latest_configuration(&self) -> &ConfigState {
        &self.configuration
    }

    /// Whether any configuration that was ever in a log is not known to be committed.
    pub(super) fn has_open_configurations(&self) -> bool {
        let is_committed =
            |id: &EntryId| self.committed.get(length(id.index) - 1).is_some_and(|committed| committed.entry.id == *id);
        !self.configurations.iter().all(is_committed)
    }

    /// Returns the number of configurations that were ever in a log.
    pub(super) fn configurations(&self) -> usize {
        self.configurations.len()
    }

    /// Returns all entries that are known to be committed.
    pub(super) fn committed(&self) -> &[Committed] {
        &self.committed
    }

    /// Resets the state of a node that has crashed. It restarts with the log on its disk.
    pub(super) fn crashed(&mut self, id: NodeId) {
        let view = self.views.entry(id).or_default();
        *view = View { durable: view.durable, ..View::default() };
    }

    /// Records the loss of a disk. Its entries still count wherever a configuration names its
    /// directory, because others may have committed entries with its acknowledgement.
    pub(super) fn disk_lost(&mut self, id: NodeId, cluster: &Cluster) {
        let held = std::mem::take(&mut self.views.entry(id).or_default().durable);
        self.lost.insert((id, cluster.member(id).disk.durable().directory), held);
    }

    /// Checks a node after a step.
    pub(super) fn check(&mut self, cluster: &Cluster, id: NodeId, coverage: &mut Coverage) -> CheckResult {
        let Some(node) = cluster.node(id) else { return Ok(()) };
        self.check_founding(cluster, node, coverage)?;
        self.check_log(id, node, length(cluster.member(id).disk.durable().last()), coverage)?;
        self.check_leader(id, node, coverage)?;
        self.check_commit(id, node, coverage)?;
        self.check_copies(cluster)?;
        self.check_completeness(id, node)?;
        self.views.entry(id).or_default().configuration = Some(node.configuration().clone());
        Ok(())
    }

    /// All nodes know the same cluster. A cluster is forgotten if the only disk that knew it was
    /// lost.
    fn check_founding(&mut self, cluster: &Cluster, node: &Node, coverage: &mut Coverage) -> CheckResult {
        let of = |node: &Node| node.configuration().latest().cluster;
        let (known, own) = (self.founded, of(node));
        if own.is_none() || own == known {
            return Ok(());
        }
        let others = cluster.ids().into_iter().filter_map(|id| cluster.node(id));
        if !self.committed.is_empty() || others.into_iter().any(|other| of(other) == known && !known.is_none()) {
            return Err(format!("a second cluster was founded: {own}, besides {known}"));
        }
        coverage.hit(RarePath::Foundings);
        (self.founded, self.written, self.configurations) = (own, Vec::new(), BTreeSet::new());
        self.leaders.clear();
        Ok(())
    }

    /// Election safety: at most one leader in a term.
    fn check_leader(&mut self, id: NodeId, node: &Node, coverage: &mut Coverage) -> CheckResult {
        let view = self.views.entry(id).or_default();
        let (before, now) = (view.led, leader_term(node));
        view.led = now;
        if let Some(term) = before.filter(|_| now.is_none()) {
            coverage.hit(RarePath::SteppedDown);
            coverage.hit_if(term == node.persistent_state().current_term, RarePath::LostQuorum);
        }
        let Some(term) = now.filter(|_| now != before) else { return Ok(()) };
        coverage.hit(RarePath::Elections);
        coverage.hit_if(node.configuration().outgoing().is_some(), RarePath::ElectionsInJoint);
        match self.leaders.insert(term, id) {
            Some(other) if other != id => Err(format!("election safety: nodes {other} and {id} both lead term {term}")),
            Some(_) => Err(format!("election safety: node {id} leads term {term} a second time")),
            None => Ok(()),
        }
    }
}

/// Returns the term in which a node is leader.
fn leader_term(node: &Node) -> Option<Term> {
    (node.state() == NodeState::Leader).then(|| node.persistent_state().current_term)
}

fn index(length: usize) -> LogIndex {
    LogIndex(length as u64)
}

fn length(index: LogIndex) -> usize {
    usize::try_from(index.0).expect("a log fits into memory")
}
