//! A cluster that describes its events, and checks them.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use amaters_cluster_core::message::Envelope;
use amaters_cluster_core::{
    Committed, Input, LogIndex, LogLevel, MembershipChange, Node, NodeId, NodeState, Operation, Rejected, Reply,
    SessionChange, SessionStamp, Term, Ticket, Token,
};

use crate::cluster::{Cluster, DeliveryResult, NodeEvent};
use crate::disk::SimulatedDisk;
use crate::render;

type Result<T> = std::result::Result<T, String>;

/// A cluster, and the description of its events.
pub(super) struct TracedCluster {
    pub(super) cluster: Cluster,
    /// Cut links: sender and receiver. New messages are dropped when they are sent, and those in
    /// transit when they arrive.
    cut: BTreeSet<(NodeId, NodeId)>,
    /// Whether the output contains the messages that nodes send.
    pub(super) shows_messages: bool,
    /// Open requests, as the output describes them: a command, the key of a read, or the kind of
    /// the request.
    requests: BTreeMap<Token, String>,
    lines: Vec<String>,
    leaders: BTreeMap<Term, NodeId>,
    applied: BTreeMap<LogIndex, (Term, Vec<u8>)>,
}

/// The role, term, leader and commit index of a node.
type NodeSummary = (NodeState, Term, NodeId, LogIndex);

impl TracedCluster {
    pub(super) fn new(cluster: Cluster) -> Self {
        Self {
            cluster,
            cut: BTreeSet::new(),
            shows_messages: true,
            requests: BTreeMap::new(),
            lines: Vec::new(),
            leaders: BTreeMap::new(),
            applied: BTreeMap::new(),
        }
    }

    /// Returns the lines since the last call.
    pub(super) fn take_lines(&mut self) -> Vec<String> {
        std::mem::take(&mut self.lines)
    }

    pub(super) fn write_line(&mut self, line: String) {
        self.lines.push(line);
    }

    /// Checks that a node exists.
    pub(super) fn existing(&self, id: NodeId) -> Result<NodeId> {
        if self.cluster.ids().contains(&id) { Ok(id) } else { Err(format!("there is no node {id}")) }
    }

    /// Returns a node, which must be up.
    pub(super) fn node(&self, id: NodeId) -> Result<&Node> {
        self.cluster.node(self.existing(id)?).ok_or_else(|| format!("node {id} is down"))
    }
}

// Actions. Each is followed by ticks until the node has nothing more to do.
impl TracedCluster {
    /// Advances the clock of one node.
    pub(super) fn pass(&mut self, id: NodeId, time: Duration) -> Result<()> {
        self.cluster.pass(self.existing(id)?, time);
        if self.node(id).is_ok() { self.settle(id) } else { Ok(()) }
    }

    pub(super) fn input(&mut self, id: NodeId, input: Input) -> Result<()> {
        let before = self.summary(id)?;
        self.cluster.input(id, input);
        self.write_changes(id, before)?;
        self.settle(id)
    }

    pub(super) fn propose(&mut self, id: NodeId, command: String) -> Result<()> {
        self.node(id)?;
        let token = self.cluster.propose(id, command.clone());
        self.requests.insert(token, command);
        self.settle(id)
    }

    pub(super) fn propose_in_session(&mut self, id: NodeId, stamp: SessionStamp, command: &str) -> Result<()> {
        self.node(id)?;
        let token = self.cluster.propose_in_session(id, stamp, command.to_owned());
        self.requests.insert(token, render::in_session(&stamp, command.as_bytes()));
        self.settle(id)
    }

    pub(super) fn change_session(&mut self, id: NodeId, change: SessionChange) -> Result<()> {
        self.node(id)?;
        let token = self.cluster.change_session(id, change);
        self.requests.insert(token, "a session".to_owned());
        self.settle(id)
    }

    pub(super) fn read(&mut self, id: NodeId, key: &str) -> Result<()> {
        self.node(id)?;
        let token = self.cluster.read(id);
        self.requests.insert(token, key.to_owned());
        self.settle(id)
    }

    pub(super) fn spare(&mut self, id: NodeId, like: NodeId) -> Result<()> {
        if self.existing(id).is_ok() {
            return Err(format!("there is a node {id} already"));
        }
        self.cluster.add_spare(id, like);
        self.settle(id)
    }

    pub(super) fn change(&mut self, id: NodeId, change: MembershipChange) -> Result<()> {
        let token = self.cluster.change(id, change);
        self.requests.insert(token, "the change".to_owned());
        self.settle(id)
    }

    pub(super) fn transfer(&mut self, id: NodeId, to: NodeId) -> Result<()> {
        let token = self.cluster.transfer(id, to);
        self.requests.insert(token, "the transfer".to_owned());
        self.settle(id)
    }

