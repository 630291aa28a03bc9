//! Snapshots, log compaction and recovery from damage in a simulated cluster. The known bugs that
//! concern them (`hazards.rs`) have their tests here.

use std::time::Duration;

use amaters_cluster_core::message::{Envelope, InstallSnapshotRequest, Message};
use amaters_cluster_core::mutations::Mutation;
use amaters_cluster_core::{
    Effect, EntryId, Input, LogIndex, Member, MembershipChange, Node, NodeId, NodeState, Rejection, SessionChange,
    SnapshotError, StoredSnapshot, Term, wire,
};
use ukehi_sim::cluster::{Cluster, NodeEvent, RequestOutcome};
use ukehi_sim::mutations::assert_detected;

mod joining;
mod repairs;
mod restarts;
mod space;
mod starts;

const SECOND: Duration = Duration::from_secs(1);
const NODE_1: NodeId = NodeId(1);
const NODE_2: NodeId = NodeId(2);
const NODE_3: NodeId = NodeId(3);
const NODE_4: NodeId = NodeId(4);
const NODE_5: NodeId = NodeId(5);

/// A cluster led by node 1 that takes a snapshot after every ten entries, keeps one, and no log
/// before it.
fn compacting(nodes: u64) -> Cluster {
    let mut cluster = Cluster::with(nodes, |config| {
        config.snapshots.policy.entries = Some(10);
        config.snapshots.tail_entries = 0;
        config.snapshots.keep = 1;
        config.snapshots.chunk_bytes = 1024;
    });
    cluster.elect(NODE_1);
    cluster
}

fn write(cluster: &mut Cluster, id: NodeId, count: usize) {
    for number in 0..count {
        cluster.propose(id, format!("{number}"));
        cluster.settle();
    }
}

/// Like [`Cluster::run`], but `answer` delivers the answers of a node's storage and state machine.
fn run_with(cluster: &mut Cluster, time: Duration, mut answer: impl FnMut(&mut Cluster, NodeId)) {
    for _ in 0..time.as_millis() / 10 {
        cluster.advance(Duration::from_millis(10));
        cluster.tick_all();
        for id in cluster.ids() {
            cluster.complete_all(id);
            answer(cluster, id);
        }
        for _ in 0..cluster.pool().len() {
            cluster.deliver(0);
        }
    }
}

fn base(cluster: &Cluster, id: NodeId) -> LogIndex {
    cluster.node(id).map(|node| node.log().base().index).unwrap_or_default()
}

fn applied(cluster: &Cluster, id: NodeId) -> Vec<LogIndex> {
    cluster.member(id).machine.iter().map(|committed| committed.index).collect()
}

#[test]
fn h16_a_leader_that_has_compacted_everything_sends_a_snapshot() {
    let mut cluster = compacting(3);
    cluster.isolate(NODE_3);
    write(&mut cluster, NODE_1, 39);
    assert_eq!(
        base(&cluster, NODE_1),
        cluster.node(NODE_1).expect("it is up").log().last().index,
        "nothing is left of the log"
    );
    cluster.heal();
    cluster.run(SECOND);
    assert_eq!(applied(&cluster, NODE_3), applied(&cluster, NODE_1));
    assert!(base(&cluster, NODE_3) > LogIndex(1), "it had no other way");
}

#[test]
fn h16_the_request_after_a_snapshot_has_the_term_of_the_snapshots_last_entry() {
    let mut cluster = compacting(3);
    write(&mut cluster, NODE_1, 39);
    let last = cluster.node(NODE_1).expect("it is up").log().last();
    assert_eq!(base(&cluster, NODE_1), last.index);
    cluster.crash(NODE_2, 0);
    cluster.restart(NODE_2);
    cluster.take_events();
    cluster.isolate(NODE_1);
    cluster.elect(NODE_2);
    let requests = cluster.take_events().into_iter().filter_map(|event| match event {
        NodeEvent::Sent(envelope) => Some(envelope),
        _ => None,
    });
    let first = requests.filter_map(|envelope| match &envelope.message {
        Message::AppendEntriesRequest(request) => Some(request.prev_log),
        _ => None,
    });
    assert!(first.clone().count() > 0);
    assert!(first.into_iter().all(|prev| !prev.term.is_none()), "nothing speaks of term 0, which no entry has");
}

