//! Effects on the state machine: commands, snapshots of its state, and digests.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};

use amaters_cluster_core::{Applied, Committed, Input, LogIndex, NodeId, Payload, StateDigest, StateStatus, Timestamp};

use super::EffectHandler;
use crate::error::RaftError;
use crate::log::RestoreError;
use crate::node::handle::Outcome;
use crate::node::state_machine_thread::RestorableMachine;

/// The progress of capturing or restoring the state.
#[derive(Debug, Default)]
pub(super) struct StateProgress {
    pub(super) captured: bool,
    /// The digest that the state had when it was captured. Once all pieces have been read, the core
    /// compares it with theirs.
    pub(super) captured_digest: Option<StateDigest>,
    /// Whether the core has requested a piece of the captured state in this
    /// [turn](crate::engine::Engine::turn). It will request more, so the next turn starts at once.
    pub(super) goes_on: bool,
    /// The number of entries applied in this turn. If it is
    /// [`MAX_APPLIED`](amaters_cluster_core::MAX_APPLIED), more are probably waiting.
    pub(super) applied: usize,
    /// Digests of the state, to be reported to the core.
    pub(super) digests: Vec<Input>,
    /// Whether the state machine has digests, so that its state is compared with those of other
    /// nodes.
    pub(super) is_compared: bool,
    /// Whether the nodes' states differ, and no majority has the same one.
    pub(super) no_majority: bool,
    /// Whether this node's state is known to be wrong, and has not been replaced yet.
    pub(super) differs: bool,
    /// Whether a state is being restored. It must not be read before it is complete.
    pub(super) restoring: bool,
    /// Whether the restored state is complete.
    pub(super) restored: bool,
    /// The digest of a restored state, until the core gets it. The state must not be read before.
    pub(super) unchecked: Option<StateDigest>,
    /// Why the restored state can't be used; `None` if it can.
    pub(super) lost: Option<String>,
    pub(super) unreadable: bool,
}

impl StateProgress {
    /// The error for reads if the state must not be read; otherwise `None`.
    pub(super) fn refusal(&self) -> Option<fn() -> RaftError> {
        match (self.no_majority, self.differs) {
            (true, _) => Some(|| RaftError::StatesDiffer),
            (false, true) => Some(|| RaftError::StateReplaced),
            (false, false) => None,
        }
    }
}

impl EffectHandler {
    /// Calls the state machine, which may be user code. If it panics, it is never called again, and
    /// the node stops with the panic message.
    pub(super) fn with_machine<T>(&mut self, act: impl FnOnce(&mut RestorableMachine) -> T) -> Option<T> {
        if self.failure.is_some() {
            return None;
        }
        let done = catch_unwind(AssertUnwindSafe(|| act(&mut self.machine)));
        done.map_err(|panic| self.failure = Some(format!("it panicked: {}", panic_message(panic.as_ref())))).ok()
    }

    pub(super) fn capture(&mut self) {
        let digest = self.with_machine(|machine| {
            let machine = machine.state_machine();
            machine.capture();
            machine.digest()
        });
        (self.state.captured, self.state.captured_digest) = (true, digest.flatten());
    }

    pub(super) fn next_piece(&mut self, max_bytes: usize) -> Vec<Input> {
        if !self.state.captured {
            tracing::error!("the core requested a part of a state that it has not captured");
            return Vec::new();
        }
        let piece = self.with_machine(|machine| machine.state_machine().next_piece(max_bytes));
        if piece.as_ref().is_some_and(|piece| piece.last)
            && let Some(digest) = self.state.captured_digest.take()
        {
            let pieces = self.with_machine(|machine| machine.state_machine().captured_digest()).flatten();
            self.state.digests.push(Input::StateCaptured { digest, pieces });
        }
        self.state.goes_on = true;
        piece.map(|piece| Input::StateRead { piece: piece.bytes.into(), last: piece.last }).into_iter().collect()
    }

    pub(super) fn release(&mut self) {
        self.with_machine(|machine| machine.state_machine().release());
        (self.state.captured, self.state.captured_digest) = (false, None);
    }

    pub(super) fn clear(&mut self) {
        self.with_machine(RestorableMachine::clear);
        let lost = self.state.lost.take();
        let StateProgress { is_compared, no_majority: is_doubtful, differs: is_wrong, .. } = self.state;
        self.state = StateProgress {
            restoring: true,
            lost,
            is_compared,
            no_majority: is_doubtful,
            differs: is_wrong,
            ..StateProgress::default()
        };
    }

