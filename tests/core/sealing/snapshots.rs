//! Snapshots in encrypted clusters.

use amaters_cluster_core::message::{Envelope, InstallSnapshotRequest, Message};
use amaters_cluster_core::{Input, JournalError, Member, MembershipChange, SnapshotError};
use ukehi_sim::cluster::{RequestOutcome, key_ring, missing_key_version};

use super::*;

/// A cluster that takes a snapshot after every ten entries, keeps `keep` of them, and no log before
/// the oldest.
fn compacting(keep: usize) -> Cluster {
    let mut cluster = Cluster::sealed(3, |config| {
        config.snapshots.policy.entries = Some(10);
        config.snapshots.tail_entries = 0;
        config.snapshots.keep = keep;
        config.snapshots.chunk_bytes = 1024;
    });
    cluster.elect(NODE_1);
    cluster
}

fn write_many(cluster: &mut Cluster, count: usize) {
    for number in 0..count {
        cluster.propose(NODE_1, format!("{number}"));
        cluster.settle();
    }
    cluster.run(Duration::from_millis(200));
}

#[test]
fn a_restarted_node_recovers_from_an_encrypted_snapshot_and_its_log() {
    let mut cluster = compacting(1);
    write_many(&mut cluster, 25);
    let (before, head) = (commands(&cluster, NODE_2), status(&cluster, NODE_2).head);
    assert!(cluster.node(NODE_2).expect("it is up").log().base().index > LogIndex(10));
    cluster.crash(NODE_2, 0);
    cluster.restart(NODE_2);
    assert_eq!(status(&cluster, NODE_2).head, head, "the chain goes on from where the snapshot says");
    cluster.run(SECOND);
    assert_eq!(commands(&cluster, NODE_2), before);
}

#[test]
fn a_lagging_follower_installs_an_encrypted_snapshot_and_continues_its_chain() {
    let mut cluster = compacting(1);
    cluster.isolate(NODE_3);
    write_many(&mut cluster, 39);
    cluster.heal();
    cluster.run(2 * SECOND);
    write_many(&mut cluster, 3);
    assert_eq!(commands(&cluster, NODE_3), commands(&cluster, NODE_1));
    assert_eq!(status(&cluster, NODE_3).head, status(&cluster, NODE_1).head);
}

#[test]
fn a_snapshot_whose_key_is_missing_does_not_count_as_damaged() {
    let mut cluster = compacting(1);
    give_to_all(&mut cluster, VERSION_2);
    let changed = cluster.rotate_key(NODE_1, VERSION_2);
    cluster.run(SECOND);
    assert_eq!(cluster.outcome(changed), Some(RequestOutcome::Done));
    write_many(&mut cluster, 25);
    cluster.crash(NODE_2, 0);
    let stored = cluster.member(NODE_2).snapshot_store.stored();
    cluster.member_mut(NODE_2).keys = key_ring([1]);
    let error = cluster.try_restart(NODE_2).expect_err("it lacks the key");
    assert!(
        matches!(error, JournalError::Snapshot(SnapshotError::MissingKey(_)))
            && missing_key_version(&error) == Some(VERSION_2),
        "{error:?}"
    );
    assert_eq!(cluster.member(NODE_2).snapshot_store.stored(), stored);
    cluster.member_mut(NODE_2).keys = key_ring([2]);
    cluster.restart(NODE_2);
    cluster.run(SECOND);
    assert_eq!(commands(&cluster, NODE_2), commands(&cluster, NODE_1));
}

/// An attacker with an old key can still encrypt snapshots. Nodes must not install them.
#[test]
fn a_snapshot_that_is_encrypted_with_an_old_key_is_rejected() {
    let mut old = compacting(1);
    write_many(&mut old, 40);
    let (forged, bytes) =
        old.member(NODE_1).snapshot_store.newest().map(|(id, bytes)| (id, bytes.to_vec())).expect("there is one");

    let mut cluster = sealed(3);
    give_to_all(&mut cluster, VERSION_2);
    let changed = cluster.rotate_key(NODE_1, VERSION_2);
    cluster.run(SECOND);
    assert_eq!(cluster.outcome(changed), Some(RequestOutcome::Done));
    write(&mut cluster, &["genuine"]);
    assert!(forged.index > entries(&cluster, NODE_2).last().expect("some").id.index, "it would replace all");
    cluster.take_events();
    let request = InstallSnapshotRequest {
        term: Term(1),
        incarnation: 0,
        snapshot: forged,
        offset: 0,
        data: bytes.into(),
        done: true,
    };
    let envelope = Envelope::new(NODE_1, NODE_2, Message::InstallSnapshotRequest(request));
    cluster.input(NODE_2, Input::Receive { sender: NODE_1, envelope: wire::encode_envelope(&envelope) });
    cluster.run(SECOND);
    let alarms = alarms(&mut cluster, NODE_2);
    assert!(alarms.iter().any(|line| line.contains("with version 1 of the key, expected version 2")), "{alarms:?}");
    assert_eq!((commands(&cluster, NODE_2), status(&cluster, NODE_2).version), (vec!["genuine".to_owned()], VERSION_2));
}

