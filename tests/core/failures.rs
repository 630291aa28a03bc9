//! Failure detection: each node reports each failure, recovery and change of leader once.

use std::time::Duration;

use amaters_cluster_core::failover::{FailoverConfig, FailoverCoordinator, FailoverEvent};
use amaters_cluster_core::mutations::Mutation;
use amaters_cluster_core::{FailureEvent, NodeId, Term};
use ukehi_sim::cluster::{Cluster, NodeEvent};
use ukehi_sim::mutations::assert_detected;

const SECOND: Duration = Duration::from_secs(1);
const NODE_1: NodeId = NodeId(1);
const NODE_2: NodeId = NodeId(2);
const NODE_3: NodeId = NodeId(3);

#[test]
fn h25_one_failure_report_is_enough_for_a_failover() {
    let mut cluster = led_by_1(3);
    let mut coordinator = FailoverCoordinator::new(FailoverConfig::default()).expect("defaults are valid");
    coordinator.leader_changed(Term(1), NODE_1);
    cluster.crash(NODE_1, 0);
    cluster.run(60 * SECOND);
    let told = judged(&mut cluster, NODE_2);
    assert_eq!(told, [FailureEvent::Failed { peer: NODE_1 }], "in a minute of silence it is reported once");
    let events: Vec<_> = told.into_iter().flat_map(|event| coordinator.peer_changed(event)).collect();
    assert_eq!(
        events.first(),
        Some(&FailoverEvent::LeaderLost { leader: NODE_1, term: Term(1) }),
        "the coordinator waits for no other report"
    );
    assert_eq!(coordinator.leader(), NodeId::NONE);
}

#[test]
fn h25_a_coordinator_that_waits_for_more_reports_is_found() {
    let test = h25_one_failure_report_is_enough_for_a_failover;
    assert_detected(Mutation::WaitForMoreReports, "the coordinator waits for no other report", test);
}

#[test]
fn each_node_reports_a_failure_and_a_recovery_once() {
    let mut cluster = led_by_1(3);
    for _ in 0..3 {
        cluster.crash(NODE_3, 0);
        cluster.run(10 * SECOND);
        cluster.restart(NODE_3);
        cluster.run(10 * SECOND);
        let events = cluster.take_events();
        for observer in [NODE_1, NODE_2] {
            let told = of(&events, observer);
            assert_eq!(
                told,
                [FailureEvent::Failed { peer: NODE_3 }, FailureEvent::Recovered { peer: NODE_3 }],
                "by node {observer}"
            );
        }
        assert_eq!(of(&events, NODE_3), [], "the others were there when it came back");
    }
}

/// Followers don't exchange messages. A follower learns of another follower's failure from the
/// leader, and a new leader must not make it report the failure again.
#[test]
fn a_failure_is_not_reported_again_after_a_change_of_leader() {
    let mut cluster = led_by_1(5);
    cluster.crash(NODE_3, 0);
    cluster.run(5 * SECOND);
    assert_eq!(judged(&mut cluster, NODE_2), [FailureEvent::Failed { peer: NODE_3 }]);
    cluster.crash(NODE_1, 0);
    cluster.run(5 * SECOND);
    let events = cluster.take_events();
    for observer in [NODE_2, NodeId(4), NodeId(5)] {
        assert_eq!(
            of(&events, observer),
            [FailureEvent::Failed { peer: NODE_1 }],
            "by node {observer}: node 3 was reported before"
        );
    }
    cluster.restart(NODE_3);
    cluster.restart(NODE_1);
    cluster.run(5 * SECOND);
    let events = cluster.take_events();
    for observer in [NODE_2, NodeId(4), NodeId(5)] {
        let mut told = of(&events, observer);
        told.sort_by_key(|event| format!("{event:?}"));
        assert_eq!(
            told,
            [FailureEvent::Recovered { peer: NODE_1 }, FailureEvent::Recovered { peer: NODE_3 }],
            "by node {observer}"
        );
    }
}

/// A leader that has just restarted doesn't know yet which peers it can reach. That must not make
/// failed peers count as recovered.
#[test]
fn a_restarted_leader_does_not_report_failed_peers_as_recovered() {
    let mut cluster = led_by_1(5);
    cluster.crash(NODE_3, 0);
    cluster.run(5 * SECOND);
    cluster.crash(NODE_1, 0);
    cluster.crash(NODE_2, 0);
    cluster.restart(NODE_2);
    cluster.take_events();
    cluster.elect(NODE_2);
    cluster.run(5 * SECOND);
    let events = cluster.take_events();
    for observer in [NodeId(4), NodeId(5)] {
        assert_eq!(
            of(&events, observer),
            [FailureEvent::Failed { peer: NODE_1 }],
            "by node {observer}: node 3 was reported before"
        );
    }
    let failed = |peer| FailureEvent::Failed { peer };
    assert_eq!(of(&events, NODE_2), [failed(NODE_1), failed(NODE_3)], "it finds out");
}

#[test]
fn a_leader_without_a_majority_reports_the_failed_peers() {
    let mut cluster = led_by_1(3);
    cluster.crash(NODE_2, 0);
    cluster.crash(NODE_3, 0);
    cluster.run(5 * SECOND);
    assert_eq!(
        judged(&mut cluster, NODE_1),
        [FailureEvent::Failed { peer: NODE_2 }, FailureEvent::Failed { peer: NODE_3 }]
    );
    let status = cluster.node(NODE_1).map(|node| node.status(cluster.member(NODE_1).clock)).expect("it is up");
    assert!(
        status.leader.is_none() && status.peers.iter().all(|peer| peer.failed && peer.suspicion == 32_750),
        "{status:?}"
    );
}

#[test]
fn each_node_reports_a_change_of_leader_once() {
    let mut cluster = led_by_1(3);
    cluster.crash(NODE_1, 0);
    cluster.run(5 * SECOND);
    let leader = cluster.leader().expect("two of three elect one");
    let events = cluster.take_events();
    for observer in [NODE_2, NODE_3] {
        let told: Vec<_> = events
            .iter()
            .filter_map(
                |event| if let NodeEvent::LeaderChanged(id, _, leader) = event { Some((*id, *leader)) } else { None },
            )
            .collect();
        let told: Vec<_> = told.into_iter().filter(|(id, _)| *id == observer).map(|(_, leader)| leader).collect();
        assert_eq!(told, [NodeId::NONE, leader], "by node {observer}");
    }
}

/// A cluster that node 1 has led for 5 s.
fn led_by_1(nodes: u64) -> Cluster {
    let mut cluster = Cluster::new(nodes);
    cluster.elect(NODE_1);
    cluster.run(5 * SECOND);
    let events = cluster.take_events();
    assert!(cluster.ids().into_iter().all(|id| of(&events, id).is_empty()), "nobody failed");
    cluster
}

fn judged(cluster: &mut Cluster, observer: NodeId) -> Vec<FailureEvent> {
    of(&cluster.take_events(), observer)
}

/// The changes in the health of peers that one node has reported.
fn of(events: &[NodeEvent], observer: NodeId) -> Vec<FailureEvent> {
    events
        .iter()
        .filter_map(|event| {
            if let NodeEvent::PeerHealthChanged(id, event) = event { (*id == observer).then_some(*event) } else { None }
        })
        .collect()
}
