//! Links with limited bandwidth.

use std::collections::VecDeque;
use std::time::Duration;

use amaters_cluster_core::message::{Envelope, Message};
use amaters_cluster_core::{Input, NodeId, wire};

use super::Cluster;

const STEP: Duration = Duration::from_millis(10);

/// A link in one direction. As between real nodes, snapshots have a separate connection. Each
/// connection has a queue, and drops messages that don't fit.
#[derive(Debug)]
pub struct SlowLink {
    from: NodeId,
    to: NodeId,
    bytes_per_second: usize,
    queue_bytes: usize,
    entries: Connection,
    snapshots: Connection,
    /// The number of bytes that the link can deliver now. It grows with the time, at
    /// `bytes_per_second`.
    credit: usize,
    /// The number of delivered bytes.
    pub delivered: usize,
}

#[derive(Debug, Default)]
struct Connection {
    queue: VecDeque<Vec<u8>>,
    bytes: usize,
}

impl SlowLink {
    /// Creates a link with two connections, each of which can queue `queue_bytes`.
    #[must_use]
    pub fn new(from: NodeId, to: NodeId, bytes_per_second: usize, queue_bytes: usize) -> Self {
        let (entries, snapshots) = Default::default();
        Self { from, to, bytes_per_second, queue_bytes, entries, snapshots, credit: 0, delivered: 0 }
    }

    fn take(&mut self, envelope: &Envelope) {
        let is_snapshot = matches!(envelope.message, Message::InstallSnapshotRequest(_));
        let connection = if is_snapshot { &mut self.snapshots } else { &mut self.entries };
        let bytes = wire::encode_envelope(envelope);
        if connection.bytes + bytes.len() <= self.queue_bytes {
            connection.bytes += bytes.len();
            connection.queue.push_back(bytes);
        }
    }

    /// Returns the next envelope that has arrived. Entries have priority over snapshots.
    fn next(&mut self) -> Option<Vec<u8>> {
        let (first, second) = (&mut self.entries, &mut self.snapshots);
        let connection = if first.queue.is_empty() { second } else { first };
        let envelope = connection.queue.pop_front_if(|envelope| envelope.len() <= self.credit)?;
        connection.bytes -= envelope.len();
        self.credit -= envelope.len();
        self.delivered += envelope.len();
        Some(envelope)
    }

    fn pass_time(&mut self) {
        let is_idle = self.entries.queue.is_empty() && self.snapshots.queue.is_empty();
        let earned = self.bytes_per_second * STEP.subsec_millis() as usize / 1000;
        self.credit = if is_idle { earned } else { self.credit + earned };
    }
}

impl Cluster {
    /// Like [`Cluster::run`], with one slow link.
    pub fn run_over(&mut self, link: &mut SlowLink, time: Duration) {
        for _ in 0..time.as_millis().div_ceil(STEP.as_millis()) {
            self.advance(STEP);
            link.pass_time();
            loop {
                while let Some(envelope) = link.next() {
                    self.input(link.to, Input::Receive { sender: link.from, envelope });
                }
                if !self.settle_except(link) {
                    break;
                }
            }
        }
    }

    /// Does everything that takes no time, and puts messages for the slow link into its queues.
    /// Returns whether there was anything to do.
    fn settle_except(&mut self, link: &mut SlowLink) -> bool {
        self.tick_all();
        let mut moved = false;
        for id in self.ids() {
            moved |= self.complete_all(id);
            while self.answer(id) {
                moved = true;
            }
        }
        for _ in 0..self.pool().len() {
            let envelope = &self.pool()[0].envelope;
            if (envelope.from, envelope.to) == (link.from, link.to) {
                link.take(&self.drop_message(0));
            } else {
                self.deliver(0);
            }
            moved = true;
        }
        moved
    }
}
