//! Test infrastructure of the core. It does not need the host, so it builds in less than a minute.
//!
//! - [`cluster`]: real nodes with simulated clocks, [disks](disk) and network. Tests control each
//!   step.
//! - [`sim`]: random runs of such a cluster from a seed. They check Raft's safety properties after
//!   each step.
//! - [`copies`]: random runs in which nodes are cloned, moved, and started anew.
//! - [`model`]: a model checker, which explores all states of a small cluster.
//! - [`fuzzing`]: a node whose inputs come from a fuzzer's bytes.
//! - [`mutations`]: shows that a test detects a deliberate bug.
//! - [`script`]: scripted scenarios with reviewed output.

#![forbid(unsafe_code)]

pub mod cluster;
pub mod copies;
pub mod disk;
pub mod fuzzing;
pub mod model;
pub mod mutations;
mod render;
pub mod script;
pub mod sim;

/// Whether tests run their searches completely, which takes several times as long.
#[must_use]
pub fn long_searches() -> bool {
    std::env::var_os("LONG_SEARCHES").is_some()
}
