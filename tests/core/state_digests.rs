//! Nodes compare their states while they run: one whose state has gone wrong is found, named, and
//! gets another state.

use std::time::Duration;

use amaters_cluster_core::message::Message;
use amaters_cluster_core::mutations::Mutation;
use amaters_cluster_core::{
    Config, FeatureLevel, KeyVersion, LogIndex, LogLevel, Member, MembershipChange, NodeId, Rejection, SUPPORTED_LEVEL,
    SessionChange, StateStatus, Status,
};
use ukehi_sim::cluster::{Cluster, NodeEvent, RequestOutcome, digest_of, encryption};
use ukehi_sim::mutations::assert_detected;

mod copies;
mod members;
mod requests;
mod stored_values;

const SECOND: Duration = Duration::from_secs(1);
/// The feature level of version 0.2.0, whose nodes don't compare their states.
const RELEASED: FeatureLevel = FeatureLevel(2);
/// Longer than nodes take from one comparison to the next.
const COMPARED: Duration = Duration::from_secs(6);
const NODE_1: NodeId = NodeId(1);
const NODE_2: NodeId = NodeId(2);
const NODE_3: NodeId = NodeId(3);

/// A cluster with clocks, whose nodes have applied twenty commands; led by node 1.
fn cluster(nodes: u64) -> Cluster {
    cluster_with(nodes, |_| {})
}

fn cluster_with(nodes: u64, configure: impl Fn(&mut Config)) -> Cluster {
    let mut cluster = Cluster::with(nodes, configure);
    cluster.now = Some(SECOND * 1_800_000_000);
    cluster.elect(NODE_1);
    cluster.run(SECOND);
    write(&mut cluster, 20);
    cluster.run(COMPARED);
    cluster.take_events();
    cluster
}

fn write(cluster: &mut Cluster, count: usize) {
    for number in 0..count {
        cluster.propose(NODE_1, format!("{number}"));
        cluster.settle();
    }
}

fn status(cluster: &Cluster, id: NodeId) -> Status {
    let member = cluster.member(id);
    cluster.node(id).expect("it is up").status(member.clock)
}

fn states(cluster: &Cluster, id: NodeId) -> StateStatus {
    status(cluster, id).states
}

/// Whether the states of all nodes that are up are equal.
fn are_equal(cluster: &Cluster) -> bool {
    let members = cluster.ids().into_iter().map(|id| cluster.member(id)).filter(|member| member.node.is_some());
    let digests: Vec<_> = members.map(|member| digest_of(&member.machine)).collect();
    digests.iter().all(|digest| *digest == digests[0])
}

/// The errors that nodes have logged since events were last taken. An operator has to look at them.
fn alarms(cluster: &mut Cluster) -> Vec<(NodeId, String)> {
    let alarm = |event| match event {
        NodeEvent::Logged(id, LogLevel::Error, line) => Some((id, line)),
        _ => None,
    };
    cluster.take_events().into_iter().filter_map(alarm).collect()
}

/// Runs until a node serves nothing, since its state is to be replaced.
fn run_until_found(cluster: &mut Cluster, id: NodeId) {
    for _ in 0..600 {
        cluster.run(Duration::from_millis(10));
        if states(cluster, id).differing == [id] {
            return;
        }
    }
    panic!("nobody has noticed");
}

/// Flips a bit in the state of a node. The command that follows makes the nodes compare their
/// states.
fn corrupt_state(cluster: &mut Cluster, id: NodeId) {
    assert!(cluster.flip_state(id, 7), "node {id} has applied too few commands");
    write(cluster, 1);
}

/// Corrupts the state of a node. The node detects it, but receives no other state while its
/// snapshots are stalled.
fn stall_replacement(cluster: &mut Cluster, id: NodeId) {
    cluster.member_mut(id).snapshots_stalled = true;
    corrupt_state(cluster, id);
    run_until_found(cluster, id);
}

/// A cluster of three nodes that have compared their states without finding a majority: node 2 has
/// a wrong state, and node 3 is down.
fn without_majority() -> Cluster {
    let mut cluster = cluster(3);
    cluster.crash(NODE_3, 0);
    corrupt_state(&mut cluster, NODE_2);
    cluster.run(COMPARED * 2);
    cluster
}

