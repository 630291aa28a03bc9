//! Comparison of the nodes' states, by the leader.
//!
//! A comparison concerns the state after one entry without a command. The first comparison of a
//! term uses the entry that opened the term. For each later one, the leader appends an entry. It
//! asks the other nodes for the digest of their state until each has answered. The digest of a
//! majority of the voters is correct. If the voters' digests differ, and the missing ones don't
//! arrive in time, there is no majority.
//!
//! The next comparison begins a few seconds later if the state has changed since, or if the last
//! one did not show that all digests are equal. Digests may be missing for a long time: a node that
//! has restarted since the entry has none for it, and some state machines have no digests at all.
//! So the interval doubles each time while nothing else changes. An idle cluster with equal states
//! writes and sends nothing.
//!
//! # Copies of the leader's state
//!
//! A leader that sends snapshots of a wrong state must not create a majority for it. So the digest of
//! a [copy](super::copied_state) does not count towards a majority, unless all voters have it: then
//! no other opinion is left. It does count as a difference.
//!
//! A wrong snapshot also overwrites a state that may be correct. So the leader sends one only after a
//! comparison at the snapshot's last entry, or at a later one, has shown that its state is correct. It
//! waits for this only for a limited time, since other nodes may need the snapshot before they can
//! report a digest.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::cluster_config::STATE_DIGESTS;
use crate::entry::EntryKind;
use crate::io::LogLevel;
use crate::message::{DigestVerdict, Message, SnapshotRequest, StateDigestRequest, StateDigestResponse};
use crate::mutations::Mutation;
use crate::node::Node;
use crate::node::membership::bootstrap::list;
use crate::node::membership::changes::RequestedChange;
use crate::node::replication::progress::PeerProgress;
use crate::node::role::{Leader, Role};
use crate::quorum::DataDirectories;
use crate::state_machine::StateDigest;
use crate::types::{Instant, LogIndex, NodeId, Token};

/// The interval between two comparisons, in multiples of the longest election timeout: about 5 s
/// with the default settings.
const TIMEOUTS_BETWEEN: u32 = 16;

/// How often the interval between two comparisons can double while only digests are missing: up to
/// about 20 min.
const MAX_DOUBLINGS: u32 = 8;

/// The maximum time to wait for missing digests, in multiples of the longest election timeout. The
/// leader waits when the known digests differ and others may decide, and before it sends a snapshot
/// of its state.
const TIMEOUTS_TO_REPORT: u32 = 3;

/// The time between two attempts to transfer leadership because of a wrong state, in multiples of
/// the longest election timeout.
const TIMEOUTS_BETWEEN_TRANSFERS: u32 = 10;

/// A leader's comparison of the states after one entry.
#[derive(Clone, Debug)]
pub(crate) struct StateComparison {
    index: LogIndex,
    began_at: Instant,
    /// When this leader had its own digest. The time for the others begins then, since they can
    /// hardly be faster.
    reported_at: Option<Instant>,
    /// When requests were last sent to the peers.
    asked_at: Option<Instant>,
    /// The answers of the nodes: their digests, or `None` from a node without a digest for this
    /// entry.
    answers: BTreeMap<NodeId, Option<StateDigest>>,
    /// The nodes whose answers are the digests of copies.
    copies: BTreeSet<NodeId>,
    verdict: DigestVerdict,
    /// The peers that have confirmed the verdict of a majority.
    confirmed_by: BTreeSet<NodeId>,
    /// The number of comparisons directly before this one that failed only because digests were
    /// missing.
    incomplete_comparisons: u32,
}

impl StateComparison {
    fn new(index: LogIndex, now: Instant) -> Self {
        Self {
            index,
            began_at: now,
            reported_at: None,
            asked_at: None,
            answers: BTreeMap::new(),
            copies: BTreeSet::new(),
            verdict: DigestVerdict::Open,
            confirmed_by: BTreeSet::new(),
            incomplete_comparisons: 0,
        }
    }

    /// Records a node's answer, and returns whether it is its first. Only that one counts: after a
    /// restart, the node may have another state.
    fn add_answer(&mut self, node: NodeId, digest: Option<StateDigest>, is_copy: bool) -> bool {
        let is_first = !self.answers.contains_key(&node);
        if is_first {
            self.answers.insert(node, digest);
            self.copies.extend(is_copy.then_some(node));
        }
        is_first
    }

