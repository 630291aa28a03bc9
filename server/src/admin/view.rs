//! A node's status as JSON, as returned by `/status` and read by `ukehi status`.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use amaters_cluster::snapshot::SnapshotManager;
use amaters_cluster::tls::{EXPIRES_SOON, Tls};
use amaters_cluster::transport::AdminAddresses;
use amaters_cluster_core::{NodeState, PeerStatus, StateStatus, Status};
use serde::{Deserialize, Serialize};

use super::encryption::EncryptionView;
use super::history::History;
use super::key_fingerprints::KeyFingerprints;
use super::members::{MemberView, members_of, unnamed_peers};
use super::witness::WitnessView;
use crate::cli::options::MIN_MEMORY;
use crate::resp::{RespMetrics, Traffic};

/// Information about a node besides its status.
#[derive(Clone, Debug)]
pub struct NodeInfo {
    /// The cluster's name.
    pub cluster: String,
    /// Address for other nodes, as `host:port`.
    pub address: String,
    /// Admin addresses of this node and the others.
    pub admin: AdminAddresses,
    /// The version of this program.
    pub version: String,
    /// How the core runs: `wasm` or `native`.
    pub engine: String,
    /// Memory limit of the sandbox, in bytes; `None` without a sandbox.
    pub memory_limit: Option<usize>,
    /// Its snapshots; `None` if they can't be downloaded.
    pub snapshots: Option<SnapshotManager>,
    /// The damage, if the node runs read-only because of it.
    pub read_only: Option<String>,
    /// Its certificate; `None` without TLS.
    pub tls: Option<Tls>,
    /// Metrics of its clients; `None` without a client port.
    pub clients: Option<Arc<RespMetrics>>,
    /// Recent events.
    pub history: History,
    /// Fingerprints of its keys.
    pub keys: KeyFingerprints,
    /// Whether its command names no other member and no cluster to join.
    pub starts_alone: bool,
    /// Its settings by name, without secrets.
    pub config: BTreeMap<String, String>,
}

/// The body of `/status`. Scripts rely on the names of these fields.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StatusView {
    /// The node.
    pub id: u64,
    /// Its role.
    pub role: RoleView,
    /// The latest term that the node has seen.
    pub term: u64,
    /// The leader of that term; null if unknown.
    pub leader: Option<u64>,
    /// The last index known to be committed.
    pub commit: u64,
    /// The last index applied to the state machine.
    pub applied: u64,
    /// The last index of the log.
    pub last: u64,
    /// The first index of the log in memory: earlier entries are in a snapshot.
    #[serde(default)]
    pub first: u64,
    /// The newest snapshot; null if there is none.
    #[serde(default)]
    pub snapshot: Option<SnapshotView>,
    /// Whether a snapshot is being taken, received or restored.
    #[serde(default)]
    pub snapshot_under_way: bool,
    /// Whether the node lost its log: it does not vote or count towards a majority until it has
    /// received all data from the others.
    #[serde(default)]
    pub returning: bool,
    /// Nodes that are needed for a leader to be elected, as far as this node knows; empty while
    /// there is one.
    #[serde(default)]
    pub awaited: Vec<u64>,
    /// The damage, if the node runs read-only because of it and takes no part in its cluster;
    /// otherwise null.
    #[serde(default)]
    pub read_only: Option<String>,
    /// Log entry of the current configuration; 0 before the cluster is bootstrapped.
    #[serde(default)]
    pub config: u64,
    /// The [`FeatureLevel`](amaters_cluster_core::FeatureLevel) that all members support: a rolling
    /// upgrade is complete when it has risen.
    #[serde(default)]
    pub feature_level: u64,
    /// The members with their roles.
    #[serde(default)]
    pub members: Vec<MemberView>,
    /// The `--peer` options that this node's command needs since the cluster has grown. Without
    /// them, the node begins an empty cluster if it loses its disk while the others are down.
    #[serde(default)]
    pub unnamed_peers: Vec<String>,
    /// Whether this node has applied its removal from the cluster.
    #[serde(default)]
    pub removed: bool,
    /// The other members.
    pub peers: Vec<PeerView>,
    /// The last index that is durable on this node.
    pub durable: u64,
    /// Size of the log in memory, in bytes.
    pub log_bytes: u64,
    /// Memory limit of the sandbox (`--memory-limit`), in bytes; null without a sandbox.
    #[serde(default)]
    pub memory_limit: Option<u64>,
    /// The smallest `--memory-limit` in bytes with which the node can start with its present log.
    #[serde(default)]
    pub memory_needed: u64,
    /// Number of open sessions, in which repeated writes of clients are applied once.
    pub sessions: u64,
    /// The version of the program.
    pub version: String,
    /// The git commit that the program was built from; null if that is unknown, and before version 0.2.2.
    #[serde(default)]
    pub git_commit: Option<String>,
    /// The cluster's name.
    pub cluster: String,
    /// The cluster's random id; zeros before it is bootstrapped.
    #[serde(default)]
    pub cluster_id: String,
    /// How the core runs: `wasm` or `native`.
    pub engine: String,
    /// The target of a leadership transfer in progress; otherwise null.
    pub transfer_to: Option<u64>,
    /// Whether the node is a leader with a lease, which serves reads without a round of heartbeats.
    pub has_lease: bool,
    /// Milliseconds for which the disk has completed none of the pending writes; 0 if there are
    /// none.
    pub disk_waits_ms: u64,
    /// Whether this node's disk is full, so that writes wait.
    pub disk_full: bool,
    /// Encryption of the log; null if it is not encrypted.
    #[serde(default)]
    pub encryption: Option<EncryptionView>,
    /// Whether the nodes' states are equal.
    #[serde(default)]
    pub states: StatesView,
    /// Milliseconds by which the node's clock is ahead of the log's time, by which keys expire. Less
    /// than 0 if it is behind.
    #[serde(default)]
    pub clock_skew_ms: i64,
    /// The witness of two nodes; null without one.
    #[serde(default)]
    pub witness: Option<WitnessView>,
    /// The node's certificate; null without TLS.
    #[serde(default)]
    pub certificate: Option<CertificateView>,
    /// Activity of its clients; null without a client port.
    #[serde(default)]
    pub clients: Option<Traffic>,
}

