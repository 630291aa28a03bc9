//! The core without a sandbox, to measure the sandbox's overhead.

use std::sync::Arc;
use std::time::Duration;

use amaters_cluster_core::sealing::Boot;
use amaters_cluster_core::{
    Config, Effect, Encryption, Input, Instant, Node, Operation, Payload, StateDigest, StateStatus, Status,
};

use super::{Clock, ClockAndRandom, Driver, Engine, EngineError, share_a_call};
use crate::snapshot::StoredSnapshot;
use crate::witness::{WitnessOutcome, WitnessRequest, WitnessStatus};

/// The core, linked natively into this process.
pub struct NativeEngine<D> {
    node: Node,
    started: bool,
    clock: Arc<dyn Clock>,
    driver: D,
    effects: Vec<Effect>,
}

impl<D: Driver> NativeEngine<D> {
    /// Creates a core. The seed comes from `ambient`, and the boot id for encryption from the
    /// system's random number generator; those in `config` are ignored.
    ///
    /// # Errors
    /// A setting is out of range, or the system's random number generator failed.
    pub fn new(config: Config, driver: D, ambient: ClockAndRandom) -> Result<Self, EngineError> {
        let drawn = || getrandom::u64().map_err(|error| EngineError::Random(error.to_string()));
        let seed = ambient.seed.map_or_else(drawn, Ok)?;
        let encryption = config.encryption.map(with_new_boot).transpose()?;
        let node = Node::new(Config { seed, encryption, ..config })?;
        Ok(Self { node, started: false, clock: ambient.clock, driver, effects: Vec::new() })
    }

    /// Carries out the core's effects. Results that the core needs at once are passed to it with an
    /// unchanged time, like in the component.
    fn carry_out(&mut self, now: Instant) {
        let mut answers = Vec::new();
        for mut effect in self.effects.drain(..) {
            if let Effect::Apply { commands } = &mut effect {
                // As in the component, a command that the state machine keeps does not keep its message.
                commands.iter_mut().for_each(|it| it.command = Payload::copy_from_slice(&it.command));
            }
            answers.extend(self.driver.carry_out(effect));
        }
        for answer in answers {
            self.node.step(now, answer, &mut self.effects);
        }
    }

    fn must_be_started(&self, started: bool) -> Result<(), EngineError> {
        match (started, self.started) {
            (true, false) => Err(EngineError::OutOfOrder("it has to be started first")),
            (false, true) => Err(EngineError::OutOfOrder("it is started already")),
            _ => Ok(()),
        }
    }
}

impl<D: Driver> Engine<D> for NativeEngine<D> {
    fn recover(&mut self, operations: Vec<Operation>) -> Result<(), EngineError> {
        self.must_be_started(false)?;
        for operation in operations {
            self.node.recover(operation)?;
        }
        Ok(())
    }

    fn restore(&mut self, bytes: &[u8]) -> Result<(), EngineError> {
        self.must_be_started(false)?;
        let restored = self.node.restore(bytes, &mut self.effects);
        self.carry_out(Instant::default());
        Ok(restored?)
    }

    fn check_restored(&mut self, digest: StateDigest) -> Result<(), EngineError> {
        self.must_be_started(false)?;
        self.node.check_restored(digest).map_err(|error| EngineError::Snapshot(error.reason))
    }

    fn remember(&mut self, others: &[StoredSnapshot]) -> Result<(), EngineError> {
        self.must_be_started(false)?;
        self.node.remember(others);
        Ok(())
    }

    fn start(&mut self) -> Result<(), EngineError> {
        self.must_be_started(false)?;
        self.node.start(self.clock.now())?;
        self.started = true;
        Ok(())
    }

    fn turn(&mut self, inputs: Vec<Input>) -> Result<(), EngineError> {
        self.must_be_started(true)?;
        let time = self.clock.wall_time();
        let mut inputs = inputs.into_iter().chain([Input::WallClock { time }, Input::Tick]).peekable();
        // Like in the component, inputs that are passed in one call have the same time.
        let mut now = self.clock.now();
        while let Some(input) = inputs.next() {
            let ends_call = inputs.peek().is_none_or(|next| !share_a_call(&input, next));
            self.node.step(now, input, &mut self.effects);
            if ends_call {
                self.carry_out(now);
                now = self.clock.now();
            }
        }
        Ok(())
    }

    fn status(&mut self) -> Result<Status, EngineError> {
        self.must_be_started(true)?;
        Ok(self.node.status(self.clock.now()))
    }

    fn states(&mut self) -> Result<StateStatus, EngineError> {
        self.must_be_started(true)?;
        Ok(self.node.state_status())
    }

    fn enable_witness(&mut self, delay: Duration) -> Result<(), EngineError> {
        self.must_be_started(false)?;
        Ok(self.node.enable_witness(delay)?)
    }

    fn take_witness_request(&mut self) -> Result<Option<WitnessRequest>, EngineError> {
        Ok(self.node.take_witness_request())
    }

    fn witness_found(&mut self, number: u64, outcome: WitnessOutcome) -> Result<(), EngineError> {
        self.must_be_started(true)?;
        self.node.witness_found(self.clock.now(), number, outcome);
        Ok(())
    }

    fn witness_status(&mut self) -> Result<Option<WitnessStatus>, EngineError> {
        self.must_be_started(true)?;
        Ok(self.node.witness_status())
    }

    fn driver(&mut self) -> &mut D {
        &mut self.driver
    }
}

/// Each instance draws its own boot id. If two shared one, they would encrypt different payloads
/// with the same key and nonce.
fn with_new_boot(encryption: Encryption) -> Result<Encryption, EngineError> {
    let mut boot = Boot::default();
    getrandom::fill(&mut boot.0).map_err(|error| EngineError::Random(error.to_string()))?;
    Ok(Encryption { boot, ..encryption })
}
