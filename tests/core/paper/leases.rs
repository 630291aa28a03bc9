//! Dissertation, §6.4.1: read-only queries under a lease, without a round of heartbeats.

use std::time::Duration;

use amaters_cluster_core::message::{
    HeartbeatRequest, HeartbeatResponse, LeasePromise, Message, RequestVoteRequest, TimeoutNowRequest,
};
use amaters_cluster_core::{Config, EntryId, Instant, KeyVersion, NodeState, Term, Token};

use super::messages::{append, appended, id, pre_vote, request_pre_vote, request_vote, vote};
use super::subject::{NodeReaction, TestNode};

/// How long a lease lasts, in milliseconds: the minimum election timeout of 150 ms, divided by 1.1,
/// since a clock may be 10 % faster than another.
const LEASE_MS: u64 = 136;

/// §6.4.1: while a majority of the cluster has promised not to elect another leader, the leader
/// serves reads without a round of heartbeats.
#[test]
fn a_leader_with_a_lease_serves_reads_without_heartbeats() {
    let (mut node, sent_at) = open_leader(5);
    node.receive(2, promise(sent_at, 150));
    let reaction = node.read(7);
    assert_eq!((reaction.served, reaction.sent.is_empty()), (vec![], false), "node 2 alone is no majority of five");
    assert_eq!(node.receive(3, promise(sent_at, 150)).served, [Token(7)], "no matter that it asked");
    let reaction = node.read(8);
    assert_eq!((&reaction.served[..], &reaction.sent[..]), (&[Token(8)][..], &[][..]));
}

/// §6.4.1: the lease starts when the heartbeat is sent, not when its response arrives, and is
/// shorter than the promise by the bound on clock drift.
#[test]
fn a_lease_ends_before_the_followers_promises() {
    for late in [0, 100] {
        let (mut node, sent_at) = open_leader(3);
        node.wait(late);
        node.receive(2, promise(sent_at, 150));
        node.wait(LEASE_MS - late);
        assert_eq!(node.read(7).served, [Token(7)], "answered after {late} ms");
        node.wait(1);
        assert_eq!(node.read(8).served, [], "answered after {late} ms");
    }
}

/// §6.4.1: the length of the lease follows from the follower's promise, not from the leader's own
/// election timeout.
#[test]
fn a_shorter_promise_makes_a_shorter_lease() {
    let (mut node, sent_at) = open_leader(3);
    node.receive(2, promise(sent_at, 11));
    node.wait(9);
    assert_eq!(node.read(7).served, [Token(7)]);
    node.wait(1);
    assert_eq!(node.read(8).served, []);
}

/// §6.4, step 1: a new leader must not serve reads before its no-op is committed, even if it holds
/// a lease.
#[test]
fn h12_a_lease_allows_no_reads_before_the_no_op_is_committed() {
    let mut node = TestNode::leader_of(leases(3), &[1]);
    let sent_at = sent_at(&node.wait(50));
    node.receive(2, promise(sent_at, 150));
    assert_eq!(node.read(7).served, []);
    assert_eq!(node.receive(2, appended(2, 2)).served, [Token(7)]);
}

/// §6.4.1 and §3.10: followers grant their votes to the target of a leadership transfer in spite of
/// their promises, so the leader must give up its lease when it sends TimeoutNow. The lease stays
/// invalid for the rest of the term even if the transfer fails, because the target may receive the
/// message late.
#[test]
fn h12_leadership_transfer_ends_the_lease() {
    let (mut node, sent_at) = open_leader(3);
    node.receive(2, promise(sent_at, 150));
    node.receive(2, appended(2, 2));
    assert_eq!(node.read(7).served, [Token(7)]);
    let reaction = node.transfer(8, 2);
    assert!(reaction.to(2).contains(&&Message::TimeoutNowRequest(TimeoutNowRequest { term: Term(2) })));
    let asked = node.read(9);
    assert_eq!(asked.served, []);
    let round = asked.heartbeats_to(2).last().map(|heartbeat| heartbeat.round).expect("it asks");
    let confirmed = Message::HeartbeatResponse(HeartbeatResponse {
        term: Term(2),
        incarnation: 0,
        round,
        promise: None,
        key: KeyVersion::NONE,
        disk_full: false,
        clock: amaters_cluster_core::Timestamp::NONE,
        level: amaters_cluster_core::SUPPORTED_LEVEL,
    });
    assert_eq!(node.receive(3, confirmed).served, [Token(9)], "a majority still proves it");
    for _ in 0..4 {
        node.wait(90);
        node.receive(3, promise(node.now(), 150));
    }
    assert_eq!((node.state(), node.read(10).served), (NodeState::Leader, vec![]));
}