/// Whether the nodes' states are equal, as reported by `/status`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatesView {
    /// The last index at which this node's state was found to be that of the majority; 0 before
    /// that.
    pub equal_at: u64,
    /// The nodes whose state differs from the majority's and is being replaced. The leader knows
    /// all of them, other nodes only themselves.
    pub differing: Vec<u64>,
    /// Whether the states differ and no majority has the same one: then no node serves requests.
    pub no_majority: bool,
}

impl From<&StateStatus> for StatesView {
    fn from(states: &StateStatus) -> Self {
        Self {
            equal_at: states.equal_at.0,
            differing: states.differing.iter().map(|node| node.0).collect(),
            no_majority: states.no_majority,
        }
    }
}

/// A certificate, as reported by `/status`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertificateView {
    /// Its subject, such as `ukehi://prod/node/1`.
    pub name: String,
    /// Days until the certificate expires.
    pub days_left: u64,
    /// Whether the certificate expires within 30 days and should be renewed.
    pub expires_soon: bool,
}

impl From<&Tls> for CertificateView {
    fn from(tls: &Tls) -> Self {
        let left = tls.holds_for();
        let (name, days_left) = (tls.identity().to_string(), left.as_secs() / 86_400);
        Self { name, days_left, expires_soon: left < EXPIRES_SOON }
    }
}

/// A node's role, as reported by `/status`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RoleView {
    /// Follows a leader, or waits for one.
    Follower,
    /// Asks in a pre-vote whether it could win an election.
    PreCandidate,
    /// Candidate in an election.
    Candidate,
    /// Leader.
    Leader,
    /// Receives the log without voting.
    Learner,
}

/// A snapshot, as reported by `/status`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotView {
    /// The last log entry that it contains.
    pub index: u64,
    /// The term of that entry.
    pub term: u64,
    /// Its size in bytes.
    pub bytes: u64,
}

/// A peer, as reported by `/status`.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct PeerView {
    /// The peer.
    pub id: u64,
    /// The last index known to be durable there; 0 unless the node is the leader.
    #[serde(rename = "match")]
    pub match_index: u64,
    /// Milliseconds since the peer's last message.
    pub silent_ms: u64,
    /// Suspicion level φ of the failure detector, 0 to 32.75. Followers only judge the leader, and
    /// report 0 for other peers that they have no messages from.
    pub suspicion: f64,
    /// Whether the peer counts as failed.
    pub failed: bool,
}

