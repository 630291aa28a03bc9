//! A node returns to a pair whose other node acts alone: with short silences, or without the right
//! to write the object.

use std::time::Duration;

use amaters_cluster_core::{NodeId, WitnessState};

use crate::sim::CheckResult;
use crate::sim::simulation::Simulation;
use crate::sim::situations::Situation;

/// A silence that is longer than an election timeout, and shorter than the longest delay.
const SILENCE: Duration = Duration::from_millis(400);

impl Simulation<'_> {
    /// Whether hardware and settings are the usual ones, so that it is known how long things take.
    pub(super) fn has_usual_times(&self) -> bool {
        !self.has_slow_hardware() && !self.situations.contains(Situation::DrawnSettings)
    }

    /// May give a node that has just been restarted one of these faults, and checks the pair.
    pub(super) fn disturb_return(&mut self, returned: NodeId, holder: NodeId) -> CheckResult {
        let Some(settings) = self.cluster.member(holder).witness.filter(|_| self.has_usual_times()) else {
            return Ok(());
        };
        if settings.delay > SILENCE * 2 && settings.second * 10 > SILENCE * 2 {
            self.check_short_silences(returned, settings.second)
        } else if self.rng.u8(..3) == 0 {
            self.check_read_only(returned, holder)
        } else {
            Ok(())
        }
    }

    /// The holder releases the object although the other node is never heard for ten seconds in a row.
    fn check_short_silences(&mut self, returned: NodeId, second: Duration) -> CheckResult {
        for _ in 0..20 {
            if self.is_released_within(second * 5)? {
                return Ok(());
            }
            self.cluster.isolate(returned);
            self.is_released_within(SILENCE)?;
            self.cluster.heal();
        }
        Err(format!("liveness: short silences of node {returned} keep the other one acting alone"))
    }

    /// No node says that the witness is ready while one of them can't write it.
    fn check_read_only(&mut self, returned: NodeId, holder: NodeId) -> CheckResult {
        self.cluster.witness.refused = Some(returned);
        self.is_released_within(Duration::from_secs(3))?;
        (0..2).try_for_each(|_| self.pause())?;
        self.cluster.witness.refused = None;
        let is_ready = |id: &NodeId| self.cluster.witness_status(*id).is_some_and(|it| it.state == WitnessState::Ready);
        match [returned, holder].into_iter().find(is_ready) {
            Some(id) => Err(format!("node {id} says that the witness is ready, and node {returned} can't write it")),
            None => Ok(()),
        }
    }

    fn is_released_within(&mut self, time: Duration) -> Result<bool, String> {
        for _ in 0..time.as_millis() / 10 {
            if self.cluster.witness.record().is_some_and(|record| record.holder.is_none()) {
                return Ok(true);
            }
            self.simulate_step()?;
        }
        Ok(false)
    }
}
