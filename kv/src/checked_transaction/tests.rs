use amaters_cluster_core::{StateMachine as _, Term};

use super::*;
use crate::{DatabaseSet, Outcome, Query, Reply, Write};

fn slice(text: &str) -> &Slice {
    Slice::new(text.as_bytes())
}

fn write(map: &mut KeyValue, command: &[u8]) -> Bytes {
    map.write(EntryId { term: Term(1), index: LogIndex(map.applied.0 + 1) }, command)
}

fn set(map: &mut KeyValue, database: Database, key: &str, value: &str) {
    write(map, &database.address(Write::MSet(vec![(slice(key), slice(value))]).encode()));
}

/// Counts in the key `n` if the expectations hold, as a command and as a query. Returns the conflict.
fn conflict(map: &mut KeyValue, expected: &[Expected<'_>]) -> Option<u64> {
    let expected: Vec<_> = expected.iter().map(|it| (Database::ZERO, it.clone())).collect();
    let asked = map.query(&CheckedTransaction { expected: expected.clone(), steps: Vec::new() }.encode());
    let count = |map: &KeyValue| map.view_of(Database::ZERO).value(b"n").map(<[u8]>::to_vec);
    let before = count(map);
    let steps = vec![(Database::ZERO, Step::Write(Write::IncrBy { key: slice("n"), by: 1 }))];
    let result = write(map, &CheckedTransaction { expected, steps }.encode());
    let conflict = Conflict::decode(&result);
    assert_eq!(Conflict::decode(&asked), conflict);
    assert_eq!(conflict.is_some(), count(map) == before);
    assert_eq!(conflict.is_some(), Outcome::decode(&result).is_none());
    conflict.map(|it| it.expectation)
}

#[test]
fn a_conflict_names_the_first_expectation_that_does_not_hold() {
    let mut map = KeyValue::new();
    set(&mut map, Database::ZERO, "a", "1");
    let expected = [
        Expected::Value { key: slice("b"), value: None },
        Expected::Value { key: slice("a"), value: Some(slice("1")) },
        Expected::Unchanged { key: slice("a"), as_of: LogIndex(1) },
    ];
    assert_eq!(conflict(&mut map, &expected), None);
    for (key, value, position) in [("a", "1", 2), ("a", "2", 1), ("b", "", 0)] {
        set(&mut map, Database::ZERO, key, value);
        assert_eq!(conflict(&mut map, &expected), Some(position));
    }
    assert_eq!(conflict(&mut map, &[Expected::Unchanged { key: slice("absent"), as_of: LogIndex(99) }]), Some(0));
}

#[test]
fn a_range_conflicts_with_new_and_removed_keys_only() {
    let mut map = KeyValue::new();
    ["a", "b1", "b3", "c"].into_iter().for_each(|key| set(&mut map, Database::ZERO, key, "1"));
    let hash = Expected::hash_of_keys([&b"b1"[..], b"b3"]);
    let range = [Expected::Keys { from: slice("b"), before: Some(slice("c")), hash }];
    ["a1", "b1", "c1"].into_iter().for_each(|key| set(&mut map, Database::ZERO, key, "2"));
    assert_eq!(conflict(&mut map, &range), None);
    set(&mut map, Database::ZERO, "b", "1");
    assert_eq!(conflict(&mut map, &range), Some(0));
    write(&mut map, &Write::Del(vec![slice("b"), slice("b3")]).encode());
    assert_eq!(conflict(&mut map, &range), Some(0));
    let backwards = Expected::Keys { from: slice("c"), before: Some(slice("a")), hash: Expected::hash_of_keys([]) };
    assert_eq!(conflict(&mut map, &[backwards]), None);
}

#[test]
fn the_ranges_of_a_transaction_share_one_limit() {
    let long = vec!["k".repeat(MAX_KEYS_BYTES / 128)];
    let many = (0..MAX_KEYS_COUNT / 100).map(|key| format!("k{key:04}")).collect();
    for (keys, fitting) in [(long, 128), (many, 100)] {
        let mut map = KeyValue::new();
        keys.iter().for_each(|key| set(&mut map, Database::ZERO, key, ""));
        let hash = Expected::hash_of_keys(keys.iter().map(String::as_bytes));
        let range = Expected::Keys { from: slice("k"), before: Some(slice("l")), hash };
        assert_eq!(conflict(&mut map, &vec![range.clone(); fitting]), None);
        let expected = vec![(Database::ZERO, range); fitting + 1];
        let result = write(&mut map, &CheckedTransaction { expected, steps: Vec::new() }.encode());
        assert_eq!(Reply::decode(&result), Some(Reply::Failed(Failure::TooManyKeys)));
    }
}

#[test]
fn the_bytes_are_those_of_the_format() {
    let expected = vec![
        (Database::RESERVED, Expected::Value { key: slice("a"), value: Some(slice("1")) }),
        (Database::ZERO, Expected::Unchanged { key: slice("b"), as_of: LogIndex(7) }),
        (Database::ZERO, Expected::Keys { from: slice("c"), before: None, hash: (1, 2) }),
    ];
    let bytes = CheckedTransaction { expected, steps: vec![(Database::ZERO, Step::Query(Query::DbSize))] }.encode();
    assert_eq!(&bytes[..], b"\x05\x03\x10\x00\x01a\x01\x011\x00\x01\x01b\x07\x00\x02\x01c\x00\x01\x02\x01\x00\x01\x05");
    assert_eq!(&KeyValue::new().query(&bytes)[..], b"\x05\x00");
    assert_eq!(Expected::hash_of_keys([]), (0x99aa_06d3_0147_98d8, 0x6001_c324_468d_497f));
}

#[test]
fn the_reserved_database_is_in_snapshots_but_is_neither_flushed_nor_watched() {
    let mut map = KeyValue::new();
    let empty = map.digest();
    set(&mut map, Database::RESERVED, "k", "v");
    assert_ne!(map.digest(), empty);
    let (after, databases, keys, prefixes) = (LogIndex(0), DatabaseSet::from(Database::RESERVED), vec![], vec![]);
    write(&mut map, &Write::FlushDatabases.encode());
    let changes = map.query(&Query::ChangesIn { after, databases, keys, prefixes, max_bytes: 1000 }.encode());
    assert!(matches!(Reply::decode(&changes), Some(Reply::ChangesIn { changes, .. }) if changes.is_empty()));

    let mut copy = KeyValue::new();
    map.capture();
    copy.clear();
    copy.restore(&map.next_piece(1 << 20).bytes).unwrap();
    copy.restored().unwrap();
    assert_eq!(copy.view_of(Database::RESERVED).value(b"k"), Some(&b"v"[..]));
    assert_eq!((copy.digest(), copy.digest()), (map.digest(), map.captured_digest()));
}
