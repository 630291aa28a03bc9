//! Complete nodes, with files and state machines: mainly snapshots and repairs.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use amaters_cluster_core::{Config, NodeId, SnapshotPolicy, Status};

mod encrypted;

use super::{RaftNode, RaftNodeBuilder};
use crate::engine::Sandbox;
use crate::error::RaftError;
use crate::kv::{Condition, Query, Reply, Slice, Write};
use crate::node::runtime::EngineKind;
use crate::transport::MemoryNetwork;
use crate::wal::CorruptionPolicy;

/// The deadline for events. Only a failing test reaches it.
const PATIENCE: Duration = Duration::from_secs(60);

/// Takes a snapshot every `entries` entries, so that a test needs only a few entries to get one.
fn config(id: u64, voters: &[u64], entries: u64) -> Config {
    let mut config = Config::new(id, voters.to_vec());
    config.snapshots.policy = SnapshotPolicy { entries: Some(entries), bytes: None };
    config.snapshots.tail_entries = 10;
    // Each start of a cluster waits for an election, so these are only moderately long, and requests are repeated.
    (config.election_timeout_min, config.election_timeout_max) = (Duration::from_millis(500), Duration::from_secs(1));
    config.request_timeout = PATIENCE / 3;
    config.disk_stall_timeout = PATIENCE;
    config
}

/// A node with a data directory.
fn start(dir: &Path, config: Config, network: &MemoryNetwork) -> Result<RaftNode, RaftError> {
    let id = config.id;
    let network = network.clone();
    builder(dir, config).network(move |inlet| Ok(network.join(id, inlet))).start()
}

/// Runs the core natively, which is faster than the sandbox.
fn builder(dir: &Path, config: Config) -> RaftNodeBuilder {
    on_disk(dir, config).engine(EngineKind::Native)
}

fn sandboxed(dir: &Path, config: Config) -> RaftNodeBuilder {
    on_disk(dir, config).engine(EngineKind::Sandboxed(Sandbox::shared()))
}

fn on_disk(dir: &Path, config: Config) -> RaftNodeBuilder {
    RaftNode::builder(config).data_dir(dir).without_encryption().segment_size(64 << 10)
}

fn alone(dir: &Path, entries: u64) -> Result<RaftNode, RaftError> {
    start(dir, config(1, &[1], entries), &MemoryNetwork::default())
}

fn key(n: u32) -> String {
    format!("key {n}")
}

