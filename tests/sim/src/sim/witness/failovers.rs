//! Liveness with a witness: at the end of a run, a pair goes on without either of its nodes.

use amaters_cluster_core::{NodeId, SUPPORTED_LEVEL, WitnessState};

use super::WitnessFaults;
use crate::cluster::RequestOutcome;
use crate::sim::CheckResult;
use crate::sim::coverage::RarePath;
use crate::sim::liveness::ELECTION;
use crate::sim::simulation::Simulation;

/// The longest time after the crash of a node until the other one has committed a write, in
/// milliseconds.
const FAILOVER: u32 = 2000;

impl Simulation<'_> {
    /// Ends the faults of the witness, and gives it to all nodes.
    pub(in crate::sim) fn mend_witness(&mut self) -> CheckResult {
        let Some(witness) = &mut self.witness else { return Ok(()) };
        witness.is_optional = false;
        self.cluster.witness.outage = None;
        for id in self.ids.clone() {
            if self.cluster.member(id).witness.is_none() && self.cluster.node(id).is_some() {
                self.crash(id);
                self.restart(id)?;
            }
        }
        Ok(())
    }

    /// Checks that a healthy pair sends no write, and that it goes on when either node crashes.
    pub(in crate::sim) fn check_failovers(&mut self) -> CheckResult {
        let Some(WitnessFaults { second, .. }) = self.witness else { return Ok(()) };
        let (mut voters, config) = (self.voters(), self.checker.latest_configuration().latest());
        if voters.len() != 2 || config.level < SUPPORTED_LEVEL {
            return Ok(());
        }
        if self.cluster.witness.record().is_some_and(|record| record.id[..8] != config.cluster.0[..8]) {
            self.cluster.witness.put(None); // no node replaces the object of another cluster
        }
        // The leader finds a changed object after a minute, and may wait another one for a new id.
        let watch = 140 * u32::try_from(second.as_millis()).expect("it is short");
        self.rng.shuffle(&mut voters);
        for (victim, survivor) in [(voters[0], voters[1]), (voters[1], voters[0])] {
            self.wait_for("the witness to be ready", ELECTION + watch, |simulation| simulation.is_witness_ready())?;
            self.check_no_writes(survivor)?;
            self.wait_for("the witness to be ready", ELECTION + watch, |simulation| simulation.is_witness_ready())?;
            self.crash(victim);
            self.wait_for_write_at(survivor)?;
            self.coverage.hit(RarePath::Failovers);
            self.restart(victim)?;
            self.disturb_return(victim, survivor)?;
        }
        self.wait_for("all members to follow one leader", ELECTION, Self::has_one_leader)
    }

    fn check_no_writes(&mut self, id: NodeId) -> CheckResult {
        let sent = |simulation: &Self| simulation.cluster.witness.writes + simulation.cluster.witness.proofs;
        let before = sent(self);
        self.propose_at(id, 8, 0.0)?;
        (0..3).try_for_each(|_| self.pause())?;
        if sent(self) == before || self.has_slow_hardware() {
            return Ok(());
        }
        Err("a healthy pair has sent a write to its witness".to_owned())
    }

    /// Writes at a node, again after each failure, until a write is applied.
    fn wait_for_write_at(&mut self, id: NodeId) -> CheckResult {
        let allowed = self.allowed_time(FAILOVER);
        let mut token = None;
        for _ in 0..allowed / 10 {
            match token.map(|token| self.cluster.outcome(token)) {
                Some(Some(RequestOutcome::Applied(_))) => return Ok(()),
                Some(None) => {}
                None | Some(Some(_)) => {
                    token = Some(self.cluster.next_request_token());
                    self.propose_at(id, 8, 0.0)?;
                }
            }
            self.trace_step(|| format!("  mended  for a write at node {id} alone"));
            self.simulate_step()?;
        }
        Err(format!("liveness: waited {allowed} ms for a write at node {id}, with the witness up"))
    }

    /// Whether both voters say that the witness is ready, and it is.
    pub(super) fn is_witness_ready(&self) -> bool {
        let (store, named) = (&self.cluster.witness, self.checker.latest_configuration().latest().witness());
        let says_so = |id: &NodeId| self.cluster.witness_status(*id).is_some_and(|it| it.state == WitnessState::Ready);
        let has_last = |id: &NodeId, last| self.cluster.member(*id).disk.durable().holds(last);
        let voters = self.voters();
        store.record().is_some_and(|record| {
            Some(record.id) == named && record.holder.is_none() && voters.iter().all(|id| has_last(id, record.last))
        }) && voters.iter().all(says_so)
    }
}
