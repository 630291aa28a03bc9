//! The core as the component in its sandbox, behind the same steps as the native one.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use amaters_cluster::engine::wasmtime::{self, Cache, CacheConfig};
use amaters_cluster::engine::{
    COMPONENT, Clock, ClockAndRandom, Driver, Engine as _, Sandbox, SandboxLimits, WasmEngine,
};
use amaters_cluster_core::{Config, Effect, Input, Instant, NodeState, Timestamp};

use crate::cluster::{Core, wall_time};

/// Compiled for all processors of this architecture. So valgrind, which pretends to be another one,
/// finds the code in wasmtime's cache, and need not compile it.
static SANDBOX: LazyLock<Sandbox> = LazyLock::new(|| {
    let mut config = wasmtime::Config::new();
    let mut cache = CacheConfig::new();
    // Otherwise, a thread compresses the code again after some uses, and its instructions count.
    cache.with_optimized_compression_usage_counter_threshold(u64::MAX);
    cache.with_directory(std::env::current_exe().expect("a program knows its path").with_file_name("cost-cache"));
    config.epoch_interruption(true).cache(Some(Cache::new(cache).expect("the folder can be written")));
    config.target(&format!("{}-unknown-linux-gnu", std::env::consts::ARCH)).expect("wasmtime supports it");
    let engine = wasmtime::Engine::new(&config).expect("the settings are valid");
    // No thread increments the epoch, since its instructions would count.
    Sandbox::in_engine(&engine, COMPONENT, SandboxLimits::default(), Some(Duration::from_secs(1))).expect("it is valid")
});

/// An instance of the component, and the inputs of its next turn.
pub(crate) struct SandboxedCore {
    engine: WasmEngine<Collector>,
    clock: Arc<SetClock>,
    inputs: Vec<Input>,
}

impl Core for SandboxedCore {
    /// Without encryption, whose instructions depend on the processor.
    fn start(config: Config) -> Self {
        let clock = Arc::new(SetClock::default());
        let ambient = ClockAndRandom { clock: clock.clone(), seed: Some(config.seed) };
        let config = Config { encryption: None, ..config };
        let mut engine = WasmEngine::new(&SANDBOX, &config, Collector::default(), ambient).expect("it is valid");
        engine.start().expect("there is no journal");
        Self { engine, clock, inputs: Vec::new() }
    }

    fn step(&mut self, now: Instant, input: Input, effects: &mut Vec<Effect>) {
        if !matches!(input, Input::Tick) {
            return self.inputs.push(input);
        }
        self.clock.0.store(now.0, Ordering::Relaxed);
        self.engine.turn(std::mem::take(&mut self.inputs)).expect("the component does not trap");
        effects.append(&mut self.engine.driver().0);
    }

    fn leads(&mut self) -> bool {
        self.engine.status().expect("the component does not trap").state == NodeState::Leader
    }
}

#[derive(Default)]
struct Collector(Vec<Effect>);

impl Driver for Collector {
    fn carry_out(&mut self, effect: Effect) -> Vec<Input> {
        self.0.push(effect);
        Vec::new()
    }
}

/// A clock that shows the time of the current turn.
#[derive(Default)]
struct SetClock(AtomicU64);

impl Clock for SetClock {
    fn now(&self) -> Instant {
        Instant(self.0.load(Ordering::Relaxed))
    }

    fn wall_time(&self) -> Timestamp {
        wall_time(self.now())
    }
}