/// Repeats a request that a change of the leader has interrupted. A busy machine can cause one at any time.
fn despite_elections<T>(request: impl Fn() -> Result<T, RaftError>) -> T {
    let end = Instant::now() + PATIENCE;
    loop {
        let error = match request() {
            Ok(answer) => return answer,
            Err(error) => error,
        };
        let passes =
            error.is_retryable() || matches!(error, RaftError::UnknownOutcome { .. } | RaftError::StateReplaced);
        assert!(passes && Instant::now() < end, "{error:?}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

fn write(node: &RaftNode, numbers: std::ops::Range<u32>) {
    let set = |n: u32| {
        let (key, value) = (key(n), "v".repeat(200));
        Write::Set {
            key: Slice::new(key.as_bytes()),
            value: Slice::new(value.as_bytes()),
            condition: Condition::Always,
            get: false,
        }
        .encode()
    };
    despite_elections(|| {
        let outcomes = pollster::block_on(node.handle().propose(numbers.clone().map(set).collect()));
        outcomes.into_iter().try_for_each(|outcome| outcome.map(drop))
    });
}

fn count(node: &RaftNode) -> i64 {
    let answer = despite_elections(|| node.query(Query::DbSize.encode()));
    match Reply::decode(&answer) {
        Some(Reply::Integer(count)) => count,
        other => panic!("{other:?}"),
    }
}

fn wait_for(node: &RaftNode, what: &str, holds: impl Fn(&Status) -> bool) -> Status {
    let end = Instant::now() + PATIENCE;
    loop {
        let status = node.status().expect("a status");
        if holds(&status) {
            return status;
        }
        assert!(Instant::now() < end, "timed out: {what}: {status:?}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Writes this many keys at `writer`, no faster than `node` applies them and takes its snapshot of
/// every 100 entries. So the snapshots don't depend on the disk's speed, and none is due at the end.
fn write_in_step(writer: &RaftNode, node: &RaftNode, keys: u32) {
    for at in (0..keys).step_by(20) {
        write(writer, at..at + 20);
        let written = writer.status().expect("a status").applied_index;
        wait_for(node, "it has applied all, and no snapshot is due", |status| {
            let latest = status.snapshots.latest.map_or(0, |latest| latest.index.0);
            status.applied_index >= written
                && status.snapshots.taking.is_none()
                && status.applied_index.0 < latest + 100
        });
    }
}

/// Waits until these nodes can bring a node that lacks nearly all entries up to date only with a
/// snapshot.
fn wait_for_short_logs(nodes: &[RaftNode]) {
    for node in nodes {
        wait_for(node, "a snapshot has replaced the first entries", |status| status.first_index.0 > 50);
    }
}

/// Starts three nodes, stops the third once the cluster is bootstrapped, and returns the other two.
fn bootstrapped(start: &dyn Fn(u64) -> RaftNode) -> [RaftNode; 2] {
    let (nodes, third) = ([start(1), start(2)], start(3));
    for node in nodes.iter().chain([&third]) {
        wait_for(node, "it belongs to the cluster", |status| status.applied_index.0 > 0);
    }
    third.shutdown().unwrap();
    nodes
}

fn files(dir: &Path, suffix: &str) -> Vec<PathBuf> {
    let mut files: Vec<_> =
        fs::read_dir(dir).map_or_else(|_| Vec::new(), |all| all.map(|it| it.unwrap().path()).collect());
    files.retain(|path| path.to_str().unwrap().ends_with(suffix));
    files.sort();
    files
}

/// The directory of a node that wrote this many keys and has snapshots.
fn with_snapshots(keys: u32) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let node = alone(dir.path(), 100).unwrap();
    write_in_step(&node, &node, keys);
    // A shutdown would cancel the removal of the third newest.
    wait_for(&node, "two snapshots, and the older ones are removed", |status| {
        status.counters.snapshots_taken >= 2 && files(&dir.path().join("snapshots"), ".snap").len() <= 2
    });
    node.shutdown().unwrap();
    dir
}

#[test]
fn a_node_starts_from_its_newest_snapshot_and_removes_old_files() {
    let dir = with_snapshots(3000);
    assert!(files(&dir.path().join("snapshots"), ".snap").len() <= 2);
    let segments = files(&dir.path().join("wal"), ".wal");
    assert!(segments.len() < 6 && !segments[0].ends_with("0000000000000001.wal"), "{segments:?}");
    let node = alone(dir.path(), 100).unwrap();
    let status = node.status().unwrap();
    assert!(status.first_index.0 > 1 && status.snapshots.latest.is_some(), "{status:?}");
    assert_eq!(count(&node), 3000);
    write(&node, 3000..3100);
    node.shutdown().unwrap();
    assert_eq!(count(&alone(dir.path(), 100).unwrap()), 3100);
}

#[test]
fn a_damaged_snapshot_is_replaced_by_the_previous_one() {
    let dir = with_snapshots(1000);
    let snapshots = dir.path().join("snapshots");
    let newest = files(&snapshots, ".snap").pop().unwrap();
    let whole = fs::read(&newest).unwrap();
    for cut in [None, Some(whole.len() - 1), Some(whole.len() / 2), Some(0)] {
        let mut damaged = whole.clone();
        match cut {
            Some(length) => damaged.truncate(length),
            None => damaged[whole.len() / 2] ^= 1,
        }
        let dir = {
            let copy = tempfile::tempdir().unwrap();
            fs::copy(dir.path().join("identity"), copy.path().join("identity")).unwrap();
            for part in ["wal", "snapshots"] {
                fs::create_dir(copy.path().join(part)).unwrap();
                for file in files(&dir.path().join(part), "") {
                    fs::copy(&file, copy.path().join(part).join(file.file_name().unwrap())).unwrap();
                }
            }
            copy
        };
        fs::write(dir.path().join("snapshots").join(newest.file_name().unwrap()), damaged).unwrap();
        let node = alone(dir.path(), 1_000_000).unwrap();
        assert_eq!(count(&node), 1000, "{cut:?}");
        node.shutdown().unwrap();
        let bad = files(&dir.path().join("snapshots"), ".bad");
        assert_eq!(bad.len(), 1, "{cut:?}");
    }
}

#[test]
fn h69_a_snapshot_with_a_wrong_file_name_is_put_aside() {
    let dir = with_snapshots(1000);
    let snapshots = dir.path().join("snapshots");
    let all = files(&snapshots, ".snap");
    let newer = snapshots.join("0000000000ffffff-0000000000000001.snap");
    fs::rename(&all[0], &newer).unwrap();
    let node = alone(dir.path(), 1_000_000).unwrap();
    assert_eq!(count(&node), 1000);
    node.shutdown().unwrap();
    assert_eq!(files(&snapshots, ".snap"), all[1..], "the one that the node is from is still there");
    assert_eq!(files(&snapshots, ".bad").len(), 1);
}

/// Starts a node that takes no new snapshot, and checks that the start after it can still use the
/// snapshot before the newest.
fn falls_back_after_a_quiet_start(start: impl Fn(&Path) -> RaftNode) {
    let dir = with_snapshots(1000);
    let snapshots = dir.path().join("snapshots");
    let before = files(&snapshots, ".snap");
    assert_eq!(before.len(), 2);
    let node = start(dir.path());
    write(&node, 1000..1001);
    node.shutdown().unwrap();
    assert_eq!(files(&snapshots, ".snap"), before);
    let mut damaged = fs::read(&before[1]).unwrap();
    let middle = damaged.len() / 2;
    damaged[middle] ^= 1;
    fs::write(&before[1], damaged).unwrap();
    let node = start(dir.path());
    assert_eq!(count(&node), 1001);
    assert_eq!(
        node.status()
            .unwrap()
            .snapshots
            .latest
            .map(|id| format!("{:016x}-{:016x}.snap", id.index.0, id.term.0))
            .as_deref(),
        before[0].file_name().unwrap().to_str()
    );
}

#[test]
fn the_older_snapshot_is_kept_across_starts() {
    falls_back_after_a_quiet_start(|dir| alone(dir, 1_000_000).unwrap());
}

#[test]
fn without_a_valid_snapshot_a_node_refuses_to_start() {
    let dir = with_snapshots(1000);
    for file in files(&dir.path().join("snapshots"), ".snap") {
        fs::write(file, b"nonsense").unwrap();
    }
    for _ in 0..2 {
        let error = alone(dir.path(), 100).expect_err("entries are missing");
        let RaftError::Engine(error) = &error else { panic!("{error:?}") };
        assert!(error.to_string().contains("no snapshot"), "{error}");
    }
}

#[test]
fn a_snapshot_is_taken_on_request() {
    let dir = tempfile::tempdir().unwrap();
    let node = alone(dir.path(), 1_000_000).unwrap();
    write(&node, 0..500);
    pollster::block_on(node.handle().take_snapshot()).unwrap();
    let status = node.status().unwrap();
    let latest = status.snapshots.latest.expect("one is durable");
    assert!(latest.index.0 >= 500);
    assert_eq!(files(&dir.path().join("snapshots"), ".snap").len(), 1);
    pollster::block_on(node.handle().take_snapshot()).expect("there is one of everything already");
}

#[test]
fn a_follower_behind_the_log_receives_a_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let network = MemoryNetwork::default();
    let start = |id: u64| start(&dir.path().join(id.to_string()), config(id, &[1, 2, 3], 100), &network).unwrap();
    let nodes = bootstrapped(&start);
    for at in (0..1000).step_by(20) {
        write(&nodes[0], at..at + 20);
    }
    wait_for_short_logs(&nodes);
    let late = start(3);
    let status = wait_for(&late, "it has the snapshot", |status| status.counters.snapshots_installed > 0);
    assert!(status.first_index.0 > 1);
    assert_eq!(count(&late), 1000);
    write(&late, 1000..1020);
    late.shutdown().unwrap();
    assert_eq!(count(&start(3)), 1020);
    for node in nodes {
        node.shutdown().unwrap();
    }
}

#[test]
fn a_node_with_damaged_files_is_repaired_from_the_others() {
    for lost in ["wal", "snapshots"] {
        let dir = tempfile::tempdir().unwrap();
        let network = MemoryNetwork::default();
        let start = |id: u64| {
            let (dir, network) = (dir.path().join(id.to_string()), network.clone());
            let builder = builder(&dir, config(id, &[1, 2, 3], 100)).on_corruption(CorruptionPolicy::Repair);
            builder.network(move |inlet| Ok(network.join(NodeId(id), inlet))).start().unwrap()
        };
        let (nodes, third) = ([start(1), start(2)], start(3));
        write_in_step(&nodes[0], &third, 1000);
        wait_for(&third, "it has applied all", |status| {
            status.applied_index.0 >= 1000 && status.counters.snapshots_taken >= 2
        });
        third.shutdown().unwrap();
        let third_dir = dir.path().join("3");
        let files = files(&third_dir.join(lost), if lost == "wal" { ".wal" } else { ".snap" });
        for file in &files {
            let mut bytes = fs::read(file).unwrap();
            let used = bytes.iter().rposition(|byte| *byte != 0).unwrap_or_default();
            bytes[used / 2] ^= 1;
            fs::write(file, bytes).unwrap();
        }
        let third = start(3);
        write(&nodes[0], 1000..1020);
        wait_for(&third, "it has repaired itself", |status| !status.returning && status.applied_index.0 > 1000);
        assert_eq!(count(&third), 1020, "{lost}");
        assert!(third_dir.join("wal.damaged").exists());
        third.shutdown().unwrap();
        let third = start(3);
        assert!(!third.status().unwrap().returning, "it remembers that this has ended");
        assert_eq!(count(&third), 1020, "{lost}");
    }
}

#[test]
fn the_sandboxed_core_keeps_the_older_snapshot_across_starts() {
    let network = MemoryNetwork::default();
    falls_back_after_a_quiet_start(|dir| {
        let network = network.clone();
        sandboxed(dir, config(1, &[1], 1_000_000))
            .network(move |inlet| Ok(network.join(NodeId(1), inlet)))
            .start()
            .unwrap()
    });
}

#[test]
fn the_sandboxed_core_takes_sends_installs_and_reads_snapshots() {
    let dir = tempfile::tempdir().unwrap();
    let network = MemoryNetwork::default();
    let start = |id: u64| {
        let builder = sandboxed(&dir.path().join(id.to_string()), config(id, &[1, 2, 3], 100));
        let network = network.clone();
        builder.network(move |inlet| Ok(network.join(id.into(), inlet))).start().unwrap()
    };
    let nodes = bootstrapped(&start);
    write_in_step(&nodes[0], &nodes[1], 600);
    pollster::block_on(nodes[1].handle().take_snapshot()).unwrap();
    wait_for_short_logs(&nodes);
    let late = start(3);
    wait_for(&late, "it has the snapshot", |status| status.counters.snapshots_installed > 0);
    assert_eq!(count(&late), 600);
    late.shutdown().unwrap();
    assert_eq!(count(&start(3)), 600);
}
