//! Finds out whether storage checks a condition and writes in one step. Some compares first and
//! stores later, without a lock in between. Both nodes could then act alone at once.
//!
//! In each round of the check, several writes name the same version at the same time, and only one
//! may succeed. They differ from the object only in its random bytes, so its meaning stays the same
//! whatever the storage does. The check can't prove that storage is right.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use amaters_cluster_core::witness::WitnessRecord;
use tokio::time::Instant;

use super::request::in_time;
use super::{Witness, WriteOutcome};

/// The number of rounds that storage has to pass.
const ROUNDS: u32 = 16;

/// A slow round counts once for each such time, up to half of all rounds. Storage with a lock may let
/// each of the parallel writes wait for a second, and a failover may be waiting for the check.
const ROUND_TIME: Duration = Duration::from_millis(125);

const NOT_ATOMIC: &str = "the storage has let two writes replace the same version, so both nodes could act alone: \
                          expected storage that checks the condition and writes in one atomic step. Use other \
                          storage, or upgrade this one and restart the node";

/// How far a node has checked its storage. A failed check is final: another one could pass by chance.
#[derive(Debug, Default)]
pub(crate) struct AtomicityCheck {
    passed_rounds: AtomicU32,
    has_failed: AtomicBool,
}

impl AtomicityCheck {
    /// Fails if the check has.
    pub(super) fn verdict(&self) -> Result<(), String> {
        if self.has_failed.load(Relaxed) { Err(NOT_ATOMIC.to_owned()) } else { Ok(()) }
    }

    /// Makes the remaining rounds, before a write that replaces `version`. Returns the version that
    /// has taken its place with the same meaning; `None` if another write came between.
    ///
    /// If parallel writes fail, the check stays open. That fails a write which would only prove this
    /// node's access, so the pair is not ready. Other writes go on, so that it can still fail over.
    pub(super) async fn finish(
        &self,
        witness: &impl Witness,
        mut version: String,
        bytes: &[u8],
    ) -> Result<Option<String>, String> {
        if witness.is_known_to_be_atomic() || self.passed_rounds.load(Relaxed) >= ROUNDS {
            return Ok(Some(version));
        }
        let Some(found) = in_time(witness.read()).await?.filter(|it| it.version == version) else { return Ok(None) };
        // An empty object is replaced by a new one, and the check comes before the write after that.
        let Some(record) = WitnessRecord::decode(&found.bytes) else { return Ok(Some(version)) };
        while self.passed_rounds.load(Relaxed) < ROUNDS {
            let (written, error) = self.race(witness, record, &version).await?;
            let Some(written) = written else { return error.map_or(Ok(None), Err) };
            let Some(found) = in_time(witness.read()).await?.filter(|it| it.bytes == written) else { return Ok(None) };
            version = found.version;
            if let Some(error) = error {
                let is_proof = WitnessRecord::decode(bytes)
                    .is_some_and(|new| WitnessRecord { write: record.write, ..new } == record);
                return if is_proof { Err(error) } else { Ok(Some(version)) };
            }
        }
        self.verdict().map(|()| Some(version))
    }

    /// Makes a round, which counts if one write succeeds and the others are refused. A write without
    /// such an answer may have succeeded, too. Returns the bytes that were written, and the first error.
    async fn race(
        &self,
        witness: &impl Witness,
        record: WitnessRecord,
        version: &str,
    ) -> Result<(Option<Vec<u8>>, Option<String>), String> {
        let (write, began) = (|| write_again(witness, record, version), Instant::now());
        let answers: [_; 4] = tokio::join!(write(), write(), write(), write()).into();
        if answers.iter().flatten().flatten().count() > 1 {
            self.has_failed.store(true, Relaxed);
        }
        self.verdict()?;
        let error = answers.iter().find_map(|answer| answer.clone().err());
        let written = answers.into_iter().flatten().flatten().next();
        if written.is_some() && error.is_none() {
            let rounds = u32::try_from(began.elapsed().as_millis() / ROUND_TIME.as_millis()).unwrap_or(ROUNDS);
            self.passed_rounds.fetch_add(rounds.clamp(1, ROUNDS / 2), Relaxed);
        }
        Ok((written, error))
    }
}

/// Writes a record with new random bytes. Returns what was written; `None` after a conflict.
async fn write_again(witness: &impl Witness, record: WitnessRecord, version: &str) -> Result<Option<Vec<u8>>, String> {
    let mut write = [0; 16];
    getrandom::fill(&mut write).map_err(|error| format!("the system has no random numbers: {error}"))?;
    let bytes = WitnessRecord { write, ..record }.encode();
    let outcome = in_time(witness.write(Some(version), &bytes)).await?;
    Ok((outcome == WriteOutcome::Written).then_some(bytes))
}

