//! Corrupted states: a bit flips in the effect of a command. In half of the cases the digest of the
//! state shows it, so that nodes detect it when they compare their states. In the other half only a
//! snapshot can show it.
//!
//! If most nodes had the same wrong state, it could not be detected. So only one state at a time is
//! corrupted. If two digests differ, and the third voter can't report its own before it gets a
//! snapshot, the cluster rightly stops. So the logs are kept from their beginnings, and nodes that
//! lag behind only need entries.

use std::collections::BTreeSet;

use amaters_cluster_core::message::Message;
use amaters_cluster_core::{Committed, Config, LogLevel, Node, NodeId, Payload};

use super::CheckResult;
use super::checker;
use super::coverage::RarePath;
use super::simulation::Simulation;
use super::situations::Situation;
use crate::cluster::NodeEvent;

/// The longest time to detect and replace a wrong state, in milliseconds.
const REPLACEMENT: u32 = 15_000;

/// The corrupted states of the run.
#[derive(Default)]
pub(super) struct WrongStates {
    /// Whether any state was corrupted.
    any: bool,
    /// Nodes that have detected their wrong state, and not replaced it yet. They must remember it
    /// after a crash.
    known: BTreeSet<NodeId>,
}

/// Keeps the whole logs, so that nodes that lag behind only need entries. Then they need snapshots
/// from others only to replace a wrong state.
pub(super) fn retain_whole_logs(config: &mut Config) {
    config.snapshots.policy.entries = config.snapshots.policy.entries.map(|entries| entries.max(40));
    (config.snapshots.keep, config.snapshots.tail_entries) = (16, 10_000);
}

impl Simulation<'_> {
    /// Sometimes corrupts the state of a node, if all states are correct.
    pub(super) fn flip_state(&mut self) {
        if !self.situations.contains(Situation::WrongStates) || self.rng.u8(..100) > 0 {
            return;
        }
        let (id, digest_shows_it) = (self.random_node(), self.rng.bool());
        if self.request_checker.log_may_be_full
            || self.has_change_ahead()
            || !self.can_corrupt_state(id, digest_shows_it)
        {
            return;
        }
        let length = self.cluster.member(id).machine.len();
        if length == 0 || self.cluster.node(id).is_none() {
            return;
        }
        let position = self.rng.usize(..length);
        let has_flipped =
            if digest_shows_it { self.cluster.flip_state(id, position) } else { self.cluster.flip_value(id, position) };
        if has_flipped {
            self.wrong_states.any = true;
            self.coverage.hit(if digest_shows_it { RarePath::WrongStates } else { RarePath::WrongValues });
            self.trace
                .detail(|| format!("a bit flips in the state of node {id}; its digest shows it: {digest_shows_it}"));
        }
    }

    fn can_corrupt_state(&self, id: NodeId, digest_shows_it: bool) -> bool {
        // A single member restores its state from its own log, so no other node has to have the
        // correct one.
        let is_alone = self.members() == [id] && !digest_shows_it;
        // All nodes have to be up, because one that is down may restart with a snapshot of a wrong
        // state. A copy of a state has no vote against a wrong one.
        (is_alone || self.are_minority_everywhere(&BTreeSet::from([id]), 0))
            && self.ids.iter().all(|id| self.cluster.node(*id).is_some_and(|node| !node.has_copied_state()))
            && self.members().contains(&id)
            && self.have_right_states(&self.ids)
    }

    /// Whether all running nodes among these have the correct state, and none is being replaced.
    pub(super) fn have_right_states(&self, nodes: &[NodeId]) -> bool {
        let is_sure = |node: &Node| {
            let states = node.state_status();
            !states.no_majority && states.differing.is_empty()
        };
        nodes.iter().all(|id| {
            let member = self.cluster.member(*id);
            member.node.as_ref().is_none_or(is_sure) && is_right(&member.machine, self.checker.committed())
        })
    }

    /// Whether any state was corrupted in this run.
    pub(super) fn had_wrong_states(&self) -> bool {
        self.wrong_states.any
    }

    /// Returns the state with the correct commands, so that the other checks still work.
    pub(super) fn with_correct_commands(&self, machine: &[Committed]) -> Vec<Committed> {
        let mut machine = machine.to_vec();
        if self.wrong_states.any {
            for command in &mut machine {
                if let Some(payload) = committed_at(command, self.checker.committed()) {
                    command.command = payload.clone();
                }
            }
        }
        machine
    }

    /// A node that has detected its wrong state neither serves reads nor applies commands, also
    /// after a crash.
    pub(super) fn check_states(&mut self, event: &NodeEvent) -> CheckResult {
        match event {
            NodeEvent::Sent(envelope) if matches!(envelope.message, Message::SnapshotRequest(_)) => {
                self.wrong_states.known.insert(envelope.from);
            }
            NodeEvent::Restored(id, machine) if is_right(machine, self.checker.committed()) => {
                let is_new = self.wrong_states.known.remove(id);
                self.coverage.hit_if(is_new, RarePath::StatesReplaced);
            }
            NodeEvent::Served(id, _) | NodeEvent::Applied(id, _) if self.wrong_states.known.contains(id) => {
                return Err(format!("node {id} goes on with a state that it knows to be wrong"));
            }
            _ => {}
        }
        Ok(())
    }

    /// A node that loses its disk forgets about its wrong state.
    pub(super) fn forget_wrong_state(&mut self, id: NodeId) {
        self.wrong_states.known.remove(&id);
    }

    /// Whether a log message reports a wrong state, in a run that has one.
    pub(super) fn reports_wrong_state(&self, level: LogLevel, message: &str) -> bool {
        self.wrong_states.any && level == LogLevel::Error && message.starts_with("ALARM: the state")
    }

    /// Restarts a node that has lost its state and can't get another one, as its host does.
    pub(super) fn restart_after_lost_state(&mut self, events: &[NodeEvent]) -> CheckResult {
        for event in events {
            if let NodeEvent::StateLost(id, _) = event {
                self.crash(*id);
                self.restart(*id)?;
            }
        }
        Ok(())
    }

    /// Lets clients write until the nodes have replaced all wrong states, at the end of a run.
    /// Snapshots show values that have changed without a command.
    pub(super) fn find_wrong_states(&mut self) -> CheckResult {
        let allowed = self.allowed_time(REPLACEMENT);
        for _ in 0..=allowed / (2 * self.length_of_pause()) {
            let members = self.members();
            if self.have_right_states(&members) {
                return Ok(());
            }
            for id in &members {
                self.propose_at(*id, 8, 0.0)?;
            }
            self.pause()?;
            for id in members.into_iter().filter(|id| self.cluster.member(*id).has_wrong_value()).collect::<Vec<_>>() {
                let Some(node) = self.cluster.node(id) else { continue };
                self.request_checker.snapshot_requested(id, node.persistent_state().current_term);
                self.cluster.take_snapshot(id);
                self.coverage.hit(RarePath::SnapshotsAsked);
            }
            self.pause()?;
        }
        Err(format!("liveness: waited {allowed} ms for equal states, with a majority up and nothing lost"))
    }
}

fn is_right(machine: &[Committed], committed: &[checker::Committed]) -> bool {
    machine.iter().all(|command| committed_at(command, committed).is_none_or(|payload| *payload == command.command))
}

fn committed_at<'c>(command: &Committed, committed: &'c [checker::Committed]) -> Option<&'c Payload> {
    let position = usize::try_from(command.index.0).ok()?.checked_sub(1)?;
    committed.get(position)?.entry.payload()
}
