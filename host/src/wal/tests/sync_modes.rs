//! What a report promises in each sync mode after a power failure or a crash of the process.

use std::sync::Arc;
use std::sync::mpsc::RecvTimeoutError;
use std::time::{Duration, Instant};

use amaters_cluster_core::{GroupId, LogIndex, Operation, Ticket};

use super::faulty::{Call, FaultyDisk};
use super::support::{
    Reports, SEGMENT, TestRng, append, compaction, dir, node_journal, open, operation, operations, places, read,
    saved_state, segments, writer_with,
};
use crate::wal::{JournalHealth, SyncMode, WalError, WalOptions, WalReader, WalWriter, inspect};

/// Longer than any test runs.
const EVER: Duration = Duration::from_secs(3600);

/// A generous limit for anything that should happen at once.
const SOON: Duration = Duration::from_secs(60);

/// Long enough for an unexpected report to arrive.
const MOMENT: Duration = Duration::from_millis(300);

fn options(segment_size: u64, sync: SyncMode) -> WalOptions {
    WalOptions { sync, ..WalOptions::with_segment_size(segment_size) }
}

fn submit(writer: &WalWriter, n: u64) {
    writer.submit(GroupId(0), Ticket(n), &[operation(n)]);
}

fn next(reports: &Reports) -> u64 {
    reports.recv_timeout(SOON).expect("a report comes").expect("nothing fails").0
}

/// Submits 60 operations. The power fails after `power` calls to the disk. Returns the last
/// reported ticket.
fn run(disk: &FaultyDisk, sync: SyncMode, power: usize) -> u64 {
    let (writer, reports) = writer_with(disk, &options(SEGMENT, sync));
    disk.lose_power_after(power);
    (1..=60).for_each(|n| submit(&writer, n));
    drop(writer);
    reports.iter().filter_map(Result::ok).last().map_or(0, |ticket| ticket.0)
}

#[test]
fn reported_operations_survive_a_power_failure_unless_syncing_is_left_to_the_system() {
    let few = SyncMode::Batched { count: 7, delay: Duration::from_millis(1) };
    for mode in [SyncMode::EveryWrite, SyncMode::default(), few] {
        for power in 0..40 {
            let mut coin = TestRng(power as u64);
            let disk = FaultyDisk::default();
            let reported = run(&disk, mode, power * 3);
            disk.power_up(|| coin.flip());
            let (_, found, _) = open(&disk).unwrap_or_else(|error| panic!("{mode:?}, {power}: {error}"));
            assert!(
                found.len() as u64 >= reported,
                "{mode:?}, {power}: {reported} were reported, {} are there",
                found.len()
            );
            assert_eq!(found, operations(1..=found.len() as u64), "{mode:?}, {power}");
        }
    }
}

#[test]
fn system_mode_loses_only_a_part_of_the_last_segment() {
    let mut lost = 0;
    for power in 0..60 {
        for seed in 0..4 {
            let mut coin = TestRng(seed * 100 + power as u64);
            let disk = FaultyDisk::default();
            let (writer, reports) = writer_with(&disk, &options(SEGMENT, SyncMode::System));
            disk.lose_power_after(power);
            let mut reported = 0;
            for n in 1..=60 {
                submit(&writer, n);
                match reports.recv_timeout(SOON).expect("a report comes") {
                    Ok(ticket) => reported = ticket.0,
                    Err(_) => break,
                }
            }
            // Segments before the current one are fully synced.
            let shown = disk.while_on(|| places(&disk));
            let current = shown.last().map_or(1, |(segment, ..)| *segment);
            let synced = shown.iter().filter(|(segment, ..)| *segment < current).count() as u64;
            disk.lose_power_after(0);
            drop(writer); // ends the thread that prepares segments, as the power failure would
            disk.power_up(|| coin.flip());
            let (_, found, _) = open(&disk).unwrap_or_else(|error| panic!("call {power}, seed {seed}: {error}"));
            assert_eq!(found, operations(1..=found.len() as u64), "call {power}, seed {seed}: no hole");
            assert!(
                found.len() as u64 >= synced,
                "call {power}, seed {seed}: {synced} were synced, {} are there",
                found.len()
            );
            lost += reported.saturating_sub(found.len() as u64);
        }
    }
    assert!(lost > 100, "{lost}: this is what the mode may cost, and a sync of each group would not");
}

