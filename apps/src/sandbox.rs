//! The engine of apps, and what their components may import.

mod config;
mod handles;
mod instance;
pub(crate) mod memory;
pub(crate) mod outgoing;
mod room;
pub(crate) mod scheduler;

use std::sync::Arc;

use tokio::sync::Semaphore;
use wasmtime::component::{Component, Linker};
use wasmtime::{Cache, CacheConfig, Config, Enabled, Engine, PoolingAllocationConfig, WasmBacktraceDetails};
use wasmtime_wasi_http::p2::bindings::ProxyPre;

use crate::logs::printable;
use instance::Guest;
pub(crate) use instance::{Instance, ResponseSender};
use room::Slots;
pub(crate) use room::{Room, Share};
use scheduler::Scheduler;

/// Maximum number of instances of all apps.
const INSTANCES: u32 = 1024;

/// Maximum number of elements of a table.
const TABLE_ELEMENTS: usize = 200_000;

/// The starts of the names of all interfaces that the linker has.
const PROVIDED: [&str; 9] = [
    "wasi:cli/",
    "wasi:clocks/",
    "wasi:config/",
    "wasi:filesystem/",
    "wasi:http/",
    "wasi:io/",
    "wasi:keyvalue/",
    "wasi:random/",
    "wasi:sockets/",
];

/// A compiled and linked component.
pub(crate) type Compiled = ProxyPre<Guest>;

/// The engine and its linker.
pub(crate) struct Sandbox {
    linker: Arc<Linker<Guest>>,
    scheduler: Scheduler,
    slots: Slots,
    /// One permit: a compilation uses all processors, and much memory.
    compiler: Arc<Semaphore>,
}

impl Sandbox {
    pub(crate) fn new() -> wasmtime::Result<Self> {
        let mut config = Config::new();
        config.epoch_interruption(true).wasm_backtrace_details(WasmBacktraceDetails::Disable);
        config.cache(Cache::new(CacheConfig::new()).ok()); // without it, each start compiles
        let engine = Engine::new(config.clone().allocation_strategy(pool())).or_else(|error| {
            tracing::warn!("instances of apps start more slowly, since no address space is left for a pool: {error}");
            Engine::new(&config)
        })?;
        // Runtimes of JavaScript and Python import files and sockets. An instance has no directory
        // and no address, so it can use neither.
        let mut linker = Linker::new(&engine);
        wasmtime_wasi::p2::add_to_linker_async(&mut linker)?;
        wasmtime_wasi_http::p2::add_only_http_to_linker_async(&mut linker)?;
        ukehi_keyvalue::add_to_linker_async(&mut linker)?;
        config::add_to_linker(&mut linker)?;
        let (scheduler, compiler) = (Scheduler::start(&engine)?, Arc::new(Semaphore::new(1)));
        Ok(Self { linker: Arc::new(linker), scheduler, slots: Slots::new(), compiler })
    }

    /// Compiles and links a component, on threads that inherit the low priority of the caller's.
    pub(crate) async fn compile(
        &self,
        read: impl Future<Output = Result<Vec<u8>, String>>,
    ) -> Result<Compiled, String> {
        let permit = self.compiler.clone().acquire_owned().await;
        let (linker, bytes) = (self.linker.clone(), read.await?);
        let compile = move || {
            let _permit = permit; // the compiler goes on if the caller gives up
            let threads = rayon::ThreadPoolBuilder::new().thread_name(|_| "apps-compiler".to_owned()).build();
            let threads = threads.map_err(|error| format!("no threads for the compiler: {error}"))?;
            let component = threads.install(|| Component::new(linker.engine(), &bytes));
            link(&linker, &component.map_err(|error| format!("the component does not compile: {error:#}"))?)
        };
        let compiled = tokio::task::spawn_blocking(compile).await;
        let compiled = compiled.unwrap_or_else(|error| Err(format!("the compiler has failed: {error}")));
        compiled.map_err(|reason| printable(&reason.replace('\n', " ")))
    }
}

fn link(linker: &Linker<Guest>, component: &Component) -> Result<Compiled, String> {
    let linked = linker.instantiate_pre(component).map_err(|error| {
        let kind = component.component_type();
        let imports = kind.imports(linker.engine()).map(|(name, _)| name);
        let unknown: Vec<_> = imports.filter(|name| !PROVIDED.iter().any(|start| name.starts_with(start))).collect();
        let found = if unknown.is_empty() { format!("{error:#}") } else { unknown.join(", ") };
        format!("the component has unknown imports: {found}. Apps can import WASI 0.2, wasi:keyvalue and wasi:config")
    })?;
    ProxyPre::new(linked).map_err(|error| {
        format!("the component does not export wasi:http/incoming-handler: build it for wasi:http/proxy ({error:#})")
    })
}

/// Slots for instances. They reserve address space, and use memory only while they are in use.
fn pool() -> PoolingAllocationConfig {
    let (memories, tables, modules) = (2, 8, 256);
    let mut pool = PoolingAllocationConfig::new();
    pool.total_component_instances(INSTANCES).total_stacks(INSTANCES);
    pool.max_memories_per_component(memories).max_memories_per_module(memories).total_memories(INSTANCES * memories);
    pool.max_tables_per_component(tables).max_tables_per_module(tables).total_tables(INSTANCES * tables);
    pool.max_core_instances_per_component(modules).total_core_instances(INSTANCES * modules);
    pool.max_component_instance_size(16 << 20).max_core_instance_size(4 << 20).table_elements(TABLE_ELEMENTS);
    pool.table_keep_resident(64 << 10);
    // If the kernel tells which pages an instance has written, restoring those is faster than page
    // faults in the next one.
    if PoolingAllocationConfig::is_pagemap_scan_available() {
        pool.pagemap_scan(Enabled::Auto).linear_memory_keep_resident(512 << 10);
    }
    pool
}
