//! The voter's side of an election.

use crate::message::{Message, PreVoteRequest, PreVoteResponse, RequestVoteRequest, RequestVoteResponse};
use crate::mutations::Mutation;
use crate::node::Node;
use crate::node::role::Role;
use crate::types::NodeId;

impl Node {
    /// Handles a request for a vote: RequestVote RPC, receiver implementation (Raft paper, figure 2
    /// and §5.4.1).
    pub(crate) fn on_request_vote_request(&mut self, from: NodeId, request: &RequestVoteRequest) {
        let voted_for = self.persistent.voted_for;
        let again = voted_for == self.config.id && self.config.has_mutation(Mutation::CandidateVotesAgain);
        let free = voted_for.is_none() || voted_for == from || again;
        let vote_granted = self.may_vote() && free && self.leader().is_none() && request.last_log >= self.log.last();
        if vote_granted {
            if self.persistent.voted_for.is_none() {
                self.persistent.set(request.term, from);
            }
            self.become_follower(NodeId::NONE);
        }
        let response =
            RequestVoteResponse { term: self.persistent.current_term, vote_granted, clock: self.own_clock() };
        self.outbox.send_when_durable(from, Message::RequestVoteResponse(response));
    }

    /// Answers whether this node would vote for the sender (dissertation, §9.6). It would not
    ///
    /// - while it hears from a leader, or is one (§4.2.3),
    /// - while its own vote is being written: that vote may decide an election, which the sender's
    ///   next term would end,
    /// - if it could not decrypt the sender's entries.
    pub(crate) fn on_pre_vote_request(&mut self, from: NodeId, request: &PreVoteRequest) {
        self.release_durable_messages(); // a vote that has just become durable must arrive first
        let current = self.persistent.current_term;
        let vote_granted = self.may_vote()
            && (!self.hears_from_leader() || self.config.has_mutation(Mutation::PreVoteUnderLeader))
            && (!self.writes_hard_state() || self.config.has_mutation(Mutation::PreVoteBeforeVoteIsDurable))
            && request.proposed_term > current
            && request.last_log >= self.log.last()
            && self.could_decrypt(from, request.key);
        if vote_granted {
            self.tell_time(from); // before the answer, with which the sender may become leader
        }
        let response = PreVoteResponse { term: current, proposed_term: request.proposed_term, vote_granted };
        self.send(from, Message::PreVoteResponse(response));
    }

    /// Whether the node is leader, or has heard from one within the shortest election timeout. Then
    /// it does not help another node to become leader.
    pub(crate) fn hears_from_leader(&self) -> bool {
        match &self.role {
            Role::Follower(follower) => {
                !follower.leader.is_none() && self.now.since(follower.heard_at) < self.config.election_timeout_min
            }
            Role::PreCandidate(_) | Role::Candidate(_) => false,
            Role::Leader(_) => true,
        }
    }
}
