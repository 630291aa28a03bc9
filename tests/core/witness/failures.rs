//! Failures of nodes, disks, links and the witness's storage.

use amaters_cluster_core::{Input, LogIndex, Rejection};

use super::*;

#[test]
fn a_healthy_pair_changes_the_object_once_and_reads_it_once_a_minute() {
    let mut cluster = pair();
    assert_eq!(line(&cluster, NODE_2), "reachable, not in use");
    let reads = |cluster: &Cluster| cluster.witness_status(NODE_1).expect("it has a witness").reads;
    let (before, proofs) = (reads(&cluster), cluster.witness.proofs);
    for _ in 0..19 {
        write(&mut cluster, NODE_2);
        cluster.run(SECOND * 10);
    }
    cluster.transfer(NODE_1, NODE_2);
    assert_eq!(reads(&cluster) - before, 3);
    cluster.run(SECOND * 20);
    assert_eq!((cluster.leader(), cluster.witness.writes, cluster.witness.proofs), (Some(NODE_2), 1, proofs));
}

#[test]
fn either_node_goes_on_with_one_write_and_releases_when_the_other_is_back() {
    for (victim, survivor, term) in [(NODE_2, NODE_1, 1), (NODE_1, NODE_2, 2)] {
        let mut cluster = pair();
        cluster.crash(victim, 0);
        write(&mut cluster, survivor);
        let said = format!("node {survivor} acts alone since term {term}: new writes are on one disk only");
        assert_eq!((line(&cluster, survivor), cluster.witness.writes), (said.clone(), 2));
        assert!(logged(&mut cluster).contains(&format!("witness: {said}")));
        let read = cluster.read(survivor);
        cluster.settle();
        assert!(matches!(cluster.outcome(read), Some(RequestOutcome::Served(_))));

        cluster.restart(victim);
        cluster.run(SECOND * 9);
        assert!(!logged(&mut cluster).iter().any(|line| line.contains("no node can lead")));
        assert_eq!(line(&cluster, victim), said, "the follower knows it, too");
        wait_until_ready(&mut cluster, SECOND * 4);
        assert_eq!((cluster.member(victim).machine.len(), cluster.witness.writes), (1, 3));
    }
}

#[test]
fn behind_a_cut_link_one_node_goes_on_and_the_other_waits() {
    let mut cluster = pair();
    cluster.isolate(NODE_1);
    cluster.run(SECOND * 5);
    let leader = cluster.leader().expect("one goes on");
    let other = if leader == NODE_1 { NODE_2 } else { NODE_1 };
    write(&mut cluster, leader);
    assert_eq!(state(&cluster, other), Some(WitnessState::Behind));
    assert!(node(&cluster, other).leader().is_none());
}

#[test]
fn after_a_restart_of_both_only_the_holder_goes_on_alone() {
    let mut cluster = node_1_alone();
    cluster.crash(NODE_1, 0);
    cluster.restart(NODE_2);
    cluster.run(SECOND * 30);
    assert_eq!((cluster.leader(), cluster.witness.writes), (None, 2));
    assert!(
        line(&cluster, NODE_2).starts_with("no node can lead: node 1 acted alone and has newer writes: start node 1")
    );
    cluster.crash(NODE_2, 0);
    cluster.restart(NODE_1);
    write(&mut cluster, NODE_1);
    assert_eq!((cluster.member(NODE_1).machine.len(), cluster.witness.writes), (2, 3));
}

#[test]
fn without_the_witness_and_the_other_node_a_node_says_what_it_waits_for() {
    for (victim, survivor) in [(NODE_2, NODE_1), (NODE_1, NODE_2)] {
        let mut cluster = pair();
        cluster.witness.outage = Some("connection\ntimed out\n".to_owned());
        cluster.run(SECOND * 61);
        write(&mut cluster, survivor);
        assert_eq!(line(&cluster, survivor), "not reachable, so both nodes are needed: connection timed out");
        cluster.crash(victim, 0);
        cluster.run(SECOND * 30);
        let said = format!("no node can lead: waits for node {victim}, or for the witness: connection timed out");
        assert_eq!((cluster.leader(), line(&cluster, survivor)), (None, said));
        cluster.witness.outage = None;
        write(&mut cluster, survivor);
    }
}

#[test]
fn a_node_that_acts_alone_does_not_need_the_witness_any_more() {
    let mut cluster = node_1_alone();
    cluster.witness.is_stalled = true;
    cluster.run(SECOND * 13);
    write(&mut cluster, NODE_1);
    assert!(line(&cluster, NODE_1).ends_with("; the witness fails: no answer within 2000 ms"));
}

#[test]
fn a_link_that_fails_again_and_again_causes_one_write() {
    let mut cluster = pair();
    for _ in 0..10 {
        cluster.cut(NODE_2, NODE_1);
        cluster.run(SECOND * 2);
        cluster.heal();
        cluster.run(SECOND * 5);
    }
    assert_eq!(cluster.witness.writes, 2, "besides the one that created the object");
}

