//! Many keys that expire together. The test counts work; the benchmark `compare` measures the latency.

use amaters_cluster_core::{Committed, LogIndex, StateMachine, Term, Timestamp};

use super::{Write, slice};
use crate::{Condition, Database, Expiry, KeyValue, Query, Reply};

/// The rate of a million keys that expire within a second.
const KEYS_PER_MS: i64 = 1000;
/// More than one of the spans by which expired keys are counted.
const SPREAD_MS: i64 = 100;
const KEYS: i64 = KEYS_PER_MS * SPREAD_MS;

/// Removing so many keys takes a millisecond or two.
const MOST_REMOVED_AT_ONCE: usize = 500;

#[test]
fn keys_that_expire_together_are_absent_at_once_and_removed_in_small_steps() {
    let mut map = KeyValue::new();
    let mut index = 0;
    let mut apply = |map: &mut KeyValue, now: u64, command: &Write<'_>| {
        index += 1;
        let (command, timestamp) = (command.encode(), Timestamp(now));
        let committed =
            Committed { index: LogIndex(index), term: Term(1), timestamp, token: None, command, result_wanted: false };
        map.apply(&[committed]);
    };
    for n in 0..KEYS {
        let key = format!("session:{:08}", n * 7_654_321 % KEYS);
        let set = Write::SetUntil {
            key: slice(&key),
            value: slice("somebody"),
            expiry: Expiry::At(100_000 + n % SPREAD_MS),
            condition: Condition::Always,
            if_equal: None,
            get: false,
            fence: None,
        };
        apply(&mut map, 1, &set);
    }
    let visit = Write::IncrBy { key: slice("visits"), by: 1 };
    apply(&mut map, 1, &visit);
    let size = |map: &KeyValue| {
        let Some(Reply::Integer(size)) = Reply::decode(&map.query(&Query::DbSize.encode())) else { panic!("a size") };
        size
    };
    assert_eq!(size(&map), 1 + KEYS);

    // Only one client writes. The leader advances the time when the state machine requests it.
    let stored = |map: &KeyValue| map.databases.get(Database::ZERO).len();
    let mut now = 100_000;
    while stored(&map) > 1 {
        assert!(map.wake_at().is_some_and(|at| at <= Timestamp(now)), "it asks for the next step");
        let before = stored(&map);
        apply(&mut map, now, &visit);
        assert_eq!(size(&map), 1 + (KEYS - (now as i64 - 99_999) * KEYS_PER_MS).max(0), "those that are due are gone");
        let removed = before - stored(&map);
        assert!((1..=MOST_REMOVED_AT_ONCE).contains(&removed), "{removed} keys were removed at {now}");
        now += 10;
    }
    assert_eq!(map.wake_at(), None);
}
