//! Objects that are deleted, replaced, or can't be written.

use amaters_cluster_core::Term;
use amaters_cluster_core::witness::WitnessRecord;
use ukehi_sim::cluster::WitnessCall;

use super::*;

fn record(cluster: &Cluster) -> WitnessRecord {
    cluster.witness.record().expect("there is an object")
}

#[test]
fn a_deleted_or_emptied_object_is_replaced_by_one_with_another_id() {
    for content in [None, Some(Vec::new())] {
        let mut cluster = pair();
        let first = record(&cluster).id;
        cluster.witness.put(content);
        cluster.run(SECOND * 62);
        assert_ne!(record(&cluster).id, first);
        cluster.crash(NODE_1, 0);
        write(&mut cluster, NODE_2);
    }
}

#[test]
fn without_its_object_a_node_goes_on_in_its_term_but_is_not_elected_again() {
    let mut cluster = node_1_alone();
    cluster.witness.put(None);
    cluster.run(SECOND * 11);
    write(&mut cluster, NODE_1);
    assert!(line(&cluster, NODE_1).contains("the object is missing"), "{}", line(&cluster, NODE_1));
    cluster.restart_with(NODE_1, Some(WitnessSettings::REAL));
    cluster.run(SECOND * 10);
    assert_eq!((cluster.leader(), state(&cluster, NODE_1)), (None, Some(WitnessState::Missing)));
    cluster.restart(NODE_2);
    wait_until_ready(&mut cluster, SECOND * 3);
}

#[test]
fn a_file_of_the_user_and_the_object_of_another_cluster_are_never_replaced() {
    let of_another = record(&pair_with(|config| config.seed += 77)).encode();
    for (content, reason) in [(b"my notes".to_vec(), "is no witness"), (of_another, "belongs to another cluster")] {
        let mut cluster = starting_pair(|_| {});
        cluster.witness.put(Some(content));
        cluster.run(SECOND * 70);
        write(&mut cluster, NODE_2);
        assert_eq!(cluster.witness.writes, 0);
        assert!(line(&cluster, NODE_2).contains(reason), "{}", line(&cluster, NODE_2));
        cluster.witness.put(None);
        wait_until_ready(&mut cluster, SECOND * 12);
    }
}

#[test]
fn writes_that_are_refused_are_reported_and_draw_few_ids() {
    let mut cluster = starting_pair(|_| {});
    cluster.witness.is_stalled = true;
    for _ in 0..20_000 {
        cluster.run(STEP);
        if let Some(call) = cluster.witness.calls.first_mut() {
            call.answer = Some(call.write.take().map_or(Ok(None), |_| Err("403 Forbidden".to_owned())));
            cluster.answer_request(0);
        }
    }
    assert_eq!(line(&cluster, NODE_1), "not reachable, so both nodes are needed: 403 Forbidden");
    assert!((2..=10).contains(&cluster.witness.writes), "{} ids in 200 s", cluster.witness.writes);
    cluster.witness.is_stalled = false;
    wait_until_ready(&mut cluster, SECOND * 72);
}

#[test]
fn the_holder_replaces_an_old_copy_within_ten_seconds() {
    let mut cluster = node_1_alone();
    let first = cluster.witness.versions[0].clone();
    cluster.witness.put(first);
    cluster.run(SECOND * 10 + STEP);
    assert_eq!((record(&cluster).holder, cluster.leader()), (NODE_1, Some(NODE_1)));
    assert!(logged(&mut cluster).iter().any(|line| line.contains("an old copy of the object was put back")));
}

#[test]
fn the_holder_stops_with_an_alarm_if_the_other_node_was_elected_by_an_old_copy() {
    let mut cluster = node_1_alone();
    let first = cluster.witness.versions[0].clone();
    cluster.witness.put(first);
    cluster.isolate(NODE_2);
    cluster.restart(NODE_2);
    cluster.run(SECOND * 11);
    assert_eq!((node(&cluster, NODE_1).leader(), state(&cluster, NODE_1)), (NodeId::NONE, Some(WitnessState::Alarm)));
    assert!(logged(&mut cluster).iter().any(|line| line.starts_with("ALARM: witness: the object was changed")));
}

