//! Clients that read, write, and compare and set registers, at any node.

use amaters_cluster_core::NodeId;

use super::CheckResult;
use super::command::{Command, REGISTERS};
use super::linearizability::{Call, Value};
use super::simulation::Simulation;

impl Simulation<'_> {
    pub(super) fn propose(&mut self) -> CheckResult {
        let id = self.random_node();
        let too_large = self.rng.u8(..100) == 0;
        let bytes = if too_large { 4096 } else { self.fault_profile.command_bytes };
        self.propose_at(id, bytes, self.fault_profile.bursts)
    }

    /// Proposes a write or a compare-and-set. Most of these expect the value that was read last,
    /// and some a value that does not exist. `bytes` is the size of the command; for `bursts`, see
    /// [`Self::after_input`].
    pub(super) fn propose_at(&mut self, id: NodeId, bytes: usize, bursts: f64) -> CheckResult {
        let Some(node) = self.cluster.node(id) else { return Ok(()) };
        let token = self.cluster.next_request_token();
        let register = self.rng.usize(..REGISTERS);
        let expected: Option<Value> = match self.rng.u8(..8) {
            0 => Some(token.0),
            1..=3 => Some(self.history.found(register)),
            _ => None,
        };
        let command = Command { token, register, expected, needs_new_level: self.accepts_new_commands(id) };
        self.trace.detail(|| format!("request {token} at node {id}: {:?} in register {register}", command.call()));
        self.request_checker.proposed(id, node.persistent_state().current_term);
        self.history.called(token, register, command.call());
        self.cluster.propose(id, command.encode(bytes));
        self.after_input(id, bursts)
    }

    pub(super) fn read(&mut self) -> CheckResult {
        let id = self.random_node();
        self.read_at(id, self.fault_profile.bursts)
    }

    pub(super) fn read_at(&mut self, id: NodeId, bursts: f64) -> CheckResult {
        let Some(node) = self.cluster.node(id) else { return Ok(()) };
        let token = self.cluster.next_request_token();
        let register = self.rng.usize(..REGISTERS);
        self.trace.detail(|| format!("request {token} at node {id}: reads register {register}"));
        self.request_checker.read_requested(id, node.persistent_state().current_term);
        self.history.called(token, register, Call::Read);
        self.cluster.read(id);
        self.after_input(id, bursts)
    }
}