    /// The nodes whose digest differs from that of the majority.
    fn differing(&self) -> impl Iterator<Item = NodeId> {
        let right = if let DigestVerdict::Majority(digest) = self.verdict { Some(digest) } else { None };
        let differs = move |answer: &Option<StateDigest>| right.is_some() && answer.is_some() && *answer != right;
        self.answers.iter().filter(move |(_, answer)| differs(answer)).map(|(node, _)| *node)
    }

    /// Whether all nodes that have answered have the majority's state.
    fn found_equal_states(&self) -> bool {
        matches!(self.verdict, DigestVerdict::Majority(right) if self.answers.values().all(|it| *it == Some(right)))
    }

    /// The distinct digests of these voters.
    fn digests_of(&self, voters: &[NodeId]) -> BTreeSet<StateDigest> {
        voters.iter().filter_map(|voter| self.answers.get(voter).copied().flatten()).collect()
    }

    #[cfg(feature = "model-checking")]
    pub(crate) fn shift(&mut self, shift: crate::node::canonical::TimeShift) {
        shift.apply(&mut self.began_at);
        self.reported_at.iter_mut().for_each(|time| shift.apply(time));
        self.asked_at.iter_mut().for_each(|time| shift.apply(time));
    }
}

impl Leader {
    /// Whether a peer's state differs from that of the majority, and has yet to be replaced.
    pub(crate) fn has_wrong_state(&self, peer: NodeId) -> bool {
        self.peers.get(&peer).is_some_and(|progress| progress.wanted_snapshot.is_some())
            || self.comparison.as_ref().is_some_and(|comparison| comparison.differing().any(|node| node == peer))
    }
}

impl Node {
    /// Compares the states of the nodes, if that is due. May append an entry without a command,
    /// since states are only compared after such entries.
    pub(crate) fn compare_states(&mut self) {
        self.record_copy();
        self.ask_for_state();
        if !matches!(self.role, Role::Leader(_)) || self.level() < STATE_DIGESTS || self.snapshots.is_restoring() {
            return;
        }
        self.append_for_snapshot();
        self.begin_comparison();
        self.decide();
        self.ask_for_digests();
    }

    fn begin_comparison(&mut self) {
        // A leader without digests of its own compares those of the others only while there is no
        // majority, since they may decide which state is correct.
        let may_compare = self.states.has_any() || self.states.have_no_majority();
        let Role::Leader(leader) = &mut self.role else { return };
        let Some(last) = &leader.comparison else {
            let (first_index, since) = (leader.first_index, leader.leading_since.1);
            if may_compare {
                leader.comparison = Some(StateComparison::new(first_index, since));
            } else if self.states.has_reported(first_index)
                && self.now.since(since) >= self.config.election_timeout_max * TIMEOUTS_BETWEEN
                && !self.timestamp().is_none()
                && !self.is_handing_over()
                && !self.lacks_space()
            {
                // Digests exist only for entries with a timestamp, which the term's first entry may
                // lack.
                self.append_for_comparison(0);
            }
            return;
        };
        let changed = self.states.changed_since(last.index);
        let lacks_answers_alone =
            !changed && last.verdict != DigestVerdict::NoMajority && last.differing().next().is_none();
        let in_vain = if lacks_answers_alone { last.incomplete_comparisons.min(MAX_DOUBLINGS) } else { 0 };
        let interval = self.config.election_timeout_max * (TIMEOUTS_BETWEEN << in_vain);
        let is_over = self.states.has_reported(last.index) && self.now.since(last.began_at) >= interval;
        let for_copies = leader.peers.values().filter_map(PeerProgress::awaits_comparison);
        let for_change = leader.change.as_ref().and_then(RequestedChange::awaits_comparison).map(LogIndex::next);
        let is_awaited = for_copies.chain(for_change).any(|index| index > last.index);
        let is_due = is_awaited || is_over && (changed || !last.found_equal_states());
        let in_vain = if lacks_answers_alone { in_vain + 1 } else { 0 };
        if is_due && may_compare && !self.is_handing_over() && !self.lacks_space() {
            self.append_for_comparison(in_vain);
        }
    }

    /// Appends an entry, and begins the comparison of the states after it. `in_vain` is the number
    /// of comparisons directly before this one that failed only because digests were missing.
    fn append_for_comparison(&mut self, in_vain: u32) {
        self.append(EntryKind::NoOp);
        let (index, now) = (self.log.last().index, self.now);
        if let Role::Leader(leader) = &mut self.role {
            leader.comparison =
                Some(StateComparison { incomplete_comparisons: in_vain, ..StateComparison::new(index, now) });
        }
    }

