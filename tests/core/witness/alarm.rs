//! A leader lacks writes that the other node has acknowledged while it acted alone.

use amaters_cluster_core::{FeatureLevel, SnapshotPolicy};
use ukehi_sim::cluster::encryption;

use super::*;

/// A pair whose node 2 was elected by an old copy of the object, and has made some writes. Node 1 has
/// a write of its own, and has noticed nothing. The link between them is cut.
fn node_1_deposed(configure: impl FnMut(&mut Config)) -> Cluster {
    let mut cluster = pair_with(configure);
    let copy = cluster.witness.versions.last().cloned().flatten();
    cluster.crash(NODE_2, 0);
    write(&mut cluster, NODE_1);
    cluster.witness.put(copy);
    cluster.isolate(NODE_1);
    cluster.restart(NODE_2);
    (0..10).for_each(|_| write(&mut cluster, NODE_2));
    assert_eq!(state(&cluster, NODE_1), Some(WitnessState::Alone));
    cluster
}

#[track_caller]
fn has_lasting_alarm(cluster: &mut Cluster) {
    let last = node(cluster, NODE_1).log().last();
    cluster.heal();
    cluster.run(SECOND * 15);
    assert_eq!(state(cluster, NODE_1), Some(WitnessState::Alarm));
    assert!(line(cluster, NODE_1).starts_with("node 2 has become leader without writes"), "{}", line(cluster, NODE_1));
    assert_eq!(node(cluster, NODE_1).log().last(), last, "it keeps its entries");
    let read = cluster.read(NODE_1);
    write(cluster, NODE_2);
    assert!(!matches!(cluster.outcome(read), Some(RequestOutcome::Served(_))));
}

#[test]
fn the_alarm_lasts_through_restarts_until_the_directory_is_emptied() {
    for is_encrypted in [false, true] {
        let mut cluster = node_1_deposed(|config| config.encryption = is_encrypted.then(encryption));
        has_lasting_alarm(&mut cluster);
        assert!(logged(&mut cluster).iter().any(|line| line.starts_with("ALARM: witness: node 2 has become leader")));
        for witness in [None, Some(WitnessSettings::REAL)] {
            cluster.restart_with(NODE_1, witness);
            assert_eq!(state(&cluster, NODE_1), Some(WitnessState::Alarm));
            has_lasting_alarm(&mut cluster);
        }
        cluster.crash(NODE_1, 0);
        cluster.wipe(NODE_1);
        cluster.restart(NODE_1);
        wait_until_ready(&mut cluster, SECOND * 20);
    }
}

#[test]
fn a_node_that_was_restarted_before_it_meets_the_leader_raises_the_alarm() {
    let mut cluster = node_1_deposed(|_| {});
    cluster.restart_with(NODE_1, Some(WitnessSettings::REAL));
    has_lasting_alarm(&mut cluster);
    cluster.restart_with(NODE_1, Some(WitnessSettings::REAL));
    assert_eq!(state(&cluster, NODE_1), Some(WitnessState::Alarm));
}

#[test]
fn a_snapshot_does_not_replace_the_writes_of_a_deposed_node() {
    let mut cluster = node_1_deposed(|config| {
        config.snapshots.policy = SnapshotPolicy { entries: Some(3), bytes: None };
        (config.snapshots.tail_entries, config.snapshots.keep) = (0, 1);
    });
    has_lasting_alarm(&mut cluster);
}

#[test]
fn a_pair_with_an_earlier_version_has_the_alarm_too() {
    has_lasting_alarm(&mut node_1_deposed(|config| config.level = FeatureLevel(3)));
}
