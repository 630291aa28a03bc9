//! The node that sends rounds of requests to all others.

use std::io;
use std::time::Instant;

use super::frame::Frame;
use super::node::{MAX_ROUND_TIME, Role};
use super::replica::Replica;
use crate::connections::Connections;

pub(super) struct Leader {
    replica: Replica,
    /// The last durable round of each follower, by the number of its connection, and then that of
    /// this node.
    durable: Vec<usize>,
    /// The last round, and when it was sent.
    round: usize,
    sent_at: Instant,
    /// The last committed round that the followers were told.
    told: usize,
}

impl Leader {
    pub(super) fn new(replica: Replica, followers: usize) -> Self {
        Self { replica, durable: vec![0; followers + 1], round: 0, sent_at: Instant::now(), told: 0 }
    }

    /// Sends each follower the last committed round, and a new round if there are requests.
    fn send(&mut self, committed: usize, requests: &[u8], connections: &mut Connections) {
        let message = Frame { numbers: [self.round, committed], content: requests };
        for follower in 0..self.durable.len() - 1 {
            connections.send(follower, |output| message.write(output));
        }
        self.told = committed;
    }

    /// Like Ukehi's leader, waits until the last round is committed, but not for long.
    fn round_is_due(&self, committed: usize) -> bool {
        self.replica.has_requests() && (committed == self.round || self.sent_at.elapsed() >= MAX_ROUND_TIME)
    }

    fn begin_round(&mut self, committed: usize, connections: &mut Connections) {
        self.round += 1;
        self.sent_at = Instant::now();
        let requests = self.replica.take_requests();
        self.send(committed, &requests, connections);
        self.replica.store(self.round, &requests);
    }
}

impl Role for Leader {
    fn replica(&mut self) -> &mut Replica {
        &mut self.replica
    }

    fn on_message(&mut self, follower: usize, message: &Frame<'_>) {
        [self.durable[follower], _] = message.numbers;
        self.replica.accept_forwarded(message.content);
    }

    fn end_turn(&mut self, connections: &mut Connections) -> io::Result<()> {
        let own = self.durable.len() - 1;
        self.durable[own] = self.replica.durable()?;
        let committed = majority(&self.durable);
        self.replica.answer(committed, connections);
        if self.round_is_due(committed) {
            self.begin_round(committed, connections);
        } else if committed > self.told {
            self.send(committed, &[], connections);
        }
        Ok(())
    }
}

/// The last round that is durable at a majority.
fn majority(durable: &[usize]) -> usize {
    let mut rounds = durable.to_vec();
    rounds.sort_unstable();
    rounds[(rounds.len() - 1) / 2]
}

#[cfg(test)]
mod tests {
    use super::majority;

    #[test]
    fn a_majority_is_more_than_half() {
        assert_eq!(majority(&[7]), 7);
        assert_eq!(majority(&[7, 8]), 7);
        assert_eq!(majority(&[9, 7, 8]), 8);
        assert_eq!(majority(&[9, 6, 7, 8]), 7);
    }
}
