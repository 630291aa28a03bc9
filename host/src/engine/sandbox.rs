//! The compiled component, and the limits of its instances.

use std::fmt;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;

use wasmtime::component::Component;
use wasmtime::{Cache, CacheConfig, Engine, EngineWeak, Instance, Module, Store};

use super::EngineError;
use super::precompiled::compiled;

/// The consensus component that this crate was built with; empty if `UKEHI_SKIP_COMPONENT=1` was
/// set.
pub static COMPONENT: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/ukehi-raft.wasm"));

/// Resource limits of an instance.
#[derive(Clone, Copy, Debug)]
pub struct SandboxLimits {
    /// The maximum memory in bytes (default 2 GiB). It contains the log and all other data of the
    /// core, so it should be at least twice the core's `max_log_bytes`.
    pub memory: usize,
    /// The time limit of a single call (default 5 s). Calls normally take microseconds, so this
    /// only ends a guest that hangs.
    pub call_deadline: Duration,
}

impl Default for SandboxLimits {
    fn default() -> Self {
        Self { memory: 2 << 30, call_deadline: Duration::from_secs(5) }
    }
}

/// A compiled component. Compilation takes time, so one sandbox serves all instances in a process,
/// including those that replace a trapped one.
#[derive(Clone)]
pub struct Sandbox {
    pub(super) component: Component,
    pub(super) limits: SandboxLimits,
    /// Whether the host performs AES and HMAC for the guest.
    pub(super) offers_aes: bool,
    /// The interval at which the engine's epoch is incremented. Deadlines of calls are counted in
    /// epochs.
    pub(super) epoch: Duration,
    /// Increments the epoch; `None` if the embedding program does so itself.
    pub(super) ticker: Option<Arc<EpochTicker>>,
}

impl Sandbox {
    /// Compiles a component, usually [`COMPONENT`]. Skips the compilation if the program embeds the
    /// component's code ([`precompile`](super::precompile)), or if an earlier run left it in
    /// wasmtime's cache, which is in the user's cache directory.
    ///
    /// # Errors
    /// [`EngineError::Load`] if the bytes are not a valid component, or this crate was built
    /// without one.
    pub fn new(component: &[u8], limits: SandboxLimits) -> Result<Self, EngineError> {
        if component.is_empty() {
            let reason = "this program was built without one: build it again without UKEHI_SKIP_COMPONENT";
            return Err(EngineError::Load(reason.to_owned()));
        }
        let engine = Engine::new(&interrupting()).map_err(load)?;
        if let Some(component) = compiled(&engine, component) {
            return Self::of(component, limits, None);
        }
        let engine = Engine::new(interrupting().cache(cache())).map_err(load)?;
        Self::of(Component::new(&engine, component).map_err(load)?, limits, None)
    }

    /// Compiles a component for an existing engine, which must have
    /// [`epoch_interruption`](wasmtime::Config::epoch_interruption) enabled, because that ends
    /// calls that hang.
    ///
    /// `epoch` is the interval at which the program increments the engine's epoch. Pass `None` only
    /// if nothing else increments it; the sandbox then does so 10 times per second. If both did,
    /// calls would time out early.
    ///
    /// ```
    /// use amaters_cluster::engine::{Sandbox, SandboxLimits, wasmtime};
    /// use amaters_cluster::{COMPONENT, EngineKind, RaftConfig, RaftNode};
    ///
    /// let engine = wasmtime::Engine::new(wasmtime::Config::new().epoch_interruption(true)).expect("it is supported");
    /// let sandbox = Sandbox::in_engine(&engine, COMPONENT, SandboxLimits::default(), None)?;
    /// let node = RaftNode::builder(RaftConfig::new(1, vec![1])).engine(EngineKind::Sandboxed(sandbox)).start()?;
    /// node.propose("SET key value")?;
    /// # Ok::<(), amaters_cluster::RaftError>(())
    /// ```
    ///
    /// # Errors
    /// As [`Sandbox::new`], or the engine does not support interruption.
    pub fn in_engine(
        engine: &Engine,
        component: &[u8],
        limits: SandboxLimits,
        epoch: Option<Duration>,
    ) -> Result<Self, EngineError> {
        if !interrupts(engine).map_err(load)? {
            let reason = "the engine never ends a call: make it with `Config::epoch_interruption(true)`";
            return Err(EngineError::Load(reason.to_owned()));
        }
        Self::of(Component::new(engine, component).map_err(load)?, limits, epoch)
    }

