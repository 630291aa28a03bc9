//! A vote costs one sync and no disk space, and its copy survives damage to the journal.

use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::mpsc::RecvTimeoutError;
use std::time::Duration;

use amaters_cluster_core::{GroupId, LogIndex, Operation, Ticket};

use super::faulty::{Call, FaultyDisk};
use super::support::{
    Reports, TestRng, append, delete_copy, dir, open, operation, saved_state, write, writer, writer_with,
};
use crate::wal::reader::WalReader;
use crate::wal::{WalError, WalOptions, WalWriter, hard_state, inspect, segment};

/// The prefix of the copies' file names.
const COPY: &str = "hard-state-";

fn vote(n: u64) -> Operation {
    Operation::HardState(format!("vote {n}").into_bytes())
}

fn submit(writer: &WalWriter, n: u64, operation: Operation) {
    writer.submit(GroupId(0), Ticket(n), &[operation]);
}

fn durable(reports: &Reports) -> u64 {
    reports.recv_timeout(Duration::from_secs(60)).expect("it is written").expect("nothing fails").0
}

fn nothing_comes(reports: &Reports) {
    assert!(matches!(reports.recv_timeout(Duration::from_millis(100)), Err(RecvTimeoutError::Timeout)));
}

#[test]
fn a_vote_waits_for_one_sync_but_not_for_its_copy() {
    let disk = FaultyDisk::default();
    let (writer, reports) = writer(&disk);
    let hold = disk.hold(COPY);
    let before = disk.calls().len();
    submit(&writer, 1, vote(1));
    assert_eq!(durable(&reports), 1);
    assert_eq!(disk.calls().split_off(before), [Call::Write, Call::Sync]);
    submit(&writer, 2, append(1));
    assert_eq!(durable(&reports), 2, "nor do entries wait for it");

    submit(&writer, 3, vote(2));
    nothing_comes(&reports);
    drop(hold);
    assert_eq!(durable(&reports), 3, "the next vote does");
    let saved = saved_state(&disk.copy_durable()).unwrap().expect("there is a copy");
    assert!([&b"vote 1"[..], b"vote 2"].contains(&&saved[..]));
}

#[test]
fn segments_are_released_after_copies_of_earlier_votes_are_durable() {
    let disk = FaultyDisk::default();
    let (writer, reports) = writer(&disk);
    submit(&writer, 1, vote(1));
    (2..=40).for_each(|n| submit(&writer, n, append(n)));
    while durable(&reports) < 40 {}
    let hold = disk.hold(COPY);
    submit(&writer, 41, vote(2));
    submit(&writer, 42, Operation::Compact { first: LogIndex(41), base: Vec::new() });
    while durable(&reports) < 42 {}
    nothing_comes(&reports);
    let releases = || {
        let found = inspect::of(&WalReader::on(Arc::new(disk.clone()), dir())).unwrap();
        found.segments.iter().map(|segment| segment.releases).sum::<u64>()
    };
    assert_eq!(releases(), 0, "the copy has a vote that stands in the first segment alone");
    drop(hold);
    drop(writer);
    assert_eq!(releases(), 1);
}

#[test]
fn after_a_power_failure_the_copy_has_the_last_or_second_last_reported_vote() {
    lose_power_at_each_call(4);
}

#[test]
#[ignore = "needs more time than a quick run has"]
fn after_a_power_failure_the_copy_has_the_last_or_second_last_reported_vote_with_more_seeds() {
    lose_power_at_each_call(24);
}

/// Each seed is another choice of the unsynced data that survives.
fn lose_power_at_each_call(seeds: u64) {
    let run = |disk: &FaultyDisk| {
        let mut reported = 0;
        let Ok((mut journal, ..)) = open(disk) else { return reported };
        for n in 1..=8 {
            if write(&mut journal, &[vote(n)]).is_err() {
                break;
            }
            reported = n;
        }
        reported
    };
    let calls = {
        let disk = FaultyDisk::default();
        assert_eq!(run(&disk), 8);
        disk.calls().len()
    };
    for at in 0..calls {
        for seed in 0..seeds {
            let (mut coin, disk) = (TestRng(seed * 1000 + at as u64), FaultyDisk::default());
            disk.lose_power_after(at);
            let reported = run(&disk);
            disk.power_up(|| coin.flip());
            let saved = saved_state(&disk).unwrap();
            let allowed =
                [reported.saturating_sub(1), reported, reported + 1].map(|n| format!("vote {n}").into_bytes());
            assert!(
                reported < 2 || saved.as_ref().is_some_and(|saved| allowed.contains(saved)),
                "call {at}, seed {seed}: {reported} votes were reported, and the copy has {saved:?}"
            );
            let (_, found, _) = open(&disk).unwrap_or_else(|error| panic!("call {at}, seed {seed}: {error}"));
            assert!(found.len() as u64 >= reported, "call {at}, seed {seed}: a vote is forgotten");
            assert_eq!(saved_state(&disk).unwrap(), found.last().map(|_| format!("vote {}", found.len()).into_bytes()));
        }
    }
}

