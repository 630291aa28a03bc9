//! The state of the pair and its witness, for the status and the log.

use super::{Found, Witness};
use crate::cluster_config::WITNESSES;
use crate::io::LogLevel;
use crate::node::Node;
use crate::node::role::Role;
use crate::types::{NodeId, Term};
use crate::witness::{WitnessRecord, WitnessState, WitnessStatus};

/// The seconds that a leader may take to set up the object, before nodes report that it is missing.
const SETUP_SECONDS: u32 = 5;

const OTHER_ID: &str = "it has another id than the cluster's configuration. Check that both nodes name the same \
                        witness. While both run, the leader replaces the object";

const LOST_DISK: &str = "it runs, but has lost its data. Start it with its old disk, or run `ukehi recover` at this \
                         node, which goes on without these writes";

const NO_ACCESS: &str = "the other node has not shown that it can write the object. Its status says why";

const LOST_WRITES: &str = "copy this node's data directory, which may have their only copy. Then choose: `ukehi \
                           recover` at this node keeps them and drops the other node's newer writes, and an empty \
                           directory for this node does the opposite";

/// A state, the node that it speaks of, and what is wrong.
type Summary<'a> = (WitnessState, NodeId, Option<&'a str>);

impl Node {
    /// What the node knows about the witness; `None` if neither it nor its cluster has one.
    #[must_use]
    pub fn witness_status(&self) -> Option<WitnessStatus> {
        let Some(witness) = &self.witness else {
            let disabled = self.witness_id().map(|_| (WitnessState::Disabled, NodeId::NONE, None));
            let (state, node, error) = self.lasting_alarm().or(disabled)?;
            return Some(WitnessStatus { state, node, error: error.map(str::to_owned), ..WitnessStatus::default() });
        };
        Some(self.status_of(witness))
    }

    fn status_of(&self, witness: &Witness) -> WitnessStatus {
        let ((state, node, error), exchange) = (self.summary(witness), &witness.exchange);
        let term = if state == WitnessState::Alone { self.persistent.current_term } else { Term::NONE };
        let (reads, writes, failures) = (exchange.reads, exchange.writes, exchange.failures);
        WitnessStatus { state, node, term, error: error.map(str::to_owned), reads, writes, failures }
    }

    /// Logs the state if it has changed, except for states that each election passes through.
    pub(super) fn log_witness(&mut self, witness: &mut Witness) {
        let (state, node, error) = self.summary(witness);
        let line = Some((state, node, error.is_some()));
        let is_passing = matches!(state, WitnessState::Preparing | WitnessState::Waiting) && error.is_none();
        if is_passing || witness.logged == line {
            return;
        }
        witness.logged = line;
        let (level, prefix) = match state {
            WitnessState::Ready | WitnessState::Unused => (LogLevel::Info, ""),
            WitnessState::Alarm => (LogLevel::Error, "ALARM: "),
            _ => (LogLevel::Warn, ""),
        };
        self.note(level, format!("{prefix}witness: {}", self.status_of(witness)));
    }

    fn summary<'a>(&self, witness: &'a Witness) -> Summary<'a> {
        let (leader, error) = (self.leader(), witness.exchange.error());
        if let Some(alarm) = self.lasting_alarm() {
            return alarm;
        }
        if self.is_uninitialized() {
            return (WitnessState::Preparing, NodeId::NONE, None);
        }
        if !self.has_pair() {
            return (WitnessState::Unused, NodeId::NONE, None);
        }
        if self.membership.acts_alone() {
            let flaw = match witness.found {
                Some(Found::Missing) => Some("the object is missing, so this node can't be elected again"),
                Some(Found::Outdated(_) | Found::Foreign(_)) => {
                    Some("the object was replaced, so this node can't be elected again")
                }
                Some(Found::Named(..)) | None => None,
            };
            return (WitnessState::Alone, self.config.id, error.or(flaw));
        }
        if witness.alarm && leader.is_none() {
            return (WitnessState::Alarm, self.other_voter(), None);
        }
        let is_overdue = self.now.since(witness.epoch.1) >= witness.second * SETUP_SECONDS;
        // A node that has just started may read the object before it hears from its leader.
        let stands_still = leader.is_none() && witness.contact.lost_for(self.now) >= witness.delay;
        let is_expected = self.witness_id().is_some() && (is_overdue || stands_still);
        match &witness.found {
            Some(Found::Foreign(reason)) => (WitnessState::Foreign, NodeId::NONE, Some(reason)),
            Some(Found::Named(record, _)) if stands_still && self.is_behind(record) => {
                let node = if record.is_held_against(self.config.id) { record.holder } else { self.other_voter() };
                (WitnessState::Behind, node, self.has_lost_its_log(node).then_some(LOST_DISK))
            }
            Some(Found::Missing) if is_expected && error.is_none() => (WitnessState::Missing, NodeId::NONE, None),
            Some(Found::Outdated(_)) if is_expected && error.is_none() => {
                (WitnessState::Foreign, NodeId::NONE, Some(OTHER_ID))
            }
            _ if leader.is_none() && self.witness_id().is_some() => (WitnessState::Waiting, self.other_voter(), error),
            Some(Found::Named(record, _)) if self.follows_holder(record) => (WitnessState::Alone, leader, error),
            _ if error.is_some() => (WitnessState::Unreachable, NodeId::NONE, error),
            Some(Found::Named(record, _)) if record.holder.is_none() && witness.open.is_none() => {
                let is_late = witness.access.waits_for(self.now) >= witness.second * SETUP_SECONDS;
                let state = if self.both_have_access(witness) { WitnessState::Ready } else { WitnessState::Preparing };
                (state, NodeId::NONE, (is_late && state != WitnessState::Ready).then_some(NO_ACCESS))
            }
            _ => (WitnessState::Preparing, NodeId::NONE, self.obstacle().filter(|_| is_overdue)),
        }
    }

    fn lasting_alarm(&self) -> Option<Summary<'static>> {
        self.contradicted_by().map(|node| (WitnessState::Alarm, node, Some(LOST_WRITES)))
    }

    /// Why the configuration names no object, as far as this node can tell.
    fn obstacle(&self) -> Option<&'static str> {
        match &self.role {
            _ if self.witness_id().is_some() || self.leader().is_none() => None,
            _ if self.level() < WITNESSES => Some("a member runs a version without witnesses: upgrade it"),
            Role::Follower(_) => Some("the leader has not set it up. Check that it has the witness, and reaches it"),
            _ => None,
        }
    }

    /// Whether the object refuses this node its vote.
    fn is_behind(&self, record: &WitnessRecord) -> bool {
        record.is_held_against(self.config.id) || self.log.last() < record.last
    }

    fn follows_holder(&self, record: &WitnessRecord) -> bool {
        record.is_held_against(self.config.id)
            && (record.holder, record.term) == (self.leader(), self.persistent.current_term)
    }

    /// The other voter of this node's pair. For a node outside of it, the first one.
    fn other_voter(&self) -> NodeId {
        let pairs = self.configuration().halves().filter(|half| half.voters.len() == 2);
        pairs.flat_map(|pair| pair.voters.keys().copied()).find(|voter| *voter != self.config.id).unwrap_or_default()
    }
}
