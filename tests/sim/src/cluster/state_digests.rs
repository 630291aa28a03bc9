//! Digests of the state machines, and corrupted states.

use amaters_cluster_core::{Input, LogIndex, NodeId, Payload, StateDigest};

use super::{Cluster, SimulatedNode, digest_of};

impl Cluster {
    /// Gives a node the digests that its state machine has recorded.
    pub fn report_digests(&mut self, id: NodeId) {
        let digests = std::mem::take(&mut self.member_mut(id).digests);
        if self.member(id).lacks_digests {
            return;
        }
        for (index, digest) in digests {
            self.input(id, Input::StateDigest { index, digest });
        }
    }

    /// Flips a bit in the state machine, in the command at this position. Returns whether there is
    /// one.
    pub fn flip_state(&mut self, id: NodeId, position: usize) -> bool {
        self.member_mut(id).flip(position).is_some()
    }

    /// Like [`Self::flip_state`], but the digest of the state machine does not change, as if a bit
    /// flipped in a stored value.
    pub fn flip_value(&mut self, id: NodeId, position: usize) -> bool {
        let member = self.member_mut(id);
        let before = member.flip(position);
        let is_there = before.is_some();
        before.into_iter().for_each(|before| _ = member.flipped.entry(position).or_insert(before));
        is_there
    }
}

impl SimulatedNode {
    /// Flips a bit of the command at this position, and returns the original command. `None` if
    /// there is no such command, or it is empty.
    fn flip(&mut self, position: usize) -> Option<Payload> {
        let command = &mut self.machine.get_mut(position)?.command;
        let mut bytes = command.to_vec();
        *bytes.last_mut()? ^= 1;
        Some(std::mem::replace(command, Payload::from(bytes)))
    }

    /// Whether a value has changed without a change of the digest.
    pub(crate) fn has_wrong_value(&self) -> bool {
        !self.flipped.is_empty()
    }

    /// Returns the digest of the state machine, computed from the original commands. So it does not
    /// show a value that has changed without a command.
    pub(super) fn digest(&self) -> StateDigest {
        let mut machine = self.machine.clone();
        for (position, before) in &self.flipped {
            machine[*position].command = before.clone();
        }
        digest_of(&machine)
    }

    /// Records the digest after an entry.
    pub(super) fn take_digest(&mut self, index: LogIndex) {
        let digest = self.digest();
        self.digests.push((index, digest));
    }

    /// Clears the state machine.
    pub(super) fn clear_machine(&mut self) {
        self.machine.clear();
        self.flipped.clear();
    }
}
