//! The members of a cluster with their roles and addresses, and the steps from one configuration to
//! another.
//!
//! Voters change by joint consensus (Raft paper, §6): the cluster changes from the old
//! configuration to a joint one, in which both need a majority, and from there to the new one. A
//! new voter is a learner first, until it has caught up (dissertation, §4.2.1). Learners change in
//! one step, since they don't affect majorities.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::rejection::Rejection;
use crate::types::{ClusterId, DirectoryId, FeatureLevel, LogIndex, NodeId};

/// The most voters of a group. More voters would make commits slower without a benefit.
pub const MAX_VOTERS: usize = 7;

/// The most learners of a group.
pub const MAX_LEARNERS: usize = 16;

/// The feature level from which members compare digests of their states, and snapshots contain
/// them.
pub(crate) const STATE_DIGESTS: FeatureLevel = FeatureLevel(3);

/// The feature level from which nodes tell each other the log's time.
pub(crate) const TIME_NOTICES: FeatureLevel = FeatureLevel(3);

/// The feature level from which a configuration may name a witness.
pub(crate) const WITNESSES: FeatureLevel = FeatureLevel(3);

/// The feature level from which the nodes of a pair tell each other whether they can write their witness.
pub(crate) const WITNESS_NOTICES: FeatureLevel = FeatureLevel(4);

/// The feature level from which a node stores what it has committed alone, and an alarm about it.
pub(crate) const STORED_ALARMS: FeatureLevel = FeatureLevel(4);

/// The feature level from which nodes record and report that their states are copies.
pub(crate) const COPIED_STATES: FeatureLevel = FeatureLevel(4);

/// The feature level from which a node records that it has bootstrapped a second cluster.
pub(crate) const SECOND_CLUSTERS: FeatureLevel = FeatureLevel(4);

/// The longest address, in bytes.
pub const MAX_ADDRESS_BYTES: usize = 255;

/// Members by id, with their addresses. The core does not interpret addresses; they are empty if
/// the host needs none.
pub type Members = BTreeMap<NodeId, String>;

/// One configuration of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterConfig {
    /// The index of this configuration's entry in the log; 0 for the configuration that the node
    /// was started with.
    pub version: LogIndex,
    /// The cluster's id; `NONE` before the cluster is bootstrapped.
    pub cluster: ClusterId,
    /// The level of features that the cluster uses. All members support it.
    pub level: FeatureLevel,
    /// The members whose votes and acknowledgements count: 1 to 7. Empty at a node that waits to be
    /// added.
    pub voters: Members,
    /// The members that only receive the log (dissertation, §4.2.1): at most 16.
    pub learners: Members,
    /// The ids of the voters' data directories, as far as they are known. A voter with another
    /// directory has lost its earlier votes and acknowledgements, so it does not count until a
    /// configuration names the new directory. `NodeId::NONE` stands for the
    /// [witness](Self::witness).
    pub directories: BTreeMap<NodeId, DirectoryId>,
}

/// The content of a configuration entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConfigState {
    /// The only configuration in effect.
    Stable(ClusterConfig),
    /// A joint configuration: elections and commits need a majority in both (Raft paper, §6).
    Joint {
        /// The old configuration.
        old: ClusterConfig,
        /// The new configuration. Its version is also that of the joint configuration.
        new: ClusterConfig,
    },
}

/// A node and its address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The node.
    pub id: NodeId,
    /// Its address, of at most 255 bytes.
    pub address: String,
}

/// A change of the members, requested from the leader. Only one can be in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MembershipChange {
    /// Adds a learner.
    AddLearner(Member),
    /// Adds a learner that becomes a voter when it has caught up.
    AddVoter(Member),
    /// Makes a learner that has caught up a voter.
    Promote(NodeId),
    /// Removes a voter or learner.
    Remove(NodeId),
    /// Replaces all voters at once, when the new ones have caught up. Learners stay, unless they
    /// become voters.
    Replace(Vec<Member>),
}

/// The present role of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberRole {
    /// A voter.
    Voter,
    /// A voter of only the new configuration, while a joint one is in effect.
    Incoming,
    /// A voter of only the old configuration, while a joint one is in effect.
    Outgoing,
    /// A learner: it only receives the log.
    Learner,
    /// Removed from the cluster. The leader still informs it about that.
    Leaving,
    /// A voter that has lost its data. It votes again when the leader has replicated the log to it.
    Returning,
}

