//! Flips every byte of a small data directory: each change is detected or harmless.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use amaters_cluster_core::{
    ClusterId, Config, Effect, EntryId, EntryKind, LogIndex, Node, NodeId, Operation, PersistentState, SnapshotPolicy,
};

use super::super::files::SnapshotDirectory;
use crate::durable::data_dir::{DataDir, Identity};
use crate::engine::EngineError;
use crate::kv::{Condition, KeyValue, Slice, Write};
use crate::log::StateMachine as _;
use crate::node::EngineKind;
use crate::node::RaftNode;
use crate::wal::tests::faulty::FaultyDisk;
use crate::wal::tests::support;
use crate::wal::{WalError, WalReader};

const SEGMENT: u64 = 16 << 10;

/// All recovered data: term and vote, the end of the log, and the state after all entries are
/// applied.
#[derive(Debug, PartialEq)]
struct RecoveredData {
    hard_state: PersistentState,
    last: EntryId,
    state: KeyValue,
}

fn config() -> Config {
    let mut config = Config::new(1, vec![1]);
    config.snapshots.policy = SnapshotPolicy::NEVER;
    config.snapshots.tail_entries = 5;
    (config.request_timeout, config.disk_stall_timeout) = (Duration::from_secs(60), Duration::from_secs(60));
    config
}

fn identity() -> Identity {
    Identity { cluster: "flips".to_owned(), node: NodeId(1), sealed: false, machine: String::new() }
}

fn write(node: &RaftNode, numbers: std::ops::Range<u32>) {
    let set = |n: u32| {
        let (key, value) = (format!("key {}", n % 50), format!("value {n}"));
        Write::Set {
            key: Slice::new(key.as_bytes()),
            value: Slice::new(value.as_bytes()),
            condition: Condition::Always,
            get: false,
        }
        .encode()
    };
    let outcomes = pollster::block_on(node.handle().propose(numbers.map(set).collect()));
    assert!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
}

/// Runs a node that writes, takes snapshots, compacts its journal, and stops cleanly.
fn run_a_node(dir: &Path) {
    let node = RaftNode::builder(config())
        .engine(EngineKind::Native)
        .data_dir(dir)
        .cluster("flips")
        .without_encryption()
        .segment_size(SEGMENT)
        .start()
        .unwrap();
    for round in 0..4 {
        write(&node, round * 100..round * 100 + 100);
        pollster::block_on(node.handle().take_snapshot()).unwrap();
    }
    write(&node, 400..540);
    node.shutdown().unwrap();
}

/// Copies journal and snapshots to an in-memory disk.
fn in_memory(dir: &Path) -> FaultyDisk {
    let disk = FaultyDisk::default();
    for part in ["wal", "snapshots"] {
        for file in fs::read_dir(dir.join(part)).unwrap() {
            let path = file.unwrap().path();
            disk.put(&Path::new("/").join(part).join(path.file_name().unwrap()), fs::read(&path).unwrap());
        }
    }
    disk
}

/// Recovers like a node: from the newest valid snapshot, and the journal.
fn recover(disk: &FaultyDisk) -> Result<RecoveredData, String> {
    let files = SnapshotDirectory::open(Arc::new(disk.clone()), super::dir()).map_err(|error| error.to_string())?;
    loop {
        let newest = files.list().map_err(|error| error.to_string())?.first().copied();
        let Some(newest) = newest else {
            return recover_journal(disk, Node::new(config()).unwrap(), KeyValue::default());
        };
        let bytes = files.read(newest.id, 0, usize::MAX).map_err(|error| error.to_string())?;
        match restore(&bytes) {
            Ok((node, state)) => return recover_journal(disk, node, state),
            Err(_) => files.put_aside(newest.id).map_err(|error| error.to_string())?,
        }
    }
}

fn restore(bytes: &[u8]) -> Result<(Node, KeyValue), EngineError> {
    let (mut node, mut state, mut effects, mut whole) =
        (Node::new(config()).unwrap(), KeyValue::default(), Vec::new(), false);
    let useless = |reason: String| EngineError::Snapshot(reason);
    node.restore(bytes, &mut effects).map_err(|error| useless(error.to_string()))?;
    for effect in effects {
        match effect {
            Effect::ClearState => state.clear(),
            Effect::RestoreState { piece } => state.restore(&piece).map_err(|error| useless(error.to_string()))?,
            Effect::StateRestored => {
                state.restored().map_err(|error| useless(error.to_string()))?;
                whole = true;
            }
            other => panic!("{other:?}"),
        }
    }
    if whole { Ok((node, state)) } else { Err(useless("it is cut short".to_owned())) }
}

fn recover_journal(disk: &FaultyDisk, mut node: Node, mut state: KeyValue) -> Result<RecoveredData, String> {
    let (_journal, operations, _) = support::open_with(disk, SEGMENT).map_err(|error| error.to_string())?;
    for operation in operations {
        node.recover(operation).map_err(|error| error.to_string())?;
    }
    let now = amaters_cluster_core::Instant(0);
    node.start(now).map_err(|error| error.to_string())?;
    let held = node.status(now).snapshots.latest.map_or(LogIndex::NONE, |id| id.index);
    for entry in node.log().iter_from(held.next()) {
        if let EntryKind::Command { payload, .. } = &entry.kind {
            state.write(entry.id, payload);
        }
    }
    Ok(RecoveredData { hard_state: node.persistent_state(), last: node.log().last(), state })
}