#[test]
fn votes_need_no_disk_space() {
    let mut accepted = 0;
    for bytes in (15_600..16_384).step_by(48) {
        let disk = FaultyDisk::default();
        let (writer, reports) = writer_with(&disk, &WalOptions::with_segment_size(16 << 10));
        for n in 1..=2 {
            submit(&writer, n, vote(n)); // both files of the copy exist once the second vote is reported
            assert_eq!(durable(&reports), n);
        }
        disk.set_full(true);
        submit(&writer, 3, Operation::Append { first: LogIndex(1), count: 1, entries: vec![7; bytes] });
        // The first entries must fit. A later one that gets no report waits for space.
        let patience = if accepted > 5 { Duration::from_millis(100) } else { Duration::from_secs(60) };
        let Ok(report) = reports.recv_timeout(patience) else { break };
        assert_eq!(report.unwrap(), Ticket(3));
        accepted += 1;
        for n in 4..=8 {
            submit(&writer, n, vote(n));
            assert_eq!(durable(&reports), n, "behind an entry of {bytes} bytes");
        }
        drop(writer);
        // A start on the full disk needs no space either.
        let (_, found, _) = open(&disk).unwrap();
        assert_eq!(found.last(), Some(&vote(8)));
        assert_eq!(saved_state(&disk.copy_durable()).unwrap().as_deref(), Some(&b"vote 8"[..]));
    }
    assert!(accepted > 5, "{accepted}");
}

#[test]
fn a_copy_that_cannot_be_overwritten_gets_a_new_file() {
    for path in hard_state::paths(dir(), GroupId(0)) {
        for call in [Call::Write, Call::Sync] {
            let disk = written_votes(1);
            disk.fail_in(&path, call);
            let (mut journal, ..) = open(&disk).unwrap();
            (2..=4).for_each(|n| write(&mut journal, &[vote(n)]).unwrap());
            drop(journal);
            assert_eq!(saved_state(&disk.copy_durable()).unwrap().as_deref(), Some(&b"vote 4"[..]), "{call:?}");
        }
    }
}

#[test]
fn an_unwritable_copy_ends_the_writer_before_the_next_vote_is_reported() {
    for call in [Call::Create, Call::SyncDir] {
        let disk = FaultyDisk::default();
        let (writer, reports) = writer(&disk);
        disk.fail_always(call, ErrorKind::Other);
        submit(&writer, 1, vote(1));
        assert_eq!(durable(&reports), 1);
        submit(&writer, 2, vote(2));
        assert!(matches!(reports.recv().unwrap(), Err(WalError::Io { .. })), "{call:?}");
    }
}

#[test]
fn the_same_hard_state_is_not_written_twice() {
    let disk = FaultyDisk::default();
    let (mut journal, ..) = open(&disk).unwrap();
    write(&mut journal, &[operation(3)]).unwrap();
    journal.journal.finish_copies().unwrap();
    let before = disk.calls().len();
    write(&mut journal, &[operation(3), append(1)]).unwrap();
    journal.journal.finish_copies().unwrap();
    assert_eq!(disk.calls().split_off(before), [Call::Write, Call::Sync]);
    drop(journal);
    let before = disk.calls().len();
    drop(open(&disk).unwrap());
    let writes = disk.calls().split_off(before).into_iter().filter(|call| *call == Call::Write).count();
    assert_eq!(writes, 1, "a start writes the journal's last group alone");
}

#[test]
fn copies_are_compatible_with_version_0_2_0_both_ways() {
    // Version 0.2.0 does not know the copy's second file. It may be missing, or a crash may have
    // left it with the newer state, complete or torn.
    let whole = written_votes(2);
    let [second, copy] = hard_state::paths(dir(), GroupId(0));
    let older = written_votes(1).get(&copy).unwrap();
    for left in [None, whole.get(&second), Some(Vec::new()), whole.get(&second).map(|it| it[..30].to_vec())] {
        let disk = whole.copy();
        match left {
            Some(left) => disk.put(&second, left),
            None => disk.delete(&second),
        }
        let (_, found, _) = open(&disk).unwrap();
        assert_eq!(found, [vote(1), vote(2)]);
        assert_eq!((disk.durable(&second), disk.durable(&copy)), (whole.get(&copy), whole.get(&copy)));
    }
    assert_eq!(older.len(), whole.get(&copy).unwrap().len(), "the copy has its format, and nothing behind it");
}

