//! Limits faults to a minority while the membership changes.

use std::collections::BTreeSet;

use amaters_cluster_core::{ClusterConfig, NodeId};

use super::simulation::Simulation;

impl Simulation<'_> {
    /// Whether these nodes are a minority in every configuration that may become active, with
    /// `reserve` voters to spare. It considers the latest committed configuration and those in the
    /// logs of all other nodes, which have to be up.
    pub(super) fn are_minority_everywhere(&self, nodes: &BTreeSet<NodeId>, reserve: usize) -> bool {
        let are_few = |config: &ClusterConfig| {
            let hit = config.voters.keys().filter(|id| nodes.contains(id)).count();
            hit <= config.voters.len().saturating_sub(1 + reserve) / 2
        };
        // The voters are unknown until the cluster is bootstrapped.
        !self.checker.committed().is_empty()
            && self.checker.latest_configuration().halves().all(are_few)
            && self.ids.iter().all(|id| match self.cluster.node(*id) {
                Some(node) => node.configuration().halves().all(are_few),
                None => nodes.contains(id),
            })
    }

    /// Whether a leader may start a change that is not in any log yet.
    pub(super) fn has_change_ahead(&mut self) -> bool {
        let Self { requested_changes, request_checker, checker, .. } = self;
        requested_changes
            .retain(|(token, before)| request_checker.is_open(*token) && checker.configurations() == *before);
        !requested_changes.is_empty()
    }

    /// Whether a membership change is in progress, according to the logs.
    pub(super) fn is_changing(&self) -> bool {
        self.checker.latest_configuration().outgoing().is_some() || self.checker.has_open_configurations()
    }
}