#[test]
fn a_follower_whose_state_differs_is_named_and_gets_the_state_of_the_majority() {
    let mut cluster = cluster(3);
    assert!(states(&cluster, NODE_3).equal_at > LogIndex(20), "{:?}", states(&cluster, NODE_3));
    corrupt_state(&mut cluster, NODE_3);
    cluster.run(COMPARED);
    let said = alarms(&mut cluster);
    assert!(said.iter().any(|(id, line)| *id == NODE_3 && line.contains("the state of node 3 differs")), "{said:?}");
    assert!(said.iter().any(|(id, line)| *id == NODE_1 && line.contains("the state of node 3 differs")), "{said:?}");
    assert!(are_equal(&cluster));
    cluster.run(COMPARED);
    for id in cluster.ids() {
        let StateStatus { differing, no_majority, differed, .. } = states(&cluster, id);
        assert_eq!((differing, no_majority, differed), (Vec::new(), false, u64::from(id == NODE_3)));
    }
    assert_eq!(alarms(&mut cluster), [], "it is equal from then on");
    let read = cluster.read(NODE_3);
    cluster.run(SECOND);
    assert!(matches!(cluster.outcome(read), Some(RequestOutcome::Served(_))));
}

#[test]
fn a_leader_whose_state_differs_hands_over_and_gets_another_state() {
    let mut cluster = cluster(3);
    corrupt_state(&mut cluster, NODE_1);
    cluster.run(COMPARED + SECOND);
    assert_ne!(cluster.leader(), Some(NODE_1));
    assert!(are_equal(&cluster));
    assert_eq!(states(&cluster, NODE_1).differed, 1);
    let write = cluster.propose(NODE_1, "x");
    cluster.run(SECOND);
    assert!(matches!(cluster.outcome(write), Some(RequestOutcome::Applied(_))));
}

#[test]
fn a_learner_is_compared_as_well() {
    let mut cluster = cluster(3);
    cluster.add_spare(NodeId(4), NODE_1);
    cluster.change(NODE_1, MembershipChange::AddLearner(Member { id: NodeId(4), address: String::new() }));
    cluster.run(COMPARED);
    corrupt_state(&mut cluster, NodeId(4));
    cluster.run(COMPARED);
    assert_eq!(states(&cluster, NodeId(4)).differed, 1);
    assert!(are_equal(&cluster));
}

#[test]
fn an_idle_cluster_compares_once_and_then_writes_and_sends_nothing_for_it() {
    let mut cluster = cluster(3);
    cluster.run(COMPARED);
    cluster.take_events();
    let last = status(&cluster, NODE_1).last_index;
    cluster.run(SECOND * 30);
    assert_eq!(status(&cluster, NODE_1).last_index, last);
    let is_about_states = |event: &NodeEvent| matches!(event, NodeEvent::Sent(it) if matches!(it.message, Message::StateDigestRequest(_) | Message::StateDigestResponse(_)));
    assert!(!cluster.take_events().iter().any(is_about_states));
}

#[test]
fn a_node_that_was_down_is_compared_when_it_is_back_though_nobody_writes() {
    let mut cluster = cluster(3);
    cluster.take_snapshot(NODE_3);
    cluster.settle();
    cluster.crash(NODE_3, 0);
    write(&mut cluster, 1);
    cluster.run(COMPARED * 2);
    cluster.restart(NODE_3);
    cluster.settle();
    cluster.flip_state(NODE_3, 7);
    cluster.run(COMPARED * 2);
    assert_eq!(states(&cluster, NODE_3).differed, 1);
    assert!(are_equal(&cluster));
}

/// Node 3 takes a snapshot of its wrong state, and restarts from it before it has received the
/// right state from another node.
fn restarts_with_a_wrong_snapshot() {
    let mut cluster = cluster(3);
    corrupt_state(&mut cluster, NODE_3);
    cluster.take_snapshot(NODE_3);
    cluster.settle();
    run_until_found(&mut cluster, NODE_3);
    // The leader is gone before it could send a snapshot, and node 3 stops at once.
    cluster.crash(NODE_1, 0);
    cluster.crash(NODE_3, 0);
    cluster.run(SECOND);
    cluster.restart(NODE_3);
    let read = cluster.read(NODE_3);
    for _ in 0..1000 {
        cluster.run(Duration::from_millis(10));
        if let Some(RequestOutcome::Served(_)) = cluster.outcome(read) {
            assert!(are_equal(&cluster), "a read was served from a wrong state");
        }
    }
    cluster.restart(NODE_1);
    cluster.run(COMPARED);
    assert!(are_equal(&cluster));
}

