//! The program with which the native host takes part in the conformance suite: see
//! `docs/write-a-host.md`.
//!
//! `cargo xtask conformance target/debug/examples/conformance`

use std::env;
use std::error::Error;
use std::io::stdin;
use std::process::exit;
use std::sync::Arc;
use std::thread;

use amaters_cluster::{RaftConfig, RaftError, RaftNode, Timestamp, TypedNode, TypedStateMachine};
use serde::{Deserialize, Serialize};

/// The first word of each command.
#[derive(Default, Serialize, Deserialize)]
struct Words(Vec<String>);

impl TypedStateMachine for Words {
    type Command = String;
    type Result = usize;
    type Query = ();
    type Answer = String;

    fn apply(&mut self, command: String, _now: Timestamp) -> usize {
        let word = command.split(' ').next().unwrap_or_default();
        assert_ne!(word, "!", "the suite wants the state machine to fail");
        self.0.push(word.to_owned());
        self.0.len()
    }

    fn query(&self, (): ()) -> String {
        self.0.join(" ")
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let id: u64 = env::var("NODE_ID")?.parse()?;
    let peers = env::var("NODE_PEERS")?;
    let peers = peers.split(' ').filter_map(|peer| peer.split_once('='));
    let peers = peers.map(|(id, address)| Ok((id.parse::<u64>()?, address.to_owned()))).collect::<Result<Vec<_>, _>>();
    let mut config = RaftConfig::with_addresses(id, peers.map_err(|error: std::num::ParseIntError| error)?);
    config.snapshots.policy.entries = Some(env::var("NODE_SNAPSHOT_EVERY")?.parse()?).filter(|entries| *entries > 0);
    let builder = RaftNode::builder(config).data_dir(env::var("NODE_DIRECTORY")?);
    let builder = builder.without_encryption().without_tls().segment_size(4 << 20); // the suite's disks are small
    let node = Arc::new(builder.start_typed::<Words>()?);

    let ended = node.node().ended();
    thread::spawn(move || {
        while !*ended.borrow() {
            thread::sleep(std::time::Duration::from_millis(10));
        }
        exit(1)
    });
    for line in stdin().lines() {
        let (line, node) = (line?, Arc::clone(&node));
        thread::spawn(move || {
            let (number, request) = line.split_once(' ').unwrap_or_default();
            match answer(&node, request) {
                Ok(result) => println!("{number} ok {result}"),
                Err(RaftError::DiskFull) => println!("{number} error disk-full"),
                Err(error) => println!("{number} error {error}"),
            }
        });
    }
    Ok(())
}

fn answer(node: &TypedNode<Words>, request: &str) -> Result<String, RaftError> {
    match request.split_once(' ') {
        Some(("propose", command)) => Ok(node.propose(&command.to_owned())?.to_string()),
        _ if request == "read" => node.query(&()),
        _ => node.node().status().map(|it| format!("{} {}", it.term, it.leader)),
    }
}
