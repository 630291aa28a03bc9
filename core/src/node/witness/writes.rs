//! Vote, hold and release: when a node sends them, and what follows from the object that it reads.

use std::time::Duration;

use super::exchange::Purpose;
use super::{Found, Witness};
use crate::io::LogLevel;
use crate::mutations::Mutation;
use crate::node::Node;
use crate::node::receive::MAX_TERM_LEAP;
use crate::node::role::{Leader, Role, VoteTally};
use crate::types::{EntryId, NodeId};
use crate::witness::{WitnessObject, WitnessRecord, WitnessWrite};

/// The seconds for which the peer has to keep up before a release. So a link that fails again and
/// again causes few writes.
const RELEASE_SECONDS: u32 = 10;

const NO_WITNESS: &str = "it is damaged, or is no witness of this version. Delete it, or name another one";
const OTHER_CLUSTER: &str =
    "it belongs to another cluster. Name another one, or delete it if that cluster no longer runs";

/// What a node does after it has read the object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Vote,
    Hold,
    Release,
    /// Append a configuration with a new id.
    Name,
    /// Write the first version of the object with that id.
    Create,
    /// Write the object again as it is.
    Prove,
}

// Which write is needed.
impl Node {
    /// The step that this node needs, whether the object allows it or not.
    pub(super) fn next_step(&self, witness: &Witness) -> Option<Step> {
        match &self.role {
            _ if !self.is_in_pair() => None,
            Role::PreCandidate(tally) => self.needs_vote(witness, tally).then_some(Step::Vote),
            Role::Leader(leader) => {
                let step = self.step_to_new_object(witness).or_else(|| self.step_of_leader(witness, leader));
                step.or_else(|| self.step_to_proof(witness))
            }
            Role::Follower(_) => self.step_to_proof(witness),
            Role::Candidate(_) => None,
        }
    }

    fn needs_vote(&self, witness: &Witness, tally: &VoteTally) -> bool {
        // When the link fails, both nodes begin to wait. With a head start for the leader, their writes don't meet.
        let is_hasty = self.config.has_mutation(Mutation::VoteAsSoonAsHold);
        let head_start = if is_hasty { Duration::ZERO } else { witness.second / 2 };
        witness.contact.lost_for(self.now) >= witness.delay + head_start
            && self.now >= self.promised_until
            && !self.writes_hard_state()
            && !self.disk_is_stalled()
            && self.membership.is_quorum_with_witness(self.config.id, &tally.votes, |voter| tally.votes.has(voter))
    }

    fn step_of_leader(&self, witness: &Witness, leader: &Leader) -> Option<Step> {
        let is_alone = self.membership.acts_alone();
        if !is_alone && self.is_held_up(witness, leader) {
            return Some(Step::Hold);
        }
        let record = witness.record()?;
        // Only an entry of its own term is certain to be behind all that earlier holders committed.
        let may_release = if self.log.commit_index() >= leader.first_index {
            self.peer_is_back(witness)
        } else {
            self.config.has_mutation(Mutation::ReleaseBeforeOwnCommit)
        };
        if may_release && (is_alone || !record.holder.is_none()) {
            return Some(Step::Release);
        }
        // The read was stale, or an old copy was put back.
        (is_alone && witness.confirmed.as_ref() != Some(record)).then_some(Step::Hold)
    }

    /// Whether the peer has kept up for so long that this leader should stop acting alone.
    pub(super) fn peer_is_back(&self, witness: &Witness) -> bool {
        witness.contact.keeps_up_for(self.now).is_some_and(|time| time >= witness.second * RELEASE_SECONDS)
    }

    /// Whether a vote write of this node may still make it leader. Then it makes no promises.
    pub(crate) fn awaits_vote_of_witness(&self) -> bool {
        let open = self.witness.as_ref().and_then(|witness| witness.open);
        matches!(open, Some((Step::Vote, record)) if record.term > self.persistent.current_term)
            && !self.config.has_mutation(Mutation::PromiseDuringVoteWrite)
    }
}

