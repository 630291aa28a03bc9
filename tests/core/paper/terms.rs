//! §5.1: terms.

use amaters_cluster_core::message::Message;
use amaters_cluster_core::{NodeId, NodeState};

use super::messages::{
    alive, append, appended, commit_notice, heartbeat, pre_vote, request_pre_vote, request_vote, vote,
};
use super::subject::TestNode;

/// §5.1: a server rejects a request with a stale term.
#[test]
fn a_stale_append_entries_request_is_rejected() {
    let mut node = TestNode::with_log(3, &[1, 2]);
    let reaction = node.receive(2, append(1, (1, 1), &[1, 1], 3));
    assert_eq!(reaction.sent, [(2, alive(2, 0))], "its sender learns of the current term");
    assert_eq!((node.log(), node.commit(), node.node.leader()), (vec![1, 2], 0, NodeId::NONE));
}

/// §5.1: a heartbeat with a stale term is rejected and doesn't reset the election timeout.
#[test]
fn a_stale_heartbeat_does_not_reset_the_election_timeout() {
    let mut node = TestNode::with_log(3, &[2]);
    node.wait(149);
    assert_eq!(node.receive(2, heartbeat(1, 0)).sent, [(2, alive(2, 0))]);
    node.wait(151);
    assert_eq!(node.state(), NodeState::PreCandidate);
}

/// §5.1 and figure 2, RequestVote, rule 1: a node denies its vote to a candidate with a stale term.
#[test]
fn a_stale_vote_request_is_denied() {
    let mut node = TestNode::with_log(3, &[2]);
    assert_eq!(node.receive(2, request_vote(1, (9, 1))).sent, [(2, vote(2, false))]);
    assert_eq!(node.node.persistent_state().voted_for, NodeId::NONE);
}

/// §5.1: "If one server's current term is smaller than the other's, then it updates its current
/// term to the larger value. If a candidate or leader discovers that its term is out of date, it
/// immediately reverts to follower state."
#[test]
fn every_role_becomes_a_follower_on_a_higher_term() {
    let roles: [fn() -> TestNode; 4] = [
        || TestNode::with_log(3, &[1]),
        || {
            let mut node = TestNode::with_log(3, &[1]);
            node.time_out();
            node
        },
        || TestNode::candidate(3, &[1]),
        || TestNode::leader(3, &[1]),
    ];
    let messages: [fn(u64) -> Message; 8] = [
        |term| append(term, (1, 1), &[], 0),
        |term| appended(term, 1),
        |term| heartbeat(term, 0),
        |term| commit_notice(term, 0),
        |term| alive(term, 0),
        |term| request_vote(term, (1, 1)),
        |term| vote(term, false),
        |term| pre_vote(term, 2, false),
    ];
    for role in roles {
        for message in messages {
            let mut node = role();
            node.receive(2, message(7));
            assert_eq!((node.state(), node.term()), (NodeState::Follower, 7), "after {:?}", message(7));
        }
    }
}

/// §5.1, and dissertation, §9.6: the proposed term of a pre-vote request doesn't change the
/// receiver's term, because no node is in that term yet.
#[test]
fn a_pre_vote_request_does_not_change_the_receivers_term() {
    let mut node = TestNode::leader(3, &[1]);
    node.receive(2, request_pre_vote(7, (9, 7)));
    assert_eq!((node.state(), node.term()), (NodeState::Leader, 2));
}

/// §5.1: a vote from an earlier term doesn't count in the current one.
#[test]
fn a_stale_vote_is_not_counted() {
    let mut node = TestNode::candidate(3, &[1]);
    node.receive(2, vote(1, true));
    assert_eq!(node.state(), NodeState::Candidate);
    node.receive(2, vote(2, true));
    assert_eq!(node.state(), NodeState::Leader);
}

/// §5.1: an acknowledgement from an earlier term doesn't advance the commit index.
#[test]
fn a_stale_acknowledgement_does_not_advance_the_commit_index() {
    let mut node = TestNode::leader(3, &[1]);
    node.receive(2, appended(1, 2));
    assert_eq!(node.commit(), 0);
    node.receive(2, appended(2, 2));
    assert_eq!(node.commit(), 2);
}

/// §5.1, figure 2: a new term must be durable before the node sends a response with it.
#[test]
fn a_new_term_is_durable_before_the_node_responds() {
    let mut node = TestNode::with_log(3, &[1]);
    node.disk_stalled = true;
    let reaction = node.receive(2, append(5, (9, 4), &[], 0));
    assert_eq!((reaction.writes, reaction.sent), (1, vec![]));
    assert_eq!(node.complete_disk().sent.len(), 1);
    node.restart();
    assert_eq!(node.term(), 5);
}

/// Not in the paper: only elections increment terms, one at a time, so a message with an
/// implausibly high term is faulty. Accepting it would use up the range that is left for elections.
#[test]
fn an_implausibly_high_term_is_rejected() {
    let mut node = TestNode::leader(3, &[1]);
    let absurd = (1 << 62) - 1;
    node.receive(2, alive(absurd, 0));
    node.receive(2, request_vote(absurd, (9, 9)));
    node.receive(2, heartbeat(absurd, 0));
    assert_eq!((node.term(), node.state()), (2, NodeState::Leader));
    node.receive(2, alive(100, 0));
    assert_eq!((node.term(), node.state()), (100, NodeState::Follower), "one that elections can reach counts");
}
