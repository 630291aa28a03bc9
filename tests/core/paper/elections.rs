//! §5.2: leader election, from the candidate's side.

use std::collections::BTreeSet;

use amaters_cluster_core::message::Message;
use amaters_cluster_core::mutations::Mutation;
use amaters_cluster_core::{Config, NodeId, NodeState};
use ukehi_sim::mutations::assert_detected;

use super::messages::{append, heartbeat, id, request_vote, vote};
use super::subject::TestNode;

/// §5.2: every node starts as a follower.
#[test]
fn a_restarted_leader_is_a_follower() {
    let mut node = TestNode::leader(3, &[1]);
    node.restart();
    assert_eq!((node.state(), node.term(), node.node.leader()), (NodeState::Follower, 2, NodeId::NONE));
}

/// §5.2: election timeouts are chosen randomly from a fixed interval, such as 150 to 300 ms.
#[test]
fn election_timeouts_are_spread_over_the_configured_range() {
    let waits: BTreeSet<u64> = (0..50).map(|seed| wait_of(seed, 1)).collect();
    assert!(*waits.first().unwrap() >= 150 && *waits.last().unwrap() <= 300, "{waits:?}");
    assert!(waits.len() > 30, "{waits:?}");
    assert!(*waits.first().unwrap() < 170 && *waits.last().unwrap() > 280, "the whole range is used: {waits:?}");
}

/// §5.2: a node draws its election timeout once per wait. Drawing it again at every tick would make
/// the effective timeout tend to the minimum.
#[test]
fn h19_frequent_ticks_do_not_shorten_the_election_timeout() {
    for seed in 0..20 {
        let (fine, coarse) = (wait_of(seed, 1), wait_of(seed, 10));
        assert!(fine <= coarse && coarse < fine + 10, "seed {seed}: {fine} ms and {coarse} ms");
    }
}

#[test]
fn h19_a_timeout_drawn_at_every_tick_is_found() {
    assert_detected(Mutation::TimeoutDrawnAtEachLook, "ms and", h19_frequent_ticks_do_not_shorten_the_election_timeout);
}

/// §5.2: "Each candidate restarts its randomized election timeout at the start of an election".
#[test]
fn each_election_draws_a_new_timeout() {
    let mut node = TestNode::new(3);
    let waits: BTreeSet<u64> = (0..20).map(|_| wait_for_asking(&mut node, 1)).collect();
    assert!(waits.len() > 10, "{waits:?}");
}

/// §5.2: "A server remains in follower state as long as it receives valid RPCs from a leader".
#[test]
fn messages_from_the_leader_reset_the_election_timeout() {
    for message in [heartbeat(1, 0), append(1, (0, 0), &[], 0)] {
        let mut node = TestNode::new(3);
        for _ in 0..20 {
            node.receive(2, message.clone());
            node.wait(149);
            assert_eq!((node.state(), node.node.leader()), (NodeState::Follower, NodeId(2)));
        }
        node.wait(151);
        assert_eq!(node.state(), NodeState::PreCandidate);
    }
}

/// §5.2: a candidate increments its term, votes for itself and sends RequestVote to all other nodes
/// in parallel.
#[test]
fn a_candidate_increments_its_term_votes_for_itself_and_requests_votes() {
    let mut node = TestNode::with_log(5, &[1, 3]);
    let reaction = node.stand();
    let state = node.node.persistent_state();
    assert_eq!((node.term(), state.voted_for), (4, NodeId(1)));
    let asked: Vec<_> = (2..=5).map(|peer| (peer, request_vote(4, (2, 3)))).collect();
    assert_eq!(reaction.sent, asked);
}

/// §5.2: the candidate's vote for itself must be durable before it sends any RequestVote.
#[test]
fn a_candidate_requests_votes_once_its_own_vote_is_durable() {
    let mut node = TestNode::with_log(3, &[1]);
    node.disk_stalled = true;
    assert_eq!(node.stand().sent, []);
    assert_eq!(node.complete_disk().to(2), [&request_vote(2, (1, 1))]);
    node.restart();
    assert_eq!((node.term(), node.node.persistent_state().voted_for), (2, NodeId(1)));
}

/// §5.2: "A candidate wins an election if it receives votes from a majority of the servers in the
/// full cluster for the same term."
#[test]
fn a_candidate_needs_votes_from_a_majority_of_the_full_cluster() {
    for (size, needed) in [(2, 1), (3, 1), (4, 2), (5, 2), (7, 3)] {
        let mut node = TestNode::candidate(size, &[1]);
        for voter in 2..=size {
            let got = voter - 2;
            let expected = if got >= needed { NodeState::Leader } else { NodeState::Candidate };
            assert_eq!(node.state(), expected, "{got} votes besides its own, of {size} nodes");
            node.receive(voter, vote(2, true));
        }
    }
}

/// §5.2: in a cluster of one node, its own vote is a majority.
#[test]
fn a_single_node_elects_itself() {
    let mut node = TestNode::new(1);
    node.wait(0);
    assert_eq!((node.state(), node.term(), node.commit()), (NodeState::Leader, 1, 1));
}

