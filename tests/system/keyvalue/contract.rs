//! What a component sees with any backend.

use std::sync::Arc;
use std::thread;

use ukehi_keyvalue::limits::{MAX_BATCH_BYTES, MAX_BATCH_KEYS, MAX_HANDLES, MAX_KEY_BYTES, MAX_VALUE_BYTES};
use ukehi_keyvalue::{Backend, Buckets};

use super::guest::{Calls, Guest};

/// Checks an empty map.
pub(crate) fn check(backend: &Arc<dyn Backend>) {
    for calls in [Calls::Async, Calls::Sync] {
        let guest = |name| Guest::with(backend, Buckets::new().allow("default", format!("{calls:?}-{name}:")), calls);
        single_keys_and_batches(&mut guest("draft2"), "");
        single_keys_and_batches(&mut guest("draft"), "draft ");
        swaps(&mut guest("swaps"));
    }
    numbers(&mut Guest::new(backend, "numbers:"));
    buckets(backend);
    listings(backend);
    sizes(&mut Guest::new(backend, "sizes:"));
    handles(&mut Guest::new(backend, "handles:"));
}

fn single_keys_and_batches(guest: &mut Guest, draft: &str) {
    let is_draft2 = draft.is_empty();
    for (call, answer) in [
        ("get a", "-"),
        ("exists a", "false"),
        ("delete a", ""),
        ("list", "-"),
        ("set a ünï\r\ncode", ""),
        ("get a", "ünï\r\ncode"),
        ("exists a", "true"),
        ("set-many b 1 c 2 b 3", ""),
        ("get-many c x b", if is_draft2 { "c 2 x - b 3" } else { "c 2 - b 3" }),
        ("get-many x", if is_draft2 { "x -" } else { "-" }),
        ("get-many c", "c 2"),
        ("increment b 4", "7"),
        ("list", "- a b c"),
        ("delete-many a x c", ""),
        ("delete b", ""),
        ("list", "-"),
        ("get-many", ""),
        ("set-many", ""),
        ("delete-many", ""),
        ("set empty ", ""),
        ("get empty", ""),
        ("get-many empty", "empty "),
    ] {
        assert_eq!(guest.ok(&format!("{draft}{call}")), answer, "{draft}{call}");
    }
}

fn swaps(guest: &mut Guest) {
    for (call, answer) in [
        ("cas k", "-"),
        ("swap one", "done"),
        ("cas k", "one"),
        ("set k two", ""),
        ("swap three", "failed two"),
        ("get k", "two"),
        ("swap three", "done"),
        ("cas k", "three"),
        ("delete k", ""),
        ("swap four", "failed -"),
        ("exists k", "false"),
        // An empty value is not an absent one.
        ("set k ", ""),
        ("swap four", "failed "),
        ("swap four", "done"),
        ("get k", "four"),
    ] {
        assert_eq!(guest.ok(call), answer, "{call}");
    }
}

fn numbers(guest: &mut Guest) {
    assert_eq!(guest.ok("increment n -5"), "-5");
    assert_eq!(guest.ok("get n"), "-5");
    guest.ok(&format!("set n {}", i64::MAX));
    guest.fails("increment n 1", "overflow a signed 64-bit integer");
    guest.fails(&format!("draft increment m {}", u64::MAX), "the limit is 9223372036854775807");
    guest.ok("set n text");
    guest.fails("increment n 1", "needs decimal text");
    assert_eq!(guest.ok("get-many n m"), "n text m -");
}

fn buckets(backend: &Arc<dyn Backend>) {
    let mut all = Guest::new(backend, "");
    all.ok("set-many b[a]* below b[a]*; above bax:k match b[a]*:k own");
    // The prefix would match other keys if it were taken for a pattern.
    let buckets = Buckets::new().allow("default", "b[a]*:").allow("", "b[a]*:").allow_reading("other", "bax:");
    let mut guest = Guest::with(backend, buckets, Calls::Async);
    guest.ok("set  unnamed");
    guest.ok("set ../k path");
    assert_eq!(guest.list("list"), ["", "../k", "k"]);
    assert_eq!(all.ok("get-many b[a]*: b[a]*:../k"), "b[a]*: unnamed b[a]*:../k path");
    assert_eq!(guest.ok("list k"), "- ../k k", "a cursor that the component makes up stays in the bucket");
    guest.fails("list bax:", "the cursor is not one that `list-keys` has returned");
    assert_eq!(guest.call("", &["get", "k"]), Ok(vec!["own".to_owned()]));
    assert_eq!(guest.call("b[a]*:", &["get", "k"]), Err("no-such-store".to_owned()));

    assert_eq!(guest.call("other", &["cas", "k"]), Ok(vec!["match".to_owned()]));
    for write in ["swap x", "set k x", "delete k", "increment n 1", "set-many k x", "delete-many k", "draft set k x"] {
        let words: Vec<_> = write.split(' ').collect();
        assert_eq!(guest.call("other", &words), Err("access-denied".to_owned()), "{write}");
    }
    assert_eq!(all.ok("get bax:k"), "match");
}

