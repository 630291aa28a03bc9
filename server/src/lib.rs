//! The program `ukehi`: a replicated key-value store that speaks Redis' protocol.
//!
//! The library [`amaters_cluster`] implements the node. This crate adds the command line ([`cli`]),
//! the server for Redis clients ([`resp`]), a [`client`], the HTTP server for operators
//! ([`admin`]), and subscriptions to [`changes`] of keys, which both servers offer.

#![cfg_attr(test, recursion_limit = "256")] // a test has a large JSON literal

pub mod admin;
mod apps;
pub mod changes;
pub mod cli;
pub mod client;
pub mod resp;
mod socket;
mod version;

pub use socket::Port;
