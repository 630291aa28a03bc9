//! Encrypted clusters: tampering with disks and messages, key rotation, and nodes that lack a key.
//! The known bugs that concern encryption (`hazards.rs`) have their tests here, each with a
//! mutation test.

use std::time::Duration;

use amaters_cluster_core::{
    EncryptedPayload, EncryptionStatus, EntryId, KeyVersion, LogEntry, LogIndex, LogLevel, NodeId, Operation, Term,
    wire,
};
use ukehi_sim::cluster::{Cluster, NodeEvent};

mod divergence;
mod mutations;
mod on_disk;
mod on_its_way;
mod rotation;
mod secrets;
mod snapshots;
mod without_a_key;

const SECOND: Duration = Duration::from_secs(1);
const NODE_1: NodeId = NodeId(1);
const NODE_2: NodeId = NodeId(2);
const NODE_3: NodeId = NodeId(3);
const NODE_4: NodeId = NodeId(4);
const VERSION_1: KeyVersion = KeyVersion(1);
const VERSION_2: KeyVersion = KeyVersion(2);
const VERSION_3: KeyVersion = KeyVersion(3);

/// An encrypted cluster led by node 1.
fn sealed(nodes: u64) -> Cluster {
    let mut cluster = Cluster::sealed(nodes, |_| {});
    cluster.elect(NODE_1);
    cluster
}

fn write(cluster: &mut Cluster, commands: &[&str]) {
    for command in commands {
        cluster.propose(NODE_1, (*command).to_owned());
        cluster.settle();
    }
    cluster.run(Duration::from_millis(100));
}

/// The commands that a node's state machine has applied.
fn commands(cluster: &Cluster, id: NodeId) -> Vec<String> {
    cluster
        .member(id)
        .machine
        .iter()
        .map(|committed| String::from_utf8_lossy(&committed.command).into_owned())
        .collect()
}

fn entries(cluster: &Cluster, id: NodeId) -> Vec<LogEntry> {
    cluster.node(id).map(|node| node.log().iter_from(LogIndex(1)).cloned().collect()).unwrap_or_default()
}

fn status(cluster: &Cluster, id: NodeId) -> EncryptionStatus {
    let node = cluster.node(id).unwrap_or_else(|| panic!("node {id} is down"));
    node.status(cluster.member(id).clock).encryption.expect("its log is sealed")
}

/// The version of the key with which an entry's payload is encrypted.
fn version_of(entry: &LogEntry) -> Option<KeyVersion> {
    let payload = entry.payload()?.clone();
    Some(EncryptedPayload::parse(payload).expect("it is sealed").header().version)
}

/// Stores a key version on all machines, and loads it on their nodes.
fn give_to_all(cluster: &mut Cluster, version: KeyVersion) {
    for id in cluster.ids() {
        cluster.give_key(id, version);
        cluster.load_keys(id);
    }
}

/// The warnings and errors that a node has logged since events were last taken, and the reason if
/// it stopped.
fn alarms(cluster: &mut Cluster, id: NodeId) -> Vec<String> {
    let said = |event| match event {
        NodeEvent::Logged(by, LogLevel::Warn | LogLevel::Error, line) if by == id => Some(line),
        NodeEvent::Diverged(by, reason) if by == id => Some(reason),
        _ => None,
    };
    cluster.take_events().into_iter().filter_map(said).collect()
}
