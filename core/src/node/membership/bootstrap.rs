//! Bootstraps a cluster: once, and with the consent of all initial members.
//!
//! A node without a log can't tell its first start from the loss of its disk. If it simply began a
//! new cluster, it could do so beside an existing one. So the initial member with the lowest id
//! asks the others whether they have no log either. When all have confirmed that during its present
//! run, no disk contains data of an earlier cluster. Then it generates the cluster's id, and
//! appends the first entry: the configuration, with the [data directory](super::directories) of
//! each initial member. Since all others have agreed, it is leader of that term without an
//! election, and replicates the entry as any other.
//!
//! If an initial member has a log, the asking node has lost its own. It does not start a cluster,
//! but waits for the leader of the existing one, which replicates the log to it (`changes`).
//!
//! If disks are lost during the bootstrap, including the one with the first entry, it may be
//! impossible to elect a leader. Nothing was written then, so all initial members can start again
//! with empty directories.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::cluster_config::{ClusterConfig, ConfigState, Members};
use crate::entry::EntryKind;
use crate::io::LogLevel;
use crate::message::{FoundingAnswer, FoundingRequest, FoundingResponse, Message};
use crate::node::Node;
use crate::node::recovery::JournalError;
use crate::node::role::Role;
use crate::types::{ClusterId, DirectoryId, FeatureLevel, Instant, LogIndex, NodeId, Term};

/// How long a node that is the only initial member waits at its first start for messages of an
/// existing cluster, which sends five a second to each member. Without any, it bootstraps a new
/// cluster, which [stops](super::second_cluster) if such messages come later.
const LISTENING_TIME: Duration = Duration::from_millis(500);

/// The most data directories that [`Bootstrap::abandoned`] remembers.
const MAX_ABANDONED: usize = 16;

/// The state of the bootstrap.
#[derive(Clone, Debug, Default)]
pub(crate) struct Bootstrap {
    /// The initial members that have confirmed that they have no log.
    ready: BTreeMap<NodeId, ReadyMember>,
    asked_at: Option<Instant>,
    /// Since when this node waits for messages of an existing cluster.
    listens_since: Option<Instant>,
    /// The missing initial members, as reported by the asking node.
    missing: BTreeSet<NodeId>,
    /// The term of the first entry, from when it is appended until it is durable.
    written: Option<Term>,
    /// The directory of the asking node that this node has agreed with, and the time of its last
    /// request.
    agreed: Option<(DirectoryId, Instant)>,
    /// The data directories of nodes that wanted to bootstrap the cluster before the one in
    /// `agreed`, and no longer ask. Messages from clusters that they have bootstrapped are ignored.
    abandoned: Vec<DirectoryId>,
    /// Whether another node has reported that there is a cluster already.
    pub(crate) cluster_exists: bool,
    /// Another cluster that counts this node as a member, although the node has bootstrapped its
    /// own; `NONE` if there is none.
    pub(crate) called_by: ClusterId,
}

impl Bootstrap {
    /// Records that another cluster counts this node as a member, which therefore does not lead.
    pub(super) fn stop(&mut self, called_by: ClusterId) {
        (self.called_by, self.written) = (called_by, None);
    }
}

/// An initial member without a log.
#[derive(Clone, Copy, Debug)]
struct ReadyMember {
    /// When it has confirmed that it has no log.
    at: Instant,
    /// The latest term that it knows.
    term: Term,
    /// The highest feature level that it supports.
    level: FeatureLevel,
}

impl Node {
    /// Whether this node has no log, and so no configuration.
    pub(crate) fn is_uninitialized(&self) -> bool {
        self.configuration().latest().voters.is_empty()
    }

