//! The witness's storage, and the requests on their way to it.
//!
//! A request takes three steps, between which anything may happen: its write [lands](Cluster::land),
//! the object is [read](Cluster::read_object), and the node [gets the
//! answer](Cluster::answer_request).

use std::time::Duration;

use amaters_cluster_core::mutations::Mutation;
use amaters_cluster_core::witness::WitnessRecord;
use amaters_cluster_core::{Node, NodeId, WitnessObject, WitnessRequest, WitnessStatus, WitnessWrite};

use super::Cluster;

/// How a host sets up the witness of its node.
#[derive(Clone, Copy, Debug)]
pub struct WitnessSettings {
    /// How long the other voter has to be silent.
    pub delay: Duration,
    /// The unit of the times between requests.
    pub second: Duration,
}

impl WitnessSettings {
    /// The times of a real node.
    pub const REAL: Self = Self { delay: Duration::from_secs(1), second: Duration::from_secs(1) };

    pub(super) fn apply(self, node: &mut Node) {
        node.enable_witness(self.delay).expect("the delay is valid");
        node.set_witness_second(self.second);
    }
}

/// Storage for one object, with conditional writes.
#[derive(Debug, Default)]
pub struct WitnessStore {
    /// All versions so far, oldest first. `None` stands for a deletion.
    pub versions: Vec<Option<Vec<u8>>>,
    /// The requests on their way, oldest first.
    pub calls: Vec<WitnessCall>,
    /// The number of writes that nodes have sent, without their proofs.
    pub writes: u64,
    /// The number of writes that nodes have sent only to prove their access.
    pub proofs: u64,
    /// A node whose writes are all refused, as if their condition did not hold.
    pub refused: Option<NodeId>,
    /// The error that all requests get, during an outage.
    pub outage: Option<String>,
    /// Whether [`Cluster::settle`] leaves requests unanswered.
    pub is_stalled: bool,
}

/// A request on its way.
#[derive(Clone, Debug)]
pub struct WitnessCall {
    /// The node that has sent it.
    pub node: NodeId,
    /// Its number; `None` if the node gets no answer any more.
    pub number: Option<u64>,
    /// Its write, until that has reached the storage.
    pub write: Option<WitnessWrite>,
    /// What its read has found.
    pub answer: Option<Result<Option<WitnessObject>, String>>,
}

impl WitnessStore {
    /// Returns the object as it was `age` versions ago.
    #[must_use]
    pub fn object(&self, age: usize) -> Option<WitnessObject> {
        let bytes = self.versions.iter().rev().nth(age)?.clone()?;
        // As in S3, equal contents have equal versions.
        Some(WitnessObject { version: format!("{bytes:02x?}"), bytes })
    }

    /// Returns the present content, if it is that of a witness.
    #[must_use]
    pub fn record(&self) -> Option<WitnessRecord> {
        WitnessRecord::decode(self.versions.last()?.as_ref()?)
    }

    /// Replaces or deletes the object without a condition, as an operator can.
    pub fn put(&mut self, bytes: Option<Vec<u8>>) {
        self.versions.push(bytes);
    }

    /// Whether a write has the meaning of the version that it names.
    fn is_proof(&self, write: &WitnessWrite) -> bool {
        let meaning = |bytes: &[u8]| WitnessRecord::decode(bytes).map(|it| WitnessRecord { write: [0; 16], ..it });
        let mut objects = (0..self.versions.len()).filter_map(|age| self.object(age));
        let replaced = write.version.as_ref().and_then(|version| objects.find(|object| object.version == *version));
        replaced.is_some_and(|object| meaning(&object.bytes) == meaning(&write.bytes))
    }

    /// Drops the answers for a node that has crashed. Its writes may still land.
    pub(super) fn crashed(&mut self, id: NodeId) {
        self.calls.retain(|call| call.node != id || call.write.is_some());
        self.calls.iter_mut().filter(|call| call.node == id).for_each(|call| call.number = None);
    }
}

impl Cluster {
    /// Restarts a node with a witness, or without one. No write of its disk is lost.
    pub fn restart_with(&mut self, id: NodeId, witness: Option<WitnessSettings>) {
        self.complete_all(id);
        self.crash(id, 0);
        self.member_mut(id).witness = witness;
        self.restart(id);
    }

    /// Returns what a node knows about the witness, if it is up and there is one.
    #[must_use]
    pub fn witness_status(&self, id: NodeId) -> Option<WitnessStatus> {
        self.node(id)?.witness_status()
    }

    /// Lets the write of the request at a position reach the storage. Returns whether it has
    /// replaced the object.
    pub fn land(&mut self, position: usize) -> bool {
        let call = &mut self.witness.calls[position];
        let (node, Some(write)) = (call.node, call.write.take()) else { return false };
        if call.number.is_none() {
            self.witness.calls.remove(position);
        }
        let ignores_conditions = self.member(node).config.mutation == Some(Mutation::UnconditionalWrites);
        let holds = write.version == self.witness.object(0).map(|object| object.version) || ignores_conditions;
        let lands = holds && self.witness.outage.is_none() && self.witness.refused != Some(node);
        if lands {
            self.witness.put(Some(write.bytes));
        }
        lands
    }

    /// Reads the object for the request at a position, as it was `age` versions ago.
    pub fn read_object(&mut self, position: usize, age: usize) {
        let answer = self.witness.outage.clone().map_or_else(|| Ok(self.witness.object(age)), Err);
        self.witness.calls[position].answer = Some(answer);
    }

    /// Gives the node the answer to the request at a position, if it has one. A write that has not
    /// landed yet stays on its way.
    pub fn answer_request(&mut self, position: usize) {
        let call = &mut self.witness.calls[position];
        let (id, number, answer) = (call.node, call.number.take(), call.answer.take());
        if call.write.is_none() {
            self.witness.calls.remove(position);
        }
        let member = self.member_mut(id);
        if let (Some(node), Some(number), Some(answer)) = (&mut member.node, number, answer) {
            node.witness_found(member.clock, number, answer);
        }
    }

    /// Executes the oldest request without a fault. Returns its node, if there is one.
    pub fn serve_witness(&mut self) -> Option<NodeId> {
        let WitnessCall { node, number, .. } = *self.witness.calls.first()?;
        self.land(0);
        if number.is_some() {
            self.read_object(0, 0);
            self.answer_request(0);
        }
        Some(node)
    }

    /// Takes a node's next request, as a host does after each tick.
    pub(super) fn take_witness_request(&mut self, id: NodeId) {
        let request = self.member_mut(id).node.as_mut().and_then(Node::take_witness_request);
        if let Some(WitnessRequest { number, write }) = request {
            let is_proof = write.as_ref().is_some_and(|write| self.witness.is_proof(write));
            self.witness.proofs += u64::from(is_proof);
            self.witness.writes += u64::from(write.is_some() && !is_proof);
            self.witness.calls.push(WitnessCall { node: id, number: Some(number), write, answer: None });
        }
    }
}
