//! The node's own membership: whether it may vote and campaign, which messages it accepts, and when
//! it was removed.

use crate::cluster_config::{ConfigState, MemberRole, MemberStatus};
use crate::entry::EntryKind;
use crate::io::{Effect, LogLevel, Rejection};
use crate::message::{Message, RemovalNotice};
use crate::mutations::Mutation;
use crate::node::Node;
use crate::node::role::Role;
use crate::types::{ClusterId, FeatureLevel, LogIndex, NodeId};

/// What the node knows about its own membership besides the configurations in its log.
#[derive(Clone, Debug, Default)]
pub(crate) struct SelfStatus {
    /// The version of the configuration without this node, if a leader has reported that it was
    /// removed; otherwise `NONE`.
    pub(crate) removed_in_version: LogIndex,
    /// Whether the host was told the present members.
    host_has_members: bool,
    /// Whether the host was told the cluster's id.
    host_knows_cluster: bool,
    /// Whether this node's removal was logged.
    removal_logged: bool,
    /// The cluster whose leader has filled this node's empty log since the start, otherwise `NONE`.
    joined: ClusterId,
}

// The configuration in effect.
impl Node {
    /// The configuration in effect: the latest in the log, committed or not (Raft paper, §6).
    #[must_use]
    pub fn configuration(&self) -> &ConfigState {
        self.membership.effective()
    }

    /// The configuration that was in effect when the log ended at `index`; `None` if a later one
    /// was applied since.
    #[must_use]
    pub fn configuration_at(&self, index: LogIndex) -> Option<&ConfigState> {
        self.membership.as_of(index)
    }

    /// Updates everything that depends on the log, which has changed from an index on.
    pub(crate) fn log_changed(&mut self, from: LogIndex) {
        self.outbox.log_changed(from);
        self.update_membership_from(from);
        self.stop_if_outdated();
    }

    /// Replaces the configurations from an index on by those that the log has now.
    pub(crate) fn update_membership_from(&mut self, from: LogIndex) {
        if self.config.has_mutation(Mutation::MembershipOnLeaderAlone) && !matches!(self.role, Role::Leader(_)) {
            return;
        }
        let mut changed = self.membership.truncate_from(from);
        // The snapshot from which the node has started contains the configuration up to its last
        // entry.
        for entry in self.log.iter_from(from).filter(|entry| entry.id.index > self.snapshots.restored_index()) {
            if let EntryKind::Configuration(state) = &entry.kind {
                self.membership.append((**state).clone());
                self.counters.configurations += 1;
                changed = true;
            }
        }
        if changed {
            self.self_status.host_has_members = false;
            self.use_configuration();
            self.update_progress();
        }
    }

    /// Uses the configuration in effect: messages name its cluster from now on.
    pub(crate) fn use_configuration(&mut self) {
        let Self { membership, config, directories, .. } = self;
        directories.retain(|node| membership.contains(node) || config.voters.contains(&node) || config.id == node);
        self.ready_messages.set_sender(self.cluster(), self.directories.of(self.config.id));
    }

    /// Stops the node if the cluster uses a higher feature level than this version supports. During
    /// recovery, this is only checked at the end, since a later part of the journal may have
    /// replaced the configuration.
    pub(crate) fn stop_if_outdated(&mut self) {
        let (level, supported) = (self.configuration().latest().level, self.config.level());
        if level > supported {
            self.diverge(format!(
                "the cluster uses feature level {level} from here on, and this version knows levels up to {supported}: \
                 start a later version"
            ));
        }
    }

    /// The feature level that all members support. Only committed configurations count: a later
    /// leader may remove others, and would still receive messages that depend on them.
    pub(crate) fn level(&self) -> FeatureLevel {
        let committed = self.membership.as_of(self.log.commit_index());
        committed.map_or(FeatureLevel::NONE, |state| state.latest().level)
    }

    /// The cluster's id; `NONE` if this node does not know it.
    ///
    /// The log of a recovered cluster begins with the id of the earlier cluster. A node that joins
    /// reads that part first, but belongs to the recovered cluster.
    pub(crate) fn cluster(&self) -> ClusterId {
        let joined = if self.self_status.joined.is_none() {
            self.config.cluster_id // as stored by the host
        } else {
            self.self_status.joined
        };
        if self.is_uninitialized() {
            self.config.cluster_id
        } else if self.bootstrapper().is_none() && !joined.is_none() {
            joined
        } else {
            self.configuration().latest().cluster
        }
    }

