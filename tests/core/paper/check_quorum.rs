//! Dissertation, §6.2: a leader steps down if it gets no responses from a majority for an election
//! timeout.

use amaters_cluster_core::NodeState;

use super::messages::{alive, appended, request_pre_vote};
use super::subject::TestNode;

/// §6.2: stepping down keeps clients from waiting for a leader that can't commit. The node becomes
/// a follower without changing its term.
#[test]
fn a_leader_without_a_majority_steps_down_and_keeps_its_term() {
    let mut node = TestNode::leader(5, &[1]);
    for _ in 0..3 {
        node.wait(99);
        node.receive(2, alive(2, 0));
    }
    assert_eq!(node.state(), NodeState::Leader);
    node.wait(3);
    assert_eq!((node.state(), node.term()), (NodeState::Follower, 2), "node 2 alone is no majority of five");
}

/// §6.2: any response in the current term shows that a follower is reachable.
#[test]
fn a_leader_that_reaches_a_majority_remains_leader() {
    let mut node = TestNode::leader(5, &[1]);
    for _ in 0..50 {
        node.wait(290);
        node.receive(2, alive(2, 0));
        node.receive(3, appended(2, 2));
        assert_eq!(node.state(), NodeState::Leader);
    }
}

/// §6.2: only responses to this leader count as contact. Requests from other nodes, such as
/// pre-vote requests, don't.
#[test]
fn a_pre_vote_request_does_not_count_as_contact() {
    let mut node = TestNode::leader(3, &[1]);
    for _ in 0..3 {
        node.wait(100);
        node.receive(2, request_pre_vote(2, (2, 2)));
    }
    assert_eq!(node.state(), NodeState::Follower);
}

/// §6.2: the only node of a cluster is a majority by itself.
#[test]
fn a_single_node_never_steps_down() {
    let mut node = TestNode::new(1);
    node.wait(0);
    node.wait(60_000);
    assert_eq!(node.state(), NodeState::Leader);
}
