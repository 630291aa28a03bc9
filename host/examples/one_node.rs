//! A durable node. Run it again, and it continues with its previous state.
//!
//! `cargo run --example one_node`

use std::env::args;

use amaters_cluster::{RaftNode, RaftResult};

fn main() -> RaftResult<()> {
    let node = RaftNode::open(args().nth(1).unwrap_or_else(|| "one-node".to_owned()))?;
    node.propose("INCR starts")?; // returns once it is on disk and applied
    let starts = node.query("GET starts")?;
    println!("started {} times", String::from_utf8_lossy(&starts));
    node.shutdown()
}
