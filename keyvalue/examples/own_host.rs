//! A wasmtime host that serves an HTTP component, and gets replicated `wasi:keyvalue` by one call.
//!
//! ```sh
//! cargo run --example own_host -- counter.wasm 127.0.0.1:8000 --data-dir data
//! cargo run --example own_host -- counter.wasm 127.0.0.1:8000 --cluster 127.0.0.1:6391
//! ```

use std::sync::Arc;

use amaters_cluster::RaftNode;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use ukehi_keyvalue::{Backend, Buckets, NodeBackend, RemoteBackend, RemoteOptions};
use ukehi_keyvalue::{WasiKeyValueCtx, WasiKeyValueCtxView, WasiKeyValueView};
use wasmtime::component::{Component, Linker, ResourceTable};
use wasmtime::{Engine, Result, Store, bail};
use wasmtime_wasi::{WasiCtx, WasiCtxView, WasiView};
use wasmtime_wasi_http::io::TokioIo;
use wasmtime_wasi_http::p2::bindings::ProxyPre;
use wasmtime_wasi_http::p2::bindings::http::types::Scheme;
use wasmtime_wasi_http::p2::body::HyperOutgoingBody;
use wasmtime_wasi_http::{Error as HttpError, RequestOptions, WasiBody, WasiHttpHooks};
use wasmtime_wasi_http::{WasiHttpCtx, WasiHttpCtxView, WasiHttpView};

const USAGE: &str = "usage: own_host COMPONENT ADDRESS (--data-dir FOLDER | --cluster ADDRESS,ADDRESS,…)";

fn main() -> Result<()> {
    let args: Vec<_> = std::env::args().skip(1).collect();
    let [file, address, flag, place] = &args[..] else { bail!(USAGE) };

    let engine = Engine::default();
    let mut linker = Linker::new(&engine);
    wasmtime_wasi::p2::add_to_linker_async(&mut linker)?;
    wasmtime_wasi_http::p2::add_only_http_to_linker_async(&mut linker)?;
    ukehi_keyvalue::add_to_linker_async(&mut linker)?; // the one call
    let app = ProxyPre::new(linker.instantiate_pre(&Component::from_file(&engine, file)?)?)?;

    let node; // runs until it is dropped
    let backend: Arc<dyn Backend> = match flag.as_str() {
        "--data-dir" => {
            node = RaftNode::open(place)?;
            Arc::new(NodeBackend::new(node.handle()))
        }
        "--cluster" => Arc::new(RemoteBackend::new(RemoteOptions::new(place.split(',')))?),
        _ => bail!(USAGE),
    };
    tokio::runtime::Runtime::new()?.block_on(serve(address, app, backend))
}

async fn serve(address: &str, app: ProxyPre<State>, backend: Arc<dyn Backend>) -> Result<()> {
    let listener = TcpListener::bind(address).await?;
    println!("http://{}", listener.local_addr()?);
    loop {
        let (socket, _) = listener.accept().await?;
        let (app, backend) = (app.clone(), Arc::clone(&backend));
        let service = service_fn(move |request| answer(app.clone(), Arc::clone(&backend), request));
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(socket), service));
    }
}

/// Runs a new instance for the request.
async fn answer(
    app: ProxyPre<State>,
    backend: Arc<dyn Backend>,
    request: Request<Incoming>,
) -> Result<Response<HyperOutgoingBody>> {
    let state = State {
        keyvalue: WasiKeyValueCtx::new(backend, Buckets::new().allow("default", "example:")),
        wasi: WasiCtx::builder().inherit_stderr().build(),
        http: WasiHttpCtx::new(),
        hooks: NoOutgoingRequests,
        table: ResourceTable::new(),
    };
    let mut store = Store::new(app.engine(), state);
    let (sender, response) = oneshot::channel();
    let request = store.data_mut().http().new_incoming_request(Scheme::Http, request)?;
    let out = store.data_mut().http().new_response_outparam(sender)?;
    let instance = app.instantiate_async(&mut store).await?;
    // The instance goes on writing the body after the headers have left.
    tokio::spawn(async move {
        if let Err(error) = instance.wasi_http_incoming_handler().call_handle(store, request, out).await {
            eprintln!("{error:?}");
        }
    });
    Ok(response.await??)
}

struct State {
    keyvalue: WasiKeyValueCtx,
    wasi: WasiCtx,
    http: WasiHttpCtx,
    hooks: NoOutgoingRequests,
    table: ResourceTable,
}

impl WasiKeyValueView for State {
    fn keyvalue(&mut self) -> WasiKeyValueCtxView<'_> {
        WasiKeyValueCtxView { ctx: &mut self.keyvalue, table: &mut self.table }
    }
}

impl WasiView for State {
    fn ctx(&mut self) -> WasiCtxView<'_> {
        WasiCtxView { ctx: &mut self.wasi, table: &mut self.table }
    }
}

impl WasiHttpView for State {
    fn http(&mut self) -> WasiHttpCtxView<'_> {
        WasiHttpCtxView { ctx: &mut self.http, table: &mut self.table, hooks: &mut self.hooks }
    }
}

struct NoOutgoingRequests;

type Pending<T> = Box<dyn Future<Output = Result<T, HttpError>> + Send>;

impl WasiHttpHooks for NoOutgoingRequests {
    fn send_request(
        &mut self,
        _: Request<WasiBody>,
        _: Option<RequestOptions>,
        _: Pending<()>,
    ) -> Pending<(Response<WasiBody>, Pending<()>)> {
        Box::new(async { Err(HttpError::HttpRequestDenied) })
    }
}