#[test]
fn h17_a_snapshot_contains_the_membership() {
    let mut cluster = compacting(3);
    cluster.isolate(NODE_3);
    cluster.add_spare(NODE_4, NODE_1);
    let added = cluster.change(NODE_1, MembershipChange::AddVoter(Member { id: NODE_4, address: "four".to_owned() }));
    cluster.run(SECOND);
    assert_eq!(cluster.outcome(added), Some(RequestOutcome::Done));
    write(&mut cluster, NODE_1, 40);
    cluster.heal();
    cluster.run(SECOND);
    assert!(base(&cluster, NODE_3) > LogIndex(20), "its log begins behind the change");
    for id in [NODE_3, NODE_4] {
        assert!(
            cluster.node(id).expect("it is up").configuration().is_voter(NODE_4),
            "node {id} knows of the new member"
        );
    }
    cluster.crash(NODE_3, 0);
    cluster.restart(NODE_3);
    assert!(cluster.node(NODE_3).expect("it is up").configuration().is_voter(NODE_4), "after a restart, too");
    let (_, told) = cluster.member(NODE_3).told.clone();
    assert!(told.iter().any(|member| member.address == "four"), "and its host knows the way there");
}

/// An `InstallSnapshotRequest` with a whole snapshot, as a leader of this term would send it.
fn part(from: NodeId, to: NodeId, term: Term, snapshot: EntryId, data: &[u8]) -> Input {
    let request =
        InstallSnapshotRequest { term, incarnation: 1, snapshot, offset: 0, data: data.to_vec().into(), done: true };
    let envelope = Envelope::new(from, to, Message::InstallSnapshotRequest(request));
    Input::Receive { sender: from, envelope: wire::encode_envelope(&envelope) }
}

#[test]
fn h17_a_delayed_snapshot_removes_no_committed_entries() {
    let mut cluster = compacting(3);
    write(&mut cluster, NODE_1, 10);
    let (id, bytes) =
        cluster.member(NODE_1).snapshot_store.newest().map(|(id, bytes)| (id, bytes.to_vec())).expect("there is one");
    write(&mut cluster, NODE_1, 5);
    let before = (applied(&cluster, NODE_2), cluster.node(NODE_2).expect("it is up").log().last());
    let term = cluster.node(NODE_1).expect("it is up").persistent_state().current_term;
    cluster.input(NODE_2, part(NODE_1, NODE_2, term, id, &bytes));
    cluster.settle();
    assert_eq!((applied(&cluster, NODE_2), cluster.node(NODE_2).expect("it is up").log().last()), before);
}

#[test]
fn h17_a_snapshot_that_contradicts_the_log_is_rejected() {
    let mut cluster = Cluster::new(3);
    cluster.elect(NODE_1);
    write(&mut cluster, NODE_1, 5);
    let before = applied(&cluster, NODE_2);
    let foreign = EntryId { index: LogIndex(4), term: Term(9) };
    cluster.take_events();
    cluster.input(NODE_2, part(NODE_1, NODE_2, Term(9), foreign, b"whatever"));
    cluster.tick(NODE_2);
    let complained = cluster.take_events().into_iter().any(|event| {
        matches!(event, NodeEvent::Logged(NODE_2, _, text) if text.contains("would replace the committed \
            entry 4@1"))
    });
    assert!(complained, "two logs have diverged, and it says so");
    assert_eq!(applied(&cluster, NODE_2), before);
}

#[test]
fn h18_a_snapshot_is_sent_once() {
    let mut cluster = compacting(3);
    cluster.isolate(NODE_3);
    write(&mut cluster, NODE_1, 40);
    cluster.heal();
    cluster.take_events();
    cluster.run(5 * SECOND);
    let sent = cluster.take_events().into_iter().filter(|event| {
        matches!(event, NodeEvent::Sent(envelope)
            if matches!(&envelope.message, Message::InstallSnapshotRequest(request) if request.done))
    });
    assert_eq!(sent.count(), 1, "its answer moves the leader on");
    let at_leader = cluster.node(NODE_1).expect("it is up").status(cluster.member(NODE_1).clock);
    let peer = at_leader.peers.iter().find(|peer| peer.id == NODE_3).expect("it is a member");
    assert_eq!(peer.match_index, at_leader.last_index);
}

