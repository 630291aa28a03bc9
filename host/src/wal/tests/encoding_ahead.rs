//! Encoding ahead: the next group is encoded while the previous one is written. It states that the
//! previous one is durable, and is written only once that is true.

use std::sync::Arc;

use amaters_cluster_core::Operation;

use super::faulty::{Call, FaultyDisk};
use super::support::{SEGMENT, append, compaction, damage, dir, file, open, open_with, places, read};
use crate::wal::reader::WalReader;
use crate::wal::record::Body;
use crate::wal::{Located, WalError};

/// The number of entries in a group.
const SIZE: u64 = 3;

/// Writes `groups` groups, each one only after the next has been encoded.
fn written_behind(groups: u64) -> FaultyDisk {
    let disk = FaultyDisk::default();
    let (mut journal, ..) = open_with(&disk, 4 * SEGMENT).unwrap();
    journal.is_behind = true;
    (0..groups).for_each(|n| journal.submit(n, &entries(n)).unwrap());
    journal.write_all().unwrap();
    disk
}

fn entries(group: u64) -> Vec<Operation> {
    (group * SIZE + 1..=(group + 1) * SIZE).map(append).collect()
}

#[test]
fn a_group_encoded_ahead_proves_the_previous_one_but_not_itself() {
    let disk = written_behind(8);
    let places = places(&disk);
    assert_eq!(places.len() as u64, 8 * SIZE);
    for (at, &(number, start, end)) in places.iter().enumerate() {
        let disk = disk.copy();
        disk.edit(&file(number), |image| image[(start + end) / 2] ^= 1);
        if at as u64 / SIZE < 7 {
            assert_eq!(damage(read(&disk)).sequence, at as u64 + 1, "the next group was written after it was durable");
        } else {
            let (found, seen) = read(&disk).unwrap();
            assert!(found.len() == at && seen.torn_bytes > 0, "record {at} may be torn: {seen:?}");
        }
    }
}

#[test]
fn a_group_encoded_ahead_is_written_after_the_previous_one_is_durable() {
    let disk = FaultyDisk::default();
    let (mut journal, ..) = open_with(&disk, 64 << 10).unwrap();
    journal.is_behind = true;
    let before = disk.calls().len();
    for n in 0..20 {
        journal.submit(n, &entries(n)).unwrap();
        assert_eq!(journal.reported, n.saturating_sub(1));
        assert_eq!(
            read(&disk.copy_durable()).unwrap().0,
            (0..n).flat_map(entries).collect::<Vec<_>>(),
            "what was reported, and no more"
        );
    }
    assert_eq!(disk.calls()[before..], [Call::Write, Call::Sync].repeat(19));
}

#[test]
fn a_release_is_written_after_its_compaction_is_durable() {
    let disk = FaultyDisk::default();
    let (mut journal, ..) = open(&disk).unwrap();
    journal.is_behind = true;
    (1..=40).for_each(|n| journal.submit(n, &[append(n)]).unwrap());
    journal.submit(41, &compaction(41)).unwrap();
    journal.write_all().unwrap();
    let (mut compacted, mut released) = (0, 0);
    // A copy, because another thread is removing the released segments.
    let walked = WalReader::on(Arc::new(disk.copy()), dir()).read(|Located { record, .. }| {
        match record.body {
            Body::Compact { .. } => compacted = record.sequence,
            Body::Release { .. } => released = record.synced,
            _ => {}
        }
        Ok::<_, WalError>(())
    });
    walked.unwrap();
    assert!(
        compacted > 0 && released >= compacted,
        "record {compacted} is the compaction, and the release came when {released} was durable"
    );
}