impl MemberRole {
    /// Whether the member is a voter, or is about to become one.
    #[must_use]
    pub fn votes(self) -> bool {
        matches!(self, Self::Voter | Self::Incoming | Self::Returning)
    }
}

/// A member, as reported to the host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// The node.
    pub id: NodeId,
    /// Its address; empty if unknown.
    pub address: String,
    /// Its role.
    pub role: MemberRole,
}

/// The next step on the way to a target configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ConfigStep {
    /// The target is reached.
    Arrived,
    /// Append this configuration, in which only the learners differ.
    Learners(ClusterConfig),
    /// Change to the joint configuration with the target once these learners have caught up. They
    /// are its new voters.
    Joint(Vec<NodeId>),
}

impl ClusterConfig {
    /// The configuration after a change.
    ///
    /// # Errors
    /// The change contradicts the present configuration, or exceeds a limit.
    pub fn changed(&self, change: MembershipChange) -> Result<Self, Rejection> {
        let mut target = self.clone();
        match change {
            MembershipChange::AddLearner(member) => {
                if self.contains(member.id) {
                    return Err(Rejection::AlreadyMember);
                }
                target.learners.insert(member.id, member.address);
            }
            MembershipChange::AddVoter(member) => target.add_voter(member)?,
            MembershipChange::Promote(id) => {
                let address = self.learners.get(&id).cloned();
                let absent =
                    if self.voters.contains_key(&id) { Rejection::AlreadyMember } else { Rejection::NotMember };
                target.add_voter(Member { id, address: address.ok_or(absent)? })?;
            }
            MembershipChange::Remove(id) => {
                if target.voters.remove(&id).or(target.learners.remove(&id)).is_none() {
                    return Err(Rejection::NotMember);
                }
            }
            MembershipChange::Replace(members) => {
                target.voters.clear();
                for member in members {
                    target.learners.remove(&member.id);
                    if target.voters.insert(member.id, member.address).is_some() {
                        return Err(Rejection::AlreadyMember);
                    }
                }
            }
        }
        target.directories.retain(|id, _| target.voters.contains_key(id) || id.is_none());
        // New voters are learners first, so the limit for learners applies, too.
        let on_the_way = self.with_learners_for(&target);
        if target.is_valid() && !target.voters.is_empty() && on_the_way.is_valid() {
            Ok(target)
        } else {
            Err(Rejection::MemberLimits)
        }
    }

    fn add_voter(&mut self, member: Member) -> Result<(), Rejection> {
        self.learners.remove(&member.id);
        let known = self.voters.insert(member.id, member.address);
        if known.is_some() { Err(Rejection::AlreadyMember) } else { Ok(()) }
    }

    /// The next step from this configuration to the target.
    pub(crate) fn step_towards(&self, target: &Self) -> ConfigStep {
        let staged = self.with_learners_for(target);
        if self.voters == target.voters && self.learners == target.learners {
            ConfigStep::Arrived
        } else if self.voters == target.voters {
            ConfigStep::Learners(target.clone())
        } else if staged.learners != self.learners {
            ConfigStep::Learners(staged)
        } else {
            ConfigStep::Joint(target.voters.keys().filter(|id| !self.voters.contains_key(id)).copied().collect())
        }
    }

    /// This configuration, with the new voters of the target as learners.
    fn with_learners_for(&self, target: &Self) -> Self {
        let mut staged = self.clone();
        let new = target.voters.iter().filter(|(id, _)| !self.voters.contains_key(id));
        staged.learners.extend(new.map(|(id, address)| (*id, address.clone())));
        staged
    }

    /// Whether a node is a voter or a learner.
    #[must_use]
    pub fn contains(&self, node: NodeId) -> bool {
        self.voters.contains_key(&node) || self.learners.contains_key(&node)
    }

    /// The data directory of a voter; `NONE` if unknown.
    #[must_use]
    pub fn directory_of(&self, voter: NodeId) -> DirectoryId {
        self.directories.get(&voter).copied().unwrap_or_default()
    }

    /// Whether a node's votes and acknowledgements count: it is a voter, and this configuration
    /// does not name another data directory for it.
    pub(crate) fn counts_on(&self, node: NodeId, directory: DirectoryId) -> bool {
        self.voters.contains_key(&node) && !self.directory_of(node).contradicts(directory)
    }

