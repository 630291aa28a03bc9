//! Bootstrap of a cluster by its initial members, and its protection against lost disks, old copies
//! and mixed-up directories. The tests of the known bugs h60, h71 and h76 (`hazards.rs`) are here.

use std::time::Duration;

use amaters_cluster_core::message::Message;
use amaters_cluster_core::{ClusterId, Config, NodeId};
use ukehi_sim::cluster::{Cluster, NodeEvent, RequestOutcome};

mod from_log;
mod identity;
mod lost_disks;
mod old_copies;
mod second_cluster;

const NODE_1: NodeId = NodeId(1);
const NODE_2: NodeId = NodeId(2);
const NODE_3: NodeId = NodeId(3);
const SECOND: Duration = Duration::from_secs(1);

/// Initial members with empty disks, which are all down.
fn not_started(nodes: u64) -> Cluster {
    let mut cluster = Cluster::with(nodes, |config| config.founded = false);
    for id in cluster.ids() {
        cluster.crash(id, 0);
    }
    cluster
}

/// A cluster that its nodes have just bootstrapped.
fn bootstrapped(nodes: u64) -> Cluster {
    bootstrapped_with(nodes, |_| {})
}

fn bootstrapped_with(nodes: u64, configure: impl Fn(&mut Config)) -> Cluster {
    let mut cluster = Cluster::with(nodes, |config| {
        config.founded = false;
        configure(config);
    });
    cluster.run(SECOND);
    cluster
}

/// The id of the cluster that a node belongs to.
fn cluster_id(cluster: &Cluster, id: NodeId) -> ClusterId {
    cluster.node(id).expect("it is up").configuration().latest().cluster
}

/// Whether a command that a node proposes is committed and applied within a second.
fn accepts_writes(cluster: &mut Cluster, id: NodeId) -> bool {
    let write = cluster.propose(id, "x");
    cluster.run(SECOND);
    matches!(cluster.outcome(write), Some(RequestOutcome::Applied(_)))
}

/// The log messages of all nodes since events were last taken, each after the id of its node.
fn log_messages(cluster: &mut Cluster) -> Vec<String> {
    let message = |event| if let NodeEvent::Logged(id, _, text) = event { Some(format!("{id}: {text}")) } else { None };
    cluster.take_events().into_iter().filter_map(message).collect()
}

#[test]
fn initial_members_may_start_in_any_order_and_at_any_time() {
    for order in [[1, 2, 3], [3, 1, 2], [2, 3, 1]] {
        let mut cluster = not_started(3);
        for id in order.map(NodeId) {
            assert_eq!(cluster.leader(), None, "the bootstrap needs all initial members");
            cluster.restart(id);
            cluster.run(20 * SECOND);
        }
        assert_eq!(cluster.leader(), Some(NODE_1));
        let expected = cluster_id(&cluster, NODE_1);
        assert!(!expected.is_none());
        for id in cluster.ids() {
            assert_eq!(cluster_id(&cluster, id), expected, "node {id}");
        }
        assert!(accepts_writes(&mut cluster, NODE_3));
    }
}

/// Node 2 knows the leader from heartbeats, but lacks the first entry. It must not conclude from
/// the reply to its read that there was a cluster before, and that it has lost its log.
#[test]
fn a_reply_from_the_first_leader_is_no_sign_of_an_existing_cluster() {
    let mut cluster = not_started(3);
    cluster.ids().into_iter().for_each(|id| cluster.restart(id));
    let mut read = None;
    for _ in 0..100 {
        cluster.advance(Duration::from_millis(10));
        cluster.tick_all();
        cluster.ids().into_iter().for_each(|id| _ = cluster.complete_all(id));
        for _ in 0..cluster.pool().len() {
            let next = &cluster.pool()[0].envelope;
            if next.to == NODE_2 && matches!(next.message, Message::AppendEntriesRequest(_)) {
                cluster.drop_message(0);
            } else {
                cluster.deliver(0);
            }
        }
        if cluster.node(NODE_2).expect("it is up").leader() == NODE_1 {
            read.get_or_insert_with(|| cluster.read(NODE_2));
        }
    }
    assert!(read.is_some(), "node 2 knows the leader");
    let messages = log_messages(&mut cluster);
    assert!(!messages.iter().any(|message| message.contains("has lost its log")), "{messages:#?}");
}

