//! Raft paper, §8, and dissertation, §6.4: linearizable read-only queries without writing to the
//! log.

use amaters_cluster_core::message::{Message, ReadIndexRequest, ReadIndexResponse};
use amaters_cluster_core::{EntryKind, LogIndex, NodeState, Term, Token};

use super::messages::{alive, append, appended, heartbeat};
use super::subject::{NodeReaction, TestNode};

/// §8: each leader commits a no-op at the start of its term, to learn which entries are committed.
#[test]
fn a_new_leader_appends_a_no_op() {
    let mut node = TestNode::candidate(3, &[1]);
    let reaction = node.receive(2, super::messages::vote(2, true));
    let request = reaction.appends_to(3)[0];
    assert_eq!(
        (request.entries.len(), &request.entries[0].kind, request.entries[0].id.term),
        (1, &EntryKind::NoOp, Term(2))
    );
}

/// §8: before its no-op is committed, a leader "may not know which [entries] are committed", so it
/// serves no reads.
#[test]
fn h12_a_new_leader_serves_no_read_before_its_no_op_is_committed() {
    let mut node = TestNode::leader(3, &[1]);
    assert_eq!(round_of(&node.read(7)), None, "no round begins");
    node.receive(2, alive(2, 0));
    let reaction = node.receive(2, appended(2, 2));
    let round = round_of(&reaction).expect("now one begins");
    assert_eq!(node.receive(2, alive(2, round)).served, [Token(7)]);
}

/// §8: before it serves a read, a leader exchanges heartbeats with a majority to confirm that it is
/// still the leader.
#[test]
fn a_read_waits_until_a_majority_confirms_the_leader() {
    let mut node = open_leader(5);
    let asked = node.read(7);
    assert_eq!(asked.served, []);
    let round = round_of(&asked).expect("heartbeats leave at once");
    assert_eq!(node.receive(2, alive(2, round)).served, []);
    assert_eq!(node.receive(2, alive(2, round)).served, [], "the same node again");
    assert_eq!(node.receive(3, alive(2, round)).served, [Token(7)]);
}

/// §8: a deposed leader serves no reads; a response with a later term makes it step down.
#[test]
fn a_deposed_leader_serves_no_read() {
    let mut node = open_leader(3);
    node.read(7);
    assert_eq!(node.receive(2, alive(3, 0)).served, []);
    assert_eq!(node.state(), NodeState::Follower);
    assert_eq!(node.receive(3, alive(2, 1)).served, []);
}

/// §6.4: "To serve a read-only query, the follower would issue a request to the leader that just
/// asked for a current readIndex". The follower then waits until it has applied the log up to that
/// index.
#[test]
fn a_follower_serves_a_read_once_it_has_applied_the_read_index() {
    let mut node = TestNode::with_log(3, &[1, 1]);
    node.receive(2, append(1, (2, 1), &[], 1));
    let (to, request) = question(&node.read(7));
    assert_eq!(to, 2);
    let answer = ReadIndexResponse { term: Term(1), id: request.id, read_index: LogIndex(2) };
    assert_eq!(
        node.receive(2, Message::ReadIndexResponse(answer)).served,
        [],
        "entry 2 is not known to be committed here"
    );
    let reaction = node.receive(2, heartbeat(1, 2));
    assert_eq!((&reaction.applied[..], &reaction.served[..]), (&["2@1".to_owned()][..], &[Token(7)][..]));
}

/// The leader of term 2 whose no-op is committed.
fn open_leader(size: u64) -> TestNode {
    let mut node = TestNode::leader(size, &[1]);
    for peer in 2..=size {
        node.receive(peer, appended(2, 2));
    }
    node
}

/// The number of the heartbeat round that confirms reads, if one is in progress.
fn round_of(reaction: &NodeReaction) -> Option<u64> {
    reaction.heartbeats_to(2).last().map(|heartbeat| heartbeat.round).filter(|round| *round > 0)
}

fn question(reaction: &NodeReaction) -> (u64, ReadIndexRequest) {
    let ask = |(to, message): &(u64, Message)| match message {
        Message::ReadIndexRequest(request) => Some((*to, request.clone())),
        _ => None,
    };
    reaction.sent.iter().find_map(ask).expect("a question for the leader")
}
