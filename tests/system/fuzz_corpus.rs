//! Reads the damaged files in the fuzzer's corpus without a fuzzer. `cargo xtask fuzz` extends the
//! corpus.

use std::fs;
use std::path::Path;

use ukehi_harness::damaged::{journal, snapshot};

/// Passes each input in the corpus of a fuzz target to `tell`, and then some random ones.
fn for_each(target: &str, at_random: u32, mut tell: impl FnMut(&[u8])) {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/corpus").join(target);
    let mut stories = 0;
    for file in fs::read_dir(&corpus).expect("the corpus is kept") {
        tell(&fs::read(file.expect("the corpus can be listed").path()).expect("a story can be read"));
        stories += 1;
    }
    assert!(stories > 50, "there are {stories} stories");
    let mut rng = fastrand::Rng::with_seed(1);
    for _ in 0..at_random {
        tell(&(0..rng.usize(..300)).map(|_| rng.u8(..)).collect::<Vec<_>>());
    }
}

#[test]
fn damaged_journals_never_yield_invented_records() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    for_each("journal", 500, |bytes| journal::read(dir.path(), bytes));
}

#[test]
fn damaged_snapshots_never_yield_invented_states() {
    for_each("snapshot", 20_000, snapshot::restore);
}
