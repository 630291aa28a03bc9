//! The sandboxed core: a component under wasmtime.
//!
//! An instance has a clock, random numbers and the interfaces of `wit/`, and nothing else. Each
//! interface is linked by name, so a component with other imports can't be loaded. Memory and the
//! duration of calls are limited.

use std::sync::Arc;
use std::time::Duration;

use amaters_cluster_core::{Config, Input, Operation, StateDigest, StateStatus, Status};
use wasmtime::{Store, Trap, UpdateDeadline};

use super::bindings::RaftNode;
use super::bindings::checking::RestoredExports;
use super::bindings::checking::exports::amaters::cluster::restored;
use super::bindings::exports::amaters::cluster::node as guest;
use super::bindings::later::LaterExports;
use super::bindings::later::exports::amaters::cluster::{clock, states};
use super::bindings::with_witness::WitnessExports;
use super::convert::{
    SetupFailed, halves, lent_change, lent_config, lent_envelope, lent_keys, lent_proposal, lent_voters, read_token,
    session_request, snapshot_id, state_digest, stored_snapshot,
};
use super::guest_limits::LimitExceeded;
use super::imports::{InstanceState, linker};
use super::key_handles::KeyHandles;
use super::sandbox::{EpochTicker, Sandbox};
use super::{ClockAndRandom, Driver, Engine, EngineError, share_a_call};
use crate::snapshot::StoredSnapshot;
use crate::witness::{WitnessOutcome, WitnessRequest, WitnessStatus};

mod witness;

/// An instance of the component.
pub struct WasmEngine<D: Driver> {
    store: Store<InstanceState<D>>,
    exports: guest::Guest,
    /// The interface that compares the nodes' states. `None` if the component is older than the
    /// interface; its states are then not compared.
    states: Option<states::Guest>,
    /// The interface that compares the clock with the log's time. `None` as above.
    clock: Option<clock::Guest>,
    /// The interface that checks the digest of a restored state. `None` as above.
    restored: Option<restored::Guest>,
    witness: witness::WitnessInterface,
    epochs_per_call: u64,
    limits: super::SandboxLimits,
    /// Increments the engine's epoch. Without it, calls would have no time limit.
    _ticker: Option<Arc<EpochTicker>>,
}

impl<D: Driver> WasmEngine<D> {
    /// Creates and configures an instance of the component. The seed comes from `ambient`; the one
    /// in `config` is ignored.
    ///
    /// # Errors
    /// A setting is out of range, the component requires other imports, or it failed.
    pub fn new(sandbox: &Sandbox, config: &Config, driver: D, ambient: ClockAndRandom) -> Result<Self, EngineError> {
        config.validate()?;
        let load = |error: wasmtime::Error| EngineError::Load(format!("{error:#}"));
        let engine = sandbox.component.engine();
        let linker = linker(engine).map_err(load)?;
        let mut host = InstanceState::new(driver, ambient, sandbox.limits.memory);
        host.keys =
            config.encryption.as_ref().map_or_else(KeyHandles::default, |encryption| KeyHandles::new(&encryption.keys));
        host.offer.open = sandbox.offers_aes;
        let mut store = Store::new(engine, host);
        store.limiter(|host| &mut host.meter);
        let epochs_per_call = sandbox.epochs_per_call();
        store.set_epoch_deadline(epochs_per_call);
        // Time in the state machine does not count: if it ended the instance, the next one, and
        // those of all other nodes, would fail at the same commands.
        let epochs = sandbox.clone();
        store.epoch_deadline_callback(move |mut context| {
            match epochs.epochs_for(std::mem::take(&mut context.data_mut().machine_time)) {
                0 => Err(Trap::Interrupt.into()),
                more => Ok(UpdateDeadline::Continue(more)),
            }
        });
        let instance = linker.instantiate(&mut store, &sandbox.component).map_err(load)?;
        let exports = RaftNode::new(&mut store, &instance).map_err(load)?.amaters_cluster_node().clone();
        let later = LaterExports::new(&mut store, &instance).ok();
        let witness = WitnessExports::new(&mut store, &instance).ok().map(|it| it.amaters_cluster_witness().clone());
        let restored = RestoredExports::new(&mut store, &instance).ok().map(|it| it.amaters_cluster_restored().clone());
        let mut this = Self {
            store,
            exports,
            states: later.as_ref().map(|later| later.amaters_cluster_states().clone()),
            clock: later.as_ref().map(|later| later.amaters_cluster_clock().clone()),
            restored,
            witness,
            epochs_per_call,
            limits: sandbox.limits,
            _ticker: sandbox.ticker.clone(),
        };
        let voters = lent_voters(config);
        let configured = this.call(|exports, store| exports.call_configure(store, lent_config(config, &voters)));
        // The guest requests keys only during its setup, so the host wipes its copies now.
        this.store.data_mut().keys = KeyHandles::default();
        configured?.map_err(SetupFailed)?;
        if let Some(states) = this.states.clone().filter(|_| !config.state_machine.is_empty()) {
            let identified = this.call(|_, store| states.call_identify(store, &config.state_machine))?;
            identified.map_err(EngineError::Load)?;
        }
        Ok(this)
    }

