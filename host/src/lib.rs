//! Ukehi: a Raft node whose consensus runs as a WASI component in a sandbox.
//!
//! The component decides: elections, the log, replication and reads. It can only use the storage,
//! clock and network that this crate gives it. This crate is the native host around it, with a file
//! WAL ([`wal`]), a TCP transport ([`transport`]), and a key-value state machine ([`kv`]). [`tls`]
//! protects clusters on shared networks.
//!
//! Start with [`RaftNode`]; [`MemoryNetwork`] shows a cluster inside one process.

#![warn(clippy::print_stdout)]

pub mod archive;
pub mod durable;
pub mod encryption;
pub mod engine;
pub mod error;
pub mod log;
pub mod metrics;
pub mod node;
pub mod persistence;
pub mod snapshot;
pub mod tls;
pub mod transport;
pub mod wal;
pub mod witness;

/// Leader changes, and how clients should react to them.
pub mod failover {
    pub use amaters_cluster_core::failover::*;
}

/// Failure detection based on the silence of peers.
pub mod heartbeat {
    pub use amaters_cluster_core::detector::*;
}

/// The messages between nodes: those of the Raft paper, and additional ones.
pub mod rpc {
    pub use amaters_cluster_core::message::*;
}

/// The state variables of the Raft paper, by role, as shown by [`Status`].
pub mod state {
    pub use amaters_cluster_core::{
        CandidateState, FencingToken, FencingTokenState, LeaderState, NodeState, PersistentState, VolatileState,
    };
}

/// Identifiers, log positions, and cluster configurations.
pub mod types {
    pub use amaters_cluster_core::types::*;
    pub use amaters_cluster_core::{
        ClusterConfig, Config as RaftConfig, ConfigState, FailureEvent, FencingToken, HeartbeatConfig, Member,
        MemberRole, MemberStatus, MembershipChange, NodeState, cluster_config::Members,
    };
}

pub use ukehi_kv as kv;

pub use amaters_cluster_core::{
    Committed, ConfigError, Counters, EntryKind, FencingTokenState, KeyRing, KeyVersion, NotAToken, Operation,
    PeerStatus, SessionChange, SessionStamp, StaleToken, Status,
};
// Types that signatures of the items below need.
pub use amaters_cluster_core::log::LogConflict;
pub use amaters_cluster_core::{
    Applied, ChainError, ChainPoint, ChainSpan, Effect, Encryption, EncryptionStatus, Input, JournalError, LogLevel,
    Origin, Payload, Proposal, Rejected, Rejection, Reply, SnapshotError, SnapshotStatus, StateStatus,
};
pub use encryption::{Boot, ChainLink, ChainedEntry, KeyFingerprint, LogName, MissingKey, SealHeader, SealingError};
pub use encryption::{EncryptedPayload, EntryEncryptor, LogEncryptionKey, LogIntegrityVerifier};
pub use engine::COMPONENT;
pub use error::{RaftError, RaftResult};
pub use failover::{FailoverConfig, FailoverCoordinator, FailoverEvent};
pub use heartbeat::FailureDetector;
pub use log::{
    ApplyResult, Command, LogEntry, RaftLog, RestoreError, SnapshotData, StateDigest, StateMachine, Typed,
    TypedStateMachine,
};
pub use metrics::ClusterMetrics;
pub use node::{
    EngineKind, Handle, Inlet, Network, NodeEvent, Outcome, RaftNode, RaftNodeBuilder, TypedHandle, TypedNode,
};
pub use persistence::{FilePersistence, MemoryPersistence, RaftPersistence};
pub use rpc::{AppendEntriesRequest, AppendEntriesResponse, RequestVoteRequest, RequestVoteResponse};
pub use snapshot::{
    DiskSnapshotStore, InstallSnapshotRequest, InstallSnapshotResponse, MemorySnapshots, Snapshot, SnapshotConfig,
    SnapshotManager, SnapshotMetadata, SnapshotPolicy, SnapshotReceiver, SnapshotStore,
};
pub use state::{CandidateState, LeaderState, PersistentState, VolatileState};
pub use transport::MemoryNetwork;
pub use types::{
    ClusterConfig, ConfigState, EntryId, FailureEvent, FencingToken, GroupId, HeartbeatConfig, LogIndex, MemberRole,
    MemberStatus, MembershipChange, NodeId, NodeState, RaftConfig, SessionId, Term, Ticket, Timestamp,
};
pub use wal::{CorruptionPolicy, SyncMode, WalDiagnostics, WalOptions, WalReader, WalWriter};
pub use witness::Witness;

/// Compiles the README's examples.
#[cfg(doctest)]
#[doc = include_str!("../../README.md")]
struct Readme;