/// §6.4.1: a follower answers the leader's heartbeat with a promise. Until the promise ends, it
/// ignores RequestVote requests from other nodes (§4.2.3).
#[test]
fn a_follower_ignores_vote_requests_during_its_promise() {
    let mut node = TestNode::of(leases(3), &[1]);
    let answer = HeartbeatResponse {
        term: Term(1),
        incarnation: 0,
        round: 0,
        promise: Some(LeasePromise { since: Instant(77), lasts: Duration::from_millis(150) }),
        key: KeyVersion::NONE,
        disk_full: false,
        clock: amaters_cluster_core::Timestamp::NONE,
        level: amaters_cluster_core::SUPPORTED_LEVEL,
    };
    assert_eq!(node.receive(2, heartbeat_at(1, Instant(77))).sent, [(2, Message::HeartbeatResponse(answer))]);
    node.wait(149);
    assert_eq!((node.receive(3, request_vote(2, (9, 1))).sent, node.term()), (vec![], 1));
    node.wait(1);
    assert!(node.receive(3, request_vote(2, (9, 1))).sent.contains(&(3, vote(2, true))));
}

/// §4.2.3: a follower may vote for the target of a leadership transfer during its promise, because
/// the leader itself started the election.
#[test]
fn a_promise_does_not_block_leadership_transfer() {
    let mut node = TestNode::of(leases(3), &[1]);
    node.receive(2, heartbeat_at(1, Instant(77)));
    let request = RequestVoteRequest { term: Term(2), last_log: id((1, 1)), by_transfer: true };
    assert_eq!(node.receive(3, Message::RequestVoteRequest(request)).sent, [(3, vote(2, true))]);
}

/// §6.4.1: promises are not persisted, so a restarted node behaves as if it had just made one.
#[test]
fn a_restarted_node_still_keeps_its_promise() {
    let mut node = TestNode::of(leases(3), &[1]);
    node.receive(2, heartbeat_at(1, Instant(77)));
    node.wait(100);
    node.restart();
    node.wait(149);
    assert_eq!(node.receive(3, request_vote(2, (1, 1))).sent, []);
    node.wait(1);
    assert!(node.receive(3, request_vote(2, (1, 1))).sent.contains(&(3, vote(2, true))));
}

/// §6.4.1: if leases are disabled, the leader requests no promises and followers make none.
#[test]
fn without_leases_there_are_no_promises() {
    let mut follower = TestNode::with_log(3, &[1]);
    let answer = HeartbeatResponse {
        term: Term(1),
        incarnation: 0,
        round: 0,
        promise: None,
        disk_full: false,
        key: KeyVersion::NONE,
        clock: amaters_cluster_core::Timestamp::NONE,
        level: amaters_cluster_core::SUPPORTED_LEVEL,
    };
    assert_eq!(follower.receive(2, heartbeat_at(1, Instant(77))).sent, [(2, Message::HeartbeatResponse(answer))]);
    assert_eq!(follower.receive(3, request_vote(2, (1, 1))).sent, [(3, vote(2, true))]);
    let mut leader = TestNode::leader(3, &[1]);
    assert_eq!(leader.wait(50).heartbeats_to(2).last().expect("a heartbeat").sent_at, None);
    leader.receive(2, appended(2, 2));
    leader.receive(2, promise(leader.now(), 150));
    assert_eq!(leader.read(7).served, []);
}

/// §4.2.3: during a promise, a node ignores only requests for its vote. It still adopts a later
/// term from other messages, and the promise remains in force in that term.
#[test]
fn a_promise_remains_in_force_in_a_later_term() {
    let mut node = TestNode::of(leases(3), &[1]);
    node.receive(2, heartbeat_at(1, Instant(77)));
    node.receive(2, append(2, (1, 1), &[], 0));
    assert_eq!(node.term(), 2);
    assert_eq!((node.receive(3, request_vote(3, (9, 2))).sent, node.term()), (vec![], 2));
    assert_eq!(node.receive(3, request_pre_vote(2, (9, 2))).sent, [(3, pre_vote(2, 3, false))]);
}

fn leases(size: u64) -> Config {
    Config { lease_reads: true, ..Config::new(1, (1..=size).collect::<Vec<u64>>()) }
}

/// The leader of term 2, whose no-op is committed, and the time at which it last sent heartbeats.
fn open_leader(size: u64) -> (TestNode, Instant) {
    let mut node = TestNode::leader_of(leases(size), &[1]);
    for peer in 3..=size {
        node.receive(peer, appended(2, 2));
    }
    let sent_at = sent_at(&node.wait(50));
    (node, sent_at)
}

fn sent_at(reaction: &NodeReaction) -> Instant {
    reaction
        .heartbeats_to(2)
        .last()
        .and_then(|heartbeat| heartbeat.sent_at)
        .expect("a heartbeat that asks for a promise")
}

fn promise(since: Instant, lasts_ms: u64) -> Message {
    let promise = Some(LeasePromise { since, lasts: Duration::from_millis(lasts_ms) });
    Message::HeartbeatResponse(HeartbeatResponse {
        term: Term(2),
        incarnation: 0,
        round: 0,
        promise,
        disk_full: false,
        key: KeyVersion::NONE,
        clock: amaters_cluster_core::Timestamp::NONE,
        level: amaters_cluster_core::SUPPORTED_LEVEL,
    })
}

fn heartbeat_at(term: u64, sent_at: Instant) -> Message {
    Message::HeartbeatRequest(HeartbeatRequest {
        term: Term(term),
        incarnation: 0,
        committed: EntryId::default(),
        round: 0,
        sent_at: Some(sent_at),
        failed: Vec::new(),
        doubtful: Vec::new(),
        key: None,
        takes_writes: true,
    })
}