    /// Whether the configuration is within the limits, and names no node twice.
    fn is_valid(&self) -> bool {
        let member = |(id, address): (&NodeId, &String)| !id.is_none() && address.len() <= MAX_ADDRESS_BYTES;
        self.voters.len() <= MAX_VOTERS
            && self.learners.len() <= MAX_LEARNERS
            && self.voters.iter().all(member)
            && self.learners.iter().all(member)
            && !self.learners.keys().any(|id| self.voters.contains_key(id))
            && self.directories.keys().all(|id| self.voters.contains_key(id) || id.is_none() && self.level >= WITNESSES)
    }
}

impl ConfigState {
    /// The index of its entry; 0 for the configuration that the node was started with.
    #[must_use]
    pub fn version(&self) -> LogIndex {
        self.latest().version
    }

    /// The single configuration, or the new one of a joint configuration.
    #[must_use]
    pub fn latest(&self) -> &ClusterConfig {
        let (Self::Stable(latest) | Self::Joint { new: latest, .. }) = self;
        latest
    }

    /// The old configuration while a joint one is in effect, otherwise `None`.
    #[must_use]
    pub fn outgoing(&self) -> Option<&ClusterConfig> {
        match self {
            Self::Stable(_) => None,
            Self::Joint { old, .. } => Some(old),
        }
    }

    /// The one or two configurations in effect.
    pub fn halves(&self) -> impl Iterator<Item = &ClusterConfig> {
        std::iter::once(self.latest()).chain(self.outgoing())
    }

    /// Whether a node is a member of any configuration in effect.
    #[must_use]
    pub fn contains(&self, node: NodeId) -> bool {
        self.halves().any(|half| half.contains(node))
    }

    /// Whether a node is a voter of any configuration in effect.
    #[must_use]
    pub fn is_voter(&self, node: NodeId) -> bool {
        self.halves().any(|half| half.voters.contains_key(&node))
    }

    /// Whether a node's votes and acknowledgements count in any configuration in effect.
    pub(crate) fn counts_on(&self, node: NodeId, directory: DirectoryId) -> bool {
        self.halves().any(|half| half.counts_on(node, directory))
    }

    /// All members, by their ids.
    #[must_use]
    pub fn members(&self) -> Vec<MemberStatus> {
        let mut members = BTreeMap::new();
        // The new configuration comes last, since its addresses are more recent.
        for half in [self.outgoing(), Some(self.latest())].into_iter().flatten() {
            members.extend(half.voters.iter().chain(&half.learners));
        }
        members
            .into_iter()
            .map(|(&id, address)| MemberStatus { id, address: address.clone(), role: self.role(id) })
            .collect()
    }

    fn role(&self, node: NodeId) -> MemberRole {
        let in_new = self.latest().voters.contains_key(&node);
        let in_old = self.outgoing().map(|old| old.voters.contains_key(&node));
        match (in_old, in_new) {
            (Some(true), false) => MemberRole::Outgoing,
            (Some(false), true) => MemberRole::Incoming,
            (_, true) => MemberRole::Voter,
            (_, false) => MemberRole::Learner,
        }
    }

    /// Whether the log may contain this configuration at `index`: it names this index as its
    /// version, has voters, and is within the limits.
    pub(crate) fn fits(&self, index: LogIndex) -> bool {
        let votes = |config: &ClusterConfig| config.is_valid() && !config.voters.is_empty();
        self.version() == index && self.halves().all(votes) && self.outgoing().is_none_or(|old| old.version < index)
    }

