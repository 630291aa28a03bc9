//! Calls of the component's interface `witness`.

use std::time::Duration;

use amaters_cluster_core::{NodeId, Term};

use super::WasmEngine;
use crate::engine::bindings::with_witness::exports::amaters::cluster::witness as guest;
use crate::engine::{Driver, EngineError, in_one_line};
use crate::witness::{WitnessObject, WitnessOutcome, WitnessRequest, WitnessState, WitnessStatus, WitnessWrite};

/// The interface; `None` if the component is older than it.
pub(super) type WitnessInterface = Option<guest::Guest>;

impl<D: Driver> WasmEngine<D> {
    pub(super) fn call_enable_witness(&mut self, delay: Duration) -> Result<(), EngineError> {
        let Some(witness) = self.witness.clone() else {
            return Err(EngineError::Setup("it is too old for a witness: use that of this version".to_owned()));
        };
        let delay_ms = u32::try_from(delay.as_millis()).unwrap_or(u32::MAX);
        self.call(|_, store| witness.call_enable(store, delay_ms))?.map_err(EngineError::Setup)
    }

    pub(super) fn call_take_witness_request(&mut self) -> Result<Option<WitnessRequest>, EngineError> {
        let Some(witness) = self.witness.clone() else { return Ok(None) };
        Ok(self.call(|_, store| witness.call_take_request(store))?.map(|guest::Request { number, write }| {
            let write = write.map(|guest::Replacement { version, bytes }| WitnessWrite { version, bytes });
            WitnessRequest { number, write }
        }))
    }

    pub(super) fn call_witness_found(&mut self, number: u64, outcome: WitnessOutcome) -> Result<(), EngineError> {
        let Some(witness) = self.witness.clone() else { return Ok(()) };
        let outcome =
            outcome.map(|found| found.map(|WitnessObject { version, bytes }| guest::Object { version, bytes }));
        let lent = outcome.as_ref().map(Option::as_ref).map_err(String::as_str);
        self.call(|_, store| witness.call_found(store, number, lent))
    }

    pub(super) fn call_witness_status(&mut self) -> Result<Option<WitnessStatus>, EngineError> {
        let Some(witness) = self.witness.clone() else { return Ok(None) };
        Ok(self.call(|_, store| witness.call_status(store))?.map(|report| WitnessStatus {
            state: core_state(report.state),
            node: NodeId(report.node),
            term: Term(report.term),
            error: report.error.map(|error| in_one_line(&error).into_owned()),
            reads: report.reads,
            writes: report.writes,
            failures: report.failures,
        }))
    }
}

fn core_state(state: guest::State) -> WitnessState {
    match state {
        guest::State::Ready => WitnessState::Ready,
        guest::State::Unused => WitnessState::Unused,
        guest::State::Preparing => WitnessState::Preparing,
        guest::State::Unreachable => WitnessState::Unreachable,
        guest::State::Alone => WitnessState::Alone,
        guest::State::Waiting => WitnessState::Waiting,
        guest::State::Behind => WitnessState::Behind,
        guest::State::Missing => WitnessState::Missing,
        guest::State::Foreign => WitnessState::Foreign,
        guest::State::Alarm => WitnessState::Alarm,
        guest::State::Disabled => WitnessState::Disabled,
    }
}