fn listings(backend: &Arc<dyn Backend>) {
    let mut guest = Guest::new(backend, "listings:");
    let keys: Vec<_> = (0..2500).map(|number| format!("{number:04}")).collect();
    for batch in keys.chunks(MAX_BATCH_KEYS) {
        guest.ok(&format!("set-many {} x", batch.join(" x ")));
    }
    assert_eq!(guest.list("list"), keys);
    assert_eq!(guest.list("draft list"), keys);
    assert_eq!(guest.ok("draft list 50"), "-");
    guest.fails(&format!("draft list {}", u64::MAX), "can skip at most 100 pages");
}

fn sizes(guest: &mut Guest) {
    let (key, value) = ("k".repeat(MAX_KEY_BYTES - "sizes:".len()), "v".repeat(MAX_VALUE_BYTES));
    guest.ok(&format!("set {key} {value}"));
    assert!(guest.ok(&format!("get {key}")) == value);
    guest.fails(&format!("get {key}k"), "the key has 65531 bytes, and the limit is 65530");
    guest.fails(&format!("set a {value}v"), "the value has 1048577 bytes, and the limit is 1048576");
    guest.fails(&format!("set-many a 1 b {value}v"), "the value has 1048577 bytes");
    guest.fails(&format!("set-many a {value} b {value}"), "and the limit is 2000000");
    guest.fails(&format!("delete-many{}", " a".repeat(MAX_BATCH_KEYS + 1)), "the batch has 1025 keys");
    assert_eq!(guest.ok("exists a"), "false", "a batch that is refused changes nothing");

    // The largest batch fits into one log entry.
    let part = "v".repeat(MAX_BATCH_BYTES / MAX_BATCH_KEYS - "sizes:0000".len());
    let entries: Vec<_> = (0..MAX_BATCH_KEYS).map(|number| format!("{number:04} {part}")).collect();
    guest.ok(&format!("set-many {}", entries.join(" ")));

    guest.ok(&format!("set large {value}"));
    guest.fails(&format!("get-many{}", " large".repeat(17)), "read fewer keys");
    guest.ok("cas large");
    guest.fails(&format!("swap {value}"), "the key, its old value and the new one have");
}

fn handles(guest: &mut Guest) {
    guest.fails(&format!("open {MAX_HANDLES}"), "open handles, and the limit is 16384");
    guest.ok(&format!("open {}", MAX_HANDLES - 1));

    guest.ok(&format!("set large {}", "v".repeat(MAX_VALUE_BYTES)));
    for _ in 0..15 {
        guest.ok("cas large");
    }
    guest.fails("cas large", "`cas` handles would have");
    guest.ok("drop-swaps");
    guest.ok("cas large");
}

/// Instances work on the same keys at the same time, each through one of the backends.
pub(crate) fn check_atomicity(backends: &[Arc<dyn Backend>]) {
    const ROUNDS: usize = 10;
    let work = |(number, backend)| {
        let mut guest = Guest::new(backend, "races:");
        let round = |_| {
            guest.ok(&format!("set-many a {number} b {number}"));
            let pair = guest.ok("get-many a b");
            let words: Vec<_> = pair.split(' ').collect();
            assert_eq!(words[1], words[3], "a batch was seen in part");
            (guest.ok("increment sum 1").parse::<u64>().expect("it is a number"), guest.add_by_swap("swapped"))
        };
        (0..ROUNDS).map(round).collect::<Vec<_>>()
    };
    let (mut sums, mut swapped): (Vec<_>, Vec<_>) = thread::scope(|scope| {
        let threads: Vec<_> = backends.iter().enumerate().map(|it| scope.spawn(move || work(it))).collect();
        threads.into_iter().flat_map(|thread| thread.join().expect("no call fails")).unzip()
    });
    sums.sort_unstable();
    swapped.sort_unstable();
    let each_once: Vec<_> = (1..).take(ROUNDS * backends.len()).collect();
    assert_eq!((&sums, &swapped), (&each_once, &each_once));
}
