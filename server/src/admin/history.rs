//! Recent events on a node, for operators who investigate later.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use amaters_cluster::NodeEvent;
use amaters_cluster_core::{
    FailoverEvent, FailureEvent, FeatureLevel, KeyVersion, LogIndex, MemberRole, MemberStatus, Status,
};
use serde::{Deserialize, Serialize};
use tokio::sync::broadcast;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::interval;

use super::StatusSource;

/// Number of stored events.
const KEPT: usize = 100;

/// Interval at which the node's status is compared with the last one, for changes such as a full
/// disk that the node does not report as events.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// An event on a node, as reported by `/cluster`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventView {
    /// Unix time in milliseconds, by this node's clock.
    pub at: u64,
    /// The event, for programs.
    #[serde(flatten)]
    pub event: RecentEvent,
    /// A description, for people.
    pub text: String,
    /// Whether an operator should react.
    pub urgent: bool,
}

/// Events that a node records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
#[allow(missing_docs, reason = "the fields are the same everywhere: a node, its term, an entry of the log")]
pub enum RecentEvent {
    /// A leader was elected.
    Leads { node: u64, term: u64 },
    /// The leader failed, and no other is known.
    LeaderLost { node: u64, term: u64 },
    /// A node failed: it sends no messages.
    Failed { node: u64 },
    /// A failed node sends messages again.
    Recovered { node: u64 },
    /// A node became a member.
    Joined { node: u64 },
    /// A node was removed.
    Left { node: u64 },
    /// A member lost its disk, and receives all data again.
    DiskLost { node: u64 },
    /// A member has received all data, and votes again. The node is null if it lost its disk and
    /// replaced it between two polls, so that no poll saw which node it was.
    DiskReplaced { node: Option<u64> },
    /// This node's disk is full.
    DiskFull { node: u64 },
    /// This node's disk has space again.
    DiskHasSpace { node: u64 },
    /// The state of this node differed from the majority's, and is replaced.
    StateDiffered { node: u64 },
    /// The log is encrypted with another version of the key.
    KeyChanged { version: u32 },
    /// This node has a new snapshot, up to an entry.
    Snapshot { node: u64, index: u64 },
}

/// The latest events, oldest first. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct History(Arc<Mutex<VecDeque<EventView>>>);

/// The part of a node's status that is compared between two polls.
struct StatusSummary {
    node: u64,
    members: BTreeMap<u64, MemberStatus>,
    /// Log entry of the configuration, which changes with the members and when a disk is replaced;
    /// and the feature level.
    config: (LogIndex, FeatureLevel),
    disk_full: bool,
    state_differed: u64,
    key: Option<KeyVersion>,
    snapshot: Option<LogIndex>,
}

impl History {
    /// Records events and status changes until the node stops.
    pub async fn keep(self, mut events: broadcast::Receiver<NodeEvent>, node: impl StatusSource) {
        let (mut glances, mut before) = (interval(POLL_INTERVAL), None);
        loop {
            tokio::select! {
                event = events.recv() => match event {
                    Ok(event) => self.note(told(event)),
                    Err(RecvError::Lagged(_)) => {}
                    Err(RecvError::Closed) => return,
                },
                _ = glances.tick() => if let Ok(status) = node.status().await {
                    self.look(&status, &mut before);
                },
            }
        }
    }

    pub(super) fn latest(&self) -> Vec<EventView> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).iter().cloned().collect()
    }

    fn look(&self, status: &Status, before: &mut Option<StatusSummary>) {
        let now = StatusSummary::of(status);
        match before {
            Some(before) => self.note(now.since(before)),
            // The leader was elected before this node began to record events.
            None if !status.leader.is_none() && self.latest().is_empty() => {
                self.note([RecentEvent::Leads { node: status.leader.0, term: status.term.0 }]);
            }
            None => {}
        }
        *before = Some(now);
    }

    fn note(&self, events: impl IntoIterator<Item = RecentEvent>) {
        let now = now();
        let mut latest = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        latest.extend(events.into_iter().map(|event| EventView {
            at: now,
            event,
            text: event.to_string(),
            urgent: event.is_urgent(),
        }));
        let surplus = latest.len().saturating_sub(KEPT);
        latest.drain(..surplus);
    }
}

impl RecentEvent {
    fn is_urgent(self) -> bool {
        matches!(
            self,
            Self::LeaderLost { .. }
                | Self::Failed { .. }
                | Self::DiskLost { .. }
                | Self::DiskFull { .. }
                | Self::StateDiffered { .. }
        )
    }
}

impl fmt::Display for RecentEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Leads { node, term } => write!(f, "Node {node} is the leader of term {term}"),
            Self::LeaderLost { node, .. } => write!(f, "Node {node} is no longer the leader"),
            Self::Failed { node } => write!(f, "Node {node} does not respond"),
            Self::Recovered { node } => write!(f, "Node {node} responds again"),
            Self::Joined { node } => write!(f, "Node {node} became a member"),
            Self::Left { node } => write!(f, "Node {node} was removed"),
            Self::DiskLost { node } => write!(f, "Node {node} lost its disk, and receives all data again"),
            Self::DiskReplaced { node: Some(node) } => write!(f, "Node {node} has received all data, and votes again"),
            Self::DiskReplaced { node: None } => {
                write!(f, "The configuration was renewed with the same members: probably a disk was replaced")
            }
            Self::DiskFull { node } => write!(f, "The disk of node {node} is full"),
            Self::DiskHasSpace { node } => write!(f, "The disk of node {node} has space again"),
            Self::StateDiffered { node } => {
                write!(f, "The state of node {node} differed from that of the others, and is replaced")
            }
            Self::KeyChanged { version } => write!(f, "The log is encrypted with version {version} of its key"),
            Self::Snapshot { node, index } => write!(f, "Node {node} has a snapshot up to entry {index}"),
        }
    }
}