    /// Advances the bootstrap until there is a cluster.
    pub(crate) fn advance_bootstrap(&mut self) {
        if let Some(term) = self.bootstrap.written {
            return self.lead_once_bootstrapped(term);
        }
        // A faulty peer may have sent a log without members.
        let has_log = !self.is_uninitialized() || !self.log.last().index.is_none();
        if has_log || !self.cluster().is_none() || self.bootstrapper().is_none() {
            return;
        }
        if self.bootstrapper() != self.config.id {
            return self.ask_silent_bootstrapper();
        }
        let missing = self.missing_initial_voters();
        if missing.is_empty() && !self.listens_for_cluster() && self.check_next_key().is_ok() {
            return self.bootstrap();
        }
        let interval =
            if self.bootstrap.cluster_exists { self.config.request_timeout } else { self.config.heartbeat_interval };
        if self.bootstrap.asked_at.is_none_or(|asked| self.now.since(asked) >= interval) {
            self.bootstrap.asked_at = Some(self.now);
            let missing: BTreeSet<_> = missing.into_iter().collect();
            for voter in self.initial_voters() {
                if voter != self.config.id {
                    self.send_bootstrap_request(voter, missing.clone());
                }
            }
        }
    }

    fn send_bootstrap_request(&mut self, to: NodeId, missing: BTreeSet<NodeId>) {
        let request = FoundingRequest { run: self.proposals.run(), founders: self.initial_voters(), missing };
        self.send(to, Message::FoundingRequest(request));
    }

    /// Asks the initial member with the lowest id if it is silent. It may be in an existing cluster
    /// that does not have this node as a member, and then answers so.
    fn ask_silent_bootstrapper(&mut self) {
        let asked = *self.bootstrap.asked_at.get_or_insert(self.now);
        let bootstrapper = self.bootstrapper();
        let is_silent = self.bootstrap.agreed.is_none_or(|(_, at)| self.now.since(at) >= self.config.request_timeout);
        if is_silent && !self.bootstrap.cluster_exists && self.now.since(asked) >= self.config.request_timeout {
            self.bootstrap.asked_at = Some(self.now);
            self.send_bootstrap_request(bootstrapper, BTreeSet::new());
        }
    }

    /// A replaced disk looks like a first start. Other initial members would know the cluster. But
    /// a node that started alone has no others, even if nodes have joined it since. So it first
    /// waits for messages from an existing cluster.
    fn listens_for_cluster(&mut self) -> bool {
        let began = *self.bootstrap.listens_since.get_or_insert(self.now);
        let is_alone = self.config.voters == [self.config.id];
        let has_address = self.config.addresses.get(&self.config.id).is_some_and(|address| !address.is_empty());
        is_alone && has_address && (self.bootstrap.cluster_exists || self.now.since(began) < LISTENING_TIME)
    }

    /// Handles a message from a member of a cluster while this node has no log: then this node must
    /// not bootstrap another cluster. Messages from a leader don't show that, since the leader of a
    /// cluster that is being bootstrapped sends them, too.
    pub(crate) fn note_existing_cluster(&mut self, from: NodeId, cluster: ClusterId, is_leader: bool) {
        let is_leader = is_leader || self.leader() == from;
        let is_alone = self.config.voters == [self.config.id];
        let is_initial_member = !self.bootstrapper().is_none();
        if !is_initial_member
            || !self.is_uninitialized()
            || cluster.is_none()
            || self.bootstrap.cluster_exists
            || is_leader && !is_alone
        {
            return;
        }
        self.bootstrap.cluster_exists = true;
        self.note(
            LogLevel::Warn,
            format!(
                "node {from} already belongs to cluster {cluster}: this node has lost its log, or never had one, and waits until the leader sends it everything. If that cluster has no such member, this node has to join \
                 it, or node {from} was started with another cluster's data"
            ),
        );
    }

    /// The initial member with the lowest id, which bootstraps the cluster; `NONE` for a node that
    /// waits to be added.
    pub(crate) fn bootstrapper(&self) -> NodeId {
        self.config.voters.iter().min().copied().unwrap_or_default()
    }

    fn initial_voters(&self) -> BTreeSet<NodeId> {
        self.config.voters.iter().copied().collect()
    }

    /// The initial members that are missing for the bootstrap. Answers expire, since a node may
    /// lose its disk after it has answered.
    pub(crate) fn missing_initial_voters(&self) -> Vec<NodeId> {
        let bootstrapper = self.bootstrapper();
        let patience = self.config.election_timeout_max;
        if bootstrapper != self.config.id {
            let asks = self.bootstrap.agreed.is_some_and(|(_, at)| self.now.since(at) < patience);
            let awaits_bootstrapper = !bootstrapper.is_none() && !self.bootstrap.cluster_exists;
            return if asks {
                self.reported_missing()
            } else {
                Vec::from_iter(awaits_bootstrapper.then_some(bootstrapper))
            };
        }
        let is_here =
            |id: &NodeId| self.bootstrap.ready.get(id).is_some_and(|ready| self.now.since(ready.at) < patience);
        self.config.voters.iter().copied().filter(|id| *id != bootstrapper && !is_here(id)).collect()
    }

