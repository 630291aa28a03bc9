//! Quorum calculations over simple and joint configurations.
//!
//! A configuration is in effect as soon as its entry is in the log, committed or not (Raft paper,
//! §6), and no longer in effect once that entry is removed. Therefore the latest configurations are
//! kept, ordered by the index of their entries.

mod witness;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::cluster_config::{ClusterConfig, ConfigState, MAX_VOTERS};
use crate::mutations::Mutation;
use crate::types::{DirectoryId, LogIndex, NodeId};
use crate::witness::WitnessId;

/// The configurations that the log contains, as far back as they may be needed.
#[derive(Clone, Debug)]
pub(crate) struct ConfigHistory {
    /// Ordered by version; never empty. All but the first can be removed together with their
    /// entries.
    history: VecDeque<ConfigState>,
    /// Derived from the configuration in effect: its voters, all members, and the sets of voters
    /// that each need a majority.
    voters: Vec<NodeId>,
    all: Vec<NodeId>,
    voter_sets: Vec<Vec<Voter>>,
    /// This node and the id of the object, while it acts alone.
    alone: Option<(NodeId, WitnessId)>,
    mutation: Option<Mutation>,
}

/// A voter: a node, and the data directory that the configuration names for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Voter {
    pub(crate) node: NodeId,
    /// `NONE` if the configuration does not know it: then any directory counts.
    pub(crate) directory: DirectoryId,
}

impl Voter {
    /// The voters of a configuration.
    pub(crate) fn of(config: &ClusterConfig) -> impl Iterator<Item = Self> {
        config.voters.keys().map(|node| Self { node: *node, directory: config.directory_of(*node) })
    }
}

/// The id of each node's data directory, as last seen in its messages. A candidate also collects
/// its votes in this form.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DataDirectories(BTreeMap<NodeId, DirectoryId>);

impl DataDirectories {
    /// Records the directory that a node uses. Returns whether it used another one before.
    pub(crate) fn heard(&mut self, node: NodeId, directory: DirectoryId) -> bool {
        self.0.insert(node, directory).is_some_and(|before| before.contradicts(directory))
    }

    /// Whether the node's directory was recorded.
    pub(crate) fn has(&self, node: NodeId) -> bool {
        self.0.contains_key(&node)
    }

    /// The directory of a node; `NONE` if unknown.
    pub(crate) fn of(&self, node: NodeId) -> DirectoryId {
        self.0.get(&node).copied().unwrap_or_default()
    }

    /// Removes all nodes that don't fulfil the condition.
    pub(crate) fn retain(&mut self, stays: impl Fn(NodeId) -> bool) {
        self.0.retain(|node, _| stays(*node));
    }

    /// Whether the node still uses the directory that the configuration names. If not, it has lost
    /// its votes and acknowledgements.
    pub(crate) fn is_valid_for(&self, voter: &Voter) -> bool {
        !voter.directory.contradicts(self.of(voter.node))
    }
}

impl ConfigHistory {
    /// Begins with a configuration that is not in the log.
    pub(crate) fn new(initial: ClusterConfig, mutation: Option<Mutation>) -> Self {
        let history = VecDeque::from([ConfigState::Stable(initial)]);
        let mut membership =
            Self { history, voters: Vec::new(), all: Vec::new(), voter_sets: Vec::new(), alone: None, mutation };
        membership.recompute_voters();
        membership
    }

    /// Replaces the history by the configuration of a snapshot.
    pub(crate) fn reset(&mut self, state: ConfigState) {
        self.history = VecDeque::from([state]);
        self.recompute_voters();
    }

    /// The configuration in effect: the latest in the log.
    pub(crate) fn effective(&self) -> &ConfigState {
        self.history.back().expect("the first configuration stays")
    }

    /// The configuration that was in effect when the log ended at `index`; `None` if it is no
    /// longer kept.
    pub(crate) fn as_of(&self, index: LogIndex) -> Option<&ConfigState> {
        self.history.iter().rev().find(|state| state.version() <= index)
    }

    /// Adds the configuration of an appended entry.
    pub(crate) fn append(&mut self, state: ConfigState) {
        assert!(state.version() > self.effective().version(), "configurations come in the order of the log");
        self.history.push_back(state);
        self.recompute_voters();
    }

