//! The key-value map: databases, checked transactions and digests.

use amaters_cluster::StateMachine;
use bytes::Bytes;
use ukehi_kv::{
    CheckedTransaction, Condition, Conflict, Database, DatabaseSet, Event, Expected, GlobPattern, KeyValue,
    MixedTransaction, Outcome, Query, Reply, Slice, SnapshotDigest, Step, Watched, Write,
};

use crate::{builder, start};

fn slice(text: &str) -> &Slice {
    Slice::new(text.as_bytes())
}

fn set<'a>(key: &'a str, value: &'a str) -> Write<'a> {
    Write::Set { key: slice(key), value: slice(value), condition: Condition::Always, get: false }
}

fn database(number: u64) -> Database {
    Database::new(number).expect("it exists")
}

#[test]
fn keys_move_between_databases() {
    let node = start(builder());
    let (zero, one, two, key) = (Database::ZERO, database(1), database(2), slice("a"));
    let write = |database: Database, write: Write<'_>, reply: Reply<'_>| {
        let outcome = node.propose_and_wait(database.address(write.encode())).expect("it commits");
        assert_eq!(Reply::decode(&outcome.result), Some(reply), "{write:?}");
    };
    let has = |database: Database| {
        let answer = node.query(database.address(Query::Get { key }.encode())).expect("an answer");
        Reply::decode(&answer) == Some(Reply::Value(Some(slice("1"))))
    };
    let after = node.propose("SET other 0").expect("it commits");
    write(zero, set("a", "1"), Reply::Done);
    write(zero, Write::Move { key, to: one }, Reply::Integer(1));
    assert_eq!([zero, one, two].map(has), [false, true, false]);
    write(zero, Write::SwapDatabases { one, other: two }, Reply::Done);
    write(two, Write::CopyTo { key, to: key, database: zero, replace: false }, Reply::Integer(1));
    assert_eq!([zero, one, two].map(has), [true, false, true]);

    let databases = DatabaseSet::from(zero).and(one.into());
    assert!(databases.contains(one) && !databases.contains(two) && DatabaseSet::ALL.contains(two));
    let changes = Query::ChangesIn { after, databases, keys: vec![key], prefixes: Vec::new(), max_bytes: 1 << 16 };
    let answer = node.query(changes.encode()).expect("an answer");
    let Some(Reply::ChangesIn { as_of, changes, .. }) = Reply::decode(&answer) else { panic!("{answer:?}") };
    let events: Vec<_> = changes.iter().map(|(database, change)| (*database, change.event)).collect();
    assert_eq!(events[..4], [(zero, Event::Set), (zero, Event::MoveFrom), (one, Event::MoveTo), (one, Event::SwapDb)]);
    assert!(as_of > after && Event::SwapDb.is_of_all_keys() && !Event::MoveTo.is_of_all_keys());

    write(zero, Write::FlushDatabases, Reply::Done);
    assert!(!Database::all().any(has));
    assert!(Database::all().map(Database::number).take(16).eq(0..16));
    assert!(Database::all().all(|it| it != Database::RESERVED) && Database::new(u64::MAX).is_none());
}

#[test]
fn transactions_span_databases_and_check_what_was_read() {
    let node = start(builder());
    let (zero, one, a) = (Database::ZERO, database(1), slice("a"));
    let commit = |command: Bytes| node.propose_and_wait(command).expect("it commits").result;
    let before = node.propose("SET other 0").expect("it commits");
    let mixed = || {
        let watched = vec![(one, Watched { key: a, existed: false, as_of: before })];
        let steps = vec![(one, Step::Write(set("a", "1"))), (zero, Step::Query(Query::Get { key: a }))];
        commit(MixedTransaction { watched, steps }.encode())
    };
    assert_eq!(Outcome::decode(&mixed()), Some(Outcome::Done(vec![Reply::Done, Reply::Value(None)])));
    assert_eq!(Outcome::decode(&mixed()), Some(Outcome::Changed));

    let as_of = node.propose("SET other 1").expect("it commits");
    let expected = vec![
        (one, Expected::Keys { from: a, before: None, hash: Expected::hash_of_keys([&b"a"[..]]) }),
        (one, Expected::Value { key: a, value: Some(slice("1")) }),
        (one, Expected::Unchanged { key: a, as_of }),
    ];
    let checked = CheckedTransaction { expected, steps: vec![(one, Step::Write(set("a", "2")))] };
    assert_eq!(Outcome::decode(&commit(checked.encode())), Some(Outcome::Done(vec![Reply::Done])));
    assert_eq!(Conflict::decode(&commit(checked.encode())).map(|it| it.expectation), Some(1));
}

/// Checks that a map with keys and its snapshot have the same digest.
pub(crate) fn check_digests(mut map: KeyValue) {
    assert!(map.digest().is_some() && map.digest() != KeyValue::default().digest());
    map.capture();
    let mut digest = SnapshotDigest::default();
    while digest.finish().is_none() {
        digest.push(&map.next_piece(1 << 16).bytes).expect("it is a chunk");
    }
    assert_eq!((digest.finish(), map.captured_digest()), (map.digest(), map.digest()));
}

#[test]
fn commands_and_patterns_describe_themselves() {
    let key = slice("a");
    assert!(Write::frees_space(&database(3).address(Write::Del(vec![key]).encode())));
    assert!(!Write::frees_space(&set("a", "1").encode()));
    assert_eq!((Write::GetDel { key }.returned_key(), set("a", "1").returned_key()), (Some(key), None));
    assert!(Query::Get { key }.max_values() > 0 && Query::Keys { pattern: slice("*") }.examined_keys() > 0);
    let pattern = GlobPattern::new(b"shop:[ab]*");
    assert!(pattern.matches(b"shop:apple") && !pattern.matches(b"shop:cherry") && pattern.size() > 0);
}
