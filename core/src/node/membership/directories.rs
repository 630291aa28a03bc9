//! Recognizes nodes that have lost their data.
//!
//! A node's term, vote and acknowledgements are in its journal. The journal has a random id, the id
//! of the node's data directory. The configuration contains the directory of each voter, and each
//! message that of its sender. So a node with a new disk is distinguished from the one that it
//! replaces, although it has the same node id and address. Its votes and acknowledgements don't
//! count until a configuration names its new directory.
//!
//! Without this, a node that has forgotten its vote could vote twice in a term, and a majority
//! could lose a committed entry.

use crate::io::LogLevel;
use crate::node::Node;
use crate::quorum::Voter;
use crate::types::{DirectoryId, EntryId, NodeId};

impl Node {
    /// Records the directory that a peer has named in a message.
    pub(crate) fn record_directory(&mut self, peer: NodeId, directory: DirectoryId) {
        if !self.is_known_member(peer) && !self.config.voters.contains(&peer) {
            return; // its votes would not count, so its directory does not matter
        }
        if self.directories.heard(peer, directory) {
            self.forget_bootstrap_answer(peer);
            self.reset_progress(peer);
            self.members_changed();
        }
    }

    /// Whether a member uses two directories at the same time: two nodes were started with the same
    /// id.
    pub(crate) fn has_duplicate_id(&self, peer: NodeId, directory: DirectoryId) -> bool {
        let is_responsive = self.detector.silence(peer, self.now) < self.config.election_timeout_min;
        is_responsive && self.membership.contains(peer) && self.directories.of(peer).contradicts(directory)
    }

    /// Sets the directory that this node's messages name.
    pub(crate) fn set_directory(&mut self, directory: DirectoryId) {
        self.directories.heard(self.config.id, directory);
        self.ready_messages.set_sender(self.cluster(), directory);
    }

    /// Gives this node a new random directory, since it has no journal or an outdated one. Messages
    /// that depend on the directory are only sent once its id is durable.
    pub(crate) fn adopt_new_directory(&mut self) {
        let directory = DirectoryId(self.rng.next().to_le_bytes());
        self.adopt_directory(directory);
    }

    /// Begins a journal with this directory id, which a snapshot contains already: for a cluster
    /// that starts from a backup. To be called between [`Node::start`] and the first input, which
    /// stores it.
    pub fn adopt_directory(&mut self, directory: DirectoryId) {
        self.set_directory(directory);
        self.persistent.mark_changed();
    }

    /// The earlier name of [`Node::adopt_directory`].
    #[deprecated(since = "0.2.1", note = "renamed to `adopt_directory`")]
    pub fn speak_as(&mut self, directory: DirectoryId) {
        self.adopt_directory(directory);
    }

    /// The voters that have lost their data, as far as this node knows.
    pub(crate) fn lost_voters(&self) -> impl Iterator<Item = NodeId> {
        let voters = Voter::of(self.configuration().latest());
        voters.filter(|voter| !self.directories.is_valid_for(voter)).map(|voter| voter.node)
    }

    pub(crate) fn has_lost_its_log(&self, node: NodeId) -> bool {
        self.lost_voters().any(|lost| lost == node)
    }

    /// Whether this node is a voter that has lost its data. Until a configuration names its new
    /// directory, it only receives the log.
    #[must_use]
    pub fn is_returning(&self) -> bool {
        let has_cluster = !self.cluster().is_none() || self.bootstrap.cluster_exists || !self.leader().is_none();
        self.has_lost_its_log(self.config.id) || self.is_uninitialized() && has_cluster
    }

    /// Handles a leader that has this node's acknowledgement for a missing entry: the data is an
    /// older copy, or incomplete. Other votes and acknowledgements may be lost, too, so the node
    /// continues with a new directory, like one without data. Returns whether that is possible.
    pub(crate) fn renew_directory(&mut self, leader: NodeId, acknowledged: EntryId) -> bool {
        let last = self.log.last();
        let what = format!(
            "this node has acknowledged entry {acknowledged} to node {leader}, and does not have it (its last one is \
             {last}): its data is an older copy, or a part of it was lost"
        );
        if self.config.is_founded() {
            self.note_about_peer(leader, LogLevel::Error, &what);
            return false;
        }
        self.note(LogLevel::Error, format!("ALARM: {what}. It has no vote until the leader has sent it the rest"));
        self.adopt_new_directory();
        true
    }
}
