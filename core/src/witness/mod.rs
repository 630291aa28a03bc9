//! The witness: one small object in storage with conditional writes, which lets either of two
//! voters go on when the other one fails.
//!
//! For a host the object is a register: bytes with a version. The host
//!
//! 1. calls [`Node::enable_witness`](crate::Node::enable_witness) before the node starts,
//! 2. calls [`Node::take_witness_request`](crate::Node::take_witness_request) after each tick, and
//!    executes the request without blocking the node,
//! 3. passes the outcome to [`Node::witness_found`](crate::Node::witness_found).
//!
//! Requests may be lost or late, and reads may be stale. Only the condition of a write has to hold.
//! The documentation of `node/witness/mod.rs` has the rules.

mod naming;
mod record;
mod status;

use std::time::Duration;

pub use record::{WitnessId, WitnessRecord};
pub use status::{WitnessState, WitnessStatus};

/// The usual time for which the other voter has to be silent before a node turns to the witness.
pub const DEFAULT_DELAY: Duration = Duration::from_secs(1);

/// The longest such time.
pub const MAX_DELAY: Duration = Duration::from_secs(3600);

/// The object, as it was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WitnessObject {
    /// What the storage compares in a conditional write, such as an `ETag`. The node only hands it
    /// back.
    pub version: String,
    /// The content.
    pub bytes: Vec<u8>,
}

/// A conditional write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WitnessWrite {
    /// The write may only replace this version. Without one, it may only create the object.
    pub version: Option<String>,
    /// The new content: less than 100 bytes.
    pub bytes: Vec<u8>,
}

/// A read of the object, with or without a write before it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WitnessRequest {
    /// Identifies the request in [`Node::witness_found`](crate::Node::witness_found).
    pub number: u64,
    /// The write, if there is one. The host sends it, and then reads the object, whatever the
    /// answer was.
    pub write: Option<WitnessWrite>,
}
