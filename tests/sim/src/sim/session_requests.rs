//! Sends the requests of clients with sessions, and passes the answers on to them.

use amaters_cluster_core::{NodeId, Rejected, Rejection, SessionChange, SessionId, SessionStamp, Term};

use super::CheckResult;
use super::coverage::RarePath;
use super::session_client::SessionRequest;
use super::session_model::session_command_of;
use super::simulation::Simulation;
use crate::cluster::NodeEvent;

impl Simulation<'_> {
    /// Sends the next request of a client, usually without waiting for earlier answers.
    pub(super) fn use_session(&mut self) -> CheckResult {
        let (id, client) = (self.random_node(), self.rng.usize(..self.session_clients.len()));
        if self.cluster.node(id).is_none() {
            return Ok(());
        }
        let request = self.session_clients[client].next_request(&mut self.rng);
        self.session_clients[client].record_request(self.cluster.next_request_token(), &request);
        match request {
            SessionRequest::Change(change) => self.change_session_at(id, change, self.fault_profile.bursts),
            SessionRequest::Command(stamp) => {
                self.propose_in_session_at(id, stamp, self.fault_profile.command_bytes, self.fault_profile.bursts)
            }
        }
    }

    pub(super) fn change_session_at(&mut self, id: NodeId, change: SessionChange, bursts: f64) -> CheckResult {
        let Some(node) = self.cluster.node(id) else { return Ok(()) };
        self.trace.detail(|| format!("request {} at node {id}: {change:?}", self.cluster.next_request_token()));
        self.request_checker.session_change_requested(id, node.persistent_state().current_term);
        self.cluster.change_session(id, change);
        self.after_input(id, bursts)
    }

    pub(super) fn propose_in_session_at(
        &mut self,
        id: NodeId,
        stamp: SessionStamp,
        bytes: usize,
        bursts: f64,
    ) -> CheckResult {
        let Some(node) = self.cluster.node(id) else { return Ok(()) };
        let token = self.cluster.next_request_token();
        self.trace.detail(|| format!("request {token} at node {id}: {stamp:?}"));
        self.request_checker.proposed(id, node.persistent_state().current_term);
        self.cluster.propose_in_session(id, stamp, session_command_of(token, bytes));
        self.after_input(id, bursts)
    }

    /// Passes the answers in an event on to the clients.
    pub(super) fn notify_session_clients(&mut self, event: &NodeEvent) {
        for client in &mut self.session_clients {
            match event {
                NodeEvent::Applied(_, commands) => {
                    commands
                        .iter()
                        .filter_map(|command| command.token)
                        .for_each(|token| client.record_answer(token, SessionId::NONE));
                }
                NodeEvent::Replied(_, replies) => {
                    replies.iter().for_each(|reply| client.record_answer(reply.token, SessionId(reply.index.0)))
                }
                NodeEvent::Rejected(_, requests) => {
                    for Rejected { token, reason, .. } in requests {
                        match reason {
                            Rejection::SessionExpired => client.session_expired(*token),
                            Rejection::SessionFull => client.session_full(),
                            _ => {}
                        }
                    }
                }
                _ => {}
            }
        }
    }

    pub(super) fn record_reply_coverage(&mut self, event: &NodeEvent, term: Term) {
        let NodeEvent::Replied(_, replies) = event else { return };
        for reply in replies {
            let Some(attempt) = self.request_checker.sessions.index_of(reply.token) else { continue };
            self.coverage.hit_if(attempt <= self.previous_applied_index, RarePath::RepeatsWaited);
            let first = self.checker.committed().iter().find(|committed| committed.entry.id.index == reply.index);
            self.coverage.hit_if(first.is_some_and(|first| first.entry.id.term < term), RarePath::RepeatsAcrossLeaders);
        }
    }
}
