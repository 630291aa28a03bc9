//! Recovery from journals whose oldest records were removed, and the removal of snapshots.

use amaters_cluster_core::message::{InstallProgress, Message};
use amaters_cluster_core::{Input, wire};
use ukehi_sim::cluster::NodeEvent;

use super::*;

/// Keeps one snapshot, and no entries before it in memory.
fn compacting(config: &mut Config) {
    config.snapshots.keep = 1;
    config.snapshots.tail_entries = 0;
}

/// Leaves node 3 with a journal that contains the entries which it appended as a leader without a
/// majority, followed by the entries that replaced them.
fn replace_tail(cluster: &mut Cluster) {
    cluster.elect(NODE_3);
    cluster.isolate(NODE_3);
    for _ in 0..20 {
        cluster.propose(NODE_3, "never committed");
        cluster.pass(NODE_3, 2 * MS);
        cluster.tick(NODE_3);
        cluster.complete_all(NODE_3);
    }
    cluster.crash(NODE_3, 0);
    cluster.restart(NODE_3);
    cluster.elect(NODE_1);
    cluster.heal();
    cluster.run(SECOND);
}

/// Restarts node 3 from a journal whose beginning was removed, and which has
/// `writes_behind_snapshot` entries after the snapshot. Where the journal begins depends on the
/// cluster's seed: with many seeds, within the entries that were replaced in [`replace_tail`].
fn restart_after_replaced_tail(mut cluster: Cluster, writes_behind_snapshot: usize) {
    replace_tail(&mut cluster);
    write(&mut cluster, NODE_1, 10);
    cluster.take_snapshot(NODE_3);
    cluster.run(SECOND);
    write(&mut cluster, NODE_1, writes_behind_snapshot);
    let before = cluster.node(NODE_3).expect("it is up").log().last();
    cluster.crash(NODE_3, 0);
    cluster.try_restart(NODE_3).unwrap_or_else(|error| panic!("node 3 does not start: {error}"));
    let after = cluster.node(NODE_3).expect("it is up").log().last();
    assert_eq!(after, before, "the log has what was acknowledged, and nothing that was replaced");
}

fn restart_from_many_places(new: fn(u64) -> Cluster) {
    for seed in 0..100 {
        for writes in [0, 10] {
            restart_after_replaced_tail(new(seed * 10), writes);
        }
    }
}

fn seeded(seed: u64) -> impl FnMut(&mut Config) {
    move |config| {
        compacting(config);
        config.seed += seed;
    }
}

#[test]
pub(super) fn a_journal_that_begins_within_a_replaced_tail_is_recovered() {
    restart_from_many_places(|seed| Cluster::with(3, seeded(seed)));
}

#[test]
pub(super) fn an_encrypted_journal_that_begins_within_a_replaced_tail_is_recovered() {
    restart_from_many_places(|seed| Cluster::sealed(3, seeded(seed)));
}

/// Nodes 1 and 3 are the majority that has everything. Node 3 restarts with as little of its
/// journal as storage may keep, and then node 1 fails.
fn restart_with_shortest_journal(mut cluster: Cluster, tail_at_once: bool, snapshots: usize, writes_after: usize) {
    cluster.elect(NODE_3);
    cluster.isolate(NODE_3);
    for _ in 0..20 {
        cluster.propose(NODE_3, "never committed");
        if !tail_at_once {
            cluster.pass(NODE_3, 2 * MS);
            cluster.tick(NODE_3);
        }
    }
    cluster.pass(NODE_3, 2 * MS);
    cluster.tick(NODE_3);
    cluster.complete_all(NODE_3);
    cluster.crash(NODE_3, 0);
    cluster.restart(NODE_3);
    cluster.elect(NODE_1);
    cluster.heal();
    cluster.isolate(NODE_2);
    cluster.run(SECOND);
    for _ in 0..snapshots {
        write(&mut cluster, NODE_1, 5);
        cluster.take_snapshot(NODE_3);
        cluster.run(SECOND / 10);
    }
    write(&mut cluster, NODE_1, writes_after);
    let acknowledged = cluster.member(NODE_1).machine.len();
    let before = cluster.node(NODE_3).expect("it is up").log().last();

    cluster.crash(NODE_3, 0);
    cluster.member_mut(NODE_3).disk.drop_front(|places| places - 1);
    cluster.restart(NODE_3);
    assert_eq!(cluster.node(NODE_3).expect("it is up").log().last(), before);
    cluster.crash(NODE_1, 0);
    cluster.heal();
    cluster.run(5 * SECOND);
    assert_eq!(cluster.leader(), Some(NODE_3), "only this node has all acknowledged writes");
    assert_eq!(cluster.member(NODE_2).machine.len(), acknowledged);
}

