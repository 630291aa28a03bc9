//! Ticks nodes, and passes the events of each step to the checkers.

use amaters_cluster_core::{Input, NodeId, Operation, Term, Timestamp};

use super::CheckResult;
use super::checker::SafetyChecker;
use super::coverage::RarePath;
use super::request_checker::RequestChecker;
use super::simulation::Simulation;
use super::situations::Situation;
use super::trace::describe;
use crate::cluster::{Cluster, NodeEvent};

impl Simulation<'_> {
    /// Checks a node after an input. Usually ticks it first; with the probability `bursts`, it gets
    /// more inputs before its next tick.
    pub(super) fn after_input(&mut self, id: NodeId, bursts: f64) -> CheckResult {
        if bursts == 0.0 || self.rng.f64() >= bursts { self.tick(id) } else { self.check(id) }
    }

    pub(super) fn tick(&mut self, id: NodeId) -> CheckResult {
        // A slow state machine reports its results in a later tick.
        if self.rng.u8(..4) > 0 {
            self.cluster.report_results(id);
        }
        self.cluster.report_digests(id);
        self.previous_applied_index = self.cluster.node(id).map(|node| node.log().applied_index()).unwrap_or_default();
        self.cluster.input(id, Input::Tick);
        self.check(id)
    }

    fn check(&mut self, id: NodeId) -> CheckResult {
        let events = self.cluster.take_events();
        for event in &events {
            self.trace.detail(|| describe(event));
        }
        if self.clients_only {
            self.record_answers(&events);
            return Ok(());
        }
        if let Some(encryption_checker) = &mut self.encryption_checker {
            events.iter().try_for_each(|event| encryption_checker.check(event))?;
        }
        let elections = self.coverage.count(RarePath::Elections);
        self.checker.check(&self.cluster, id, &mut self.coverage)?;
        let is_elected = self.coverage.count(RarePath::Elections) > elections;
        self.coverage.hit_if(
            is_elected && self.ids.iter().all(|id| self.slow_disks.contains(*id)),
            RarePath::ElectionsOnSlowDisks,
        );
        if self.witness.is_some() {
            if is_elected {
                SafetyChecker::check_election(&self.cluster, id, &mut self.coverage)?;
            }
            self.checker.check_witness(&self.cluster)?;
        }
        self.update_returning_nodes();
        self.correct_wall_clocks();
        let now = self.cluster.now.unwrap_or_default().as_millis();
        self.timestamps.check(self.checker.committed(), Timestamp(u64::try_from(now).unwrap_or(u64::MAX)))?;
        self.record_answers(&events);
        self.request_checker.check_committed(self.checker.committed())?;
        let term = self.cluster.node(id).map(|node| node.persistent_state().current_term).unwrap_or_default();
        events.iter().try_for_each(|event| self.check_event(event, term))?;
        for event in &events {
            self.record_reply_coverage(event, term);
        }
        if let Some(node) = self.cluster.node(id) {
            self.request_checker.sessions.check_image(id, node.log().applied_index(), node.sessions())?;
        }
        self.request_checker.check_applied_answered()?;
        self.restart_after_lost_state(&events)?;
        self.upgrade_unsupported(id)
    }

    /// Checks the object after a write of a node has reached the witness.
    pub(super) fn check_object(&mut self, id: NodeId) -> CheckResult {
        if self.clients_only {
            return Ok(());
        }
        let Some(record) = self.witness_checker.check(&self.cluster, &mut self.coverage)? else { return Ok(()) };
        self.trace.detail(|| format!("a write of node {id} lands: {record:?}"));
        self.checker.check_id(&record)?;
        self.checker.check_witness(&self.cluster)
    }

    fn check_event(&mut self, event: &NodeEvent, term: Term) -> CheckResult {
        self.check_states(event)?;
        match event {
            NodeEvent::Applied(node, commands) => self.check_supported_commands(*node, commands)?,
            NodeEvent::Logged(_, level, message) if self.reports_wrong_state(*level, message) => return Ok(()),
            NodeEvent::Restored(node, machine) => {
                let machine = self.with_correct_commands(machine);
                self.coverage.hit(RarePath::SnapshotsRestored);
                self.coverage.hit_if(self.key_store.is_some(), RarePath::SealedSnapshotsRestored);
                return self.request_checker.check_restored(*node, &machine, self.checker.committed());
            }
            NodeEvent::Diverged(node, _) if self.has_unsupported_level(*node) => return Ok(()),
            NodeEvent::StateLost(..) if self.had_wrong_states() => return Ok(()), // it restarts
            _ => {}
        }
        let coverage = &mut self.coverage;
        match event {
            NodeEvent::Sent(envelope) => self.message_checker.check(&self.cluster, envelope, coverage),
            NodeEvent::Applied(node, commands) => {
                self.request_checker.check_applied(*node, commands, self.checker.committed())
            }
            NodeEvent::Replied(node, replies) => self.request_checker.check_replied(*node, replies, coverage),
            NodeEvent::Served(node, tokens) => {
                coverage.hit_if(has_lease(&self.cluster, *node), RarePath::LeaseReads);
                self.request_checker.check_served(*node, tokens, term, coverage)
            }
            NodeEvent::Done(node, tokens) => self.request_checker.check_done(*node, tokens, coverage),
            NodeEvent::Rejected(node, requests) => self.request_checker.check_rejected(*node, requests, coverage),
            NodeEvent::Logged(node, level, message) => {
                coverage.note(message, self.key_store.is_some());
                if self.situations.contains(Situation::ReadErrors) && message.contains(" can't be used any more") {
                    return Ok(());
                }
                RequestChecker::check_log_message(*node, *level, message)
            }
            NodeEvent::Submitted(_, _, operations) => {
                coverage.hit_if(
                    operations.iter().any(|operation| matches!(operation, Operation::Compact { .. })),
                    RarePath::LogsCompacted,
                );
                Ok(())
            }
            NodeEvent::Diverged(node, reason) => Err(format!("node {node} does nothing any more: {reason}")),
            NodeEvent::StateLost(node, reason) => Err(format!("node {node} has lost its state: {reason}")),
            NodeEvent::KeyRequested(..) => {
                coverage.hit(RarePath::KeysAskedFor);
                Ok(())
            }
            NodeEvent::Snapshots(..)
            | NodeEvent::WroteSnapshot(..)
            | NodeEvent::Members(..)
            | NodeEvent::Restored(..)
            | NodeEvent::PeerHealthChanged(..)
            | NodeEvent::LeaderChanged(..) => Ok(()),
        }
    }

    fn record_answers(&mut self, events: &[NodeEvent]) {
        for event in events {
            self.notify_session_clients(event);
            match event {
                NodeEvent::Restored(node, machine) => {
                    self.history.crashed(*node);
                    let machine = self.with_correct_commands(machine);
                    self.history.applied(*node, &machine, &mut self.coverage);
                }
                NodeEvent::Applied(node, commands) => self.history.applied(*node, commands, &mut self.coverage),
                NodeEvent::Served(node, tokens) => self.history.served(*node, tokens),
                NodeEvent::Rejected(_, requests) => self.history.rejected(requests),
                _ => {}
            }
        }
    }

    /// Runs the checks that are too expensive for each step.
    pub(super) fn check_everything(&mut self) -> CheckResult {
        if !self.clients_only {
            self.checker.check_whole_logs(&self.cluster)?;
        }
        self.history.check(&mut self.coverage)
    }
}

fn has_lease(cluster: &Cluster, id: NodeId) -> bool {
    let clock = cluster.member(id).clock;
    cluster.node(id).is_some_and(|node| node.status(clock).has_lease)
}
