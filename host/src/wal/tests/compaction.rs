//! Compaction removes exactly those segments that a snapshot replaces.

use std::collections::BTreeMap;
use std::io::ErrorKind;

use amaters_cluster_core::{GroupId, LogIndex, Operation, Ticket};

use super::faulty::{Call, FaultyDisk};
use super::support::{
    TestRng, append, compaction, damage, file, open, operation, read, segments, write, write_and_release, writer,
};
use crate::wal::error::WalError;
use crate::wal::record::Body;
use crate::wal::segment_index::SegmentIndex;

/// The log after some operations: its first index, its entries, the hard state.
type ReplayedLog = (u64, BTreeMap<u64, Vec<u8>>, Option<Vec<u8>>);

/// Replays operations like the core: an append replaces the log from its first index on.
fn replay(operations: &[Operation]) -> ReplayedLog {
    let (mut first_needed, mut log, mut state) = (1, BTreeMap::new(), None);
    for operation in operations {
        match operation {
            Operation::HardState(bytes) => state = Some(bytes.clone()),
            Operation::Append { first, entries, .. } => {
                log.split_off(&first.0);
                log.insert(first.0, entries.clone());
            }
            Operation::Compact { first, .. } => first_needed = first.0.max(first_needed),
        }
    }
    (first_needed, log.split_off(&first_needed), state)
}

/// Appends entries one by one, with a compaction after every tenth. `is_behind` encodes each group
/// before the previous one is written. An error is returned together with the number of the last
/// reported entry.
fn run(disk: &FaultyDisk, until: u64, is_behind: bool) -> Result<(), (u64, WalError)> {
    let (mut journal, found, _) = open(disk).map_err(|error| (0, error))?;
    let last = replay(&found).1.last_key_value().map_or(0, |(last, _)| *last);
    (journal.is_behind, journal.reported) = (is_behind, last);
    let mut submit = |n| {
        journal.submit(n, &[append(n)])?;
        if n % 10 == 0 { journal.submit(n, &compaction(n - 4)) } else { Ok(()) }
    };
    let submitted = (last + 1..=until).try_for_each(&mut submit);
    submitted.and_then(|()| journal.write_all()).map_err(|error| (journal.reported, error))
}

#[test]
fn a_compacted_journal_stays_small_and_recovers_completely() {
    let disk = FaultyDisk::default();
    let mut most = 0;
    for until in (20..=1000).step_by(20) {
        run(&disk, until, false).unwrap();
        most = most.max(segments(&disk).len());
        let (first, log, state) = replay(&read(&disk).unwrap().0);
        assert_eq!((first, state.as_deref()), (until - 4, Some(&b"state"[..])));
        assert!(log.keys().copied().eq(first..=until));
    }
    assert!(most <= 4, "{most} segments existed at once");
    assert!(segments(&disk)[0] > 50, "{:?}", segments(&disk));
}

#[test]
fn compaction_loses_no_needed_entry_if_the_power_fails() {
    lose_power_at_each_call(2);
}

#[test]
#[ignore = "needs more time than a quick run has"]
fn compaction_loses_no_needed_entry_if_the_power_fails_with_more_seeds() {
    lose_power_at_each_call(8);
}

/// Each seed is another choice of the unsynced data that survives.
fn lose_power_at_each_call(seeds: u64) {
    let calls = {
        let disk = FaultyDisk::default();
        run(&disk, 60, false).unwrap();
        disk.calls().len()
    };
    for at in 0..calls {
        for seed in 0..seeds {
            let is_behind = seed % 2 == 0;
            let mut coin = TestRng(seed * 10_000 + at as u64);
            let disk = FaultyDisk::default();
            disk.lose_power_after(at);
            let mut durable = run(&disk, 60, is_behind).map_or_else(|(durable, _)| durable, |()| 60);
            for _ in 0..2 {
                disk.power_up(|| coin.flip());
                disk.lose_power_after(usize::try_from(coin.next() % 40).unwrap());
                durable = run(&disk, 90, is_behind).map_or_else(|(more, _)| more.max(durable), |()| 90);
            }
            disk.power_up(|| coin.flip());
            let (_, found, _) = open(&disk).unwrap_or_else(|error| panic!("call {at}, seed {seed}: {error}"));
            let (first, log, _) = replay(&found);
            let last = log.last_key_value().map_or(first - 1, |(last, _)| *last);
            assert!(last >= durable, "call {at}, seed {seed}: {durable} was durable, {last} is the last");
            assert!(log.keys().copied().eq(first..=last), "call {at}, seed {seed}: there is a gap");
            assert!(log.iter().all(|(n, entries)| append(*n)
                == Operation::Append { first: LogIndex(*n), count: 1, entries: entries.clone() }));
        }
    }
}

#[test]
fn a_segment_is_removed_only_if_it_and_all_earlier_ones_are_obsolete() {
    let disk = FaultyDisk::default();
    let (mut journal, ..) = open(&disk).unwrap();
    // Entry 40 is replaced by entries of another leader. The segments of both must stay until a
    // compaction includes index 40.
    write_and_release(&mut journal, &[append(40)]).unwrap();
    for n in 1..=39 {
        write_and_release(&mut journal, &[append(n)]).unwrap();
    }
    write_and_release(&mut journal, &compaction(39)).unwrap();
    assert_eq!(segments(&disk)[0], 1);
    write_and_release(&mut journal, &compaction(41)).unwrap();
    drop(journal);
    assert!(segments(&disk)[0] > 1);
    assert!(replay(&read(&disk).unwrap().0).1.is_empty());
}

