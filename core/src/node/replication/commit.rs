//! Advances the commit index.

use crate::mutations::Mutation;
use crate::node::Node;
use crate::node::role::Role;
use crate::types::NodeId;

impl Node {
    /// Commits the entries that a majority has stored, if the last of them is from the leader's own
    /// term (Raft paper, §5.4.2).
    pub(crate) fn advance_commit_index(&mut self) {
        let Role::Leader(leader) = &mut self.role else { return };
        if self.log.commit_index() == self.log.last().index {
            leader.committed_at = self.now;
            return;
        }
        let is_early = self.config.has_mutation(Mutation::AloneCommitsBeforeDurable) && self.membership.acts_alone();
        let own = if is_early { self.log.last().index } else { self.outbox.durable_index() };
        let durable = |voter: NodeId| leader.peers.get(&voter).map_or(own, |peer| peer.match_index);
        let reached = self.membership.reached_by_quorum(&self.directories, durable);
        let own_term = self.log.term_at(reached) == Some(self.persistent.current_term);
        let before = self.log.commit_index();
        if own_term || self.config.has_mutation(Mutation::CommitEarlierTerms) {
            self.log.commit_to(reached);
        }
        if self.log.commit_index() > before || self.log.commit_index() == self.log.last().index {
            leader.committed_at = self.now;
        }
    }

    /// Whether a new write would be appended and committed, as far as this node knows; followers
    /// know it from their leader. True during a leadership transfer, in which writes only wait
    /// briefly.
    pub(crate) fn takes_writes(&self) -> bool {
        match &self.role {
            _ if self.states.have_no_majority() => false,
            Role::Leader(leader) => {
                let commits = self.now.since(leader.committed_at) < self.config.disk_stall_timeout;
                commits && !self.lacks_space() && self.log.bytes() < self.config.max_log_bytes
            }
            Role::Follower(follower) => follower.leader_takes_writes,
            Role::PreCandidate(_) | Role::Candidate(_) => false,
        }
    }
}