    /// Delivers a message. Returns the reason if it is lost.
    pub(super) fn deliver(&mut self, envelope: &Rc<Envelope>) -> Result<Option<&'static str>> {
        let (from, to) = (envelope.from, envelope.to);
        let before = self.summary(to).ok();
        match (self.cluster.deliver(self.position(envelope)?), before) {
            (DeliveryResult::Taken(_), Some(before)) => {
                self.write_changes(to, before)?;
                self.settle(to).map(|()| None)
            }
            _ => Ok(Some(if self.cut.contains(&(from, to)) { "cut off" } else { "down" })),
        }
    }

    /// Drops a message.
    pub(super) fn lose(&mut self, envelope: &Rc<Envelope>) -> Result<()> {
        self.cluster.drop_message(self.position(envelope)?);
        Ok(())
    }

    /// Duplicates a message. The copy becomes the newest message.
    pub(super) fn duplicate(&mut self, envelope: &Rc<Envelope>) -> Result<()> {
        self.cluster.duplicate(self.position(envelope)?);
        Ok(())
    }

    /// Returns the messages in transit, oldest first.
    pub(super) fn pool(&self) -> Vec<Rc<Envelope>> {
        self.cluster.pool().iter().map(|message| Rc::clone(&message.envelope)).collect()
    }

    fn position(&self, envelope: &Rc<Envelope>) -> Result<usize> {
        self.pool()
            .iter()
            .position(|other| Rc::ptr_eq(other, envelope))
            .ok_or_else(|| "the message is not under way".to_owned())
    }

    pub(super) fn complete_disk(&mut self, id: NodeId) -> Result<()> {
        let before = self.summary(id)?;
        self.cluster.complete_all(id);
        self.write_changes(id, before)?;
        self.settle(id)
    }

    /// Crashes a node. Returns the operations that its disk has lost.
    pub(super) fn crash(&mut self, id: NodeId) -> Result<Vec<String>> {
        self.node(id)?;
        let lost =
            self.cluster.member(id).disk.under_way().map(|(_, operations)| render::operations(operations)).collect();
        self.cluster.crash(id, 0);
        Ok(lost)
    }

    /// Replaces the journal of a node, and restarts it.
    pub(super) fn replace_journal(&mut self, id: NodeId, journal: Vec<Operation>) -> Result<()> {
        self.crash(id)?;
        let disk = &mut self.cluster.member_mut(id).disk;
        *disk = SimulatedDisk::default();
        disk.submit(Ticket(1), journal);
        disk.complete(Ticket(1));
        self.cluster.restart(id);
        Ok(())
    }

    pub(super) fn cut(&mut self, from: NodeId, to: NodeId) -> Result<()> {
        let link = (self.existing(from)?, self.existing(to)?);
        self.cut.insert(link);
        self.cluster.cut(from, to);
        Ok(())
    }

    pub(super) fn heal(&mut self) {
        self.cut.clear();
        self.cluster.heal();
    }

    /// Ticks a node until two ticks in a row have no effects, because a late decision in one tick
    /// takes effect in the next. Completes writes, unless the disk is stalled.
    fn settle(&mut self, id: NodeId) -> Result<()> {
        const MOST_TICKS: usize = 1000;
        let mut quiet = 0;
        for _ in 0..MOST_TICKS {
            let before = self.summary(id)?;
            self.cluster.tick(id);
            self.write_changes(id, before)?;
            let events = self.cluster.take_events();
            quiet = if events.is_empty() { quiet + 1 } else { 0 };
            if quiet == 2 {
                return Ok(());
            }
            self.write_events(events)?;
            if !self.cluster.member(id).disk_stalled {
                self.cluster.complete_all(id);
            }
        }
        Err(format!("node {id} does not come to rest within {MOST_TICKS} ticks"))
    }
}

// Output.
impl TracedCluster {
    fn write_events(&mut self, events: Vec<NodeEvent>) -> Result<()> {
        let mut sent = Vec::new();
        for event in events {
            match event {
                NodeEvent::Sent(envelope) => sent.push(envelope),
                NodeEvent::Submitted(id, _, operations) => {
                    let waits = if self.cluster.member(id).disk_stalled { " (waits for its disk)" } else { "" };
                    self.write_line(format!("{id} writes {}{waits}", render::operations(&operations)));
                }
                NodeEvent::Applied(id, commands) => self.applied(id, commands)?,
                NodeEvent::Replied(id, replies) => self.replied(id, replies)?,
                NodeEvent::Served(id, tokens) => self.served(id, &tokens)?,
                NodeEvent::Done(id, tokens) => self.done(id, &tokens)?,
                NodeEvent::Rejected(id, requests) => self.rejected(id, &requests)?,
                NodeEvent::Restored(id, _) => self.write_line(format!("{id} has its state from a snapshot")),
                NodeEvent::KeyRequested(id, version) => {
                    self.write_line(format!("{id} lacks version {version} of the key"))
                }
                NodeEvent::Diverged(id, reason) => self.write_line(format!("{id} does nothing any more: {reason}")),
                NodeEvent::StateLost(id, reason) => self.write_line(format!("{id} has to start again: {reason}")),
                NodeEvent::Snapshots(..)
                | NodeEvent::WroteSnapshot(..)
                | NodeEvent::Members(..)
                | NodeEvent::Logged(_, LogLevel::Debug | LogLevel::Info, _)
                | NodeEvent::PeerHealthChanged(..)
                | NodeEvent::LeaderChanged(..) => {}
                NodeEvent::Logged(id, _, message) => self.write_line(format!("{id} warns: {message}")),
            }
        }
        self.sent(sent)
    }