// Sending writes.
impl Node {
    /// Takes a step if the object, which was just read, allows it.
    pub(super) fn take_step(&mut self, witness: &mut Witness, step: Step) {
        let (record, version) = match (step, witness.found.clone()) {
            (Step::Name, _) => return self.name_new_object(witness),
            (Step::Create, _) => return self.create_object(witness),
            (_, Some(Found::Named(record, version))) => (record, version),
            (Step::Vote, Some(Found::Missing)) if self.config.has_mutation(Mutation::MissingObjectIsFree) => {
                return self.write_object(witness, step, None);
            }
            _ => return,
        };
        if !self.is_allowed(step, &record) {
            return;
        }
        if step == Step::Release && !self.config.has_mutation(Mutation::AloneDuringRelease) {
            self.membership.end_acting_alone();
        }
        if step != Step::Release
            && record.holder == self.config.id
            && self.config.has_mutation(Mutation::HolderIsEnough)
        {
            let term = self.persistent.current_term;
            let term = if step == Step::Vote { term.next() } else { term };
            return self.confirm(witness, step, WitnessRecord { term, ..record });
        }
        witness.replaces = (step == Step::Hold && self.membership.acts_alone()).then_some(record);
        self.write_object(witness, step, Some(version));
        if step == Step::Hold && self.config.has_mutation(Mutation::AloneBeforeReadBack) {
            self.membership.act_alone(self.config.id, record.id);
        }
    }

    fn is_allowed(&self, step: Step, record: &WitnessRecord) -> bool {
        let has = |mutation| self.config.has_mutation(mutation);
        if step != Step::Vote {
            let ignores_term =
                if step == Step::Hold { Mutation::HoldIgnoresTerm } else { Mutation::ReleaseIgnoresTerm };
            return record.term <= self.persistent.current_term || has(ignores_term);
        }
        let last = if has(Mutation::VoteWriteComparesMemory) { self.log.last() } else { self.last_durable() };
        (!record.is_held_against(self.config.id) || has(Mutation::VoteWriteIgnoresHolder))
            && (last >= record.last || has(Mutation::VoteWriteIgnoresLast))
    }

    /// The last entry on this node's disk.
    pub(super) fn last_durable(&self) -> EntryId {
        self.log.id_at(self.outbox.durable_index()).unwrap_or_default()
    }

    /// Sends a write that replaces this version. From now on, no earlier write of this node counts.
    pub(super) fn write_object(&mut self, witness: &mut Witness, step: Step, version: Option<String>) {
        let Some(id) = self.witness_id() else { return };
        let (own, term) = (self.config.id, self.persistent.current_term);
        let (holder, term, last) = match step {
            Step::Vote => (own, term.next(), self.last_durable()),
            Step::Hold => (own, term, self.last_durable()),
            Step::Prove => {
                let Some(record) = witness.record() else { return };
                (record.holder, record.term, record.last)
            }
            Step::Release | Step::Name | Step::Create => {
                (NodeId::NONE, term, self.log.id_at(self.log.commit_index()).unwrap_or_default())
            }
        };
        let write = (u128::from(self.rng.next()) << 64 | u128::from(self.rng.next())).to_le_bytes();
        let record = WitnessRecord { id, write, holder, term, last };
        witness.open = Some((step, record));
        let purpose = if step == Step::Prove { Purpose::Proof } else { Purpose::Write };
        witness.exchange.send(self.now, purpose, Some(WitnessWrite { version, bytes: record.encode() }));
    }
}