#[test]
fn the_shortest_journal_that_storage_may_keep_has_all_acknowledged_writes() {
    for encrypted in [false, true] {
        for (tail_at_once, snapshots, writes_after) in
            [(true, 2, 5), (true, 3, 0), (true, 4, 5), (false, 2, 0), (false, 3, 5)]
        {
            for keep in [1, 2] {
                let configure =
                    |config: &mut Config| (config.snapshots.keep, config.snapshots.tail_entries) = (keep, 0);
                let cluster = if encrypted { Cluster::sealed(3, configure) } else { Cluster::with(3, configure) };
                println!("tail at once: {tail_at_once}, {snapshots} snapshots, {writes_after} writes, {keep} kept");
                restart_with_shortest_journal(cluster, tail_at_once, snapshots, writes_after);
            }
        }
    }
}

/// Takes a snapshot of node 1, and returns when storage has completed it but has not yet notified
/// the node.
fn finish_snapshot(cluster: &mut Cluster) {
    let is_finished =
        |event: &NodeEvent| matches!(event, NodeEvent::Snapshots(NODE_1, what) if what.contains("FinishSnapshot"));
    cluster.take_snapshot(NODE_1);
    cluster.take_events();
    for _ in 0..100 {
        cluster.tick(NODE_1);
        if cluster.take_events().iter().any(is_finished) {
            return;
        }
        cluster.answer(NODE_1);
    }
    panic!("no snapshot was written");
}

#[test]
pub(super) fn a_completed_snapshot_is_retained_before_its_node_is_notified() {
    let mut cluster = Cluster::with(3, compacting);
    cluster.elect(NODE_1);
    cluster.isolate(NODE_3);
    write(&mut cluster, NODE_1, 10);
    cluster.take_snapshot(NODE_1);
    cluster.run(SECOND);
    // Node 3 receives this snapshot, but its last response is held back: to the leader, the
    // transfer is still in progress.
    cluster.heal();
    let mut answer = None;
    for _ in 0..100 {
        cluster.advance(10 * MS);
        cluster.tick_all();
        for id in cluster.ids() {
            cluster.complete_all(id);
            while cluster.answer(id) {}
        }
        for _ in 0..cluster.pool().len() {
            let envelope = cluster.drop_message(0);
            let is_last = matches!(&envelope.message, Message::InstallSnapshotResponse(response)
                if response.progress == InstallProgress::Installed);
            if is_last {
                answer = Some(envelope);
            } else {
                let envelope_bytes = wire::encode_envelope(&envelope);
                cluster.input(envelope.to, Input::Receive { sender: envelope.from, envelope: envelope_bytes });
            }
        }
    }
    let answer = answer.expect("node 3 has installed the snapshot");
    write(&mut cluster, NODE_1, 10);
    cluster.take_snapshot(NODE_1);
    cluster.settle();
    write(&mut cluster, NODE_1, 10);
    finish_snapshot(&mut cluster);
    // Now the first snapshot is no longer needed, and the node tells storage which snapshots to
    // retain.
    cluster.input(NODE_1, Input::Receive { sender: NODE_3, envelope: wire::encode_envelope(&answer) });
    cluster.tick(NODE_1);
    cluster.settle();
    assert_eq!(cluster.member(NODE_1).snapshot_store.stored().len(), 1);
    cluster.crash(NODE_1, 0);
    cluster.restart(NODE_1);
}

#[test]
pub(super) fn a_full_disk_removes_the_older_snapshot_and_its_log() {
    let mut cluster = Cluster::with(1, |config| config.snapshots.tail_entries = 0);
    cluster.elect(NODE_1);
    for _ in 0..2 {
        write(&mut cluster, NODE_1, 10);
        cluster.take_snapshot(NODE_1);
        cluster.settle();
    }
    write(&mut cluster, NODE_1, 10);
    let [older, newer] = cluster.member(NODE_1).snapshot_store.stored()[..] else { panic!("two snapshots are kept") };
    assert_eq!(cluster.member(NODE_1).disk.durable().base, older.id);

    // The disk has no space for a third snapshot.
    cluster.input(NODE_1, Input::DiskSpace { full: true });
    for _ in 0..1000 {
        cluster.advance(10 * MS);
        cluster.tick(NODE_1);
        cluster.complete_all(NODE_1);
        cluster.member_mut(NODE_1).snapshot_store.fail_next_write();
        cluster.answer(NODE_1);
    }
    assert_eq!(cluster.member(NODE_1).snapshot_store.stored(), [newer], "the latest always stays");
    assert_eq!(cluster.member(NODE_1).disk.durable().base, newer.id, "storage may drop the log before it");
    cluster.input(NODE_1, Input::DiskSpace { full: false });
    write(&mut cluster, NODE_1, 1);
    cluster.crash(NODE_1, 0);
    cluster.restart(NODE_1);
}