#[test]
fn silences_that_are_shorter_than_the_delay_do_not_prevent_a_release() {
    let mut cluster = node_1_alone();
    cluster.restart(NODE_2);
    for _ in 0..3 {
        cluster.run(SECOND * 4);
        cluster.isolate(NODE_2);
        cluster.run(SECOND * 3 / 4);
        cluster.heal();
    }
    wait_until_ready(&mut cluster, SECOND);
}

#[test]
fn a_long_delay_brings_no_release_while_the_other_node_is_silent() {
    let mut cluster = pair();
    cluster.crash(NODE_2, 0);
    cluster.restart_with(NODE_1, Some(WitnessSettings { delay: SECOND * 30, ..WitnessSettings::REAL }));
    cluster.run(SECOND * 31);
    cluster.restart(NODE_2);
    cluster.run(SECOND);
    cluster.crash(NODE_2, 0);
    cluster.run(SECOND * 15);
    write(&mut cluster, NODE_1);
}

#[test]
fn a_stalled_disk_at_either_node_does_not_stop_the_other() {
    for (stalled, other) in [(NODE_2, NODE_1), (NODE_1, NODE_2)] {
        let mut cluster = pair();
        cluster.member_mut(stalled).disk_stalled = true;
        cluster.propose(NODE_1, "waits");
        cluster.run(SECOND * 20);
        write(&mut cluster, other);
        assert_eq!((cluster.leader(), cluster.witness.writes), (Some(other), 2));
    }
}

#[test]
fn a_full_disk_at_either_node_does_not_stop_the_other() {
    for (full, other) in [(NODE_2, NODE_1), (NODE_1, NODE_2)] {
        let mut cluster = pair();
        cluster.input(full, Input::DiskSpace { full: true });
        cluster.run(SECOND * 20);
        write(&mut cluster, other);
        assert_eq!((cluster.leader(), cluster.witness.writes), (Some(other), 2));
        cluster.input(other, Input::DiskSpace { full: true });
        let token = cluster.propose(other, "x");
        cluster.settle();
        assert_eq!(cluster.outcome(token), Some(RequestOutcome::Rejected(Rejection::DiskFull)));
    }
}

#[test]
fn both_nodes_can_be_restarted_one_after_the_other_before_a_release() {
    let mut cluster = node_1_alone();
    cluster.restart(NODE_2);
    cluster.run(SECOND);
    let token = cluster.transfer(NODE_1, NodeId::NONE);
    cluster.run(STEP);
    assert_eq!(cluster.outcome(token), Some(RequestOutcome::Done));
    cluster.crash(NODE_1, 0);
    write(&mut cluster, NODE_2);
    assert_eq!(cluster.member(NODE_2).machine.len(), 2);
}

#[test]
fn the_logs_time_includes_the_hours_for_which_both_nodes_were_off() {
    let mut cluster = pair();
    write(&mut cluster, NODE_1);
    cluster.crash(NODE_1, 0);
    cluster.crash(NODE_2, 0);
    cluster.advance(SECOND * 36_000);
    cluster.restart(NODE_2);
    write(&mut cluster, NODE_2);
    assert!(node(&cluster, NODE_2).clock_skew_ms().abs() < 100);
}

#[test]
fn the_wrong_clock_of_a_node_that_takes_over_does_not_move_the_logs_time() {
    let mut cluster = pair();
    write(&mut cluster, NODE_1);
    cluster.member_mut(NODE_2).wall_clock_ahead = 86_400_000;
    cluster.crash(NODE_1, 0);
    write(&mut cluster, NODE_2);
    cluster.run(SECOND * 60);
    assert!((node(&cluster, NODE_2).clock_skew_ms() - 86_400_000).abs() < 100);
}

#[test]
fn a_node_that_acts_alone_is_no_majority_for_its_own_state() {
    let mut cluster = pair();
    cluster.run(SECOND * 12);
    cluster.crash(NODE_2, 0);
    write(&mut cluster, NODE_1);
    let before = node(&cluster, NODE_1).state_status().equal_at;
    assert!(before > LogIndex::NONE);
    assert!(cluster.flip_state(NODE_1, 0));
    cluster.run(SECOND * 20);
    assert_eq!(node(&cluster, NODE_1).state_status().equal_at, before);
    cluster.restart(NODE_2);
    wait(&mut cluster, SECOND * 60, "an alarm", |cluster| node(cluster, NODE_1).state_status().no_majority);
}

#[test]
fn a_node_that_is_behind_says_so_if_the_holder_has_lost_its_disk() {
    let mut cluster = node_1_alone();
    cluster.crash(NODE_1, 0);
    cluster.wipe(NODE_1);
    [NODE_1, NODE_2].into_iter().for_each(|id| cluster.restart(id));
    cluster.run(SECOND * 5);
    assert!(line(&cluster, NODE_2).contains("it runs, but has lost its data"), "{}", line(&cluster, NODE_2));
}
