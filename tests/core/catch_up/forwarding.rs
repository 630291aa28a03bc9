//! Writes that followers forward to the leader, with lost messages and frequent restarts.

use amaters_cluster_core::message::Message;

use super::*;

#[test]
pub(super) fn a_lost_forward_request_delays_writes_but_fails_none() {
    let mut cluster = Cluster::with(3, |config| config.max_batch_bytes = 16 << 10);
    cluster.elect(NODE_1);
    let (mut tokens, mut lost) = (Vec::new(), 0);
    for step in 0..500 {
        for _ in 0..4 {
            tokens.push(cluster.propose(NODE_2, vec![b'x'; 1000]));
        }
        cluster.advance(10 * MS);
        cluster.tick_all();
        if step == 100 {
            let is_forward = |message: &InFlight| matches!(message.envelope.message, Message::ForwardRequest(_));
            while let Some(position) = cluster.pool().iter().position(is_forward) {
                cluster.drop_message(position);
                lost += 1;
            }
        }
        cluster.settle();
    }
    cluster.run(SECOND);
    assert!(lost > 0, "a request was on its way");
    let failed =
        tokens.iter().filter(|token| !matches!(cluster.outcome(**token), Some(RequestOutcome::Applied(_)))).count();
    assert_eq!(failed, 0, "of {} writes", tokens.len());
}

#[test]
pub(super) fn a_node_that_restarts_often_in_one_term_still_accepts_writes() {
    let mut cluster = Cluster::new(3);
    cluster.elect(NODE_1);
    for _ in 0..300 {
        cluster.propose(NODE_2, "before");
        cluster.run(20 * MS);
        cluster.crash(NODE_2, 0);
        cluster.restart(NODE_2);
        cluster.run(60 * MS);
    }
    assert_eq!(cluster.leader(), Some(NODE_1), "it is the same term");
    write(&mut cluster, NODE_2, 1);
}
