//! The clocks of a machine.

use std::time::{Duration, SystemTime};

use amaters_cluster_core::{Instant, Timestamp};

/// The clocks of a machine.
pub trait Clock: Send + Sync + 'static {
    /// The monotonic time. The core reads it once for each kind of input in a [`Engine::turn`].
    ///
    /// It has to count the time in which the machine sleeps. Otherwise a leader that wakes up still
    /// trusts its lease, although the others may have elected another one, and data that should have
    /// expired meanwhile stays for as long as the machine has slept.
    ///
    /// [`Engine::turn`]: super::Engine::turn
    fn now(&self) -> Instant;

    /// The wall-clock time, which may be adjusted. The core reads it before each tick.
    fn wall_time(&self) -> Timestamp;
}

/// The system's clocks. The monotonic one counts nanoseconds since the creation of this value.
#[derive(Clone, Copy, Debug)]
pub struct SystemClock {
    created_at: Duration,
}

impl Default for SystemClock {
    fn default() -> Self {
        Self { created_at: monotonic_time() }
    }
}

impl Clock for SystemClock {
    fn now(&self) -> Instant {
        let since = monotonic_time().saturating_sub(self.created_at);
        Instant(u64::try_from(since.as_nanos()).unwrap_or(u64::MAX))
    }

    fn wall_time(&self) -> Timestamp {
        let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        Timestamp(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
    }
}

/// The time since some moment, including the time in which the machine sleeps. `std::time::Instant`
/// stands still meanwhile on Linux and macOS.
#[cfg(any(target_os = "linux", target_os = "android", target_vendor = "apple"))]
fn monotonic_time() -> Duration {
    use rustix::time::{ClockId, clock_gettime};

    #[cfg(not(target_vendor = "apple"))]
    const COUNTS_SLEEP: ClockId = ClockId::Boottime;
    #[cfg(target_vendor = "apple")]
    const COUNTS_SLEEP: ClockId = ClockId::Monotonic;

    Duration::try_from(clock_gettime(COUNTS_SLEEP)).expect("it counts from 0")
}

/// The time since the first call. On Windows, it includes the time in which the machine sleeps.
#[cfg(not(any(target_os = "linux", target_os = "android", target_vendor = "apple")))]
fn monotonic_time() -> Duration {
    use std::sync::OnceLock;
    use std::time::Instant;

    static FIRST_CALL: OnceLock<Instant> = OnceLock::new();
    FIRST_CALL.get_or_init(Instant::now).elapsed()
}

#[cfg(test)]
mod tests {
    use std::thread::sleep;

    use super::*;

    #[test]
    fn the_monotonic_clock_counts_nanoseconds_since_its_creation() {
        let before = monotonic_time();
        let clock = SystemClock::default();
        let first = clock.now();
        assert!(Duration::from_nanos(first.0) <= monotonic_time() - before, "{first:?}");
        sleep(Duration::from_millis(5));
        assert!(clock.now().since(first) >= Duration::from_millis(5));
    }
}
