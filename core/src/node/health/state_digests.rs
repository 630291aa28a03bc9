//! Digests of this node's state, which show whether the state is correct.
//!
//! Equal logs lead to equal states, unless a machine's memory fails or a state machine is not
//! deterministic. Checksums of files don't detect that. So the nodes compare digests of their
//! states:
//!
//! - After each entry without a command, the host reports the digest of the state machine's state.
//!   All nodes apply such an entry at the same position of the log.
//! - The leader collects the digests for one of these entries, and tells all nodes which digest a
//!   majority of the voters has ([`comparison`](super::comparison)). Each node compares it with its
//!   own.
//! - A node with another digest applies and serves nothing until a snapshot from the leader has
//!   replaced its state. Its log is correct: it votes and acknowledges entries as before, but does
//!   not stay leader. Its own snapshots may contain the wrong state. So the hard state records an
//!   index, and snapshots that end before it must not be used
//!   ([`HardStateRecord`](crate::wire::HardStateRecord)).
//! - If no majority has the same digest, no node serves requests or takes snapshots until a later
//!   comparison finds one.
//!
//! The digest is updated with each command, so it does not reveal that a stored value has changed
//! without one, for instance because of faulty memory. Therefore it is computed again from the
//! chunks of each snapshot. If the two digests differ, the snapshot is dropped, and the node starts
//! again from its last snapshot and the log after it. Both are correct, so it needs no other node.
//!
//! A snapshot contains the digest of its state, which a restored state must have, too. A node does
//! not start from a snapshot that fails this check, and asks for another one if it came from a leader.

use std::collections::{BTreeSet, VecDeque};

use crate::cluster_config::STATE_DIGESTS;
use crate::io::{LogLevel, Rejection};
use crate::message::{DigestVerdict, Message, SnapshotRequest, StateDigestRequest, StateDigestResponse};
use crate::mutations::Mutation;
use crate::node::Node;
use crate::node::health::copied_state::Provenance;
use crate::node::role::Role;
use crate::node::status::StateStatus;
use crate::state_machine::StateDigest;
use crate::types::{EntryId, Instant, LogIndex, NodeId};

/// The number of digests that a node remembers: enough for all entries without a command that are
/// applied while a request of the leader is on its way.
const REMEMBERED: usize = 256;

/// The digests of a node's state, and the results of their comparison.
#[derive(Clone, Debug, Default)]
pub(crate) struct StateDigests {
    /// This node's digests after the latest entries without a command.
    own: VecDeque<(LogIndex, StateDigest)>,
    /// Digests up to this entry belong to a state that was replaced, and are not accepted any more.
    since: LogIndex,
    /// The last entry that was applied before the latest tick. The host has reported all digests up
    /// to it.
    reported_to: LogIndex,
    /// The last command that was applied.
    last_command: LogIndex,
    /// The entry of the latest verdict, and whether a majority had the same state there.
    last_verdict: (LogIndex, bool),
    /// Whether no majority has the same state, according to the latest verdict.
    no_majority: bool,
    /// The last entry after which this node had the majority's state.
    equal_at: LogIndex,
    /// How often this node's state was wrong.
    differed: u64,
    /// The earliest time for the next attempt to transfer leadership because of a wrong state.
    pub(super) next_transfer_at: Instant,
    /// Whether the state is a copy of another node's.
    pub(crate) provenance: Provenance,
}

impl StateDigests {
    /// Records that a command was applied, so the state may have changed since the last comparison.
    pub(crate) fn applied(&mut self, index: LogIndex) {
        self.last_command = index;
    }

    /// Records, at the beginning of a tick, that the host has reported the digests of all entries
    /// up to `applied`.
    pub(crate) fn tick(&mut self, applied: LogIndex) {
        self.reported_to = applied;
    }

    /// Drops all digests, since another state replaces this one. From now on, only digests for
    /// entries after `since` are accepted.
    pub(crate) fn begin_anew(&mut self, since: LogIndex) {
        self.own.clear();
        (self.since, self.last_command) = (since, since);
    }

    /// Whether no majority of the voters has the same state, so that the right one is unknown.
    pub(crate) fn have_no_majority(&self) -> bool {
        self.no_majority
    }

