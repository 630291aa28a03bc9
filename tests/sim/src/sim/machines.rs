//! Faults of machines: slow, stalled and full disks, clocks that drift and jump, and power
//! failures.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use amaters_cluster_core::{ConfigState, Input, Instant, JournalError, NodeId, NodeState, Term, Ticket};

use super::CheckResult;
use super::coverage::RarePath;
use super::simulation::Simulation;
use super::situations::Situation;

/// The current faults.
#[derive(Default)]
pub(super) struct MachineFaults {
    /// Nodes whose disk has no space left. Their next write fails, and the node crashes.
    full: BTreeSet<NodeId>,
    /// Nodes whose disk is full except for a reserve for votes and urgent entries, as their hosts
    /// have told them.
    short: BTreeSet<NodeId>,
    /// Whether clocks never jump, and their rates differ by at most [`CLOCK_DRIFT`].
    clocks_are_bounded: bool,
    /// The rates of the clocks, in percent.
    rates: BTreeMap<NodeId, u64>,
    /// Nodes that have lost their disk, until the members have agreed on the new one.
    returning: BTreeSet<NodeId>,
    /// Whether no more disks are lost.
    keep_disks: bool,
    /// The term of the latest leader, and the number of steps until it fails.
    leader_lifetime: (Term, u32),
}

/// How much faster the fastest bounded clock may be than the slowest one, in percent. The nodes
/// have the same limit in `max_clock_drift`.
pub(super) const CLOCK_DRIFT: u32 = 25;
/// By how much a bounded clock may be faster or slower than the true time, in percent. Then the
/// fastest is 110 / 90 = 1.22 times as fast as the slowest, which [`CLOCK_DRIFT`] permits.
const BOUNDED_SKEW: u64 = 10;

impl MachineFaults {
    pub(super) fn with_clocks(are_bounded: bool) -> Self {
        Self { clocks_are_bounded: are_bounded, ..Self::default() }
    }
}

// Disks.
impl Simulation<'_> {
    pub(super) fn complete(&mut self) -> CheckResult {
        let busy = |id: &NodeId| {
            let member = self.cluster.member(*id);
            !member.disk_stalled && member.disk.unsynced() > 0 && !self.slow_disks.contains(*id)
        };
        let busy: Vec<NodeId> = self.ids.iter().copied().filter(busy).collect();
        if busy.is_empty() {
            return Ok(());
        }
        let id = busy[self.rng.usize(..busy.len())];
        if self.crashes_on_full_disk(id) {
            return Ok(());
        }
        let tickets: Vec<Ticket> = self.cluster.member(id).disk.under_way().map(|(ticket, _)| ticket).collect();
        let up_to = tickets[self.rng.usize(..tickets.len())];
        self.complete_up_to(id, up_to, self.fault_profile.bursts)
    }

    /// Crashes a node whose write failed because its disk is full. Returns whether it did.
    pub(super) fn crashes_on_full_disk(&mut self, id: NodeId) -> bool {
        let is_full = self.machines.full.contains(&id);
        if is_full {
            self.coverage.hit(RarePath::FullDisks);
            self.crash(id);
        }
        is_full
    }

    /// Lets the storage or state machine of a node answer a request about a snapshot.
    pub(super) fn answer(&mut self) -> CheckResult {
        let busy: Vec<NodeId> =
            self.ids.iter().copied().filter(|id| self.cluster.member(*id).snapshot_store.is_busy()).collect();
        if busy.is_empty() {
            return Ok(());
        }
        let id = busy[self.rng.usize(..busy.len())];
        if self.machines.full.contains(&id) && self.cluster.member_mut(id).snapshot_store.fail_next_write() {
            self.coverage.hit(RarePath::SnapshotsFailed);
        }
        if self.situations.contains(Situation::ReadErrors)
            && self.rng.bool()
            && self.cluster.member_mut(id).snapshot_store.fail_next_read(id)
        {
            self.coverage.hit(RarePath::UnreadableParts);
            self.trace.detail(|| format!("a part of a snapshot of node {id} can't be read"));
        }
        self.answer_at(id, self.fault_profile.bursts)
    }

    pub(super) fn answer_at(&mut self, id: NodeId, bursts: f64) -> CheckResult {
        self.trace.detail(|| format!("node {id} hears of its snapshots"));
        self.cluster.answer(id);
        self.after_input(id, bursts)
    }

    pub(super) fn complete_up_to(&mut self, id: NodeId, up_to: Ticket, bursts: f64) -> CheckResult {
        self.trace.detail(|| format!("the disk of node {id}, up to ticket {up_to}"));
        self.cluster.complete(id, up_to);
        self.after_input(id, bursts)
    }

    /// Stalls a disk. It accepts writes, but completes none of them.
    pub(super) fn stall_disk(&mut self) {
        let victim = self.fault_target();
        self.coverage.hit(RarePath::StalledDisks);
        self.coverage.hit_if(self.cluster.leader() == Some(victim), RarePath::LeadersStalledDisks);
        self.cluster.member_mut(victim).disk_stalled = true;
        self.trace.detail(|| format!("of node {victim}"));
    }

    pub(super) fn fill_disk(&mut self) {
        let victim = self.fault_target();
        if self.rng.bool() {
            self.machines.full.insert(victim);
            self.trace.detail(|| format!("of node {victim}"));
            return;
        }
        // Several nodes may share a disk, which is then full for all of them.
        let victims = if self.rng.u8(..4) == 0 { self.ids.clone() } else { vec![victim] };
        self.trace.detail(|| format!("of {victims:?}, but for a reserve"));
        for id in victims {
            self.coverage.hit(RarePath::ShortDisks);
            self.machines.short.insert(id);
            self.cluster.input(id, Input::DiskSpace { full: true });
            // Sometimes the reserve for votes is used up as well, so that no write is completed.
            self.cluster.member_mut(id).disk_stalled |= self.rng.u8(..4) == 0;
        }
    }

    pub(super) fn mend_disks(&mut self) {
        self.machines.full.clear();
        for id in std::mem::take(&mut self.machines.short) {
            self.cluster.input(id, Input::DiskSpace { full: false });
        }
        for id in self.ids.clone() {
            self.cluster.member_mut(id).disk_stalled = false;
        }
    }
}

