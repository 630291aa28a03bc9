//! An instance of an app, for one run of one request.

use std::collections::BTreeMap;
use std::sync::Arc;

use hyper::http::uri::Scheme;
use hyper::{Request, Response};
use tokio::sync::oneshot;
use ukehi_keyvalue::{Backend, WasiKeyValueCtx, WasiKeyValueCtxView, WasiKeyValueView};
use wasmtime::component::ResourceTable;
use wasmtime::{Store, UpdateDeadline};
use wasmtime_wasi::{WasiCtx, WasiCtxView, WasiView};
use wasmtime_wasi_http::p2::bindings::http::types::{self, ErrorCode};
use wasmtime_wasi_http::{WasiBody, WasiHttpCtx, WasiHttpCtxView, WasiHttpView};

use super::Room;
use super::handles::{HandleMemory, MAX_HEADER_BYTES, MESSAGE_BYTES};
use super::memory::Limiter;
use super::outgoing::Hooks;
use crate::logs::Output;
use crate::request::failure::{Failure, Reason};

// These limit the memory and the time that an instance makes its host use.
const MAX_HANDLES: usize = 4096;
const MAX_RANDOM_BYTES: u64 = 1 << 20;
const MAX_ARGUMENT_BYTES: usize = 32 << 20;

/// Receives the head of an instance's response.
pub(crate) type ResponseSender = oneshot::Sender<Result<Response<WasiBody>, ErrorCode>>;

/// The host's state of an instance.
pub(crate) struct Guest {
    table: ResourceTable,
    wasi: WasiCtx,
    http: WasiHttpCtx,
    hooks: Hooks,
    keyvalue: WasiKeyValueCtx,
    pub(super) config: Arc<BTreeMap<String, String>>,
    limiter: Limiter,
    handles: HandleMemory,
}

impl Guest {
    fn count_handles(&mut self) {
        self.handles.update(&mut self.table, self.keyvalue.handle_bytes());
    }

    /// The result of a call. A trap is described with the last error of the store.
    fn outcome<T>(&self, result: wasmtime::Result<T>) -> Result<T, Failure> {
        self.handles.check()?;
        result.map_err(|error| {
            error.downcast_ref::<Failure>().cloned().unwrap_or_else(|| {
                let store = self.keyvalue.last_error().map(|it| format!("\nthe last error of wasi:keyvalue: {it}"));
                let frames = error.downcast_ref::<wasmtime::WasmBacktrace>().map(|frames| format!("\n{frames}"));
                let details =
                    format!("{}{}{}", error.root_cause(), store.unwrap_or_default(), frames.unwrap_or_default());
                Failure::new(Reason::Trap, "the app has trapped").with_details(details)
            })
        })
    }
}

/// A store with its place in the pool.
pub(crate) struct Instance<'a> {
    store: Store<Guest>,
    /// After the store, since fields are dropped in order.
    room: Room<'a>,
}

impl<'a> Instance<'a> {
    pub(crate) fn new(room: Room<'a>, backend: Arc<dyn Backend>, output: &Output) -> Self {
        let app = room.app;
        let mut wasi = WasiCtx::builder();
        wasi.stdout(output.stream("stdout")).stderr(output.stream("stderr")).max_random_size(MAX_RANDOM_BYTES);
        wasi.allow_tcp(false).allow_udp(false).allow_ip_name_lookup(false);
        let mut guest = Guest {
            table: ResourceTable::new(),
            wasi: wasi.build(),
            http: WasiHttpCtx::new(),
            hooks: Hooks { outgoing: app.outgoing.clone(), monitor: app.monitor.clone() },
            keyvalue: WasiKeyValueCtx::new(backend, app.buckets.clone()),
            config: app.config.clone(),
            limiter: Limiter { limit: app.settings().memory, reservation: app.memory.reserve() },
            handles: HandleMemory::new(app.memory.reserve()),
        };
        guest.table.set_max_capacity(MAX_HANDLES);
        guest.http.set_field_size_limit(MAX_HEADER_BYTES);
        let mut store = Store::new(app.component.engine(), guest);
        store.limiter(|guest| &mut guest.limiter);
        store.set_hostcall_fuel(MAX_ARGUMENT_BYTES);
        store.set_epoch_deadline(1);
        store.epoch_deadline_callback(|store| {
            store.data().handles.check()?;
            // Tokio's own yield lets the thread look at sockets and timers first.
            Ok(UpdateDeadline::YieldCustom(1, Box::pin(tokio::task::yield_now())))
        });
        Self { store, room }
    }

    /// Instantiates the component without a request. Returns the bytes that it needs with one response.
    pub(crate) async fn start(&mut self) -> Result<u64, Failure> {
        let Room { sandbox, app, .. } = self.room;
        let result = sandbox.scheduler.run(&app.share.queue, app.component.instantiate_async(&mut self.store)).await;
        self.store.data().outcome(result)?;
        Ok(self.store.data().limiter.reservation.bytes() + MESSAGE_BYTES as u64)
    }

    /// Instantiates the component, and calls its handler.
    pub(crate) async fn handle(&mut self, request: Request<WasiBody>, response: ResponseSender) -> Result<(), Failure> {
        let is_secure = request.extensions().get() == Some(&Scheme::HTTPS);
        let scheme = if is_secure { types::Scheme::Https } else { types::Scheme::Http };
        let (store, Room { sandbox, app, .. }) = (&mut self.store, &self.room);
        let call = async {
            let request = store.data_mut().http().new_incoming_request(scheme, request)?;
            let response = store.data_mut().http().new_response_outparam(response)?;
            let proxy = app.component.instantiate_async(&mut *store).await?;
            proxy.wasi_http_incoming_handler().call_handle(store, request, response).await
        };
        let result = sandbox.scheduler.run(&app.share.queue, call).await;
        self.store.data().outcome(result)
    }
}

impl WasiView for Guest {
    fn ctx(&mut self) -> WasiCtxView<'_> {
        self.count_handles();
        WasiCtxView { ctx: &mut self.wasi, table: &mut self.table }
    }
}

impl WasiHttpView for Guest {
    fn http(&mut self) -> WasiHttpCtxView<'_> {
        self.count_handles();
        WasiHttpCtxView { ctx: &mut self.http, table: &mut self.table, hooks: &mut self.hooks }
    }
}

impl WasiKeyValueView for Guest {
    fn keyvalue(&mut self) -> WasiKeyValueCtxView<'_> {
        self.count_handles();
        WasiKeyValueCtxView { ctx: &mut self.keyvalue, table: &mut self.table }
    }
}
