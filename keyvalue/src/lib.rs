//! `wasi:keyvalue` for wasmtime hosts, on a replicated map.
//!
//! [`add_to_linker_async`] and [`add_to_linker_sync`] add `store`, `atomics` and `batch` of
//! `wasi:keyvalue@0.2.0-draft2` and `@0.2.0-draft` to a linker. The data of each wasmtime store
//! has a [`WasiKeyValueCtx`], which names a [`Backend`] and the [`Buckets`] that the component may
//! open. The data is in a node in the same process ([`NodeBackend`]) or, with the feature `remote`, in
//! a cluster that runs elsewhere (`RemoteBackend`).
//!
//! ```no_run
//! use std::sync::Arc;
//!
//! use amaters_cluster::RaftNode;
//! use ukehi_keyvalue::{Buckets, NodeBackend, WasiKeyValueCtx, WasiKeyValueCtxView, WasiKeyValueView};
//! use wasmtime::component::{Linker, ResourceTable};
//! use wasmtime::{Engine, Store};
//!
//! struct State {
//!     keyvalue: WasiKeyValueCtx,
//!     table: ResourceTable,
//! }
//!
//! impl WasiKeyValueView for State {
//!     fn keyvalue(&mut self) -> WasiKeyValueCtxView<'_> {
//!         WasiKeyValueCtxView { ctx: &mut self.keyvalue, table: &mut self.table }
//!     }
//! }
//!
//! # fn main() -> wasmtime::Result<()> {
//! let engine = Engine::default();
//! let mut linker = Linker::<State>::new(&engine);
//! ukehi_keyvalue::add_to_linker_async(&mut linker)?;
//!
//! let node = RaftNode::open("data")?;
//! let backend = Arc::new(NodeBackend::new(node.handle()));
//! let keyvalue = WasiKeyValueCtx::new(backend, Buckets::new().allow("default", "shop:"));
//! let store = Store::new(&engine, State { keyvalue, table: ResourceTable::new() });
//! # Ok(())
//! # }
//! ```

mod backend;
mod bindings;
mod buckets;
mod context;
pub mod cursor;
mod error;
pub mod limits;
mod node;
mod numbered_pages;
mod operations;
#[cfg(feature = "remote")]
mod remote;

use wasmtime::component::Linker;

/// Implementations of [`Backend`] need this attribute.
pub use async_trait::async_trait;
pub use backend::{Backend, KeyPage, Swap};
pub use buckets::Buckets;
pub use context::{WasiKeyValueCtx, WasiKeyValueCtxView, WasiKeyValueView};
pub use error::{Error, Result};
pub use node::{NodeBackend, Scan};
#[cfg(feature = "remote")]
pub use remote::{RemoteBackend, RemoteOptions, SetupError};

/// Adds `wasi:keyvalue` to a linker whose components are called asynchronously.
///
/// # Errors
/// The linker has these interfaces already.
pub fn add_to_linker_async<T: WasiKeyValueView + 'static>(linker: &mut Linker<T>) -> wasmtime::Result<()> {
    bindings::asynchronous::draft2::add_to_linker(linker)?;
    bindings::asynchronous::draft::add_to_linker(linker)
}

/// Adds `wasi:keyvalue` to a linker whose components are called synchronously. Each operation
/// blocks the calling thread, which must not be one of the node's own.
///
/// # Errors
/// The linker has these interfaces already.
pub fn add_to_linker_sync<T: WasiKeyValueView + 'static>(linker: &mut Linker<T>) -> wasmtime::Result<()> {
    bindings::blocking::draft2::add_to_linker(linker)?;
    bindings::blocking::draft::add_to_linker(linker)
}
