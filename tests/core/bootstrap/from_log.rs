//! Bootstrap of a new cluster from the log of one node, after the other nodes were lost for good.

use amaters_cluster_core::{Member, MembershipChange};

use super::*;

/// Bootstraps a new cluster from the log of node 3, as an operator does with a command. The other
/// nodes stay down. Returns the id of the new cluster.
fn bootstrap_from_log(cluster: &mut Cluster) -> ClusterId {
    for id in cluster.ids() {
        cluster.crash(id, 0);
    }
    let new_id = start_bootstrap_from_log(cluster);
    cluster.run(SECOND);
    cluster.crash(NODE_3, 0); // the command has ended
    cluster.restart(NODE_3);
    cluster.run(SECOND);
    new_id
}

/// Restarts node 3, which then has the first entries of the new cluster in memory.
fn start_bootstrap_from_log(cluster: &mut Cluster) -> ClusterId {
    cluster.restart(NODE_3);
    let node = cluster.member_mut(NODE_3).node.as_mut().expect("it is up");
    node.bootstrap_from_log().expect("it has a log")
}

#[test]
fn a_cluster_bootstrapped_from_a_log_soon_has_a_snapshot_with_its_id() {
    let mut cluster = bootstrapped_with(3, |config| config.snapshots.policy.entries = Some(5));
    for _ in 0..12 {
        cluster.propose(NODE_1, "x");
        cluster.run(SECOND / 10);
    }
    let new_id = bootstrap_from_log(&mut cluster);
    cluster.crash(NODE_3, 0);
    cluster.lose_journal(NODE_3, false, true);
    cluster.restart(NODE_3);
    assert_eq!(cluster_id(&cluster, NODE_3), new_id, "the snapshot has the id");
}

/// The new member receives a snapshot with the id of the old cluster. Until it has all entries
/// after that, it knows the id of the new cluster only from the leader's messages.
#[test]
fn a_member_that_joins_with_a_snapshot_learns_the_id_of_the_new_cluster() {
    let mut cluster = bootstrapped_with(3, |config| {
        config.snapshots.policy.entries = Some(200);
        config.snapshots.tail_entries = 0;
        config.snapshots.keep = 1;
    });
    // The last snapshot is followed by more than 128 entries, which is the most that a node applies
    // in one step.
    for _ in 0..58 {
        (0..10).for_each(|_| _ = cluster.propose(NODE_1, "x"));
        cluster.run(SECOND / 10);
    }
    let new_id = bootstrap_from_log(&mut cluster);

    let added = NodeId(4);
    cluster.add_spare(added, NODE_3);
    let change = MembershipChange::AddVoter(Member { id: added, address: "four".to_owned() });
    let change = cluster.change(NODE_3, change);
    cluster.run(5 * SECOND);
    assert_eq!(cluster.outcome(change), Some(RequestOutcome::Done));
    assert_eq!(cluster_id(&cluster, added), new_id);
    assert!(cluster.node(added).expect("it is up").log().base().index.0 >= 400, "it received a snapshot");
}

#[test]
fn a_bootstrap_from_a_log_can_be_repeated_after_a_crash() {
    let mut cluster = bootstrapped(3);
    for id in cluster.ids() {
        cluster.crash(id, 0);
    }
    start_bootstrap_from_log(&mut cluster);
    cluster.tick(NODE_3);
    assert!(cluster.crash(NODE_3, 1).torn, "the new term is durable, but not the new configuration");
    let new_id = start_bootstrap_from_log(&mut cluster);
    cluster.tick(NODE_3);
    cluster.run(SECOND);
    assert_eq!((cluster_id(&cluster, NODE_3), cluster.leader()), (new_id, Some(NODE_3)));
}