    /// The approximate number of bytes that the configuration takes in memory.
    pub(crate) fn size(&self) -> usize {
        const OVERHEAD: usize = 64; // constant, so that the size is the same in a 32-bit sandbox
        let members = self.halves().flat_map(|half| half.voters.values().chain(half.learners.values()));
        members.map(|address| OVERHEAD + address.len()).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(ids: &[u64]) -> Members {
        ids.iter().map(|id| (NodeId(*id), format!("host{id}"))).collect()
    }

    fn config(voters: &[u64], learners: &[u64]) -> ClusterConfig {
        ClusterConfig {
            version: LogIndex(5),
            voters: members(voters),
            learners: members(learners),
            ..ClusterConfig::default()
        }
    }

    fn member(id: u64) -> Member {
        Member { id: NodeId(id), address: format!("host{id}") }
    }

    fn replace(ids: &[u64]) -> MembershipChange {
        MembershipChange::Replace(ids.iter().map(|id| member(*id)).collect())
    }

    #[test]
    fn an_impossible_change_is_refused_with_its_reason() {
        let before = config(&[1, 2, 3], &[4]);
        for (change, reason) in [
            (MembershipChange::AddLearner(member(3)), Rejection::AlreadyMember),
            (MembershipChange::AddLearner(member(4)), Rejection::AlreadyMember),
            (MembershipChange::AddLearner(member(0)), Rejection::MemberLimits),
            (MembershipChange::AddLearner(Member { address: "x".repeat(256), ..member(5) }), Rejection::MemberLimits),
            (MembershipChange::AddVoter(member(2)), Rejection::AlreadyMember),
            (MembershipChange::Promote(NodeId(1)), Rejection::AlreadyMember),
            (MembershipChange::Promote(NodeId(5)), Rejection::NotMember),
            (MembershipChange::Remove(NodeId(5)), Rejection::NotMember),
            (replace(&[]), Rejection::MemberLimits),
            (replace(&[1, 1]), Rejection::AlreadyMember),
            (replace(&[1, 2, 3, 4, 5, 6, 7, 8]), Rejection::MemberLimits),
        ] {
            assert_eq!(before.changed(change.clone()), Err(reason), "{change:?}");
        }
        assert_eq!(
            config(&[1], &[2]).changed(MembershipChange::Remove(NodeId(1))),
            Err(Rejection::MemberLimits),
            "a cluster needs a voter"
        );
        let full = config(&[1], &(2..18).collect::<Vec<_>>());
        assert_eq!(
            full.changed(MembershipChange::AddVoter(member(30))),
            Err(Rejection::MemberLimits),
            "it can't be a learner before"
        );
    }

    #[test]
    fn a_new_voter_is_a_learner_first_and_then_the_configuration_is_joint() {
        let before = config(&[1, 2, 3], &[]);
        let target = before.changed(MembershipChange::AddVoter(member(4))).unwrap();
        assert_eq!(target, config(&[1, 2, 3, 4], &[]));
        assert_eq!(before.step_towards(&target), ConfigStep::Learners(config(&[1, 2, 3], &[4])));
        assert_eq!(config(&[1, 2, 3], &[4]).step_towards(&target), ConfigStep::Joint(vec![NodeId(4)]));
        assert_eq!(target.step_towards(&target), ConfigStep::Arrived);
    }

    #[test]
    fn all_voters_are_replaced_at_once_and_learners_stay() {
        let before = config(&[1, 2, 3], &[4, 9]);
        let target = before.changed(replace(&[3, 4, 5])).unwrap();
        assert_eq!(target, config(&[3, 4, 5], &[9]));
        assert_eq!(before.step_towards(&target), ConfigStep::Learners(config(&[1, 2, 3], &[4, 5, 9])));
        assert_eq!(config(&[1, 2, 3], &[4, 5, 9]).step_towards(&target), ConfigStep::Joint(vec![NodeId(4), NodeId(5)]));
    }

    #[test]
    fn learners_change_in_one_step() {
        let before = config(&[1, 2, 3], &[4]);
        let target = before.changed(MembershipChange::Remove(NodeId(4))).unwrap();
        assert_eq!(before.step_towards(&target), ConfigStep::Learners(config(&[1, 2, 3], &[])));
    }

    #[test]
    fn members_of_a_joint_configuration_have_their_roles() {
        let state = ConfigState::Joint {
            old: config(&[1, 2], &[3, 9]),
            new: ClusterConfig { version: LogIndex(6), ..config(&[2, 3], &[9]) },
        };
        let roles: Vec<_> = state.members().iter().map(|member| (member.id.0, member.role)).collect();
        assert_eq!(
            roles,
            [(1, MemberRole::Outgoing), (2, MemberRole::Voter), (3, MemberRole::Incoming), (9, MemberRole::Learner)]
        );
    }

    #[test]
    fn a_configuration_entry_must_match_its_index_and_the_limits() {
        let stable = |config| ConfigState::Stable(config);
        assert!(stable(config(&[1, 2], &[3])).fits(LogIndex(5)));
        assert!(!stable(config(&[1, 2], &[3])).fits(LogIndex(6)), "another index");
        assert!(!stable(config(&[], &[3])).fits(LogIndex(5)), "no voter");
        assert!(!stable(config(&[1, 0], &[])).fits(LogIndex(5)), "no node");
        assert!(!stable(config(&[1, 3], &[3])).fits(LogIndex(5)), "twice");
        let joint = ConfigState::Joint { old: config(&[1], &[]), new: config(&[2], &[]) };
        assert!(!joint.fits(LogIndex(5)), "the old one is older");
    }
}
