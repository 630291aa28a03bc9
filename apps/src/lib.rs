//! Runs `wasi:http` components on a Ukehi cluster.
//!
//! [`Deployments`] changes the *catalog*: components, versions and settings, which are keys of the
//! map's reserved database. So they are replicated, and part of snapshots and backups.
//!
//! An [`AppServer`] follows the catalog, compiles its components, and serves them on a port. It has
//! its own threads and its own wasmtime engine, and reaches the node only through a `Handle`.
//!
//! One node runs a request, in a new instance. The request reads that node's state, and its writes
//! stay in memory. Then the log gets one command with what it has read and written. Each node checks
//! the reads and applies the writes, so apps need not be deterministic. The response leaves after
//! that; if a check fails, the request runs again.

mod app;
mod catalog;
mod cluster;
mod follower;
mod logs;
mod metrics;
mod port;
mod reads;
mod request;
mod routes;
mod sandbox;
mod server;
mod settings;
mod single_operations;
mod transaction;

pub use catalog::deployments::{CHUNK_BYTES, Deployment, Deployments, Error, MAX_COMPONENT_BYTES, sha256};
pub use catalog::views::{Accepted, AppView, AppsView, ChangeView, VersionView};
pub use logs::{LogLine, LogPage};
pub use metrics::Traffic;
pub use server::{AppServer, Observer, ServerOptions};
pub use settings::{Settings, check_name};

/// Locks a mutex. A panic of one request must not fail the others.
fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}

/// The present Unix time in milliseconds.
fn unix_time_ms() -> u64 {
    let elapsed = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX)
}
