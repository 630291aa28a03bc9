//! A node that forwards requests, and stores the leader's rounds.

use std::io;

use super::frame::Frame;
use super::node::Role;
use super::replica::Replica;
use crate::connections::Connections;

/// The number of the connection to the leader.
const LEADER: usize = 0;

pub(super) struct Follower {
    replica: Replica,
    committed: usize,
    /// The last durable round that the leader was told.
    reported: usize,
}

impl Follower {
    pub(super) fn new(replica: Replica) -> Self {
        Self { replica, committed: 0, reported: 0 }
    }
}

impl Role for Follower {
    fn replica(&mut self) -> &mut Replica {
        &mut self.replica
    }

    fn on_message(&mut self, _: usize, message: &Frame<'_>) {
        let [round, committed] = message.numbers;
        if !message.content.is_empty() {
            self.replica.store(round, message.content);
        }
        self.committed = committed;
    }

    fn end_turn(&mut self, connections: &mut Connections) -> io::Result<()> {
        self.replica.answer(self.committed, connections);
        let durable = self.replica.durable()?;
        if durable > self.reported || self.replica.has_requests() {
            self.reported = durable;
            let message = Frame { numbers: [durable, 0], content: &self.replica.take_requests() };
            connections.send(LEADER, |output| message.write(output));
        }
        Ok(())
    }
}
