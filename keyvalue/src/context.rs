//! The state of the interfaces in one wasmtime store.

use std::fmt;
use std::sync::Arc;

use wasmtime::component::ResourceTable;

use crate::numbered_pages::NumberedPages;
use crate::{Backend, Buckets};

/// The backend and the buckets of one wasmtime store.
pub struct WasiKeyValueCtx {
    pub(crate) backend: Arc<dyn Backend>,
    pub(crate) buckets: Buckets,
    /// Number of open handles.
    pub(crate) handles: usize,
    /// Size of the keys and values in them, in bytes.
    pub(crate) handle_bytes: usize,
    pub(crate) pages: NumberedPages,
    pub(crate) last_error: Option<String>,
}

impl WasiKeyValueCtx {
    /// Makes a context. That allocates nothing, so each request can have its own.
    #[must_use]
    pub fn new(backend: Arc<dyn Backend>, buckets: Buckets) -> Self {
        Self { backend, buckets, handles: 0, handle_bytes: 0, pages: NumberedPages::default(), last_error: None }
    }

    /// The last error that the component has got. It may explain a trap.
    #[must_use]
    pub fn last_error(&self) -> Option<&str> {
        self.last_error.as_deref()
    }

    /// Size of the keys and values that the instance's `cas` handles keep in the host, in bytes.
    #[must_use]
    pub fn handle_bytes(&self) -> usize {
        self.handle_bytes
    }
}

impl fmt::Debug for WasiKeyValueCtx {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("WasiKeyValueCtx").field("buckets", &self.buckets).finish_non_exhaustive()
    }
}

/// The data of a wasmtime store implements this trait to have `wasi:keyvalue`.
pub trait WasiKeyValueView: Send {
    /// The parts of the data that the interfaces use.
    fn keyvalue(&mut self) -> WasiKeyValueCtxView<'_>;
}

/// The parts of a wasmtime store's data that the interfaces use.
#[derive(Debug)]
pub struct WasiKeyValueCtxView<'a> {
    /// The backend and the buckets.
    pub ctx: &'a mut WasiKeyValueCtx,
    /// The table of handles, which other interfaces may share.
    pub table: &'a mut ResourceTable,
}
