//! Members with different limits for the log in memory: each keeps to its own.

use std::time::Duration;

use amaters_cluster_core::{Config, NodeId, Rejection, SnapshotPolicy, Token};
use ukehi_sim::cluster::{Cluster, RequestOutcome};

const MS: Duration = Duration::from_millis(1);
const NODE_1: NodeId = NodeId(1);
const NODE_2: NodeId = NodeId(2);
const NODE_3: NodeId = NodeId(3);
const COMMAND: usize = 1000;
/// The log limit of the member with the least memory, in bytes.
const LEAST: usize = 128 << 10;
const BATCH: usize = 16 << 10;

/// A cluster led by node 1. The log of node 3 has a much lower limit than those of the others.
fn uneven() -> Cluster {
    let mut cluster = Cluster::with(3, |config: &mut Config| {
        config.max_command_bytes = 4096;
        config.max_batch_bytes = BATCH;
        config.max_log_bytes = if config.id == NODE_3 { LEAST } else { 64 << 20 };
        config.snapshots.chunk_bytes = 4096;
    });
    cluster.elect(NODE_1);
    cluster
}

/// Advances the cluster by 10 ms. Node 3 processes snapshots slowly: it gets a single answer from
/// its storage or state machine.
fn step(cluster: &mut Cluster) {
    step_without_answer(cluster);
    cluster.answer(NODE_3);
}

fn step_without_answer(cluster: &mut Cluster) {
    cluster.advance(10 * MS);
    for _ in 0..4 {
        cluster.tick_all();
        for id in cluster.ids() {
            cluster.complete_all(id);
            while id != NODE_3 && cluster.answer(id) {}
        }
        for _ in 0..cluster.pool().len() {
            cluster.deliver(0);
        }
    }
}

fn log_bytes(cluster: &Cluster, id: NodeId) -> usize {
    cluster.node(id).map_or(0, |node| node.log().bytes())
}

/// Writes for `steps` steps. Returns the requests, and the maximum size of node 3's log in bytes.
fn write(cluster: &mut Cluster, steps: usize) -> (Vec<Token>, usize) {
    let (mut tokens, mut most) = (Vec::new(), 0);
    for _ in 0..steps {
        tokens.extend((0..10).map(|_| cluster.propose(NODE_1, vec![b'x'; COMMAND])));
        step(cluster);
        most = most.max(log_bytes(cluster, NODE_3));
    }
    (tokens, most)
}

fn count(cluster: &Cluster, tokens: &[Token], is: impl Fn(RequestOutcome) -> bool) -> usize {
    tokens.iter().filter(|token| cluster.outcome(**token).is_some_and(&is)).count()
}

#[test]
fn a_follower_keeps_to_its_own_memory_limit_while_the_others_commit() {
    let mut cluster = uneven();
    let (tokens, most) = write(&mut cluster, 300);
    println!("{} bytes were written, and node 3 had {most} at most", tokens.len() * COMMAND);
    assert!(most <= LEAST + BATCH, "{most} bytes, and {LEAST} are allowed");
    step(&mut cluster);
    assert_eq!(count(&cluster, &tokens, |it| matches!(it, RequestOutcome::Applied(_))), tokens.len());
    cluster.run(Duration::from_secs(5));
    assert_eq!(cluster.member(NODE_3).machine.len(), tokens.len(), "it has caught up");
}

#[test]
fn a_small_follower_that_is_needed_for_a_majority_slows_clients_down() {
    let mut cluster = uneven();
    cluster.crash(NODE_2, 0);
    let (tokens, most) = write(&mut cluster, 300);
    let done = count(&cluster, &tokens, |it| matches!(it, RequestOutcome::Applied(_)));
    println!("{done} of {} were done, and node 3 had {most} bytes at most", tokens.len());
    assert!(most <= LEAST + BATCH, "{most} bytes, and {LEAST} are allowed");
    assert!(done > 100, "{done}");
    assert_eq!(cluster.leader(), Some(NODE_1));
}

