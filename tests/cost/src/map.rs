//! Writes to the key-value map.

use amaters_cluster_core::{Committed, LogIndex, StateMachine as _, Term, Timestamp};
use ukehi_kv::{Condition, KeyValue, Slice, Write};

/// The number of keys, enough for the map to prefetch them. Each is overwritten again and again.
const KEYS: u64 = 8192;

/// The number of commands that are applied together.
const BATCH: u64 = 16;

/// Creates all keys, and then sets some to values of 128 bytes.
pub(crate) fn overwrite(writes: u64) {
    let mut map = KeyValue::new();
    let mut index = 0;
    while index < KEYS + writes {
        let commands: Vec<_> = (index + 1..=index + BATCH).map(command).collect();
        let answers = map.apply(&commands);
        assert!(answers.iter().all(|answer| !answer.is_empty()), "each command has an answer");
        index += BATCH;
    }
}

fn command(index: u64) -> Committed {
    let (key, value) = (format!("key:{:08}", index * 7919 % KEYS), [index.to_le_bytes()[0]; 128]);
    let write = Write::Set {
        key: Slice::new(key.as_bytes()),
        value: Slice::new(&value),
        condition: Condition::Always,
        get: false,
    };
    Committed {
        index: LogIndex(index),
        term: Term(1),
        timestamp: Timestamp(1_700_000_000_000 + index / 20),
        token: None,
        command: write.encode(),
        result_wanted: false,
    }
}