#[test]
fn a_start_after_version_0_2_0_needs_no_space_whatever_vote_the_journal_has() {
    let full = written_votes(2);
    let [second, copy] = hard_state::paths(dir(), GroupId(0));
    full.delete(&second);
    for older in [written_votes(1).get(&copy).unwrap(), full.get(&copy).unwrap()] {
        let disk = full.copy();
        disk.put(&copy, older);
        disk.set_full(true);
        let (_, found, _) = open(&disk).unwrap();
        assert_eq!(found, [vote(1), vote(2)]);
        assert_eq!(disk.durable(&copy), full.get(&copy));
    }
    // If neither file of the copy exists, a start needs space.
    full.delete(&copy);
    full.set_full(true);
    assert!(matches!(open(&full), Err(WalError::DiskFull { .. })));
}

fn written_votes(last: u64) -> FaultyDisk {
    let disk = FaultyDisk::default();
    let (mut journal, ..) = open(&disk).unwrap();
    (1..=last).for_each(|n| write(&mut journal, &[vote(n)]).unwrap());
    drop(journal);
    disk
}

#[test]
fn the_newer_of_two_files_counts() {
    let disk = written_votes(1);
    let [second, copy] = hard_state::paths(dir(), GroupId(0));
    let older = disk.get(&copy).unwrap();
    let (mut journal, ..) = open(&disk).unwrap();
    write(&mut journal, &[vote(2)]).unwrap();
    drop(journal);
    // A crash between the two writes, or during the second one.
    for left in [older.clone(), older[..20].to_vec(), Vec::new()] {
        disk.put(&copy, left);
        assert_eq!(saved_state(&disk).unwrap().as_deref(), Some(&b"vote 2"[..]));
    }
    disk.put(&copy, older);
    disk.edit(&second, |image| image[30] ^= 1);
    assert_eq!(saved_state(&disk).unwrap().as_deref(), Some(&b"vote 1"[..]));
    delete_copy(&disk);
    assert_eq!(saved_state(&disk).unwrap(), None);
}

#[test]
fn a_shorter_state_fully_replaces_a_longer_one() {
    let disk = FaultyDisk::default();
    let (mut journal, ..) = open(&disk).unwrap();
    for state in ["a long state that is replaced", "short", "a longer one"] {
        write(&mut journal, &[Operation::HardState(state.into())]).unwrap();
        journal.journal.finish_copies().unwrap();
        assert_eq!(saved_state(&disk).unwrap().as_deref(), Some(state.as_bytes()));
    }
}

#[test]
fn a_copy_of_another_group_or_version_is_rejected() {
    let disk = FaultyDisk::default();
    drop(open(&disk).unwrap());
    assert!(hard_state::read(&disk, dir(), GroupId(0)).unwrap().is_none());
    hard_state::write(&disk, dir(), 1, GroupId(3), b"state").unwrap();
    disk.delete(&dir().join("hard-state-3.tmp"));
    let good = disk.get(&dir().join("hard-state-3")).unwrap();
    disk.put(&dir().join("hard-state-0"), good.clone());
    assert!(matches!(hard_state::read(&disk, dir(), GroupId(0)), Err(hard_state::SavedStateError::Damaged { .. })));
    for at in 0..good.len() {
        let mut bad = good.clone();
        bad[at] ^= 1;
        disk.put(&dir().join("hard-state-3"), bad);
        assert!(hard_state::read(&disk, dir(), GroupId(3)).is_err(), "byte {at}");
    }
    assert!(segment::number_of("hard-state-3").is_none());
}

#[test]
fn a_crash_during_the_start_after_a_torn_copy_leaves_one_file_intact() {
    let (dir, group) = (dir(), GroupId(0));
    for (calls, mut keeps) in (0..20).flat_map(|calls| [(calls, false), (calls, true)]) {
        let disk = FaultyDisk::default();
        hard_state::write(&disk, dir, 7, group, b"first").expect("the disk is well");
        disk.put(&hard_state::path(dir, group), b"torn".to_vec());
        disk.lose_power_after(calls);
        let _ = hard_state::renew(&disk, dir, 7, [(group, &b"later"[..])].into_iter());
        disk.power_up(|| {
            keeps = !keeps;
            keeps
        });
        let found = hard_state::read(&disk, dir, group);
        assert!(matches!(found, Ok(Some(_))), "after {calls} calls: {found:?}");
    }
}
