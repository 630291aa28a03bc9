//! Raft paper, §6, and dissertation, ch. 4: cluster membership changes.

use amaters_cluster_core::message::{AppendEntriesRequest, Message, TimeoutNowRequest};
use amaters_cluster_core::{ClusterConfig, ConfigState, EntryKind, LogEntry, LogIndex, NodeId, NodeState, Term};

use super::messages::{append, appended, heartbeat, id, pre_vote, request_pre_vote, request_vote, vote};
use super::subject::TestNode;

fn config(version: u64, voters: &[u64], learners: &[u64]) -> ClusterConfig {
    let members = |ids: &[u64]| ids.iter().map(|id| (NodeId(*id), String::new())).collect();
    ClusterConfig {
        version: LogIndex(version),
        voters: members(voters),
        learners: members(learners),
        ..ClusterConfig::default()
    }
}

/// An AppendEntries request of the given term, with this configuration at index 2. The previous
/// entry is of term 1.
fn append_configuration(term: u64, state: ConfigState) -> Message {
    let entries = vec![LogEntry {
        id: id((2, 1)),
        timestamp: amaters_cluster_core::Timestamp::NONE,
        kind: EntryKind::Configuration(Box::new(state)),
    }];
    Message::AppendEntriesRequest(AppendEntriesRequest {
        term: Term(term),
        incarnation: 0,
        prev_log: id((1, 1)),
        leader_commit: LogIndex(0),
        chain: None,
        entries,
    })
}

fn joint(old: &[u64], new: &[u64]) -> ConfigState {
    ConfigState::Joint { old: config(0, old, &[]), new: config(2, new, &[]) }
}

/// §6: "a server always uses the latest configuration in its log, regardless of whether the entry
/// is committed".
#[test]
fn a_configuration_takes_effect_once_it_is_in_the_log() {
    let mut node = TestNode::with_log(3, &[1]);
    node.receive(2, append_configuration(1, ConfigState::Stable(config(2, &[1, 4, 5], &[]))));
    let asked: Vec<_> = node.time_out().sent.iter().map(|(to, _)| *to).collect();
    assert_eq!(asked, [4, 5], "the voters of the new configuration");
}

/// §6: if an uncommitted configuration entry is removed from the log, the previous configuration
/// applies again.
#[test]
fn removing_a_configuration_entry_restores_the_previous_configuration() {
    let mut node = TestNode::with_log(3, &[1]);
    node.receive(2, append_configuration(1, joint(&[1, 2, 3], &[1, 4, 5])));
    node.receive(3, append(2, (1, 1), &[2], 0));
    let asked: Vec<_> = node.time_out().sent.iter().map(|(to, _)| *to).collect();
    assert_eq!(asked, [2, 3]);
}

/// §6: in a joint configuration, an election requires separate majorities of the old and the new
/// configuration.
#[test]
fn an_election_in_a_joint_configuration_needs_both_majorities() {
    let mut node = TestNode::with_log(3, &[1]);
    node.receive(2, append_configuration(1, joint(&[1, 2, 3], &[1, 4, 5])));
    node.time_out();
    node.receive(2, pre_vote(1, 2, true));
    node.receive(3, pre_vote(1, 2, true));
    assert_eq!(node.state(), NodeState::PreCandidate, "all of the old one, and a third of the new");
    node.receive(4, pre_vote(1, 2, true));
    assert_eq!(node.state(), NodeState::Candidate);
    node.receive(4, vote(2, true));
    node.receive(5, vote(2, true));
    assert_eq!(node.state(), NodeState::Candidate, "all of the new one, and a third of the old");
    node.receive(3, vote(2, true));
    assert_eq!(node.state(), NodeState::Leader);
}

/// §6: committing an entry in a joint configuration requires separate majorities too.
#[test]
fn a_commit_in_a_joint_configuration_needs_both_majorities() {
    let mut node = TestNode::with_log(3, &[1]);
    node.receive(2, append_configuration(1, joint(&[1, 2, 3], &[1, 4, 5])));
    node.time_out();
    [2, 4].into_iter().for_each(|peer| drop(node.receive(peer, pre_vote(1, 2, true))));
    [2, 4].into_iter().for_each(|peer| drop(node.receive(peer, vote(2, true))));
    assert_eq!(node.state(), NodeState::Leader);
    node.receive(4, appended(2, 3));
    node.receive(5, appended(2, 3));
    assert_eq!(node.commit(), 0, "the new configuration alone");
    node.receive(2, appended(2, 3));
    assert_eq!(node.commit(), 3);
}

/// §6: once the joint configuration is committed, the current leader appends the new configuration,
/// even if an earlier leader started the change.
#[test]
fn a_new_leader_completes_a_membership_change() {
    let mut node = TestNode::with_log(3, &[1]);
    node.receive(2, append_configuration(1, joint(&[1, 2, 3], &[1, 4, 5])));
    node.time_out();
    [2, 4].into_iter().for_each(|peer| drop(node.receive(peer, pre_vote(1, 2, true))));
    [2, 4].into_iter().for_each(|peer| drop(node.receive(peer, vote(2, true))));
    node.receive(4, appended(2, 3));
    node.receive(2, appended(2, 3));
    assert_eq!(node.node.configuration(), &ConfigState::Stable(config(4, &[1, 4, 5], &[])));
}

/// Dissertation, §4.2.1: a non-voting server receives the log but starts no elections.
#[test]
fn a_learner_never_starts_an_election() {
    let mut node = TestNode::with_log(3, &[1]);
    node.receive(2, append_configuration(1, ConfigState::Stable(config(2, &[2, 3], &[1]))));
    for _ in 0..5 {
        assert_eq!(node.time_out().sent, []);
    }
    assert_eq!(node.state(), NodeState::Learner);
    node.receive(2, Message::TimeoutNowRequest(TimeoutNowRequest { term: Term(1) }));
    assert_eq!((node.state(), node.term()), (NodeState::Learner, 1), "not even if it is asked to");
}

/// Dissertation, §4.1: a server accepts requests from a leader that is not part of its latest
/// configuration.
#[test]
fn a_node_follows_a_leader_outside_its_configuration() {
    let mut node = TestNode::with_log(3, &[1]);
    node.wait(150);
    node.receive(9, append(2, (1, 1), &[2], 1));
    assert_eq!((node.node.leader(), node.log()), (NodeId(9), vec![1, 2]));
}

/// Dissertation, §4.1: a server grants its vote to a candidate that is not part of its latest
/// configuration.
#[test]
fn a_node_votes_for_a_candidate_outside_its_configuration() {
    let mut node = TestNode::with_log(3, &[1]);
    node.wait(150);
    assert_eq!(node.receive(9, request_vote(2, (1, 1))).answer_to(9), vote(2, true));
}

/// Dissertation, §4.2.3: removed servers must not disrupt the cluster. While a node hears from a
/// leader, it ignores vote requests and heartbeats from servers outside its configuration.
#[test]
fn removed_servers_are_ignored_while_there_is_a_leader() {
    let mut node = TestNode::with_log(3, &[1]);
    node.receive(2, heartbeat(1, 0));
    assert_eq!(node.receive(9, request_vote(7, (9, 6))).sent, []);
    assert_eq!(node.receive(9, request_pre_vote(7, (9, 6))).sent, []);
    assert_eq!(node.receive(9, heartbeat(7, 0)).sent, []);
    assert_eq!((node.term(), node.node.leader()), (1, NodeId(2)));
}
