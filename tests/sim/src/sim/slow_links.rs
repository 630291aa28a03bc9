//! Links with little bandwidth and limited queues during a whole run.
//!
//! As in the native transport, each link has a separate queue for snapshots, keeps the order of
//! messages, and drops a message if its queue is full.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use amaters_cluster_core::message::Message;
use amaters_cluster_core::{NodeId, wire};

use super::coverage::RarePath;
use super::random::Rng;
use super::simulation::Simulation;
use crate::cluster::InFlight;

/// The lowest bandwidth in bytes per second. Heartbeats and their answers take a tenth of it.
const LEAST_BANDWIDTH: u64 = 16 << 10;

/// The slow links by sender and receiver.
#[derive(Default)]
pub(super) struct SlowLinks(BTreeMap<(NodeId, NodeId), SimulatedLink>);

struct SimulatedLink {
    bytes_per_second: u64,
    /// The most bytes in one queue.
    capacity: usize,
    queue: LinkQueue,
    /// The queue for snapshots.
    bulk_queue: LinkQueue,
    /// Whether the next message comes from the queue for snapshots, if there is one.
    is_bulks_turn: bool,
    /// The message that is being sent, and when it arrives.
    sending: Option<(InFlight, Duration)>,
}

#[derive(Default)]
struct LinkQueue {
    messages: VecDeque<(InFlight, usize)>,
    bytes: usize,
}

impl SlowLinks {
    /// Draws the links of one node, or all. A batch of entries takes 20 ms to 1 s.
    pub(super) fn draw(ids: &[NodeId], batch_bytes: usize, rng: &mut Rng) -> Self {
        let (all, remote) = (rng.bool(), ids[rng.usize(..ids.len())]);
        let bytes_per_second = (batch_bytes as u64 * rng.u64(1..=50)).max(LEAST_BANDWIDTH);
        // By default, a queue of the native transport has room for 64 full batches, or for two of
        // the largest envelopes. So these queues have room for 2 to 64 batches.
        let capacity = batch_bytes * [2, 8, 64][rng.usize(..3)];
        let pairs = ids.iter().flat_map(|from| ids.iter().map(move |to| (*from, *to)));
        let slow = pairs.filter(|(from, to)| from != to && (all || [*from, *to].contains(&remote)));
        let link = || SimulatedLink {
            bytes_per_second,
            capacity,
            queue: LinkQueue::default(),
            bulk_queue: LinkQueue::default(),
            is_bulks_turn: false,
            sending: None,
        };
        Self(slow.map(|pair| (pair, link())).collect())
    }

    /// A crash loses the queued messages of a node.
    pub(super) fn crashed(&mut self, id: NodeId) {
        for (_, link) in self.0.iter_mut().filter(|((from, _), _)| *from == id) {
            (link.queue, link.bulk_queue, link.sending) = (LinkQueue::default(), LinkQueue::default(), None);
        }
    }

    /// Returns the bandwidth of the slowest link in bytes per second, or `None` if all are fast.
    pub(super) fn least_bandwidth(&self) -> Option<u64> {
        self.0.values().map(|link| link.bytes_per_second).min()
    }

    /// Returns the time limit for a transfer in milliseconds: three times its duration on the
    /// slowest link, after a full queue of other messages.
    pub(super) fn time_for(&self, bytes: u64) -> u32 {
        let time = |link: &SimulatedLink| (3 * bytes + link.capacity as u64) * 1000 / link.bytes_per_second;
        u32::try_from(self.0.values().map(time).max().unwrap_or_default()).unwrap_or(u32::MAX)
    }
}

impl SimulatedLink {
    /// Queues a message. Returns `false` if the queue is full.
    fn enqueue(&mut self, message: InFlight) -> bool {
        let is_bulk = matches!(message.envelope.message, Message::InstallSnapshotRequest(_));
        let queue = if is_bulk { &mut self.bulk_queue } else { &mut self.queue };
        let bytes = wire::encode_envelope(&message.envelope).len();
        let fits = queue.messages.is_empty() || queue.bytes + bytes <= self.capacity;
        if fits {
            queue.bytes += bytes;
            queue.messages.push_back((message, bytes));
        }
        fits
    }

    /// Returns the next message that has arrived.
    fn next_arrived(&mut self, now: Duration) -> Option<InFlight> {
        let arrived = self.sending.take_if(|(_, arrives_at)| *arrives_at <= now);
        if self.sending.is_none() {
            let begins_at = arrived.as_ref().map_or(now, |(_, arrived_at)| *arrived_at);
            self.sending = self.dequeue().map(|(message, bytes)| {
                (message, begins_at + Duration::from_micros(bytes as u64 * 1_000_000 / self.bytes_per_second))
            });
        }
        arrived.map(|(message, _)| message)
    }

    fn dequeue(&mut self) -> Option<(InFlight, usize)> {
        let is_bulk = !self.bulk_queue.messages.is_empty() && (self.is_bulks_turn || self.queue.messages.is_empty());
        self.is_bulks_turn = !is_bulk;
        let queue = if is_bulk { &mut self.bulk_queue } else { &mut self.queue };
        let next = queue.messages.pop_front();
        queue.bytes -= next.as_ref().map_or(0, |(_, bytes)| *bytes);
        next
    }
}

impl Simulation<'_> {
    /// Queues new messages on slow links, and delivers those that have arrived. Returns whether
    /// there were any.
    pub(super) fn send_over_slow_links(&mut self) -> Result<bool, String> {
        let Self { cluster, slow_links: SlowLinks(links), coverage, .. } = self;
        let mut link_of = |message: &InFlight| links.contains_key(&(message.envelope.from, message.envelope.to));
        for message in cluster.intercept_messages(&mut link_of) {
            let link = links.get_mut(&(message.envelope.from, message.envelope.to));
            let is_queued = link.is_some_and(|link| link.enqueue(message));
            coverage.hit(if is_queued { RarePath::QueuedMessages } else { RarePath::FullQueues });
        }
        let (now, pairs) = (cluster.now.unwrap_or_default(), links.keys().copied().collect::<Vec<_>>());
        let mut has_arrived = false;
        for pair in pairs {
            while let Some(message) = self.slow_links.0.get_mut(&pair).and_then(|link| link.next_arrived(now)) {
                has_arrived = true;
                let delivery = self.cluster.deliver_message(message);
                self.arrived(delivery, 0.0)?;
            }
        }
        Ok(has_arrived)
    }
}
