//! Databases 0 to 15.

use amaters_cluster_core::{FeatureLevel, LogIndex, StateMachine};
use bytes::Bytes;

use super::{Write, entry, set, slice, value};
use crate::{
    Change, Database, DatabaseSet, Event, Expiry, KeyValue, MixedTransaction, Outcome, Query, Reply, Step, Transaction,
    Watched,
};

fn numbered(number: u64) -> Database {
    Database::new(number).unwrap()
}

/// A map with its last log index.
#[derive(Default)]
struct TestMap {
    map: KeyValue,
    index: u64,
}

impl TestMap {
    #[track_caller]
    fn write(&mut self, database: u64, command: &Write<'_>, expected: &Reply<'_>) {
        let reply = self.apply(&numbered(database).address(command.encode()));
        assert_eq!(&Reply::decode(&reply).unwrap(), expected, "{command:?}");
    }

    fn apply(&mut self, command: &Bytes) -> Bytes {
        self.index += 1;
        self.map.write(entry(1, self.index), command)
    }

    #[track_caller]
    fn expect(&self, database: u64, query: &Query<'_>, expected: &Reply<'_>) {
        let reply = self.map.query(&numbered(database).address(query.encode()));
        assert_eq!(&Reply::decode(&reply).unwrap(), expected, "{query:?}");
    }