// Clocks.
impl Simulation<'_> {
    /// Draws new clock rates, for a new fault profile.
    pub(super) fn draw_clock_rates(&mut self) {
        let skew = if self.machines.clocks_are_bounded { BOUNDED_SKEW } else { self.fault_profile.skew };
        let rate = |id: &NodeId| (*id, self.rng.u64(100 - skew..=100 + skew));
        self.machines.rates = self.ids.iter().map(rate).collect();
    }

    /// Advances each clock at its own rate, and ticks most nodes.
    pub(super) fn pass_time(&mut self) -> CheckResult {
        let pause = self.rng.u64(1..=self.fault_profile.longest_pause * 1000);
        self.trace.detail(|| format!("{pause} µs"));
        self.cluster.now.iter_mut().for_each(|now| *now += Duration::from_micros(pause));
        self.timestamps.max_ahead += Duration::from_micros(pause); // no clock runs twice as fast
        for id in self.ids.clone() {
            let rate = self.machines.rates.get(&id).copied().unwrap_or(100);
            self.cluster.pass(id, Duration::from_micros(pause * rate / 100));
            if self.rng.u8(..10) > 0 {
                self.tick(id)?;
            }
        }
        Ok(())
    }

    /// Makes a clock jump forwards or backwards, as if its machine had slept or moved to another
    /// host.
    pub(super) fn jump_clock(&mut self) -> CheckResult {
        const LONGEST_LEAP: u64 = 10_000_000_000;
        const FARTHEST_BACK: u64 = 500_000_000;
        if self.machines.clocks_are_bounded {
            return self.pass_time();
        }
        let victim = self.fault_target();
        let back = self.rng.bool();
        self.coverage.hit(if back { RarePath::ClocksSetBack } else { RarePath::ClockLeaps });
        let clock = &mut self.cluster.member_mut(victim).clock;
        let before = *clock;
        clock.0 = if back {
            clock.0.saturating_sub(self.rng.u64(..FARTHEST_BACK))
        } else {
            clock.0 + self.rng.u64(..LONGEST_LEAP)
        };
        let now = *clock;
        self.timestamps.max_ahead += now.since(before);
        self.trace.detail(|| format!("of node {victim}, from {} to {} ms", before.0 / 1_000_000, now.0 / 1_000_000));
        self.tick(victim)
    }
}

