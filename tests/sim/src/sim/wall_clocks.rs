//! Wall clocks: most are accurate to half a second, and a minority has errors of any size. In a
//! situation of its own, those of a majority become wrong, too, and are set right.
//!
//! The log's time never decreases. While a majority of the clocks is accurate, it is not ahead of
//! them. And while the cluster works, it passes like real time, whatever the clocks show.

use std::collections::BTreeSet;
use std::time::Duration;

use amaters_cluster_core::{NodeId, Timestamp};

use super::CheckResult;
use super::checker::Committed;
use super::coverage::RarePath;
use super::liveness::ELECTION;
use super::simulation::Simulation;
use super::situations::{Situation, Situations};

/// The largest error of an accurate clock, in milliseconds.
const GOOD: i64 = 500;
/// How long a leader extrapolates the time from its last reading of a clock, in milliseconds.
const COUNTED_ON: u64 = 1500;
/// The log's time may be faster or slower than real time by one part in this many.
const SLEW: u64 = 10;
/// The largest additional difference after a change of the leader, in milliseconds: followers know
/// the time from messages, and don't know how fast the leader counts.
const LEADER_CHANGE: u64 = 500;
const DAY: i64 = 86_400_000;

/// The timestamps of the committed entries that were checked.
#[derive(Default)]
pub(super) struct TimestampChecker {
    checked: usize,
    latest: Timestamp,
    /// How far the log's time may be ahead, since monotonic clocks have jumped or were too fast.
    pub(super) max_ahead: Duration,
    /// Whether a majority of the wall clocks may be wrong.
    has_wrong_majorities: bool,
}

impl TimestampChecker {
    pub(super) fn new(situations: Situations) -> Self {
        Self { has_wrong_majorities: situations.contains(Situation::WrongMajorities), ..Self::default() }
    }

    /// Checks that timestamps never decrease, and are not ahead of the true time.
    pub(super) fn check(&mut self, committed: &[Committed], now: Timestamp) -> CheckResult {
        let max_ahead = GOOD.unsigned_abs() + COUNTED_ON + milliseconds(self.max_ahead);
        for Committed { entry, .. } in &committed[self.checked..] {
            if entry.timestamp < self.latest {
                return Err(format!("time falls from {} to {} at entry {}", self.latest, entry.timestamp, entry.id));
            }
            if !self.has_wrong_majorities && entry.timestamp.0 > now.0 + max_ahead {
                return Err(format!("entry {} is of {}, and it is {now}", entry.id, entry.timestamp));
            }
            self.latest = entry.timestamp;
        }
        self.checked = committed.len();
        Ok(())
    }
}

impl Simulation<'_> {
    /// Sets all clocks, for a new fault profile. If the members never change, a fixed minority has
    /// wrong clocks. Otherwise that minority could become a majority, so all clocks are accurate,
    /// except in the situation `WrongClocksInChanges`.
    pub(super) fn set_wall_clocks(&mut self) {
        const FARTHEST: i64 = 100 * 365 * DAY;
        let minority = if self.spares { 0 } else { (self.ids.len() - 1) / 2 };
        let mut wrong = self.ids[..minority].to_vec();
        if self.spares && self.situations.contains(Situation::WrongClocksInChanges) {
            wrong = self.draw_wrong_clocks();
        }
        let common_error = self.draw_error_of_majority();
        for id in self.ids.clone() {
            let is_wrong = wrong.contains(&id);
            self.coverage.hit_if(is_wrong, RarePath::WrongClocks);
            let farthest = if is_wrong { FARTHEST } else { GOOD };
            let error = if is_wrong { 0 } else { common_error };
            self.cluster.member_mut(id).wall_clock_ahead = error + self.rng.i64(-farthest / 2..=farthest);
        }
    }

    /// Draws the error that the clocks of a majority have in common: none in most cases.
    fn draw_error_of_majority(&mut self) -> i64 {
        if !self.situations.contains(Situation::WrongMajorities) || self.rng.bool() {
            return 0;
        }
        self.coverage.hit(RarePath::WrongMajorities);
        let farthest = [DAY / 24, DAY, 300 * DAY][self.rng.usize(..3)];
        self.rng.i64(-farthest..=farthest)
    }

    /// Returns a node for a wrong clock while members change, if the other nodes are a majority
    /// whatever the outcome of the change is.
    fn draw_wrong_clocks(&mut self) -> Vec<NodeId> {
        let id = self.random_node();
        let wrong = if self.are_minority_everywhere(&BTreeSet::from([id]), 1) { vec![id] } else { Vec::new() };
        self.wrong_clocks = wrong.iter().copied().collect();
        wrong
    }

    /// Corrects a wrong clock before its node could be half of the voters. After one more change,
    /// accurate clocks might not be a majority.
    pub(super) fn correct_wall_clocks(&mut self) {
        if self.wrong_clocks.is_empty() {
            return;
        }
        self.coverage.hit_if(self.is_changing(), RarePath::WrongClocksInChanges);
        if !self.are_minority_everywhere(&self.wrong_clocks, 1) {
            for id in std::mem::take(&mut self.wrong_clocks) {
                self.cluster.member_mut(id).wall_clock_ahead = 0;
            }
        }
    }
}

