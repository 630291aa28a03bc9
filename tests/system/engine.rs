//! Compiles components for tests that call them directly.

use std::sync::LazyLock;

use wasmtime::component::Component;
use wasmtime::{Cache, CacheConfig, Config, Engine};

/// Compiles a component of the build, or takes it from wasmtime's cache.
pub(crate) fn compile(name: &str) -> Component {
    static ENGINE: LazyLock<Engine> = LazyLock::new(|| cached(&mut Config::new()));
    Component::from_file(&ENGINE, ukehi_harness::built::component(name)).expect("the component is valid")
}

/// An engine that uses wasmtime's cache, if the user has one.
pub(crate) fn cached(config: &mut Config) -> Engine {
    Engine::new(config.cache(Cache::new(CacheConfig::new()).ok())).expect("the settings are valid")
}
