//! Stores each state of a node, each envelope and each reaction once, and identifies them by
//! numbers.
//!
//! The states of a cluster are combinations of relatively few states of nodes. So the core runs
//! once for each event in each state of a node, and the search only handles numbers.

use std::collections::HashMap;
use std::sync::{Arc, RwLock};

use amaters_cluster_core::message::{Envelope, InstallProgress, Message};
use amaters_cluster_core::{LogIndex, NodeId, Token, wire};

use super::machine::{Event, ModelNode, NodeView};

/// Identifies a state of a node.
pub(super) type MachineId = u32;
/// Identifies an envelope.
pub(super) type EnvelopeId = u32;

/// The stored data, which several threads share.
#[derive(Default)]
pub(super) struct StateStore {
    data: RwLock<StoreData>,
}

#[derive(Default)]
struct StoreData {
    machines: Vec<(Arc<ModelNode>, Arc<NodeView>)>,
    machine_ids: HashMap<u128, MachineId>,
    envelopes: Vec<(Envelope, Vec<u8>)>,
    envelope_ids: HashMap<Vec<u8>, EnvelopeId>,
    steps: HashMap<(MachineId, StoredEvent), Arc<StoredStep>>,
}

/// An [`Event`] with the number of its envelope instead of the bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum StoredEvent {
    Delivery(EnvelopeId),
    Completion,
    TimeOut,
    Crash(usize),
    Proposal(Token),
    Change,
    Snapshot,
    Loss,
}

/// The result of an event.
#[derive(Debug)]
pub(super) struct StoredStep {
    pub(super) next: MachineId,
    pub(super) sent: Vec<EnvelopeId>,
    pub(super) answered: Vec<(Token, LogIndex)>,
    pub(super) complaint: Option<String>,
}

impl StateStore {
    pub(super) fn add(&self, machine: ModelNode) -> MachineId {
        self.data.write().expect("no search panics").add(machine)
    }

    pub(super) fn view(&self, machine: MachineId) -> Arc<NodeView> {
        Arc::clone(&self.data.read().expect("no search panics").machines[machine as usize].1)
    }

    /// Returns the receiver of an envelope.
    pub(super) fn receiver(&self, envelope: EnvelopeId) -> NodeId {
        self.data.read().expect("no search panics").envelopes[envelope as usize].0.to
    }

    pub(super) fn envelope(&self, envelope: EnvelopeId) -> Envelope {
        self.data.read().expect("no search panics").envelopes[envelope as usize].0.clone()
    }

    /// Returns the numbers of stored node states, envelopes and reactions, in this order.
    pub(super) fn sizes(&self) -> [usize; 3] {
        let data = self.data.read().expect("no search panics");
        [data.machines.len(), data.envelopes.len(), data.steps.len()]
    }

    /// Counts the envelopes that report an installed snapshot.
    pub(super) fn installations(&self) -> usize {
        let says_so = |envelope: &Envelope| matches!(&envelope.message, Message::InstallSnapshotResponse(response) if response.progress == InstallProgress::Installed);
        self.data.read().expect("no search panics").envelopes.iter().filter(|(envelope, _)| says_so(envelope)).count()
    }

    pub(super) fn step(&self, machine: MachineId, occurrence: StoredEvent) -> Arc<StoredStep> {
        let (before, event) = {
            let data = self.data.read().expect("no search panics");
            if let Some(step) = data.steps.get(&(machine, occurrence)) {
                return Arc::clone(step);
            }
            (Arc::clone(&data.machines[machine as usize].0), data.event(occurrence))
        };
        let (after, reaction) = before.after(&event);
        let mut data = self.data.write().expect("no search panics");
        let next = data.add(after);
        let sent = reaction.sent.into_iter().map(|envelope| data.add_envelope(envelope)).collect();
        let step = Arc::new(StoredStep { next, sent, answered: reaction.answered, complaint: reaction.complaint });
        Arc::clone(data.steps.entry((machine, occurrence)).or_insert(step))
    }
}

impl StoreData {
    fn add(&mut self, machine: ModelNode) -> MachineId {
        let new = MachineId::try_from(self.machines.len()).expect("memory bounds the states");
        let id = *self.machine_ids.entry(machine.fingerprint()).or_insert(new);
        if id == new {
            let view = Arc::new(machine.view());
            self.machines.push((Arc::new(machine), view));
        }
        id
    }

    fn add_envelope(&mut self, envelope: Envelope) -> EnvelopeId {
        let bytes = wire::encode_envelope(&envelope);
        let new = EnvelopeId::try_from(self.envelopes.len()).expect("memory bounds the envelopes");
        let id = *self.envelope_ids.entry(bytes.clone()).or_insert(new);
        if id == new {
            self.envelopes.push((envelope, bytes));
        }
        id
    }

    fn event(&self, occurrence: StoredEvent) -> Event {
        match occurrence {
            StoredEvent::Delivery(id) => Event::Delivery(self.envelopes[id as usize].1.clone()),
            StoredEvent::Completion => Event::Completion,
            StoredEvent::TimeOut => Event::TimeOut,
            StoredEvent::Crash(keep) => Event::Crash(keep),
            StoredEvent::Proposal(token) => Event::Proposal(token),
            StoredEvent::Change => Event::Change,
            StoredEvent::Snapshot => Event::Snapshot,
            StoredEvent::Loss => Event::Loss,
        }
    }
}
