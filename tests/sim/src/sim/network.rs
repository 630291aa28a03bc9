//! The network delivers, loses and duplicates messages, and links fail.

use amaters_cluster_core::message::{Envelope, Message};

use super::CheckResult;
use super::coverage::RarePath;
use super::simulation::Simulation;
use crate::cluster::{DeliveryResult, InFlight};
use crate::render;

impl Simulation<'_> {
    pub(super) fn deliver(&mut self) -> CheckResult {
        let position =
            if self.rng.f64() < self.fault_profile.in_order { 0 } else { self.rng.usize(..self.cluster.pool().len()) };
        let leaves = self.leader_that_transfers(position);
        self.deliver_at(position, self.fault_profile.bursts)?;
        leaves.map_or(Ok(()), |(old, successor)| self.isolate_old_leader(old, successor))
    }

    /// Delivers the message at a position of the pool, and lets the receiver process it. For
    /// `bursts`, see [`Self::after_input`].
    pub(super) fn deliver_at(&mut self, position: usize, bursts: f64) -> CheckResult {
        let delivery = self.cluster.deliver(position);
        self.arrived(delivery, bursts)
    }

    /// Processes a delivery. The receiver is ticked, unless it gets more inputs first, with the
    /// probability `bursts`.
    pub(super) fn arrived(&mut self, delivery: DeliveryResult, bursts: f64) -> CheckResult {
        match delivery {
            DeliveryResult::Taken(InFlight { envelope, copy }) => {
                self.trace.detail(|| line(&envelope));
                match &envelope.message {
                    Message::AppendEntriesRequest(_) => self.coverage.hit_if(copy, RarePath::DuplicateAppends),
                    Message::ForwardRequest(_) => self.coverage.hit_if(copy, RarePath::DuplicateForwards),
                    _ => {}
                }
                self.after_input(envelope.to, bursts)
            }
            DeliveryResult::Lost(InFlight { envelope, .. }) => {
                self.trace.detail(|| format!("{}: lost", line(&envelope)));
                Ok(())
            }
        }
    }

    pub(super) fn lose(&mut self) {
        let position = self.rng.usize(..self.cluster.pool().len());
        let envelope = self.cluster.drop_message(position);
        self.trace.detail(|| line(&envelope));
    }

    pub(super) fn duplicate(&mut self) {
        let position = self.rng.usize(..self.cluster.pool().len());
        self.trace.detail(|| line(&self.cluster.pool()[position].envelope));
        self.cluster.duplicate(position);
    }

    /// Cuts one link in one direction, isolates a node, or partitions the cluster.
    pub(super) fn cut(&mut self) {
        let victim = self.fault_target();
        match self.rng.u8(..4) {
            0 => {
                let other = self.random_node();
                self.cluster.cut(victim, other);
                self.coverage.hit(RarePath::OneWayCuts);
                self.trace.detail(|| format!("from node {victim} to node {other}"));
            }
            1 | 2 => {
                self.cluster.isolate(victim);
                self.trace.detail(|| format!("node {victim} off"));
            }
            _ => {
                let (some, others): (Vec<_>, Vec<_>) = self.ids.clone().into_iter().partition(|_| self.rng.bool());
                self.cluster.partition(&some, &others);
                self.trace.detail(|| format!("{some:?} from {others:?}"));
            }
        }
    }
}

/// Describes a message for the trace.
pub(super) fn line(envelope: &Envelope) -> String {
    format!("{} → {} {}", envelope.from, envelope.to, render::message(&envelope.message))
}
