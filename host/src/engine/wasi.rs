//! The three functions of WASI that the component imports: two clocks, and random numbers.
//!
//! The crate `wasmtime-wasi` has them, too, but takes a minute to compile.

use wasmtime::Result;
use wasmtime::component::{HasSelf, Linker};

use super::bindings::wasi::clocks::{monotonic_clock, wall_clock};
use super::bindings::wasi::random::random;
use super::imports::InstanceState;
use super::{ClockAndRandom, Driver};

pub(super) fn link_wasi<D: Driver>(linker: &mut Linker<InstanceState<D>>) -> Result<()> {
    monotonic_clock::add_to_linker::<_, HasSelf<_>>(linker, |host| &mut host.ambient)?;
    wall_clock::add_to_linker::<_, HasSelf<_>>(linker, |host| &mut host.ambient)?;
    random::add_to_linker::<_, HasSelf<_>>(linker, |host| &mut host.ambient)
}

impl monotonic_clock::Host for ClockAndRandom {
    fn now(&mut self) -> Result<u64> {
        Ok(self.clock.now().0)
    }
}

impl wall_clock::Host for ClockAndRandom {
    fn now(&mut self) -> Result<wall_clock::Datetime> {
        let time = std::time::Duration::from_millis(self.clock.wall_time().0);
        Ok(wall_clock::Datetime { seconds: time.as_secs(), nanoseconds: time.subsec_nanos() })
    }
}

impl random::Host for ClockAndRandom {
    fn get_random_u64(&mut self) -> Result<u64> {
        let drawn = || getrandom::u64().map_err(|error| wasmtime::Error::msg(format!("no random numbers: {error}")));
        self.seed.map_or_else(drawn, Ok)
    }
}