/// Whether the damaged byte was refused. If not, the recovered data must be unchanged.
fn is_refused(disk: &FaultyDisk, path: &Path, at: usize, mask: u8, expected: &RecoveredData) -> bool {
    let damaged = disk.copy();
    damaged.edit(path, |bytes| bytes[at] ^= mask);
    match recover(&damaged) {
        Ok(recovered) => {
            assert_eq!(&recovered, expected, "{} byte {at} ^ {mask:02x}", path.display());
            let copy = PathBuf::from("/wal/hard-state-0");
            assert_eq!(damaged.get(&copy), disk.get(&copy), "{} byte {at} ^ {mask:02x}", path.display());
            false
        }
        Err(_) => true,
    }
}

#[test]
fn h34_any_flipped_byte_of_journal_or_snapshots_is_refused_or_harmless() {
    flip_bytes(29);
}

#[test]
#[ignore = "needs more time than a quick run has"]
fn every_flipped_byte_of_journal_or_snapshots_is_refused_or_harmless() {
    flip_bytes(1);
}

/// Flips a bit in each of the first and last 64 bytes of each file, and in every `step`th byte between them.
fn flip_bytes(step: usize) {
    let dir = tempfile::tempdir().unwrap();
    run_a_node(dir.path());
    let disk = in_memory(dir.path());
    let expected = recover(&disk.copy()).expect("it is whole");
    assert!(expected.state != KeyValue::default() && expected.last.index.0 >= 440, "{:?}", expected.last);
    let (mut bytes, mut refused) = (0, 0);
    for path in disk.names() {
        let length = disk.get(&path).unwrap().len();
        for at in (0..length).filter(|at| *at < 64 || at + 64 >= length || at.is_multiple_of(step)) {
            bytes += 1;
            refused += usize::from(is_refused(&disk, &path, at, 1 << (at % 8), &expected));
        }
    }
    assert!(refused > 10_000 / step, "the journal's records are most of it: {refused} of {bytes}");
}

/// Appends a group with a vote to the journal, as left by a killed node: no later record proves
/// that it was durable. Returns its position.
fn add_a_vote(disk: &FaultyDisk) -> (PathBuf, std::ops::Range<usize>) {
    let (mut journal, operations, _) = support::open_with(disk, SEGMENT).unwrap();
    let state = operations
        .into_iter()
        .rev()
        .find_map(|it| if let Operation::HardState(bytes) = it { Some(bytes) } else { None });
    let mut state = state.expect("the node has voted for itself");
    state[1] += 1; // the term follows the version
    support::write(&mut journal, &[Operation::HardState(state)]).unwrap();
    drop(journal);
    let mut place = None;
    let read = WalReader::on(Arc::new(disk.clone()), support::dir()).read(|located| {
        let start = usize::try_from(located.offset).unwrap();
        let bytes = usize::try_from(located.record.body.record_bytes()?).unwrap();
        place = Some((support::file(located.segment), start..start + bytes));
        Ok::<_, WalError>(())
    });
    read.unwrap();
    place.expect("it was written")
}

#[test]
fn h34_any_flipped_byte_of_a_final_vote_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    run_a_node(dir.path());
    let disk = in_memory(dir.path());
    let before = recover(&disk).expect("it is whole");
    let (path, record) = add_a_vote(&disk);
    let expected = recover(&disk).expect("it is whole");
    assert_eq!(expected.hard_state.current_term.0, before.hard_state.current_term.0 + 1);
    for at in record {
        for mask in (0..8).map(|bit| 1 << bit).chain([0xff]) {
            assert!(is_refused(&disk, &path, at, mask, &expected), "byte {at} ^ {mask:02x}: the vote is forgotten");
        }
    }
    let copy = PathBuf::from("/wal/hard-state-0");
    for at in 0..disk.get(&copy).unwrap().len() {
        assert!(!is_refused(&disk, &copy, at, 1, &expected), "a damaged copy is written anew");
    }
}

#[test]
fn any_flipped_byte_of_an_identity_is_detected_or_harmless() {
    let dir = tempfile::tempdir().unwrap();
    run_a_node(dir.path());
    let held = DataDir::open(dir.path(), &identity()).unwrap();
    held.belongs_to(ClusterId([0xC1; 16]), false).unwrap();
    drop(held);
    let file = dir.path().join("identity");
    let whole = fs::read(&file).unwrap();
    for at in 0..whole.len() {
        // One mask changes the byte to `#`, which turns the rest of a line into a comment.
        for mask in (0..8).map(|bit| 1 << bit).chain([0xff, whole[at] ^ b'#']).filter(|mask| *mask != 0) {
            let mut damaged = whole.clone();
            damaged[at] ^= mask;
            fs::write(&file, &damaged).unwrap();
            let _ = fs::remove_file(dir.path().join("identity.damaged"));
            let Ok(found) = DataDir::open(dir.path(), &identity()) else { continue };
            let (cluster, is_noticed) = (found.cluster_id(), dir.path().join("identity.damaged").exists());
            assert!(
                is_noticed || cluster == ClusterId([0xC1; 16]),
                "byte {at} ^ {mask:02x}: {}",
                String::from_utf8_lossy(&damaged)
            );
        }
    }
}