#[test]
fn a_node_that_starts_again_while_its_state_is_replaced_serves_nothing_from_the_wrong_one() {
    restarts_with_a_wrong_snapshot();
}

#[test]
fn a_new_cluster_goes_on_with_a_wrong_state_where_no_other_is_left() {
    let mut cluster = cluster(3);
    corrupt_state(&mut cluster, NODE_3);
    cluster.take_snapshot(NODE_3);
    cluster.settle();
    run_until_found(&mut cluster, NODE_3);
    cluster.ids().into_iter().for_each(|id| _ = cluster.crash(id, 0));
    cluster.restart(NODE_3);
    cluster.member_mut(NODE_3).node.as_mut().expect("it is up").bootstrap_from_log().expect("it has a log");
    cluster.run(SECOND);
    let read = cluster.read(NODE_3);
    cluster.run(SECOND);
    assert!(matches!(cluster.outcome(read), Some(RequestOutcome::Served(_))), "{:?}", states(&cluster, NODE_3));
}

#[test]
fn a_start_from_a_wrong_snapshot_would_be_seen() {
    assert_detected(Mutation::WrongSnapshotsStay, "from a wrong state", restarts_with_a_wrong_snapshot);
}

#[test]
fn without_a_majority_nobody_serves_until_there_is_one() {
    let mut cluster = without_majority();
    let said = alarms(&mut cluster);
    for id in [NODE_1, NODE_2] {
        assert!(
            said.iter().any(|(node, line)| *node == id && line.contains("no majority has the same one")),
            "{said:?}"
        );
        assert!(states(&cluster, id).no_majority && !status(&cluster, id).takes_writes);
        let (read, write) = (cluster.read(id), cluster.propose(id, "x"));
        cluster.run(SECOND * 3);
        for request in [read, write] {
            assert!(
                matches!(cluster.outcome(request), Some(RequestOutcome::Rejected(_))),
                "{:?}",
                cluster.outcome(request)
            );
        }
    }
    cluster.crash(NODE_2, 0);
    cluster.restart(NODE_2);
    cluster.flip_state(NODE_2, 7);
    cluster.run(SECOND);
    assert!(states(&cluster, NODE_2).no_majority, "a start changes nothing about that");

    cluster.restart(NODE_3);
    cluster.run(COMPARED * 2);
    assert!(are_equal(&cluster));
    for id in cluster.ids() {
        assert!(!states(&cluster, id).no_majority);
        let write = cluster.propose(id, "x");
        cluster.run(SECOND);
        assert!(matches!(cluster.outcome(write), Some(RequestOutcome::Applied(_))));
    }
}

#[test]
fn writes_go_on_with_two_of_three_nodes_while_the_state_of_one_is_replaced() {
    let mut cluster = cluster(3);
    corrupt_state(&mut cluster, NODE_2);
    run_until_found(&mut cluster, NODE_2);
    cluster.crash(NODE_3, 0);
    let write = cluster.propose(NODE_1, "x");
    cluster.settle();
    assert!(matches!(cluster.outcome(write), Some(RequestOutcome::Applied(_))), "its log is right");
    cluster.run(SECOND);
    assert!(states(&cluster, NODE_2).differing.is_empty());
}

#[test]
fn a_cluster_with_a_node_without_digests_is_compared_ever_more_rarely_while_nobody_writes() {
    let mut cluster = cluster(3);
    cluster.member_mut(NODE_3).lacks_digests = true;
    cluster.crash(NODE_3, 0);
    cluster.restart(NODE_3);
    write(&mut cluster, 1);
    let before = status(&cluster, NODE_1).last_index;
    cluster.run(SECOND * 600);
    let entries = status(&cluster, NODE_1).last_index.0 - before.0;
    assert!((2..10).contains(&entries), "{entries} entries in ten minutes");
    corrupt_state(&mut cluster, NODE_2);
    cluster.run(COMPARED);
    assert!(states(&cluster, NODE_1).no_majority, "two digests differ, and there is no third one");
}