#[test]
fn an_uncompacted_group_keeps_its_segments() {
    let disk = FaultyDisk::default();
    let (mut journal, ..) = open(&disk).unwrap();
    journal.encoder.push(GroupId(7), Body::HardState(b"another's")).unwrap();
    for n in 1..=40 {
        write_and_release(&mut journal, &[append(n)]).unwrap();
    }
    write_and_release(&mut journal, &compaction(41)).unwrap();
    assert_eq!(segments(&disk)[0], 1);
    journal.encoder.push(GroupId(7), Body::HardState(b"another's")).unwrap();
    write_and_release(&mut journal, &compaction(41)).unwrap();
    drop(journal);
    assert_eq!(segments(&disk)[0], 1, "the other group was never compacted");
}

#[test]
fn a_missing_segment_is_damage_unless_it_was_released() {
    let disk = FaultyDisk::default();
    run(&disk, 200, false).unwrap();
    let numbers = segments(&disk);
    assert!(numbers.len() > 1 && numbers[0] > 3, "{numbers:?}");
    read(&disk).unwrap();
    disk.delete(&file(numbers[0]));
    let found = damage(read(&disk));
    assert_eq!(found.got, "no such file");
    assert!(found.proof.contains("no record says that it was released"), "{}", found.proof);
}

#[test]
fn a_group_is_reported_before_segments_are_removed() {
    let disk = FaultyDisk::default();
    let (writer, reports) = writer(&disk);
    for n in 1..=40 {
        writer.submit(GroupId(0), Ticket(n), &[append(n)]);
        assert_eq!(reports.recv().unwrap().unwrap(), Ticket(n));
    }
    disk.fail_next(Call::Remove, ErrorKind::PermissionDenied);
    writer.submit(GroupId(0), Ticket(41), &compaction(41));
    assert_eq!(reports.recv().unwrap().unwrap(), Ticket(41));
    drop(writer);
    assert!(reports.recv().is_err(), "segments that can't be removed are not an error");
    assert_eq!(segments(&disk)[0], 1);
    drop(open(&disk).unwrap());
    assert!(segments(&disk)[0] > 1, "the next start removes them");
}

#[test]
fn each_segment_begins_with_the_hard_state() {
    let disk = FaultyDisk::default();
    let (mut journal, ..) = open(&disk).unwrap();
    write(&mut journal, &[operation(3)]).unwrap();
    for n in 1..=60 {
        write_and_release(&mut journal, &[append(n)]).unwrap();
    }
    write_and_release(&mut journal, &compaction(40)).unwrap();
    drop(journal);
    assert!(segments(&disk)[0] > 1);
    let (found, _) = read(&disk).unwrap();
    assert_eq!(found[0], operation(3), "terms of entries are checked against it");
}

#[test]
fn a_segment_without_a_leading_hard_state_never_becomes_the_first() {
    let (state, entry) = (Body::HardState(b"state"), Body::Append { first: LogIndex(1), count: 1, entries: b"" });
    let compact = Body::Compact { first: LogIndex(2), base: b"" };
    let releasable = |last: &[Body<'_>]| {
        let mut segment_index = SegmentIndex::default();
        // Versions that did not repeat the hard state wrote segments like these.
        for (segment, bodies) in [(1, &[state, entry][..]), (2, &[entry]), (3, last)] {
            bodies.iter().for_each(|body| segment_index.note(segment, GroupId(0), *body));
        }
        segment_index.releasable(3)
    };
    assert_eq!(releasable(&[state, compact, entry]), Some(3));
    assert_eq!(releasable(&[entry, state, compact]), None);
    assert_eq!(releasable(&[compact]), None, "only the first segment has the hard state");
}

#[test]
fn the_first_segment_never_begins_in_a_replaced_tail() {
    let disk = FaultyDisk::default();
    let (mut journal, ..) = open(&disk).unwrap();
    write(&mut journal, &[operation(3)]).unwrap();
    // Entries of a deposed leader extend into the second segment, and are replaced from index 5 on.
    (1..=20).for_each(|n| write_and_release(&mut journal, &[append(n)]).unwrap());
    assert!(segments(&disk).len() >= 2);
    (5..=40).for_each(|n| write_and_release(&mut journal, &[append(n)]).unwrap());
    let mut released = false;
    for first in 15..=41 {
        write_and_release(&mut journal, &compaction(first)).unwrap();
        journal.journal.finish_removal();
        let found = read(&disk).unwrap().0;
        let firsts =
            found.iter().filter_map(|it| if let Operation::Append { first, .. } = it { Some(*first) } else { None });
        let firsts: Vec<_> = firsts.collect();
        assert!(
            firsts.iter().all(|first| *first >= firsts[0]),
            "compacted to {first}, the journal begins with {firsts:?}"
        );
        released |= segments(&disk)[0] > 1;
    }
    assert!(released, "once the replaced entries are gone, so are their segments");
}
