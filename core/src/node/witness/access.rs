//! Whether each node of the pair can write the object. Only then is the witness ready.
//!
//! A node proves its own access by a write that it reads back: once after its start, and again after
//! a write has failed. If it needs no other write, it sends a *proof*, which changes nothing but the
//! object's version. It tells the other voter the result.

use std::collections::BTreeMap;
use std::time::Duration;

use super::writes::Step;
use super::{Found, Witness};
use crate::cluster_config::WITNESS_NOTICES;
use crate::message::{Message, WitnessNotice};
use crate::mutations::Mutation;
use crate::node::Node;
use crate::types::{Instant, NodeId};

/// The time between two equal notices.
const NOTICE_INTERVAL: Duration = Duration::from_secs(1);

/// How long a notice counts while its sender is heard. A node without a witness sends none.
const NOTICE_LIFETIME: Duration = Duration::from_secs(3);

/// What the nodes of the pair have told each other.
#[derive(Clone, Debug, Default)]
pub(super) struct Access {
    /// This node's last notice and its time; `None` if the next one is due.
    sent: Option<(WitnessNotice, Instant)>,
    /// The last notice of each other node, and its time.
    heard: BTreeMap<NodeId, (WitnessNotice, Instant)>,
    /// Since when nothing is missing but the other voter's access.
    waits_since: Instant,
}

impl Access {
    /// For how long nothing has been missing but the other voter's access.
    pub(super) fn waits_for(&self, now: Instant) -> Duration {
        now.since(self.waits_since)
    }
}

impl Node {
    /// A proof, if this node needs one. It leaves an object alone that has a holder, who would take
    /// the new version for an old copy. A node that is behind, or has no leader, sends none either.
    pub(super) fn step_to_proof(&self, witness: &Witness) -> Option<Step> {
        let record = witness.record().filter(|_| !self.has_proven_access(witness))?;
        let is_due = record.holder.is_none() && !self.leader().is_none() && self.last_durable() >= record.last;
        is_due.then_some(Step::Prove)
    }

    /// Whether both voters can write the object, as far as this node is one of them.
    pub(super) fn both_have_access(&self, witness: &Witness) -> bool {
        !self.is_in_pair() || self.has_proven_access(witness) && self.partners_have_access(witness)
    }

    fn has_proven_access(&self, witness: &Witness) -> bool {
        witness.exchange.has_written || self.config.has_mutation(Mutation::ReadyWithoutWrite)
    }

    fn partners_have_access(&self, witness: &Witness) -> bool {
        let has_access = |node| {
            let lifetime = NOTICE_LIFETIME + self.detector.silence(node, self.now);
            witness
                .access
                .heard
                .get(&node)
                .is_some_and(|(notice, at)| notice.can_write && self.now.since(*at) < lifetime)
        };
        // After a restart, the committed level is not known yet.
        self.configuration().latest().level < WITNESS_NOTICES
            || self.partners().all(has_access)
            || self.config.has_mutation(Mutation::ReadyWithoutPartner)
    }

    /// The other voter of each pair that this node is in.
    fn partners(&self) -> impl Iterator<Item = NodeId> {
        let pairs = self.configuration().halves().filter(|half| half.is_pair_with(self.config.id));
        pairs.flat_map(|pair| pair.voters.keys().copied()).filter(|voter| *voter != self.config.id)
    }

    /// Tells the other voter whether this node can write the object, if that is due.
    pub(super) fn tell_access(&mut self, witness: &mut Witness) {
        let can_write = self.has_proven_access(witness)
            && witness.exchange.error().is_none()
            && matches!(witness.found, Some(Found::Named(..)) | None);
        let is_free = witness.record().is_some_and(|record| record.holder.is_none());
        if !can_write || !is_free || self.partners_have_access(witness) {
            witness.access.waits_since = self.now;
        }
        let notice = WitnessNotice { can_write };
        let is_told =
            witness.access.sent.is_some_and(|(sent, at)| sent == notice && self.now.since(at) < NOTICE_INTERVAL);
        if is_told || self.leader().is_none() || self.level() < WITNESS_NOTICES {
            return;
        }
        witness.access.sent = Some((notice, self.now));
        for partner in self.partners().collect::<Vec<_>>() {
            self.send(partner, Message::WitnessNotice(notice));
        }
    }

    /// Handles a notice. One that differs from the last is answered, since its sender may have restarted.
    pub(crate) fn on_witness_notice(&mut self, from: NodeId, notice: WitnessNotice) {
        let Some(witness) = self.witness.as_mut().filter(|_| self.membership.contains(from)) else { return };
        if witness.access.heard.insert(from, (notice, self.now)).is_none_or(|(last, _)| last != notice) {
            witness.access.sent = None;
        }
    }
}
