//! Rules that only matter in a short moment, which random runs seldom or never reach.

use amaters_cluster_core::mutations::Mutation;
use ukehi_sim::mutations::assert_detected;

use super::*;

/// Cuts node 2 off, and lets only its clock run until it has sent a vote write. That stays on its
/// way, and node 1 notices nothing.
pub(super) fn send_vote_write(cluster: &mut Cluster) {
    cluster.isolate(NODE_2);
    cluster.witness.is_stalled = true;
    for _ in 0..200 {
        cluster.pass(NODE_2, STEP);
        cluster.settle();
        if cluster.witness.calls.iter().any(|call| call.write.is_some()) {
            return;
        }
        cluster.serve_witness();
    }
    panic!("node 2 sends no vote write");
}

#[test]
fn a_node_makes_no_promise_while_its_vote_write_is_open() {
    let mut cluster = pair_with(|config| config.lease_reads = true);
    send_vote_write(&mut cluster);
    cluster.pass(NODE_1, SECOND / 5); // the earlier promise ends
    cluster.heal();
    cluster.settle();
    assert_eq!(node(&cluster, NODE_2).leader(), NODE_1);
    cluster.isolate(NODE_2);
    cluster.serve_witness();
    cluster.propose(NODE_2, "new");
    cluster.settle();
    assert_eq!(cluster.member(NODE_2).machine.len(), 1);
    let read = cluster.read(NODE_1);
    cluster.settle();
    assert_eq!(cluster.outcome(read), None, "a stale read");
}

#[test]
fn a_promise_during_a_vote_write_is_detected() {
    assert_detected(
        Mutation::PromiseDuringVoteWrite,
        "a stale read",
        a_node_makes_no_promise_while_its_vote_write_is_open,
    );
}

#[test]
fn a_vote_write_waits_until_the_last_entry_is_on_disk() {
    let mut cluster = pair_with(|config| config.disk_stall_timeout = SECOND * 60);
    cluster.crash(NODE_2, 0);
    write(&mut cluster, NODE_1);
    cluster.restart(NODE_2);
    cluster.run(SECOND * 19 / 2);
    cluster.member_mut(NODE_2).disk_stalled = true;
    write(&mut cluster, NODE_1);
    wait(&mut cluster, SECOND, "a release", |cluster| cluster.witness.writes == 3);
    cluster.crash(NODE_1, 0);
    cluster.run(SECOND * 3);
    assert_eq!(cluster.witness.writes, 3, "node 2 holds the witness, and may lose a committed entry");
    cluster.member_mut(NODE_2).disk_stalled = false;
    write(&mut cluster, NODE_2);
    assert_eq!(cluster.member(NODE_2).machine.len(), 3);
}

#[test]
fn a_vote_write_that_compares_an_entry_in_memory_is_detected() {
    let test = a_vote_write_waits_until_the_last_entry_is_on_disk;
    assert_detected(Mutation::VoteWriteComparesMemory, "may lose a committed entry", test);
}

#[test]
fn a_node_with_a_new_disk_does_not_ask_the_witness() {
    let mut cluster = pair();
    write(&mut cluster, NODE_1);
    cluster.crash(NODE_2, 0);
    cluster.lose_journal(NODE_2, true, false);
    cluster.restart(NODE_2);
    cluster.run(SECOND / 2);
    assert_eq!(cluster.member(NODE_2).machine.len(), 1, "it has the log again");
    cluster.crash(NODE_1, 0);
    cluster.run(SECOND * 5);
    assert_eq!(cluster.leader(), None, "a node leads that has forgotten its votes");
}

#[test]
fn a_new_disk_that_asks_the_witness_is_detected() {
    assert_detected(
        Mutation::LostDiskAsksWitness,
        "forgotten its votes",
        a_node_with_a_new_disk_does_not_ask_the_witness,
    );
}

#[test]
fn behind_a_cut_link_the_follower_writes_clearly_later_than_the_leader() {
    let mut cluster = pair();
    cluster.isolate(NODE_2);
    cluster.witness.is_stalled = true;
    let mut first_writes = std::collections::BTreeMap::new();
    for step in 0..200 {
        cluster.run(STEP);
        // No write lands, so neither node learns of the other's.
        for call in cluster.witness.calls.extract_if(.., |call| call.write.is_some()) {
            first_writes.entry(call.node).or_insert(STEP * step);
        }
        while cluster.serve_witness().is_some() {}
    }
    assert!(first_writes[&NODE_2] >= first_writes[&NODE_1] + SECOND * 2 / 5, "the writes meet: {first_writes:?}");
}

#[test]
fn a_follower_that_writes_as_soon_as_the_leader_is_detected() {
    let test = behind_a_cut_link_the_follower_writes_clearly_later_than_the_leader;
    assert_detected(Mutation::VoteAsSoonAsHold, "the writes meet", test);
}