#[test]
fn an_interrupted_snapshot_transfer_resumes_at_its_offset() {
    let mut cluster = compacting(3);
    cluster.isolate(NODE_3);
    for number in 0..39 {
        cluster.propose(NODE_1, format!("{number}{}", "x".repeat(500)));
        cluster.settle();
    }
    cluster.heal();
    cluster.advance(Duration::from_millis(50));
    let mut lost = 0;
    let mut offsets = Vec::new();
    for _ in 0..4000 {
        cluster.advance(Duration::from_millis(1));
        cluster.tick_all();
        for id in cluster.ids() {
            cluster.complete_all(id);
            while cluster.answer(id) {}
        }
        while let Some(first) = cluster.pool().first() {
            match &first.envelope.message {
                Message::InstallSnapshotRequest(request) if lost < 3 && request.offset > 5000 => {
                    lost += 1;
                    cluster.drop_message(0);
                    continue;
                }
                Message::InstallSnapshotRequest(request) => offsets.push(request.offset),
                _ => {}
            }
            cluster.deliver(0);
        }
    }
    assert_eq!((lost, applied(&cluster, NODE_3).len()), (3, 39));
    assert_eq!(
        offsets.iter().filter(|offset| **offset == 0).count(),
        1,
        "nothing was sent from the start again: {offsets:?}"
    );
}

#[test]
fn h37_a_restarted_node_recovers_from_a_snapshot_and_the_log_after_it() {
    let mut cluster = compacting(3);
    let session = cluster.change_session(NODE_1, SessionChange::Open { timeout_ms: 60_000 });
    cluster.settle();
    assert!(matches!(cluster.outcome(session), Some(RequestOutcome::Replied(_))));
    write(&mut cluster, NODE_1, 33);
    let before = applied(&cluster, NODE_1);
    for id in cluster.ids() {
        cluster.crash(id, 0);
    }
    for id in cluster.ids() {
        cluster.restart(id);
        assert!(base(&cluster, id) > LogIndex(1), "the log of node {id} starts after its snapshot");
        assert!(!cluster.node(id).expect("it is up").sessions().is_empty(), "sessions are in the snapshot");
    }
    cluster.run(2 * SECOND);
    for id in cluster.ids() {
        assert_eq!(applied(&cluster, id), before, "at node {id}");
    }
}

#[test]
fn h37_a_journal_that_starts_after_a_missing_snapshot_is_rejected() {
    let mut cluster = compacting(1);
    write(&mut cluster, NODE_1, 33);
    cluster.crash(NODE_1, 0);
    let member = cluster.member(NODE_1);
    let mut node = Node::new(member.config.clone()).expect("the configuration is valid");
    for operation in member.disk.journal() {
        node.recover(operation.clone()).expect("each operation by itself is fine");
    }
    let error = node.start(member.clock).expect_err("nothing holds what came before").to_string();
    assert!(error.contains("no snapshot") && error.contains("are lost"), "{error}");
}

#[test]
fn h40_a_snapshot_that_was_damaged_in_transit_is_not_installed() {
    let mut cluster = compacting(3);
    cluster.isolate(NODE_3);
    write(&mut cluster, NODE_1, 39);
    let (id, bytes) =
        cluster.member(NODE_1).snapshot_store.newest().map(|(id, bytes)| (id, bytes.to_vec())).expect("there is one");
    let term = cluster.node(NODE_1).expect("it is up").persistent_state().current_term;
    for at in (0..bytes.len()).step_by(7) {
        let mut damaged = bytes.clone();
        damaged[at] ^= 1;
        cluster.input(NODE_3, part(NODE_1, NODE_3, term, id, &damaged));
        cluster.tick(NODE_3);
        while cluster.answer(NODE_3) {}
        cluster.tick(NODE_3);
    }
    assert_eq!(cluster.member(NODE_3).snapshot_store.newest(), None);
    assert!(applied(&cluster, NODE_3).is_empty());
}

#[test]
fn h40_a_leader_whose_stored_snapshot_is_damaged_takes_a_new_one() {
    let mut cluster = compacting(3);
    cluster.isolate(NODE_3);
    write(&mut cluster, NODE_1, 42);
    let (id, bytes) =
        cluster.member(NODE_1).snapshot_store.newest().map(|(id, bytes)| (id, bytes.len())).expect("there is one");
    cluster.member_mut(NODE_1).snapshot_store.flip(id, bytes * 4);
    cluster.heal();
    cluster.run(2 * SECOND);
    assert_eq!(applied(&cluster, NODE_3), applied(&cluster, NODE_1), "it came by a good one");
    assert!(cluster.member(NODE_1).snapshot_store.newest().is_some_and(|(newest, _)| newest > id));
}

