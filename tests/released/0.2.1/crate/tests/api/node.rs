//! Additions to nodes, engines and their parts.

use amaters_cluster::encryption::KeyCommand;
use amaters_cluster::engine::{ClockAndRandom, Driver, Engine, NativeEngine, precompile};
use amaters_cluster::kv::{Slice, Write};
use amaters_cluster::transport::{ConnectionLimit, ConnectionSlot};
use amaters_cluster::witness::{DEFAULT_DELAY, WitnessState};
use amaters_cluster::{
    ApplyResult, Committed, Effect, Input, LogIndex, MemoryPersistence, RaftPersistence, RestoreError, SnapshotData,
    StateDigest, StateMachine,
};
use amaters_cluster_core::{ClusterConfig, DirectoryId, Instant, Node};
use pollster::block_on;

use crate::{builder, config, start};

/// A state machine with digests.
#[derive(Default)]
struct Counter {
    count: u64,
    captured: u64,
}

impl StateMachine for Counter {
    fn apply(&mut self, commands: &[Committed]) -> Vec<ApplyResult> {
        self.count += commands.len() as u64;
        vec![ApplyResult::new(); commands.len()]
    }

    fn query(&self, _query: &[u8]) -> ApplyResult {
        self.count.to_string().into()
    }

    fn digest(&self) -> Option<StateDigest> {
        Some(StateDigest(self.count.into()))
    }

    fn captured_digest(&self) -> Option<StateDigest> {
        Some(StateDigest(self.captured.into()))
    }

    fn capture(&mut self) {
        self.captured = self.count;
    }

    fn next_piece(&mut self, _max_bytes: usize) -> SnapshotData {
        SnapshotData { bytes: self.captured.to_le_bytes().to_vec(), last: true }
    }

    fn release(&mut self) {}

    fn clear(&mut self) {
        self.count = 0;
    }

    fn restore(&mut self, piece: &[u8]) -> Result<(), RestoreError> {
        self.count = u64::from_le_bytes(piece.try_into().map_err(|_| RestoreError::new("expected 8 bytes"))?);
        Ok(())
    }

    fn restored(&mut self) -> Result<(), RestoreError> {
        Ok(())
    }
}

#[test]
fn a_snapshot_has_the_digest_of_its_state() {
    let dir = tempfile::tempdir().expect("a directory");
    let on_disk = builder().data_dir(dir.path().join("data")).segment_size(4 << 20).without_encryption();
    let node = start(on_disk.state_machine(Counter::default));
    node.propose("count").expect("it commits");
    let snapshot = node.take_snapshot().expect("it is written").expect("the log has entries");
    let mut core = Node::new(config(1, vec![1])).expect("it is valid");
    let bytes = snapshot.read(0, snapshot.bytes() as usize).expect("it can be read");
    core.restore(&bytes, &mut Vec::new()).expect("it is valid");
    assert_eq!(core.restored_digest(), Some(StateDigest(1)));

    let status = node.status().expect("a status");
    let states = status.states;
    assert!(states.differing.is_empty() && !states.no_majority && states.differed == 0, "{states:?}");
    assert!(states.equal_at <= status.last_index);
    assert!(StateDigest(0xabc).to_string().ends_with("abc"));
}

#[test]
fn a_deletion_is_proposed_to_free_space() {
    let node = start(builder());
    node.propose("SET a 1").expect("it commits");
    let outcomes = block_on(node.handle().propose_to_free_space(vec![Write::Del(vec![Slice::new(b"a")]).encode()]));
    assert!(matches!(outcomes[..], [Ok(_)]), "{outcomes:?}");
    assert_ne!(node.query("GET a").expect("an answer"), "1");
}

/// A driver that drops all effects.
pub(crate) struct Idle;

impl Driver for Idle {
    fn carry_out(&mut self, _effect: Effect) -> Vec<Input> {
        Vec::new()
    }
}

/// Tries the new methods of an engine that was not started yet.
pub(crate) fn exercise(mut engine: impl Engine<Idle>) {
    engine.enable_witness(DEFAULT_DELAY).expect("it is in range");
    engine.recover(Vec::new()).expect("there is nothing");
    engine.remember(&[]).expect("there is nothing");
    engine.start().expect("it starts");
    engine.turn(Vec::new()).expect("a turn");
    let number = engine.take_witness_request().expect("it runs").map_or(0, |request| request.number);
    engine.witness_found(number, Ok(None)).expect("it runs");
    assert_ne!(engine.witness_status().expect("it runs").expect("it has a witness").state, WitnessState::Alone);
    assert_eq!(engine.states().expect("it runs").differed, 0);
}

#[test]
fn an_engine_and_the_bare_core_take_a_witness() {
    let ambient = ClockAndRandom { seed: Some(7), ..ClockAndRandom::system() };
    exercise(NativeEngine::new(config(1, vec![1, 2]), Idle, ambient).expect("it is set up"));
    assert!(!precompile(b"\0asm\x0d\0\x01\0").expect("an empty component").is_empty());

    let mut core = Node::new(config(1, vec![1, 2])).expect("it is valid");
    assert!(core.witness_status().is_none() && core.enable_witness(std::time::Duration::ZERO).is_err());
    core.enable_witness(DEFAULT_DELAY).expect("it is in range");
    core.start(Instant(0)).expect("it starts");
    core.adopt_directory(DirectoryId([7; 8]));
    let number = core.take_witness_request().map_or(0, |request| request.number);
    core.witness_found(Instant(0), number, Err("no connection".to_owned()));
    assert!(core.witness_status().is_some() && core.state_status().differing.is_empty());
    assert_eq!((core.clock_skew_ms(), core.status(Instant(0)).clock_skew_ms), (0, 0));
    assert_eq!((core.log().uncommitted_bytes(), core.log().iter_from(LogIndex(1)).clone().len()), (0, 0));
    assert!(core.bootstrap_from_log().is_err(), "it has no log");
    assert_eq!(ClusterConfig::default().witness(), None);
}

#[test]
fn the_oldest_connection_makes_room() {
    let limit = ConnectionLimit::new(1);
    assert!(limit.is_empty());
    let (mut oldest, _newest): (ConnectionSlot, _) = (limit.enter(), limit.clone().enter());
    block_on(oldest.evicted());
    assert_eq!(limit.len(), 1);
}

#[test]
fn key_commands_and_journals_have_new_methods() {
    let command = KeyCommand::new("vault", ["read".to_owned()]);
    assert_eq!((command.program(), command.line().as_str()), ("vault", "vault read"));
    MemoryPersistence::default().applied(LogIndex(0));
}
