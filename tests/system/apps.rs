//! Apps on clusters of real processes. `cargo xtask apps` builds the components in `guests/`.
#![cfg(unix)]

mod cluster;
mod deployment;
mod http;
mod limits;
mod rights;
mod transactions;
