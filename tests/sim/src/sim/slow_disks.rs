//! Disks with slow syncs during a whole run, such as SD cards, busy virtual disks and network
//! volumes.
//!
//! As in the native journal, a sync covers the writes before it. Later writes wait for the next
//! sync.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use amaters_cluster_core::{NodeId, Ticket};

use super::coverage::RarePath;
use super::random::Rng;
use super::simulation::Simulation;

/// The duration of a sync in milliseconds. Fast disks take less than 10.
const LATENCY: RangeInclusive<u64> = 45..=400;

/// The slow disks.
#[derive(Default)]
pub(super) struct SlowDisks(BTreeMap<NodeId, SlowDisk>);

struct SlowDisk {
    latency: Duration,
    /// The current sync: its last ticket, and when it ends.
    running: Option<(Ticket, Duration)>,
}

impl SlowDisks {
    /// Draws some disks or all, with the same or different latencies.
    pub(super) fn draw(ids: &[NodeId], rng: &mut Rng) -> Self {
        let (all, alike, latency) = (rng.bool(), rng.bool(), rng.u64(LATENCY));
        let slow = ids.iter().filter(|_| all || rng.bool()).copied().collect::<Vec<_>>();
        let disk = |id| {
            let latency = Duration::from_millis(if alike { latency } else { rng.u64(LATENCY) });
            (id, SlowDisk { latency, running: None })
        };
        Self(slow.into_iter().map(disk).collect())
    }

    pub(super) fn contains(&self, id: NodeId) -> bool {
        self.0.contains_key(&id)
    }

    /// A crash aborts the current sync.
    pub(super) fn crashed(&mut self, id: NodeId) {
        self.0.get_mut(&id).into_iter().for_each(|disk| disk.running = None);
    }

    /// Returns the duration of the slowest sync.
    pub(super) fn longest_sync(&self) -> Duration {
        self.0.values().map(|disk| disk.latency).max().unwrap_or_default()
    }

    /// Returns the last ticket of a sync that has ended.
    fn take_ended(&mut self, id: NodeId, now: Duration) -> Option<Ticket> {
        self.0.get_mut(&id)?.running.take_if(|(_, ends_at)| *ends_at <= now).map(|(up_to, _)| up_to)
    }
}

impl Simulation<'_> {
    /// Ends and starts syncs as time passes. Returns whether any has ended.
    pub(super) fn sync_slow_disks(&mut self) -> Result<bool, String> {
        let now = self.cluster.now.unwrap_or_default();
        let mut has_ended = false;
        for id in self.ids.clone() {
            if !self.slow_disks.contains(id) || self.cluster.member(id).disk_stalled {
                continue;
            }
            if let Some(up_to) = self.slow_disks.take_ended(id, now) {
                has_ended = true;
                self.coverage.hit(RarePath::SlowSyncs);
                if self.crashes_on_full_disk(id) {
                    continue;
                }
                self.complete_up_to(id, up_to, self.fault_profile.bursts)?;
            }
            let last = self.cluster.member(id).disk.under_way().last().map(|(ticket, _)| ticket);
            if let Some(disk) = self.slow_disks.0.get_mut(&id)
                && disk.running.is_none()
            {
                disk.running = last.map(|ticket| (ticket, now + disk.latency));
            }
        }
        Ok(has_ended)
    }
}