#[cfg(test)]
mod tests {
    use amaters_cluster_core::{EntryId, NodeId, Term};

    use super::*;
    use crate::witness::{AnyWitness, MemoryWitness, WitnessError, WitnessObject, WitnessWrite};

    const FREE: WitnessRecord = WitnessRecord {
        id: [1; 16],
        write: [0; 16],
        holder: NodeId::NONE,
        term: Term(3),
        last: EntryId { term: Term(2), index: amaters_cluster_core::LogIndex(9) },
    };
    const HELD: WitnessRecord = WitnessRecord { holder: NodeId(1), ..FREE };

    /// Storage of a program's own.
    #[derive(Default)]
    struct Own {
        object: MemoryWitness,
        delay: Duration,
        checks_first: AtomicBool,
        fails_on_conflicts: AtomicBool,
    }

    impl Witness for Own {
        async fn read(&self) -> Result<Option<WitnessObject>, WitnessError> {
            self.object.read().await
        }

        async fn write(&self, replaces: Option<&str>, bytes: &[u8]) -> Result<WriteOutcome, WitnessError> {
            let holds = self.read().await?.is_some_and(|it| Some(&*it.version) == replaces);
            tokio::time::sleep(self.delay + Duration::from_millis(1)).await;
            let present = self.read().await?.map(|it| it.version);
            let replaces = if holds && self.checks_first.load(Relaxed) { present.as_deref() } else { replaces };
            match self.object.write(replaces, bytes).await? {
                WriteOutcome::Conflict if self.fails_on_conflicts.load(Relaxed) => Err("503".into()),
                outcome => Ok(outcome),
            }
        }
    }

    impl Own {
        async fn new() -> Self {
            let own = Self::default();
            own.write(None, &FREE.encode()).await.expect("it is up");
            own
        }

        async fn found(&self) -> (String, WitnessRecord) {
            let object = self.read().await.expect("it is up").expect("it exists");
            let record = WitnessRecord::decode(&object.bytes).expect("it is valid");
            (object.version, WitnessRecord { write: [0; 16], ..record })
        }

        async fn hold(&self, version: String, check: &AtomicityCheck) -> Result<WitnessRecord, String> {
            self.carry_out(Some(WitnessWrite { version: Some(version), bytes: HELD.encode() }), check).await?;
            Ok(self.found().await.1)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn slow_storage_gets_two_rounds() {
        let (own, check) = (Own { delay: Duration::from_secs(3), ..Own::new().await }, AtomicityCheck::default());
        assert_eq!((own.hold(own.found().await.0, &check).await, own.object.writes()), (Ok(HELD), 4));
    }

    #[tokio::test(start_paused = true)]
    async fn storage_is_checked_once_before_a_write_that_names_the_present_version() {
        let (own, check) = (Own::new().await, AtomicityCheck::default());
        assert_eq!((own.hold("old".to_owned(), &check).await, own.object.writes()), (Ok(FREE), 1));
        for writes in [2, 3] {
            assert_eq!(own.hold(own.found().await.0, &check).await, Ok(HELD));
            assert_eq!(own.object.writes(), u64::from(ROUNDS) + writes);
        }
    }

    #[tokio::test]
    async fn storage_that_checks_and_writes_in_two_steps_is_refused_for_good() {
        let (own, check) = (Own::new().await, AtomicityCheck::default());
        for checks_first in [true, false] {
            own.checks_first.store(checks_first, Relaxed);
            assert_eq!(own.hold(own.found().await.0, &check).await, Err(NOT_ATOMIC.to_owned()));
            assert_eq!(own.found().await.1, FREE);
        }
    }

    #[tokio::test]
    async fn a_round_without_definite_answers_does_not_count() {
        let (own, check) = (Own::new().await, AtomicityCheck::default());
        own.fails_on_conflicts.store(true, Relaxed);
        let proof = WitnessWrite { version: Some(own.found().await.0), bytes: FREE.encode() };
        assert_eq!(own.carry_out(Some(proof), &check).await, Err("503".to_owned()));
        assert_eq!(own.hold(own.found().await.0, &check).await, Ok(HELD), "the pair can still fail over");
        assert_eq!(check.passed_rounds.load(Relaxed), 0);
    }
}