#[test]
fn a_restarted_node_falls_back_from_a_damaged_snapshot_to_the_previous_one() {
    let mut cluster = Cluster::with(1, |config| {
        config.snapshots.policy.entries = Some(10);
        config.snapshots.tail_entries = 0;
    });
    cluster.elect(NODE_1);
    write(&mut cluster, NODE_1, 45);
    let before = applied(&cluster, NODE_1);
    let (newest, bytes) =
        cluster.member(NODE_1).snapshot_store.newest().map(|(id, bytes)| (id, bytes.to_vec())).expect("there is one");
    cluster.crash(NODE_1, 0);
    let mut node = Node::new(cluster.member(NODE_1).config.clone()).expect("the configuration is valid");
    let mut damaged = bytes.clone();
    damaged[bytes.len() / 2] ^= 1;
    let refused = node.restore(&damaged, &mut Vec::<Effect>::new()).expect_err("it is damaged");
    assert!(matches!(refused, SnapshotError::Damaged { .. }), "{refused}");

    cluster.member_mut(NODE_1).snapshot_store.lose(newest);
    cluster.restart(NODE_1);
    cluster.run(SECOND);
    assert_eq!(applied(&cluster, NODE_1), before, "the log on disk goes back to the one before");
}

#[test]
fn a_request_for_a_second_snapshot_is_rejected_while_one_is_in_progress() {
    let mut cluster = Cluster::new(1);
    cluster.elect(NODE_1);
    write(&mut cluster, NODE_1, 3);
    let wanted = cluster.take_snapshot(NODE_1);
    cluster.tick(NODE_1);
    let too_soon = cluster.take_snapshot(NODE_1);
    cluster.settle();
    assert_eq!(cluster.outcome(wanted), Some(RequestOutcome::Done));
    assert_eq!(cluster.outcome(too_soon), Some(RequestOutcome::Rejected(Rejection::SnapshotUnderWay)));
    assert_eq!(
        cluster.member(NODE_1).snapshot_store.newest().map(|(id, _)| id),
        cluster.node(NODE_1).map(|node| node.log().last())
    );
    let again = cluster.take_snapshot(NODE_1);
    cluster.settle();
    assert_eq!(cluster.outcome(again), Some(RequestOutcome::Done), "there is one of everything already");
}

#[test]
fn a_follower_without_disk_space_receives_the_snapshot_later() {
    let mut cluster = compacting(3);
    cluster.isolate(NODE_3);
    write(&mut cluster, NODE_1, 39);
    cluster.heal();
    cluster.advance(Duration::from_millis(60));
    let mut failed = 0;
    run_with(&mut cluster, 12 * SECOND, |cluster, id| {
        if id == NODE_3 && failed < 2 && cluster.member_mut(id).snapshot_store.fail_next_write() {
            failed += 1;
        }
        while cluster.answer(id) {}
    });
    assert_eq!((failed, applied(&cluster, NODE_3).len()), (2, 39));
    assert_eq!(cluster.node(NODE_3).map(|node| node.state()), Some(NodeState::Follower));
}

#[test]
fn h16_a_compacted_leader_that_sends_nothing_is_found() {
    assert_detected(
        Mutation::CompactedSendsNothing,
        "assertion",
        h16_a_leader_that_has_compacted_everything_sends_a_snapshot,
    );
}

#[test]
fn h16_a_request_with_previous_term_0_is_found() {
    assert_detected(
        Mutation::ForgetBaseTerm,
        "assertion",
        h16_the_request_after_a_snapshot_has_the_term_of_the_snapshots_last_entry,
    );
}

#[test]
fn h17_a_snapshot_without_members_is_found() {
    assert_detected(Mutation::MembersNotInSnapshot, "knows of the new member", h17_a_snapshot_contains_the_membership);
}

#[test]
fn h17_installing_a_delayed_snapshot_is_found() {
    assert_detected(Mutation::LateSnapshotCounts, "", h17_a_delayed_snapshot_removes_no_committed_entries);
    assert_detected(
        Mutation::LateSnapshotCounts,
        "two logs have diverged",
        h17_a_snapshot_that_contradicts_the_log_is_rejected,
    );
}

#[test]
fn h18_a_snapshot_that_is_sent_for_ever_is_found() {
    assert_detected(Mutation::InstalledMovesNothing, "moves the leader on", h18_a_snapshot_is_sent_once);
}
