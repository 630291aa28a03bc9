//! Crashes, lost disks and restarts.

use amaters_cluster_core::{ClusterId, JournalError, LogIndex, NodeId};

use super::{Cluster, SnapshotStore};
use crate::disk::{CrashOutcome, SimulatedDisk};

impl Cluster {
    /// Crashes a node. Its memory is lost, and all writes that were not durable except for the
    /// first `keep` operations. A snapshot that was being completed survives if `keep` is even, so
    /// that random numbers cover both cases.
    pub fn crash(&mut self, id: NodeId, keep: usize) -> CrashOutcome {
        self.witness.crashed(id);
        let member = self.member_mut(id);
        member.node = None;
        member.clear_machine();
        member.results.clear();
        member.digests.clear();
        member.snapshot_store.crash(keep.is_multiple_of(2));
        member.config.seed += 1000; // so that the next run has other random numbers
        member.disk.crash(keep)
    }

    /// Replaces the disk of a node that is down by an empty one. The node then waits to be added to
    /// the cluster again.
    pub fn wipe(&mut self, id: NodeId) {
        let member = self.member_mut(id);
        assert!(member.node.is_none(), "node {id} is up");
        (member.disk, member.snapshot_store) = (SimulatedDisk::default(), SnapshotStore::default());
        member.config.voters.clear();
    }

    /// Removes the journal of a node that is down, and optionally its snapshots. `is_noticed` tells
    /// whether the host still knows the cluster's id, so that the node waits for the leader of that
    /// cluster. If the whole disk was replaced, the host does not.
    pub fn lose_journal(&mut self, id: NodeId, snapshots_too: bool, is_noticed: bool) {
        let member = self.member_mut(id);
        assert!(member.node.is_none(), "node {id} is up");
        let held = member.snapshot_store.newest().map_or(LogIndex::NONE, |(id, _)| id.index);
        let image = std::mem::take(&mut member.disk).durable().clone();
        let its_cluster = image.cluster;
        if !image.directory.is_none() {
            member.lost.insert(image.directory, (held, image));
        }
        if snapshots_too {
            member.snapshot_store.lose_all();
        }
        member.config.cluster_id = if is_noticed { its_cluster } else { ClusterId::NONE };
    }

    /// Restarts a node from its disk.
    ///
    /// # Panics
    /// If it can't start: a bug.
    pub fn restart(&mut self, id: NodeId) {
        self.try_restart(id).unwrap_or_else(|error| panic!("node {id} can't start from its own disk: {error}"));
    }

    /// Tries to restart a node from its disk. Its journal may have lost operations that a
    /// compaction has made obsolete.
    ///
    /// # Errors
    /// What is missing, or does not match. The node stays down.
    pub fn try_restart(&mut self, id: NodeId) -> Result<(), JournalError> {
        self.draw_boot(id);
        let place = self.boots.usize(..);
        let member = self.member_mut(id);
        let (mut node, effects) = member.snapshot_store.restore(&member.config)?;
        member.disk.drop_front(|places| place % places);
        member.disk.journal().iter().try_for_each(|operation| node.recover(operation.clone()))?;
        member.witness.into_iter().for_each(|witness| witness.apply(&mut node));
        node.start(member.clock)?;
        member.node = Some(node);
        effects.into_iter().for_each(|effect| self.carry_out(id, effect));
        Ok(())
    }
}