    fn reported_missing(&self) -> Vec<NodeId> {
        self.bootstrap.missing.iter().copied().filter(|id| *id != self.config.id).collect()
    }

    /// Appends the first entry of the log. It is sent when it is durable: if it were lost, this
    /// node could bootstrap another cluster.
    fn bootstrap(&mut self) {
        let ready = self.bootstrap.ready.values();
        let term = ready.clone().map(|it| it.term).fold(self.persistent.current_term, Term::max);
        let level = ready.map(|it| it.level).fold(self.config.level(), FeatureLevel::min);
        self.persistent.set(term.next(), self.config.id);
        let cluster = self.random_cluster_id();
        let members = self.config.bootstrap_config();
        let directories = members.voters.keys().map(|id| (*id, self.directories.of(*id))).collect();
        let first = ClusterConfig { version: LogIndex(1), cluster, level, directories, ..members };
        self.note(LogLevel::Info, format!("bootstraps cluster {cluster} with nodes {}", list(first.voters.keys())));
        self.append(EntryKind::Configuration(Box::new(ConfigState::Stable(first))));
        self.bootstrap.written = Some(term.next());
    }

    fn random_cluster_id(&mut self) -> ClusterId {
        let mut cluster = ClusterId::NONE;
        cluster.0.chunks_exact_mut(8).for_each(|half| half.copy_from_slice(&self.rng.next().to_le_bytes()));
        cluster
    }

    /// Bootstraps another cluster of this node alone, which continues the present log. For
    /// operators who know that most nodes of the old cluster are lost, or who want to keep the data
    /// of a [second cluster](crate::SECOND_CLUSTER). To be called between [`Node::start`] and the
    /// first input, which stores the change.
    ///
    /// All entries of the log count as committed from then on, although the last ones may not have
    /// been. Entries that only other nodes had are lost. Messages from nodes of the old cluster are
    /// ignored.
    ///
    /// # Errors
    /// There is no log, or its key is missing.
    pub fn bootstrap_from_log(&mut self) -> Result<ClusterId, JournalError> {
        if self.is_uninitialized() {
            let expected = "the log of a node that was a member of a cluster".to_owned();
            return Err(JournalError::Incoherent { got: "an empty log".to_owned(), expected });
        }
        self.check_next_key()?;
        self.accept_state();
        self.bootstrap.called_by = ClusterId::NONE;
        let own = self.config.id;
        let address = self.membership.last_address(own).unwrap_or_default().to_owned();
        self.persistent.set(self.persistent.current_term.next(), own);
        let alone = ClusterConfig {
            version: self.log.last().index.next(),
            cluster: self.random_cluster_id(),
            level: self.configuration().latest().level,
            voters: [(own, address)].into(),
            learners: Members::new(),
            directories: [(own, self.directories.of(own))].into(),
        };
        let cluster = alone.cluster;
        self.append(EntryKind::Configuration(Box::new(ConfigState::Stable(alone))));
        Ok(cluster)
    }

    /// The earlier name of [`Node::bootstrap_from_log`].
    ///
    /// # Errors
    /// As [`Node::bootstrap_from_log`].
    #[deprecated(since = "0.2.1", note = "renamed to `bootstrap_from_log`")]
    pub fn found_from_log(&mut self) -> Result<ClusterId, JournalError> {
        self.bootstrap_from_log()
    }

    fn lead_once_bootstrapped(&mut self, term: Term) {
        let waits = matches!(&self.role, Role::Follower(follower) if follower.leader.is_none());
        if !waits || self.persistent.current_term != term {
            self.bootstrap.written = None; // the write was slow, and an election has started
        } else if self.outbox.durable_index() >= LogIndex(1) {
            self.bootstrap.written = None;
            self.become_leader();
        }
    }

