//! A pair with a witness: late and lost writes, stale reads, lost answers, outages, objects that
//! are deleted or replaced, and nodes that start without the witness.

mod failovers;
mod old_copy;
mod returns;

use std::time::Duration;

use amaters_cluster_core::witness::WitnessRecord;
use amaters_cluster_core::{ConfigState, EntryId, Node, NodeId, Term, WitnessState};

use super::CheckResult;
use super::coverage::RarePath;
use super::random::Rng;
use super::simulation::Simulation;
use super::situations::Situation;
use crate::cluster::WitnessSettings;

/// The witness of a run.
pub(super) struct WitnessFaults {
    /// The unit of the nodes' times between requests.
    second: Duration,
    /// Whether nodes sometimes start without the witness.
    is_optional: bool,
    profile: Profile,
}

/// The probabilities for the next steps, in percent.
#[derive(Clone, Copy, Debug, Default)]
struct Profile {
    /// That a request takes its next step, in each step of the run.
    progress: u8,
    /// That a request ends before its write has landed.
    late: u8,
    /// That a write or an answer is lost.
    lost: u8,
    stale: u8,
    /// That an outage begins, or an operator changes the object, in ten steps of the run.
    outages: u8,
    changes: u8,
    /// That a long time passes, in which the nodes act on the faults so far.
    waits: u8,
    /// That a fault follows at the worst moment: directly after a write, or during a change.
    aimed: u8,
}