/// Node 3 restores a snapshot of node 1. Meanwhile node 2, which has the whole log, becomes leader.
#[test]
fn a_follower_keeps_to_its_limit_while_it_restores_a_snapshot() {
    let mut cluster = Cluster::with(3, |config: &mut Config| {
        config.max_command_bytes = 4096;
        config.max_batch_bytes = BATCH;
        config.max_log_bytes = if config.id == NODE_3 { LEAST } else { 64 << 20 };
        config.snapshots.chunk_bytes = 4096;
        match config.id {
            NODE_1 => config.snapshots.tail_entries = 0,
            NODE_2 => config.snapshots.policy = SnapshotPolicy::NEVER,
            _ => {}
        }
    });
    cluster.elect(NODE_1);
    cluster.crash(NODE_3, 0);
    write(&mut cluster, 100);
    cluster.take_snapshot(NODE_1);
    cluster.settle();
    cluster.restart(NODE_3);
    let restores = |cluster: &Cluster| {
        let member = cluster.member(NODE_3);
        member.node.as_ref().is_some_and(|node| node.status(member.clock).snapshots.restoring)
    };
    while !restores(&cluster) {
        step(&mut cluster);
    }
    cluster.transfer(NODE_1, NODE_2);
    for _ in 0..100 {
        step_without_answer(&mut cluster);
    }
    assert!(cluster.leader() == Some(NODE_2) && restores(&cluster));
    let bytes = log_bytes(&cluster, NODE_3);
    assert!(bytes <= LEAST + BATCH, "{bytes} bytes, and {LEAST} are allowed");
    cluster.run(Duration::from_secs(5));
    assert_eq!(cluster.member(NODE_3).machine.len(), 1000, "it has caught up");
}

#[test]
fn without_snapshots_writes_are_refused_once_most_members_are_full() {
    let mut cluster = Cluster::with(3, |config: &mut Config| {
        config.max_command_bytes = 4096;
        config.max_log_bytes = if config.id == NODE_1 { 64 << 20 } else { LEAST };
        config.snapshots.policy = SnapshotPolicy::NEVER;
    });
    cluster.elect(NODE_1);
    let write = |cluster: &mut Cluster| {
        let token = cluster.propose(NODE_1, vec![b'x'; COMMAND]);
        cluster.run(100 * MS);
        cluster.outcome(token)
    };
    let refusal = (0..200).find_map(|_| write(&mut cluster).filter(|it| !matches!(it, RequestOutcome::Applied(_))));
    assert_eq!(refusal, Some(RequestOutcome::Rejected(Rejection::DiskFull)));
    for id in [NODE_2, NODE_3] {
        assert!((LEAST - 2 * COMMAND..=LEAST).contains(&log_bytes(&cluster, id)), "{}", log_bytes(&cluster, id));
    }
    cluster.take_snapshot(NODE_2);
    cluster.run(Duration::from_secs(3));
    assert!(matches!(write(&mut cluster), Some(RequestOutcome::Applied(_))), "a snapshot has made room");
}

#[test]
fn a_leader_limits_its_uncommitted_entries() {
    const WRITES: usize = 40 << 10;
    let mut cluster = uneven();
    // Followers answer heartbeats, but their disks are stalled.
    cluster.member_mut(NODE_2).disk_stalled = true;
    cluster.member_mut(NODE_3).disk_stalled = true;
    let tokens: Vec<_> = (0..WRITES).map(|_| cluster.propose(NODE_1, vec![b'x'; COMMAND])).collect();
    cluster.run(Duration::from_secs(3));
    let bytes = log_bytes(&cluster, NODE_1);
    assert!((15 << 20..18 << 20).contains(&bytes), "{bytes}");
    let refused = count(&cluster, &tokens, |it| it == RequestOutcome::Rejected(Rejection::Overloaded));
    assert!(refused > WRITES / 2, "{refused}: these are safe to try again");
}
