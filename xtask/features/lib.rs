//! This crate has no code, and nothing depends on it.
//!
//! Cargo gives a dependency the features that the selected packages ask for, and builds it again,
//! with all that depends on it, if they change. Every quick build selects this package, which asks
//! for the features of all of them. A test in `xtask/src/quick_build.rs` names those that are
//! missing.
//!
//! Releases and benchmarks select `--package ukehi`, so that they get no features that only tests need.
