//! Nodes in this process.

use std::sync::Arc;

use amaters_cluster::encryption::{KeyFile, create_key_file};
use amaters_cluster::kv::{Slice, Write};
use amaters_cluster::{RaftConfig, RaftNode};
use ukehi_harness::process::{free_ports, wait_until};
use ukehi_harness::timeouts::{Timeouts, patient_config};
use ukehi_keyvalue::{Backend, NodeBackend};

use super::contract;
use super::guest::Guest;

fn backend(node: &RaftNode) -> Arc<dyn Backend> {
    Arc::new(NodeBackend::new(node.handle()))
}

#[test]
fn a_node_keeps_the_contract_and_the_data() {
    let folder = tempfile::tempdir().unwrap();
    let open = || RaftNode::builder(patient_config(1, vec![1])).data_dir(folder.path().join("data")).start().unwrap();
    let node = open();
    contract::check(&backend(&node));

    // Cursors are valid in other instances, and keys that are no text are left out.
    let entry = (Slice::new(b"listings:1023\xff"), Slice::new(b"x"));
    node.propose_and_wait(Write::MSet(vec![entry]).encode()).unwrap();
    let second_pages = ["list", "draft list"].map(|list| {
        let first = Guest::new(&backend(&node), "listings:").ok(list);
        let cursor = first.split(' ').next().unwrap();
        Guest::new(&backend(&node), "listings:").ok(&format!("{list} {cursor}"))
    });
    for page in second_pages {
        assert!(page.split(' ').skip(1).eq((1024..2047).map(|key| key.to_string())), "{page}");
    }

    let mut guest = Guest::new(&backend(&node), "shop:");
    guest.ok("increment visits 41");
    node.shutdown().unwrap();
    guest.fails("increment visits 1", "shutting down");
    let node = open();
    assert_eq!(node.propose_and_wait("INCR shop:visits").unwrap().result, "42");
}

#[test]
fn three_nodes_are_one_map_and_only_local_reads_work_without_a_majority() {
    let folder = tempfile::tempdir().unwrap();
    let keys = folder.path().join("log.keys");
    create_key_file(&keys).unwrap();
    let addresses: Vec<_> = (1_u64..).zip(free_ports::<3>().map(|address| address.to_string())).collect();
    let [first, second, third] = [1_u64, 2, 3].map(|id| {
        let config = Timeouts::Long.apply(RaftConfig::with_addresses(id, addresses.clone()));
        // The end of this test waits for requests to fail.
        let node = RaftNode::builder(RaftConfig { request_timeout: config.election_timeout_max, ..config });
        node.data_dir(folder.path().join(id.to_string())).keys(KeyFile::new(&keys)).start().unwrap()
    });
    let mut guest = Guest::new(&backend(&first), "races:");
    wait_until("the cluster has a leader", || guest.call("default", &["get", "sum"]).ok());

    // Swaps stay atomic although their reads are local.
    let local: Arc<dyn Backend> = Arc::new(NodeBackend::new(first.handle()).local_reads());
    contract::check_atomicity(&[backend(&first), backend(&second), backend(&third), Arc::clone(&local)]);
    assert_eq!(guest.ok("get sum"), "40");

    second.shutdown().unwrap();
    third.shutdown().unwrap();
    assert!(guest.call("default", &["get", "sum"]).is_err());
    assert!(guest.call("default", &["set", "sum", "0"]).is_err());
    assert_eq!(Guest::new(&local, "races:").ok("get sum"), "40");
}
