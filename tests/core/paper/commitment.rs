//! §5.3 and §5.4.2: when entries are committed and applied.

use super::messages::{append, appended, commit_notice, heartbeat};
use super::subject::TestNode;

/// §5.3: "A log entry is committed once the leader that created the entry has replicated it on a
/// majority of the servers".
#[test]
fn an_entry_is_committed_once_a_majority_stores_it() {
    for (size, needed) in [(2, 1), (3, 1), (4, 2), (5, 2), (7, 3)] {
        let mut node = TestNode::leader(size, &[]);
        for peer in 2..=size {
            let got = peer - 2;
            assert_eq!(node.commit(), u64::from(got >= needed), "{got} copies besides its own, of {size} nodes");
            node.receive(peer, appended(1, 1));
        }
    }
}

/// §5.3: the leader counts itself towards the majority only once its own copy is durable
/// (dissertation, §10.2.1).
#[test]
fn the_leader_counts_its_own_copy_once_it_is_durable() {
    let mut node = TestNode::leader(5, &[]);
    node.disk_stalled = true;
    node.propose("x=1");
    node.receive(2, appended(1, 2));
    node.receive(3, appended(1, 2));
    assert_eq!(node.commit(), 1);
    assert_eq!(node.complete_disk().applied, ["x=1"]);
}

/// Figure 2, AppendEntries, rule 5: "commitIndex = min(leaderCommit, index of last new entry)".
#[test]
fn a_follower_commits_at_most_up_to_the_last_new_entry() {
    for (prev, terms, leader_commit, expected) in [
        ((2, 1), &[1_u64][..], 2, 2),
        ((2, 1), &[1], 3, 3),
        ((2, 1), &[1], 9, 3),
        ((1, 1), &[], 4, 1),
        ((0, 0), &[1, 1], 4, 2),
        ((9, 1), &[], 4, 0),
    ] {
        let mut node = TestNode::with_log(3, &[1, 1, 1, 1]);
        node.receive(2, append(1, prev, terms, leader_commit));
        assert_eq!(node.commit(), expected, "{terms:?} after {prev:?} with commit {leader_commit}");
    }
}

/// §5.3: a follower applies committed entries to its state machine in log order.
#[test]
fn committed_entries_are_applied_once_and_in_order() {
    let mut node = TestNode::with_log(3, &[1, 1, 1, 1]);
    assert_eq!(node.receive(2, append(1, (1, 1), &[1], 1)).applied, ["1@1"]);
    assert_eq!(node.receive(2, append(1, (1, 1), &[1], 1)).applied, [""; 0]);
    assert_eq!(node.receive(2, append(1, (4, 1), &[1], 4)).applied, ["2@1", "3@1", "4@1"]);
    assert_eq!(node.receive(2, append(1, (1, 1), &[1], 2)).applied, [""; 0], "a late request takes nothing back");
    assert_eq!(node.receive(2, heartbeat(1, 5)).applied, ["5@1"]);
    node.receive(2, append(1, (5, 1), &[1], 5));
    assert_eq!(node.receive(2, commit_notice(1, 6)).applied, ["6@1"]);
}

/// §5.3, State Machine Safety: no node applies an uncommitted entry.
#[test]
fn uncommitted_entries_are_not_applied() {
    let mut node = TestNode::leader(3, &[1, 1]);
    assert_eq!(node.propose("x=1").applied, [""; 0]);
    assert_eq!(node.receive(2, appended(2, 3)).applied, ["1@1", "2@1"]);
    assert_eq!(node.receive(2, appended(2, 4)).applied, ["x=1"]);
}

/// §5.3: committed entries are never removed. A follower neither executes nor acknowledges a
/// request that would replace one.
#[test]
fn a_committed_entry_is_never_replaced() {
    let mut node = TestNode::with_log(3, &[1, 1]);
    node.receive(2, append(1, (2, 1), &[], 2));
    let reaction = node.receive(3, append(2, (1, 1), &[2], 0));
    assert_eq!((node.log(), reaction.sent), (vec![1, 1], vec![]));
}

/// §5.4.2: only entries from the leader's current term are committed by counting replicas.
#[test]
fn h03_entries_of_earlier_terms_are_not_committed_by_counting_replicas() {
    let mut node = TestNode::leader(3, &[1, 2, 2]);
    for copies in 1..=3 {
        assert_eq!(node.receive(2, appended(3, copies)).applied, [""; 0]);
        assert_eq!(node.receive(3, appended(3, copies)).applied, [""; 0]);
    }
    assert_eq!(node.commit(), 0);
}

/// §5.4.2: once an entry from the current term is committed, all earlier entries are committed
/// indirectly.
#[test]
fn an_entry_of_the_current_term_commits_all_earlier_entries() {
    let mut node = TestNode::leader(3, &[1, 2, 2]);
    assert_eq!(node.receive(2, appended(3, 4)).applied, ["1@1", "2@2", "3@2"]);
    assert_eq!(node.commit(), 4);
}
