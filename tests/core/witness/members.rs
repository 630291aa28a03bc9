//! Changes of the members, of their versions and keys, and of whether there is a witness at all.

use amaters_cluster_core::{FeatureLevel, KeyVersion, Member, MembershipChange, SUPPORTED_LEVEL, SnapshotPolicy};
use ukehi_sim::cluster::{encryption, key_ring};

use super::*;

fn member(id: NodeId) -> Member {
    Member { id, address: String::new() }
}

fn add_spare(cluster: &mut Cluster) {
    cluster.add_spare(NODE_3, NODE_1);
    cluster.restart_with(NODE_3, Some(WitnessSettings::REAL));
}

#[track_caller]
fn change(cluster: &mut Cluster, change: MembershipChange) {
    cluster.run(SECOND); // a new leader compares the states first
    let token = cluster.change(cluster.leader().expect("there is a leader"), change);
    wait(cluster, SECOND * 5, "the change", |cluster| cluster.outcome(token).is_some());
    assert_eq!(cluster.outcome(token), Some(RequestOutcome::Done));
}

#[test]
fn a_node_that_acts_alone_replaces_a_dead_machine() {
    let mut cluster = node_1_alone();
    add_spare(&mut cluster);
    change(&mut cluster, MembershipChange::AddLearner(member(NODE_3)));
    change(&mut cluster, MembershipChange::Replace(vec![member(NODE_1), member(NODE_3)]));
    wait_until_ready(&mut cluster, SECOND * 13);
    cluster.crash(NODE_1, 0);
    write(&mut cluster, NODE_3);
    assert_eq!(cluster.member(NODE_3).machine.len(), 2);
}

#[test]
fn either_disk_can_be_replaced() {
    for (victim, survivor) in [(NODE_2, NODE_1), (NODE_1, NODE_2)] {
        let mut cluster = pair();
        write(&mut cluster, NODE_1);
        cluster.crash(victim, 0);
        cluster.lose_journal(victim, true, false);
        cluster.restart(victim);
        cluster.run(SECOND * 2);
        write(&mut cluster, survivor);
        wait_until_ready(&mut cluster, SECOND * 15);
        cluster.crash(survivor, 0);
        write(&mut cluster, victim);
        assert_eq!(cluster.member(victim).machine.len(), 3);
    }
}

#[test]
fn a_pair_grows_to_three_and_shrinks_to_another_pair() {
    let mut cluster = node_1_alone();
    add_spare(&mut cluster);
    change(&mut cluster, MembershipChange::AddVoter(member(NODE_3)));
    cluster.restart(NODE_2);
    let before = cluster.witness_status(NODE_1);
    cluster.run(SECOND * 70);
    assert_eq!(cluster.witness_status(NODE_1), before, "it sends no request");
    assert_eq!(state(&cluster, NODE_1), Some(WitnessState::Unused));

    change(&mut cluster, MembershipChange::Remove(NODE_1));
    cluster.crash(NODE_1, 0);
    wait_until_ready(&mut cluster, SECOND * 14);
    let leader = cluster.leader().expect("there is a leader");
    cluster.crash(leader, 0);
    write(&mut cluster, if leader == NODE_2 { NODE_3 } else { NODE_2 });
}

#[test]
fn a_witness_is_added_to_a_running_pair_and_taken_away_again() {
    let mut cluster = plain_pair(|_| {});
    cluster.run(SECOND);
    let plain = node(&cluster, NODE_1).configuration().latest().directories.clone();
    cluster.restart_with(NODE_2, Some(WitnessSettings::REAL));
    cluster.run(SECOND * 6);
    assert_eq!(state(&cluster, NODE_1), None);
    assert!(line(&cluster, NODE_2).contains("the leader has not set it up"), "{}", line(&cluster, NODE_2));
    cluster.restart_with(NODE_1, Some(WitnessSettings::REAL));
    wait_until_ready(&mut cluster, SECOND * 2);

    let leader = cluster.leader().expect("there is a leader");
    let follower = if leader == NODE_1 { NODE_2 } else { NODE_1 };
    cluster.restart_with(follower, None);
    cluster.run(SECOND);
    assert_eq!(state(&cluster, follower), Some(WitnessState::Disabled));
    cluster.restart_with(leader, None);
    write(&mut cluster, NODE_1);
    cluster.run(SECOND);
    assert_eq!((state(&cluster, NODE_1), state(&cluster, NODE_2)), (None, None));
    assert_eq!(node(&cluster, NODE_2).configuration().latest().directories, plain);

    // The object is still there, but has no vote until a configuration names a new one.
    cluster.crash(NODE_1, 0);
    cluster.restart_with(NODE_2, Some(WitnessSettings::REAL));
    cluster.run(SECOND * 10);
    assert_eq!(cluster.leader(), None);
    cluster.restart_with(NODE_1, Some(WitnessSettings::REAL));
    wait_until_ready(&mut cluster, SECOND * 2);
}

#[test]
fn the_witness_is_set_up_when_both_nodes_are_upgraded() {
    let mut cluster =
        starting_pair(|config| config.level = if config.id == NODE_1 { SUPPORTED_LEVEL } else { FeatureLevel(2) });
    cluster.run(SECOND * 10);
    assert_eq!(cluster.witness.writes, 0);
    assert!(line(&cluster, NODE_1).ends_with("upgrade it"), "{}", line(&cluster, NODE_1));
    cluster.member_mut(NODE_2).config.level = SUPPORTED_LEVEL;
    cluster.restart_with(NODE_2, Some(WitnessSettings::REAL));
    wait_until_ready(&mut cluster, SECOND * 2);
}

#[test]
fn snapshots_name_the_witness_and_keys_rotate() {
    let mut cluster = pair_with(|config| {
        config.encryption = Some(encryption());
        config.snapshots.policy = SnapshotPolicy { entries: Some(3), bytes: None };
        (config.snapshots.tail_entries, config.snapshots.keep) = (0, 1);
    });
    for id in [NODE_1, NODE_2] {
        cluster.member_mut(id).keys = key_ring(1..=2);
    }
    let token = cluster.rotate_key(NODE_1, KeyVersion(2));
    cluster.run(SECOND);
    assert_eq!(cluster.outcome(token), Some(RequestOutcome::Done));
    (0..10).for_each(|_| write(&mut cluster, NODE_1));
    cluster.run(SECOND);
    cluster.crash(NODE_1, 0);
    cluster.restart_with(NODE_2, Some(WitnessSettings::REAL));
    let restarted = node(&cluster, NODE_2);
    assert!(restarted.log().base().index > restarted.configuration().version(), "only the snapshot has the id");
    write(&mut cluster, NODE_2);
}
