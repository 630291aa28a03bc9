//! Messages from other nodes: which ones are accepted, and the rule of terms.

use crate::io::LogLevel;
use crate::message::{Envelope, FoundingAnswer, FoundingResponse, Message};
use crate::mutations::Mutation;
use crate::node::Node;
use crate::types::NodeId;
use crate::wire;

/// The maximum difference between a message's term and the node's own. Each election increases the
/// term by one, so greater differences are errors, and could exhaust the terms.
pub(super) const MAX_TERM_LEAP: u64 = 1 << 32;

impl Node {
    pub(super) fn receive(&mut self, sender: NodeId, message: Vec<u8>) {
        match wire::decode_received(message) {
            Ok(envelope) if envelope.from != sender => {
                self.refuse(sender, &format!("it names node {} as its sender", envelope.from))
            }
            Ok(Envelope { to, .. }) if to != self.config.id => self.refuse(sender, &format!("it is for node {to}")),
            Ok(envelope @ Envelope { cluster, .. }) if cluster.contradicts(self.cluster()) => {
                self.refuse(sender, &format!("it is from cluster {cluster}, and this one is {}", self.cluster()));
                self.stop_if_second_cluster(&envelope);
            }
            Ok(Envelope { group, .. }) if group != self.config.group => {
                self.refuse(sender, &format!("it is for group {group}"))
            }
            Ok(_) if sender == self.config.id => self.refuse(sender, "its sender is this node"),
            Ok(envelope) if self.leaps(&envelope.message) => {
                self.refuse(sender, &format!("its term is more than {MAX_TERM_LEAP} ahead of this node's"));
            }
            Ok(envelope) if self.has_abandoned(envelope.directory) => {
                self.refuse(sender, "its sender has lost its log since then, and bootstraps another cluster");
            }
            Ok(envelope) if self.has_duplicate_id(sender, envelope.directory) => {
                let what = "it comes from another data directory than recent ones: do two nodes have this id?";
                self.refuse(sender, what);
            }
            Ok(envelope)
                if !self.is_known_member(sender) && !self.accepts_from_nonmember(sender, &envelope.message) =>
            {
                self.reject_nonmember(sender, &envelope.message);
            }
            Ok(envelope) => {
                self.detector.heard(sender, self.now);
                self.record_directory(sender, envelope.directory);
                self.note_existing_cluster(sender, envelope.cluster, envelope.message.is_from_leader());
                self.record_joined_cluster(envelope.cluster, &envelope.message);
                self.handle(sender, envelope.message);
            }
            Err(error) => self.refuse(sender, &error.to_string()),
        }
    }

    /// Implements the rule of terms (Raft paper, figure 2, "all servers"), and passes the message
    /// to its handler.
    pub(crate) fn handle(&mut self, from: NodeId, message: Message) {
        if self.guards_alone_commits(from, &message) {
            return;
        }
        let current = self.persistent.current_term;
        match &message {
            // It asks about a future term, and changes no node's term.
            Message::PreVoteRequest(_) => {}
            // There is no term before the bootstrap.
            Message::FoundingRequest(_) | Message::FoundingResponse(_) => {}
            Message::PreVoteResponse(_) if self.config.has_mutation(Mutation::TermNeverLearned) => {}
            Message::RequestVoteRequest(request) if self.promise_forbids_vote(request) => {
                return self.note(LogLevel::Debug, format!("node {from} requests a vote, but a lease forbids it"));
            }
            // The log's time does not depend on terms. A new leader tells it before it sends entries, and a node may
            // grant a pre-vote in an earlier term, and sends it with that.
            Message::TimeNotice(_) => {}
            // It has no term.
            Message::WitnessNotice(_) => {}
            _ if message.term() > current => {
                self.enter_term(message.term(), if message.is_from_leader() { from } else { NodeId::NONE });
            }
            // A node may grant a pre-vote in an earlier term.
            Message::PreVoteResponse(_) => {}
            // Its term does not matter: the handler compares the configuration's version.
            Message::RemovalNotice(_) => {}
            _ if message.term() < current => return self.answer_stale_term(from, &message),
            _ => {}
        }
        match message {
            Message::PreVoteRequest(request) => self.on_pre_vote_request(from, &request),
            Message::PreVoteResponse(response) => self.on_pre_vote_response(from, &response),
            Message::RequestVoteRequest(request) => self.on_request_vote_request(from, &request),
            Message::RequestVoteResponse(response) => self.on_request_vote_response(from, &response),
            Message::AppendEntriesRequest(request) => self.on_append_entries_request(from, request),
            Message::AppendEntriesResponse(response) => self.on_append_entries_response(from, &response),
            Message::HeartbeatRequest(request) => self.on_heartbeat_request(from, &request),
            Message::CommitNotice(notice) => {
                self.on_commit_index(from, notice.committed);
            }
            Message::HeartbeatResponse(response) => self.on_heartbeat_response(from, &response),
            Message::ForwardRequest(request) => self.on_forward_request(from, request),
            Message::ForwardResponse(response) => self.on_forward_response(&response),
            Message::ReadIndexRequest(request) => self.on_read_index_request(from, &request),
            Message::ReadIndexResponse(response) => self.reads.answered(response.id, response.read_index),
            Message::InstallSnapshotRequest(request) => self.on_install_snapshot_request(from, &request),
            Message::InstallSnapshotResponse(response) => self.on_install_snapshot_response(from, &response),
            Message::TimeoutNowRequest(_) => self.on_timeout_now_request(from),
            Message::RemovalNotice(notice) => self.on_removal_notice(from, &notice),
            Message::FoundingRequest(request) => self.on_founding_request(from, &request),
            Message::FoundingResponse(response) => self.on_founding_response(from, response),
            Message::StateDigestRequest(request) => self.on_state_digest_request(from, &request),
            Message::StateDigestResponse(response) => self.on_state_digest_response(from, &response, false),
            Message::CopiedDigestResponse(response) => self.on_state_digest_response(from, &response, true),
            Message::SnapshotRequest(request) => self.on_snapshot_request(from, &request),
            Message::TimeNotice(notice) => self.on_time_notice(from, &notice),
            Message::WitnessNotice(notice) => self.on_witness_notice(from, notice),
        }
    }

    fn leaps(&self, message: &Message) -> bool {
        let proposed = match message {
            Message::PreVoteRequest(request) => request.proposed_term,
            Message::FoundingResponse(FoundingResponse { answer: FoundingAnswer::Ready { term, .. }, .. }) => *term,
            _ => message.term(),
        };
        message.term().max(proposed).0 > self.persistent.current_term.0.saturating_add(MAX_TERM_LEAP)
    }

    /// Counts and logs a message that is invalid.
    pub(crate) fn refuse(&mut self, sender: NodeId, reason: &str) {
        self.counters.refused_envelopes += 1;
        self.note_about_peer(sender, LogLevel::Warn, &format!("an envelope from node {sender} was refused: {reason}"));
    }

    /// Logs a fault of a peer. Limits the messages about each peer.
    pub(crate) fn note_about_peer(&mut self, peer: NodeId, level: LogLevel, what: &str) {
        let member = if self.membership.contains(peer) { peer } else { NodeId::NONE };
        if let Some(left_out) = self.log_throttle.admit(member, self.now) {
            let note = if left_out == 0 {
                String::new()
            } else {
                format!(" ({left_out} lines before this one were left out)")
            };
            self.note(level, format!("{what}{note}"));
        }
    }
}
