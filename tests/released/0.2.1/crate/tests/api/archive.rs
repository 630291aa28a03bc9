//! Archives and snapshots: a program reads them, and restores an earlier state.

use std::path::Path;

use amaters_cluster::archive::{ArchiveError, ArchiveHeader, ArchiveReader, archive_files, first_index};
use amaters_cluster::kv::KeyValue;
use amaters_cluster::snapshot::{ReadOnlySnapshots, SnapshotReceiver};
use amaters_cluster::{SnapshotPolicy, SnapshotStore, StateMachine};
use amaters_cluster_core::snapshot::{FEWEST_SKIPPED, FrameChecker};
use amaters_cluster_core::{
    ArchivedEntries, ClusterId, DirectoryId, Effect, Input, Instant, LogIndex, Member, NewCluster, Node, NodeId,
    SnapshotError, SnapshotOrigin, Timestamp,
};

use crate::{builder, config, reads, released, start, wait_for};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

fn records(dir: &Path) -> Result<Vec<ArchivedEntries>> {
    let mut records = Vec::new();
    for path in archive_files(dir)? {
        let mut reader = ArchiveReader::open(&path)?;
        while let Some(record) = reader.next_record()? {
            records.push(record);
        }
    }
    Ok(records)
}

#[test]
fn a_released_archive_is_read() -> Result {
    let dir = released("data/data/archive");
    let files = archive_files(&dir)?;
    let firsts: Vec<_> = files.iter().map(|path| first_index(path)).collect();
    assert_eq!(firsts, [Some(LogIndex(1)), Some(LogIndex(0x24))]);
    let header: ArchiveHeader = *ArchiveReader::open(&files[0])?.header();
    assert_eq!((header.cluster.to_string(), header.node), ("9d3a0b912e0985a1265f32670cee9cda".into(), NodeId(1)));
    let mut last = LogIndex(0);
    for record in records(&dir)? {
        let (first_time, last_time) = record.times()?;
        assert!(record.first == last.next() && record.committed <= record.count && !record.entries.is_empty());
        assert!(first_time <= last_time);
        last = record.last();
    }
    assert!(last >= LogIndex(0x24));

    assert!(matches!(
        ArchiveReader::open(&dir.join("none")),
        Err(ArchiveError::Io { action: _, path: _, source: _, .. })
    ));
    let other = ArchiveReader::open(&released("data/data/shop-1.wasm"));
    assert!(matches!(other, Err(ArchiveError::Damaged { path: _, offset: 0, .. })));
    reads(|it: &ArchiveError| {
        matches!(it, ArchiveError::UnsupportedFormat { path: _, got: _, .. } | ArchiveError::Deleted { path: _, .. })
    });
    Ok(())
}

#[test]
fn a_released_backup_is_checked_without_its_key() -> Result {
    let backup = std::fs::read(released("data/data/archive.backup"))?;
    let mut checker = FrameChecker::default();
    checker.push(&backup[..backup.len() - 1])?;
    assert!(checker.finish().is_err());
    checker.push(&backup[backup.len() - 1..])?;
    assert_eq!((checker.is_sealed(), checker.last()), (Some(true), Some(checker.finish()?)));
    let origin: &SnapshotOrigin = checker.origin().expect("this version writes it");
    assert!(origin.state_machine == "ukehi-kv" && !origin.cluster.is_none());

    let mut stream = Vec::new();
    let mut receiver = SnapshotReceiver::to_stream(&mut stream);
    receiver.receive(0, &backup)?;
    assert_eq!(receiver.finish()?, checker.finish()?);
    assert_eq!(stream, backup);
    Ok(())
}

/// Carries out the effects of a restore or a replay.
fn carry_out(map: &mut KeyValue, effects: Vec<Effect>) -> Result {
    for effect in effects {
        match effect {
            Effect::ClearState => map.clear(),
            Effect::RestoreState { piece, .. } => map.restore(&piece)?,
            Effect::StateRestored => map.restored()?,
            Effect::Apply { commands, .. } => drop(map.apply(&commands)),
            _ => {}
        }
    }
    Ok(())
}

#[test]
fn an_archive_is_replayed_onto_a_snapshot() -> Result {
    let (dir, archive) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let on_disk = builder().data_dir(dir.path().join("data")).segment_size(4 << 20).without_encryption();
    let node = start(on_disk.archive(archive.path()));
    node.propose("SET before 1")?;
    let snapshot = node.take_snapshot()?.expect("the log has entries");
    let backup = snapshot.read(0, snapshot.bytes() as usize)?;
    let last = node.propose("SET after 2")?;
    let archived = || records(archive.path()).unwrap_or_default();
    let records = wait_for("it is archived", archived, |it| it.last().is_some_and(|it| it.last() >= last));
    let stored = ReadOnlySnapshots::new(&dir.path().join("data/snapshots")).list()?;
    assert!(stored.iter().any(|it| it.id == snapshot.id()));

    let mut settings = config(1, vec![1]);
    settings.snapshots.policy = SnapshotPolicy::NEVER;
    let (mut core, mut map, mut effects) = (Node::new(settings.clone())?, KeyValue::default(), Vec::new());
    core.identify_state_machine(KeyValue::name().to_owned());
    core.restore(&backup, &mut effects)?;
    carry_out(&mut map, effects)?;
    assert!(map.query(b"GET before") == "1" && map.query(b"GET after") != "2");
    assert_eq!(core.restored_digest(), map.digest());
    core.start(Instant(0))?;
    for record in &records {
        assert!(!core.replay(record, Timestamp(u64::MAX))?, "no entry is later");
        let step = || {
            let mut effects = Vec::new();
            core.step_replay(Instant(0), Input::Tick, &mut effects);
            carry_out(&mut map, effects).expect("it is applied");
            core.is_replayed()
        };
        wait_for("it is replayed", step, |done| *done);
    }
    assert_eq!(map.query(b"GET after"), "2");
    crate::key_value::check_digests(map);

    settings.state_machine = "bank".to_owned();
    let refused = Node::new(settings)?.restore(&backup, &mut Vec::new());
    assert!(matches!(refused, Err(SnapshotError::ForeignStateMachine { got, expected: _, .. }) if got == "ukehi-kv"));

    let member = Member { id: NodeId(7), address: String::new() };
    let mut copier = NewCluster::of(ClusterId([7; 16]), member, DirectoryId([7; 8])).with_own_numbers();
    let name = copier.name_of(snapshot.id());
    copier.push(&backup, &mut Vec::new())?;
    assert!(copier.finish()? == name && name.index.0 >= snapshot.id().index.0 + FEWEST_SKIPPED);
    Ok(())
}
