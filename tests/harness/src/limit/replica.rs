//! What leaders and followers have in common.

use std::collections::VecDeque;
use std::io;
use std::mem;

use super::disk::Disk;
use super::frame::Frame;
use crate::connections::Connections;

pub(super) struct Replica {
    /// The number of this node.
    number: usize,
    disk: Disk,
    /// Requests that were not sent to other nodes yet, as frames.
    requests: Vec<u8>,
    /// This node's clients that wait for an answer, and the rounds of their requests.
    waiting: VecDeque<(usize, usize)>,
}

impl Replica {
    pub(super) fn new(number: usize, disk: Disk) -> Self {
        Self { number, disk, requests: Vec::new(), waiting: VecDeque::new() }
    }

    /// Accepts a request of this node's own client.
    pub(super) fn accept(&mut self, client: usize, request: &[u8]) {
        Frame { numbers: [self.number, client], content: request }.write(&mut self.requests);
    }

    /// Accepts requests that another node has forwarded.
    pub(super) fn accept_forwarded(&mut self, requests: &[u8]) {
        self.requests.extend_from_slice(requests);
    }

    pub(super) fn has_requests(&self) -> bool {
        !self.requests.is_empty()
    }

    /// Takes all accepted requests, to send them.
    pub(super) fn take_requests(&mut self) -> Vec<u8> {
        // The next ones usually need as much memory.
        let expected = self.requests.len();
        mem::replace(&mut self.requests, Vec::with_capacity(expected))
    }

    /// Writes a round to the disk.
    pub(super) fn store(&mut self, round: usize, requests: &[u8]) {
        self.disk.write(round, requests);
        let mut rest = requests;
        while let Some(Frame { numbers: [node, client], .. }) = Frame::take(&mut rest) {
            if node == self.number {
                self.waiting.push_back((round, client));
            }
        }
    }

    /// This node's last durable round.
    pub(super) fn durable(&mut self) -> io::Result<usize> {
        self.disk.durable()
    }

    /// Answers the requests of this node's clients up to a round.
    pub(super) fn answer(&mut self, committed: usize, connections: &mut Connections) {
        while let Some((_, client)) = self.waiting.pop_front_if(|(round, _)| *round <= committed) {
            connections.send(client, |output| output.extend_from_slice(b"+OK\r\n"));
        }
    }
}
