//! Reports why a cluster has no leader, and which nodes are missing.

use std::time::Duration;

use crate::io::LogLevel;
use crate::node::Node;
use crate::node::membership::bootstrap::list;
use crate::types::{Instant, NodeId};

/// The time after which a missing leader is reported. Elections take less.
const PATIENCE: Duration = Duration::from_secs(1);

/// The interval between reports.
const REMINDER: Duration = Duration::from_secs(10);

/// The state of a node without a leader.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct QuorumLoss {
    since: Option<Instant>,
    reported_at: Option<Instant>,
    /// When this node last requested votes.
    asked_at: Option<Instant>,
    /// The time from the last requests for votes to the latest answer. It includes a sync of the
    /// voter's disk.
    answer_time: Duration,
}

impl QuorumLoss {
    /// Records when requests for votes were sent.
    pub(crate) fn asked(&mut self, now: Instant) {
        self.asked_at = Some(now);
    }

    /// Measures how long an answer to a request for votes took: a vote or a refusal.
    pub(crate) fn answered(&mut self, now: Instant) {
        self.answer_time = self.asked_at.map_or(self.answer_time, |asked| now.since(asked));
    }

    /// The measured answer time of voters; zero before the first answer since the leader was lost.
    pub(crate) fn answer_time(&self) -> Duration {
        self.answer_time
    }
}

impl Node {
    /// The nodes that are missing to elect a leader, as far as this node knows. Empty while there
    /// is a leader or a majority.
    #[must_use]
    pub fn awaited(&self) -> Vec<NodeId> {
        if !self.leader().is_none() || self.is_removed() {
            return Vec::new();
        }
        if self.is_uninitialized() {
            return if self.bootstrap.cluster_exists { Vec::new() } else { self.missing_initial_voters() };
        }
        let silence = self.election_timeouts().1 * 2;
        let is_here = |node| node == self.config.id || self.detector.silence(node, self.now) < silence;
        if self.membership.is_quorum(&self.directories, is_here) {
            return Vec::new();
        }
        let silent: Vec<_> = self.membership.voters().iter().copied().filter(|voter| !is_here(*voter)).collect();
        // All voters are there, but too many of them have lost their disks.
        if silent.is_empty() { self.lost_voters().collect() } else { silent }
    }

    /// Logs regularly why there is no leader.
    pub(crate) fn report_quorum_loss(&mut self) {
        if !self.leader().is_none() || self.is_removed() {
            self.quorum_loss = QuorumLoss::default();
            return;
        }
        let since = *self.quorum_loss.since.get_or_insert(self.now);
        let is_due = self.quorum_loss.reported_at.is_none_or(|said| self.now.since(said) >= REMINDER);
        if self.now.since(since) >= PATIENCE && is_due {
            self.quorum_loss.reported_at = Some(self.now);
            let reason = self.describe_quorum_loss();
            self.note(LogLevel::Warn, reason);
        }
    }

    fn describe_quorum_loss(&self) -> String {
        let awaited = self.awaited();
        let names =
            if awaited.len() == 1 { format!("node {}", awaited[0]) } else { format!("nodes {}", list(&awaited)) };
        if self.is_uninitialized() {
            return match self.check_next_key() {
                Err(missing) if awaited.is_empty() && !self.bootstrap.cluster_exists => missing.to_string(),
                _ if awaited.is_empty() => "waits until the leader of its cluster adds it".to_owned(),
                _ => format!("waits for {names}, to bootstrap the cluster"),
            };
        }
        let lost: Vec<_> = self.lost_voters().collect();
        if awaited == lost && !lost.is_empty() {
            return format!(
                "no leader can be elected: a majority needs the lost data of {names}. Start them with their old \
                 disks. If these are lost for good, bootstrap a new cluster from the log of a node that has one"
            );
        }
        let lost = match &lost[..] {
            [] => String::new(),
            [node] => format!("; node {node} has lost its log, and gets no vote until a leader has brought it back"),
            nodes => format!(
                "; nodes {} have lost their logs, and get no votes until a leader has brought them back",
                list(nodes)
            ),
        };
        if awaited.is_empty() {
            return format!("there is no leader yet, although enough nodes are running{lost}");
        }
        let witness = self.witness_status().map(|status| format!("; witness: {status}")).unwrap_or_default();
        format!("no leader can be elected: waits for {names}{lost}{witness}")
    }
}
