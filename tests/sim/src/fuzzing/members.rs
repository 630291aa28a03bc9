//! Configurations and membership changes. There are only ids from 0 to 8, so that changes often
//! concern members. 0 is invalid.

use std::collections::BTreeMap;

use amaters_cluster_core::{ClusterConfig, ConfigState, LogIndex, Member, MembershipChange, NodeId};

use super::bytes::FuzzInput;
use super::near;

/// Returns a configuration for the entry at an index. Sometimes its version is not that index,
/// which is invalid.
pub(super) fn configuration(index: LogIndex, bytes: &mut FuzzInput<'_>) -> ConfigState {
    let version = if bytes.number(32) == 31 { LogIndex(near(bytes, index.0)) } else { index };
    let latest = cluster_config(version, bytes);
    if bytes.number(2) == 0 {
        return ConfigState::Stable(latest);
    }
    let before = LogIndex(bytes.number(8).min(index.0.saturating_sub(1)));
    ConfigState::Joint { old: cluster_config(before, bytes), new: latest }
}

fn cluster_config(version: LogIndex, bytes: &mut FuzzInput<'_>) -> ClusterConfig {
    // Usually the node under test is a voter, and no node is both a voter and a learner.
    let voters = u16::from(bytes.byte()) | u16::from(bytes.number(4) > 0);
    let learners = u16::from(bytes.byte()) & u16::from(bytes.byte());
    let learners = if bytes.number(32) == 31 { learners } else { learners & !voters };
    ClusterConfig {
        version,
        voters: members(voters, bytes),
        learners: members(learners, bytes),
        ..ClusterConfig::default()
    }
}

/// Returns the members in a bit set: bit 0 is node 1, the node under test.
fn members(set: u16, bytes: &mut FuzzInput<'_>) -> BTreeMap<NodeId, String> {
    let address = address(bytes);
    (0..8).filter(|bit| set >> bit & 1 == 1).map(|bit| (NodeId(bit + 1), address.clone())).collect()
}

/// Returns a membership change.
pub(super) fn change(bytes: &mut FuzzInput<'_>) -> MembershipChange {
    match bytes.number(5) {
        0 => MembershipChange::AddLearner(member(bytes)),
        1 => MembershipChange::AddVoter(member(bytes)),
        2 => MembershipChange::Promote(NodeId(bytes.number(9))),
        3 => MembershipChange::Remove(NodeId(bytes.number(9))),
        _ => MembershipChange::Replace((0..bytes.number(10)).map(|_| member(bytes)).collect()),
    }
}

fn member(bytes: &mut FuzzInput<'_>) -> Member {
    Member { id: NodeId(bytes.number(9)), address: address(bytes) }
}

fn address(bytes: &mut FuzzInput<'_>) -> String {
    "a".repeat([0, 4, 255, 256][usize::from(bytes.byte() / 16).saturating_sub(12)])
}
