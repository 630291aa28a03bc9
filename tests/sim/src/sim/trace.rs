//! A trace of the last steps of a run and their events, to debug a failure.

use std::collections::VecDeque;

use super::network::line;
use crate::cluster::NodeEvent;
use crate::render;

/// The lines of the trace. New lines replace the oldest ones.
pub(super) struct Trace {
    lines: VecDeque<String>,
    /// The number of steps to keep.
    length: usize,
}

impl Trace {
    /// Keeps nothing.
    pub(super) fn none() -> Self {
        Self::of_last(0)
    }

    /// Keeps the last `length` steps.
    pub(super) fn of_last(length: usize) -> Self {
        Self { lines: VecDeque::new(), length }
    }

    /// Adds a step.
    pub(super) fn step(&mut self, line: impl FnOnce() -> String) {
        if self.length > 0 {
            while self.lines.len() >= self.length {
                self.lines.pop_front();
            }
            self.lines.push_back(line());
        }
    }

    /// Adds a detail to the current step.
    pub(super) fn detail(&mut self, line: impl FnOnce() -> String) {
        if let Some(last) = self.lines.back_mut() {
            last.push_str("\n          ");
            last.push_str(&line());
        }
    }

    pub(super) fn into_lines(self) -> Vec<String> {
        self.lines.into()
    }
}

/// Describes an event for the trace.
pub(super) fn describe(event: &NodeEvent) -> String {
    match event {
        NodeEvent::Sent(envelope) => format!("sends {}", line(envelope)),
        NodeEvent::Submitted(id, ticket, operations) => {
            format!("node {id} writes, as ticket {ticket}: {}", render::operations(operations))
        }
        NodeEvent::Applied(id, commands) => {
            let indexes: Vec<_> = commands.iter().map(|command| command.index.to_string()).collect();
            format!("node {id} applies {}", indexes.join(", "))
        }
        NodeEvent::Replied(id, replies) => format!("node {id} answers {replies:?}"),
        NodeEvent::Served(id, tokens) => format!("node {id} serves {tokens:?}"),
        NodeEvent::Done(id, tokens) => format!("node {id} is done with {tokens:?}"),
        NodeEvent::Rejected(id, requests) => format!("node {id} turns down {requests:?}"),
        NodeEvent::Members(id, version, _) => format!("node {id} has configuration {version}"),
        NodeEvent::Logged(id, _, message) => format!("node {id} says: {message}"),
        NodeEvent::PeerHealthChanged(id, event) => format!("node {id} has changed its mind: {event:?}"),
        NodeEvent::Restored(id, _) => format!("node {id} has its state from a snapshot"),
        NodeEvent::Snapshots(id, what) => format!("node {id} {what}"),
        NodeEvent::WroteSnapshot(id, snapshot, offset, bytes) => {
            format!("node {id} writes {} bytes of snapshot {snapshot} at {offset}", bytes.len())
        }
        NodeEvent::KeyRequested(id, version) => format!("node {id} lacks version {version} of the key"),
        NodeEvent::Diverged(id, reason) => format!("node {id} does nothing any more: {reason}"),
        NodeEvent::StateLost(id, reason) => format!("node {id} has to start again: {reason}"),
        NodeEvent::LeaderChanged(id, term, leader) => format!("node {id} knows of the leader {leader} of term {term}"),
    }
}
