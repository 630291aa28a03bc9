//! Stops the machine after every single call to the disk, while a node's storage handles entries,
//! hard states, snapshots and compactions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use amaters_cluster_core::{LogIndex, Operation};

use super::super::SnapshotReport;
use super::super::files::SnapshotDirectory;
use super::{dir, id};
use crate::wal::tests::faulty::FaultyDisk;
use crate::wal::tests::support::{self, TestRng, append, open, write, write_and_release};

/// The last entry of a run.
const UNTIL: u64 = 45;

/// The number of snapshots to keep.
const KEEP: usize = 2;

/// The numbers of the last entry and hard state that were submitted, and of those that were
/// durable. A hard state has the number of the entry that is written with it.
#[derive(Debug, Default)]
struct ExpectedData {
    submitted: u64,
    durable: u64,
    submitted_state: u64,
    durable_state: u64,
    /// The hard state before the last one. After a crash, the file with the copy of the hard state
    /// must have this one or a newer one.
    copied_state: u64,
    begun_snapshots: BTreeSet<u64>,
    /// The newest snapshot that was reported.
    durable_snapshot: u64,
}

/// The data found by a start.
struct RecoveredData {
    last: u64,
    state: u64,
    /// The snapshots after which the log has all entries, up to the number to keep, oldest first.
    snapshots: Vec<u64>,
}

fn state(n: u64) -> Operation {
    Operation::HardState(format!("{n}").into_bytes())
}

fn number(state: Option<&[u8]>) -> u64 {
    state.map_or(0, |state| std::str::from_utf8(state).unwrap().parse().unwrap())
}

fn content(n: u64) -> Vec<u8> {
    format!("state up to {n}, ").repeat(8).into_bytes()
}

impl ExpectedData {
    /// Compares the data that a start has found with the allowed results.
    fn check(&self, files: &SnapshotDirectory, operations: &[Operation], saved: u64) -> RecoveredData {
        let mut snapshots: Vec<u64> = files.list().unwrap().iter().map(|it| it.id.index.0).collect();
        for n in &snapshots {
            assert!(self.begun_snapshots.contains(n), "nobody has begun snapshot {n}");
            assert_eq!(
                files.read(id(*n), 0, 10_000).unwrap(),
                content(*n),
                "snapshot {n} has a name, and is not whole"
            );
        }
        let newest = snapshots.first().copied();
        assert!(
            newest.unwrap_or_default() >= self.durable_snapshot,
            "snapshot {} is gone: {snapshots:?}",
            self.durable_snapshot
        );
        let (first, log, state) = replay(operations);
        let last = log.last_key_value().map_or(first - 1, |(last, _)| *last);
        assert!(log.keys().copied().eq(first..=last), "there is a hole");
        for (n, entries) in &log {
            assert_eq!(append(*n), Operation::Append { first: LogIndex(*n), count: 1, entries: entries.clone() });
        }
        assert!((self.durable..=self.submitted).contains(&last), "the log ends with {last}");
        assert!((self.durable_state..=self.submitted_state).contains(&state), "the hard state is {state}");
        assert!((self.copied_state..=self.submitted_state).contains(&saved), "the hard state's copy is {saved}");
        snapshots.truncate(KEEP);
        if first > 1 {
            assert!(
                snapshots.len() == KEEP && snapshots.iter().all(|n| *n >= first - 1),
                "the log from {first} on joins not all of {snapshots:?}"
            );
        }
        snapshots.retain(|n| *n >= first - 1);
        snapshots.reverse();
        RecoveredData { last, state, snapshots }
    }