impl StatusView {
    /// Whether the node belongs to a cluster: `cluster_id` is not all zeros.
    #[must_use]
    pub fn is_founded(&self) -> bool {
        self.cluster_id.bytes().any(|digit| digit != b'0')
    }

    /// Converts a status.
    #[must_use]
    pub fn new(status: &Status, info: &NodeInfo) -> Self {
        let snapshots = &status.snapshots;
        Self {
            id: status.id.0,
            role: status.state.into(),
            term: status.term.0,
            leader: (!status.leader.is_none()).then_some(status.leader.0),
            commit: status.commit_index.0,
            applied: status.applied_index.0,
            last: status.last_index.0,
            first: status.first_index.0,
            snapshot: snapshots.latest.map(|id| SnapshotView {
                index: id.index.0,
                term: id.term.0,
                bytes: snapshots.latest_bytes,
            }),
            snapshot_under_way: snapshots.taking.is_some() || snapshots.receiving.is_some() || snapshots.restoring,
            returning: status.returning,
            awaited: status.awaited.iter().map(|node| node.0).collect(),
            read_only: info.read_only.clone(),
            states: StatesView::from(&status.states),
            clock_skew_ms: status.clock_skew_ms,
            witness: None, // the node reports it separately
            certificate: info.tls.as_ref().map(CertificateView::from),
            config: status.config_version.0,
            feature_level: status.level.0,
            members: members_of(status, info),
            unnamed_peers: unnamed_peers(status, info),
            removed: status.removed,
            peers: status.peers.iter().map(PeerView::from).collect(),
            durable: status.durable_index.0,
            log_bytes: status.log_bytes.try_into().unwrap_or(u64::MAX),
            memory_limit: info.memory_limit.map(|limit| limit.try_into().unwrap_or(u64::MAX)),
            memory_needed: memory_for(status),
            sessions: status.sessions.try_into().unwrap_or(u64::MAX),
            version: info.version.clone(),
            git_commit: crate::version::COMMIT.map(str::to_owned),
            cluster: info.cluster.clone(),
            cluster_id: status.cluster.to_string(),
            engine: info.engine.clone(),
            transfer_to: (!status.transfer_to.is_none()).then_some(status.transfer_to.0),
            has_lease: status.has_lease,
            disk_full: status.disk_full,
            disk_waits_ms: status.disk_waits.as_millis().try_into().unwrap_or(u64::MAX),
            encryption: EncryptionView::new(status, info),
            clients: info.clients.as_ref().map(|clients| clients.traffic()),
        }
    }
}

/// The smallest memory limit for a node with this log, in bytes, rounded up to whole MiB. The log
/// may use half of it.
pub(crate) fn memory_for(status: &Status) -> u64 {
    let log_bytes = u64::try_from(status.log_bytes).unwrap_or(u64::MAX);
    log_bytes.saturating_mul(2).div_ceil(1 << 20).saturating_mul(1 << 20).max(MIN_MEMORY)
}

impl From<NodeState> for RoleView {
    fn from(state: NodeState) -> Self {
        match state {
            NodeState::Follower => Self::Follower,
            NodeState::PreCandidate => Self::PreCandidate,
            NodeState::Candidate => Self::Candidate,
            NodeState::Leader => Self::Leader,
            NodeState::Learner => Self::Learner,
        }
    }
}

impl From<&PeerStatus> for PeerView {
    fn from(peer: &PeerStatus) -> Self {
        Self {
            id: peer.id.0,
            match_index: peer.match_index.0,
            silent_ms: peer.silent.as_millis().try_into().unwrap_or(u64::MAX),
            suspicion: f64::from(peer.suspicion) / 1000.0,
            failed: peer.failed,
        }
    }
}

impl fmt::Display for RoleView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Follower => "follower",
            Self::PreCandidate => "pre-candidate",
            Self::Candidate => "candidate",
            Self::Leader => "leader",
            Self::Learner => "learner",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn roles_have_the_same_names_in_json_and_in_tables() {
        for role in
            [RoleView::Follower, RoleView::PreCandidate, RoleView::Candidate, RoleView::Leader, RoleView::Learner]
        {
            assert_eq!(serde_json::to_string(&role).unwrap(), format!("\"{role}\""));
        }
    }
}
