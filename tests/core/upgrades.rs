//! Rolling upgrades (h80 in `hazards.rs`): the members of a cluster agree on the feature level that
//! all of them support. `tests/system/processes.rs` tests the same with two builds of the program.

use std::time::Duration;

use amaters_cluster_core::{FeatureLevel, JournalError, Member, MembershipChange, NodeId, SUPPORTED_LEVEL};
use ukehi_sim::cluster::{Cluster, NodeEvent, RequestOutcome};

const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const SECOND: Duration = Duration::from_secs(1);
/// The feature level of the next version.
const NEXT: FeatureLevel = FeatureLevel(SUPPORTED_LEVEL.0 + 1);

fn cluster() -> Cluster {
    let mut cluster = Cluster::with(3, |config| config.founded = false);
    cluster.run(SECOND);
    cluster
}

/// Restarts a node as a version that supports this feature level.
fn install(cluster: &mut Cluster, id: NodeId, level: FeatureLevel) -> Result<(), JournalError> {
    if cluster.node(id).is_some() {
        cluster.crash(id, 0);
    }
    cluster.member_mut(id).config.level = level;
    cluster.try_restart(id)?;
    cluster.run(2 * SECOND);
    Ok(())
}

/// The feature level that a node reports to its host as safe to use.
fn level(cluster: &Cluster, id: NodeId) -> FeatureLevel {
    let clock = cluster.member(id).clock;
    cluster.node(id).expect("it is up").status(clock).level
}

#[test]
fn h80_a_feature_level_is_used_once_all_members_support_it() {
    let mut cluster = cluster();
    for id in [NodeId(3), NodeId(2)] {
        install(&mut cluster, id, NEXT).expect("a later version reads what an earlier one wrote");
    }
    assert!(NODES.iter().all(|id| level(&cluster, *id) == SUPPORTED_LEVEL), "node 1 would not understand it");
    install(&mut cluster, NodeId(3), SUPPORTED_LEVEL).expect("nothing keeps it from going back");
    for id in [NodeId(1), NodeId(3)] {
        let write = cluster.propose(id, "x");
        install(&mut cluster, id, NEXT).expect("it starts");
        assert!(cluster.outcome(write).is_none_or(|outcome| matches!(outcome, RequestOutcome::Applied(_))));
    }
    assert!(NODES.iter().all(|id| level(&cluster, *id) == NEXT), "all members have it");
}

#[test]
fn a_node_that_is_too_old_for_its_cluster_says_which_version_it_needs() {
    let mut cluster = cluster();
    NODES.into_iter().for_each(|id| install(&mut cluster, id, NEXT).expect("it starts"));
    let refusal = install(&mut cluster, NodeId(2), SUPPORTED_LEVEL).expect_err("its log may hold what it can't read");
    let words = format!("this version knows levels up to {SUPPORTED_LEVEL}: start ");
    assert!(refusal.to_string().contains(&words), "{refusal}");
    install(&mut cluster, NodeId(2), NEXT).expect("it does as it was told");

    cluster.add_spare(NodeId(4), NodeId(1));
    install(&mut cluster, NodeId(4), SUPPORTED_LEVEL).expect("it knows nothing yet");
    cluster.take_events();
    let leader = cluster.leader().expect("one of them leads");
    cluster.change(leader, MembershipChange::AddLearner(Member { id: NodeId(4), address: "four".to_owned() }));
    cluster.run(SECOND);
    let ended = cluster.take_events().into_iter().find_map(|event| match event {
        NodeEvent::Diverged(NodeId(4), reason) => Some(reason),
        _ => None,
    });
    assert!(ended.as_ref().is_some_and(|reason| reason.contains(&words)), "{ended:?}");
}

/// Only a leader that is then deposed has the entry that raises the level. A node whose journal
/// contains this entry, and the one that replaced it, is not too old.
#[test]
fn an_uncommitted_feature_level_does_not_prevent_a_downgrade() {
    let mut cluster = cluster();
    NODES[1..].iter().for_each(|id| install(&mut cluster, *id, NEXT).expect("it starts"));
    cluster.transfer(NodeId(1), NodeId(2));
    cluster.run(SECOND);
    assert_eq!(cluster.leader(), Some(NodeId(2)));
    let others = [NodeId(1), NodeId(3)];
    others.into_iter().for_each(|id| cluster.member_mut(id).disk_stalled = true);
    cluster.crash(NodeId(1), 0);
    cluster.member_mut(NodeId(1)).config.level = NEXT;
    cluster.restart(NodeId(1));
    cluster.run(SECOND / 2);
    assert_eq!(cluster.node(NodeId(2)).expect("it is up").configuration().latest().level, NEXT);
    cluster.isolate(NodeId(2));
    for id in others {
        cluster.member_mut(id).disk_stalled = false;
        cluster.crash(id, 0);
        cluster.member_mut(id).config.level = SUPPORTED_LEVEL;
        cluster.restart(id);
    }
    cluster.run(3 * SECOND);
    cluster.heal();
    cluster.run(SECOND);
    install(&mut cluster, NodeId(2), SUPPORTED_LEVEL).expect("its log is theirs again");
    assert!(!cluster.take_events().iter().any(|event| matches!(event, NodeEvent::Diverged(..))));
}

#[test]
fn a_new_cluster_uses_the_feature_level_that_all_initial_members_support() {
    let mut cluster = Cluster::with(3, |config| {
        config.founded = false;
        config.level = if config.id == NodeId(1) { NEXT } else { SUPPORTED_LEVEL };
    });
    cluster.run(SECOND);
    assert!(NODES.iter().all(|id| level(&cluster, *id) == SUPPORTED_LEVEL));
}

/// The uncommitted entries of a deposed leader may be replaced. If a node used the new level before
/// it is committed, its proposals could reach a successor that doesn't support it.
#[test]
fn a_feature_level_takes_effect_once_it_is_committed() {
    let mut cluster = cluster();
    NODES[1..].iter().for_each(|id| install(&mut cluster, *id, NEXT).expect("it starts"));
    cluster.transfer(NodeId(1), NodeId(2));
    cluster.run(SECOND);
    cluster.crash(NodeId(1), 0);
    cluster.member_mut(NodeId(1)).config.level = NEXT;
    cluster.restart(NodeId(1));
    // The leader learns that all nodes support the level, but the entry that raises it is not
    // durable anywhere.
    NODES.into_iter().for_each(|id| cluster.member_mut(id).disk_stalled = true);
    cluster.run(SECOND / 2);
    let leader = cluster.leader().expect("nobody stands while it is heard");
    let in_its_log = |cluster: &Cluster| cluster.node(leader).expect("it is up").configuration().latest().level;
    assert_eq!((in_its_log(&cluster), level(&cluster, leader)), (NEXT, SUPPORTED_LEVEL));
    NODES.into_iter().for_each(|id| cluster.member_mut(id).disk_stalled = false);
    cluster.run(SECOND);
    assert_eq!(level(&cluster, leader), NEXT);
}