    /// Remembers the cluster whose leader fills this node's empty log.
    pub(crate) fn record_joined_cluster(&mut self, cluster: ClusterId, message: &Message) {
        let fills = match message {
            Message::AppendEntriesRequest(request) => !request.entries.is_empty(),
            Message::InstallSnapshotRequest(_) => true,
            _ => false,
        };
        if self.is_uninitialized() && fills {
            self.self_status.joined = cluster;
        }
    }

    /// Reports the members to the host if they have changed, and logs if this node was removed.
    pub(crate) fn report_members(&mut self, effects: &mut Vec<Effect>) {
        let removed = self.is_removed();
        if removed && !self.self_status.removal_logged {
            let version = self.configuration().version().max(self.self_status.removed_in_version);
            self.note(
                LogLevel::Warn,
                format!("this node was removed from the cluster by configuration {version}: it no longer takes part"),
            );
            self.proposals.give_up(Rejection::Removed, NodeId::NONE, &mut self.rejected);
            self.reads.give_up(Rejection::Removed, NodeId::NONE, &mut self.rejected);
        }
        self.self_status.removal_logged = removed;
        // The host stores the cluster's id at once, but the log may not be durable yet. If the log
        // were lost and the id not, this node would wait forever for a leader of that cluster.
        let is_certain = self.is_uninitialized() || !self.outbox.durable_index().is_none();
        let own = &mut self.self_status;
        if own.host_has_members && own.host_knows_cluster == is_certain {
            return;
        }
        (own.host_has_members, own.host_knows_cluster) = (true, is_certain);
        let version = self.configuration().version();
        let cluster = if is_certain { self.cluster() } else { ClusterId::NONE };
        effects.push(Effect::Members { version, cluster, members: self.members() });
    }

    /// The members, and those that were just removed. Before the cluster is bootstrapped, its
    /// initial members.
    pub(crate) fn members(&self) -> Vec<MemberStatus> {
        if self.is_uninitialized() {
            return ConfigState::Stable(self.config.bootstrap_config()).members();
        }
        let mut members = self.configuration().members();
        for member in &mut members {
            if let Some(address) = self.configured_address(member.id) {
                member.address.clone_from(address);
            }
            // Followers don't receive messages from each other, and would report a member as lost
            // after it has returned.
            let is_responsive =
                matches!(self.role, Role::Leader(_)) || member.id == self.config.id || self.leader().is_none();
            if is_responsive && self.has_lost_its_log(member.id) {
                member.role = MemberRole::Returning;
            }
        }
        if let Role::Leader(leader) = &self.role {
            let leaving = leader
                .peers
                .iter()
                .filter_map(|(id, progress)| Some((*id, progress.leaving.as_ref()?.address.clone())));
            members.extend(leaving.map(|(id, address)| MemberStatus { id, address, role: MemberRole::Leaving }));
            members.sort_unstable_by_key(|member| member.id);
        }
        members
    }

    /// The configured address of an initial member, which may have moved. The log has the addresses
    /// of later members.
    pub(crate) fn configured_address(&self, node: NodeId) -> Option<&String> {
        self.config.addresses.get(&node).filter(|_| self.configuration().version() <= LogIndex(1))
    }

    /// Lets the next tick report the members to the host again, since they have changed.
    pub(crate) fn members_changed(&mut self) {
        self.self_status.host_has_members = false;
    }
}

// Taking part in the cluster.
impl Node {
    /// Whether the node was removed and follows no leader. If it still follows one, it may only be
    /// behind, and be added again later in the log.
    pub(crate) fn is_removed(&self) -> bool {
        self.is_excluded() && self.leader().is_none()
    }

    /// Whether the node is not a member, by a committed configuration or by a leader's report.
    fn is_excluded(&self) -> bool {
        let state = self.configuration();
        let by_log = !state.version().is_none() && state.version() <= self.log.commit_index();
        let told = self.is_removed_in(self.self_status.removed_in_version);
        !state.contains(self.config.id) && by_log || told
    }

    /// Whether a leader's configuration of this version, which does not contain this node, is newer
    /// than its own. Its own log may contain the same one, without knowing that it is committed.
    fn is_removed_in(&self, version: LogIndex) -> bool {
        let own = self.configuration();
        version > own.version() || !version.is_none() && version == own.version() && !own.contains(self.config.id)
    }

