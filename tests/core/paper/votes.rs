//! §5.2 and §5.4.1: how a node grants its vote.

use amaters_cluster_core::{NodeId, NodeState};

use super::messages::{append, heartbeat, request_vote, vote};
use super::subject::TestNode;

/// §5.2: a node votes for at most one candidate per term, on a first-come-first-served basis.
#[test]
fn a_node_votes_once_per_term() {
    let mut node = TestNode::with_log(5, &[1]);
    assert_eq!(node.receive(2, request_vote(2, (1, 1))).sent, [(2, vote(2, true))]);
    assert_eq!(node.receive(3, request_vote(2, (9, 1))).sent, [(3, vote(2, false))]);
    assert_eq!(node.receive(3, request_vote(3, (9, 1))).sent, [(3, vote(3, true))], "the next term, the next vote");
}

/// §5.2: a candidate has already voted for itself.
#[test]
fn a_candidate_denies_its_vote_to_other_candidates() {
    let mut node = TestNode::candidate(3, &[1]);
    assert_eq!(node.receive(2, request_vote(2, (9, 1))).sent, [(2, vote(2, false))]);
}

/// §5.2, figure 2: `votedFor` is persistent, so a node that restarts can't vote again in the same
/// term.
#[test]
fn a_vote_survives_a_crash() {
    for term in [1, 2] {
        let mut node = TestNode::with_log(3, &[1]);
        node.receive(2, request_vote(term, (1, 1)));
        node.restart();
        assert_eq!(node.receive(3, request_vote(term, (1, 1))).sent, [(3, vote(term, false))], "in term {term}");
        assert_eq!(node.receive(2, request_vote(term, (1, 1))).sent, [(2, vote(term, true))], "in term {term}");
    }
}

/// §5.2, figure 2: term and vote must be durable before the node responds.
#[test]
fn a_vote_is_sent_once_it_is_durable() {
    let mut node = TestNode::with_log(3, &[1]);
    node.disk_stalled = true;
    assert_eq!(node.receive(2, request_vote(2, (1, 1))).sent, []);
    node.restart();
    assert_eq!(
        (node.term(), node.node.persistent_state().voted_for),
        (1, NodeId::NONE),
        "forgotten, and nobody was told"
    );
    node.receive(3, request_vote(2, (1, 1)));
    assert_eq!(node.complete_disk().sent, [(3, vote(2, true))]);
}

/// §5.2 and figure 2, rules for followers: granting a vote resets the election timeout.
#[test]
fn granting_a_vote_resets_the_election_timeout() {
    let mut node = TestNode::with_log(3, &[1]);
    node.wait(149);
    node.receive(2, request_vote(1, (1, 1)));
    node.wait(149);
    assert_eq!(node.state(), NodeState::Follower);
}

/// §5.2: a term has at most one leader. A node that follows it denies its vote to other candidates
/// of the term, even if it has not voted yet.
#[test]
fn a_follower_denies_its_vote_to_others_in_its_leaders_term() {
    let mut node = TestNode::with_log(3, &[1]);
    node.receive(2, heartbeat(2, 0));
    assert_eq!(node.receive(3, request_vote(2, (1, 1))).sent, [(3, vote(2, false))]);
}

/// §5.4.1: a node denies its vote if its own log is more up to date than the candidate's. The log
/// whose last entry has the later term is more up to date; if the terms are equal, the longer log
/// is.
#[test]
fn a_vote_needs_a_log_that_is_at_least_as_up_to_date() {
    let cases: [(&[u64], (u64, u64), bool); 10] = [
        (&[], (0, 0), true),
        (&[1], (1, 1), true),
        (&[1], (2, 1), true),
        (&[1, 1], (1, 1), false),
        (&[1], (1, 2), true),
        (&[1, 1, 1], (1, 2), true),
        (&[2], (1, 1), false),
        (&[2], (3, 1), false),
        (&[1, 1], (0, 0), false),
        (&[1, 2], (2, 2), true),
    ];
    for (log, last, granted) in cases {
        let mut node = TestNode::with_log(3, log);
        assert_eq!(
            node.receive(2, request_vote(9, last)).sent,
            [(2, vote(9, granted))],
            "log {log:?}, candidate's last entry {last:?}"
        );
    }
}

/// §5.4.1: the comparison of logs includes uncommitted entries.
#[test]
fn uncommitted_entries_count_in_the_comparison_of_logs() {
    let mut node = TestNode::with_log(3, &[1]);
    node.receive(2, append(1, (1, 1), &[1], 0));
    assert_eq!(node.receive(3, request_vote(2, (1, 1))).sent, [(3, vote(2, false))]);
}
