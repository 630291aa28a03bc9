//! §5.5 and §5.6: follower and candidate crashes, timing and availability.

use amaters_cluster_core::{Config, NodeState};

use super::messages::{alive, append, appended, heartbeat, id, request_vote, vote};
use super::subject::TestNode;

/// §5.5: the leader retries AppendEntries requests to a crashed follower indefinitely.
#[test]
fn unanswered_append_requests_are_retried() {
    let mut node = TestNode::leader(3, &[1]);
    node.receive(3, appended(2, 2));
    node.receive(2, appended(2, 2));
    node.propose("x=1");
    let mut repeats = 0;
    for _ in 0..100 {
        let reaction = node.wait(50);
        node.receive(3, appended(2, 3));
        for request in reaction.appends_to(2) {
            assert_eq!((request.prev_log, request.entries.len()), (id((2, 2)), 1));
            repeats += 1;
        }
    }
    assert!((30..=35).contains(&repeats), "one each 150 ms, for 5 s: {repeats}");
}

/// §5.5: a heartbeat response shows that the follower is reachable. The leader then resends entries
/// that were not acknowledged within a heartbeat interval, instead of waiting for the
/// retransmission timeout.
#[test]
fn a_heartbeat_response_triggers_a_resend_of_unacknowledged_entries() {
    let mut node = TestNode::leader(3, &[1]);
    node.receive(3, appended(2, 2));
    node.wait(49);
    assert_eq!(node.receive(2, alive(2, 0)).appends_to(2).len(), 0, "the first request may still be answered");
    node.wait(1);
    assert_eq!(node.receive(2, alive(2, 0)).appends_to(2).len(), 1);
}

/// §5.5: AppendEntries is idempotent. A follower ignores entries that are already in its log.
#[test]
fn append_entries_is_idempotent() {
    let mut node = TestNode::with_log(3, &[1]);
    let request = append(1, (1, 1), &[1, 1], 2);
    let first = node.receive(2, request.clone());
    assert_eq!((first.writes, &first.applied[..]), (1, &["1@1".to_owned(), "2@1".to_owned()][..]));
    let second = node.receive(2, request);
    assert_eq!((second.sent, second.writes, second.applied.len()), (first.sent, 0, 0));
    assert_eq!(node.log(), [1, 1, 1]);
}

/// §5.5: RequestVote is idempotent.
#[test]
fn request_vote_is_idempotent() {
    let mut node = TestNode::with_log(3, &[1]);
    let first = node.receive(2, request_vote(2, (1, 1)));
    let second = node.receive(2, request_vote(2, (1, 1)));
    assert_eq!((&first.sent, first.writes), (&vec![(2, vote(2, true))], 1));
    assert_eq!((second.sent, second.writes), (first.sent, 0));
}

/// §5.5: if a follower crashes after it has persisted a request but before it responds, it answers
/// the repeated request after its restart.
#[test]
fn a_restarted_follower_answers_the_repeated_request() {
    let mut node = TestNode::with_log(3, &[1]);
    node.receive(2, append(1, (1, 1), &[1], 0));
    node.restart();
    assert_eq!(node.receive(2, append(1, (1, 1), &[1], 0)).sent, [(2, appended(1, 2))]);
}

/// §5.5, figure 2: `commitIndex` and `lastApplied` are volatile. A restarted node applies its log
/// from the start again, once it learns the commit index from the leader.
#[test]
fn the_commit_index_is_volatile() {
    let mut node = TestNode::with_log(3, &[1, 1]);
    assert_eq!(node.receive(2, append(1, (2, 1), &[], 2)).applied.len(), 2);
    node.restart();
    assert_eq!(node.commit(), 0);
    assert_eq!(node.receive(2, append(1, (2, 1), &[], 2)).applied, ["1@1", "2@1"]);
}

/// §5.6: "broadcastTime ≪ electionTimeout". The default heartbeat interval tolerates two lost
/// heartbeats per election timeout; a configuration with too long an interval is rejected.
#[test]
fn the_heartbeat_interval_must_be_well_below_the_election_timeout() {
    let config = Config::new(1, vec![1, 2, 3]);
    assert!(config.heartbeat_interval * 3 <= config.election_timeout_min);
    let too_slow = Config { heartbeat_interval: config.election_timeout_min, ..config };
    assert_eq!(too_slow.validate().expect_err("refused").field, "election_timeout_min");
}

/// §5.6: if every second heartbeat is lost, no follower starts an election.
#[test]
fn lost_heartbeats_within_the_timeout_start_no_election() {
    let mut node = TestNode::with_log(3, &[1]);
    for _ in 0..100 {
        node.receive(2, heartbeat(1, 0));
        node.wait(100);
    }
    assert_eq!((node.state(), node.term()), (NodeState::Follower, 1));
}
