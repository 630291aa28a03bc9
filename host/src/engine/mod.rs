//! Engines that run the consensus core: the sandboxed component, or the same core natively for
//! comparison.
//!
//! Given equal inputs, and equal time and seed from [`ClockAndRandom`], both produce the same
//! effects, byte for byte.

use std::sync::Arc;
use std::time::Duration;

use amaters_cluster_core::{
    ConfigError, Effect, Input, JournalError, Operation, SnapshotError, StateDigest, StateStatus, Status,
};
use thiserror::Error;

use crate::snapshot::StoredSnapshot;
use crate::witness::{WitnessObject, WitnessRequest, WitnessStatus};

mod accelerator;
mod bindings;
mod clock;
mod convert;
mod guest_limits;
mod imports;
mod key_handles;
mod native;
mod precompiled;
mod sandbox;
mod wasi;
mod wasm;

pub use clock::{Clock, SystemClock};
pub(crate) use guest_limits::in_one_line;
pub use native::NativeEngine;
pub use precompiled::precompile;
pub use sandbox::{COMPONENT, Sandbox, SandboxLimits};
pub use wasm::WasmEngine;
pub use wasmtime; // an embedding program's engine must have this version

/// The former name of [`ClockAndRandom`].
#[deprecated(since = "0.2.1", note = "renamed to `ClockAndRandom`")]
pub type Ambient = ClockAndRandom;

/// The former name of [`precompile`].
///
/// # Errors
/// As [`precompile`].
#[deprecated(since = "0.2.1", note = "renamed to `precompile`")]
pub fn compile_ahead(component: &[u8]) -> Result<Vec<u8>, EngineError> {
    precompile(component)
}

/// Carries out the core's effects on the node's thread. Must not block.
pub trait Driver: Send + 'static {
    /// Carries out one effect. Returns inputs that the core must receive at once: results of the
    /// state machine, and its captured state.
    fn carry_out(&mut self, effect: Effect) -> Vec<Input>;
}

/// A running core. The node's event loop passes inputs to it, and its effects go to the [`Driver`]
/// that it was created with.
pub trait Engine<D: Driver> {
    /// Passes operations of the journal to the core, oldest first, before [`Engine::start`].
    ///
    /// # Errors
    /// The journal is not valid for this node, or the guest failed.
    fn recover(&mut self, operations: Vec<Operation>) -> Result<(), EngineError>;

    /// Passes the next bytes of the newest snapshot to the core, in chunks of any size, before
    /// [`Engine::recover`]. After the last byte, the driver receives [`Effect::StateRestored`].
    ///
    /// # Errors
    /// [`EngineError::Snapshot`] if the snapshot is damaged or invalid; a new engine can then try
    /// an earlier one. Or the guest failed.
    fn restore(&mut self, bytes: &[u8]) -> Result<(), EngineError>;

    /// Compares the digest of the restored state with the one in its snapshot, after
    /// [`Engine::restore`] and before [`Engine::start`].
    ///
    /// # Errors
    /// [`EngineError::Snapshot`] if they differ. Or the guest failed.
    fn check_restored(&mut self, _digest: StateDigest) -> Result<(), EngineError> {
        Ok(())
    }

    /// Lists the other complete snapshots, after [`Engine::restore`] and before [`Engine::start`].
    /// The core removes those that it does not keep.
    ///
    /// # Errors
    /// The engine has already been started, or the guest failed.
    fn remember(&mut self, others: &[StoredSnapshot]) -> Result<(), EngineError>;

    /// Ends recovery.
    ///
    /// # Errors
    /// The engine has already been started, or the guest failed.
    fn start(&mut self) -> Result<(), EngineError>;

    /// Processes inputs in order, followed by a tick, which sends all due messages. Requires
    /// [`Engine::start`].
    ///
    /// # Errors
    /// The guest failed, and the engine can't be used any more.
    fn turn(&mut self, inputs: Vec<Input>) -> Result<(), EngineError>;

    /// Returns the core's status. Requires [`Engine::start`].
    ///
    /// # Errors
    /// The guest failed.
    fn status(&mut self) -> Result<Status, EngineError>;

    /// The part of the status that says whether the nodes' states are equal.
    ///
    /// # Errors
    /// The guest failed.
    fn states(&mut self) -> Result<StateStatus, EngineError> {
        Ok(self.status()?.states)
    }

    /// Lets the core use a [witness](crate::witness) once the other voter has been silent for
    /// `delay`. To be called before [`Engine::start`].
    ///
    /// # Errors
    /// The delay is out of range, the component is too old for a witness, or the guest failed.
    fn enable_witness(&mut self, _delay: Duration) -> Result<(), EngineError> {
        Err(EngineError::Setup("this engine can't use a witness".to_owned()))
    }

    /// The core's next request to the witness, if it has one. To be called after each turn.
    ///
    /// # Errors
    /// The guest failed.
    fn take_witness_request(&mut self) -> Result<Option<WitnessRequest>, EngineError> {
        Ok(None)
    }

    /// Answers a request with what its read has found, or why it has failed. The next turn acts on it.
    ///
    /// # Errors
    /// The guest failed.
    fn witness_found(
        &mut self,
        _number: u64,
        _outcome: Result<Option<WitnessObject>, String>,
    ) -> Result<(), EngineError> {
        Ok(())
    }

    /// What the core knows about the witness; `None` if neither it nor its cluster has one.
    ///
    /// # Errors
    /// The guest failed.
    fn witness_status(&mut self) -> Result<Option<WitnessStatus>, EngineError> {
        Ok(None)
    }

