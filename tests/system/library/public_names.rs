//! The public names, each at its documented path.
#![allow(unused_imports, reason = "that they resolve is all that is asked")]

mod modules {
    use amaters_cluster::encryption::{EncryptedPayload, EntryEncryptor, LogEncryptionKey, LogIntegrityVerifier};
    use amaters_cluster::error::{RaftError, RaftResult};
    use amaters_cluster::failover::{FailoverConfig, FailoverCoordinator, FailoverEvent};
    use amaters_cluster::heartbeat::FailureDetector;
    use amaters_cluster::log::{ApplyResult, Command, LogEntry, RaftLog, SnapshotData, StateMachine};
    use amaters_cluster::metrics::ClusterMetrics;
    use amaters_cluster::node::RaftNode;
    use amaters_cluster::persistence::{FilePersistence, MemoryPersistence, RaftPersistence};
    use amaters_cluster::rpc::{AppendEntriesRequest, AppendEntriesResponse, RequestVoteRequest, RequestVoteResponse};
    use amaters_cluster::snapshot::{
        DiskSnapshotStore, InstallSnapshotRequest, InstallSnapshotResponse, Snapshot, SnapshotConfig, SnapshotManager,
        SnapshotMetadata, SnapshotPolicy, SnapshotReceiver, SnapshotStore,
    };
    use amaters_cluster::state::{CandidateState, FencingTokenState, LeaderState, PersistentState, VolatileState};
    use amaters_cluster::types::{
        ClusterConfig, ConfigState, FailureEvent, FencingToken, HeartbeatConfig, LogIndex, MembershipChange, NodeId,
        NodeState, RaftConfig, Term,
    };
    use amaters_cluster::wal::{CorruptionPolicy, SyncMode, WalDiagnostics, WalReader, WalWriter};
}

mod root {
    use amaters_cluster::{
        AppendEntriesRequest, AppendEntriesResponse, ApplyResult, CandidateState, ClusterConfig, ClusterMetrics,
        Command, ConfigState, CorruptionPolicy, DiskSnapshotStore, EncryptedPayload, EntryEncryptor, FailoverConfig,
        FailoverCoordinator, FailoverEvent, FailureDetector, FailureEvent, FencingToken, FencingTokenState,
        FilePersistence, HeartbeatConfig, InstallSnapshotRequest, InstallSnapshotResponse, LeaderState,
        LogEncryptionKey, LogEntry, LogIndex, LogIntegrityVerifier, MembershipChange, MemoryPersistence, NodeId,
        NodeState, PersistentState, RaftConfig, RaftError, RaftLog, RaftNode, RaftPersistence, RaftResult,
        RequestVoteRequest, RequestVoteResponse, Snapshot, SnapshotConfig, SnapshotData, SnapshotManager,
        SnapshotMetadata, SnapshotPolicy, SnapshotReceiver, SnapshotStore, StateMachine, SyncMode, Term, VolatileState,
        WalDiagnostics, WalReader, WalWriter,
    };
    // Types that the signatures require.
    use amaters_cluster::{
        Applied, Boot, ChainError, ChainLink, ChainPoint, ChainSpan, ChainedEntry, Effect, Encryption,
        EncryptionStatus, GroupId, Input, JournalError, KeyFingerprint, KeyRing, KeyVersion, LogConflict, LogLevel,
        LogName, MemberStatus, MissingKey, Operation, Origin, Payload, Proposal, Rejected, Rejection, Reply,
        SealHeader, SealingError, SnapshotError, SnapshotStatus, StateStatus, Ticket,
    };
}

/// A program can name all that a public function takes and returns, without the package of the core.
#[test]
fn an_entry_is_encrypted_with_types_of_this_library_alone() -> Result<(), Box<dyn std::error::Error>> {
    use amaters_cluster::{
        Boot, EncryptedPayload, EntryEncryptor, EntryId, GroupId, KeyRing, KeyVersion, LogEncryptionKey, LogIndex,
        LogName, NodeId, SealingError, Term,
    };
    fn seal(log: LogName, boot: Boot, keys: KeyRing, id: EntryId) -> Result<EncryptedPayload, SealingError> {
        let mut encryptor = EntryEncryptor::new(log, NodeId(1), boot, keys)?;
        encryptor.use_version(KeyVersion(1))?;
        encryptor.seal(id, b"secret")
    }
    let mut keys = KeyRing::default();
    keys.insert(KeyVersion(1), LogEncryptionKey::from_bytes(&[7; 32])?)?;
    let id = EntryId { term: Term(1), index: LogIndex(1) };
    let sealed = seal(LogName::new("dev", GroupId(0))?, Boot([1; 16]), keys, id)?;
    assert_eq!(sealed.header().version, KeyVersion(1));
    Ok(())
}

/// The state variables of the Raft paper are available through a node's status.
#[test]
fn the_papers_state_is_readable() {
    use amaters_cluster::{LeaderState, RaftNode, VolatileState};
    let node = RaftNode::new(ukehi_harness::timeouts::patient_config(1, vec![1])).expect("it starts");
    let index = node.propose("SET a 1").expect("it commits");
    let status = node.status().expect("it answers");
    let volatile: VolatileState = status.volatile_state();
    assert_eq!((volatile.commit_index, volatile.last_applied), (index, index));
    let leader: Option<LeaderState> = status.leader_state();
    assert!(leader.is_some_and(|leader| leader.match_index.is_empty()), "it has no peers");
}
