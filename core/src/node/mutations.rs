//! Deliberate bugs for mutation testing that need more than a condition. Each function does
//! nothing, or returns `None`, unless the node has its [`Mutation`]. So the code that they break
//! remains readable.

use crate::cluster_config::Members;
use crate::message::{AppendEntriesRequest, AppendEntriesResponse, AppendOutcome, Incarnation, Message};
use crate::mutations::Mutation;
use crate::node::Node;
use crate::node::replication::progress::PeerProgress;
use crate::node::role::Role;
use crate::quorum::DataDirectories;
use crate::sealing::KeyRing;
use crate::types::{LogIndex, NodeId, Term};

impl Node {
    /// Implements [`Mutation::TruncateAlways`]. Called before entries from a leader are added.
    pub(super) fn truncate_always(&mut self, request: &AppendEntriesRequest) {
        if self.config.has_mutation(Mutation::TruncateAlways) {
            let from = request.prev_log.index.max(self.log.commit_index()).next();
            self.log.truncate_from(from);
            self.update_membership_from(from);
        }
    }

    /// Implements [`Mutation::AckNamesOwnLast`] in the answer to entries: returns the index to
    /// acknowledge, which is `match_index` without the mutation.
    pub(super) fn acknowledged(&self, match_index: LogIndex) -> LogIndex {
        if self.config.has_mutation(Mutation::AckNamesOwnLast) { self.log.last().index } else { match_index }
    }

    /// Implements [`Mutation::AckNamesOwnLast`] in the answer to a heartbeat: also acknowledges the
    /// last entry.
    pub(super) fn acknowledge_heartbeat(&mut self, from: NodeId, incarnation: Incarnation) {
        if self.config.has_mutation(Mutation::AckNamesOwnLast) {
            let outcome = AppendOutcome::Appended { match_index: self.log.last().index };
            let term = self.persistent.current_term;
            let response = AppendEntriesResponse { term, incarnation, outcome };
            self.outbox.send_when_durable(from, Message::AppendEntriesResponse(response));
        }
    }

    /// Implements [`Mutation::TimeoutDrawnAtEachLook`]. Called before a follower checks its
    /// timeout.
    pub(super) fn draw_timeout_again(&mut self) {
        if self.config.has_mutation(Mutation::TimeoutDrawnAtEachLook) {
            let wait = self.random_election_deadline().since(self.now);
            if let Role::Follower(follower) = &mut self.role {
                follower.election_at = follower.heard_at + wait;
            }
        }
    }

    /// Implements [`Mutation::ElectByCommittedConfiguration`]: whether the votes are a majority;
    /// `None` without the mutation.
    pub(super) fn is_committed_majority(&self, votes: &DataDirectories) -> Option<bool> {
        let are_most = |voters: &Members| voters.keys().filter(|voter| votes.has(**voter)).count() > voters.len() / 2;
        self.config.has_mutation(Mutation::ElectByCommittedConfiguration).then(|| {
            let committed = self.membership.as_of(self.log.commit_index());
            committed.is_some_and(|state| state.halves().all(|half| are_most(&half.voters)))
        })
    }

    /// Implements [`Mutation::CampaignOnlyInBothHalves`], [`Mutation::RemovedNeverStands`] and
    /// [`Mutation::LostDiskAsksWitness`]: whether this node may start an election; `None` without
    /// the mutations.
    pub(super) fn may_campaign_by_mutation(&self) -> Option<bool> {
        let (own, state) = (self.config.id, self.configuration());
        if self.config.has_mutation(Mutation::CampaignOnlyInBothHalves) {
            return Some(state.halves().all(|half| half.voters.contains_key(&own)));
        }
        matches!(self.config.mutation(), Some(Mutation::RemovedNeverStands | Mutation::LostDiskAsksWitness))
            .then(|| state.is_voter(own))
    }

    /// Implements [`Mutation::AloneWithoutOwnVote`] and [`Mutation::AloneLeadsBeforeDurable`]. Called
    /// when the witness has voted for this node. Returns whether it leads now.
    pub(super) fn lead_without_durable_vote(&mut self, term: Term) -> bool {
        let voted_for = match self.config.mutation() {
            Some(Mutation::AloneWithoutOwnVote) => NodeId::NONE,
            Some(Mutation::AloneLeadsBeforeDurable) => self.config.id,
            _ => return false,
        };
        self.persistent.set(term, voted_for);
        self.become_leader();
        true
    }

    /// Implements [`Mutation::NewProposalsFirst`]. Called before proposals are sent to the leader.
    pub(super) fn send_new_proposals_first(&mut self) {
        if self.config.has_mutation(Mutation::NewProposalsFirst) {
            self.proposals.postpone_lost(self.now);
        }
    }

    /// Implements [`Mutation::FewRunsOfNode`]: whether this leader ignores proposals from this run
    /// of a node.
    pub(super) fn refuses_run(&self, node: NodeId, run: u64) -> bool {
        const FEW: usize = 3; // a small number, so that tests reach it soon
        let Role::Leader(leader) = &self.role else { return false };
        self.config.has_mutation(Mutation::FewRunsOfNode) && leader.streams.is_late_run(node, run, FEW)
    }

    /// Implements [`Mutation::KeyInLogLine`]. Called when keys were loaded.
    pub(super) fn leak_keys(&mut self, keys: &KeyRing) {
        if self.config.has_mutation(Mutation::KeyInLogLine) {
            let shown: Vec<_> =
                keys.versions().filter_map(|version| keys.get(version).ok()).map(|key| *key.as_bytes()).collect();
            self.note(crate::io::LogLevel::Debug, format!("keys: {shown:02x?}"));
        }
    }
}

/// Implements [`Mutation::NoFlowControl`]. Called before requests are sent to a peer.
pub(super) fn forget_measurements(config: &crate::Config, progress: &mut PeerProgress) {
    if config.has_mutation(Mutation::NoFlowControl) {
        progress.forget_measurements();
    }
}

/// Implements [`Mutation::ForgetBaseTerm`]. Called before a request is sent.
pub(super) fn forget_base_term(config: &crate::Config, base: LogIndex, request: &mut AppendEntriesRequest) {
    if config.has_mutation(Mutation::ForgetBaseTerm) && request.prev_log.index == base {
        request.prev_log.term = Term::NONE;
    }
}
