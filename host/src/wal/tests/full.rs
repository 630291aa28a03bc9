//! A full disk: existing data stays, new data waits, and writing continues once there is space.

use std::sync::mpsc::RecvTimeoutError;
use std::time::{Duration, Instant};

use amaters_cluster_core::{GroupId, LogIndex, Operation, Ticket};

use super::faulty::FaultyDisk;
use super::support::{Reports, append, file, open, read, writer};
use crate::wal::WalWriter;
use crate::wal::error::WalError;

/// Longer than the interval between checks for free space, so that an unexpected report would have
/// come.
const MOMENT: Duration = Duration::from_millis(700);

/// The deadline for events. Only a failing test reaches it.
const PATIENCE: Duration = Duration::from_secs(60);

fn submit(writer: &WalWriter, n: u64) {
    writer.submit(GroupId(0), Ticket(n), &[append(n)]);
}

fn durable(reports: &Reports) -> u64 {
    reports.recv_timeout(PATIENCE).expect("it is written").expect("nothing fails").0
}

fn nothing_comes(reports: &Reports) {
    assert!(matches!(reports.recv_timeout(MOMENT), Err(RecvTimeoutError::Timeout)));
}

fn wait_until(mut holds: impl FnMut() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < PATIENCE, "it never holds");
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Fills the disk after the first entry. Returns the writer, and the last entry that was reported. One
/// more is submitted.
fn filled(disk: &FaultyDisk) -> (WalWriter, Reports, u64) {
    let (writer, reports) = writer(disk);
    submit(&writer, 1);
    assert_eq!(durable(&reports), 1);
    disk.set_full(true);
    let mut last = 1;
    loop {
        submit(&writer, last + 1);
        let mut report = None;
        wait_until(|| {
            report = reports.recv_timeout(MOMENT).ok();
            report.is_some() || writer.lacks_space()
        });
        let Some(report) = report else { return (writer, reports, last) };
        last = report.expect("nothing fails").0;
    }
}

#[test]
fn a_full_disk_is_reported_early_and_causes_no_error() {
    let disk = FaultyDisk::default();
    let (writer, reports) = writer(&disk);
    assert!(!writer.lacks_space());
    disk.set_full(true);
    let mut last = 5; // a third of the segment, so the next one is being prepared
    for n in 1..=last {
        submit(&writer, n);
        assert_eq!(durable(&reports), n);
    }
    wait_until(|| writer.lacks_space());
    submit(&writer, last + 1);
    assert_eq!(durable(&reports), last + 1, "there is room left when it is told");

    (last + 2..=last + 40).for_each(|n| submit(&writer, n));
    while let Ok(report) = reports.recv_timeout(MOMENT) {
        last = report.expect("nothing fails").0;
    }
    assert!(disk.get(&file(2)).is_none());

    disk.set_full(false);
    let all = last.max(40);
    while last < all {
        last = durable(&reports);
    }
    wait_until(|| !writer.lacks_space());
    drop(writer);
    let found = read(&disk).unwrap().0;
    assert_eq!(found[..40], (1..=40).map(append).collect::<Vec<_>>());
}

#[test]
fn a_record_larger_than_a_segment_waits_for_space() {
    let large = |n: u64| Operation::Append { first: LogIndex(n), count: 1, entries: vec![7; 5000] };
    // The first record of a journal, a later one, and one that is larger than the prepared segment.
    for before in [0, 1, 8] {
        let disk = FaultyDisk::default();
        let (writer, reports) = writer(&disk);
        for n in 1..=before {
            submit(&writer, n);
            assert_eq!(durable(&reports), n);
        }
        wait_until(|| before < 8 || disk.get(&file(2)).is_some());
        disk.set_full(true);
        writer.submit(GroupId(0), Ticket(before + 1), &[large(before + 1)]);
        wait_until(|| writer.lacks_space());
        nothing_comes(&reports);
        disk.set_full(false);
        assert_eq!(durable(&reports), before + 1);
        submit(&writer, before + 2);
        assert_eq!(durable(&reports), before + 2);
        disk.power_up(|| false);
        let expected: Vec<_> = (1..=before).map(append).chain([large(before + 1), append(before + 2)]).collect();
        assert_eq!(read(&disk).unwrap().0, expected, "{before} records before it");
    }
}

#[test]
fn on_a_full_disk_the_first_vote_is_durable_and_the_second_waits_for_its_copy() {
    let vote = |n: u8| [Operation::HardState(vec![n])];
    let disk = FaultyDisk::default();
    let (writer, reports) = writer(&disk);
    disk.set_full(true);
    writer.submit(GroupId(0), Ticket(1), &vote(1));
    assert_eq!(durable(&reports), 1);
    wait_until(|| writer.lacks_space());
    writer.submit(GroupId(0), Ticket(2), &vote(2));
    nothing_comes(&reports);
    disk.set_full(false);
    assert_eq!(durable(&reports), 2);
    wait_until(|| !writer.lacks_space());
}

#[test]
fn a_writer_that_waits_for_space_can_be_dropped_without_loss() {
    let disk = FaultyDisk::default();
    let (writer, reports, last) = filled(&disk);
    drop(writer); // it returns although the disk stays full
    // A report may have been late. What found no space is neither reported as durable nor as a failure.
    let last = reports.iter().fold(last, |_, report| report.expect("nothing fails").0);
    let (_, found, _) = open(&disk.copy_durable()).unwrap();
    assert_eq!(found, (1..=last).map(append).collect::<Vec<_>>());
}

#[test]
fn a_start_on_a_full_disk_fails_at_once() {
    let disk = FaultyDisk::default();
    disk.set_full(true);
    let error = open(&disk).err().expect("there is no room for a journal");
    assert!(matches!(error, WalError::DiskFull { .. }), "{error}");
}
