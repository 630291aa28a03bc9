//! Clients that write faster than snapshots can be written.

use std::collections::VecDeque;

use amaters_cluster_core::Token;

use super::*;

/// Requests without an outcome yet, and the longest time that any request took, in steps of 10 ms.
#[derive(Default)]
struct PendingRequests {
    requests: VecDeque<(usize, Token)>,
    longest: usize,
}

impl PendingRequests {
    /// Removes the requests whose outcome is known, and returns their number.
    fn finish(&mut self, cluster: &Cluster, step: usize) -> usize {
        let before = self.requests.len();
        while let Some((since, token)) = self.requests.front().copied()
            && let Some(outcome) = cluster.outcome(token)
        {
            assert!(!matches!(outcome, RequestOutcome::Rejected(_)), "{outcome:?} after {} steps", step - since);
            self.longest = self.longest.max(step - since);
            self.requests.pop_front();
        }
        before - self.requests.len()
    }
}

/// Simulates clients that keep `UNDER_WAY` writes in flight at a node, and also read. The leader's
/// storage and state machine give one answer every 10 ms. Returns the number of completed writes.
fn write_at(id: NodeId, steps: usize) -> usize {
    const UNDER_WAY: usize = 20;
    let mut cluster = Cluster::with(3, |config| {
        config.max_command_bytes = 4096;
        config.max_pending_bytes = 256 << 10;
        config.max_log_bytes = 512 << 10;
        config.max_batch_bytes = 16 << 10;
        config.snapshots.chunk_bytes = 1024;
    });
    cluster.elect(NODE_1);
    let (mut writes, mut reads, mut done) = (PendingRequests::default(), PendingRequests::default(), 0);
    for step in 0..steps {
        while writes.requests.len() < UNDER_WAY {
            writes.requests.push_back((step, cluster.propose(id, vec![b'x'; 1000])));
        }
        reads.requests.push_back((step, cluster.read(id)));
        cluster.advance(10 * MS);
        for _ in 0..4 {
            cluster.tick_all();
            for other in cluster.ids() {
                cluster.complete_all(other);
                while other != NODE_1 && cluster.answer(other) {}
            }
            for _ in 0..cluster.pool().len() {
                cluster.deliver(0);
            }
        }
        cluster.answer(NODE_1);
        done += writes.finish(&cluster, step);
        reads.finish(&cluster, step);
        cluster.take_events();
    }
    println!("{done} writes at node {id}: {} ms at most, reads {} ms", writes.longest * 10, reads.longest * 10);
    assert_eq!(cluster.leader(), Some(NODE_1));
    assert!(writes.longest < 100, "a write took {} ms", writes.longest * 10);
    assert!(reads.longest < 5, "a read took {} ms", reads.longest * 10);
    done
}

#[test]
pub(super) fn writes_slow_down_but_are_not_rejected_while_a_snapshot_lags_behind() {
    for id in [NODE_1, NODE_2] {
        let done = write_at(id, 1000);
        assert!(done > 500, "{done} writes at node {id}");
    }
}