#[test]
fn system_mode_does_not_sync_and_survives_a_process_crash() {
    let disk = FaultyDisk::default();
    let (writer, reports) = writer_with(&disk, &options(64 << 10, SyncMode::System));
    let syncs = |disk: &FaultyDisk| disk.calls().iter().filter(|call| **call == Call::Sync).count();
    let before = syncs(&disk);
    for n in 1..=50 {
        submit(&writer, n);
        assert_eq!(next(&reports), n);
    }
    assert_eq!(syncs(&disk), before);
    assert_eq!(saved_state(&disk).unwrap(), None, "a copy of a hard state would say that its record is durable");
    let mut claims = Vec::new();
    let walked = WalReader::on(Arc::new(disk.clone()), dir()).read(|located| {
        claims.push(located.record.synced);
        Ok::<_, WalError>(())
    });
    walked.unwrap();
    assert_eq!(claims, [0; 50], "no record claims what was not synced");
    assert_eq!(disk.copy_durable().names(), disk.names());
    assert!(read_all(&disk.copy_durable()).is_empty(), "a loss of power would take it all");
    // After a crash of the process, the system still has all operations in memory, and the next
    // start makes them durable.
    let after = disk.copy();
    let (_, found, _) = open(&after).unwrap();
    assert_eq!(found, operations(1..=50));
    assert_eq!(read_all(&after.copy_durable()), operations(1..=50));
    // Closing the journal makes them durable as well, and adds a mark that proves it.
    drop(writer);
    let (found, diagnostics) = read(&disk.copy_durable()).unwrap();
    assert_eq!((found, diagnostics.records), (operations(1..=50), 51), "50, and a mark");
    assert!(saved_state(&disk.copy_durable()).unwrap().is_some());
}

fn read_all(disk: &FaultyDisk) -> Vec<Operation> {
    read(disk).unwrap().0
}

#[test]
fn system_mode_removes_segments_only_after_a_sync() {
    for power in 0..120 {
        for seed in 0..4 {
            let mut coin = TestRng(seed * 1000 + power as u64);
            let disk = FaultyDisk::default();
            let (writer, reports) = writer_with(&disk, &options(SEGMENT, SyncMode::System));
            disk.lose_power_after(power);
            for n in 1..=40 {
                writer.submit(GroupId(0), Ticket(2 * n), &[append(n)]);
                if n % 15 == 0 {
                    writer.submit(GroupId(0), Ticket(2 * n + 1), &compaction(n - 3));
                }
            }
            drop(writer);
            drop(reports);
            disk.power_up(|| coin.flip());
            let (_, found, _) = open(&disk).unwrap_or_else(|error| panic!("call {power}, seed {seed}: {error}"));
            let first = found.iter().find_map(|it| match it {
                Operation::Append { first, .. } => Some(first.0),
                _ => None,
            });
            let compacted = found.iter().filter_map(|it| match it {
                Operation::Compact { first, .. } => Some(first.0),
                _ => None,
            });
            let needed = compacted.max().unwrap_or(1);
            assert!(
                first.is_none_or(|first| first <= needed),
                "call {power}, seed {seed}: entries from {first:?} on, {needed} is needed"
            );
        }
    }
    let disk = FaultyDisk::default();
    let (writer, _reports) = writer_with(&disk, &options(SEGMENT, SyncMode::System));
    (1..=40).for_each(|n| writer.submit(GroupId(0), Ticket(n), &[append(n)]));
    writer.submit(GroupId(0), Ticket(41), &compaction(40));
    drop(writer);
    assert!(!segments(&disk).contains(&1), "segments do go");
}

