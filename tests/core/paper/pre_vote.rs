//! Dissertation, §9.6: a node increments its term only after a majority has indicated, by
//! pre-votes, that it would vote for the node.

use amaters_cluster_core::NodeState;
use amaters_cluster_core::mutations::Mutation;
use ukehi_sim::mutations::assert_detected;

use super::messages::{heartbeat, pre_vote, request_pre_vote, request_vote, vote};
use super::subject::TestNode;

/// §9.6: requesting pre-votes changes neither the term nor any durable state.
#[test]
fn requesting_pre_votes_changes_no_persistent_state() {
    let mut node = TestNode::with_log(3, &[1, 2]);
    let reaction = node.time_out();
    assert_eq!((node.state(), node.term(), reaction.writes), (NodeState::PreCandidate, 2, 0));
    assert_eq!(reaction.sent, [(2, request_pre_vote(2, (2, 2))), (3, request_pre_vote(2, (2, 2)))]);
}

/// §9.6: a node starts an election only with pre-votes from a majority.
#[test]
fn an_election_needs_a_majority_of_pre_votes() {
    let mut node = TestNode::with_log(5, &[1]);
    node.time_out();
    node.receive(2, pre_vote(1, 2, true));
    node.receive(2, pre_vote(1, 2, true));
    node.receive(3, pre_vote(1, 2, false));
    assert_eq!((node.state(), node.term()), (NodeState::PreCandidate, 1));
    node.receive(4, pre_vote(1, 2, true));
    assert_eq!((node.state(), node.term()), (NodeState::Candidate, 2));
}

/// §9.6: a partitioned node requests pre-votes repeatedly without incrementing its term.
#[test]
fn h20_a_partitioned_node_does_not_increment_its_term() {
    let mut node = TestNode::with_log(3, &[1]);
    for _ in 0..50 {
        node.time_out();
    }
    assert_eq!(node.term(), 1);
    node.receive(2, heartbeat(1, 0));
    assert_eq!(node.state(), NodeState::Follower, "it comes back without disturbing anybody");
}

/// §9.6 and §5.4.1: a node grants a pre-vote only if the candidate's log is at least as up to date
/// as its own, and the proposed term is later than its own.
#[test]
fn a_pre_vote_needs_an_up_to_date_log_and_a_later_term() {
    for (last, proposed_by, granted) in
        [((2, 2), 2, true), ((3, 1), 2, false), ((1, 2), 2, false), ((1, 3), 3, true), ((2, 2), 1, false)]
    {
        let mut node = TestNode::with_log(3, &[1, 2]);
        let answer = pre_vote(2, proposed_by + 1, granted);
        assert_eq!(
            node.receive(2, request_pre_vote(proposed_by, last)).sent,
            [(2, answer)],
            "last entry {last:?}, term {proposed_by}"
        );
    }
}

/// §9.6 and §4.2.3: a server that has heard from a leader within the minimum election timeout
/// denies pre-votes.
#[test]
fn a_follower_with_a_live_leader_denies_pre_votes() {
    let mut node = TestNode::with_log(3, &[1]);
    node.receive(2, heartbeat(1, 0));
    node.wait(149);
    assert_eq!(node.receive(3, request_pre_vote(1, (9, 1))).sent, [(3, pre_vote(1, 2, false))]);
    node.wait(1);
    assert!(node.receive(3, request_pre_vote(1, (9, 1))).sent.contains(&(3, pre_vote(1, 2, true))));
}

/// §9.6 and §4.2.3: a leader denies pre-votes.
#[test]
fn h11_a_leader_denies_pre_votes() {
    let mut node = TestNode::leader(3, &[1]);
    assert_eq!(node.receive(2, request_pre_vote(2, (9, 2))).sent, [(2, pre_vote(2, 3, false))]);
}

#[test]
fn h11_a_pre_vote_granted_by_a_leader_is_found() {
    assert_detected(Mutation::PreVoteUnderLeader, "vote_granted: true", h11_a_leader_denies_pre_votes);
    assert_detected(Mutation::PreVoteUnderLeader, "vote_granted: true", a_follower_with_a_live_leader_denies_pre_votes);
}

/// §9.6: a pre-vote isn't binding. A node may grant pre-votes to several candidates and still has
/// its vote.
#[test]
fn a_pre_vote_is_not_binding() {
    let mut node = TestNode::with_log(3, &[1]);
    assert_eq!(node.receive(2, request_pre_vote(1, (1, 1))).sent, [(2, pre_vote(1, 2, true))]);
    assert_eq!(node.receive(3, request_pre_vote(1, (1, 1))).sent, [(3, pre_vote(1, 2, true))]);
    assert_eq!(node.receive(3, request_vote(2, (1, 1))).sent, [(3, vote(2, true))]);
}

/// §9.6: a denied pre-vote carries the voter's term. A candidate whose log is up to date but whose
/// term is behind can then catch up and win.
#[test]
fn h11_a_pre_candidate_learns_a_later_term_from_a_denied_pre_vote() {
    let mut node = TestNode::with_log(3, &[1, 1]);
    node.time_out();
    node.receive(2, pre_vote(4, 2, false));
    assert_eq!((node.state(), node.term()), (NodeState::Follower, 4));
    node.stand();
    assert_eq!(node.term(), 5);
}

/// §9.6: late pre-votes for the term of an earlier attempt are not counted.
#[test]
fn a_pre_vote_for_another_term_is_not_counted() {
    let mut node = TestNode::candidate(3, &[1]);
    node.time_out();
    assert_eq!((node.state(), node.term()), (NodeState::PreCandidate, 2));
    node.receive(2, pre_vote(1, 2, true));
    assert_eq!(node.state(), NodeState::PreCandidate);
    node.receive(2, pre_vote(2, 3, true));
    assert_eq!(node.state(), NodeState::Candidate);
}