#[test]
fn a_waiting_initial_member_names_the_missing_ones() {
    let mut cluster = not_started(3);
    cluster.restart(NODE_1);
    cluster.restart(NODE_2);
    cluster.run(2 * SECOND);
    let awaited = |id| cluster.node(id).expect("it is up").awaited();
    assert_eq!((awaited(NODE_1), awaited(NODE_2)), (vec![NODE_3], vec![NODE_3]));
    let messages = log_messages(&mut cluster);
    let expected = "1: waits for node 3, to bootstrap the cluster";
    assert!(messages.iter().any(|message| message == expected), "{messages:#?}");
}

/// Node 1 has bootstrapped a cluster of its own, and sends no messages to other nodes. So they have
/// to ask it.
#[test]
fn initial_members_report_that_the_missing_one_is_in_another_cluster() {
    let mut cluster = not_started(3);
    cluster.member_mut(NODE_1).config.voters = vec![NODE_1];
    cluster.restart(NODE_1);
    cluster.run(2 * SECOND);
    assert_eq!(cluster.leader(), Some(NODE_1));
    let other = cluster_id(&cluster, NODE_1);
    cluster.restart(NODE_2);
    cluster.restart(NODE_3);
    cluster.run(5 * SECOND);
    let messages = log_messages(&mut cluster);
    for id in [2, 3] {
        let expected = format!("{id}: node 1 already belongs to cluster {other}");
        assert!(messages.iter().any(|message| message.starts_with(&expected)), "{messages:#?}");
    }
}

/// The operator omits a node from the initial members of node 2, and corrects this later.
#[test]
fn h76_different_lists_of_initial_members_are_reported_and_can_be_corrected() {
    let mut cluster = not_started(3);
    cluster.member_mut(NODE_2).config.voters = [1, 2].map(NodeId).to_vec();
    for id in cluster.ids() {
        cluster.restart(id);
    }
    cluster.run(5 * SECOND);
    assert_eq!(cluster.leader(), None);
    let messages = log_messages(&mut cluster);
    let expected = "2: node 1 was started to bootstrap a cluster of nodes 1, 2, 3, and this one of nodes 1, 2: start all \
                    with the same initial members";
    assert!(messages.iter().any(|message| message == expected), "{messages:#?}");

    cluster.crash(NODE_2, 0);
    cluster.member_mut(NODE_2).config.voters = [1, 2, 3].map(NodeId).to_vec();
    cluster.restart(NODE_2);
    cluster.run(5 * SECOND);
    assert_eq!(cluster.leader(), Some(NODE_1));
}

/// The first entry is lost in the crash. But the host has already stored the cluster's id outside
/// the journal, and passes it to the node at the next start.
#[test]
fn a_bootstrap_is_repeated_after_a_crash() {
    for nodes in [1, 3] {
        let mut cluster = not_started(nodes);
        for id in cluster.ids() {
            cluster.restart(id);
        }
        // The loop ends before the disk of node 1 can complete the write of the first entry.
        while cluster.member(NODE_1).told.0.is_none() {
            for id in cluster.ids() {
                cluster.complete_all(id);
            }
            while !cluster.pool().is_empty() {
                cluster.deliver(0);
            }
            cluster.advance(Duration::from_millis(1));
            cluster.tick_all();
        }
        let noted = cluster.member(NODE_1).noted;
        cluster.crash(NODE_1, 0);
        cluster.member_mut(NODE_1).config.cluster_id = noted;
        cluster.restart(NODE_1);
        cluster.run(20 * SECOND);
        assert!(cluster.leader().is_some(), "{nodes} nodes: {:#?}", log_messages(&mut cluster));
    }
}
