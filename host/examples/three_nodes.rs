//! A cluster in one program: three nodes with files, TCP and encryption. Enter commands such as
//! `SET motto durable` and `GET motto`, kill the program at any time, and start it again.
//!
//! `cargo run --example three_nodes`

use std::error::Error;
use std::io::stdin;
use std::path::PathBuf;
use std::{env, fs};

use amaters_cluster::encryption::{KeyFile, create_key_file};
use amaters_cluster::{RaftConfig, RaftNode};

fn main() -> Result<(), Box<dyn Error>> {
    let mut args = env::args().skip(1);
    let dir = PathBuf::from(args.next().unwrap_or_else(|| "three-nodes".to_owned()));
    let port: u16 = args.next().map_or(Ok(7101), |port| port.parse())?;
    fs::create_dir_all(&dir)?;

    // All nodes share the same keys. Without them, the data on the disks can't be read.
    let keys = dir.join("log.keys");
    if !keys.exists() {
        create_key_file(&keys)?;
    }
    let addresses = [(1, port), (2, port + 1), (3, port + 2)].map(|(id, port)| (id, format!("127.0.0.1:{port}")));
    let start = |id: u64| {
        RaftNode::builder(RaftConfig::with_addresses(id, addresses.clone()))
            .data_dir(dir.join(id.to_string()))
            .keys(KeyFile::new(&keys))
            .start()
    };
    let nodes = [start(1)?, start(2)?, start(3)?];
    println!("three nodes are up");

    // Any node accepts any command.
    for (line, node) in stdin().lines().zip(nodes.iter().cycle()) {
        let line = line?;
        let is_query = ["GET", "EXISTS", "STRLEN", "DBSIZE"].iter().any(|name| line.starts_with(name));
        let answer = if is_query { node.query(line)? } else { node.propose_and_wait(line.as_str())?.result };
        println!("{}", String::from_utf8_lossy(&answer));
    }
    Ok(())
}