    /// Whether this node has abandoned a bootstrap by the node with this directory, and agreed to
    /// another one since.
    pub(crate) fn has_abandoned(&self, directory: DirectoryId) -> bool {
        self.is_uninitialized() && self.bootstrap.abandoned.contains(&directory)
    }

    /// Agrees to a bootstrap by the node with this directory. Only one at a time: if requests come
    /// from two directories, two nodes have the same id. The second gets no answer while the first
    /// continues to ask.
    fn agree(&mut self, bootstrapper: NodeId, directory: DirectoryId) -> bool {
        if let Some((earlier, asked_at)) = self.bootstrap.agreed.filter(|(earlier, _)| earlier.contradicts(directory)) {
            if self.now.since(asked_at) < self.config.election_timeout_max * 2 {
                let what =
                    format!("two nodes with the id {bootstrapper} want to bootstrap a cluster: stop one of them");
                self.note_about_peer(bootstrapper, LogLevel::Warn, &what);
                return false;
            }
            self.bootstrap.abandoned.truncate(MAX_ABANDONED - 1);
            self.bootstrap.abandoned.insert(0, earlier);
        }
        self.bootstrap.agreed = Some((directory, self.now));
        true
    }

    /// Answers the initial member that wants to bootstrap the cluster: whether this node has a log.
    pub(crate) fn on_founding_request(&mut self, from: NodeId, request: &FoundingRequest) {
        let answer = if !self.is_uninitialized() || !self.cluster().is_none() {
            FoundingAnswer::Member { cluster: self.cluster() }
        } else if request.founders != self.initial_voters() {
            self.note_other_initial_voters(from, &request.founders);
            FoundingAnswer::OtherFounders { founders: self.initial_voters() }
        } else if from != self.bootstrapper() {
            return; // it only asks whether there is a cluster
        } else if self.agree(from, self.directories.of(from)) {
            self.bootstrap.missing.clone_from(&request.missing);
            FoundingAnswer::Ready { term: self.persistent.current_term, level: self.config.level() }
        } else {
            return;
        };
        // The configuration will contain this node's directory, so that must be durable first.
        self.outbox.send_when_durable(from, Message::FoundingResponse(FoundingResponse { run: request.run, answer }));
    }

    /// Handles the answer of another initial member.
    pub(crate) fn on_founding_response(&mut self, from: NodeId, response: FoundingResponse) {
        if !self.is_uninitialized() || response.run != self.proposals.run() {
            return;
        }
        match response.answer {
            FoundingAnswer::Ready { term, level } => {
                self.bootstrap.ready.insert(from, ReadyMember { at: self.now, term, level });
            }
            FoundingAnswer::Member { cluster } => self.note_existing_cluster(from, cluster, false),
            FoundingAnswer::OtherFounders { founders } => self.note_other_initial_voters(from, &founders),
        }
    }

    fn note_other_initial_voters(&mut self, from: NodeId, theirs: &BTreeSet<NodeId>) {
        let (theirs, own) = (list(theirs), list(&self.initial_voters()));
        let what = format!(
            "node {from} was started to bootstrap a cluster of nodes {theirs}, and this one of nodes {own}: start \
             all with the same initial members"
        );
        self.note_about_peer(from, LogLevel::Warn, &what);
    }

    /// Drops the answer of an initial member that uses another directory now.
    pub(crate) fn forget_bootstrap_answer(&mut self, node: NodeId) {
        self.bootstrap.ready.remove(&node);
    }
}

#[cfg(feature = "model-checking")]
impl Bootstrap {
    pub(crate) fn forget_times(&mut self, now: Instant) {
        self.asked_at = None;
        self.listens_since.iter_mut().for_each(|since| *since = Instant::default());
        self.ready.values_mut().for_each(|ready| ready.at = now);
        self.agreed.iter_mut().for_each(|(_, asked_at)| *asked_at = Instant::default());
    }
}

/// A list of nodes for log messages.
pub(crate) fn list<'a>(nodes: impl IntoIterator<Item = &'a NodeId>) -> String {
    let names: Vec<_> = nodes.into_iter().map(ToString::to_string).collect();
    if names.is_empty() { "none".to_owned() } else { names.join(", ") }
}