impl Simulation<'_> {
    /// Gives all nodes a witness, if the run is in that situation. In most runs they set it up
    /// before the faults begin.
    pub(super) fn set_up_witness(&mut self) -> CheckResult {
        if !self.situations.contains(Situation::Witness) {
            return Ok(());
        }
        let second = Duration::from_millis([10, 30, 100][self.rng.usize(..3)]);
        let is_optional = self.rng.u8(..8) == 0;
        self.witness = Some(WitnessFaults { second, is_optional, profile: Profile::default() });
        self.trace_step(|| format!("a second of the witness takes {second:?}, optional: {is_optional}"));
        for id in self.ids.clone() {
            self.cluster.restart_with(id, Some(WitnessSettings { delay: draw_delay(&mut self.rng), second }));
        }
        let steps = if self.rng.u8(..8) == 0 { 0 } else { 100 };
        for _ in 0..steps {
            if self.is_witness_ready() {
                break;
            }
            self.simulate_step()?;
        }
        Ok(())
    }

    /// Draws new probabilities, for a new fault profile.
    pub(super) fn draw_witness_faults(&mut self) {
        let Some(witness) = &mut self.witness else { return };
        witness.profile = Profile::draw(&mut self.rng);
        self.trace.step(|| format!("{:?}", witness.profile));
    }

    /// May take the witness away from a node before it starts, or give it back.
    pub(super) fn choose_witness(&mut self, id: NodeId) {
        let Some(witness) = &self.witness else { return };
        let lacks_it = witness.is_optional && self.rng.u8(..3) == 0;
        let settings = WitnessSettings { delay: draw_delay(&mut self.rng), second: witness.second };
        self.cluster.member_mut(id).witness = (!lacks_it).then_some(settings);
    }

    /// Lets things happen at the witness, besides a step of the run.
    pub(super) fn step_witness(&mut self) -> CheckResult {
        let Some(WitnessFaults { profile, .. }) = self.witness else { return Ok(()) };
        if self.rng.u8(..10) == 0 {
            let goes_on = if self.cluster.witness.outage.is_some() { 70 } else { profile.outages };
            self.cluster.witness.outage = self.happens(goes_on).then(|| "no route to host".to_owned());
            if self.happens(profile.changes) && !self.has_returning_nodes() {
                self.change_object();
            }
        }
        if self.happens(profile.waits) {
            self.wait_for_witness(profile)?;
        }
        if self.happens(profile.progress) { self.advance_request(profile) } else { Ok(()) }
    }

    /// Lets up to a second pass, in which nodes and links work as far as they are up, and the
    /// witness has its faults.
    fn wait_for_witness(&mut self, profile: Profile) -> CheckResult {
        for _ in 0..self.rng.u8(..20) {
            self.pass_time()?;
            match self.rng.u8(..16) {
                0..4 => self.propose()?,
                4 => self.read()?,
                5 if self.spares => self.change_members()?,
                6..9 if self.happens(profile.aimed) => self.stall_follower_of_holder(),
                _ => {}
            }
            for _ in 0..3 {
                self.complete()?;
                self.sync_slow_disks()?;
                self.send_over_slow_links()?;
                self.deliver_some(profile)?;
                if self.happens(profile.progress) {
                    self.advance_request(profile)?;
                }
            }
        }
        Ok(())
    }

    fn deliver_some(&mut self, profile: Profile) -> CheckResult {
        for _ in 0..8 {
            if !self.cluster.pool().is_empty() {
                self.deliver_at(0, 0.0)?;
                self.disturb_change(profile);
            }
        }
        Ok(())
    }

    /// Changes the links directly after a write has landed, before any node knows of it.
    fn disturb_write(&mut self, writer: NodeId, profile: Profile) -> CheckResult {
        if self.cluster.witness.record().is_some_and(|record| !record.holder.is_none()) {
            self.trace.detail(|| "all links work again".to_owned());
            self.cluster.heal();
            self.pass_time()?;
            return self.deliver_some(profile);
        }
        // The other voter may not have the last entry of this release on its disk yet.
        self.trace.detail(|| format!("node {writer} fails"));
        if self.rng.bool() {
            self.cluster.isolate(writer);
        } else {
            self.crash(writer);
        }
        Ok(())
    }

    /// Stalls the disk of a node that follows the holder, so that it may lag behind a release.
    fn stall_follower_of_holder(&mut self) {
        let id = self.random_node();
        let holder = self.cluster.witness.record().map(|record| record.holder).filter(|holder| !holder.is_none());
        if holder != Some(id) && holder.is_some() && self.cluster.node(id).map(Node::leader) == holder {
            self.trace.detail(|| format!("the disk of node {id} stalls"));
            self.cluster.member_mut(id).disk_stalled = true;
        }
    }

    /// May cut off a node while the voters or their disks change.
    fn disturb_change(&mut self, profile: Profile) {
        let is_joint =
            |id: &NodeId| self.cluster.node(*id).is_some_and(|node| node.configuration().outgoing().is_some());
        if (self.ids.iter().any(is_joint) || self.has_returning_nodes()) && self.happens(profile.aimed / 10) {
            self.cut();
        }
    }

    fn happens(&mut self, percent: u8) -> bool {
        self.rng.u8(..100) < percent
    }

    /// Lets a random request take its next step.
    fn advance_request(&mut self, profile: Profile) -> CheckResult {
        if self.cluster.witness.calls.is_empty() {
            return Ok(());
        }
        let position = self.rng.usize(..self.cluster.witness.calls.len());
        let call = self.cluster.witness.calls[position].clone();
        if call.number.is_none() && self.rng.u8(..10) > 0 {
            return Ok(()); // a late write takes its time
        }
        if self.happens(profile.lost) {
            self.coverage.hit(RarePath::WitnessLosses);
            self.cluster.witness.calls.remove(position);
        } else if call.answer.is_some() {
            self.trace.detail(|| format!("node {} gets the answer to request {:?}", call.node, call.number));
            self.cluster.answer_request(position);
            return self.after_input(call.node, self.fault_profile.bursts);
        } else if call.write.is_some() && (call.number.is_none() || !self.happens(profile.late)) {
            let has_landed = self.cluster.land(position);
            self.coverage.hit_if(has_landed && call.number.is_none(), RarePath::LateWitnessWrites);
            self.check_object(call.node)?;
            if has_landed && self.happens(profile.aimed) {
                self.disturb_write(call.node, profile)?;
            }
        } else {
            // A node that finds no object draws another id, which the only disk of a pair can't commit.
            let is_stale = self.happens(profile.stale) && !self.has_returning_nodes();
            self.coverage.hit_if(is_stale, RarePath::StaleWitnessReads);
            self.coverage.hit_if(self.cluster.witness.outage.is_some(), RarePath::WitnessOutages);
            let age = if is_stale { self.rng.usize(1..=2) } else { 0 };
            self.trace.detail(|| format!("request {:?} of node {} reads at age {age}", call.number, call.node));
            self.cluster.read_object(position, age);
            if call.write.is_some() && self.happens(profile.aimed) {
                self.trace.detail(|| format!("node {} is cut off before its write lands", call.node));
                self.cluster.isolate(call.node);
            }
        }
        Ok(())
    }

    /// Deletes the object, or puts one with another id in its place: of this cluster, or of another.
    fn change_object(&mut self) {
        let other = self.cluster.witness.record().filter(|_| self.rng.bool()).map(|mut record| {
            let half = if self.rng.bool() { 0 } else { 8 };
            record.id[half..half + 8].copy_from_slice(&self.rng.u64(..).to_le_bytes());
            WitnessRecord { holder: NodeId::NONE, term: Term::NONE, last: EntryId::default(), ..record }
        });
        self.coverage.hit(if other.is_some() { RarePath::ObjectsReplaced } else { RarePath::ObjectsDeleted });
        self.trace.detail(|| format!("an operator changes the object to {other:?}"));
        self.cluster.witness.put(other.map(|record| record.encode()));
        self.witness_checker.skip_changes(&self.cluster);
    }

    /// Whether this is the only initial member that has a log, in a run with a witness. If it lost
    /// that, too, the two would bootstrap another cluster.
    pub(super) fn is_last_founder(&self, id: NodeId) -> bool {
        let lacks_log = |voter: &NodeId| *voter == id || self.cluster.member(*voter).disk.durable().last().is_none();
        let voters = &self.cluster.member(id).config.voters;
        self.witness.is_some() && !voters.is_empty() && voters.iter().all(lacks_log)
    }

    /// Whether the other voter of a pair can go on with the witness if this one loses its disk.
    pub(super) fn witness_covers_loss(&self, id: NodeId) -> bool {
        let (Some(witness), ConfigState::Stable(pair)) = (&self.witness, self.checker.latest_configuration()) else {
            return false;
        };
        let store = &self.cluster.witness;
        let others: Vec<_> = pair.voters.keys().filter(|voter| **voter != id).collect();
        let (&[&other], 2, Some(record)) = (&others[..], pair.voters.len(), store.record()) else { return false };
        let has_last = record.holder.is_none() && self.cluster.member(other).disk.durable().holds(record.last);
        !witness.is_optional
            && self.cluster.member(id).config.voters.len() != 1
            && !self.has_returning_nodes()
            && !self.checker.has_open_configurations()
            && pair.witness() == Some(record.id)
            && (record.holder == other || has_last)
            && store.calls.iter().all(|call| call.node == other && call.answer.is_none())
            && self
                .cluster
                .witness_status(other)
                .is_none_or(|it| matches!(it.state, WitnessState::Ready | WitnessState::Alone) && it.error.is_none())
    }
}

/// Draws the delay of one node.
fn draw_delay(rng: &mut Rng) -> Duration {
    Duration::from_millis([1, 1, 400, 1000][rng.usize(..4)])
}

impl Profile {
    fn draw(rng: &mut Rng) -> Self {
        let mut one_of = |choices: &[u8]| choices[rng.usize(..choices.len())];
        Self {
            progress: one_of(&[10, 40, 100, 100]),
            late: one_of(&[0, 20, 50]),
            lost: one_of(&[0, 0, 10]),
            stale: one_of(&[0, 0, 10, 40]),
            outages: one_of(&[0, 0, 0, 10]),
            changes: one_of(&[0, 0, 0, 0, 0, 10]),
            aimed: one_of(&[0, 20, 60]),
            waits: one_of(&[1, 3, 8]),
        }
    }
}
