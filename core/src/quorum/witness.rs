//! Majorities with a witness: a node that acts alone is a majority of its pair by itself.

use super::{ConfigHistory, DataDirectories, Voter};
use crate::cluster_config::ClusterConfig;
use crate::mutations::Mutation;
use crate::types::{DirectoryId, NodeId};
use crate::witness::WitnessId;

impl ConfigHistory {
    /// Lets a node act alone by the object with this id. That ends when the configuration in effect
    /// names another object, or has no pair with this node.
    pub(crate) fn act_alone(&mut self, node: NodeId, id: WitnessId) {
        self.alone = Some((node, id));
        self.recompute_voters();
    }

    /// Makes both voters of a pair necessary again.
    pub(crate) fn end_acting_alone(&mut self) {
        if self.alone.take().is_some() {
            self.recompute_voters();
        }
    }

    /// Whether this node acts alone.
    pub(crate) fn acts_alone(&self) -> bool {
        self.alone.is_some()
    }

    /// Whether this node would be a majority of a configuration by itself, since it acts alone.
    pub(crate) fn acts_alone_in(&self, config: &ClusterConfig) -> bool {
        self.alone.is_some_and(|(node, _)| config.is_pair_with(node))
    }

    /// Like [`ConfigHistory::is_quorum`], if `node` acted alone.
    pub(crate) fn is_quorum_with_witness(
        &self,
        node: NodeId,
        heard: &DataDirectories,
        holds: impl Fn(NodeId) -> bool,
    ) -> bool {
        let agrees = |voter: &Voter| self.counts(heard, voter) && holds(voter.node);
        self.effective().halves().all(|half| {
            if half.is_pair_with(node) && half.witness().is_some() {
                agrees(&self.holder(half, node))
            } else {
                Voter::of(half).filter(agrees).count() > half.voters.len() / 2
            }
        })
    }

    /// Like [`ConfigHistory::reached_by_quorum`], as if no node acted alone. For what the witness
    /// does not have, such as a clock or a state.
    pub(crate) fn reached_without_witness<T: Ord + Copy + Default>(
        &self,
        heard: &DataDirectories,
        value: impl Fn(NodeId) -> T,
    ) -> T {
        let pairs = self.effective().halves().filter(|half| self.acts_alone_in(half));
        let counted = |voter: Voter| if self.counts(heard, &voter) { value(voter.node) } else { T::default() };
        pairs.flat_map(Voter::of).map(counted).fold(self.reached_by_quorum(heard, &value), T::min)
    }

    /// Reduces each pair with the node that acts alone to that node.
    pub(super) fn reduce_pairs(&mut self) {
        let Some((node, id)) = self.alone else { return };
        let state = self.effective();
        let is_named = state.latest().witness() == Some(id) || self.mutation == Some(Mutation::AloneSurvivesId);
        let holders: Vec<_> =
            state.halves().map(|half| (is_named && half.is_pair_with(node)).then(|| self.holder(half, node))).collect();
        if holders.iter().all(Option::is_none) {
            self.alone = None;
        }
        for (voters, holder) in self.voter_sets.iter_mut().zip(holders) {
            if let Some(holder) = holder {
                *voters = vec![holder];
            }
        }
    }

    /// The voter that counts for its pair: only with the data directory that the pair names.
    fn holder(&self, pair: &ClusterConfig, node: NodeId) -> Voter {
        let any_counts = self.mutation == Some(Mutation::LostDiskAsksWitness);
        Voter { node, directory: if any_counts { DirectoryId::NONE } else { pair.directory_of(node) } }
    }
}