    pub(super) fn restore(&mut self, piece: &Payload) {
        // After an invalid piece, the remaining ones are useless.
        if self.state.lost.is_none()
            && let Some(Err(error)) = self.with_machine(|machine| machine.restore(piece))
        {
            self.unreadable(&error);
        }
    }

    pub(super) fn restored(&mut self) {
        match self.with_machine(RestorableMachine::restored) {
            Some(Ok(())) => {
                (self.state.restoring, self.state.restored) = (false, true);
                self.state.unchecked = self.with_machine(|machine| machine.state_machine().digest()).flatten();
                self.state.goes_on |= self.state.unchecked.is_some();
                self.changed = true;
            }
            Some(Err(error)) => self.unreadable(&error),
            None => {}
        }
    }

    /// Records that the state machine can't decode a state although its bytes are intact.
    pub(super) fn unreadable(&mut self, error: &RestoreError) {
        self.state.lost.get_or_insert_with(|| error.to_string());
        self.state.unreadable = true;
    }

    /// Whether the state machine itself rejected the state.
    pub(crate) fn is_unreadable(&self) -> bool {
        self.state.unreadable
    }

    pub(super) fn apply(&mut self, commands: &[Committed]) -> Vec<Input> {
        self.changed = true;
        self.state.applied += commands.len();
        if let (Some(storage), Some(last)) = (&mut self.storage, commands.last()) {
            storage.applied(last.index);
        }
        let applied = self.with_machine(|machine| {
            let machine = machine.state_machine();
            (machine.apply(commands), machine.wake_at())
        });
        let Some((results, time)) = applied else { return Vec::new() };
        if results.len() != commands.len() {
            let (got, expected) = (results.len(), commands.len());
            self.failure = Some(format!("`apply` gave {got} results for {expected} commands: expected one for each"));
            return Vec::new();
        }
        let mut wanted = Vec::new();
        for (command, result) in commands.iter().zip(results) {
            if command.result_wanted {
                wanted.push(Applied { index: command.index, result: result.clone() });
            }
            if let Some(token) = command.token {
                self.pending.resolve_write(token, Ok(Outcome { index: command.index, result }));
            }
        }
        let mut answers = vec![Input::WakeAt { time }];
        if !wanted.is_empty() {
            answers.push(Input::Applied { results: wanted });
        }
        answers
    }

    pub(super) fn time_passed(&mut self, index: LogIndex, now: Timestamp) -> Vec<Input> {
        self.changed = true;
        self.state.applied += 1;
        self.storage.iter_mut().for_each(|storage| storage.applied(index));
        let said = self.with_machine(|machine| {
            let machine = machine.state_machine();
            machine.time_passed(index, now);
            (machine.wake_at(), machine.digest())
        });
        let Some((time, digest)) = said else { return Vec::new() };
        if let Some(digest) = digest {
            self.state.digests.push(Input::StateDigest { index, digest });
            self.state.is_compared = true;
        }
        vec![Input::WakeAt { time }]
    }

    /// Returns the new digests of the state, which the core compares with those of other nodes.
    pub(crate) fn take_digests(&mut self) -> Vec<Input> {
        let mut digests = std::mem::take(&mut self.state.digests);
        if let Some(digest) = self.state.unchecked.take() {
            digests.insert(0, Input::StateDigest { index: LogIndex::NONE, digest });
        }
        digests
    }

    /// The digest of a state that was just restored, if the state machine has one.
    pub(crate) fn restored_digest(&self) -> Option<StateDigest> {
        self.state.unchecked
    }

    /// Applies the result of comparing the nodes' states. All requests are refused while the states
    /// differ and no majority has the same one, and reads while this node's state is known to be
    /// wrong.
    pub(crate) fn apply_comparison(&mut self, own: NodeId, states: &StateStatus) {
        (self.state.no_majority, self.state.differs) = (states.no_majority, states.differing.contains(&own));
        if let Some(refusal) = self.state.refusal() {
            while let Some(turn) = self.due.next() {
                turn.fail(refusal());
            }
        }
    }

    /// Whether [`EffectHandler::apply_comparison`] must be called: the state is compared with those
    /// of other nodes, or is being restored.
    pub(crate) fn awaits_comparison(&self) -> bool {
        self.state.is_compared || self.state.restoring
    }
}

pub(in crate::node) fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let owned = panic.downcast_ref::<String>().map(String::as_str);
    owned.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message")
}