    /// Calls an export within the limits, and converts a trap into an error.
    fn call<T>(
        &mut self,
        act: impl FnOnce(&guest::Guest, &mut Store<InstanceState<D>>) -> wasmtime::Result<T>,
    ) -> Result<T, EngineError> {
        self.store.set_epoch_deadline(self.epochs_per_call);
        self.store.data_mut().meter.refused = None;
        self.store.data_mut().last_error = None;
        self.store.data_mut().machine_time = Duration::ZERO;
        self.store.data_mut().guest_limits.begin_call();
        act(&self.exports, &mut self.store).map_err(|error| self.reason(&error))
    }

    fn reason(&mut self, error: &wasmtime::Error) -> EngineError {
        let host = self.store.data_mut();
        let trap = error.downcast_ref::<Trap>();
        let exceeded = error.downcast_ref::<LimitExceeded>();
        if let Some(wanted) = host.meter.refused
            && exceeded.is_none()
            && trap != Some(&Trap::Interrupt)
        {
            return EngineError::OutOfMemory { wanted, limit: self.limits.memory };
        }
        EngineError::Trap(if let Some(exceeded) = exceeded {
            format!("it wants its host to keep too much: {exceeded}")
        } else if trap == Some(&Trap::Interrupt) {
            format!("a call did not return within {} ms", self.limits.call_deadline.as_millis())
        } else if let Some(words) = host.last_error.take() {
            words
        } else if let Some(trap) = trap {
            trap.to_string()
        } else {
            format!("{error:#}")
        })
    }
}

impl<D: Driver> Engine<D> for WasmEngine<D> {
    fn recover(&mut self, operations: Vec<Operation>) -> Result<(), EngineError> {
        let lent: Vec<_> = operations.iter().map(Into::into).collect();
        Ok(self.call(|exports, store| exports.call_recover(store, &lent))?.map_err(SetupFailed)?)
    }

    fn restore(&mut self, bytes: &[u8]) -> Result<(), EngineError> {
        Ok(self.call(|exports, store| exports.call_restore(store, bytes))?.map_err(SetupFailed)?)
    }

    fn check_restored(&mut self, digest: StateDigest) -> Result<(), EngineError> {
        let Some(restored) = self.restored.clone() else { return Ok(()) };
        self.call(|_, store| restored.call_check(store, halves(digest)))?.map_err(EngineError::Snapshot)
    }

    fn remember(&mut self, others: &[StoredSnapshot]) -> Result<(), EngineError> {
        let others: Vec<_> = others.iter().map(|other| stored_snapshot(*other)).collect();
        Ok(self.call(|exports, store| exports.call_remember(store, &others))?.map_err(SetupFailed)?)
    }

    fn start(&mut self) -> Result<(), EngineError> {
        Ok(self.call(|exports, store| exports.call_start(store))?.map_err(SetupFailed)?)
    }

    fn turn(&mut self, inputs: Vec<Input>) -> Result<(), EngineError> {
        let guest_limits = &mut self.store.data_mut().guest_limits;
        inputs.iter().for_each(|input| match input {
            Input::Persisted { ticket } => guest_limits.persisted(*ticket),
            Input::SnapshotRead { .. } => guest_limits.answered(),
            _ => {}
        });
        for together in inputs.chunk_by(share_a_call) {
            if let [Input::StateDigest { .. } | Input::StateCaptured { .. }, ..] = together {
                let Some(states) = self.states.clone() else { continue };
                self.call(|_, store| match together {
                    [Input::StateCaptured { digest, pieces }] => {
                        states.call_captured(store, halves(*digest), pieces.map(halves))
                    }
                    digests => states.call_report(store, &lent(digests, state_digest)),
                })?;
            } else {
                self.call(|exports, store| give(exports, store, together))?;
            }
        }
        self.call(|exports, store| exports.call_tick(store))
    }

