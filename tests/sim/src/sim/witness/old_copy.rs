//! An old copy of the object is put back while a node acts alone, and elects the other one. That
//! breaks Raft's invariants, so it comes last in a run, and without the usual checks.

use std::time::Duration;

use amaters_cluster_core::{EntryId, NodeId, SUPPORTED_LEVEL, WitnessState};

use crate::cluster::Cluster;
use crate::sim::CheckResult;
use crate::sim::simulation::Simulation;

const SECOND: Duration = Duration::from_secs(1);

impl Simulation<'_> {
    /// Checks that the node that acted alone raises an alarm and keeps its entries, also through restarts.
    pub(in crate::sim) fn check_old_copy_of_witness(&mut self) -> CheckResult {
        let (voters, level) = (self.voters(), self.checker.latest_configuration().latest().level);
        let is_pair = self.witness.is_some() && voters.len() == 2 && level == SUPPORTED_LEVEL;
        if !is_pair || !self.has_usual_times() || self.had_wrong_states() || self.rng.u8(..3) > 0 {
            return Ok(());
        }
        let Some(holder) = self.cluster.leader() else { return Ok(()) };
        let (other, restarts_first) = (voters[usize::from(voters[0] == holder)], self.rng.bool());
        self.trace_step(|| format!("node {holder} acts alone, and an old copy of the object elects node {other}"));
        let cluster = &mut self.cluster;
        let Some(committed) = depose(cluster, holder, other) else { return Ok(()) };
        for restarts in [restarts_first, true] {
            if restarts {
                cluster.restart_with(holder, cluster.member(holder).witness);
            }
            cluster.heal();
            // A leader whose log is too short compares the states before it sends a snapshot.
            let has_alarm = (0..30).any(|_| {
                cluster.run(SECOND / 2);
                cluster.witness_status(holder).is_some_and(|it| it.state == WitnessState::Alarm)
            });
            let log = cluster.node(holder).expect("it is up").log();
            if !has_alarm || log.id_at(committed.index).unwrap_or(log.base()).term != committed.term {
                let (said, last) = (cluster.witness_status(holder).unwrap_or_default(), log.last());
                return Err(format!(
                    "node {other} leads without entry {committed}, and node {holder}, whose log ends at {last}, says: {said}"
                ));
            }
        }
        Ok(())
    }
}

/// Lets one node commit entries alone, and the other one lead without them, behind a cut link.
/// Returns the last of them; `None` if one of the steps did not work.
fn depose(cluster: &mut Cluster, holder: NodeId, other: NodeId) -> Option<EntryId> {
    cluster.run(SECOND * 2);
    let copy = cluster.witness.record().filter(|record| record.holder.is_none())?.encode();
    let shared = cluster.node(other)?.log().last();
    cluster.crash(other, 0);
    for _ in 0..20 {
        cluster.propose(holder, "x");
        cluster.run(SECOND / 10);
    }
    cluster.run(SECOND * 3 / 2);
    let log = cluster.node(holder)?.log();
    let committed = log.id_at(log.commit_index()).filter(|id| id.index.0 > shared.index.0 + 10)?;
    cluster.isolate(holder);
    cluster.witness.refused = Some(holder); // it would replace the copy
    cluster.witness.put(Some(copy));
    cluster.restart(other);
    let leads = (0..30).any(|_| {
        cluster.run(SECOND / 10);
        cluster.node(other).is_some_and(|node| node.leader() == other)
    });
    // With the same term, the ids of their entries would not differ.
    let term = cluster.node(other)?.persistent_state().current_term;
    (leads && term > committed.term).then_some(committed)
}
