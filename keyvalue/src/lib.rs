//! wasi:keyvalue for wasmtime hosts, on a replicated map.
