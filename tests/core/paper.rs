//! Tests of the Raft paper's claims. Each test drives a single node by hand and checks that it
//! reacts as the paper specifies.
//!
//! Section numbers refer to the extended version of "In Search of an Understandable Consensus
//! Algorithm". Tests of claims that only the dissertation makes ("Consensus: Bridging Theory and
//! Practice") say so.

mod availability;
mod check_quorum;
mod commitment;
mod elections;
mod figure_8;
mod leases;
mod membership;
mod messages;
mod pre_vote;
mod reads;
mod replication;
mod sessions;
mod subject;
mod terms;
mod transfer;
mod votes;