    /// Whether the node may start an election.
    ///
    /// Voters may, unless they have lost their data. Learners may not, nor nodes whose removal is
    /// committed. A node whose removal may not be committed may start an election: it may be the
    /// only one with the entry that removes it, and then no other node can win.
    pub(crate) fn may_campaign(&self) -> bool {
        let (own, directory) = (self.config.id, self.directories.of(self.config.id));
        let state = self.configuration();
        if self.is_excluded() || self.contradicted_by().is_some() || self.is_second_cluster() {
            return false;
        }
        if let Some(wrongly) = self.may_campaign_by_mutation() {
            return wrongly;
        }
        // All initial members have agreed to the first entry, so it counts as committed after a
        // restart, too.
        let committed = || self.membership.as_of(self.log.commit_index().max(LogIndex(1)));
        let voted_before = || committed().is_some_and(|state| state.counts_on(own, directory));
        let counts_wrongly = self.config.has_mutation(Mutation::AnyDirectoryCounts) && state.is_voter(own);
        state.counts_on(own, directory) || counts_wrongly || !state.contains(own) && voted_before()
    }

    /// Whether the node may vote. It votes for any candidate, regardless of the members in its own
    /// configuration (dissertation, §4.1). The candidate checks whether this node's vote counts.
    pub(crate) fn may_vote(&self) -> bool {
        !self.is_uninitialized() || !self.directories.of(self.config.id).is_none()
    }

    /// Starts an election if this node may do so, since the election timeout has passed without a
    /// message from a leader.
    pub(crate) fn campaign(&mut self) {
        if !self.may_campaign() {
            self.become_follower(NodeId::NONE);
        } else if self.config.has_mutation(Mutation::NoPreVote) {
            self.start_election(false);
        } else {
            self.start_pre_vote();
        }
    }
}

// Messages from nodes that are not members of this node's configuration. It may be outdated, and so
// may theirs.
impl Node {
    /// Whether a node is a member, or was just removed.
    pub(crate) fn is_known_member(&self, node: NodeId) -> bool {
        self.membership.contains(node) || matches!(&self.role, Role::Leader(leader) if leader.peers.contains_key(&node))
    }

    /// Whether a message from a node that is not a member is accepted.
    ///
    /// A leader's message is, since a majority has elected it (dissertation, §4.1), and it may have
    /// a later configuration. So is a candidate's, for the same reason. But neither is accepted
    /// while there is another leader: a removed node must not disturb it (§4.2.3), and a deposed
    /// leader steps down by itself when it hears from no majority. Other messages are outdated.
    pub(crate) fn accepts_from_nonmember(&self, sender: NodeId, message: &Message) -> bool {
        match message {
            Message::FoundingRequest(_) | Message::FoundingResponse(_) => true,
            _ if sender == self.leader() => true,
            Message::PreVoteRequest(_) | Message::RequestVoteRequest(_) => !self.hears_from_leader(),
            Message::RemovalNotice(_) => matches!(self.role, Role::PreCandidate(_)),
            _ => message.is_from_leader() && !self.hears_from_leader(),
        }
    }

    /// Counts a rejected message. If its sender asks for pre-votes, a leader informs it that it was
    /// removed, once that is committed.
    pub(crate) fn reject_nonmember(&mut self, sender: NodeId, message: &Message) {
        self.counters.strangers += 1;
        let version = self.configuration().version();
        if matches!(message, Message::PreVoteRequest(_)) && self.leads_by_committed_configuration() {
            let term = self.persistent.current_term;
            self.send(sender, Message::RemovalNotice(RemovalNotice { term, version }));
        }
        self.note_about_peer(
            sender,
            LogLevel::Info,
            &format!("messages from node {sender} are ignored: it is not a member in configuration {version}"),
        );
    }

    /// Handles a leader's report that this node was removed. It is ignored if this node's log has a
    /// later configuration.
    pub(crate) fn on_removal_notice(&mut self, from: NodeId, notice: &RemovalNotice) {
        if matches!(self.role, Role::PreCandidate(_)) && self.is_removed_in(notice.version) {
            self.note(LogLevel::Debug, format!("node {from} is leader of a configuration without this node"));
            self.self_status.removed_in_version = notice.version;
            self.become_follower(NodeId::NONE);
        }
    }
}
