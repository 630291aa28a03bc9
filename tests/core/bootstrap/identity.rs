//! Mixed-up nodes, directories and clusters: a node detects messages and journals that are not
//! meant for it.

use amaters_cluster_core::message::{Envelope, FoundingRequest};
use amaters_cluster_core::{DirectoryId, Input, NodeState, wire};

use super::*;

/// An operator starts another node 1 with an empty directory while the first one runs.
#[test]
fn a_second_node_with_the_same_id_does_not_depose_the_leader() {
    let mut cluster = bootstrapped(3);
    cluster.transfer(NODE_1, NODE_2);
    cluster.run(SECOND);
    cluster.crash(NODE_3, 0);
    cluster.run(SECOND);
    assert_eq!(cluster.leader(), Some(NODE_2));
    let term = |cluster: &Cluster| cluster.node(NODE_2).expect("it is up").persistent_state().current_term;
    let before = term(&cluster);
    let founders = [NODE_1, NODE_2, NODE_3].into();
    let message = Message::FoundingRequest(FoundingRequest { run: 7, founders, missing: [].into() });
    let envelope = Envelope { directory: DirectoryId([9; 8]), ..Envelope::new(NODE_1, NODE_2, message) };
    cluster.input(NODE_2, Input::Receive { sender: NODE_1, envelope: wire::encode_envelope(&envelope) });
    cluster.run(SECOND);
    assert_eq!(term(&cluster), before);
    assert!(log_messages(&mut cluster).iter().any(|message| message.contains("do two nodes have this id?")));
}

/// An operator has swapped the disks of two nodes.
#[test]
fn a_journal_of_another_node_is_rejected() {
    let mut cluster = bootstrapped(3);
    let journal = cluster.member(NODE_3).disk.journal().to_vec();
    cluster.crash(NODE_2, 0);
    cluster.member_mut(NODE_2).disk.tamper(|own| *own = journal);
    let error = cluster.try_restart(NODE_2).expect_err("the journal belongs to node 3").to_string();
    assert!(error.contains("the vote of node 3") && error.contains("that of node 2"), "{error}");
}

/// A production and a staging cluster have the same name and key, and nodes with the same ids.
#[test]
fn h71_messages_from_another_cluster_are_rejected() {
    let [mut production, mut staging] = [100, 200].map(|seed| bootstrapped_with(3, |config| config.seed += seed));
    assert_ne!(cluster_id(&production, NODE_1), cluster_id(&staging, NODE_1));
    staging.crash(NODE_1, 0);
    staging.run(SECOND);
    let leader = staging.leader().expect("two of three are a majority");
    staging.advance(Duration::from_millis(60)); // a heartbeat is due
    staging.tick(leader);
    let for_node_1 = staging.pool().iter().filter(|message| message.envelope.to == NODE_1);
    let envelopes: Vec<_> = for_node_1.map(|message| wire::encode_envelope(&message.envelope)).collect();
    assert!(!envelopes.is_empty());

    let before = production.node(NODE_1).expect("it is up").persistent_state();
    production.take_events();
    for envelope in envelopes {
        production.input(NODE_1, Input::Receive { sender: leader, envelope });
    }
    production.tick(NODE_1);
    let node = production.node(NODE_1).expect("it is up");
    assert_eq!((node.persistent_state(), node.state()), (before, NodeState::Leader));
    assert!(log_messages(&mut production).iter().any(|message| message.contains("it is from cluster")));
}