    fn status(&mut self) -> Result<Status, EngineError> {
        let status: Status = self.call(|exports, store| exports.call_status(store))?.into();
        let Some(clock) = self.clock.clone() else { return Ok(status) };
        let clock_skew_ms = self.call(|_, store| clock.call_skew_ms(store))?;
        Ok(Status { states: self.states()?, clock_skew_ms, ..status })
    }

    fn states(&mut self) -> Result<StateStatus, EngineError> {
        let Some(states) = self.states.clone() else { return Ok(StateStatus::default()) };
        Ok(self.call(|_, store| states.call_status(store))?.into())
    }

    fn enable_witness(&mut self, delay: Duration) -> Result<(), EngineError> {
        self.call_enable_witness(delay)
    }

    fn take_witness_request(&mut self) -> Result<Option<WitnessRequest>, EngineError> {
        self.call_take_witness_request()
    }

    fn witness_found(&mut self, number: u64, outcome: WitnessOutcome) -> Result<(), EngineError> {
        self.call_witness_found(number, outcome)
    }

    fn witness_status(&mut self) -> Result<Option<WitnessStatus>, EngineError> {
        self.call_witness_status()
    }

    fn driver(&mut self) -> &mut D {
        &mut self.store.data_mut().driver
    }
}

/// Passes a group of inputs to the guest in a single call.
fn give<D: Driver>(
    exports: &guest::Guest,
    store: &mut Store<InstanceState<D>>,
    inputs: &[Input],
) -> wasmtime::Result<()> {
    let Some(first) = inputs.first() else { return Ok(()) };
    match first {
        Input::Tick => exports.call_tick(store),
        // The component reads the clock itself, and its calls of the state machine return the
        // results directly.
        Input::WallClock { .. } | Input::WakeAt { .. } | Input::Applied { .. } | Input::StateRead { .. } => Ok(()),
        // `turn` passes these through the `states` interface.
        Input::StateDigest { .. } | Input::StateCaptured { .. } => Ok(()),
        Input::Receive { .. } => exports.call_receive(store, &lent(inputs, lent_envelope)),
        Input::Propose { .. } => exports.call_propose(store, &lent(inputs, lent_proposal)),
        Input::Session { .. } => exports.call_session(store, &lent(inputs, session_request)),
        Input::Read { .. } => exports.call_read(store, &lent(inputs, read_token)),
        Input::Transfer { token, to } => exports.call_transfer(store, token.0, (!to.is_none()).then_some(to.0)),
        Input::ChangeMembership { token, change } => {
            exports.call_change_membership(store, token.0, lent_change(change, &mut Vec::new()))
        }
        Input::RotateKey { token, version } => exports.call_rotate_key(store, token.0, version.0),
        Input::KeysLoaded { keys } => exports.call_keys_loaded(store, &lent_keys(keys)),
        Input::Persisted { ticket } => exports.call_persisted(store, ticket.0),
        Input::DiskSpace { full } => exports.call_disk_space(store, *full),
        Input::TakeSnapshot { token } => exports.call_take_snapshot(store, token.0),
        Input::SnapshotWritten { id, end } => exports.call_snapshot_written(store, snapshot_id(*id), *end),
        Input::SnapshotStored { id } => exports.call_snapshot_stored(store, snapshot_id(*id)),
        Input::SnapshotRead { id, reader, offset, bytes } => {
            exports.call_snapshot_read(store, snapshot_id(*id), reader.0, *offset, bytes)
        }
        Input::SnapshotFailed { id, reason } => exports.call_snapshot_failed(store, snapshot_id(*id), reason),
    }
}

/// Converts inputs of one kind into a list for the WIT interface.
fn lent<'i, T>(inputs: &'i [Input], lend: impl Fn(&'i Input) -> Option<T>) -> Vec<T> {
    inputs.iter().filter_map(lend).collect()
}

#[cfg(test)]
mod tests;
