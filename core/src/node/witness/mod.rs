//! Two voters and a witness.

use std::time::Duration;

use crate::config::ConfigError;
use crate::node::Node;
use crate::types::Instant;
use crate::witness::{MAX_DELAY, WitnessObject, WitnessRequest, WitnessStatus};

/// What a node knows about the witness.
#[derive(Clone, Debug, Default)]
pub(crate) struct Witness {
    request: Option<WitnessRequest>,
    status: WitnessStatus,
}

impl Node {
    /// Lets the node use a [witness](crate::witness). It turns to it when the other voter has been
    /// silent for `delay`. To be called before [`Node::start`].
    ///
    /// # Errors
    /// The delay is less than a millisecond, or more than [`MAX_DELAY`].
    pub fn enable_witness(&mut self, delay: Duration) -> Result<(), ConfigError> {
        if !(Duration::from_millis(1)..=MAX_DELAY).contains(&delay) {
            return Err(ConfigError {
                field: "witness_delay",
                expected: "1 ms to 1 hour".to_owned(),
                got: format!("{delay:?}"),
            });
        }
        self.witness = Some(Box::default());
        Ok(())
    }

    /// The next request to the witness, if there is one. To be called after each tick.
    ///
    /// The node waits for one request at a time, but gives it up after some seconds. So the host
    /// must not let a request wait for earlier ones. It may repeat a write that names a version. It
    /// sends one without a version only once, retries of HTTP included: a late copy could bring
    /// back an object that was deleted.
    pub fn take_witness_request(&mut self) -> Option<WitnessRequest> {
        self.witness.as_mut()?.request.take()
    }

    /// Answers a request with what the read has found: the object, or `None` if it does not exist.
    /// The next tick acts on it.
    ///
    /// An error says in plain words why the read has failed. A write whose condition did not hold
    /// is no error. If the write has failed for another reason, and the read does not find its
    /// bytes, the answer is that reason.
    pub fn witness_found(&mut self, now: Instant, _number: u64, outcome: Result<Option<WitnessObject>, String>) {
        self.now = self.now.max(now);
        if let Some(witness) = &mut self.witness {
            witness.status.error = outcome.err();
        }
    }

    /// What the node knows about the witness; `None` if neither it nor its cluster has one.
    #[must_use]
    pub fn witness_status(&self) -> Option<WitnessStatus> {
        self.witness.as_ref().map(|witness| witness.status.clone())
    }
}