#[test]
fn comparisons_go_on_though_a_node_starts_again_during_each() {
    let mut cluster = cluster(3);
    for _ in 0..5 {
        write(&mut cluster, 1);
        cluster.take_snapshot(NODE_3);
        cluster.run(COMPARED - SECOND);
        cluster.crash(NODE_3, 0);
        cluster.restart(NODE_3);
        cluster.run(SECOND);
    }
    corrupt_state(&mut cluster, NODE_3);
    cluster.run(COMPARED);
    assert_eq!(states(&cluster, NODE_3).differed, 1);
    assert!(are_equal(&cluster));
}

#[test]
fn a_log_stays_within_its_memory_while_the_state_is_replaced() {
    const LIMIT: usize = 128 << 10;
    let mut cluster = cluster_with(3, |config| {
        config.max_command_bytes = 4096;
        config.max_batch_bytes = 16 << 10;
        config.max_log_bytes = if config.id == NODE_3 { LIMIT } else { 64 << 20 };
    });
    stall_replacement(&mut cluster, NODE_3);
    let mut most = 0;
    for _ in 0..300 {
        let write = cluster.propose(NODE_1, vec![b'x'; 2000]);
        cluster.run(Duration::from_millis(10));
        assert!(matches!(cluster.outcome(write), Some(RequestOutcome::Applied(_))));
        most = most.max(cluster.node(NODE_3).map_or(0, |node| node.log().bytes()));
    }
    assert!((LIMIT / 2..LIMIT + (16 << 10)).contains(&most), "{most} bytes");
    cluster.member_mut(NODE_3).snapshots_stalled = false;
    cluster.run(COMPARED);
    assert!(are_equal(&cluster) && states(&cluster, NODE_3).differing.is_empty());
}

#[test]
fn the_key_can_be_changed_while_a_state_is_replaced() {
    const NEW: KeyVersion = KeyVersion(2);
    let mut cluster = cluster_with(3, |config| config.encryption = Some(encryption()));
    stall_replacement(&mut cluster, NODE_3);
    cluster.ids().into_iter().for_each(|id| cluster.give_key(id, NEW));
    let rotation = cluster.rotate_key(NODE_1, NEW);
    cluster.run(SECOND * 2);
    assert_eq!(cluster.outcome(rotation), Some(RequestOutcome::Done));
    write(&mut cluster, 5);
    cluster.take_snapshot(NODE_1);
    cluster.settle();
    cluster.member_mut(NODE_3).snapshots_stalled = false;
    cluster.run(COMPARED);
    assert!(are_equal(&cluster) && states(&cluster, NODE_3).differing.is_empty());
    cluster.crash(NODE_3, 0);
    cluster.restart(NODE_3);
    cluster.run(SECOND);
    assert!(are_equal(&cluster));
}

#[test]
fn states_are_compared_once_the_last_node_has_been_upgraded() {
    let mut cluster = Cluster::with(3, |config| {
        config.founded = false;
        config.level = RELEASED;
    });
    cluster.now = Some(SECOND * 1_800_000_000);
    cluster.run(SECOND);
    write(&mut cluster, 20);
    for id in cluster.ids() {
        assert_eq!(states(&cluster, id).equal_at, LogIndex::NONE);
        cluster.crash(id, 0);
        cluster.member_mut(id).config.level = SUPPORTED_LEVEL;
        cluster.restart(id);
        cluster.run(SECOND * 2);
    }
    cluster.run(COMPARED);
    for id in cluster.ids() {
        assert!(states(&cluster, id).equal_at > LogIndex(20));
    }
}

#[test]
fn an_earlier_version_is_never_asked() {
    let mut cluster = Cluster::with(3, |config| {
        config.founded = false;
        config.level = if config.id == NODE_3 { RELEASED } else { SUPPORTED_LEVEL };
    });
    cluster.now = Some(SECOND * 1_800_000_000);
    cluster.run(SECOND);
    write(&mut cluster, 20);
    cluster.flip_state(NODE_3, 3);
    cluster.run(COMPARED * 2);
    let is_new = |event: &NodeEvent| {
        matches!(event, NodeEvent::Sent(it) if matches!(
            it.message,
            Message::StateDigestRequest(_) | Message::StateDigestResponse(_) | Message::SnapshotRequest(_)
        ))
    };
    assert!(!cluster.take_events().iter().any(is_new));
}
