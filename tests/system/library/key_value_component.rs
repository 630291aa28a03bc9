//! Checks that the key-value map behaves the same as a component and natively, byte for byte.

use std::sync::LazyLock;

use amaters_cluster::kv::{Begins, Condition, Expiry, Holder, KeyValue, Query, Slice, Step, Transaction, Write};
use amaters_cluster::types::{LogIndex, Term, Timestamp};
use amaters_cluster::{Committed, StateMachine as _};
use bindings::exports::amaters::cluster::state_machine::{Committed as Lent, Guest};
use wasmtime::Store;
use wasmtime::component::{Component, Linker};

mod bindings {
    wasmtime::component::bindgen!({
        inline: "package ukehi:kv; world key-value { export amaters:cluster/state-machine@0.2.0; }",
        path: "../../wit",
    });
}

/// The two maps to compare.
struct MapPair {
    native: KeyValue,
    component: bindings::KeyValue,
    store: Store<()>,
    random: fastrand::Rng,
    index: u64,
    now: u64,
}

impl MapPair {
    fn new(seed: u64) -> Self {
        static COMPILED: LazyLock<Component> = LazyLock::new(|| crate::engine::compile("ukehi-kv"));
        let (mut store, linker) = (Store::new(COMPILED.engine(), ()), Linker::new(COMPILED.engine()));
        let component = bindings::KeyValue::instantiate(&mut store, &COMPILED, &linker).expect("it imports nothing");
        Self { native: KeyValue::new(), component, store, random: fastrand::Rng::with_seed(seed), index: 0, now: 0 }
    }

    fn guest<T>(&mut self, call: impl FnOnce(&Guest, &mut Store<()>) -> wasmtime::Result<T>) -> T {
        call(self.component.amaters_cluster_state_machine(), &mut self.store).expect("it does not trap")
    }

    /// Applies a few random commands to both, or lets time pass.
    fn go_on(&mut self) {
        self.go_on_with(command);
    }

    fn go_on_with(&mut self, command: fn(&mut fastrand::Rng) -> Vec<u8>) {
        (self.index, self.now) = (self.index + 1, self.now + self.random.u64(..20));
        let (index, now) = (self.index, self.now);
        if self.random.u8(..8) == 0 {
            self.native.time_passed(LogIndex(index), Timestamp(now));
            let wake_at = self.guest(|guest, store| guest.call_time_passed(store, index, now));
            assert_eq!(wake_at, self.native.wake_at().map(|time| time.0));
            return;
        }
        let commands: Vec<_> = (0..self.random.u64(1..4)).map(|_| command(&mut self.random)).collect();
        let native = commands.iter().zip(index..).map(|(command, index)| Committed {
            index: LogIndex(index),
            term: Term(1),
            timestamp: Timestamp(now),
            token: None,
            command: command.clone().into(),
            result_wanted: true,
        });
        let lent: Vec<_> = commands
            .iter()
            .zip(index..)
            .map(|(command, index)| Lent {
                index,
                term: 1,
                timestamp: now,
                token: None,
                command: command.clone(),
                result_wanted: true,
            })
            .collect();
        self.index += commands.len() as u64 - 1;
        let expected = self.native.apply(&native.collect::<Vec<_>>());
        let applied = self.guest(|guest, store| guest.call_apply(store, &lent));
        let results: Vec<_> = applied.results.into_iter().map(|it| it.result).collect();
        assert_eq!(results, expected, "{commands:?}");
        assert_eq!(applied.wake_at, self.native.wake_at().map(|time| time.0));
    }

    fn ask(&mut self) {
        let random = self.random.u64(..);
        let (k, p) = (key(&mut self.random), Slice::new(b"k*"));
        let changes =
            Query::Changes { after: LogIndex(self.index / 2), keys: vec![], prefixes: vec![], max_bytes: 999 };
        for query in
            [Query::Get { key: k }, Query::DbSize, Query::Keys { pattern: p }, Query::RandomKey { random }, changes]
        {
            let query = query.encode();
            let answer = self.guest(|guest, store| guest.call_query(store, &query));
            assert_eq!(answer, self.native.query(&query), "{query:?}");
        }
    }

    /// Takes a snapshot of both while commands continue, and restores each from the other's.
    fn snapshot(&mut self) {
        self.native.capture();
        self.guest(|guest, store| guest.call_capture(store));
        let mut pieces = Vec::new();
        loop {
            let native = self.native.next_piece(200);
            let piece = self.guest(|guest, store| guest.call_next_piece(store, 200));
            assert_eq!((&piece.bytes, piece.last), (&native.bytes, native.last));
            pieces.push(piece.bytes);
            if piece.last {
                break;
            }
            self.go_on();
        }
        self.native.clear();
        self.guest(|guest, store| guest.call_clear(store));
        for piece in &pieces {
            self.native.restore(piece).expect("it is a piece");
            self.guest(|guest, store| guest.call_restore(store, piece)).expect("it is a piece");
        }
        self.native.restored().expect("it is whole");
        self.guest(|guest, store| guest.call_restored(store)).expect("it is whole");
    }
}

