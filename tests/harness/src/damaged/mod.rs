//! Generates damaged files from a string of bytes, and reads them: for the fuzzer, and to reproduce
//! its findings.
//!
//! [`journal`] and [`snapshot`] first generate intact files from the documented formats, and know
//! their content. Then they damage these at random, without repairing checksums. Some files contain
//! valid parts that no node would write; those must only not cause a panic, a hang or invented
//! data.
//!
//! `fuzz/` compiles the two files too, with its own versions of the modules that they need.

pub mod journal;
pub mod snapshot;

use amaters_cluster::wal;

#[path = "../../../sim/src/fuzzing/bytes.rs"]
mod bytes;