    /// The last entry after which this node had the majority's state.
    pub(crate) fn equal_at(&self) -> LogIndex {
        self.equal_at
    }

    fn report(&mut self, index: LogIndex, digest: StateDigest) {
        let last = self.own.back().map_or(self.since, |(last, _)| *last);
        if index > last {
            self.own.push_back((index, digest));
            self.own.drain(..self.own.len().saturating_sub(REMEMBERED));
        }
    }

    /// Resets the state if there are no digests: then states are not compared.
    #[cfg(feature = "model-checking")]
    pub(crate) fn canonicalize(&mut self) {
        if !self.has_any() {
            *self = Self { reported_to: self.reported_to, ..Self::default() };
        }
    }

    /// Whether the host has had time to report the digest after this entry. If it is missing then,
    /// it never comes.
    pub(super) fn has_reported(&self, index: LogIndex) -> bool {
        self.reported_to >= index
    }

    /// Whether this node remembers any digest. If not, the state machine may not support them.
    pub(super) fn has_any(&self) -> bool {
        !self.own.is_empty()
    }

    pub(super) fn at(&self, index: LogIndex) -> Option<StateDigest> {
        let position = self.own.binary_search_by_key(&index, |(index, _)| *index).ok()?;
        Some(self.own[position].1)
    }

    /// Whether the state may have changed since an entry.
    pub(super) fn changed_since(&self, index: LogIndex) -> bool {
        self.last_command > index || self.own.back().map(|(_, latest)| *latest) != self.at(index)
    }
}

impl Node {
    /// Handles the host's digest of the state after an entry without a command, or with `NONE` of
    /// a state that was just restored.
    pub(crate) fn state_reported(&mut self, index: LogIndex, digest: StateDigest) {
        // While the state is being replaced, a digest can only belong to the old one.
        if self.snapshots.is_restoring() || index > self.log.applied_index() {
            return;
        }
        if !index.is_none() {
            self.states.report(index, digest);
        } else if self.check_restored(digest).is_err() {
            self.discard_state("does not have the digest of the snapshot that it came from");
        }
    }

    /// Whether requests can be served from this node's state, as far as it knows.
    pub(crate) fn has_right_state(&self) -> bool {
        self.state_error().is_none()
    }

    /// The reason why requests can't be served from this node's state; `None` if they can.
    pub(crate) fn state_error(&self) -> Option<Rejection> {
        if self.states.no_majority {
            return Some(Rejection::NoMajority);
        }
        self.snapshots.is_replacing().then_some(Rejection::SnapshotUnderWay)
    }

    /// If requests can't be served from this node's state, rejects all reads, and all proposals
    /// that were not sent to a leader.
    fn refuse_waiting_requests(&mut self) {
        if let Some(reason) = self.state_error() {
            let leader = self.leader();
            self.proposals.give_up(reason, leader, &mut self.rejected);
            self.reads.give_up_all(reason, leader, &mut self.rejected);
        }
    }

    /// Handles the leader's request for a digest, and its verdict.
    pub(crate) fn on_state_digest_request(&mut self, from: NodeId, request: &StateDigestRequest) {
        let digest = self.states.at(request.index);
        let is_early = digest.is_none() && !self.states.has_reported(request.index);
        if !self.accept_leader(from) || is_early && request.verdict != DigestVerdict::NoMajority {
            return; // the leader asks again
        }
        self.apply_verdict(request.index, request.verdict);
        if is_early {
            return;
        }
        let response = StateDigestResponse {
            term: self.persistent.current_term,
            index: request.index,
            digest,
            verdict: request.verdict,
        };
        let message =
            if self.has_copied_state() { Message::CopiedDigestResponse } else { Message::StateDigestResponse };
        // If the verdict shows that this node's state is wrong, a record of that must be durable
        // first.
        self.outbox.send_when_durable(from, message(response));
    }

