//! Methods that make everything progress, for tests that only care about one fault.

use std::time::Duration;

use amaters_cluster_core::NodeId;

use super::Cluster;

impl Cluster {
    /// Ticks nodes, completes writes and delivers messages until nothing is left to do. No time
    /// passes.
    pub fn settle(&mut self) {
        loop {
            self.tick_all();
            let mut moved = false;
            for id in self.ids() {
                moved |= !self.member(id).disk_stalled && self.complete_all(id);
                moved |= self.member(id).wanted_key.is_some() && self.load_keys(id);
                while !self.member(id).snapshots_stalled && self.answer(id) {
                    moved = true;
                }
            }
            moved |= !self.witness.is_stalled && self.serve_witness().is_some();
            for _ in 0..self.pool.len() {
                self.deliver(0);
                moved = true;
            }
            if !moved {
                return;
            }
        }
    }

    /// Advances the time in steps of 10 ms. All messages are delivered and all writes are durable
    /// at once.
    pub fn run(&mut self, time: Duration) {
        const STEP: Duration = Duration::from_millis(10);
        for _ in 0..time.as_millis().div_ceil(STEP.as_millis()) {
            self.advance(STEP);
            self.settle();
        }
    }

    /// Makes a node the leader. The other clocks advance far enough to forget an earlier leader,
    /// and its own until it starts an election.
    ///
    /// # Panics
    /// If it is not elected: its log is behind, it can't reach a majority, or the others hear from
    /// a leader.
    pub fn elect(&mut self, id: NodeId) {
        for other in self.ids() {
            let config = &self.member(other).config;
            let wait = if other == id { config.election_timeout_max } else { config.election_timeout_min };
            self.pass(other, wait);
        }
        self.settle();
        assert_eq!(self.leader(), Some(id), "node {id} was not elected");
    }
}
