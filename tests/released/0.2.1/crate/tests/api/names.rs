//! The new names, variants and fields that no other test needs, where a program may have found them.
#![allow(unused_imports, reason = "that they resolve is all that is asked")]

use crate::reads;

mod host {
    use amaters_cluster::encryption::{BrokenChain, ChainedEntries, Gcm, Mac, SnapshotKeys};
    use amaters_cluster::log::StateDigest;
    use amaters_cluster::types::Members;
    use amaters_cluster::witness::{Witness, WitnessRequest, WitnessWrite};
    use amaters_cluster::{
        Applied, Boot, ChainError, ChainLink, ChainPoint, ChainSpan, ChainedEntry, Effect, Encryption,
        EncryptionStatus, Input, JournalError, KeyFingerprint, LogConflict, LogLevel, LogName, MissingKey, Origin,
        Payload, Proposal, Rejected, Rejection, Reply, SealHeader, SealingError, SnapshotError, SnapshotStatus,
        StateStatus,
    };
}

mod map {
    use amaters_cluster::kv::{
        CheckedTransaction, Conflict, Database, DatabaseSet, Expected, GlobPattern, MixedTransaction, SnapshotDigest,
    };
}

mod core {
    use amaters_cluster_core::message::{
        DigestVerdict, LeasePromise, SnapshotRequest, StateDigestRequest, StateDigestResponse, TimeNotice,
    };
    use amaters_cluster_core::snapshot::SnapshotOrigin;
    use amaters_cluster_core::wire::REPLACED_STATE_VERSION;
    use amaters_cluster_core::witness::{DEFAULT_DELAY, MAX_DELAY};
    use amaters_cluster_core::{
        StateDigest, StateStatus, WitnessObject, WitnessRequest, WitnessState, WitnessStatus, WitnessWrite,
    };
}

#[test]
fn errors_have_their_variants() {
    use amaters_cluster::durable::DataDirError;
    use amaters_cluster::durable::data_dir::RESTORING;
    use amaters_cluster::encryption::{KeySourceError, TextError};
    use amaters_cluster::engine::EngineError;
    use amaters_cluster::tls::CertificateRejection as Rejection;
    use amaters_cluster::wal::{Inspection, JournalHealth as Health};
    use amaters_cluster::{RaftError, SealingError, SnapshotError};

    assert_eq!(RESTORING, ".restoring");
    assert_ne!(RaftError::StatesDiffer.to_string(), RaftError::StateReplaced.to_string());
    reads(|it: &DataDirError| matches!(it, DataDirError::Restoring { path: _, .. }));
    reads(|it: &KeySourceError| matches!(it, KeySourceError::NoCredentialFile(_)));
    reads(|it: &EngineError| matches!(it, EngineError::OutOfMemory { wanted: _, limit: _, .. }));
    reads(|it: &EngineError| matches!(it, EngineError::DataTooLarge { needed: _, limit: _, .. }));
    reads(|it: &SealingError| matches!(it, SealingError::SnapshotOrigin { id: _, .. }));
    reads(|it: &SnapshotError| matches!(it, SnapshotError::ForeignCluster { got: _, expected: _, .. }));
    reads(|it: &Inspection| matches!(it.verdict, Health::Clean(_) | Health::Torn(_) | Health::Damaged(_)));
    reads(|it: &Rejection| {
        matches!(
            it,
            Rejection::UnknownAuthority
                | Rejection::Expired(_)
                | Rejection::NotYetValid
                | Rejection::Purpose
                | Rejection::Nameless(_)
                | Rejection::Other(_)
        )
    });
}

#[test]
fn messages_and_inputs_have_their_fields() {
    use amaters_cluster::rpc::{
        DigestVerdict, LeasePromise, Message, SnapshotRequest, StateDigestRequest, StateDigestResponse, TimeNotice,
    };
    use amaters_cluster::witness::{WitnessRequest, WitnessWrite};
    use amaters_cluster::{Input, LogIndex, SessionStamp, StateDigest};
    use amaters_cluster_core::wire::HardStateRecord;

    let digest = StateDigest(1);
    let _ = [Input::StateDigest { index: LogIndex(1), digest }, Input::StateCaptured { digest, pieces: None }];
    let _ = [DigestVerdict::Open, DigestVerdict::Majority(digest), DigestVerdict::NoMajority];
    let _: SessionStamp = SessionStamp::FREES_SPACE;
    reads(|it: &Message| matches!(it, Message::StateDigestRequest(_) | Message::StateDigestResponse(_)));
    reads(|it: &Message| matches!(it, Message::SnapshotRequest(_) | Message::TimeNotice(_)));
    reads(|it: &StateDigestRequest| (it.term, it.index, it.verdict));
    reads(|it: &StateDigestResponse| (it.term, it.index, it.digest, it.verdict));
    reads(|it: &SnapshotRequest| (it.term, it.from));
    reads(|it: &TimeNotice| (it.term, it.time));
    reads(|it: &LeasePromise| (it.since, it.lasts));
    reads(|it: &HardStateRecord| it.wrong_before);
    reads(|it: &WitnessRequest| it.write.as_ref().map(|it: &WitnessWrite| (it.version.clone(), it.bytes.clone())));
}