// Reading the object.
impl Node {
    /// Handles what a read has found. An open write that it does not show never counts, even if it
    /// lands later.
    pub(super) fn take_object(&mut self, witness: &mut Witness, object: Option<WitnessObject>) {
        witness.found = Some(object.map_or(Found::Missing, |object| self.examine(object)));
        let open = witness.open.take();
        let Some(record) = witness.record().copied() else { return };
        let any_counts = self.config.has_mutation(Mutation::OlderWriteCounts);
        let is_own =
            |it: &WitnessRecord| *it == record || any_counts && (it.holder, it.term) == (record.holder, record.term);
        if let Some((step, _)) = open.filter(|(_, written)| is_own(written)) {
            self.confirm(witness, step, record);
        }
        let ignores_term = matches!(self.role, Role::Leader(_))
            && matches!(self.config.mutation(), Some(Mutation::HoldIgnoresTerm | Mutation::ReleaseIgnoresTerm));
        if record.term > self.persistent.current_term && self.is_in_pair() && !ignores_term {
            // In a joint configuration, the other half may have elected another leader.
            witness.alarm |= self.membership.acts_alone() && self.configuration().outgoing().is_none();
            self.enter_term(record.term, NodeId::NONE);
        }
    }

    fn examine(&self, WitnessObject { version, bytes }: WitnessObject) -> Found {
        let is_near = |it: &WitnessRecord| it.term.0 <= self.persistent.current_term.0.saturating_add(MAX_TERM_LEAP);
        let any_id = self.witness_id().filter(|_| self.config.has_mutation(Mutation::AnyObjectCounts));
        match WitnessRecord::decode(&bytes).filter(is_near) {
            Some(record) if Some(record.id) == self.witness_id() || any_id.is_some() => Found::Named(record, version),
            Some(record) if self.configuration().latest().owns_witness(record.id) => Found::Outdated(version),
            Some(_) => Found::Foreign(OTHER_CLUSTER),
            None if bytes.is_empty() => Found::Outdated(version),
            None => Found::Foreign(NO_WITNESS),
        }
    }

    /// Handles this node's newest write, which it has read back.
    fn confirm(&mut self, witness: &mut Witness, step: Step, record: WitnessRecord) {
        witness.confirmed = Some(record);
        witness.exchange.rest();
        // Storage that creates an object may still refuse to replace it.
        witness.exchange.has_written |= step != Step::Create;
        let (term, leads) = (self.persistent.current_term, matches!(self.role, Role::Leader(_)));
        match step {
            Step::Hold if leads && record.term == term => {
                self.membership.act_alone(self.config.id, record.id);
                self.report_old_copy(witness);
            }
            Step::Vote if leads || !self.may_campaign() => {}
            Step::Vote if record.term == term.next() => {
                // It leads when its own vote and its log are durable, as after any election.
                if !self.lead_without_durable_vote(record.term) {
                    self.start_election(false);
                }
                self.membership.act_alone(self.config.id, record.id);
            }
            Step::Vote if record.term == term && self.config.has_mutation(Mutation::LateVoteWriteCounts) => {
                self.membership.act_alone(self.config.id, record.id);
                self.become_leader();
            }
            Step::Create => witness.new_object.exists(),
            Step::Release => self.membership.end_acting_alone(), // only a mutation has not ended it before
            Step::Vote | Step::Hold | Step::Name | Step::Prove => {}
        }
    }

    /// Handles a repeated hold that has landed. So the read before it was not stale: the object was
    /// changed. If the other node was elected for the same term by that, this one stops leading. Its
    /// next vote write has a later term, which ends the other's leadership.
    fn report_old_copy(&mut self, witness: &mut Witness) {
        let Some(replaced) = witness.replaces.take() else { return };
        if replaced.is_held_against(self.config.id) && replaced.term == self.persistent.current_term {
            witness.alarm = true;
            self.become_follower(NodeId::NONE);
        } else {
            let what = "witness: an old copy of the object was put back, and this node has replaced it. Never \
                        restore the object: the cluster can lose writes by that";
            self.note(LogLevel::Warn, what.to_owned());
        }
    }

    /// Ends acting alone, since this node gives up its leadership or its candidacy.
    pub(crate) fn give_up_witness(&mut self) {
        if !self.config.has_mutation(Mutation::AloneSurvivesTerm) {
            self.membership.end_acting_alone();
        }
    }
}