#[test]
fn every_write_mode_syncs_each_submission() {
    let disk = FaultyDisk::default();
    let (writer, reports) = writer_with(&disk, &options(64 << 10, SyncMode::EveryWrite));
    let before = disk.calls().len();
    (1..=20).for_each(|n| writer.submit(GroupId(0), Ticket(n), &[append(2 * n), append(2 * n + 1)]));
    let reported: Vec<_> = (1..=20).map(|_| next(&reports)).collect();
    assert_eq!(reported, (1..=20).collect::<Vec<_>>());
    assert_eq!(disk.calls()[before..], [Call::Write, Call::Sync].repeat(20));
}

#[test]
fn a_full_batch_is_written_with_one_sync() {
    let disk = FaultyDisk::default();
    let (writer, reports) = writer_with(&disk, &options(64 << 10, SyncMode::Batched { count: 4, delay: EVER }));
    let before = disk.calls().len();
    (1..=3).for_each(|n| writer.submit(GroupId(0), Ticket(n), &[append(n)]));
    assert!(matches!(reports.recv_timeout(MOMENT), Err(RecvTimeoutError::Timeout)), "three of four wait");
    writer.submit(GroupId(0), Ticket(4), &[append(4)]);
    assert_eq!(next(&reports), 4);
    assert_eq!(disk.calls()[before..], [Call::Write, Call::Sync]);
    assert_eq!(read_all(&disk.copy_durable()), (1..=4).map(append).collect::<Vec<_>>());
}

#[test]
fn a_batch_is_written_after_its_delay() {
    let delay = Duration::from_millis(200);
    let disk = FaultyDisk::default();
    let (writer, reports) = writer_with(&disk, &options(64 << 10, SyncMode::Batched { count: 1_000_000, delay }));
    for n in 1..=3 {
        let began = Instant::now();
        submit(&writer, n * 10_000);
        let mut later = n * 10_000;
        // These submissions would delay the report if the wait were counted from the last one.
        let mut reported = loop {
            match reports.recv_timeout(Duration::from_millis(20)) {
                Ok(report) => break report.expect("nothing fails").0,
                Err(_) => assert!(began.elapsed() < SOON, "it waits for the last"),
            }
            later += 1;
            submit(&writer, later);
        };
        assert!(
            began.elapsed() >= delay && (n * 10_000..=later).contains(&reported),
            "{reported} after {:?}",
            began.elapsed()
        );
        while reported < later {
            reported = next(&reports);
        }
    }
}

#[test]
fn a_large_batch_or_a_dropped_writer_does_not_wait() {
    let disk = FaultyDisk::default();
    let mode = SyncMode::Batched { count: 1000, delay: EVER };
    let (writer, reports) = writer_with(&disk, &options(16 << 20, mode));
    let large = Operation::Append { first: LogIndex(1), count: 1, entries: vec![7; 5 << 20] };
    writer.submit(GroupId(0), Ticket(1), &[large]);
    assert_eq!(next(&reports), 1);
    writer.submit(GroupId(0), Ticket(2), &[append(2)]);
    let dropping = std::thread::spawn(move || drop(writer));
    assert_eq!(next(&reports), 2);
    dropping.join().expect("it ends");
}

#[test]
fn a_node_refuses_system_mode() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("wal");
    let error = node_journal(dir.path(), options(SEGMENT, SyncMode::System), Box::new(drop))
        .expect_err("it would forget votes");
    assert!(matches!(error, WalError::SyncRequired) && error.to_string().contains("SyncMode::Batched"), "{error}");
    assert!(!path.exists());
    // A journal without a node may use this mode, also on a real disk.
    let (writer, _) =
        WalWriter::open(&path, &options(4096, SyncMode::System), Box::new(drop), |_| Ok::<_, WalError>(())).unwrap();
    (1..=200).for_each(|n| submit(&writer, n));
    drop(writer);
    assert!(matches!(inspect(&path).unwrap().verdict, JournalHealth::Clean(seen) if seen.segments > 2));
}