    /// Removes the configurations whose entries were removed, from `index` on. Returns whether
    /// there were any.
    pub(crate) fn truncate_from(&mut self, index: LogIndex) -> bool {
        let before = self.history.len();
        while self.history.len() > 1 && self.effective().version() >= index {
            self.history.pop_back();
        }
        let undone = self.history.len() < before;
        if undone {
            self.recompute_voters();
        }
        undone
    }

    /// Drops configurations that were replaced at `index` or before.
    pub(crate) fn forget_before(&mut self, index: LogIndex) {
        while self.history.get(1).is_some_and(|next| next.version() <= index) {
            self.history.pop_front();
        }
    }

    /// The address of a node when it was last a member, as far back as configurations are kept.
    pub(crate) fn last_address(&self, node: NodeId) -> Option<&str> {
        let mut halves = self.history.iter().rev().flat_map(ConfigState::halves);
        halves.find_map(|half| half.voters.get(&node).or(half.learners.get(&node))).map(String::as_str)
    }

    /// The voters of all configurations in effect.
    pub(crate) fn voters(&self) -> &[NodeId] {
        &self.voters
    }

    /// The voters and learners of all configurations in effect.
    pub(crate) fn all(&self) -> &[NodeId] {
        &self.all
    }

    /// Whether a node is a voter or a learner.
    pub(crate) fn contains(&self, node: NodeId) -> bool {
        self.effective().contains(node)
    }

    /// Whether the nodes for which `holds` is true are a majority: of both configurations while a
    /// joint one is in effect. A node whose directory in `heard` differs from the one in a
    /// configuration does not count there.
    pub(crate) fn is_quorum(&self, heard: &DataDirectories, holds: impl Fn(NodeId) -> bool) -> bool {
        let agrees = |voter: &&Voter| self.counts(heard, voter) && holds(voter.node);
        self.voter_sets.iter().all(|voters| voters.iter().filter(agrees).count() > voters.len() / 2)
    }

    /// The greatest value that a majority has reached: the lesser of both majorities while a joint
    /// configuration is in effect. `heard` has the same meaning as in [`ConfigHistory::is_quorum`].
    pub(crate) fn reached_by_quorum<T: Ord + Copy + Default>(
        &self,
        heard: &DataDirectories,
        value: impl Fn(NodeId) -> T,
    ) -> T {
        let counted = |voter: &Voter| if self.counts(heard, voter) { value(voter.node) } else { T::default() };
        let median = |voters: &Vec<Voter>| {
            let mut values = [T::default(); 2 * MAX_VOTERS]; // a mutation unites two configurations
            let values = &mut values[..voters.len()];
            values.iter_mut().zip(voters).for_each(|(value, voter)| *value = counted(voter));
            values.sort_unstable();
            values.get(values.len().saturating_sub(1) / 2).copied().unwrap_or_default()
        };
        let lesser = self.voter_sets.iter().map(median).min();
        lesser.expect("one configuration holds at least")
    }

    fn counts(&self, heard: &DataDirectories, voter: &Voter) -> bool {
        heard.is_valid_for(voter) || self.mutation == Some(Mutation::AnyDirectoryCounts)
    }

    /// Caches the voters and members of the configuration in effect, since they are read often.
    fn recompute_voters(&mut self) {
        let state = self.effective();
        let voters: BTreeSet<NodeId> = state.halves().flat_map(|half| half.voters.keys().copied()).collect();
        let learners = state.halves().flat_map(|half| half.learners.keys().copied());
        let all: BTreeSet<NodeId> = voters.iter().copied().chain(learners).collect();
        self.voter_sets = match self.mutation {
            Some(Mutation::NewMajorityAlone) => vec![Voter::of(state.latest()).collect()],
            Some(Mutation::MajorityOfUnion) => {
                let anybody = |node: &NodeId| Voter { node: *node, directory: DirectoryId::NONE };
                vec![voters.iter().map(anybody).collect()]
            }
            _ => state.halves().map(|half| Voter::of(half).collect()).collect(),
        };
        self.voters = voters.into_iter().collect();
        self.all = all.into_iter().collect();
        self.reduce_pairs();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(version: u64, voters: &[u64]) -> ClusterConfig {
        let voters = voters.iter().map(|id| (NodeId(*id), String::new())).collect();
        ClusterConfig { version: LogIndex(version), voters, ..ClusterConfig::default() }
    }

    fn stable(version: u64, voters: &[u64]) -> ConfigState {
        ConfigState::Stable(config(version, voters))
    }

    fn numbered(set: u32) -> Vec<u64> {
        (0..7).filter(|bit| set & (1 << bit) != 0).map(|bit| bit + 1).collect()
    }

    #[test]
    fn a_majority_is_more_than_half() {
        for (voters, needed) in [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3), (6, 4), (7, 4)] {
            let membership = ConfigHistory::new(config(0, &(1..=voters).collect::<Vec<_>>()), None);
            for votes in 0..=voters {
                let agree = membership.is_quorum(&DataDirectories::default(), |voter| voter.0 <= votes);
                assert_eq!(agree, votes >= needed, "{votes} of {voters}");
                let reached =
                    membership.reached_by_quorum(&DataDirectories::default(), |voter| u64::from(voter.0 <= votes));
                assert_eq!(reached == 1, votes >= needed, "{votes} of {voters}");
            }
        }
    }

