//! Measures how many writes per second three in-memory nodes commit with a given number of clients
//! (default 64). `cargo xtask js --speed` compares this with three nodes in Node.js.
//!
//! `cargo run --release --package amaters-cluster --example in_memory -- 64`

use std::error::Error;
use std::time::{Duration, Instant};

use amaters_cluster::{MemoryNetwork, NodeId, RaftConfig, RaftNode};

fn main() -> Result<(), Box<dyn Error>> {
    let clients: u32 = std::env::args().nth(1).map_or(Ok(64), |clients| clients.parse())?;
    let network = MemoryNetwork::default();
    let start = |id: u64| {
        let (config, network) = (RaftConfig::new(id, vec![1, 2, 3]), network.clone());
        let builder = RaftNode::builder(config).without_encryption();
        builder.network(move |inlet| Ok(network.join(NodeId(id), inlet))).start()
    };
    let nodes = [start(1)?, start(2)?, start(3)?];
    let leader = loop {
        if let Some(leader) = nodes.iter().find(|node| node.status().is_ok_and(|it| it.leader == it.id)) {
            break leader.handle();
        }
        std::thread::sleep(Duration::from_millis(10));
    };

    let runtime = tokio::runtime::Builder::new_current_thread().build()?;
    let (warm_up, run) = (Duration::from_secs(1), Duration::from_secs(2));
    let began = Instant::now();
    let client = || {
        let leader = leader.clone();
        async move {
            let mut writes = 0_u32;
            while began.elapsed() < warm_up + run {
                let [outcome] = leader.propose(vec![vec![7; 128].into()]).await.try_into().expect("one for one");
                outcome.expect("nothing fails here");
                writes += u32::from(began.elapsed() > warm_up);
            }
            writes
        }
    };
    let writes: u32 = runtime.block_on(async {
        let clients: Vec<_> = (0..clients).map(|_| tokio::spawn(client())).collect();
        let mut writes = 0;
        for client in clients {
            writes += client.await.expect("it ends");
        }
        writes
    });
    println!("{:.0}", f64::from(writes) / run.as_secs_f64());
    Ok(())
}
