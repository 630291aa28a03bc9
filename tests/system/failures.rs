//! How embedding programs and operators learn of failures and leader changes.

use amaters_cluster::{FailoverEvent, FailureEvent, MemoryNetwork, NodeEvent, NodeState, RaftNode};
use ukehi_harness::process::{Processes, wait_until};
use ukehi_harness::timeouts::patient_config;

#[test]
fn embedding_programs_are_redirected_to_the_new_leader() {
    let network = MemoryNetwork::default();
    let start = |id: u64| {
        let (builder, network) = (RaftNode::builder(patient_config(id, vec![1, 2, 3])), network.clone());
        builder.network(move |inlet| Ok(network.join(id.into(), inlet))).start()
    };
    let mut nodes: Vec<RaftNode> = (1..=3).map(start).collect::<Result<_, _>>().expect("nodes start");
    let leads = |node: &RaftNode| node.status().is_ok_and(|status| status.state == NodeState::Leader);
    let first = wait_until("one of them leads, and the others know", || {
        let leader = nodes.iter().position(leads)?;
        let id = nodes[leader].status().ok()?.id;
        nodes.iter().all(|node| node.status().is_ok_and(|status| status.leader == id)).then_some(leader)
    });
    let ended = nodes.remove(first);
    let old = ended.status().expect("it is there").id;
    let mut events = nodes[0].events();
    ended.shutdown().expect("a leader may end");

    let mut told = Vec::new();
    wait_until("it counts as failed", || {
        told.extend(std::iter::from_fn(|| events.try_recv().ok()));
        told.contains(&NodeEvent::Failure(FailureEvent::Failed { peer: old })).then_some(())
    });
    let failover: Vec<_> = told
        .iter()
        .filter_map(|event| if let NodeEvent::Failover(event) = event { Some(*event) } else { None })
        .collect();
    // On a busy machine, further changes may follow.
    let [
        FailoverEvent::LeaderLost { leader, term },
        FailoverEvent::RetryAfter { .. },
        FailoverEvent::LeaderKnown { leader: new, term: later },
        FailoverEvent::Redirect { from, to },
        ..,
    ] = failover[..]
    else {
        panic!("{told:?}")
    };
    assert_eq!((leader, from, to), (old, old, new), "{told:?}");
    assert!(later > term, "{told:?}");
}

#[test]
fn a_killed_follower_is_reported_once_as_failed_and_once_as_recovered() {
    let mut cluster = Processes::start(3);
    let leader = cluster.leader();
    let follower = leader % 3 + 1;
    let count = |cluster: &Processes, observer: u64, metric: &str| {
        cluster
            .node(observer)
            .metric(&format!("amaters_cluster_peer_{metric}{{peer=\"{follower}\"}}"))
            .unwrap_or_default()
    };
    let observers: Vec<u64> = (1..=3).filter(|id| *id != follower).collect();
    let all = |cluster: &Processes, holds: &dyn Fn(u64) -> bool| {
        let status_of_all = observers.iter().all(|observer| cluster.node(*observer).status().is_some());
        (status_of_all && observers.iter().all(|observer| holds(*observer))).then_some(())
    };
    // Nodes that started before the others may have considered them failed.
    wait_until("all are there", || all(&cluster, &|observer| count(&cluster, observer, "failed") == 0.0));
    let before: Vec<_> = observers.iter().map(|observer| count(&cluster, *observer, "failures_total")).collect();

    cluster.kill(follower);
    wait_until("the follower counts as failed", || {
        all(&cluster, &|observer| count(&cluster, observer, "failed") == 1.0)
    });
    // After an election, the new leader's suspicion begins at 0.
    wait_until("it has been silent for long, and is suspected", || {
        let of_leader = |metric: &str| count(&cluster, cluster.leader(), metric);
        (of_leader("silence_seconds") > 4.0 && of_leader("suspicion") > 8.0).then_some(())
    });
    let reported = |cluster: &Processes, metric| {
        observers.iter().map(|observer| count(cluster, *observer, metric)).collect::<Vec<_>>()
    };
    let once: Vec<_> = before.iter().map(|count| count + 1.0).collect();
    assert_eq!(reported(&cluster, "failures_total"), once);
    assert_eq!(reported(&cluster, "recoveries_total"), before);

    cluster.restart(follower);
    wait_until("it is back", || all(&cluster, &|observer| count(&cluster, observer, "failed") == 0.0));
    assert_eq!((reported(&cluster, "failures_total"), reported(&cluster, "recoveries_total")), (once.clone(), once));
    assert!(cluster.log(leader).contains(&format!("node {follower} has failed")));
}
