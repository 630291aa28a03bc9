//! The digest covers the whole state, and nothing else.

use amaters_cluster_core::{EntryId, LogIndex, StateMachine, Term, Timestamp};

use super::super::digest::hash;
use super::super::table::Table;
use super::super::value::NewValue;
use super::{entry, set, slice};
use crate::{Expiry, KeyValue, Write};

fn digest(map: &KeyValue) -> String {
    map.digest().expect("the map has one").to_string()
}

fn expire(key: &'static str, expiry: Expiry) -> Write<'static> {
    Write::Expire { key: slice(key), expiry, nx: false, xx: false, gt: false, lt: false }
}

/// The test vectors of XXH3, and a state with a part of each kind. These digests must not change,
/// since snapshots contain them and nodes compare them.
#[test]
fn digests_are_stable() {
    assert_eq!(hash(b""), 0x99aa_06d3_0147_98d8_6001_c324_468d_497f);
    assert_eq!(digest(&KeyValue::new()), "79bf539af538aa5817c4dc4d84d3cf8a");
    let mut map = KeyValue::new();
    map.time_passed(LogIndex(1), Timestamp(1000));
    let long = "v".repeat(10_000);
    for (index, command) in (2..).zip([
        set("a", "1"),
        set("b", &long),
        expire("b", Expiry::In(5)),
        Write::FenceNext { name: slice("f") },
        Write::SetUsers { after: LogIndex::NONE, text: slice("users") },
    ]) {
        map.write(entry(3, index), &command.encode());
    }
    assert_eq!(digest(&map), "337f9958b7fdd5654a07c62682faf22c");
}

#[test]
fn each_part_of_the_state_changes_the_digest() {
    let mut map = KeyValue::new();
    map.time_passed(LogIndex(1), Timestamp(1000));
    let mut seen = vec![digest(&map)];
    for (index, command) in (2..).zip([
        set("a", "1"),
        set("a", "2"),
        set("a", "2"), // written by another entry, which `WATCH` must detect
        set("b", "2"),
        expire("a", Expiry::In(5)),
        expire("a", Expiry::In(6)),
        Write::FenceNext { name: slice("f") },
        Write::FenceNext { name: slice("f") },
        Write::FenceNext { name: slice("g") },
        Write::FenceDrop { name: slice("g") },
        Write::SetUsers { after: LogIndex::NONE, text: slice("users") },
        Write::FlushAll, // removes the keys, but not the record of recently created ones
        set("a", "1"),
    ]) {
        map.write(entry(1, index), &command.encode());
        let digest = digest(&map);
        // A removed fence does not affect the digest.
        let is_new = !matches!(command, Write::FenceDrop { .. });
        assert_eq!(seen.contains(&digest), !is_new, "{command:?}");
        seen.push(digest);
    }
    let before = digest(&map);
    map.time_passed(LogIndex(20), Timestamp(2000));
    assert_eq!(digest(&map), before, "without a key that expires, the time is not a part of the state");
    map.write(EntryId { term: Term(1), index: LogIndex(21) }, &expire("a", Expiry::In(9)).encode());
    let before = digest(&map);
    map.time_passed(LogIndex(22), Timestamp(2001));
    assert_ne!(digest(&map), before);
}

#[test]
fn the_digest_does_not_depend_on_the_order_of_writes() {
    let mut tables = [Table::default(), Table::default()];
    let put = |table: &mut Table, key: u8, value: &[u8]| {
        table.put(&[key], NewValue::of(value), LogIndex(key.into()), Timestamp(u64::from(key % 3)));
    };
    (0..100).for_each(|key| put(&mut tables[0], key, &[key; 50]));
    for key in (0..100).rev() {
        put(&mut tables[1], key, b"an earlier value");
        put(&mut tables[1], 200, b"a key that goes");
        put(&mut tables[1], key, &[key; 50]);
        tables[1].remove(&[200]);
    }
    assert_eq!(tables[0].digest(), tables[1].digest());
    (0..100).for_each(|key| drop(tables[0].remove(&[key])));
    assert_eq!(tables[0].digest(), Table::default().digest());
}

#[test]
fn pieces_show_a_value_that_has_changed_without_a_command() {
    let long = "v".repeat(10_000);
    for value in ["short", &long] {
        let mut map = KeyValue::new();
        for (index, key) in (1..).zip(["a", "b", "c"]) {
            map.write(entry(1, index), &set(key, value).encode());
        }
        let captured = |map: &mut KeyValue| {
            map.capture();
            map.write(entry(1, 9), &set("b", "later").encode()); // the snapshot has the earlier value
            while !map.next_piece(100).last {}
            let digest = map.captured_digest();
            map.release();
            digest
        };
        let before = map.digest();
        assert_eq!(captured(&mut map), before);
        let before = map.digest();
        map.databases.selected_mut().flip(b"c");
        assert_eq!(map.digest(), before, "it is updated by commands alone");
        assert_ne!(captured(&mut map), before);
    }
}
