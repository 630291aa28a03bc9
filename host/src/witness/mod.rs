//! The witness: one small object in storage with conditional writes, which lets either of two
//! nodes go on when the other one fails. While both run, each writes it only after its start, to
//! prove that it can.
//!
//! Give both nodes the same object with [`RaftNodeBuilder::witness`](crate::RaftNodeBuilder::witness).
//! The crate `ukehi-witness` has one in S3, GCS, Azure or an HTTP server. Implement [`Witness`] for
//! other storage, such as a row of a database.
//!
//! ```
//! use amaters_cluster::witness::{MemoryWitness, WitnessState};
//! use amaters_cluster::{MemoryNetwork, RaftConfig, RaftError, RaftNode};
//!
//! let (network, witness) = (MemoryNetwork::default(), MemoryWitness::default());
//! let start = |id: u64| {
//!     let network = network.clone();
//!     RaftNode::builder(RaftConfig::new(id, vec![1, 2]))
//!         .network(move |inlet| Ok(network.join(id.into(), inlet)))
//!         .witness(witness.clone())
//!         .start()
//! };
//! let (one, two) = (start(1)?, start(2)?);
//! // Both nodes are needed to set the object up.
//! while two.witness_status()?.is_none_or(|witness| witness.state != WitnessState::Ready) {
//!     std::thread::sleep(std::time::Duration::from_millis(10));
//! }
//!
//! drop(one);
//! // Node 2 turns to the witness after a second. Until then, requests may fail.
//! while two.propose("SET motto durable").is_err() {}
//! assert_eq!(two.witness_status()?.map(|witness| witness.state), Some(WitnessState::Alone));
//! # Ok::<(), RaftError>(())
//! ```

mod atomicity;
mod memory;
mod metrics;
mod request;

pub use amaters_cluster_core::witness::{
    DEFAULT_DELAY, MAX_DELAY, WitnessObject, WitnessRequest, WitnessState, WitnessStatus, WitnessWrite,
};
pub(crate) use atomicity::AtomicityCheck;
pub use memory::MemoryWitness;
pub use metrics::witness_metrics;
pub(crate) use request::{AnyWitness, WitnessOutcome};

/// Why a request to a witness has failed. Its text goes to the log and the status, so it must not
/// contain secrets.
pub type WitnessError = Box<dyn std::error::Error + Send + Sync>;

/// One object of less than 100 bytes, which can be replaced on the condition that it has not
/// changed. It holds no data and no keys.
///
/// **The storage must check the condition and write in one atomic step, and must never lose a write
/// that a read has returned.** Otherwise both nodes may act alone, and acknowledged writes are lost.
/// Requests may fail, or take effect after they have failed. Reads may be stale.
///
/// Before its first write, a node checks the storage with rounds of parallel writes that don't change
/// the object's meaning. It refuses storage that answers [`WriteOutcome::Written`] to two writes of one
/// version. A round counts only if the other writes return [`WriteOutcome::Conflict`], and no error.
///
/// The methods run on a tokio runtime with one thread, which the node starts for them. Several may
/// run at once, and each is dropped after 15 s. Move blocking calls to
/// [`spawn_blocking`](tokio::task::spawn_blocking).
pub trait Witness: Send + Sync + 'static {
    /// Reads the object with its version; `None` if it does not exist. Different contents must have
    /// different versions, also after the object was deleted.
    fn read(&self) -> impl Future<Output = Result<Option<WitnessObject>, WitnessError>> + Send;

    /// Writes the object if its version is still `replaces`. If that is `None`, writes it only if it
    /// does not exist.
    ///
    /// Don't repeat a failed write: the node reads the object, and decides what to do.
    fn write(
        &self,
        replaces: Option<&str>,
        bytes: &[u8],
    ) -> impl Future<Output = Result<WriteOutcome, WitnessError>> + Send;

    /// Whether the node may skip its rounds of parallel writes, since the storage's maker guarantees
    /// atomic conditions. By default, it may not.
    fn is_known_to_be_atomic(&self) -> bool {
        false
    }
}

/// The answer to a conditional write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteOutcome {
    /// The object has the new content.
    Written,
    /// The condition did not hold, and nothing was changed.
    Conflict,
}
