//! Finds out whether a server honours the conditions of writes, and in which form it wants them.
//! Many accept a `PUT` whatever its `If-Match` says. Both nodes could then act alone at once.
//!
//! The checks are writes whose condition is false, so a correct server refuses them and nothing
//! changes. Another server stores their content, a mark that is no valid object: from then on,
//! neither node gets its vote, also after a restart. Only a refusal for the condition passes a check.
//!
//! The node itself checks that the server compares and writes in one step.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Mutex, OnceLock, PoisonError};

use amaters_cluster::witness::{Witness, WitnessError, WitnessObject, WriteOutcome};

use crate::error::busy_as_conflict;

/// What a server stores that ignores a condition, and the error for it.
struct Mark {
    bytes: &'static [u8],
    error: &'static str,
}

const IGNORES_CONDITIONS: Mark = Mark {
    bytes: b"This server ignores If-Match or If-None-Match, so it can't be a witness of Ukehi.\n",
    error: "the server ignores If-Match or If-None-Match, so it can't be a witness: use another server, or correct \
            this one and delete the object",
};

/// With such a server, a late write could bring back an object that was deleted.
const IGNORES_ABSENCE: Mark = Mark {
    bytes: b"This server ignores If-Match for a missing object, so it can't be a witness of Ukehi.\n",
    error: "the server ignores If-Match while the object does not exist, as older versions of MinIO do, so it can't \
            be a witness: upgrade it and delete the object, or use another server",
};

/// An object whose server is checked when the object is created, and before the first write of
/// each process.
pub(crate) struct Checked<W> {
    object: W,
    /// A version that the object never has.
    wrong_version: &'static str,
    /// Whether the server has refused both false conditions for the existing object.
    honours_conditions: AtomicBool,
    /// Whether `If-Match` needs an ETag's quotes, once a write has shown it.
    wants_quotes: OnceLock<bool>,
    last_read: Mutex<Option<WitnessObject>>,
}

impl<W: Witness> Checked<W> {
    pub(crate) fn new(object: W, wrong_version: &'static str) -> Self {
        let (honours_conditions, wants_quotes, last_read) = Default::default();
        Self { object, wrong_version, honours_conditions, wants_quotes, last_read }
    }

    async fn expect_conflict(&self, replaces: Option<&str>) -> Result<(), WitnessError> {
        match self.object.write(replaces, IGNORES_CONDITIONS.bytes).await? {
            WriteOutcome::Conflict => Ok(()),
            WriteOutcome::Written => Err(IGNORES_CONDITIONS.error.into()),
        }
    }

    async fn check_existing_object(&self) -> Result<(), WitnessError> {
        self.expect_conflict(Some(self.wrong_version)).await?;
        self.expect_conflict(None).await?;
        self.honours_conditions.store(true, Relaxed);
        Ok(())
    }

    async fn create(&self, bytes: &[u8]) -> Result<WriteOutcome, WitnessError> {
        if self.object.write(Some(self.wrong_version), IGNORES_ABSENCE.bytes).await? == WriteOutcome::Written {
            self.expect_conflict(Some(self.wrong_version)).await?;
            return Err(IGNORES_ABSENCE.error.into());
        }
        let outcome = self.object.write(None, bytes).await.or_else(busy_as_conflict)?;
        if outcome == WriteOutcome::Written {
            self.check_existing_object().await?;
        }
        Ok(outcome)
    }

    async fn replace(&self, version: &str, bytes: &[u8]) -> Result<WriteOutcome, WitnessError> {
        if !self.honours_conditions.load(Relaxed) {
            // `If-None-Match` is only false while the object exists.
            if self.read().await?.is_none() {
                return Ok(WriteOutcome::Conflict);
            }
            self.check_existing_object().await?;
        }
        let outcome = match self.wants_quotes.get() {
            Some(true) => self.object.write(Some(version), bytes).await,
            Some(false) => self.object.write(Some(&without_quotes(version)), bytes).await,
            None => return self.replace_in_either_form(version, bytes).await,
        };
        outcome.or_else(busy_as_conflict)
    }

    /// Ceph's gateway and DigitalOcean Spaces refuse each ETag in quotes. Other servers may ignore one
    /// without them, so that form is only tried after a false conflict, and is checked first.
    async fn replace_in_either_form(&self, version: &str, bytes: &[u8]) -> Result<WriteOutcome, WitnessError> {
        match self.object.write(Some(version), bytes).await {
            Ok(WriteOutcome::Written) => {
                self.wants_quotes.get_or_init(|| true);
                return Ok(WriteOutcome::Written);
            }
            Ok(WriteOutcome::Conflict) => {}
            Err(error) => return busy_as_conflict(error),
        }
        let is_unchanged = self.read().await?.is_some_and(|found| found.version == version);
        if !is_unchanged || !version.contains('"') || self.wants_quotes.get() == Some(&true) {
            return Ok(WriteOutcome::Conflict);
        }
        self.expect_conflict(Some(&without_quotes(self.wrong_version))).await?;
        let outcome = self.object.write(Some(&without_quotes(version)), bytes).await.or_else(busy_as_conflict)?;
        if outcome == WriteOutcome::Written {
            self.wants_quotes.get_or_init(|| false);
        }
        Ok(outcome)
    }
}

impl<W: Witness> Witness for Checked<W> {
    async fn read(&self) -> Result<Option<WitnessObject>, WitnessError> {
        let Some(found) = self.object.read().await? else { return Ok(None) };
        if let Some(mark) = [IGNORES_CONDITIONS, IGNORES_ABSENCE].into_iter().find(|mark| mark.bytes == found.bytes) {
            return Err(mark.error.into());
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
        match replaces {
            Some(version) => self.replace(version, bytes).await,
            None => self.create(bytes).await,
        }
    }
}

fn without_quotes(version: &str) -> String {
    version.replace('"', "")
}
