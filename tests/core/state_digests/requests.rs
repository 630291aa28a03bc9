//! Requests to a node whose state is wrong, or may be wrong, are rejected at once, with the reason.

use super::*;

/// The outcomes of a write, a read and a session change at a node, without any time passing.
fn answers_of(cluster: &mut Cluster, id: NodeId) -> Vec<Option<RequestOutcome>> {
    let requests = [
        cluster.propose(id, "x"),
        cluster.read(id),
        cluster.change_session(id, SessionChange::Open { timeout_ms: 60_000 }),
    ];
    cluster.tick(id);
    requests.into_iter().map(|request| cluster.outcome(request)).collect()
}

#[test]
fn a_node_whose_state_is_replaced_refuses_requests_at_once() {
    let mut cluster = cluster(3);
    stall_replacement(&mut cluster, NODE_3);
    let refused = Some(RequestOutcome::Rejected(Rejection::SnapshotUnderWay));
    assert_eq!(answers_of(&mut cluster, NODE_3), [refused; 3]);
    assert!(!status(&cluster, NODE_3).takes_writes);
}

#[test]
fn requests_that_wait_are_refused_when_there_is_no_majority() {
    let mut cluster = cluster(3);
    cluster.crash(NODE_3, 0);
    corrupt_state(&mut cluster, NODE_2);
    cluster.run(SECOND);
    let mut waiting = Vec::new();
    for _ in 0..1000 {
        if states(&cluster, NODE_1).no_majority {
            break;
        }
        waiting = vec![cluster.propose(NODE_1, "x"), cluster.read(NODE_1)];
        cluster.run(Duration::from_millis(10));
    }
    let refused = Some(RequestOutcome::Rejected(Rejection::NoMajority));
    assert_eq!(waiting.into_iter().map(|it| cluster.outcome(it)).collect::<Vec<_>>(), [refused; 2]);
    for id in [NODE_1, NODE_2] {
        assert_eq!(answers_of(&mut cluster, id), [refused; 3]);
    }
}
