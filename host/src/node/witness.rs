//! Connects a node's core to its witness. Requests run on a thread of their own, so that no name
//! lookup, TLS handshake or slow answer delays a turn. Their outcomes return through the inbox.

use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle as Requests;
use tokio::sync::oneshot;

use super::effects::EffectHandler;
use super::inbox::Inbox;
use super::own_runtime::OwnRuntime;
use crate::engine::{Engine, EngineError};
use crate::witness::{AnyWitness, AtomicityCheck, WitnessOutcome, WitnessRequest, WitnessStatus};

type NodeEngine<'a> = dyn Engine<EffectHandler> + Send + 'a;

/// An input of the inbox that concerns the witness.
pub(crate) enum WitnessInput {
    /// The outcome of a request that this instance of the core has made.
    Found { instance: u64, number: u64, outcome: WitnessOutcome },
    /// A caller waits for the status.
    Status(oneshot::Sender<Option<WitnessStatus>>),
}

/// A node's witness, and the thread of its requests.
pub(crate) struct WitnessLink {
    witness: Arc<dyn AnyWitness>,
    check: Arc<AtomicityCheck>,
    delay: Duration,
    inbox: Arc<Inbox>,
    requests: Requests,
    /// Counts the instances of the core, each of which numbers its requests anew.
    instance: u64,
    /// Dropping this ends the thread, and all open requests.
    _running: oneshot::Sender<()>,
}

impl WitnessLink {
    pub(super) fn start(witness: Arc<dyn AnyWitness>, delay: Duration, inbox: Arc<Inbox>) -> Result<Self, EngineError> {
        let failed = |error| EngineError::Load(format!("the thread of the witness can't be started: {error}"));
        let runtime = OwnRuntime::new().map_err(failed)?;
        let (requests, (_running, ended)) = (runtime.get().handle().clone(), oneshot::channel());
        let run = move || _ = runtime.get().block_on(ended); // always an error: the sender is only dropped
        std::thread::Builder::new().name("witness".to_owned()).spawn(run).map_err(failed)?;
        Ok(Self { witness, check: Arc::default(), delay, inbox, requests, instance: 0, _running })
    }

    /// Lets a new instance of the core use the witness.
    pub(super) fn enable(&mut self, engine: &mut NodeEngine<'_>) -> Result<(), EngineError> {
        self.instance += 1;
        engine.enable_witness(self.delay)
    }

    /// Starts the request that the last turn has made, if there is one.
    pub(super) fn send_request(&self, engine: &mut NodeEngine<'_>) -> Result<(), EngineError> {
        let Some(WitnessRequest { number, write }) = engine.take_witness_request()? else { return Ok(()) };
        let (witness, inbox, instance) = (Arc::clone(&self.witness), Arc::clone(&self.inbox), self.instance);
        let check = Arc::clone(&self.check);
        let request = self.requests.spawn(async move { witness.carry_out(write, &check).await });
        self.requests.spawn(async move {
            let outcome = request.await.unwrap_or_else(|_| Err("the code of the witness has panicked".to_owned()));
            inbox.put(|contents| contents.witness.push(WitnessInput::Found { instance, number, outcome }));
        });
        Ok(())
    }
}

/// Passes outcomes to the core, and answers callers. A node without a witness has a status, too, if
/// its cluster has one.
#[cold]
pub(super) fn pass_inputs(
    link: Option<&WitnessLink>,
    engine: &mut NodeEngine<'_>,
    inputs: Vec<WitnessInput>,
) -> Result<(), EngineError> {
    for input in inputs {
        match input {
            WitnessInput::Found { instance, number, outcome } if link.is_some_and(|it| it.instance == instance) => {
                engine.witness_found(number, outcome)?;
            }
            WitnessInput::Found { .. } => {}
            WitnessInput::Status(caller) => _ = caller.send(engine.witness_status()?), // it may no longer wait
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
