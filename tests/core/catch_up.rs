//! Catch-up: nodes that restart, reconnect or join receive the entries that they lack, also over
//! slow links and under load. They recover from journals and snapshots of which storage has removed
//! a part.

use std::time::Duration;

use amaters_cluster_core::{Config, LogIndex, NodeId};
use ukehi_sim::cluster::{Cluster, InFlight, RequestOutcome};

mod forwarding;
mod journals;
mod links;
mod load;
mod mutations;

const SECOND: Duration = Duration::from_secs(1);
const MS: Duration = Duration::from_millis(1);
const NODE_1: NodeId = NodeId(1);
const NODE_2: NodeId = NodeId(2);
const NODE_3: NodeId = NodeId(3);

/// Writes `count` commands, each after the previous one was committed.
fn write(cluster: &mut Cluster, id: NodeId, count: usize) {
    for number in 0..count {
        let token = cluster.propose(id, format!("{number}"));
        cluster.settle();
        assert!(matches!(cluster.outcome(token), Some(RequestOutcome::Applied(_))), "{:?}", cluster.outcome(token));
    }
}

fn last_index(cluster: &Cluster, id: NodeId) -> LogIndex {
    cluster.node(id).map(|node| node.log().last().index).unwrap_or_default()
}