    /// Writes one line for the same message to several nodes. Drops messages on cut links.
    fn sent(&mut self, sent: Vec<Rc<Envelope>>) -> Result<()> {
        let mut groups: Vec<(NodeId, String, Vec<String>)> = Vec::new();
        for envelope in sent {
            let is_cut = self.cut.contains(&(envelope.from, envelope.to));
            let text = format!("{}{}", render::message(&envelope.message), if is_cut { " ✗ cut off" } else { "" });
            match groups.iter_mut().find(|(_, known, _)| *known == text) {
                Some((_, _, receivers)) => receivers.push(envelope.to.to_string()),
                None => groups.push((envelope.from, text, vec![envelope.to.to_string()])),
            }
            if is_cut {
                self.lose(&envelope)?;
            }
        }
        if self.shows_messages {
            self.lines.extend(
                groups.into_iter().map(|(from, text, receivers)| format!("{from}→{} {text}", receivers.join(","))),
            );
        }
        Ok(())
    }

    /// Checks that every node applies the same commands (Raft paper, figure 3, State Machine
    /// Safety).
    fn applied(&mut self, id: NodeId, commands: Vec<Committed>) -> Result<()> {
        for Committed { index, term, token, command, .. } in commands {
            let known = self.applied.entry(index).or_insert_with(|| (term, command.to_vec()));
            if *known != (term, command.to_vec()) {
                let (term, other) = known;
                return Err(format!(
                    "node {id} applies {} at {index}, another {} of term {term}",
                    render::command(&command),
                    render::command(other)
                ));
            }
            let waited = token.is_some_and(|token| self.requests.remove(&token).is_some());
            let client = if waited { ", and tells its client" } else { "" };
            self.write_line(format!("{id} applies {index}@{term} {}{client}", render::command(&command)));
        }
        Ok(())
    }

    fn replied(&mut self, id: NodeId, replies: Vec<Reply>) -> Result<()> {
        for Reply { token, index, result } in replies {
            let what = self.requests.remove(&token).ok_or_else(|| format!("node {id} answers a request twice"))?;
            let said = if result.is_empty() {
                format!("session {index}")
            } else {
                format!("entry {index} gave {}", render::command(&result))
            };
            self.write_line(format!("{id} tells the client of {what}: {said}"));
        }
        Ok(())
    }

    fn served(&mut self, id: NodeId, tokens: &[Token]) -> Result<()> {
        for token in tokens {
            let key = self.requests.remove(token).ok_or_else(|| format!("node {id} serves a read twice"))?;
            let set = |committed: &Committed| {
                let command = String::from_utf8_lossy(&committed.command).into_owned();
                command.split_once('=').is_some_and(|(set, _)| set == key).then_some(command)
            };
            let value =
                self.cluster.member(id).machine.iter().rev().find_map(set).unwrap_or_else(|| "nothing".to_owned());
            self.write_line(format!("{id} serves the read of {key}: {value}"));
        }
        Ok(())
    }

    fn done(&mut self, id: NodeId, tokens: &[Token]) -> Result<()> {
        for token in tokens {
            let what = self.requests.remove(token).ok_or_else(|| format!("node {id} is done with a request twice"))?;
            self.write_line(format!("{id} is done with {what}"));
        }
        Ok(())
    }

    fn rejected(&mut self, id: NodeId, requests: &[Rejected]) -> Result<()> {
        for Rejected { token, reason, .. } in requests {
            let what = self.requests.remove(token).ok_or_else(|| format!("node {id} rejects a request twice"))?;
            self.write_line(format!("{id} gives {what} up: {}", render::rejection(*reason)));
        }
        Ok(())
    }

    fn summary(&self, id: NodeId) -> Result<NodeSummary> {
        let node = self.node(id)?;
        Ok((node.state(), node.persistent_state().current_term, node.leader(), node.log().commit_index()))
    }

    /// Describes the changes of a node, and checks that a term has one leader (Raft paper, figure
    /// 3, Election Safety).
    fn write_changes(&mut self, id: NodeId, before: NodeSummary) -> Result<()> {
        let (state, term, leader, commit) = self.summary(id)?;
        if (state, term, leader) != (before.0, before.1, before.2) {
            let line = match (state, before.0) {
                (NodeState::Leader, _) => format!("{id} leads term {term}"),
                (NodeState::Follower | NodeState::Learner, _) if !leader.is_none() => {
                    format!("{id} follows {leader} in term {term}")
                }
                (NodeState::Follower | NodeState::Learner, NodeState::Leader) => {
                    format!("{id} steps down to follower in term {term}")
                }
                _ => format!("{id} is {} in term {term}", render::state(state)),
            };
            self.write_line(line);
        }
        if commit != before.3 {
            self.write_line(format!("{id} commits up to {commit}"));
        }
        if state == NodeState::Leader {
            let known = *self.leaders.entry(term).or_insert(id);
            if known != id {
                return Err(format!("nodes {known} and {id} both lead term {term}"));
            }
        }
        Ok(())
    }
}
