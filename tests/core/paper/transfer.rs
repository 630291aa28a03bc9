//! Dissertation, §3.10: leadership transfer, without waiting for an election timeout.

use amaters_cluster_core::message::{Message, RequestVoteRequest, TimeoutNowRequest};
use amaters_cluster_core::{NodeState, Rejection, Term, Token};

use super::messages::{alive, appended, heartbeat, id, request_vote, vote};
use super::subject::{NodeReaction, TestNode};

/// §3.10: the leader brings the target's log up to date before it sends TimeoutNow.
#[test]
fn timeout_now_is_sent_once_the_target_is_up_to_date() {
    let mut node = open_leader();
    node.propose("x");
    assert!(!told(&node.transfer(7, 2), 2), "it lacks x");
    assert!(!told(&node.receive(3, appended(2, 3)), 2), "node 3 has it, which is not the target");
    assert!(told(&node.receive(2, appended(2, 3)), 2));
}

/// §3.10: if the transfer doesn't complete within an election timeout, the leader resumes accepting
/// client requests.
#[test]
fn a_leader_resumes_after_a_failed_transfer() {
    let mut node = open_leader();
    node.receive(3, alive(2, 0));
    node.propose("x");
    node.transfer(7, 2);
    node.propose("y");
    node.wait(100);
    node.receive(2, alive(2, 0));
    node.wait(150);
    node.receive(3, alive(2, 0));
    assert_eq!(node.log(), [1, 2, 2]);
    let reaction = node.wait(50);
    assert_eq!(reasons(&reaction), [(Token(7), Rejection::TransferFailed)]);
    assert_eq!((node.state(), node.log()), (NodeState::Leader, vec![1, 2, 2, 2]));
}

/// §3.10: only a leader can transfer its leadership, only to a reachable voter, and only one
/// transfer can be in progress.
#[test]
fn impossible_transfers_are_rejected() {
    let refusal = |node: &mut TestNode, to| reasons(&node.transfer(7, to)).first().map(|(_, reason)| *reason);
    let mut node = TestNode::with_log(3, &[1]);
    assert_eq!(refusal(&mut node, 2), Some(Rejection::NotLeader));
    let mut node = open_leader();
    assert_eq!(refusal(&mut node, 9), Some(Rejection::UnknownTarget));
    node.wait(150);
    assert_eq!(refusal(&mut node, 2), Some(Rejection::TargetSilent));
    assert_eq!(refusal(&mut node, 0), Some(Rejection::TargetSilent));
    node.receive(3, alive(2, 0));
    assert_eq!(refusal(&mut node, 0), None, "node 3 it is");
    assert_eq!(refusal(&mut node, 3), Some(Rejection::TransferUnderWay));
    assert_eq!(open_leader().transfer(7, 1).done, [Token(7)], "it leads already");
    let mut alone = TestNode::new(1);
    alone.wait(0);
    assert_eq!(refusal(&mut alone, 0), Some(Rejection::TargetSilent), "there is no other");
}

/// §3.10: if no target is given, the leader chooses the peer with the longest log.
#[test]
fn the_default_target_is_the_most_up_to_date_peer() {
    let mut node = open_leader();
    node.propose("x");
    node.receive(3, appended(2, 3));
    node.receive(2, alive(2, 0));
    assert!(told(&node.transfer(7, 0), 3));
}

/// §3.10: the target starts an election at once, without pre-votes. Its vote requests are marked as
/// part of a transfer (§4.2.3).
#[test]
fn the_target_starts_an_election_at_once() {
    let mut node = TestNode::with_log(3, &[1]);
    node.receive(2, heartbeat(1, 0));
    let reaction = node.receive(2, Message::TimeoutNowRequest(TimeoutNowRequest { term: Term(1) }));
    assert_eq!(reaction.sent, [(2, request_vote_by_transfer(2, (1, 1))), (3, request_vote_by_transfer(2, (1, 1)))]);
    node.receive(2, vote(2, true));
    assert_eq!((node.state(), node.term()), (NodeState::Leader, 2));
}

/// §3.10: a node ignores a TimeoutNow request of an earlier term, and one from a node that isn't
/// its leader.
#[test]
fn a_stale_timeout_now_is_ignored() {
    let mut node = TestNode::with_log(3, &[2]);
    node.receive(3, heartbeat(2, 0));
    for (from, term) in [(2, 1), (2, 2)] {
        node.receive(from, Message::TimeoutNowRequest(TimeoutNowRequest { term: Term(term) }));
        assert_eq!((node.state(), node.term()), (NodeState::Follower, 2), "from node {from}, of term {term}");
    }
}

/// §3.10 and §5.4.1: vote requests of a transfer follow the usual rules: one vote per term, and
/// only for a candidate whose log is up to date.
#[test]
fn a_transfer_does_not_bypass_the_election_restriction() {
    let mut node = TestNode::with_log(3, &[1, 1]);
    assert_eq!(node.receive(2, request_vote_by_transfer(2, (1, 1))).sent, [(2, vote(2, false))]);
    assert_eq!(node.receive(3, request_vote(2, (2, 1))).sent, [(3, vote(2, true))]);
}

/// The leader of term 2, whose no-op is on all nodes.
fn open_leader() -> TestNode {
    let mut node = TestNode::leader(3, &[1]);
    for peer in [2, 3] {
        node.receive(peer, appended(2, 2));
    }
    node
}

fn told(reaction: &NodeReaction, node: u64) -> bool {
    reaction.to(node).into_iter().any(|message| matches!(message, Message::TimeoutNowRequest(_)))
}

fn reasons(reaction: &NodeReaction) -> Vec<(Token, Rejection)> {
    reaction.rejected.iter().map(|rejected| (rejected.token, rejected.reason)).collect()
}

fn request_vote_by_transfer(term: u64, last: (u64, u64)) -> Message {
    Message::RequestVoteRequest(RequestVoteRequest { term: Term(term), last_log: id(last), by_transfer: true })
}
