//! Initial members that lose their disks after the bootstrap. They must not bootstrap a second
//! cluster, nor vote before a leader has replicated the log to them.

use amaters_cluster_core::mutations::Mutation;
use amaters_cluster_core::{DirectoryId, Member, MemberRole, MembershipChange, Operation, Rejection, wire};
use ukehi_sim::mutations::assert_detected;

use super::*;

/// Restarts a node with an empty disk, and otherwise as before.
fn replace_disk(cluster: &mut Cluster, id: NodeId) {
    cluster.crash(id, 0);
    cluster.lose_journal(id, true, false);
    cluster.restart(id);
}

/// The id of a node's data directory, according to its journal.
fn directory_of(cluster: &Cluster, id: NodeId) -> DirectoryId {
    let hard_states = cluster.member(id).disk.journal().iter().rev().filter_map(|operation| match operation {
        Operation::HardState(bytes) => wire::HardStateRecord::decode(bytes).ok(),
        _ => None,
    });
    hard_states.map(|record| record.owner.directory).next().expect("its journal has begun")
}

#[test]
fn h60_a_node_with_a_new_disk_rejoins_its_cluster_and_bootstraps_no_other() {
    for lost in [NODE_1, NODE_2, NODE_3] {
        let mut cluster = bootstrapped(3);
        let (expected, old_directory) = (cluster_id(&cluster, NODE_1), directory_of(&cluster, lost));
        assert!(accepts_writes(&mut cluster, NODE_2));

        replace_disk(&mut cluster, lost);
        cluster.run(5 * SECOND);
        assert_eq!(cluster_id(&cluster, lost), expected);
        assert_eq!(cluster.member(lost).machine.len(), 1, "node {lost} has the command again");
        let state = cluster.node(lost).expect("it is up").configuration();
        assert!(state.outgoing().is_none() && state.latest().directory_of(lost).contradicts(old_directory));
        // The node votes again: without its vote, the remaining two nodes have no majority.
        let other = if lost == NODE_1 { NODE_2 } else { NODE_1 };
        cluster.crash(other, 0);
        cluster.run(5 * SECOND);
        assert!(accepts_writes(&mut cluster, lost), "without node {other}");
    }
}

/// `ukehi start` without options bootstraps a cluster of one node. Its settings never name the
/// members that were added later, so it can't ask them about the cluster.
#[test]
fn h60_the_only_initial_member_rejoins_the_members_that_were_added_later() {
    let mut cluster = Cluster::with(1, |config| {
        config.founded = false;
        config.addresses.insert(config.id, "one".to_owned());
    });
    cluster.run(SECOND);
    let expected = cluster_id(&cluster, NODE_1);
    assert!(!expected.is_none(), "no other node sends messages, so it bootstraps a cluster");
    for id in [NODE_2, NODE_3] {
        cluster.add_spare(id, NODE_1);
        let added = cluster.change(NODE_1, MembershipChange::AddVoter(Member { id, address: format!("node {id}") }));
        cluster.run(SECOND);
        assert_eq!(cluster.outcome(added), Some(RequestOutcome::Done));
    }
    assert!(accepts_writes(&mut cluster, NODE_1));

    replace_disk(&mut cluster, NODE_1);
    cluster.run(5 * SECOND);
    assert_eq!(cluster_id(&cluster, NODE_1), expected);
    assert_eq!(cluster.member(NODE_1).machine.len(), 1, "it has the command again");
    assert!(!cluster.node(NODE_1).expect("it is up").is_returning());
}

/// Node 1 has an empty disk, node 2 an intact one, and node 3 is down.
#[test]
fn h60_one_intact_disk_of_three_elects_no_leader_and_names_the_missing_node() {
    let mut cluster = bootstrapped(3);
    cluster.crash(NODE_3, 0);
    replace_disk(&mut cluster, NODE_1);
    cluster.run(5 * SECOND);
    assert_eq!(cluster.leader(), None);
    assert_eq!(cluster.node(NODE_2).expect("it is up").awaited(), [NODE_3]);
    let members = cluster.node(NODE_2).expect("it is up").status(cluster.member(NODE_2).clock).members;
    assert_eq!(members[0].role, MemberRole::Returning);
    let messages = log_messages(&mut cluster);
    let expected = "2: no leader can be elected: waits for node 3; node 1 has lost its log, and gets no vote until a \
                    leader has brought it back";
    assert!(messages.iter().any(|message| message == expected), "{messages:#?}");

    cluster.restart(NODE_3);
    cluster.run(5 * SECOND);
    assert!(cluster.leader().is_some());
    assert!(!cluster.node(NODE_1).expect("it is up").is_returning());
}