#[test]
fn a_vote_write_that_lands_after_a_restart_leads_to_a_later_term_and_a_release() {
    let mut cluster = pair();
    rules::send_vote_write(&mut cluster);
    let late = cluster.witness.calls.remove(0).write.expect("it is a write");
    cluster.restart_with(NODE_2, Some(WitnessSettings::REAL));
    cluster.heal();
    cluster.witness.is_stalled = false;
    wait_until_ready(&mut cluster, SECOND);
    cluster.witness.put(Some(late.bytes));
    assert_eq!((record(&cluster).term, node(&cluster, NODE_1).persistent_state().current_term), (Term(2), Term(1)));
    wait(&mut cluster, SECOND * 72, "a release", |cluster| record(cluster).holder.is_none());
    wait_until_ready(&mut cluster, SECOND * 3);
    cluster.crash(NODE_2, 0);
    write(&mut cluster, NODE_1);
}

#[test]
fn a_delay_out_of_range_is_refused() {
    let mut node = Node::new(Config::new(1, vec![1, 2])).expect("the defaults are valid");
    let error = node.enable_witness(Duration::ZERO).expect_err("it is too short");
    assert_eq!(error.to_string(), "witness_delay is 0 ms: expected 1 ms to 3600000 ms");
    assert!(node.enable_witness(Duration::MAX).is_err());
}

#[test]
fn two_nodes_that_an_old_copy_has_elected_in_one_term_do_not_both_go_on() {
    let mut cluster = pair();
    let first = cluster.witness.versions[0].clone();
    cluster.crash(NODE_1, 0);
    write(&mut cluster, NODE_2);
    cluster.witness.put(first);
    cluster.isolate(NODE_1);
    cluster.restart(NODE_1);
    cluster.run(SECOND * 25);
    let leaders = [NODE_1, NODE_2].into_iter().filter(|id| node(&cluster, *id).leader() == *id);
    assert_eq!(leaders.count(), 1);
    assert!(logged(&mut cluster).iter().any(|line| line.starts_with("ALARM: witness: the object was changed")));
}

#[test]
fn a_node_is_elected_although_writes_take_seconds_and_reads_no_time() {
    let mut cluster = pair();
    cluster.witness.is_stalled = true;
    cluster.crash(NODE_1, 0);
    // For each write on its way, oldest first, the time until it lands.
    let mut writes = std::collections::VecDeque::new();
    for _ in 0..3000 {
        cluster.run(STEP);
        while let Some(read) = cluster.witness.calls.iter().position(|call| call.write.is_none()) {
            cluster.read_object(read, 0);
            cluster.answer_request(read);
        }
        writes.resize(cluster.witness.calls.len(), SECOND * 5);
        writes.iter_mut().for_each(|left| *left -= STEP);
        if writes.pop_front_if(|left| left.is_zero()).is_some() {
            cluster.serve_witness();
        }
    }
    assert_eq!(cluster.leader(), Some(NODE_2));
}

#[test]
fn a_hold_that_lands_after_the_other_node_is_back_is_released_soon() {
    let mut cluster = pair();
    cluster.isolate(NODE_2);
    let (node_1_writes, mut late) = (|call: &WitnessCall| call.node == NODE_1 && call.write.is_some(), None);
    cluster.witness.is_stalled = true;
    while late.is_none() {
        cluster.run(STEP);
        late = cluster.witness.calls.extract_if(.., |call| node_1_writes(call)).next().and_then(|call| call.write);
        cluster.witness.calls.retain(|call| call.node == NODE_1);
        cluster.serve_witness();
    }
    cluster.heal();
    cluster.witness.is_stalled = false;
    wait_until_ready(&mut cluster, SECOND * 5);
    cluster.run(SECOND * 5);
    cluster.witness.put(late.map(|write| write.bytes));
    wait(&mut cluster, SECOND * 11, "a release", |cluster| record(cluster).holder.is_none());
}
