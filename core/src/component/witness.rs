//! The exports of `wit/witness.wit`.

use std::time::Duration;

use super::bindings::exports::amaters::cluster::witness as exported;
use super::{Component, InstanceStage, now, with_running, with_stage};
use crate::witness::{WitnessObject, WitnessRequest, WitnessState, WitnessStatus, WitnessWrite};

impl exported::Guest for Component {
    fn enable(delay_ms: u32) -> Result<(), String> {
        with_stage(|stage| {
            let InstanceStage::Recovering(node) = stage else {
                return Err("`enable` belongs after `configure`, before `start`".to_owned());
            };
            node.enable_witness(Duration::from_millis(delay_ms.into())).map_err(|error| error.to_string())
        })
    }

    fn take_request() -> Option<exported::Request> {
        let WitnessRequest { number, write } = with_running(|running| running.node.take_witness_request())?;
        let write = write.map(|WitnessWrite { version, bytes }| exported::Replacement { version, bytes });
        Some(exported::Request { number, write })
    }

    fn found(number: u64, outcome: Result<Option<exported::Object>, String>) {
        let outcome = outcome.map(|found| found.map(|it| WitnessObject { version: it.version, bytes: it.bytes }));
        with_running(|running| running.node.witness_found(now(), number, outcome));
    }

    fn status() -> Option<exported::Report> {
        let status = with_running(|running| running.node.witness_status())?;
        let text = status.to_string();
        let WitnessStatus { state, node, term, error, reads, writes, failures } = status;
        let state = exported_state(state);
        Some(exported::Report { state, node: node.0, term: term.0, error, reads, writes, failures, text })
    }
}

fn exported_state(state: WitnessState) -> exported::State {
    match state {
        WitnessState::Ready => exported::State::Ready,
        WitnessState::Unused => exported::State::Unused,
        WitnessState::Preparing => exported::State::Preparing,
        WitnessState::Unreachable => exported::State::Unreachable,
        WitnessState::Alone => exported::State::Alone,
        WitnessState::Waiting => exported::State::Waiting,
        WitnessState::Behind => exported::State::Behind,
        WitnessState::Missing => exported::State::Missing,
        WitnessState::Foreign => exported::State::Foreign,
        WitnessState::Alarm => exported::State::Alarm,
        WitnessState::Disabled => exported::State::Disabled,
    }
}
