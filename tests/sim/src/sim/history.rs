//! Records the answers to reads, writes and compare-and-sets on a few registers, and checks that
//! the history is linearizable.

use std::collections::BTreeMap;

use amaters_cluster_core::{Committed, NodeId, Rejected, Rejection, Token};

use super::CheckResult;
use super::command::{Command, REGISTERS};
use super::coverage::{Coverage, RarePath};
use super::linearizability::{self, Call, INITIAL, Operation, Value};

/// All requests that may have been executed, and the registers of each node.
#[derive(Default)]
pub(super) struct RequestHistory {
    /// A logical clock, which counts calls and answers.
    moment: u64,
    requests: BTreeMap<Token, Request>,
    registers: BTreeMap<NodeId, [Value; REGISTERS]>,
    /// The latest value of each register that a client has seen.
    found: [Value; REGISTERS],
}

struct Request {
    register: usize,
    operation: Operation,
}

impl RequestHistory {
    /// Records the call of a client.
    pub(super) fn called(&mut self, token: Token, register: usize, call: Call) {
        self.moment += 1;
        self.requests
            .insert(token, Request { register, operation: Operation { call, called: self.moment, answer: None } });
    }

    /// Returns the latest value of a register that a client has seen. The next compare-and-set
    /// expects it.
    pub(super) fn found(&self, register: usize) -> Value {
        self.found[register]
    }

    /// Resets the registers of a node that has crashed. Its clients get no answers.
    pub(super) fn crashed(&mut self, node: NodeId) {
        self.registers.remove(&node);
    }

    /// Applies commands to the registers of a node, and records the answers to its own clients.
    pub(super) fn applied(&mut self, node: NodeId, commands: &[Committed], coverage: &mut Coverage) {
        for committed in commands {
            let Some(Command { register, expected, token, .. }) = Command::decode(&committed.command) else { continue };
            let held = &mut self.registers.entry(node).or_insert([INITIAL; REGISTERS])[register];
            let found = *held;
            let succeeds = expected.is_none_or(|expected| expected == found);
            if succeeds {
                *held = token.0;
            }
            if let Some(own) = committed.token {
                self.found[register] = if succeeds { token.0 } else { found };
                self.answer(own, expected.map(|_| found));
                coverage.hit_if(expected.is_some() && succeeds, RarePath::CompareAndSets);
                coverage.hit_if(!succeeds, RarePath::CompareAndSetsInVain);
            }
        }
    }

    /// Records the answers to reads.
    pub(super) fn served(&mut self, node: NodeId, tokens: &[Token]) {
        let registers = self.registers.get(&node).copied().unwrap_or([INITIAL; REGISTERS]);
        for token in tokens {
            let Some(register) = self.requests.get(token).map(|request| request.register) else { continue };
            self.found[register] = registers[register];
            self.answer(*token, Some(registers[register]));
        }
    }

    /// Removes rejected requests, unless their outcome is unknown: they were not executed.
    pub(super) fn rejected(&mut self, requests: &[Rejected]) {
        for rejected in requests.iter().filter(|rejected| rejected.reason != Rejection::UnknownOutcome) {
            self.requests.remove(&rejected.token);
        }
    }

    fn answer(&mut self, token: Token, found: Option<Value>) {
        self.moment += 1;
        if let Some(request) = self.requests.get_mut(&token) {
            request.operation.answer = Some((self.moment, found));
        }
    }

    /// Checks that the answers so far are linearizable.
    pub(super) fn check(&self, coverage: &mut Coverage) -> CheckResult {
        for register in 0..REGISTERS {
            let of_register = self.requests.values().filter(|request| request.register == register);
            let history: Vec<Operation> = of_register.map(|request| request.operation).collect();
            linearizability::check(&history)
                .map_err(|reason| format!("linearizability: in register {register}, {reason}"))?;
            let seen = history.iter().any(|operation| operation.is_open_but_seen(&history));
            coverage.hit_if(seen, RarePath::OpenWritesSeen);
        }
        Ok(())
    }
}
