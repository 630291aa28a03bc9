//! A witness in memory, for tests and experiments.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::{Witness, WitnessError, WitnessObject, WriteOutcome};

/// A witness for nodes within one process. Clones share the object.
#[derive(Clone, Debug, Default)]
pub struct MemoryWitness(Arc<Mutex<Register>>);

#[derive(Debug, Default)]
struct Register {
    object: Option<WitnessObject>,
    writes: u64,
    is_down: bool,
}

impl MemoryWitness {
    /// Makes all requests fail, or succeed again.
    pub fn set_down(&self, is_down: bool) {
        self.lock().is_down = is_down;
    }

    /// How often the object was written.
    #[must_use]
    pub fn writes(&self) -> u64 {
        self.lock().writes
    }

    fn reach(&self) -> Result<MutexGuard<'_, Register>, WitnessError> {
        Some(self.lock()).filter(|register| !register.is_down).ok_or_else(|| "the witness is down".into())
    }

    fn lock(&self) -> MutexGuard<'_, Register> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Witness for MemoryWitness {
    async fn read(&self) -> Result<Option<WitnessObject>, WitnessError> {
        Ok(self.reach()?.object.clone())
    }

    async fn write(&self, replaces: Option<&str>, bytes: &[u8]) -> Result<WriteOutcome, WitnessError> {
        let mut register = self.reach()?;
        if register.object.as_ref().map(|object| object.version.as_str()) != replaces {
            return Ok(WriteOutcome::Conflict);
        }
        register.writes += 1;
        register.object = Some(WitnessObject { version: register.writes.to_string(), bytes: bytes.to_vec() });
        Ok(WriteOutcome::Written)
    }

    fn is_known_to_be_atomic(&self) -> bool {
        true
    }
}
