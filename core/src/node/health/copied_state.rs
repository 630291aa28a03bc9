//! Remembers that this node's state is a copy of another node's, and so no second opinion.
//!
//! A state from a leader's snapshot has all faults of the leader's state. If both digests counted,
//! one wrong state could outvote a correct one. So the node marks its state as a copy before such a
//! snapshot is durable, and the hard state keeps the mark through restarts and changes of the leader.
//! The node reports its digests as those of a copy until a [comparison](super::comparison) has
//! confirmed one of them.

use crate::cluster_config::COPIED_STATES;
use crate::mutations::Mutation;
use crate::node::Node;
use crate::types::FeatureLevel;

/// Where a node's state comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Provenance {
    /// The node has built it from the log, or a comparison has confirmed it.
    #[default]
    Own,
    /// It is a copy. The cluster's feature level does not allow to record that yet.
    UnrecordedCopy,
    /// It is a copy, and the hard state records that.
    Copy,
}

impl Node {
    /// Whether this node's state came from another node, and no comparison has confirmed it since.
    /// Its digest then does not count towards a majority.
    #[must_use]
    pub fn has_copied_state(&self) -> bool {
        self.states.provenance != Provenance::Own && self.level() >= COPIED_STATES
    }

    /// Marks the state as a copy. `level` is a feature level that the cluster has reached.
    pub(crate) fn mark_as_copy(&mut self, level: FeatureLevel) {
        if self.states.provenance == Provenance::Copy {
            return;
        }
        if level.max(self.level()) < COPIED_STATES || self.config.has_mutation(Mutation::CopyForgottenAtRestart) {
            self.states.provenance = Provenance::UnrecordedCopy;
        } else {
            self.states.provenance = Provenance::Copy;
            self.persistent.mark_changed();
        }
    }

    /// Records the mark of a copy once the feature level allows it.
    pub(super) fn record_copy(&mut self) {
        if self.states.provenance == Provenance::UnrecordedCopy {
            self.mark_as_copy(FeatureLevel::NONE);
        }
    }

    /// Whether a crash could still lose the mark of a copy.
    pub(crate) fn is_recording_copy(&self) -> bool {
        self.states.provenance == Provenance::Copy && self.writes_hard_state()
    }

    /// Removes the mark of a copy, since a comparison has confirmed the state. A snapshot that is
    /// being received is about to replace that state, and needs the mark.
    pub(super) fn confirm_state(&mut self) {
        if !self.snapshots.is_receiving() && std::mem::take(&mut self.states.provenance) == Provenance::Copy {
            self.persistent.mark_changed();
        }
    }
}
