//! Power failures after every single call to the disk, with many choices of which unsynced data
//! survives.

use super::faulty::FaultyDisk;
use super::support::{TestRng, open, operation, operations};

/// Group sizes of a test run, which repeat. Some groups begin a new segment.
const GROUPS: [u64; 5] = [1, 3, 2, 6, 1];

/// Checks that `already` operations have survived. Then writes groups up to operation `until` or a
/// power failure; `is_behind` encodes each group before the previous one is written. Returns the
/// number of reported operations.
fn run(disk: &FaultyDisk, already: u64, until: u64, is_behind: bool) -> u64 {
    let Ok((mut journal, found, _)) = open(disk) else { return already };
    let durable = found.len() as u64;
    assert_eq!(found, operations(1..=durable), "a prefix, and nothing else");
    assert!(durable >= already, "{already} operations were durable, {durable} came back");
    journal.is_behind = is_behind;
    journal.reported = durable;
    let mut submitted = durable;
    for size in GROUPS.into_iter().cycle() {
        if submitted >= until {
            let _ = journal.write_all(); // the power may fail first
            break;
        }
        let group: Vec<_> = (submitted + 1..=submitted + size).map(operation).collect();
        submitted += size;
        if journal.submit(submitted, &group).is_err() {
            break;
        }
    }
    journal.reported
}

#[test]
fn a_power_failure_loses_nothing_durable_and_invents_nothing() {
    lose_power_at_each_call(2);
}

#[test]
#[ignore = "needs more time than a quick run has"]
fn a_power_failure_loses_nothing_durable_and_invents_nothing_with_more_seeds() {
    lose_power_at_each_call(24);
}

/// Each seed is another choice of the unsynced data that survives.
fn lose_power_at_each_call(seeds: u64) {
    let calls = {
        let disk = FaultyDisk::default();
        run(&disk, 0, 60, false);
        disk.calls().len()
    };
    assert!(calls > 80, "the run is long enough to matter: {calls} calls");
    for at in 0..calls {
        for seed in 0..seeds {
            let is_behind = seed % 2 == 0;
            let mut coin = TestRng(seed * 10_000 + at as u64);
            let disk = FaultyDisk::default();
            disk.lose_power_after(at);
            let mut durable = run(&disk, 0, 60, is_behind);
            // Fails again while recovery and the next groups are in progress.
            for _ in 0..3 {
                disk.power_up(|| coin.flip());
                let before = durable;
                let more = usize::try_from(coin.next() % 25).unwrap();
                disk.lose_power_after(more);
                durable = run(&disk, before, 90, is_behind);
            }
            disk.power_up(|| coin.flip());
            let (_, found, _) = open(&disk).unwrap_or_else(|error| panic!("call {at}, seed {seed}: {error}"));
            assert!(
                found.len() as u64 >= durable,
                "call {at}, seed {seed}: {durable} were durable, {} came back",
                found.len()
            );
            assert_eq!(found, operations(1..=found.len() as u64), "call {at}, seed {seed}");
        }
    }
}

#[test]
fn a_failed_sync_followed_by_a_power_failure_loses_nothing_durable() {
    fail_each_sync(4);
}

#[test]
#[ignore = "needs more time than a quick run has"]
fn a_failed_sync_followed_by_a_power_failure_loses_nothing_durable_with_more_seeds() {
    fail_each_sync(20);
}

/// Each seed is another choice of the unsynced data that survives.
fn fail_each_sync(seeds: u64) {
    for failing in 0..40 {
        for seed in 0..seeds {
            let is_behind = seed % 2 == 0;
            let mut coin = TestRng(seed * 1000 + failing);
            let disk = FaultyDisk::default();
            let durable = run(&disk, 0, failing, is_behind);
            disk.fail_next(super::faulty::Call::Sync, std::io::ErrorKind::Other);
            let durable = run(&disk, durable, 60, is_behind);
            // The process restarts on the same machine, which loses power soon afterwards.
            disk.lose_power_after(usize::try_from(coin.next() % 12).unwrap());
            let durable = run(&disk, durable, 80, is_behind);
            disk.power_up(|| coin.flip());
            let (_, found, _) = open(&disk).unwrap_or_else(|error| panic!("sync {failing}, seed {seed}: {error}"));
            assert!(found.len() as u64 >= durable, "sync {failing}, seed {seed}");
            assert_eq!(found, operations(1..=found.len() as u64), "sync {failing}, seed {seed}");
        }
    }
}
