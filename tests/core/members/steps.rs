//! Steps a cluster by hand and holds back some of its messages.

use std::rc::Rc;

use amaters_cluster_core::NodeId;
use amaters_cluster_core::message::{Envelope, Message};
use ukehi_sim::cluster::Cluster;

/// Steps the cluster until `holds` returns true. Delivers only messages that `passes` accepts; the
/// others stay in flight.
pub(crate) fn until(cluster: &mut Cluster, passes: impl Fn(&Message) -> bool, holds: impl Fn(&Cluster) -> bool) {
    for _ in 0..1000 {
        cluster.tick_all();
        if holds(cluster) {
            return;
        }
        for id in cluster.ids() {
            cluster.complete_all(id);
        }
        if let Some(position) = cluster.pool().iter().position(|message| passes(&message.envelope.message)) {
            cluster.deliver(position);
        }
    }
    panic!("it never held");
}

/// Delivers messages until `node` acknowledges entries. Returns the acknowledgement without
/// delivering it.
pub(crate) fn hold_answer(cluster: &mut Cluster, node: NodeId) -> Rc<Envelope> {
    let is_answer =
        |envelope: &Envelope| envelope.from == node && matches!(envelope.message, Message::AppendEntriesResponse(_));
    for _ in 0..1000 {
        cluster.tick_all();
        for id in cluster.ids() {
            cluster.complete_all(id);
        }
        if let Some(position) = cluster.pool().iter().position(|message| is_answer(&message.envelope)) {
            return cluster.drop_message(position);
        }
        if !cluster.pool().is_empty() {
            cluster.deliver(0);
        }
    }
    panic!("node {node} acknowledged nothing");
}