/// The current Unix time in milliseconds.
pub(super) fn now() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    since.as_millis().try_into().unwrap_or(u64::MAX)
}

fn told(event: NodeEvent) -> Option<RecentEvent> {
    Some(match event {
        NodeEvent::Failure(FailureEvent::Failed { peer }) => RecentEvent::Failed { node: peer.0 },
        NodeEvent::Failure(FailureEvent::Recovered { peer }) => RecentEvent::Recovered { node: peer.0 },
        NodeEvent::Failover(FailoverEvent::LeaderKnown { leader, term }) => {
            RecentEvent::Leads { node: leader.0, term: term.0 }
        }
        NodeEvent::Failover(FailoverEvent::LeaderLost { leader, term }) => {
            RecentEvent::LeaderLost { node: leader.0, term: term.0 }
        }
        NodeEvent::Failover(FailoverEvent::RetryAfter { .. } | FailoverEvent::Redirect { .. }) => return None,
    })
}

impl StatusSummary {
    fn of(status: &Status) -> Self {
        Self {
            node: status.id.0,
            members: status.members.iter().map(|member| (member.id.0, member.clone())).collect(),
            config: (status.config_version, status.level),
            disk_full: status.disk_full,
            state_differed: status.states.differed,
            key: status.encryption.as_ref().map(|encryption| encryption.version),
            snapshot: status.snapshots.latest.map(|snapshot| snapshot.index),
        }
    }

    fn since(&self, before: &Self) -> Vec<RecentEvent> {
        let mut events = Vec::new();
        let is_returning = |member: &&MemberStatus| member.role == MemberRole::Returning;
        for (&node, member) in &self.members {
            match before.members.get(&node) {
                None => events.push(RecentEvent::Joined { node }),
                Some(old) if is_returning(&member) && !is_returning(&old) => {
                    events.push(RecentEvent::DiskLost { node })
                }
                Some(_) => {}
            }
        }
        let left = before.members.keys().filter(|node| !self.members.contains_key(node));
        events.extend(left.map(|&node| RecentEvent::Left { node }));
        // A new configuration with the same members, addresses and feature level, and with voters
        // only, means that a member's disk was replaced.
        let are_settled = self.members.values().all(|member| member.role == MemberRole::Voter);
        let same = |(new, old): (&MemberStatus, &MemberStatus)| (new.id, &new.address) == (old.id, &old.address);
        if self.config.0 != before.config.0
            && self.config.1 == before.config.1
            && are_settled
            && self.members.len() == before.members.len()
            && self.members.values().zip(before.members.values()).all(same)
        {
            let node = before.members.values().find(is_returning).map(|member| member.id.0);
            events.push(RecentEvent::DiskReplaced { node });
        }
        let node = self.node;
        if self.disk_full != before.disk_full {
            events.push(if self.disk_full {
                RecentEvent::DiskFull { node }
            } else {
                RecentEvent::DiskHasSpace { node }
            });
        }
        if self.state_differed > before.state_differed {
            events.push(RecentEvent::StateDiffered { node });
        }
        if let (Some(old), Some(KeyVersion(version))) = (before.key, self.key)
            && old.0 != version
        {
            events.push(RecentEvent::KeyChanged { version });
        }
        if let Some(LogIndex(index)) = self.snapshot.filter(|_| self.snapshot != before.snapshot) {
            events.push(RecentEvent::Snapshot { node, index });
        }
        events
    }
}

#[cfg(test)]
mod tests {
    use amaters_cluster_core::NodeId;

    use super::*;
    use crate::admin::tests::leader;

    fn with(config: u64, roles: &[(u64, MemberRole)]) -> Status {
        let member = |&(id, role): &(u64, _)| MemberStatus { id: NodeId(id), role, address: format!("h{id}:1") };
        let members = roles.iter().map(member).collect();
        Status { config_version: LogIndex(config), members, disk_full: false, ..leader() }
    }

    #[test]
    fn each_change_of_status_is_recorded_once() {
        let (history, mut before) = (History::default(), None);
        let (voter, returning) = (MemberRole::Voter, MemberRole::Returning);
        let full = Status { disk_full: true, ..with(5, &[(1, voter), (3, voter)]) };
        for status in [
            with(1, &[(1, voter), (2, voter)]),
            with(1, &[(1, voter), (2, returning)]),
            with(1, &[(1, voter), (2, returning)]),
            with(3, &[(1, voter), (2, voter)]),
            with(4, &[(1, voter), (2, voter)]),
            full,
        ] {
            history.look(&status, &mut before);
        }
        let events: Vec<_> = history.latest().into_iter().map(|event| event.event).collect();
        let term = leader().term.0;
        assert_eq!(
            events,
            [
                RecentEvent::Leads { node: 1, term },
                RecentEvent::DiskLost { node: 2 },
                RecentEvent::DiskReplaced { node: Some(2) },
                RecentEvent::DiskReplaced { node: None },
                RecentEvent::Joined { node: 3 },
                RecentEvent::Left { node: 2 },
                RecentEvent::DiskFull { node: 1 },
            ]
        );
    }

    #[test]
    fn only_the_latest_events_are_stored() {
        let history = History::default();
        history.note((1..=KEPT as u64 + 5).map(|node| RecentEvent::Failed { node }));
        let events = history.latest();
        assert_eq!((events.len(), events[0].event), (KEPT, RecentEvent::Failed { node: 6 }));
    }
}
