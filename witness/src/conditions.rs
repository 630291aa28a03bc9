//! Finds out whether a server honours the conditions of writes. Many accept a `PUT` whatever its
//! `If-Match` says. Both nodes could then act alone at once.
//!
//! The checks are writes whose condition is false, so a correct server refuses them and nothing
//! changes. Another server stores their content, [`MARK`], which is no valid object: from then on,
//! neither node gets its vote, also after a restart.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

use amaters_cluster::witness::{Witness, WitnessError, WitnessObject, WriteOutcome};

const MARK: &[u8] = b"This server ignores If-Match or If-None-Match, so it can't be a witness of Ukehi.\n";

/// An ETag in the form of S3's that no object has.
const WRONG_VERSION: &str = "\"00000000000000000000000000000000\"";

/// An object whose server is checked when the object is created, and before the first write of
/// each process.
pub(crate) struct Checked<W> {
    object: W,
    /// Whether the server has refused to replace a wrong version of the existing object.
    honours_if_match: AtomicBool,
    last_read: Mutex<Option<WitnessObject>>,
}

impl<W: Witness> Checked<W> {
    pub(crate) fn new(object: W) -> Self {
        Self { object, honours_if_match: AtomicBool::new(false), last_read: Mutex::default() }
    }

    async fn expect_conflict(&self, replaces: Option<&str>) -> Result<(), WitnessError> {
        match self.object.write(replaces, MARK).await? {
            WriteOutcome::Conflict => Ok(()),
            WriteOutcome::Written => Err(ignores_conditions()),
        }
    }

    async fn check_if_match(&self) -> Result<(), WitnessError> {
        if !self.honours_if_match.load(Ordering::Relaxed) {
            self.expect_conflict(Some(WRONG_VERSION)).await?;
            self.honours_if_match.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    async fn create(&self, bytes: &[u8]) -> Result<WriteOutcome, WitnessError> {
        self.expect_conflict(Some(WRONG_VERSION)).await?;
        let outcome = self.object.write(None, bytes).await?;
        if outcome == WriteOutcome::Written {
            self.expect_conflict(None).await?;
            self.check_if_match().await?;
        }
        Ok(outcome)
    }
}

impl<W: Witness> Witness for Checked<W> {
    async fn read(&self) -> Result<Option<WitnessObject>, WitnessError> {
        let Some(found) = self.object.read().await? else { return Ok(None) };
        if found.bytes == MARK {
            return Err(ignores_conditions());
        }
        let mut last_read = self.last_read.lock().unwrap_or_else(PoisonError::into_inner);
        // Some servers derive ETags from the size and the second of the last change.
        if last_read.as_ref().is_some_and(|last| last.version == found.version && last.bytes != found.bytes) {
            return Err("the server gave two contents the same ETag: expected one that changes with each write".into());
        }
        *last_read = Some(found.clone());
        Ok(Some(found))
    }

    async fn write(&self, replaces: Option<&str>, bytes: &[u8]) -> Result<WriteOutcome, WitnessError> {
        if replaces.is_none() {
            return self.create(bytes).await;
        }
        self.check_if_match().await?;
        self.object.write(replaces, bytes).await
    }
}

fn ignores_conditions() -> WitnessError {
    "the server ignores If-Match or If-None-Match, so it can't be a witness: use another server, or correct this \
     one and delete the object"
        .into()
}
