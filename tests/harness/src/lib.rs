//! What the system tests and the benchmarks share.
//!
//! - [`process`]: clusters of real processes; [`certificates`] for them; [`apps`]: clusters that serve apps.
//! - [`timeouts`] of nodes: long ones for tests, and those of the product for benchmarks.
//! - [`built`]: the paths of programs and components; [`files`]: copies of directories.
//! - [`load`]: clients that record acknowledged writes; [`counting_clients`]: clients that record
//!   errors and pauses; [`pooled_client`]: clients with a connection pool; [`greedy`]: clients that
//!   request large answers; [`closed_loop`]: clients that measure latencies.
//! - [`limit`]: a cluster that shows what a machine allows.
//! - [`damage`], [`ram_disk`] and [`slow_disk`]: damaged, full and slow disks; [`slow_link`]: slow
//!   networks.
//! - [`damaged`]: damaged journals and snapshots generated from a string of bytes, and checks that
//!   read them.
//! - [`external_programs`]: test programs in other languages.

#![forbid(unsafe_code)]

pub mod apps;
pub mod built;
pub mod certificates;
pub mod closed_loop;
mod connections;
pub mod counting_clients;
pub mod damage;
pub mod damaged;
pub mod external_programs;
pub mod files;
pub mod greedy;
pub mod limit;
pub mod load;
pub mod pooled_client;
pub mod process;
pub mod ram_disk;
pub mod slow_disk;
pub mod slow_link;
pub mod stop;
pub mod timeouts;
