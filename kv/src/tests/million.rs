//! A million keys that expire within one second.

use std::time::{Duration, Instant};
use std::{fs, thread};

use amaters_cluster_core::{Committed, LogIndex, StateMachine, Term, Timestamp};

use super::{Write, slice};
use crate::{Condition, Database, Expiry, KeyValue, Query, Reply};

const KEYS: i64 = 1_000_000;

const STALL: Duration = Duration::from_millis(20);

#[test]
fn a_million_keys_that_expire_together_cause_no_stall() {
    let mut steps = times_of_steps();
    // A pause of a virtual machine counts as processor time of some step. A stall of the map
    // delays the same step in each run.
    if steps.iter().any(|step| *step >= STALL) {
        steps = steps.into_iter().zip(times_of_steps()).map(|(first, second)| first.min(second)).collect();
    }
    steps.sort_unstable_by(|a, b| b.cmp(a));
    println!(
        "{} steps, {:?} together; the longest took {:?}",
        steps.len(),
        steps.iter().sum::<Duration>(),
        &steps[..3]
    );
    assert!(steps[0] < STALL, "{:?}", &steps[..10]);
}

/// Lets the keys expire, and measures each step: a write, an advance of time, or a query.
fn times_of_steps() -> Vec<Duration> {
    let mut map = KeyValue::new();
    let mut index = 0;
    let mut apply = |map: &mut KeyValue, now: u64, command: &Write<'_>| {
        index += 1;
        let (command, timestamp) = (command.encode(), Timestamp(now));
        let committed =
            Committed { index: LogIndex(index), term: Term(1), timestamp, token: None, command, result_wanted: false };
        map.apply(&[committed]);
        map.wake_at();
    };
    for n in 0..KEYS {
        let key = format!("session:{:08}", n * 7_654_321 % KEYS);
        let set = Write::SetUntil {
            key: slice(&key),
            value: slice("somebody"),
            expiry: Expiry::At(100_000 + n % 1000),
            condition: Condition::Always,
            if_equal: None,
            get: false,
            fence: None,
        };
        apply(&mut map, 1, &set);
    }
    let size = |map: &KeyValue| {
        let began = CpuTimer::start();
        let Some(Reply::Integer(size)) = Reply::decode(&map.query(&Query::DbSize.encode())) else { panic!("a size") };
        (size, began.elapsed())
    };
    assert_eq!(size(&map).0, KEYS);

    // Only one client writes. The leader advances the time when the state machine requests it.
    let (mut now, mut steps) = (100_000, Vec::new());
    while map.databases.get(Database::ZERO).len() > 1 {
        let began = CpuTimer::start();
        apply(&mut map, now, &Write::IncrBy { key: slice("visits"), by: 1 });
        let took = began.elapsed();
        let (size, asked) = size(&map);
        assert_eq!(size, 1 + (KEYS - (now as i64 - 99_999) * (KEYS / 1000)).max(0), "those that are due are gone");
        steps.push(took.max(asked));
        now += 10;
        assert!(steps.len() < 5000, "it never ends");
    }
    assert_eq!(map.wake_at(), None);
    steps
}

/// Measures this thread's CPU time if the system reports it, since other tests run concurrently.
/// Each measurement may wait for the next time slice.
struct CpuTimer(Instant, Option<Duration>);

impl CpuTimer {
    fn start() -> Self {
        Self(Instant::now(), Self::processor_time())
    }

    fn elapsed(&self) -> Duration {
        let Self(began, had) = self;
        Self::processor_time().zip(*had).map_or_else(|| began.elapsed(), |(has, had)| has - had)
    }

    fn processor_time() -> Option<Duration> {
        thread::yield_now(); // Linux updates the counter when it schedules threads
        let counts = fs::read_to_string("/proc/thread-self/schedstat").ok()?;
        Some(Duration::from_nanos(counts.split(' ').next()?.parse().ok()?))
    }
}