    fn watch<'a>(&self, database: u64, key: &'a str) -> (Database, Watched<'a>) {
        let query = numbered(database).address(Query::Watch(vec![slice(key)]).encode());
        let reply = self.map.query(&query);
        let Some(Reply::Watched { as_of, existed }) = Reply::decode(&reply) else { panic!("{reply:?}") };
        (numbered(database), Watched { key: slice(key), existed: existed[0], as_of })
    }

    fn is_unchanged(&mut self, watched: &[(Database, Watched<'_>)]) -> bool {
        let bytes = MixedTransaction { watched: watched.to_vec(), steps: Vec::new() }.encode();
        let reply = self.apply(&bytes);
        assert_eq!(reply, self.map.query(&bytes));
        Outcome::decode(&reply) == Some(Outcome::Done(Vec::new()))
    }
}

/// Existing logs and snapshots contain these encodings.
#[test]
fn encoding_of_databases_is_stable() {
    let (k, v, two) = (slice("k"), slice("v"), numbered(2));
    let watched = vec![(two, Watched { key: k, existed: true, as_of: LogIndex(300) })];
    let steps = vec![(Database::ZERO, Step::Query(Query::DbSize)), (two, Step::Write(set("k", "v")))];
    let changes_in = Query::ChangesIn {
        after: LogIndex(300),
        databases: DatabaseSet::from(two).and(Database::ZERO.into()),
        keys: vec![k],
        prefixes: Vec::new(),
        max_bytes: 1,
    };
    let golden: [(Bytes, &[u8]); 10] = [
        (Database::ZERO.address(set("k", "v").encode()), b"\x01\x00\x01k\x01v\x00\x00"),
        (two.address(set("k", "v").encode()), b"\x03\x02\x01\x00\x01k\x01v\x00\x00"),
        (two.address(Query::DbSize.encode()), b"\x03\x02\x01\x05"),
        (Write::FlushDatabases.encode(), b"\x01\x1a"),
        (Write::SwapDatabases { one: Database::ZERO, other: two }.encode(), b"\x01\x1b\x00\x02"),
        (Write::Move { key: k, to: two }.encode(), b"\x01\x1c\x01k\x02"),
        (Write::CopyTo { key: k, to: v, database: two, replace: true }.encode(), b"\x01\x1d\x01k\x01v\x02\x01"),
        (
            MixedTransaction { watched, steps }.encode(),
            b"\x04\x01\x02\x01k\x01\xac\x02\x02\x00\x01\x05\x02\x00\x00\x01k\x01v\x00\x00",
        ),
        (changes_in.encode(), b"\x01\x10\xac\x02\x05\x01\x01k\x00\x01"),
        (Reply::ChangesIn { as_of: LogIndex(8), changes: Vec::new() }.encode(), b"\x01\x0c\x08\x00"),
    ];
    for (encoded, expected) in golden {
        assert_eq!(encoded, expected, "{}", expected.escape_ascii());
    }
    for command in [
        Write::FlushDatabases,
        Write::SwapDatabases { one: two, other: two },
        Write::Move { key: k, to: two },
        Write::CopyTo { key: k, to: v, database: two, replace: true },
    ] {
        assert_eq!(command.level(), FeatureLevel(3));
        assert_eq!(Write::decode(&command.encode()), Some(command));
    }
    let steps = vec![Step::Query(Query::DbSize)];
    let plain = MixedTransaction { watched: vec![], steps: vec![(Database::ZERO, steps[0].clone())] };
    assert_eq!(plain.encode(), Transaction { watched: vec![], steps }.encode(), "older members know this form");
}

#[test]
fn a_command_concerns_only_its_database() {
    let mut story = TestMap::default();
    for database in [0, 1, 15] {
        story.write(database, &set("k", &database.to_string()), &Reply::Done);
    }
    story.expect(15, &Query::Get { key: slice("k") }, &value("15"));
    story.write(1, &Write::FlushAll, &Reply::Done);
    for (database, keys) in [(0, 1), (1, 0), (2, 0), (15, 1)] {
        story.expect(database, &Query::DbSize, &Reply::Integer(keys));
    }
    story.write(15, &Write::Move { key: slice("k"), to: numbered(0) }, &Reply::Integer(0));
    story.write(15, &Write::Move { key: slice("k"), to: numbered(3) }, &Reply::Integer(1));
    story.expect(3, &Query::Get { key: slice("k") }, &value("15"));
    story.write(0, &Write::SwapDatabases { one: numbered(0), other: numbered(3) }, &Reply::Done);
    story.expect(0, &Query::Get { key: slice("k") }, &value("15"));
    story.write(7, &Write::FlushDatabases, &Reply::Done);
    assert!(
        Database::all().all(|it| story.map.query(&it.address(Query::DbSize.encode())) == Reply::Integer(0).encode())
    );
    assert!(Database::new(16).is_none() && Database::all().count() == 16);
}

#[test]
fn numbers_beyond_15_and_nested_databases_are_no_commands() {
    let mut map = KeyValue::new();
    for bytes in
        [&b"\x03\x11\x01\x06"[..], b"\x03\x00\x01\x06", b"\x03\x01\x03\x01\x01\x06", b"\x01\x1c\x01k\x11", b"\x03\x01"]
    {
        let refused = Reply::Failed(crate::Failure::NotUnderstood).encode();
        assert_eq!((map.write(entry(1, 1), bytes), map.query(bytes)), (refused.clone(), refused));
    }
}

#[test]
fn watched_keys_belong_to_their_database() {
    let mut story = TestMap::default();
    story.write(1, &set("k", "1"), &Reply::Done);
    let watched = [story.watch(0, "k"), story.watch(1, "k"), story.watch(2, "k")];
    story.write(3, &set("k", "1"), &Reply::Done);
    assert!(story.is_unchanged(&watched));
    // In database 2, the watched key is created and removed again.
    story.write(2, &set("k", "1"), &Reply::Done);
    story.write(2, &Write::FlushAll, &Reply::Done);
    assert!(story.is_unchanged(&watched[..2]) && !story.is_unchanged(&watched[2..]));
    // After the exchange, both databases have a key that is older than its watch. It counts as
    // changed all the same.
    let watched = [story.watch(1, "k"), story.watch(3, "k")];
    story.write(0, &Write::SwapDatabases { one: numbered(1), other: numbered(3) }, &Reply::Done);
    assert!(!story.is_unchanged(&watched[..1]) && !story.is_unchanged(&watched[1..]));
    let watched = [story.watch(1, "k")];
    assert!(story.is_unchanged(&watched));
}

#[test]
fn changes_name_their_database() {
    let mut story = TestMap::default();
    story.write(0, &set("a", "0"), &Reply::Done);
    story.write(1, &set("a", "1"), &Reply::Done);
    story.write(1, &Write::Move { key: slice("a"), to: numbered(2) }, &Reply::Integer(1));
    story.write(2, &Write::SwapDatabases { one: numbered(0), other: numbered(2) }, &Reply::Done);
    story.write(0, &Write::FlushDatabases, &Reply::Done);
    let told = |databases, keys: &[&str]| {
        let (keys, prefixes) = (keys.iter().map(|key| slice(key)).collect(), Vec::new());
        let query = Query::ChangesIn { after: LogIndex(0), databases, keys, prefixes, max_bytes: 1 << 20 };
        let reply = story.map.query(&query.encode());
        let Some(Reply::ChangesIn { as_of: LogIndex(5), changes }) = Reply::decode(&reply) else { panic!("{reply:?}") };
        let told = |(database, it): &(Database, Change<'_>)| format!("{} {}", database.number(), it.event.name());
        changes.iter().map(told).collect::<Vec<_>>().join(", ")
    };
    let all = "0 set, 1 set, 1 move_from, 2 move_to, 0 swapdb, 2 swapdb, 0 flushall, 2 flushall";
    assert_eq!(told(DatabaseSet::ALL, &[]), all);
    assert_eq!(told(numbered(2).into(), &["other"]), "2 swapdb, 2 flushall");
    // `Query::Changes` of earlier versions is about one database.
    let query = Query::Changes { after: LogIndex(0), keys: vec![slice("a")], prefixes: vec![], max_bytes: 1 << 20 };
    let reply = story.map.query(&numbered(1).address(query.encode()));
    let Some(Reply::Changes { changes, .. }) = Reply::decode(&reply) else { panic!("{reply:?}") };
    assert_eq!(changes.iter().map(|it| it.event).collect::<Vec<_>>(), [Event::Set, Event::MoveFrom]);
}

#[test]
fn a_transaction_can_have_steps_in_several_databases() {
    let mut story = TestMap::default();
    let get = || Step::Query(Query::Get { key: slice("k") });
    let steps = vec![
        (numbered(1), Step::Write(set("k", "1"))),
        (Database::ZERO, get()),
        (numbered(1), get()),
        (Database::ZERO, Step::Write(Write::GetEx { key: slice("k"), expiry: Expiry::Keep })),
    ];
    let reply = story.apply(&MixedTransaction { watched: Vec::new(), steps }.encode());
    let nothing = || Reply::Value(None);
    assert_eq!(Outcome::decode(&reply), Some(Outcome::Done(vec![Reply::Done, nothing(), value("1"), nothing()])));
    // A plain transaction can be addressed to a database.
    let transaction = Transaction { watched: Vec::new(), steps: vec![get()] }.encode();
    let expected = Some(Outcome::Done(vec![value("1")]));
    assert_eq!(Outcome::decode(&story.map.query(&numbered(1).address(transaction.clone()))), expected);
    assert_eq!(Outcome::decode(&story.apply(&numbered(1).address(transaction))), expected);
}

#[test]
fn snapshots_have_new_records_only_for_other_databases() {
    let mut story = TestMap::default();
    story.write(0, &set("a", "0"), &Reply::Done);
    story.write(2, &set("a", "2"), &Reply::Done);
    let piece = |story: &mut TestMap| {
        story.map.capture();
        let piece = story.map.next_piece(1000);
        assert_eq!((piece.last, story.map.captured_digest()), (true, story.map.digest()));
        story.map.release();
        piece.bytes
    };
    let start = b"\x01\x00\x01a\x010\x01\x07\x02\x00\x01a\x012\x02";
    assert_eq!(piece(&mut story)[..start.len()], start[..]);
    assert_eq!(story.map.digest().unwrap().to_string(), "34471384a7214683f09769aa5f4ec790");
    story.write(0, &Write::SwapDatabases { one: numbered(0), other: numbered(2) }, &Reply::Done);
    let bytes = piece(&mut story);
    assert!(bytes.windows(3).any(|part| part == b"\x08\x03\x03"), "{}", bytes.escape_ascii());
    let mut other = KeyValue::new();
    other.clear();
    other.restore(&bytes).expect("a whole piece");
    other.restored().expect("a whole state");
    assert_eq!((other.digest(), &other.databases), (story.map.digest(), &story.map.databases));
}