    /// The maximum time to wait for missing digests.
    fn time_to_report(&self) -> Duration {
        self.config.election_timeout_max * TIMEOUTS_TO_REPORT
    }

    /// Determines the correct digest once enough voters have reported theirs. A voter that has lost
    /// its disk counts here, although its vote does not count yet: its state comes from the log, or
    /// is marked as a copy.
    fn decide(&mut self) {
        let (own, now, time_to_report) = (self.config.id, self.now, self.time_to_report());
        let (is_copy, copies_count) = (self.has_copied_state(), self.config.has_mutation(Mutation::CopiesOutvote));
        let Role::Leader(Leader { comparison: Some(comparison), .. }) = &mut self.role else { return };
        if self.states.has_reported(comparison.index) {
            comparison.add_answer(own, self.states.at(comparison.index), is_copy);
            comparison.reported_at.get_or_insert(now);
        }
        if matches!(comparison.verdict, DigestVerdict::Majority(_)) {
            return;
        }
        let answers = &comparison.answers;
        let voters = self.membership.voters();
        let different = comparison.digests_of(voters);
        let may_change = !self.states.have_no_majority()
            && comparison.reported_at.is_none_or(|reported| now.since(reported) < time_to_report)
            && !voters.iter().all(|voter| answers.contains_key(voter));
        let have = |right| {
            let has_it = |voter: NodeId| answers.get(&voter).copied().flatten() == Some(right);
            let counts = |voter: NodeId| has_it(voter) && (copies_count || !comparison.copies.contains(&voter));
            voters.iter().copied().all(has_it)
                || self.membership.reached_without_witness(&DataDirectories::default(), counts)
        };
        let verdict = if let Some(right) = different.iter().copied().find(|digest| have(*digest)) {
            DigestVerdict::Majority(right)
        } else if different.len() > 1 && !may_change {
            DigestVerdict::NoMajority
        } else {
            return;
        };
        if verdict == comparison.verdict {
            return;
        }
        comparison.verdict = verdict;
        comparison.asked_at = None;
        let (index, differing) = (comparison.index, comparison.differing().collect::<Vec<_>>());
        self.name_differing(&differing, index);
        self.apply_verdict(index, verdict);
    }

    fn name_differing(&mut self, nodes: &[NodeId], index: LogIndex) {
        let names = match nodes {
            [] => return,
            [node] => format!("node {node}"),
            _ => format!("nodes {}", list(nodes)),
        };
        let line = format!("ALARM: the state of {names} differs from that of the majority at entry {index}");
        self.note(LogLevel::Error, line);
    }

    /// Asks the peers that have not answered, and sends the verdict to the others. If there is no
    /// majority, the verdict is repeated to all peers, since a node that restarts must not serve
    /// requests either.
    fn ask_for_digests(&mut self) {
        let (term, now, config) = (self.persistent.current_term, self.now, &self.config);
        let Role::Leader(Leader { comparison: Some(comparison), peers, .. }) = &mut self.role else { return };
        let is_early = comparison.asked_at.is_some_and(|asked| now.since(asked) < config.heartbeat_interval);
        if is_early || !comparison.answers.contains_key(&config.id) {
            return;
        }
        comparison.asked_at = Some(now);
        let (index, verdict) = (comparison.index, comparison.verdict);
        for (&peer, progress) in peers.iter() {
            let is_responsive = now.since(progress.heard_at) < config.election_timeout_max;
            let knows_all = match verdict {
                DigestVerdict::Open => comparison.answers.contains_key(&peer),
                DigestVerdict::Majority(_) => comparison.confirmed_by.contains(&peer),
                DigestVerdict::NoMajority => false,
            };
            if is_responsive && !knows_all && progress.leaving.is_none() {
                self.ready_messages
                    .send(peer, Message::StateDigestRequest(StateDigestRequest { term, index, verdict }));
            }
        }
    }

