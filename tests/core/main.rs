//! Tests of the consensus core, on simulated clocks, disks and networks. They need no host.

mod bootstrap;
mod catch_up;
mod copies;
mod failures;
mod fencing;
mod fuzz_corpus;
mod hazards;
mod members;
mod model;
mod mutations;
mod paper;
mod released_messages;
mod scripts;
mod sealing;
mod simulation;
mod slow_disks;
mod snapshots;
mod state_digests;
mod time;
mod transfers;
mod uneven_memory;
mod upgrades;
mod witness;
