//! New objects: at the first start, if the object is missing, and in other storage.
//!
//! The leader draws an id, commits a configuration that names it, and then creates the object. No
//! node acts alone by an id whose object does not exist, so that commit takes both disks. Then no
//! node uses the earlier object any more. If the write fails, the leader draws another id: it can't
//! know whether the object has existed in between, and what was written to it.

use super::writes::Step;
use super::{Found, WATCH_SECONDS, Witness};
use crate::cluster_config::{ClusterConfig, ConfigState, WITNESSES};
use crate::io::LogLevel;
use crate::mutations::Mutation;
use crate::node::Node;
use crate::node::role::Role;
use crate::types::{DirectoryId, EntryId, Instant};

/// A leader's attempts to create an object.
#[derive(Clone, Debug, Default)]
pub(super) struct NewObject {
    /// The configuration with a new id that this node has appended, until it sends the object.
    named_in: Option<EntryId>,
    /// The number of ids since an object was created.
    attempts: u32,
    /// When the next id may be drawn. Each one takes an entry of the log.
    next_at: Instant,
}

impl NewObject {
    /// Records that an attempt has succeeded.
    pub(super) fn exists(&mut self) {
        *self = Self::default();
    }
}

impl Node {
    /// The step that this leader needs towards a new object, if any.
    pub(super) fn step_to_new_object(&self, witness: &Witness) -> Option<Step> {
        if let Some(entry) = witness.new_object.named_in.filter(|it| it.term == self.persistent.current_term) {
            let is_committed = self.log.commit_index() >= entry.index;
            return (is_committed || self.config.has_mutation(Mutation::ObjectBeforeCommit)).then_some(Step::Create);
        }
        if !matches!(witness.found, Some(Found::Missing | Found::Outdated(_))) {
            return None;
        }
        // A new id ends acting alone, like a release.
        let has_peer = if self.membership.acts_alone() {
            self.peer_is_back(witness)
        } else {
            witness.contact.keeps_up_for(self.now).is_some()
        };
        let is_due = has_peer && self.now >= witness.new_object.next_at && self.level() >= WITNESSES;
        (is_due && self.changeable_configuration().is_some()).then_some(Step::Name)
    }

    /// Appends a configuration with a new id.
    pub(super) fn name_new_object(&mut self, witness: &mut Witness) {
        let Some(current) = self.changeable_configuration() else { return };
        if current.witness().is_some() && self.config.has_mutation(Mutation::ObjectCreatedAgain) {
            return self.create_object(witness);
        }
        let current = self.with_current_addresses(current);
        let random = DirectoryId(self.rng.next().to_le_bytes());
        self.note(LogLevel::Info, "sets up a new object as witness".to_owned());
        self.append_configuration(ConfigState::Stable, current.with_witness(Some(random)));
        let attempts = witness.new_object.attempts;
        let next_at = self.now + witness.second * WATCH_SECONDS.min(1 << attempts.min(16));
        witness.new_object = NewObject { named_in: Some(self.log.last()), attempts: attempts + 1, next_at };
    }

    /// Sends the only write that creates the object with the new id.
    pub(super) fn create_object(&mut self, witness: &mut Witness) {
        witness.new_object.named_in = None;
        match witness.found.clone() {
            Some(Found::Missing) => self.write_object(witness, Step::Create, None),
            Some(Found::Outdated(version)) => self.write_object(witness, Step::Create, Some(version)),
            Some(Found::Named(..) | Found::Foreign(_)) | None => {}
        }
    }

    /// Removes the witness from the configuration, if this node leads without one. Each majority
    /// with the witness has a voter in common with the pair, so one step is enough.
    pub(super) fn remove_witness(&mut self) {
        if !matches!(self.role, Role::Leader(_)) || self.witness_id().is_none() {
            return;
        }
        let Some(current) = self.changeable_configuration().cloned() else { return };
        let line = "witness: the cluster no longer has one, since its leader was started without it";
        self.note(LogLevel::Warn, line.to_owned());
        self.append_configuration(ConfigState::Stable, current.with_witness(None));
    }

    /// The configuration in effect, if this leader may append one with another witness now.
    fn changeable_configuration(&self) -> Option<&ClusterConfig> {
        let (Role::Leader(leader), ConfigState::Stable(current)) = (&self.role, self.configuration()) else {
            return None;
        };
        let is_busy = leader.change.is_some() || self.is_handing_over() || self.lacks_space();
        (self.leads_by_committed_configuration() && !is_busy).then_some(current)
    }
}
