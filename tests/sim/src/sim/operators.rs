//! Operators that transfer leadership and change the members.

use amaters_cluster_core::message::Message;
use amaters_cluster_core::{ConfigState, Member, MembershipChange, NodeId, NodeState};

use super::CheckResult;
use super::coverage::RarePath;
use super::simulation::Simulation;
use super::situations::Situation;

impl Simulation<'_> {
    /// Asks a node, usually the leader, to transfer leadership to a given node, or to the best one.
    pub(super) fn transfer(&mut self) -> CheckResult {
        let leader = self.cluster.leader().filter(|_| self.rng.u8(..10) > 0);
        let id = leader.unwrap_or_else(|| self.random_node());
        let to = if self.rng.bool() { self.random_node() } else { NodeId::NONE };
        let Some(node) = self.cluster.node(id) else { return Ok(()) };
        self.trace
            .detail(|| format!("request {}: node {id} hands over to node {to}", self.cluster.next_request_token()));
        let term = node.persistent_state().current_term;
        self.coverage.hit_if(node.state() == NodeState::Leader, RarePath::Transfers);
        self.request_checker.transfer_requested(id, term);
        self.cluster.transfer(id, to);
        self.after_input(id, self.fault_profile.bursts)
    }

    /// If a message completes a transfer of leadership, returns the old leader and its successor.
    pub(super) fn leader_that_transfers(&self, position: usize) -> Option<(NodeId, NodeId)> {
        let envelope = &self.cluster.pool()[position].envelope;
        matches!(envelope.message, Message::TimeoutNowRequest(_)).then_some((envelope.from, envelope.to))
    }

    /// Often isolates a leader after a transfer, as if its host were about to stop. It may still
    /// believe that it is the leader. Clients continue at the successor, and a few steps later one
    /// of them reads at the old leader.
    pub(super) fn isolate_old_leader(&mut self, old: NodeId, successor: NodeId) -> CheckResult {
        if self.rng.u8(..4) == 0 {
            return Ok(());
        }
        self.cluster.isolate(old);
        self.trace.detail(|| format!("node {old} is cut off"));
        self.isolated_leader = Some((old, self.rng.u32(10..60)));
        self.propose_at(successor, 8, 0.0)
    }

    pub(super) fn read_at_isolated_leader(&mut self) -> CheckResult {
        match self.isolated_leader.take() {
            Some((old, 0)) => self.read_at(old, 0.0),
            Some((old, steps)) => {
                self.isolated_leader = Some((old, steps - 1));
                Ok(())
            }
            None => Ok(()),
        }
    }

    /// Asks a node, usually the leader, to change the members. Most changes are valid, and the
    /// others must be rejected.
    pub(super) fn change_members(&mut self) -> CheckResult {
        if !self.have_right_states(&self.ids) {
            return Ok(()); // without some of the others, nobody could say which state is correct
        }
        let leader = self.cluster.leader().filter(|_| self.rng.u8(..10) > 0);
        let id = leader.unwrap_or_else(|| self.random_node());
        let Some(node) = self.cluster.node(id) else { return Ok(()) };
        let (term, is_leader) = (node.persistent_state().current_term, node.state() == NodeState::Leader);
        let state = node.configuration().clone();
        let change = self.draw_change(&state);
        self.trace.detail(|| format!("request {}: node {id}: {change:?}", self.cluster.next_request_token()));
        self.coverage.hit_if(is_leader, RarePath::Changes);
        self.request_checker.membership_change_requested(id, term);
        self.requested_changes.push((self.cluster.next_request_token(), self.checker.configurations()));
        self.cluster.change(id, change);
        self.after_input(id, self.fault_profile.bursts)?;
        if self.situations.contains(Situation::LossesInChanges) && self.rng.u8(..4) == 0 {
            self.crash_one();
        }
        Ok(())
    }

    /// Draws a change, which usually adds nodes that are not members, or removes members.
    fn draw_change(&mut self, state: &ConfigState) -> MembershipChange {
        let sensible = self.rng.u8(..10) > 1;
        let kind = self.rng.u8(..10);
        let fits = |id: &NodeId| match kind {
            0..=3 => !state.contains(*id),
            4 | 5 => state.latest().learners.contains_key(id),
            _ => state.contains(*id),
        };
        let fitting: Vec<NodeId> = self.ids.iter().copied().filter(|id| !sensible || fits(id)).collect();
        let subject = if fitting.is_empty() { self.random_node() } else { fitting[self.rng.usize(..fitting.len())] };
        match kind {
            0 => MembershipChange::AddLearner(member(subject)),
            1..=3 => MembershipChange::AddVoter(member(subject)),
            4 => MembershipChange::Promote(subject),
            5 => MembershipChange::AddVoter(member(subject)),
            6 | 7 => MembershipChange::Remove(subject),
            _ => {
                let mut ids = self.ids.clone();
                self.rng.shuffle(&mut ids);
                ids.truncate(self.rng.usize(1..=ids.len().min(7)));
                MembershipChange::Replace(ids.into_iter().map(member).collect())
            }
        }
    }
}

/// Returns a member with an address, which the core only passes on.
fn member(id: NodeId) -> Member {
    Member { id, address: format!("node{id}") }
}
