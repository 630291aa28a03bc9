//! Watches leader changes: the leader of three nodes stops, and another one takes over.
//!
//! `cargo run --example who_leads`

use amaters_cluster::{FailoverEvent, MemoryNetwork, NodeEvent, NodeId, RaftConfig, RaftNode, RaftResult};

fn main() -> RaftResult<()> {
    let network = MemoryNetwork::default(); // with addresses in the configuration, nodes use TCP
    let start = |id: u64| {
        let network = network.clone();
        let builder = RaftNode::builder(RaftConfig::new(id, vec![1, 2, 3]));
        builder.network(move |inlet| Ok(network.join(id.into(), inlet))).start()
    };
    let mut nodes = vec![start(1)?, start(2)?, start(3)?];
    nodes[0].propose("SET motto durable")?; // succeeds once there is a leader

    let first = nodes.iter().position(|node| node.status().is_ok_and(|it| it.leader == it.id));
    let first = nodes.remove(first.expect("a write was committed"));
    let mut events = nodes[0].events();
    println!("{} leads, and ends", first.status()?.id);
    first.shutdown()?;

    let second = wait_for_leader(&mut events);
    println!("{second} leads");
    assert_eq!(nodes[1].query("GET motto")?, "durable");
    Ok(())
}

fn wait_for_leader(events: &mut tokio::sync::broadcast::Receiver<NodeEvent>) -> NodeId {
    loop {
        match events.blocking_recv().expect("the node is there") {
            NodeEvent::Failover(FailoverEvent::LeaderKnown { leader, .. }) => return leader,
            other => println!("{other:?}"),
        }
    }
}
