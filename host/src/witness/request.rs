//! Carries out one request of the core: a conditional write, if there is one, and then a read.

use std::pin::Pin;
use std::time::Duration;

use tokio::time::timeout;

use super::{AtomicityCheck, Witness, WitnessError, WitnessObject, WitnessWrite};
use crate::engine::in_one_line;
use crate::error::with_causes;

/// The time limit of a write, and that of a read. The core tries again after 2 s at first, but
/// waits about this long for storage that is always slow.
const TIME_LIMIT: Duration = Duration::from_secs(15);

/// What the read has found, or why the request has failed.
pub(crate) type WitnessOutcome = Result<Option<WitnessObject>, String>;

type Request<'a> = Pin<Box<dyn Future<Output = WitnessOutcome> + Send + 'a>>;

/// A [`Witness`] whose type is not known.
pub(crate) trait AnyWitness: Send + Sync {
    fn carry_out<'a>(&'a self, write: Option<WitnessWrite>, check: &'a AtomicityCheck) -> Request<'a>;
}

impl<W: Witness> AnyWitness for W {
    fn carry_out<'a>(&'a self, write: Option<WitnessWrite>, check: &'a AtomicityCheck) -> Request<'a> {
        Box::pin(async move {
            let Some(WitnessWrite { mut version, bytes }) = write else { return in_time(self.read()).await };
            check.verdict()?;
            if let Some(read) = version {
                let Some(checked) = check.finish(self, read, &bytes).await? else { return in_time(self.read()).await };
                version = Some(checked);
            }
            let written = in_time(self.write(version.as_deref(), &bytes)).await;
            let found = in_time(self.read()).await;
            // A write whose answer was lost has succeeded all the same.
            let has_landed = matches!(&found, Ok(Some(object)) if object.bytes == bytes);
            match written {
                Err(reason) if !has_landed => Err(reason),
                _ => found,
            }
        })
    }
}

pub(super) async fn in_time<T>(request: impl Future<Output = Result<T, WitnessError>>) -> Result<T, String> {
    match timeout(TIME_LIMIT, request).await {
        Ok(answer) => answer.map_err(|error| in_one_line(&with_causes(error.as_ref())).into_owned()),
        Err(_) => Err(format!("no answer within {} s", TIME_LIMIT.as_secs())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::witness::{MemoryWitness, WriteOutcome};

    /// Answers no write, and carries them out only if `lands`.
    struct Silent {
        object: MemoryWitness,
        lands: bool,
    }

    impl Witness for Silent {
        async fn read(&self) -> Result<Option<WitnessObject>, WitnessError> {
            self.object.read().await
        }

        async fn write(&self, replaces: Option<&str>, bytes: &[u8]) -> Result<WriteOutcome, WitnessError> {
            if self.lands {
                self.object.write(replaces, bytes).await?;
            }
            std::future::pending().await
        }
    }

    async fn create(witness: &dyn AnyWitness, bytes: &[u8]) -> Result<Option<Vec<u8>>, String> {
        let write = WitnessWrite { version: None, bytes: bytes.to_vec() };
        let found = witness.carry_out(Some(write), &AtomicityCheck::default()).await?;
        Ok(found.map(|object| object.bytes))
    }

    #[tokio::test(start_paused = true)]
    async fn the_read_decides_about_a_write_without_an_answer() {
        let silent = |lands| Silent { object: MemoryWitness::default(), lands };
        assert_eq!(create(&silent(true), b"new").await, Ok(Some(b"new".to_vec())));
        assert_eq!(create(&silent(false), b"new").await, Err("no answer within 15 s".to_owned()));
    }

    #[tokio::test]
    async fn a_conflict_is_no_failure() {
        let witness = MemoryWitness::default();
        assert_eq!(create(&witness, b"first").await, Ok(Some(b"first".to_vec())));
        assert_eq!(create(&witness, b"second").await, Ok(Some(b"first".to_vec())));
        witness.set_down(true);
        assert_eq!(witness.carry_out(None, &AtomicityCheck::default()).await, Err("the witness is down".to_owned()));
    }
}