    /// The driver, for the event loop that owns the engine.
    fn driver(&mut self) -> &mut D;
}

/// Whether two consecutive inputs are passed to the core in a single call, because the WIT
/// interface takes inputs of this kind as a list. Inputs in a list have the same time.
fn share_a_call(one: &Input, next: &Input) -> bool {
    matches!(
        (one, next),
        (Input::Receive { .. }, Input::Receive { .. })
            | (Input::Propose { .. }, Input::Propose { .. })
            | (Input::Session { .. }, Input::Session { .. })
            | (Input::Read { .. }, Input::Read { .. })
            | (Input::StateDigest { .. }, Input::StateDigest { .. })
            | (Input::WallClock { .. }, Input::Tick)
    )
}

/// The time and randomness for a core.
pub struct ClockAndRandom {
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// The seed of the core's random numbers; `None` to use the system's random number generator. A
    /// replay uses the recorded seed.
    pub seed: Option<u64>,
}

impl ClockAndRandom {
    /// The clock and random numbers of the system.
    #[must_use]
    pub fn system() -> Self {
        Self { clock: Arc::new(SystemClock::default()), seed: None }
    }
}

/// Why an engine can't continue.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum EngineError {
    /// A setting is out of range.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// This node can't use the journal. The error says why.
    #[error(transparent)]
    Journal(JournalError),
    /// Like [`EngineError::Journal`], with the guest's message.
    #[error("the journal belongs to another node, or is incomplete: {0}")]
    JournalRefused(String),
    /// The snapshot is damaged or invalid.
    #[error("the snapshot can't be read: {0}")]
    Snapshot(String),
    /// The source of keys lacks a version that the log needs.
    #[error("{0}. Give this node the same keys as the others, and start it again")]
    MissingKey(String),
    /// The journal or a snapshot was changed without a valid key. The same error occurs if this
    /// node's keys differ from those that the data was written with.
    #[error(
        "{0}. Nothing was cut or repaired. First compare the fingerprints of this node's keys with those of another \
         node. If they differ, start this node with the correct keys. If they are equal, somebody or a failing disk \
         has changed this node's files: keep the directory for analysis, remove the node from its cluster, and add \
         it again with a new id and an empty directory"
    )]
    Tampered(String),
    /// This node's log contradicts that of another node.
    #[error(
        "{0}. This node has stopped, and nothing was cut. First copy this node's directory: it may have the only \
         copy of acknowledged writes. One of the two logs was changed or belongs to another cluster, or an older \
         copy of a directory was restored on some node. If several nodes have stopped and one leads, stop that one, \
         and start the others. Start a node whose log is wrong with an empty directory"
    )]
    Diverged(String),
    /// This node has bootstrapped a cluster alone, but another cluster counts it as a member.
    #[error("{0}")]
    SecondCluster(String),
    /// The state was lost, and a new instance must restore it.
    #[error("the state was lost: {0}")]
    StateLost(String),
    /// The state machine panicked or violated its contract. A restart would apply the same command
    /// again, so only a corrected state machine helps.
    #[error("the state machine failed: {0}")]
    StateMachine(String),
    /// The component can't be loaded or linked.
    #[error("the component can't be loaded: {0}")]
    Load(String),
    /// The guest trapped because of its limits or a bug. The engine can't be used any more.
    #[error("the component trapped: {0}")]
    Trap(String),
    /// The guest needs more memory than its limit. A new instance, built from the snapshot and the
    /// journal on disk, may need less.
    #[error("the component trapped: it requested {wanted} bytes of memory, and its limit is {limit}")]
    OutOfMemory {
        /// Total size that the guest requested.
        wanted: usize,
        /// [`SandboxLimits::memory`].
        limit: usize,
    },
    /// The log and the sessions on disk do not fit into the guest's memory.
    #[error(
        "the log and the sessions on disk need about {} MiB of memory, and the component may use {} MiB. Nothing \
         was changed: raise `SandboxLimits::memory` to {0} MiB or more, and `max_log_bytes` to half of it",
        .needed.div_ceil(1 << 20), .limit >> 20
    )]
    DataTooLarge {
        /// Approximate number of bytes that suffice.
        needed: usize,
        /// [`SandboxLimits::memory`].
        limit: usize,
    },
    /// The guest rejected its settings, or a call that came out of order.
    #[error("the component rejected its settings: {0}")]
    Setup(String),
    /// The system's random number generator failed.
    #[error("the system's random source failed: {0}")]
    Random(String),
    /// An engine's methods were called in the wrong order: a bug in the caller.
    #[error("the engine's methods were called in the wrong order: {0}")]
    OutOfOrder(&'static str),
}

impl From<JournalError> for EngineError {
    fn from(error: JournalError) -> Self {
        match error {
            JournalError::MissingKey(_) => Self::MissingKey(error.to_string()),
            JournalError::Chain(_) => Self::Tampered(error.to_string()),
            error => Self::Journal(error),
        }
    }
}

impl From<SnapshotError> for EngineError {
    fn from(error: SnapshotError) -> Self {
        match &error {
            SnapshotError::MissingKey(missing) => Self::MissingKey(format!("{error}: {missing}")),
            SnapshotError::Tampered(reason) => Self::Tampered(format!("{error}: {reason}")),
            _ => Self::Snapshot(error.to_string()),
        }
    }
}
