//! Clients that write constantly while nodes recover.

use amaters_cluster_core::NodeId;

use super::CheckResult;
use super::simulation::Simulation;

/// The most entries that a member may lack under load.
const MAX_LAG: u64 = 30;

impl Simulation<'_> {
    /// Writes at a random running node.
    pub(super) fn write_at_random_node(&mut self) -> CheckResult {
        let up: Vec<NodeId> = self.ids.iter().copied().filter(|id| self.cluster.node(*id).is_some()).collect();
        match self.rng.choice(up) {
            Some(id) => self.propose_at(id, self.fault_profile.command_bytes, 0.0),
            None => Ok(()),
        }
    }

    /// Returns the average number of 10 ms steps between two writes. Entries then take at most a
    /// quarter of the slowest link's bandwidth, and of what a peer with slow syncs can receive.
    pub(super) fn steps_per_write(&self) -> u64 {
        let bytes = self.fault_profile.command_bytes as u64 + 200;
        let by_link = self.slow_links.least_bandwidth().map_or(0, |bandwidth| bytes * 4 * 100 / bandwidth);
        // A peer with slow syncs receives at least the smallest window of the flow control, 16 KiB,
        // in every two syncs.
        let sync = u64::try_from(self.slow_disks.longest_sync().as_millis()).unwrap_or(u64::MAX);
        let by_disk = bytes * 4 * 2 * sync / 10 / (16 << 10);
        by_link.max(by_disk).max(4)
    }

    /// Whether all members have the log, except for entries that may be in transit.
    pub(super) fn are_caught_up(&self, members: &[NodeId]) -> bool {
        let last = |id: NodeId| self.cluster.node(id).map(|node| node.log().last().index.0);
        let Some(newest) = self.cluster.leader().and_then(last) else { return false };
        members.iter().all(|id| last(*id).is_some_and(|last| last + MAX_LAG >= newest))
    }
}
