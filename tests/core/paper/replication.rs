//! §5.3: log replication, on leaders and followers.

use amaters_cluster_core::NodeState;
use amaters_cluster_core::message::Message;

use super::messages::{LogPosition, alive, append, appended, conflict, heartbeat, id};
use super::subject::TestNode;

/// §5.3: the leader appends a command to its log and sends it to all followers in parallel.
#[test]
fn a_leader_sends_a_new_entry_to_all_followers_in_parallel() {
    let mut node = leader_whose_peers_are_level(5);
    let reaction = node.propose("x=1");
    for peer in 2..=5 {
        let request = reaction.appends_to(peer)[0];
        assert_eq!((request.prev_log, request.leader_commit.0), (id((2, 2)), 2));
        assert_eq!(request.entries[0].payload().unwrap().as_ref(), b"x=1");
        assert_eq!(request.entries[0].id, id((3, 2)));
    }
}

/// §5.3, Leader Append-Only (figure 3): a leader never overwrites or deletes entries in its log.
#[test]
fn a_leader_never_overwrites_its_own_log() {
    let mut node = TestNode::leader(3, &[1, 1]);
    let reaction = node.receive(2, append(2, (0, 0), &[2, 2, 2, 2], 4));
    assert_eq!((node.state(), node.log(), node.commit()), (NodeState::Leader, vec![1, 1, 2], 0));
    assert_eq!(reaction.sent, [], "a second leader of one term is not answered");
}

/// §5.3: a follower accepts new entries only if its log contains the entry that precedes them.
/// Otherwise its response describes the conflicting entry (end of §5.3).
#[test]
fn append_entries_needs_a_matching_previous_entry() {
    let cases: [(&[u64], LogPosition, Message); 7] = [
        (&[], (0, 0), appended(4, 1)),
        (&[1, 2], (2, 2), appended(4, 3)),
        (&[1, 2], (1, 1), appended(4, 2)),
        (&[], (1, 1), conflict(4, 1, (0, 0), 1)),
        (&[1, 2, 2], (5, 3), conflict(4, 5, (3, 2), 2)),
        (&[1, 2, 2, 2], (3, 3), conflict(4, 3, (3, 2), 2)),
        (&[1, 1, 1], (1, 2), conflict(4, 1, (1, 1), 1)),
    ];
    for (log, prev, answer) in cases {
        let mut node = TestNode::with_log(3, log);
        assert_eq!(
            node.receive(2, append(4, prev, &[4], 0)).sent,
            [(2, answer)],
            "log {log:?}, previous entry {prev:?}"
        );
    }
}

/// Figure 2, AppendEntries, rules 3 and 4: a follower deletes a conflicting entry and all that
/// follow it, then appends the entries that it lacks.
#[test]
fn a_conflicting_entry_and_all_later_ones_are_replaced() {
    let cases: [(LogPosition, &[u64], &[u64]); 4] = [
        ((3, 2), &[4], &[1, 2, 2, 4]),
        ((1, 1), &[2, 4], &[1, 2, 4]),
        ((1, 1), &[3], &[1, 3]),
        ((0, 0), &[1, 2, 2, 3, 4], &[1, 2, 2, 3, 4]),
    ];
    for (prev, terms, expected) in cases {
        let mut node = TestNode::with_log(3, &[1, 2, 2, 3]);
        node.receive(2, append(4, prev, terms, 0));
        assert_eq!(node.log(), expected, "{terms:?} after {prev:?}");
        node.restart();
        assert_eq!(node.log(), expected, "on disk, {terms:?} after {prev:?}");
    }
}

/// Figure 2, AppendEntries, rule 3: entries are deleted only on a *conflict*. A delayed or
/// duplicate request doesn't remove entries that were appended after it was sent.
#[test]
fn h02_entries_are_removed_only_on_a_conflict() {
    for (prev, terms) in [((0, 0), &[1_u64][..]), ((1, 1), &[2]), ((2, 2), &[]), ((0, 0), &[1, 2, 2])] {
        let mut node = TestNode::with_log(3, &[1, 2, 2, 3]);
        let reaction = node.receive(2, append(3, prev, terms, 0));
        assert_eq!((node.log(), reaction.writes), (vec![1, 2, 2, 3], 0), "{terms:?} after {prev:?}");
    }
}

/// Figure 2: an acknowledgement covers only the entries of its request. Later entries in the
/// follower's log may come from another leader.
#[test]
fn h01_an_acknowledgement_names_the_last_entry_of_its_request() {
    let mut node = TestNode::with_log(3, &[1, 1, 2, 2]);
    assert_eq!(node.receive(2, append(3, (1, 1), &[1], 0)).sent, [(2, appended(3, 2))]);
    assert_eq!(node.receive(2, append(3, (0, 0), &[], 0)).sent, [(2, appended(3, 0))]);
}

/// Figure 2: entries must be durable before they are acknowledged.
#[test]
fn h14_entries_are_acknowledged_once_they_are_durable() {
    let mut node = TestNode::with_log(3, &[1]);
    node.receive(2, heartbeat(1, 0));
    node.disk_stalled = true;
    assert_eq!(node.receive(2, append(1, (1, 1), &[1, 1], 0)).sent, []);
    assert_eq!(node.receive(2, append(1, (0, 0), &[1, 1, 1], 0)).sent, [], "a repeated request is no shortcut");
    assert_eq!(node.receive(2, heartbeat(1, 0)).sent, [(2, alive(1, 0))], "a heartbeat speaks for no entries");
    assert_eq!(node.complete_disk().sent, [(2, appended(1, 3)), (2, appended(1, 3))]);
}

/// §5.3: a new leader initializes each follower's `nextIndex` to the index after its own last
/// entry.
#[test]
fn a_new_leader_starts_replication_at_the_end_of_its_log() {
    let mut node = TestNode::candidate(3, &[1, 1, 3]);
    let reaction = node.receive(2, super::messages::vote(4, true));
    assert_eq!(reaction.appends_to(2)[0].prev_log, id((3, 3)));
}

/// §5.3: a delayed rejection must not move `nextIndex` below the follower's known `matchIndex`.
#[test]
fn a_late_rejection_does_not_lower_next_index() {
    let mut node = leader_whose_peers_are_level(3);
    assert_eq!(node.receive(2, conflict(2, 1, (0, 0), 1)).appends_to(2).len(), 0);
    assert_eq!(node.propose("x=1").appends_to(2)[0].prev_log, id((2, 2)));
}

/// The leader of term 2. All nodes have the same log: an entry of term 1, and one of term 2.
fn leader_whose_peers_are_level(size: u64) -> TestNode {
    let mut node = TestNode::leader(size, &[1]);
    for peer in 2..=size {
        node.receive(peer, appended(2, 2));
    }
    node
}