    /// All pairs of configurations of up to five nodes, and all sets of agreeing nodes.
    #[test]
    fn h09_a_joint_configuration_needs_a_majority_of_each_half() {
        for (old, new) in (1_u32..32).flat_map(|old| (1_u32..32).map(move |new| (old, new))) {
            let mut membership = ConfigHistory::new(config(0, &numbered(old)), None);
            membership.append(ConfigState::Joint { old: config(0, &numbered(old)), new: config(1, &numbered(new)) });
            for agreed in 0..32_u32 {
                let majority = |half: u32| (agreed & half).count_ones() * 2 > half.count_ones();
                let expected = majority(old) && majority(new);
                let agrees = |node: NodeId| agreed & (1 << (node.0 - 1)) != 0;
                let heard = DataDirectories::default();
                assert_eq!(membership.is_quorum(&heard, agrees), expected, "{agreed:b} of {old:b} and {new:b}");
                let reached = membership.reached_by_quorum(&heard, agrees);
                assert_eq!(reached, expected, "{agreed:b} of {old:b} and {new:b}");
            }
        }
    }

    #[test]
    fn without_voters_there_is_no_majority() {
        assert!(!ConfigHistory::new(config(0, &[]), None).is_quorum(&DataDirectories::default(), |_| true));
    }

    #[test]
    fn h60_a_node_with_a_new_directory_counts_once_a_configuration_names_it() {
        let (old, new) = (DirectoryId([1; 8]), DirectoryId([2; 8]));
        let named = |version, directory| ClusterConfig {
            directories: [(NodeId(3), directory)].into(),
            ..config(version, &[1, 2, 3])
        };
        let mut membership = ConfigHistory::new(named(0, old), None);
        let mut heard = DataDirectories::default();
        heard.heard(NodeId(3), new);
        let (one_and_three, all) = (|node: NodeId| node != NodeId(2), |_| true);
        assert!(!membership.is_quorum(&heard, one_and_three), "node 3 has lost what it promised");
        assert!(membership.is_quorum(&heard, all), "nodes 1 and 2 are enough");
        membership.append(ConfigState::Joint { old: named(0, old), new: named(1, new) });
        assert!(!membership.is_quorum(&heard, one_and_three), "nor does it count for the old configuration");
        membership.append(ConfigState::Stable(named(2, new)));
        assert!(membership.is_quorum(&heard, one_and_three));
        assert_eq!(membership.reached_by_quorum(&heard, |node| node.0), 2);
    }

    #[test]
    fn a_configuration_is_removed_with_its_entry_and_found_by_index() {
        let mut membership = ConfigHistory::new(config(0, &[1]), None);
        membership.append(stable(3, &[1, 2]));
        membership.append(stable(7, &[1, 2, 3]));
        assert_eq!(membership.as_of(LogIndex(2)), Some(&stable(0, &[1])));
        assert_eq!(membership.as_of(LogIndex(6)), Some(&stable(3, &[1, 2])));
        assert!(!membership.truncate_from(LogIndex(8)));
        assert!(membership.truncate_from(LogIndex(5)));
        assert_eq!(membership.effective(), &stable(3, &[1, 2]));
        membership.append(stable(5, &[2]));
        membership.forget_before(LogIndex(4));
        assert_eq!(membership.as_of(LogIndex(2)), None);
        assert_eq!(membership.as_of(LogIndex(4)), Some(&stable(3, &[1, 2])));
    }
}