/// Without a delay, the leader would resend the snapshot at once, again and again.
#[test]
fn a_node_that_lacks_a_snapshots_key_delays_the_next_attempt() {
    let mut cluster = compacting(1);
    give_to_all(&mut cluster, VERSION_2);
    let changed = cluster.rotate_key(NODE_1, VERSION_2);
    cluster.run(SECOND);
    assert_eq!(cluster.outcome(changed), Some(RequestOutcome::Done));
    cluster.add_spare(NODE_4, NODE_1);
    cluster.member_mut(NODE_4).keys = key_ring([1]);
    cluster.crash(NODE_4, 0);
    cluster.restart(NODE_4);
    write_many(&mut cluster, 40);
    cluster.take_events();
    cluster.change(NODE_1, MembershipChange::AddLearner(Member { id: NODE_4, address: "four".to_owned() }));
    cluster.run(4 * SECOND);
    let parts = |cluster: &mut Cluster| {
        let sent = cluster.take_events().into_iter().filter(|event| {
            matches!(event, NodeEvent::Sent(envelope) if envelope.to == NODE_4 && matches!(envelope.message, Message::InstallSnapshotRequest(_)))
        });
        sent.count()
    };
    let came = parts(&mut cluster);
    assert!((1..60).contains(&came), "in four seconds: {came}");
    cluster.give_key(NODE_4, VERSION_2);
    cluster.run(3 * SECOND);
    assert_eq!(commands(&cluster, NODE_4), commands(&cluster, NODE_1), "with the key it need not wait");
}

/// Each snapshot contains the link of the MAC chain after its last entry, but a node reads only the
/// newest one when it starts. It learns the links after the older ones from its journal.
#[test]
fn the_journal_provides_the_links_after_older_snapshots() {
    let mut cluster = compacting(3);
    write_many(&mut cluster, 45);
    cluster.crash(NODE_2, 0);
    let stored = cluster.member(NODE_2).snapshot_store.stored();
    assert_eq!(stored.len(), 3);
    cluster.restart(NODE_2);
    // With the next snapshot, the log on disk is compacted to the oldest snapshot that is kept,
    // which the node has not read.
    write_many(&mut cluster, 12);
    cluster.crash(NODE_2, 0);
    let newest = cluster.member(NODE_2).snapshot_store.newest().map(|(id, _)| id).expect("there is one");
    assert!(newest > stored[2].id);
    cluster.member_mut(NODE_2).snapshot_store.flip(newest, 700);
    cluster.restart(NODE_2);
    cluster.run(SECOND);
    assert_eq!(commands(&cluster, NODE_2), commands(&cluster, NODE_1), "it started from the one before");
    write_many(&mut cluster, 12);
    cluster.crash(NODE_2, 0);
    cluster.restart(NODE_2);
    cluster.run(SECOND);
    assert_eq!(status(&cluster, NODE_2).head, status(&cluster, NODE_1).head, "and what it wrote since holds together");
}

/// The snapshot and the log are both genuine, but of different histories.
#[test]
fn a_snapshot_and_a_log_of_different_histories_are_rejected() {
    let (mut ours, mut theirs) = (compacting(1), compacting(1));
    ours.propose(NODE_1, "ours");
    theirs.propose(NODE_1, "theirs");
    for cluster in [&mut ours, &mut theirs] {
        write_many(cluster, 12);
        cluster.crash(NODE_2, 0);
    }
    let name = |cluster: &Cluster| cluster.member(NODE_2).snapshot_store.newest().map(|(id, _)| id);
    assert_eq!(name(&ours), name(&theirs), "they have one name");
    std::mem::swap(&mut ours.member_mut(NODE_2).snapshot_store, &mut theirs.member_mut(NODE_2).snapshot_store);
    let error = ours.try_restart(NODE_2).expect_err("they don't fit");
    assert!(matches!(error, JournalError::Chain(_)), "{error:?}");
}

/// Storage may remove records that a snapshot covers, so the journal may begin anywhere before the
/// snapshot's last entry. The first link is trusted until the chain reaches that entry, where the
/// snapshot confirms it.
#[test]
fn a_journal_without_its_beginning_is_verified_by_the_snapshot() {
    let mut cluster = compacting(1);
    write_many(&mut cluster, 25);
    let head = status(&cluster, NODE_2).head;
    cluster.crash(NODE_2, 0);
    let whole = cluster.member(NODE_2).disk.journal().to_vec();
    let base = cluster.member(NODE_2).disk.durable().base.index;
    let compaction =
        whole.iter().rposition(|operation| matches!(operation, Operation::Compact { .. })).expect("it was told so");
    assert!(compaction > 10 && base > LogIndex(10), "there is much to drop");
    let is_state = |operation: &&Operation| matches!(operation, Operation::HardState(_));
    let state = whole.iter().rev().find(is_state).expect("it has voted").clone(); // always kept
    let left = |rest: &[Operation]| {
        let rest = rest.iter().filter(|operation| !matches!(operation, Operation::HardState(_))).cloned();
        [state.clone()].into_iter().chain(rest).collect::<Vec<_>>()
    };
    for dropped in 0..=compaction {
        cluster.member_mut(NODE_2).disk.tamper(|journal| *journal = left(&whole[dropped..]));
        cluster.restart(NODE_2);
        assert_eq!(status(&cluster, NODE_2).head, head, "without the first {dropped} operations");
        cluster.crash(NODE_2, 0);
    }
    // Each remaining record contains the link of the MAC chain that it continues from. An attacker
    // could change it to connect the record to another history.
    let appends = (compaction - 4..whole.len()).filter(|at| matches!(whole[*at], Operation::Append { .. }));
    for at in appends {
        let mut forged = whole.clone();
        let Operation::Append { entries, .. } = &mut forged[at] else { panic!("it holds entries") };
        entries[10] ^= 1; // a byte of the link, which follows the version of the format
        cluster.member_mut(NODE_2).disk.tamper(|journal| *journal = left(&forged[at.min(compaction)..]));
        cluster.try_restart(NODE_2).expect_err("the link before its first entry is another");
    }
}
