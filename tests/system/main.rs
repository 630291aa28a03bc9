//! Tests of the library and of the program `ukehi`, with real processes, sockets and files.
//!
//! Tests that need more than Rust are ignored, with the reason. `cargo xtask test --all` runs them.
//!
//! All tests share one process, and run beside each other on a machine that may be busy. So they
//! wait for events and measure no times, and their nodes have long
//! [timeouts](ukehi_harness::timeouts).

#![cfg(unix)]

mod app_examples;
mod apps;
mod archive;
mod backup;
mod bad_input;
mod changed_addresses;
mod clients;
mod cloned_disks;
mod contract;
mod databases;
mod deploy;
mod embedding;
mod engine;
mod engine_parity;
mod failing_disks;
mod failures;
mod fencing;
mod full_disk;
mod fuzz_corpus;
mod greedy_clients;
mod heavy_clients;
mod keys;
mod keyvalue;
mod library;
mod limit;
mod lost_disks;
mod namespaces;
mod operation;
mod processes;
mod readme;
mod restarts;
mod restored_cluster;
mod sessions;
mod state_digests;
mod status_page;
mod storage;
mod tls;
mod transactions;
mod uneven_memory;
mod version;
mod watch;
mod witness;
