//! The liveness phase at the end of a run: all faults end, and the cluster has to recover in a
//! bounded time.

use std::time::Duration;

use amaters_cluster_core::{
    Config, LogIndex, NodeId, Operation, Rejection, SessionChange, SessionId, SessionStamp, Token,
};

use super::CheckResult;
use super::coverage::RarePath;
use super::simulation::Simulation;
use super::situations::{Situation, Situations};
use crate::cluster::RequestOutcome;

/// The longest time for an election without faults, in milliseconds. It allows for several split
/// votes.
pub(super) const ELECTION: u32 = 3000;
/// The longest time for an answer, in milliseconds. It is longer than the request timeout.
const ANSWER: u32 = 3000;
/// The additional time for a membership change, in milliseconds: as long as a leader waits for a
/// learner.
const CATCH_UP: u32 = 7000;
/// How often a client tries a request, if slow hardware or small limits may cost it an answer.
const TRIES: u32 = 5;
/// The simulated time between two ticks, in milliseconds.
const STEP: u32 = 10;

impl Simulation<'_> {
    /// Ends all faults, and demands progress: first with a bare majority, then with all nodes.
    pub(super) fn check_liveness(&mut self) -> CheckResult {
        self.cluster.heal();
        self.mend_disks();
        self.restore_keys()?;
        self.fault_profile.upgrades = 0;
        self.keep_disks();
        self.mend_witness()?;
        self.upgrade_all()?;
        if self.clients_only {
            return self.check_final_history();
        }
        if self.had_wrong_states() {
            self.restart_all()?;
            self.find_wrong_states()?;
        }
        if !self.is_configuration_committed() {
            self.restart_all()?;
            self.wait_for("one configuration to be committed", ELECTION + CATCH_UP, Self::has_one_configuration)?;
        }
        self.crash_minority(&self.voters())?;
        self.wait_for("a majority to follow one leader", ELECTION, |simulation| simulation.has_one_leader())?;
        let has_load = self.situations.contains(Situation::ConstantLoad);
        if has_load || self.situations.contains(Situation::SlowLinks) {
            self.has_constant_load = true;
            self.write_with_bare_majority()?;
            self.has_constant_load = has_load && self.has_room_for_recovery();
        }
        self.restart_all()?;
        self.wait_for("all members to follow one leader", ELECTION, |simulation| simulation.has_one_leader())?;
        if self.has_constant_load {
            self.wait_for("all members to keep up with the load", CATCH_UP, |simulation| {
                simulation.are_caught_up(&simulation.members())
            })?;
            self.coverage.hit(RarePath::CaughtUpUnderLoad);
            self.has_constant_load = false;
        }
        self.wait_for("an end of all requests", ANSWER, |simulation| {
            simulation.request_checker.check_all_answered().is_ok()
        })?;
        self.wait_for("all members to have caught up", ELECTION, |simulation| simulation.have_equal_logs())?;
        self.wait_for("all members to use the later version", ELECTION, |simulation| {
            simulation.is_upgraded(&simulation.members())
        })?;
        self.pause()?;
        self.check_answers_of_all_members()?;
        self.check_pace_of_time()?;
        self.check_failovers()?;
        self.wait_for("all members to apply the same", ELECTION, |simulation| simulation.have_equal_logs())?;
        self.check_everything()?;
        self.check_old_copy_of_witness()
    }

    /// Continues writes for a while with a bare majority. The other nodes have to catch up later.
    fn write_with_bare_majority(&mut self) -> CheckResult {
        (0..self.rng.u32(..200)).try_for_each(|_| self.simulate_step())
    }

    /// Each member has to answer a write, a read and a command of a session. If slow hardware or
    /// small limits may cost an answer, the client tries again, one request after the other: a full
    /// log needs time for its snapshot.
    fn check_answers_of_all_members(&mut self) -> CheckResult {
        let tries = if self.situations == Situations::NONE { 1 } else { TRIES };
        for number in 1..=tries {
            if self.are_requests_answered(number == 1)? {
                return Ok(());
            }
        }
        Err(format!("liveness: no answer at some member after {tries} tries, with a majority up and nothing lost"))
    }

    fn are_requests_answered(&mut self, at_once: bool) -> Result<bool, String> {
        let first = self.cluster.next_request_token();
        for id in self.members() {
            self.propose_at(id, 8, 0.0)?;
            if !at_once && !self.are_answered_before_pause(first)? {
                return Ok(false);
            }
            self.read_at(id, 0.0)?;
        }
        // A membership change that was still pending may have removed voters by now, so this uses
        // the current ones.
        let voter = self.voters()[0];
        let opening = self.cluster.next_request_token();
        self.change_session_at(voter, SessionChange::Open { timeout_ms: 60_000 }, 0.0)?;
        if !self.becomes_true(ANSWER, "a session", |simulation| simulation.request_checker.is_answered(opening))? {
            return Ok(false);
        }
        let Some(RequestOutcome::Replied(session)) = self.cluster.outcome(opening) else {
            return Err("a session has no number".to_owned());
        };
        let stamp = SessionStamp { session: SessionId(session.0), sequence: 1, acknowledged: 1 };
        for id in self.members() {
            self.propose_in_session_at(id, stamp, 8, 0.0)?;
            if !at_once && !self.are_answered_before_pause(first)? {
                return Ok(false);
            }
        }
        self.are_answered_since(first)
    }

    /// Whether all requests from this one on are answered in time.
    fn are_answered_since(&mut self, first: Token) -> Result<bool, String> {
        let last = self.cluster.next_request_token();
        let all_done = |simulation: &mut Self| (first.0..last.0).all(|token| simulation.is_finished(token.into()));
        self.becomes_true(ANSWER, "an answer at each member", all_done)
    }

    /// Like [`Self::are_answered_since`], with a pause before the next request.
    fn are_answered_before_pause(&mut self, first: Token) -> Result<bool, String> {
        let is_done = self.are_answered_since(first)?;
        self.pause()?;
        Ok(is_done)
    }

    /// Simulates several heartbeats. In that time leaders learn about free disk space, and nodes
    /// take snapshots.
    pub(super) fn pause(&mut self) -> CheckResult {
        (0..self.length_of_pause() / STEP).try_for_each(|_| self.simulate_step())
    }

    /// The length of a [`Self::pause`], in milliseconds.
    pub(super) fn length_of_pause(&self) -> u32 {
        self.scaled_by_timeouts(20 * STEP)
    }

    /// Restarts all nodes, reads all registers, and checks the history of the clients.
    fn check_final_history(&mut self) -> CheckResult {
        for id in self.ids.clone() {
            self.restart(id)?;
        }
        for _ in 0..ELECTION / STEP {
            self.simulate_step()?;
        }
        for id in self.ids.clone() {
            self.read_at(id, 0.0)?;
        }
        for _ in 0..ANSWER / STEP {
            self.simulate_step()?;
        }
        self.check_everything()
    }

    /// Whether the logs have room for new entries while a snapshot is sent over a slow link.
    /// Otherwise each snapshot would be outdated when it arrives, until the writes pause.
    fn has_room_for_recovery(&self) -> bool {
        let room = self.ids.iter().map(|id| self.cluster.member(*id).config.max_log_bytes).min();
        self.slow_links.least_bandwidth().is_none() || room.unwrap_or_default() as u64 >= 2 * self.stored_bytes()
    }

    /// Extends a time limit, which assumes fast hardware and default settings, for the hardware and
    /// settings of this run.
    pub(super) fn allowed_time(&self, time: u32) -> u32 {
        let patience = self.longest(|config| config.request_timeout);
        self.scaled_by_timeouts(time)
            + patience.saturating_sub(2000)
            + 20 * milliseconds(self.slow_disks.longest_sync())
            + self.slow_links.time_for(self.stored_bytes())
    }

    /// Scales a time by the election timeout of this run.
    fn scaled_by_timeouts(&self, time: u32) -> u32 {
        time * self.longest(|config| config.election_timeout_max).max(300) / 300
    }

    /// Returns the longest duration of a setting over all nodes, in milliseconds.
    fn longest(&self, setting: impl Fn(&Config) -> Duration) -> u32 {
        let longest = self.ids.iter().map(|id| setting(&self.cluster.member(*id).config)).max();
        milliseconds(longest.unwrap_or_default())
    }

    /// Returns the most bytes that a member may have to receive from another one.
    fn stored_bytes(&self) -> u64 {
        let bytes = |id: &NodeId| {
            let member = self.cluster.member(*id);
            let snapshot = member.snapshot_store.newest().map_or(0, |(_, bytes)| bytes.len());
            let entries = member.disk.journal().iter().map(|operation| match operation {
                Operation::Append { entries, .. } => entries.len(),
                Operation::HardState(_) | Operation::Compact { .. } => 0,
            });
            (snapshot + entries.sum::<usize>()) as u64
        };
        self.ids.iter().map(bytes).max().unwrap_or_default()
    }

    pub(super) fn wait_for(&mut self, what: &str, longest: u32, holds: impl Fn(&mut Self) -> bool) -> CheckResult {
        if self.becomes_true(longest, what, holds)? {
            return Ok(());
        }
        let waited = self.allowed_time(longest);
        Err(format!("liveness: waited {waited} ms for {what}, with a majority up and nothing lost"))
    }

    /// Whether a condition becomes true within a time limit, which is extended for hardware and
    /// settings.
    fn becomes_true(&mut self, longest: u32, what: &str, holds: impl Fn(&mut Self) -> bool) -> Result<bool, String> {
        let (mut waited, longest) = (0, self.allowed_time(longest));
        while !holds(self) {
            if waited >= longest {
                return Ok(false);
            }
            waited += STEP;
            self.trace_step(|| format!("  mended  {waited} ms for {what}"));
            self.simulate_step()?;
        }
        Ok(true)
    }

    /// Simulates 10 ms. All messages are delivered and all writes are durable at once, except on
    /// slow hardware.
    pub(super) fn simulate_step(&mut self) -> CheckResult {
        let pause = self.steps_per_write();
        if self.has_constant_load && self.rng.u64(..pause) == 0 {
            self.write_at_random_node()?;
        }
        self.cluster.advance(Duration::from_millis(STEP.into()));
        for id in self.ids.clone() {
            self.tick(id)?;
        }
        loop {
            let mut moved = self.sync_slow_disks()?;
            for id in self.ids.clone() {
                if self.slow_disks.contains(id) {
                    continue;
                }
                let last = self.cluster.member(id).disk.under_way().last().map(|(ticket, _)| ticket);
                if let Some(ticket) = last {
                    moved = true;
                    self.complete_up_to(id, ticket, 0.0)?;
                }
            }
            for id in self.ids.clone() {
                if self.cluster.member(id).wanted_key.is_some() {
                    moved = true;
                    self.load_keys(id)?;
                }
                while self.cluster.member(id).snapshot_store.is_busy() {
                    moved = true;
                    self.answer_at(id, 0.0)?;
                }
            }
            if let Some(id) = self.cluster.serve_witness() {
                moved = true;
                self.check_object(id)?;
                self.tick(id)?;
            }
            moved |= self.send_over_slow_links()?; // what it leaves in the pool has fast links
            for _ in 0..self.cluster.pool().len() {
                moved = true;
                self.deliver_at(0, 0.0)?;
            }
            if !moved {
                return Ok(());
            }
        }
    }

    fn restart_all(&mut self) -> CheckResult {
        self.ids.clone().into_iter().try_for_each(|id| self.restart(id))
    }

    /// Whether a request has ended. If a snapshot has replaced its entry, its outcome stays
    /// unknown, which counts as an end.
    fn is_finished(&mut self, token: Token) -> bool {
        let is_lost = self.cluster.outcome(token) == Some(RequestOutcome::Rejected(Rejection::UnknownOutcome));
        self.request_checker.is_answered(token) || is_lost && self.coverage.count(RarePath::SnapshotsInstalled) > 0
    }

    /// Whether all configurations that were ever in a log are committed, and the latest is not a
    /// joint one.
    fn is_configuration_committed(&self) -> bool {
        let latest = self.checker.latest_configuration();
        !latest.version().is_none() && latest.outgoing().is_none() && !self.checker.has_open_configurations()
    }

    /// Whether the leader's configuration is committed, not a joint one, and active at all members.
    fn has_one_configuration(&mut self) -> bool {
        let Some(leader) = self.cluster.leader().and_then(|leader| self.cluster.node(leader)) else { return false };
        let (state, opened) = (leader.configuration(), leader.log().term_at(leader.log().commit_index()));
        opened == Some(leader.persistent_state().current_term)
            && state.outgoing().is_none()
            && state == self.checker.latest_configuration()
            && self
                .members()
                .into_iter()
                .all(|id| self.cluster.node(id).is_some_and(|node| node.configuration() == state))
            && self.request_checker.check_all_answered().is_ok()
    }

    /// Returns the voters of the latest committed configuration.
    pub(super) fn voters(&self) -> Vec<NodeId> {
        self.checker.latest_configuration().latest().voters.keys().copied().collect()
    }

    /// Returns the voters and learners of the latest committed configuration.
    pub(super) fn members(&self) -> Vec<NodeId> {
        self.ids.iter().copied().filter(|id| self.checker.latest_configuration().contains(*id)).collect()
    }

    pub(super) fn has_one_leader(&mut self) -> bool {
        let Some(leader) = self.cluster.leader() else { return false };
        self.members().into_iter().filter_map(|id| self.cluster.node(id)).all(|node| node.leader() == leader)
    }

    /// Whether all members have the same log, and have applied all of it.
    fn have_equal_logs(&self) -> bool {
        let state = |id: NodeId| {
            let log = self.cluster.node(id)?.log();
            let applied: Vec<LogIndex> =
                self.cluster.member(id).machine.iter().map(|committed| committed.index).collect();
            let sessions = self.cluster.node(id)?.sessions().image()?;
            Some((log.last(), log.commit_index(), log.applied_index(), applied, sessions))
        };
        let members = self.members();
        let first = state(members[0]);
        first.as_ref().is_some_and(|(last, commit, applied, ..)| last.index == *commit && commit == applied)
            && members.iter().all(|id| state(*id) == first)
    }
}

fn milliseconds(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX)
}