    fn of(component: Component, limits: SandboxLimits, epoch: Option<Duration>) -> Result<Self, EngineError> {
        let ticker = match epoch {
            Some(_) => None,
            None => Some(Arc::new(
                EpochTicker::start(component.engine())
                    .map_err(|error| EngineError::Load(format!("no thread for its deadlines: {error}")))?,
            )),
        };
        Ok(Self { component, limits, offers_aes: true, epoch: epoch.unwrap_or(EpochTicker::PERIOD), ticker })
    }

    /// The deadline of a call in epochs, rounded up by one because the current epoch has already
    /// begun.
    pub(super) fn epochs_per_call(&self) -> u64 {
        epochs(self.limits.call_deadline, self.epoch)
    }

    /// The number of epochs to add for time that the host used during a call.
    pub(super) fn epochs_for(&self, time: Duration) -> u64 {
        if time.is_zero() { 0 } else { epochs(time, self.epoch) }
    }

    /// Makes the core perform AES and HMAC inside the sandbox, in software, which is an order of
    /// magnitude slower. By default, this process performs them with hardware support, and the core
    /// passes derived keys to it. That reveals nothing, because the process gives the core its keys
    /// anyway.
    #[must_use]
    pub fn without_aes(self) -> Self {
        Self { offers_aes: false, ..self }
    }
}

impl fmt::Debug for Sandbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sandbox").field("limits", &self.limits).finish_non_exhaustive()
    }
}

/// Engine settings that allow interrupting calls.
pub(super) fn interrupting() -> wasmtime::Config {
    let mut config = wasmtime::Config::new();
    config.epoch_interruption(true);
    config
}

#[expect(clippy::needless_pass_by_value, reason = "it stands in `map_err`")]
pub(super) fn load(error: wasmtime::Error) -> EngineError {
    EngineError::Load(format!("{error:#}"))
}

/// Whether the engine's code checks the epoch: an empty function must then fail if its deadline has
/// passed.
fn interrupts(engine: &Engine) -> wasmtime::Result<bool> {
    // The text `(module (func (export "f")))`, as bytes.
    const NOTHING: &[u8] =
        b"\0asm\x01\0\0\0\x01\x04\x01\x60\0\0\x03\x02\x01\0\x07\x05\x01\x01f\0\0\x0a\x04\x01\x02\0\x0b";
    let mut store = Store::new(engine, ());
    store.set_epoch_deadline(1); // not passed yet, in case the instantiation checks it
    let instance = Instance::new(&mut store, &Module::new(engine, NOTHING)?, &[])?;
    let nothing = instance.get_typed_func::<(), ()>(&mut store, "f")?;
    store.set_epoch_deadline(0);
    Ok(nothing.call(&mut store, ()).is_err())
}

/// The cache only speeds up the start. Without a home directory or permissions, the component is
/// compiled each time.
fn cache() -> Option<Cache> {
    Cache::new(CacheConfig::new())
        .inspect_err(|error| tracing::debug!("no cache for the compiled component: {error:#}"))
        .ok()
}