    pub(super) fn apply_verdict(&mut self, index: LogIndex, verdict: DigestVerdict) {
        let verdict_at = (index, matches!(verdict, DigestVerdict::Majority(_)));
        if verdict == DigestVerdict::Open || verdict_at <= self.states.last_verdict {
            return;
        }
        self.states.last_verdict = verdict_at;
        let DigestVerdict::Majority(right) = verdict else {
            if !self.states.no_majority {
                self.states.no_majority = true;
                self.abort_taking();
                self.refuse_waiting_requests();
                self.note(LogLevel::Error, no_majority_at(index));
            }
            return;
        };
        if std::mem::take(&mut self.states.no_majority) {
            self.note(LogLevel::Info, format!("a majority of the nodes has the same state at entry {index}"));
        }
        match self.states.at(index) {
            Some(own) if own == right => {
                self.states.equal_at = index;
                self.confirm_state();
            }
            Some(_) if !self.config.has_mutation(Mutation::WrongStateStays) => {
                self.discard_state(&format!("differs from that of the majority at entry {index}"));
            }
            _ => {}
        }
    }

    /// Handles a snapshot, up to entry `last`, whose chunks don't match the digest of the state
    /// machine: a stored value has changed without a command. Earlier snapshots have passed this
    /// check, and the log is correct, so the node builds its state again from them.
    pub(crate) fn found_wrong_value(&mut self, last: EntryId) {
        self.states.differed += 1;
        self.rebuild_state(format!(
            "ALARM: the state of node {} has changed without a command, as snapshot {last} shows, which is dropped. \
             The node builds its state again from the snapshot before and the log after that, which have all writes. \
             Answers since then may have been wrong. If this happens again, check this machine's memory, and that \
             the state machine updates its digest with each command",
            self.config.id
        ));
    }

    /// Discards this node's state, which is wrong. All snapshots that the node has taken may be
    /// wrong, too.
    fn discard_state(&mut self, flaw: &str) {
        self.note(
            LogLevel::Error,
            format!(
                "ALARM: the state of node {} {flaw}: it serves nothing until a snapshot from the leader has taken the \
                 place of its state. If that happens again, check this machine's memory, and that all nodes run the \
                 same version of the program",
                self.config.id
            ),
        );
        self.states.differed += 1;
        self.replace_state(self.log.applied_index().next());
        self.persistent.mark_changed();
        self.refuse_waiting_requests();
    }

    /// Asks the leader for a snapshot that replaces a wrong state.
    pub(super) fn ask_for_state(&mut self) {
        let (leader, term) = (self.leader(), self.persistent.current_term);
        if leader.is_none() || leader == self.config.id || self.level() < STATE_DIGESTS {
            return;
        }
        // The hard state must be durable first: after a crash, the node must still know that its
        // state is wrong. The request does not wait for this in the outbox, since it could then be
        // sent after the snapshot has arrived.
        if self.persistent.is_changed() || self.outbox.writes_hard_state() {
            return;
        }
        if let Some(from) = self.snapshots.next_request(self.now, self.config.election_timeout_max) {
            self.send(leader, Message::SnapshotRequest(SnapshotRequest { term, from }));
        }
    }

    /// The result of the comparison of the nodes' states, as far as this node knows it.
    #[must_use]
    pub fn state_status(&self) -> StateStatus {
        let mut differing: BTreeSet<NodeId> = BTreeSet::new();
        if let Role::Leader(leader) = &self.role {
            differing.extend(leader.peers.keys().filter(|peer| leader.has_wrong_state(**peer)));
        }
        if self.snapshots.is_replacing() {
            differing.insert(self.config.id);
        }
        StateStatus {
            equal_at: self.states.equal_at,
            differing: differing.into_iter().collect(),
            no_majority: self.states.no_majority,
            differed: self.states.differed,
        }
    }
}

fn no_majority_at(index: LogIndex) -> String {
    format!(
        "ALARM: the states of the nodes differ at entry {index}, and no majority has the same one. No node serves \
         requests, since the correct state is unknown. Start the missing nodes. Nodes that start again build their \
         states anew from their own disks: `ukehi` does so by itself once. When a majority agrees, the cluster \
         continues. If the states still differ, stop all nodes, find out which state is correct, and start a new \
         cluster with it or with a backup"
    )
}
