//! The alarm of a node whose acknowledged writes a later leader lacks.
//!
//! That can't happen by the rules. It does if an old copy of the object is put back, or if the
//! storage lets two writes replace one version. So a node remembers the last entry that it has
//! committed alone, and compares it with what leaders send. After a contradiction, it may have the
//! only copy of some writes. It keeps them: it hears no other node any more, and starts no election.
//!
//! Entry and alarm are stored with the term and vote, since a restart forgets what is committed.
//! They end with the data directory, or when a new cluster is founded from it.

use std::time::Duration;

use crate::cluster_config::STORED_ALARMS;
use crate::message::Message;
use crate::mutations::Mutation;
use crate::node::Node;
use crate::node::role::Role;
use crate::types::{EntryId, Instant, NodeId};
use crate::wire::stored::ActedAlone;

/// The shortest time between two writes to the disk that only name a later entry.
const STORE_INTERVAL: Duration = Duration::from_secs(1);

/// What a node remembers of acting alone.
#[derive(Clone, Debug, Default)]
pub(crate) struct AloneHistory {
    record: Option<ActedAlone>,
    /// Whether the disk had a record at the start. That shows the feature level, which the node only
    /// learns again with the commit index.
    is_restored: bool,
    /// Whether the disk lacks the present record, and when it may be stored next.
    is_unstored: bool,
    store_at: Instant,
    /// Whether this node has lost its leadership against the rules, until a leader shows the entry.
    pub(super) is_deposed: bool,
}

impl AloneHistory {
    /// The history from storage.
    pub(crate) fn restored(record: Option<ActedAlone>) -> Self {
        Self { record, is_restored: record.is_some(), ..Self::default() }
    }
}

impl Node {
    /// The node whose log lacks entries that this node has committed alone, if there is one.
    pub(crate) fn contradicted_by(&self) -> Option<NodeId> {
        self.acted_alone().map(|record| record.contradicted_by).filter(|node| !node.is_none())
    }

    /// The record that belongs into the hard state.
    pub(crate) fn acted_alone_to_store(&self) -> Option<ActedAlone> {
        let has_level = self.alone_history.is_restored || self.level() >= STORED_ALARMS;
        self.acted_alone().filter(|_| has_level && !self.config.has_mutation(Mutation::AloneCommitsForgotten))
    }

    fn acted_alone(&self) -> Option<ActedAlone> {
        self.alone_history.record.filter(|record| record.cluster == self.cluster())
    }

    /// Remembers the commit index if the other voter lacks it. Called after it has advanced.
    pub(crate) fn remember_alone_commits(&mut self) {
        if let Some(committed) = self.committed_alone() {
            let record = Some(ActedAlone { cluster: self.cluster(), committed, contradicted_by: NodeId::NONE });
            self.alone_history.is_unstored |= self.alone_history.record != record;
            self.alone_history.record = record;
        }
        let history = &mut self.alone_history;
        history.is_deposed &= !matches!(self.role, Role::Leader(_));
        if history.is_unstored && self.now >= history.store_at {
            self.store_alone_history();
        }
    }

    fn committed_alone(&self) -> Option<EntryId> {
        let (Role::Leader(leader), true) = (&self.role, self.membership.acts_alone()) else { return None };
        let commit = self.log.commit_index();
        let stored = |voter| leader.peers.get(&voter).map_or(commit, |peer| peer.match_index);
        self.log.id_at(commit).filter(|_| self.membership.reached_without_witness(&self.directories, stored) < commit)
    }

    fn store_alone_history(&mut self) {
        (self.alone_history.is_unstored, self.alone_history.store_at) = (false, self.now + STORE_INTERVAL);
        if self.acted_alone_to_store().is_some() {
            self.persistent.mark_changed();
        }
    }

    /// Whether a message has to be dropped, since it or an earlier one has raised the alarm.
    pub(crate) fn guards_alone_commits(&mut self, from: NodeId, message: &Message) -> bool {
        let Some(record) = self.acted_alone() else { return false };
        if !record.contradicted_by.is_none() {
            return true;
        }
        let (term, leads) = (self.persistent.current_term, matches!(self.role, Role::Leader(_)));
        let is_from_successor = message.is_from_leader() && (message.term() > term || message.term() == term && !leads);
        if !is_from_successor || self.config.has_mutation(Mutation::ContradictionIgnored) {
            return false;
        }
        // In a joint configuration, the other half may have elected another leader.
        self.alone_history.is_deposed |= self.membership.acts_alone() && self.configuration().outgoing().is_none();
        if !self.lacks_entry(message, record.committed) {
            return false;
        }
        self.alone_history.record = Some(ActedAlone { contradicted_by: from, ..record });
        self.store_alone_history();
        self.become_follower(NodeId::NONE);
        true
    }

    /// Whether a leader's message shows that its log lacks a committed entry.
    fn lacks_entry(&mut self, message: &Message, committed: EntryId) -> bool {
        match message {
            Message::AppendEntriesRequest(request) => {
                let mut ids = std::iter::once(request.prev_log).chain(request.entries.iter().map(|entry| entry.id));
                ids.any(|id| self.compare(id, committed))
            }
            // A later snapshot does not show what it contains. It would replace the log, so a node
            // that was deposed against the rules does not take it.
            Message::InstallSnapshotRequest(request) => {
                let id = request.snapshot;
                self.compare(id, committed) || self.alone_history.is_deposed && id.index > committed.index
            }
            _ => false,
        }
    }

    /// Compares an entry of the leader's log with a committed one. Returns whether no log can have both.
    fn compare(&mut self, id: EntryId, committed: EntryId) -> bool {
        let is_other = self.log.term_at(id.index).is_some_and(|term| term != id.term);
        self.alone_history.is_deposed &= !(id.index >= committed.index && self.log.contains(id));
        id.index <= committed.index && (id.term > committed.term || is_other)
            || id.index >= committed.index && id.term < committed.term
    }
}