/// Increments the engine's epoch, which interrupts calls that hang.
pub(super) struct EpochTicker {
    stop: Option<mpsc::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl EpochTicker {
    const PERIOD: Duration = Duration::from_millis(100);

    fn start(engine: &Engine) -> std::io::Result<Self> {
        let (stop, stopped) = mpsc::channel();
        let engine = engine.weak();
        let thread =
            std::thread::Builder::new().name("epochs".to_owned()).spawn(move || Self::run(&engine, &stopped))?;
        Ok(Self { stop: Some(stop), thread: Some(thread) })
    }

    fn run(engine: &EngineWeak, stopped: &mpsc::Receiver<()>) {
        while stopped.recv_timeout(Self::PERIOD) == Err(RecvTimeoutError::Timeout) {
            let Some(engine) = engine.upgrade() else { return };
            engine.increment_epoch();
        }
    }
}

fn epochs(deadline: Duration, epoch: Duration) -> u64 {
    let full = deadline.as_nanos().div_ceil(epoch.as_nanos().max(1));
    u64::try_from(full).unwrap_or(u64::MAX - 1).saturating_add(1)
}

impl Drop for EpochTicker {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            // The thread can't panic, and an error would have no consequence.
            let _ = thread.join();
        }
    }
}

#[cfg(test)]
impl Sandbox {
    /// The sandbox of all tests, which is compiled once. Its epoch advances only if a test
    /// increments it, and its deadline is beyond what any test adds.
    pub(crate) fn shared() -> Self {
        static SHARED: std::sync::LazyLock<Sandbox> = std::sync::LazyLock::new(|| {
            let limits = SandboxLimits { call_deadline: Duration::from_secs(3600), ..SandboxLimits::default() };
            Sandbox { ticker: None, ..Sandbox::new(COMPONENT, limits).expect("the component loads") }
        });
        SHARED.clone()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    #[test]
    fn a_sandbox_increments_its_epoch_by_itself() {
        // The texts `(component)` and `(module (func (export "f")))`, as bytes.
        const EMPTY: &[u8] = b"\0asm\x0d\0\x01\0";
        const NOTHING: &[u8] =
            b"\0asm\x01\0\0\0\x01\x04\x01\x60\0\0\x03\x02\x01\0\x07\x05\x01\x01f\0\0\x0a\x04\x01\x02\0\x0b";
        let sandbox = Sandbox::new(EMPTY, SandboxLimits::default()).expect("it is a component");
        let engine = sandbox.component.engine();
        let (mut store, module) = (Store::new(engine, ()), Module::new(engine, NOTHING).expect("it is a module"));
        store.set_epoch_deadline(1 << 32);
        let instance = Instance::new(&mut store, &module, &[]).expect("it has no imports");
        let nothing = instance.get_typed_func::<(), ()>(&mut store, "f").expect("it is exported");
        store.set_epoch_deadline(2);
        let end = Instant::now() + Duration::from_secs(60);
        while nothing.call(&mut store, ()).is_ok() {
            assert!(Instant::now() < end, "the deadline never passes");
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    #[test]
    fn a_deadline_is_never_shortened() {
        for (deadline, expected) in [(1, 2), (100, 2), (101, 3)] {
            assert_eq!(epochs(Duration::from_millis(deadline), EpochTicker::PERIOD), expected);
        }
    }

    #[test]
    fn an_invalid_component_is_reported() {
        let said = |bytes: &[u8]| Sandbox::new(bytes, SandboxLimits::default()).expect_err("refused").to_string();
        assert!(said(b"").contains("built without one"));
        assert!(said(b"not wasm").starts_with("the component can't be loaded: "));
    }

    #[test]
    fn an_engine_without_interruption_is_refused() {
        let lent = |interrupts| {
            let engine = Engine::new(wasmtime::Config::new().epoch_interruption(interrupts)).expect("it is supported");
            let component = b"(component)";
            Sandbox::in_engine(&engine, component, SandboxLimits::default(), None).expect_err("refused").to_string()
        };
        assert!(lent(false).contains("epoch_interruption(true)"));
        assert!(!lent(true).contains("epoch_interruption"), "then it is the component that is none");
    }
}