#[test]
fn no_leader_is_elected_after_a_majority_has_lost_its_disks() {
    let mut cluster = bootstrapped(3);
    cluster.crash(NODE_1, 0);
    [NODE_2, NODE_3].into_iter().for_each(|id| replace_disk(&mut cluster, id));
    cluster.restart(NODE_1);
    cluster.run(5 * SECOND);
    assert_eq!(cluster.leader(), None);
    assert_eq!(cluster.node(NODE_1).expect("it is up").awaited(), [NODE_2, NODE_3]);
    assert!(cluster.node(NODE_2).expect("it is up").is_returning(), "it knows from node 1 that there is a cluster");
    let messages = log_messages(&mut cluster);
    let expected =
        "1: no leader can be elected: a majority needs the lost data of nodes 2, 3. Start them with their old disks.";
    assert!(messages.iter().any(|message| message.starts_with(expected)), "{messages:#?}");
}

/// A node with a new disk already answers, but does not count as a voter until it has the whole
/// log. If the other follower were removed before that, no entry could be committed any more.
#[test]
fn h60_no_voter_is_removed_while_another_one_recovers_its_log() {
    let (mut rejected, mut removed) = (0, 0);
    for milliseconds in (0..400).step_by(40) {
        let mut cluster = bootstrapped(3);
        let leader = cluster.leader().expect("the cluster was bootstrapped");
        let followers: Vec<_> = cluster.ids().into_iter().filter(|id| *id != leader).collect();
        let (lost, other) = (followers[0], followers[1]);
        for _ in 0..20 {
            cluster.propose(leader, vec![b'x'; 100_000]);
        }
        cluster.run(SECOND);
        replace_disk(&mut cluster, lost);
        cluster.run(Duration::from_millis(milliseconds));
        let removal = cluster.change(leader, MembershipChange::Remove(other));
        cluster.run(5 * SECOND);
        match cluster.outcome(removal) {
            Some(RequestOutcome::Done) => removed += 1,
            _ => rejected += 1,
        }
        assert!(accepts_writes(&mut cluster, leader), "after {milliseconds} ms");
    }
    assert!(rejected > 0 && removed > 0, "{rejected} rejected, {removed} removed");
}

/// One voter is receiving the log again. Another one loses its disk just before the request, and
/// the leader has not detected that yet.
#[test]
fn no_voter_is_removed_while_two_others_may_have_lost_their_disks() {
    let mut cluster = bootstrapped(5);
    let leader = cluster.leader().expect("the cluster was bootstrapped");
    let followers: Vec<_> = cluster.ids().into_iter().filter(|id| *id != leader).collect();
    let (returning, crashed, intact) = (followers[0], followers[1], followers[2]);
    assert!(accepts_writes(&mut cluster, leader));
    replace_disk(&mut cluster, returning);
    run_without_entries_for(&mut cluster, returning, 50);
    cluster.crash(crashed, 0);
    cluster.lose_journal(crashed, true, false);
    let removal = cluster.change(leader, MembershipChange::Remove(intact));
    run_without_entries_for(&mut cluster, returning, 100);
    cluster.restart(crashed);
    cluster.run(5 * SECOND);
    assert_eq!(cluster.outcome(removal), Some(RequestOutcome::Rejected(Rejection::NoMajority)));
    assert!(accepts_writes(&mut cluster, leader));
}

#[test]
fn a_removal_that_ignores_lost_disks_is_detected() {
    let test = no_voter_is_removed_while_two_others_may_have_lost_their_disks;
    assert_detected(Mutation::RemovalIgnoresLostDisks, "NoMajority", test);
}

/// Runs the cluster for this number of steps of 10 ms. The network only loses the entries for one
/// node.
fn run_without_entries_for(cluster: &mut Cluster, node: NodeId, steps: usize) {
    for _ in 0..steps {
        cluster.advance(Duration::from_millis(10));
        cluster.tick_all();
        for id in cluster.ids() {
            cluster.complete_all(id);
        }
        cluster.intercept_messages(|message| {
            message.envelope.to == node && matches!(message.envelope.message, Message::AppendEntriesRequest(_))
        });
        for _ in 0..cluster.pool().len() {
            cluster.deliver(0);
        }
    }
}