// Power.
impl Simulation<'_> {
    /// Ends some leaderships early. Such leaders leave entries that no other node has.
    pub(super) fn end_leadership(&mut self) {
        let Some(leader) = self.cluster.leader().filter(|_| self.fault_profile.leader_lifetime > 0) else { return };
        let term = self.cluster.node(leader).map(|node| node.persistent_state().current_term).unwrap_or_default();
        if term > self.machines.leader_lifetime.0 {
            self.machines.leader_lifetime = (term, self.rng.u32(1..=self.fault_profile.leader_lifetime));
        }
        self.machines.leader_lifetime.1 = self.machines.leader_lifetime.1.saturating_sub(1);
        if self.machines.leader_lifetime.1 == 0 && self.rng.bool() {
            self.crash(leader);
        } else if self.machines.leader_lifetime.1 == 0 {
            self.depose(leader);
            self.machines.leader_lifetime.1 = self.fault_profile.leader_lifetime;
        }
    }

    /// Isolates a leader. In half of the cases its clock is slow, so that it believes that it is
    /// the leader long after the others have elected a new one.
    fn depose(&mut self, leader: NodeId) {
        self.cluster.isolate(leader);
        let slow = self.rng.bool();
        self.trace.detail(|| format!("node {leader} is cut off{}", if slow { ", and its clock is slow" } else { "" }));
        if slow {
            self.advance_other_clocks(leader);
        }
    }

    /// Advances the clocks of the others until they may have another leader, and the clock of the
    /// old leader as little as its rate permits.
    pub(super) fn advance_other_clocks(&mut self, old: NodeId) {
        const TIME: Duration = Duration::from_millis(300);
        let (fast, slow) = (100 + BOUNDED_SKEW, 100 - BOUNDED_SKEW);
        if self.machines.clocks_are_bounded {
            self.machines.rates = self.ids.iter().map(|id| (*id, if *id == old { slow } else { fast })).collect();
            self.cluster
                .pass(old, TIME * u32::try_from(slow).unwrap_or(u32::MAX) / u32::try_from(fast).unwrap_or(u32::MAX));
        } else {
            self.machines.rates.insert(old, 5);
        }
        self.timestamps.max_ahead += TIME;
        for other in self.ids.iter().filter(|id| **id != old) {
            self.cluster.pass(*other, TIME);
        }
    }

    pub(super) fn crash_one(&mut self) {
        let victim = self.fault_target();
        self.crash(victim);
    }

    pub(super) fn crash_all(&mut self) {
        self.coverage.hit(RarePath::PowerFailures);
        self.ids.clone().into_iter().for_each(|id| self.crash(id));
    }

    pub(super) fn crash(&mut self, id: NodeId) {
        let Some(node) = self.cluster.node(id) else { return };
        self.coverage.hit_if(node.state() == NodeState::Leader, RarePath::LeaderCrashes);
        let keep = self.surviving_writes(id);
        let remains = self.cluster.crash(id, keep);
        self.trace.detail(|| format!("node {id}: {remains:?}"));
        self.coverage.hit_if(remains.lost > 0, RarePath::LostWrites);
        self.coverage.hit_if(remains.kept > 0, RarePath::UnknownWritesKept);
        self.coverage.hit_if(remains.torn, RarePath::TornWrites);
        self.slow_disks.crashed(id);
        self.slow_links.crashed(id);
        self.lose_disk(id);
        self.damage_newest_snapshot(id);
        self.checker.crashed(id);
        self.request_checker.crashed(id);
        self.history.crashed(id);
    }

    /// Ends all losses of disks.
    pub(super) fn keep_disks(&mut self) {
        self.machines.keep_disks = true;
    }

    /// Whether a node has lost its disk, and does not count again yet.
    pub(super) fn has_returning_nodes(&self) -> bool {
        !self.machines.returning.is_empty()
    }

    /// Loses the journal or the whole disk of a node, but never of a majority.
    fn lose_disk(&mut self, id: NodeId) {
        let again = self.machines.returning.contains(&id);
        let changes = self.situations.contains(Situation::LossesInChanges) && self.spares && self.is_changing();
        let percent = if changes { 50 } else { self.fault_profile.losses };
        if self.machines.keep_disks || !self.may_lose(id) || self.rng.u32(..100) >= percent {
            return;
        }
        // A host that notices the loss of its journal still knows the cluster's id. A host with a
        // new disk doesn't.
        let (snapshots_too, is_noticed) = (self.rng.bool(), self.rng.bool() && !self.checker.committed().is_empty());
        // A snapshot without its journal counts as a copy, which can't outvote a wrong state.
        let snapshots_too = snapshots_too || self.had_wrong_states();
        self.coverage.hit(RarePath::LostDisks);
        self.coverage.hit_if(self.witness_covers_loss(id), RarePath::LostInPairs);
        self.coverage.hit_if(again, RarePath::LostAgain);
        self.coverage.hit_if(self.spares && self.is_changing(), RarePath::LostInChanges);
        self.trace.detail(|| {
            format!("the disk of node {id} is lost{}", if snapshots_too { "" } else { ", but for snapshots" })
        });
        if self.checker.committed().is_empty() {
            // A crash closes the connections of a node. So if an initial member has lost its disk,
            // its earlier messages don't reach nodes that have heard from it since.
            self.coverage.hit(RarePath::LostWhileFounding);
            self.cluster.drop_messages_from(id);
        }
        if changes && self.witness.is_some() {
            self.cluster.drop_messages_from(id); // they may have a configuration that needs this disk
        }
        self.machines.returning.insert(id);
        self.forget_wrong_state(id);
        self.checker.disk_lost(id, &self.cluster);
        self.cluster.lose_journal(id, snapshots_too, is_noticed);
    }

    /// Whether a majority still has its disks if this node loses its own.
    fn may_lose(&mut self, id: NodeId) -> bool {
        if self.has_change_ahead() {
            return false; // no log names the next voters yet
        }
        if self.is_last_founder(id) {
            return false;
        }
        if self.witness_covers_loss(id) {
            return true;
        }
        let lost = || self.machines.returning.iter().copied().chain([id]).collect::<BTreeSet<_>>();
        if !self.spares {
            // Before the first commit, only two nodes may know of the cluster, so at most one disk
            // may be lost.
            let most = if self.checker.committed().is_empty() { 1 } else { self.ids.len() };
            return lost().len() <= most.min((self.ids.len() - 1) / 2);
        }
        if self.situations.contains(Situation::LossesInChanges)
            && self.cluster.member(id).config.voters.len() != 1
            && self.are_minority_everywhere(&lost(), 0)
        {
            return true;
        }
        // While a log contains another configuration, it is not certain who the voters will be.
        let ConfigState::Stable(config) = self.checker.latest_configuration() else { return false };
        let lost = lost().into_iter().filter(|id| config.voters.contains_key(id)).count();
        // A node that has bootstrapped a cluster alone can't learn from another node that it has
        // done so, and would bootstrap a second one.
        let knows_others = self.cluster.member(id).config.voters.len() != 1;
        let is_founded = !self.checker.committed().is_empty();
        knows_others
            && is_founded
            && !self.checker.has_open_configurations()
            && lost <= config.voters.len().saturating_sub(1) / 2
    }

    /// A node that has lost its disk counts again once its new directory is in the committed
    /// configuration.
    pub(super) fn update_returning_nodes(&mut self) {
        // In runs with a witness, voters are so few that each one may be needed for the next change.
        let may_be_needed = self.witness.is_some() && self.checker.has_open_configurations();
        let Self { machines, checker, cluster, coverage, .. } = self;
        let state = checker.latest_configuration();
        let is_back = |id: &NodeId| {
            let named = state.latest().directory_of(*id);
            let votes_again = !named.is_none() && cluster.member(*id).disk.durable().directory == named;
            // The voters are unknown before the bootstrap, so the node may be one of them.
            let is_needed = state.is_voter(*id) || state.latest().voters.is_empty() || may_be_needed;
            state.outgoing().is_none() && (votes_again || !is_needed)
        };
        let before = machines.returning.len();
        machines.returning.retain(|id| !is_back(id));
        (machines.returning.len()..before).for_each(|_| coverage.hit(RarePath::Returned));
    }

    /// Flips a bit in the newest snapshot of a node that is down. The node must be able to recover
    /// everything from the snapshot before it and the log. That excludes a snapshot that has just
    /// arrived from a leader, because it may contain entries that the log lacks.
    fn damage_newest_snapshot(&mut self, id: NodeId) {
        let member = self.cluster.member(id);
        let [.., older, newest] = member.snapshot_store.stored()[..] else { return };
        let log = member.disk.durable();
        let falls_back =
            older.id.index >= log.base.index && log.holds(newest.id) && !self.machines.returning.contains(&id);
        if !falls_back || self.rng.bool() {
            return;
        }
        self.coverage.hit(RarePath::DamagedSnapshots);
        self.coverage.hit_if(self.key_store.is_some(), RarePath::DamagedSealedSnapshots);
        self.trace.detail(|| format!("snapshot {} of node {id} is damaged", newest.id));
        let bit = self.rng.usize(..usize::try_from(newest.bytes).expect("it is small") * 8);
        self.cluster.member_mut(id).snapshot_store.flip(newest.id, bit);
    }

    /// Crashes as many voters as the cluster tolerates, and perhaps some other nodes. Restarts the
    /// rest.
    pub(super) fn crash_minority(&mut self, voters: &[NodeId]) -> CheckResult {
        let mut voters = voters.to_vec();
        self.rng.shuffle(&mut voters);
        // Nodes that have lost their disks don't count towards a majority, so they crash first.
        voters.sort_by_key(|id| !self.machines.returning.contains(id));
        let (down, up) = voters.split_at((voters.len() - 1) / 2);
        for id in self.ids.clone() {
            if down.contains(&id) || !up.contains(&id) && self.rng.bool() {
                self.crash(id);
            } else {
                self.restart(id)?;
            }
        }
        Ok(())
    }

    /// Returns how many of the operations that are not durable survive a crash: any number, and
    /// often one that splits a submission.
    fn surviving_writes(&mut self, id: NodeId) -> usize {
        let mut before = 0;
        for (_, operations) in self.cluster.member(id).disk.under_way() {
            if operations.len() > 1 && self.rng.bool() {
                return before + self.rng.usize(1..operations.len());
            }
            before += operations.len();
        }
        self.rng.usize(..=before)
    }

    pub(super) fn restart_one(&mut self) -> CheckResult {
        let id = self.random_node();
        self.restart(id)
    }

    /// Restarts a node that is down. Its monotonic clock begins at a random time, as after a
    /// reboot.
    pub(super) fn restart(&mut self, id: NodeId) -> CheckResult {
        if self.cluster.node(id).is_some() {
            return Ok(());
        }
        self.trace.detail(|| format!("node {id}"));
        self.choose_level(id);
        self.choose_witness(id);
        self.new_clock(id);
        if self.situations.contains(Situation::Segments) {
            self.drop_segments(id);
        }
        match self.cluster.try_restart(id) {
            Ok(()) => {
                self.check_recovered_log(id)?;
                self.coverage.hit_if(self.has_retired_keys(), RarePath::StartsAfterRetirement);
                if self.machines.short.contains(&id) {
                    self.cluster.input(id, Input::DiskSpace { full: true });
                }
                self.tick(id)
            }
            Err(JournalError::Level { .. }) if self.upgrades => self.start_with_new_level(id),
            Err(error) => self.check_failed_start(id, &error),
        }
    }

    pub(super) fn new_clock(&mut self, id: NodeId) {
        let clock = Instant(self.rng.u64(..1 << 40));
        let member = self.cluster.member_mut(id);
        member.clock = clock;
        if let Some(node) = &mut member.node {
            node.start(clock).expect("its disk is whole");
        }
    }
}