    /// Starts, and works until the machine stops. Returns `None` if it stopped.
    fn run(&mut self, disk: &FaultyDisk) -> Option<()> {
        let saved = if self.copied_state > 0 { number(support::saved_state(disk).ok()?.as_deref()) } else { 0 };
        let mut files = SnapshotDirectory::open(Arc::new(disk.clone()), dir()).ok()?;
        let Ok((mut journal, operations, _)) = open(disk) else {
            assert!(disk.is_off(), "what a crash leaves is never taken for damage");
            return None;
        };
        // The comparison reads the files as if the machine had not stopped.
        let found = disk.while_on(|| self.check(&files, &operations, saved));
        assert_eq!(
            disk.while_on(|| number(support::saved_state(disk).unwrap().as_deref())),
            found.state,
            "a start renews the copy"
        );
        // Recovered operations are durable, and removed ones must never return.
        (self.durable, self.durable_state, self.copied_state) = (found.last, found.state, found.state);
        (self.submitted, self.submitted_state) = (found.last, found.state);
        let mut kept = found.snapshots;
        self.durable_snapshot = kept.last().copied().unwrap_or_default();
        for n in found.last + 1..=UNTIL {
            self.submitted = n;
            let mut group = vec![append(n)];
            if n % 4 == 0 {
                self.submitted_state = n;
                group.insert(0, state(n));
            }
            write(&mut journal, &group).ok()?;
            self.durable = n;
            if self.durable_state != self.submitted_state {
                (self.copied_state, self.durable_state) = (self.durable_state, self.submitted_state);
            }
            if n % 10 == 0 {
                self.take_snapshot(&mut files, n)?;
                kept.push(n);
                kept.drain(..kept.len().saturating_sub(KEEP));
                if kept.len() == KEEP {
                    let first = LogIndex(kept[0] + 1);
                    write_and_release(
                        &mut journal,
                        &[state(self.submitted_state), Operation::Compact { first, base: b"base".to_vec() }],
                    )
                    .ok()?;
                }
                files.retain(&kept.iter().map(|n| id(*n)).collect::<Vec<_>>());
            }
        }
        journal.close().ok()
    }

    fn take_snapshot(&mut self, files: &mut SnapshotDirectory, n: u64) -> Option<()> {
        self.begun_snapshots.insert(n);
        let (bytes, mut offset) = (content(n), 0);
        for part in bytes.chunks(50) {
            let written = files.write(id(n), offset, part)?;
            offset += part.len() as u64;
            if written != (SnapshotReport::Written { id: id(n), end: offset }) {
                return None;
            }
        }
        let stored = files.finish(id(n))? == SnapshotReport::Stored { id: id(n) };
        if stored {
            self.durable_snapshot = n;
        }
        stored.then_some(())
    }
}

/// Replays operations like the core: returns the first index, the entries, and the hard state.
fn replay(operations: &[Operation]) -> (u64, BTreeMap<u64, Vec<u8>>, u64) {
    let (mut first_needed, mut log, mut state) = (1, BTreeMap::new(), 0);
    for operation in operations {
        match operation {
            Operation::HardState(bytes) => state = number(Some(bytes)),
            Operation::Append { first, entries, .. } => {
                log.split_off(&first.0);
                log.insert(first.0, entries.clone());
            }
            Operation::Compact { first, .. } => first_needed = first.0.max(first_needed),
        }
    }
    (first_needed, log.split_off(&first_needed), state)
}

#[test]
fn h35_a_crash_at_any_point_loses_nothing_reported() {
    crash_at_each_call(3);
}

#[test]
#[ignore = "needs more time than a quick run has"]
fn h35_a_crash_at_any_point_loses_nothing_reported_with_more_seeds() {
    crash_at_each_call(6);
}

/// Each seed is another choice of the unsynced data that survives.
fn crash_at_each_call(seeds: u64) {
    let calls = {
        let (disk, mut model) = (FaultyDisk::default(), ExpectedData::default());
        model.run(&disk).expect("the disk is well");
        assert_eq!((model.durable, model.durable_snapshot), (UNTIL, 40));
        disk.calls().len()
    };
    assert!(calls > 200, "the run is long enough to matter: {calls} calls");
    for at in 0..calls {
        // Unsynced data is lost, kept, or partly kept.
        for seed in 0..seeds {
            let mut coin = TestRng(seed * 10_000 + at as u64);
            let (disk, mut model) = (FaultyDisk::default(), ExpectedData::default());
            let keeps = |coin: &mut TestRng| if seed < 2 { seed == 1 } else { coin.flip() };
            disk.lose_power_after(at);
            let _ = model.run(&disk);
            // Stops again while the start or later work is in progress.
            disk.power_up(|| keeps(&mut coin));
            disk.lose_power_after(usize::try_from(coin.next() % 60).unwrap());
            let _ = model.run(&disk);
            disk.power_up(|| keeps(&mut coin));
            model.run(&disk).unwrap_or_else(|| panic!("call {at}, seed {seed}: a start after a crash succeeds"));
        }
    }
}
