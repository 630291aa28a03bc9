//! The witness is ready only if both nodes have written it.

use amaters_cluster_core::FeatureLevel;
use amaters_cluster_core::message::Message;
use amaters_cluster_core::mutations::Mutation;
use amaters_cluster_core::witness::WitnessRecord;
use ukehi_sim::mutations::assert_detected;

use super::*;

#[test]
fn each_node_writes_the_object_without_changing_its_meaning() {
    let cluster = pair();
    let records = cluster.witness.versions.iter().flatten().filter_map(|bytes| WitnessRecord::decode(bytes));
    let meanings: Vec<_> = records.map(|record| WitnessRecord { write: [0; 16], ..record }).collect();
    assert_eq!(meanings, [meanings[0]; 3]);
}

#[test]
fn no_node_is_ready_while_the_writes_of_one_are_refused() {
    let mut cluster = starting_pair(|_| {});
    cluster.witness.refused = Some(NODE_2);
    cluster.run(SECOND * 100);
    assert!(line(&cluster, NODE_2).contains("although its condition held"), "no error: {}", line(&cluster, NODE_2));
    assert!(line(&cluster, NODE_1).contains("the other node has not shown"), "{}", line(&cluster, NODE_1));
    assert!(cluster.witness.proofs < 20, "{} writes in 100 s", cluster.witness.proofs);
    cluster.witness.refused = None;
    wait_until_ready(&mut cluster, SECOND * 11);
}

#[test]
fn a_false_conflict_without_an_error_is_detected() {
    assert_detected(Mutation::FalseConflictAccepted, "no error", no_node_is_ready_while_the_writes_of_one_are_refused);
}

#[test]
fn after_a_failed_write_a_node_has_to_prove_its_access_again() {
    let mut cluster = pair();
    cluster.witness.refused = Some(NODE_1);
    cluster.crash(NODE_2, 0);
    cluster.run(SECOND * 2);
    cluster.restart(NODE_2);
    cluster.run(SECOND * 70);
    write(&mut cluster, NODE_1);
    let states = [NODE_1, NODE_2].map(|id| state(&cluster, id));
    assert_eq!(states, [Some(WitnessState::Unreachable), Some(WitnessState::Preparing)]);
}

#[test]
fn a_node_is_not_ready_after_the_other_one_was_restarted_without_the_witness() {
    let mut cluster = pair();
    cluster.restart_with(NODE_2, None);
    cluster.run(SECOND * 4);
    assert_eq!((cluster.leader(), state(&cluster, NODE_1)), (Some(NODE_1), Some(WitnessState::Preparing)));
}

#[test]
fn a_node_that_is_behind_or_follows_the_holder_sends_no_write() {
    let mut cluster = node_1_alone();
    let sent = (cluster.witness.writes, cluster.witness.proofs);
    cluster.isolate(NODE_2);
    cluster.restart(NODE_2);
    cluster.run(SECOND * 20);
    cluster.heal();
    cluster.run(SECOND * 9);
    assert_eq!((cluster.witness.writes, cluster.witness.proofs), sent);
}

#[test]
fn a_proof_without_an_answer_does_not_delay_a_failover() {
    let mut cluster = pair();
    cluster.witness.is_stalled = true;
    cluster.restart_with(NODE_2, Some(WitnessSettings::REAL));
    while cluster.witness.calls.extract_if(.., |call| call.write.is_some()).next().is_none() {
        cluster.serve_witness();
        cluster.run(STEP);
    }
    cluster.witness.is_stalled = false;
    cluster.crash(NODE_1, 0);
    write(&mut cluster, NODE_2);
}

#[test]
fn a_pair_with_an_earlier_version_is_ready_without_notices() {
    let mut cluster = pair_with(|config| config.level = FeatureLevel(3));
    cluster.run(SECOND * 2);
    let is_notice =
        |event: &NodeEvent| matches!(event, NodeEvent::Sent(sent) if matches!(sent.message, Message::WitnessNotice(_)));
    assert!(!cluster.take_events().iter().any(is_notice));
}