    /// Handles a peer's digest, and its confirmation of a verdict.
    pub(crate) fn on_state_digest_response(&mut self, from: NodeId, response: &StateDigestResponse, is_copy: bool) {
        let Role::Leader(Leader { comparison: Some(comparison), peers, .. }) = &mut self.role else { return };
        if comparison.index != response.index || !peers.contains_key(&from) {
            return;
        }
        let is_first = comparison.add_answer(from, response.digest, is_copy);
        if matches!(response.verdict, DigestVerdict::Majority(_)) && response.verdict == comparison.verdict {
            comparison.confirmed_by.insert(from);
        }
        if is_first && comparison.differing().any(|node| node == from) {
            self.name_differing(&[from], response.index);
        }
    }

    /// Handles a snapshot request from a peer whose state is wrong.
    pub(crate) fn on_snapshot_request(&mut self, from: NodeId, request: &SnapshotRequest) {
        let last = self.log.last().index;
        if request.from > last.next() {
            return self.refuse(
                from,
                &format!("it requests a snapshot that includes entry {}, and the last entry is {last}", request.from),
            );
        }
        if let Role::Leader(leader) = &mut self.role
            && let Some(progress) = leader.peers.get_mut(&from)
        {
            progress.wanted_snapshot = Some(request.from);
        }
    }

    /// A peer has replaced the state that was compared, so its digest no longer counts.
    pub(crate) fn state_was_replaced(&mut self, peer: NodeId) {
        if let Role::Leader(Leader { comparison: Some(comparison), .. }) = &mut self.role {
            comparison.answers.insert(peer, None);
        }
    }

    /// Appends an entry if a peer's wrong state already includes the whole log: the snapshot that
    /// replaces it must include a later entry.
    fn append_for_snapshot(&mut self) {
        let next = self.log.last().index.next();
        let Role::Leader(leader) = &self.role else { return };
        let is_wanted = leader.peers.values().any(|progress| progress.wanted_snapshot == Some(next));
        if is_wanted && !self.is_handing_over() && !self.lacks_space() {
            self.append(EntryKind::NoOp);
        }
    }

    /// Transfers leadership if this leader's state is wrong: only another leader can send it a
    /// snapshot.
    pub(crate) fn transfer_if_state_is_wrong(&mut self) {
        let is_due =
            self.snapshots.is_replacing() && self.transfer.is_none() && self.now >= self.states.next_transfer_at;
        if !is_due || !matches!(self.role, Role::Leader(_)) {
            return;
        }
        if let Ok(to) = self.successor(NodeId::NONE) {
            self.states.next_transfer_at = self.now + self.config.election_timeout_max * TIMEOUTS_BETWEEN_TRANSFERS;
            self.begin_transfer(Token::NONE, to);
        }
    }
}

// Restrictions for a leader whose state may be wrong.
impl Node {
    /// Whether this leader's state may be wrong: no majority of the voters has the same state, or
    /// the digests received so far differ, and further ones may decide.
    pub(crate) fn leads_with_doubtful_state(&self) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        let differ = |comparison: &StateComparison| {
            comparison.verdict == DigestVerdict::Open && comparison.digests_of(self.membership.voters()).len() > 1
        };
        self.states.have_no_majority() || leader.comparison.as_ref().is_some_and(differ)
    }

    /// The entry of the latest comparison, if a majority had the same state there; otherwise
    /// `LogIndex::NONE`. `None` if this cluster does not compare states.
    pub(crate) fn compared_to(&self) -> Option<LogIndex> {
        let Role::Leader(leader) = &self.role else { return None };
        let has_no_digests = self.states.has_reported(leader.first_index) && !self.states.has_any();
        if self.level() < STATE_DIGESTS || has_no_digests || self.config.has_mutation(Mutation::CopiesWrongState) {
            return None;
        }
        let found = leader.comparison.as_ref().filter(|it| matches!(it.verdict, DigestVerdict::Majority(_)));
        Some(found.map_or(LogIndex::NONE, |comparison| comparison.index))
    }

    /// The maximum time for which a comparison delays a snapshot for a peer, or the removal of a
    /// voter.
    pub(crate) fn longest_wait_for_comparison(&self) -> Duration {
        self.time_to_report()
    }

    /// Whether the first comparison of this leader's term has not ended yet, and may show which
    /// states are wrong.
    pub(crate) fn awaits_first_comparison(&self) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        self.compared_to() == Some(LogIndex::NONE)
            && self.now.since(leader.leading_since.1) < self.time_to_report()
            && leader.comparison.as_ref().is_none_or(|comparison| comparison.index == leader.first_index)
    }
}