fn key(random: &mut fastrand::Rng) -> &'static Slice {
    const KEYS: [&[u8]; 6] = [b"k", b"k1", b"k2", b"k3", b"another", b"and one that needs memory of its own"];
    Slice::new(KEYS[random.usize(..KEYS.len())])
}

fn command(random: &mut fastrand::Rng) -> Vec<u8> {
    let (key, to, text) = (key(random), self::key(random), random.i64(-5..50).to_string());
    let value = Slice::new(text.as_bytes());
    let expiry = [Expiry::Never, Expiry::Keep, Expiry::In(random.i64(1..99))][random.usize(..3)];
    let (condition, if_equal, get, fence) = (Condition::Always, None, random.bool(), None);
    let write = match random.u8(..14) {
        0..4 => Write::SetUntil { key, value, expiry, condition, if_equal, get, fence },
        4 => Write::IncrBy { key, by: 7 },
        5 => Write::Append { key, value },
        6 => Write::Del(vec![key, to]),
        7 => Write::Rename { key, to },
        8 => Write::IncrByFloat { key, by: value },
        9 => Write::Hold { keys: vec![key, to], value, expiry: Expiry::In(50), holder: Holder::NobodyElse },
        10 => Write::Count { key, by: 1, window: 60, begins: Begins::Once },
        11 => Write::FenceNext { name: key },
        12 => Write::SetRange { key, offset: random.u64(..300), value },
        _ => return b"not a command".to_vec(),
    };
    if random.bool() {
        return write.encode().into();
    }
    Transaction { watched: vec![], steps: vec![Step::Write(write), Step::Query(Query::Get { key })] }.encode().into()
}

/// Numbers near the limits of `usize`, which has 32 bits in the component and 64 natively.
fn odd(random: &mut fastrand::Rng) -> u64 {
    const ODD: [u64; 12] = [
        0,
        1,
        (1 << 20) - 1,
        1 << 20,
        (1 << 31) - 1,
        1 << 31,
        (1 << 32) - 1,
        1 << 32,
        5_000_000_000,
        (1 << 63) - 1,
        1 << 63,
        u64::MAX,
    ];
    ODD[random.usize(..ODD.len())]
}

/// Commands whose numbers could be misinterpreted by a 32-bit program.
fn odd_command(random: &mut fastrand::Rng) -> Vec<u8> {
    let (value, many) = (Slice::new(b"v"), vec![b'v'; 1 << random.u32(..21)]);
    let (offset, by) = (odd(random), odd(random).cast_signed());
    let expiry = [Expiry::In(by), Expiry::At(by)][random.usize(..2)];
    let write = |random: &mut fastrand::Rng| {
        let (key, to) = (key(random), key(random));
        match random.u8(..9) {
            0 => Write::SetRange { key, offset, value },
            1 => Write::SetRange { key, offset: odd(random), value },
            2 => Write::Append { key, value },
            3 => Write::IncrBy { key, by },
            4 => Write::Expire { key, expiry, nx: false, xx: false, gt: random.bool(), lt: false },
            5 => Write::ExpireIfEqual { key, value, by, add: random.bool() },
            6 => Write::Count { key, by, window: odd(random).cast_signed(), begins: Begins::EachTime },
            7 => Write::Copy { key, to, replace: true },
            _ => Write::Del(vec![key]),
        }
    };
    match random.u8(..12) {
        // Gives each key the same value, so their total size can exceed 32 bits. The answer
        // contains the number of keys.
        0 => Write::Hold {
            keys: vec![Slice::new(b"k"); random.usize(1..10_000)],
            value: Slice::new(&many),
            expiry,
            holder: Holder::NobodyElse,
        }
        .encode()
        .into(),
        // `SET k v` with a length that is encoded in more bytes than a 32-bit number.
        1 => {
            let zeros = vec![0x80; random.usize(..10)];
            [&[1, 0, 0x81][..], &zeros, b"\0k\x01v\0\0"].concat()
        }
        2 => format!("INCRBY k1 {by}").into(),
        3..7 => write(random).encode().into(),
        _ => {
            let steps = (0..random.usize(1..9)).map(|_| Step::Write(write(random))).collect();
            Transaction { watched: vec![], steps }.encode().into()
        }
    }
}

#[test]
fn the_component_handles_large_numbers_like_the_native_map() {
    let mut pair = MapPair::new(11);
    for _ in 0..8 {
        for _ in 0..100 {
            pair.go_on_with(odd_command);
        }
        pair.ask();
        pair.snapshot();
    }
}

#[test]
fn the_component_behaves_like_the_native_map() {
    let mut pair = MapPair::new(7);
    for _ in 0..40 {
        for _ in 0..50 {
            pair.go_on();
        }
        pair.ask();
        pair.snapshot();
    }
    let refused = pair.guest(|guest, store| {
        guest.call_clear(&mut *store)?;
        guest.call_restore(store, b"\x09")
    });
    assert!(refused.expect_err("no such version").contains("version 9"));
}