// The pace of the log's time.
impl Simulation<'_> {
    /// Checks that the log's time passes like real time while the cluster works, although wall
    /// clocks are set, and nodes restart one after the other. So everything that a client waits for
    /// lasts as long as it should.
    pub(super) fn check_pace_of_time(&mut self) -> CheckResult {
        const CHANGES: u64 = 5;
        let continues_time = self.members().into_iter().all(|id| self.accepts_new_commands(id));
        if !self.situations.contains(Situation::WrongMajorities) || !continues_time {
            return Ok(());
        }
        self.tell_time_to_restarted_nodes()?;
        let mut times = vec![self.write_for_time()?];
        for _ in 0..CHANGES {
            self.set_wall_clocks();
            self.restart_one_of_many()?;
            self.tell_time_to_restarted_nodes()?;
            times.push(self.write_for_time()?);
        }
        for (position, (began, first)) in times.iter().enumerate() {
            for (changes, (ended, last)) in (0..).zip(&times[position..]) {
                let (real, logged) = (ended - began, last.0 - first.0);
                let tolerated = real / SLEW + changes * (LEADER_CHANGE + u64::from(self.allowed_time(0)));
                if logged.abs_diff(real) > tolerated {
                    return Err(format!(
                        "in {real} ms, the log's time advanced by {logged} ms, from {first} to {last}"
                    ));
                }
            }
        }
        Ok(())
    }

    /// Simulates more than a second, after which the leader has told the time to all nodes.
    fn tell_time_to_restarted_nodes(&mut self) -> CheckResult {
        (0..6).try_for_each(|_| self.pause())
    }

    /// Restarts a node while the others continue, and so remember the time.
    fn restart_one_of_many(&mut self) -> CheckResult {
        let voters = self.voters();
        if voters.len() > 2 {
            let id = voters[self.rng.usize(..voters.len())];
            self.crash(id);
            self.restart(id)?;
        }
        Ok(())
    }

    /// Lets the leader append a command. Returns the true time in milliseconds, and the entry's
    /// timestamp.
    fn write_for_time(&mut self) -> Result<(u64, Timestamp), String> {
        self.wait_for("all members to follow one leader", ELECTION, Self::has_one_leader)?;
        let last_entry = |simulation: &Self| {
            let log = simulation.cluster.node(simulation.cluster.leader()?)?.log();
            Some((log.last().index, log.timestamp()))
        };
        for _ in 0..1000 {
            let before = last_entry(self);
            if let Some(leader) = self.cluster.leader() {
                self.propose_at(leader, 8, 0.0)?;
            }
            if let (Some((before, _)), Some((after, timestamp))) = (before, last_entry(self))
                && after > before
            {
                return Ok((milliseconds(self.cluster.now.unwrap_or_default()), timestamp));
            }
            self.simulate_step()?;
        }
        Err("liveness: no leader appends a command, with a majority up and nothing lost".to_owned())
    }
}

fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