/// §5.2: a majority counts servers, not messages.
#[test]
fn a_repeated_vote_counts_once() {
    let mut node = TestNode::candidate(5, &[1]);
    node.receive(2, vote(2, true));
    node.receive(2, vote(2, true));
    assert_eq!(node.state(), NodeState::Candidate);
}

/// §5.2: a response that denies the vote is not counted; nor is one from a later term, even if it
/// grants the vote.
#[test]
fn h10_denied_votes_and_votes_of_later_terms_are_not_counted() {
    let mut node = TestNode::candidate(3, &[1]);
    node.receive(2, vote(2, false));
    assert_eq!(node.state(), NodeState::Candidate);
    node.receive(2, vote(5, true));
    assert_eq!((node.state(), node.term()), (NodeState::Follower, 5));
}

#[test]
fn h10_counting_denied_votes_is_found() {
    assert_detected(Mutation::CountRefusals, "Leader", h10_denied_votes_and_votes_of_later_terms_are_not_counted);
}

/// §5.2: the candidate's own vote counts only once it is durable. Until then, votes from other
/// nodes are not enough to win.
#[test]
fn the_candidates_own_vote_counts_once_it_is_durable() {
    let mut node = TestNode::with_log(3, &[1]);
    node.disk_stalled = true;
    node.stand();
    node.receive(2, vote(2, true));
    assert_eq!(node.state(), NodeState::Candidate);
    node.complete_disk();
    assert_eq!(node.state(), NodeState::Leader);
}

/// §5.2: a new leader sends heartbeats to all other nodes at once, to prevent new elections.
#[test]
fn a_new_leader_sends_heartbeats_at_once() {
    let mut node = TestNode::candidate(3, &[1]);
    let reaction = node.receive(3, vote(2, true));
    for peer in [2, 3] {
        assert_eq!(reaction.heartbeats_to(peer).len(), 1);
        assert_eq!(reaction.appends_to(peer)[0].prev_log, id((1, 1)));
    }
}

/// §5.2: a leader sends periodic heartbeats to all followers.
#[test]
fn a_leader_sends_heartbeats_at_the_configured_interval() {
    let mut node = TestNode::leader(3, &[1]);
    for _ in 0..5 {
        node.receive(2, appended_all());
        assert!(node.wait(49).heartbeats_to(3).is_empty());
        let reaction = node.wait(1);
        assert_eq!([reaction.heartbeats_to(2).len(), reaction.heartbeats_to(3).len()], [1, 1]);
    }
}

/// §5.2: "If the leader's term … is at least as large as the candidate's current term, then the
/// candidate recognizes the leader as legitimate and returns to follower state."
#[test]
fn a_candidate_follows_the_leader_of_its_term() {
    for message in [append(2, (1, 1), &[2], 0), heartbeat(2, 0)] {
        let mut node = TestNode::candidate(3, &[1]);
        node.receive(3, message);
        assert_eq!((node.state(), node.node.leader(), node.term()), (NodeState::Follower, NodeId(3), 2));
    }
}

/// §5.2: "If the term in the RPC is smaller than the candidate's current term, then the candidate
/// rejects the RPC and continues in candidate state."
#[test]
fn a_candidate_rejects_the_leader_of_an_earlier_term() {
    let mut node = TestNode::candidate(3, &[1]);
    node.receive(3, append(1, (1, 1), &[1], 0));
    assert_eq!((node.state(), node.log()), (NodeState::Candidate, vec![1]));
}

/// §5.2: after a split vote, each candidate times out and starts a new election in a later term.
#[test]
fn a_split_vote_leads_to_a_new_election_in_a_later_term() {
    let mut node = TestNode::candidate(4, &[1]);
    node.receive(2, vote(2, true));
    node.receive(3, vote(2, false));
    node.receive(4, vote(2, false));
    node.wait(149);
    assert_eq!((node.state(), node.term()), (NodeState::Candidate, 2), "it waits for a timeout first");
    node.stand();
    assert_eq!(node.term(), 3);
    node.receive(3, vote(3, true));
    assert_eq!(node.state(), NodeState::Candidate, "votes of the earlier term are gone");
    node.receive(4, vote(3, true));
    assert_eq!(node.state(), NodeState::Leader);
}

fn appended_all() -> Message {
    super::messages::appended(2, 2)
}

/// The time in milliseconds until an isolated node requests pre-votes, if it ticks every `step` ms.
fn wait_of(seed: u64, step: u64) -> u64 {
    let mut config = Config::new(1, vec![1, 2, 3]);
    config.seed = seed;
    wait_for_asking(&mut TestNode::of(config, &[]), step)
}

fn wait_for_asking(node: &mut TestNode, step: u64) -> u64 {
    let mut waited = 0;
    loop {
        waited += step;
        if !node.wait(step).sent.is_empty() {
            return waited;
        }
    }
}
