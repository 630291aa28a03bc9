//! Replays the corpus of the fuzzer, without a fuzzer. `cargo xtask fuzz` adds to it.

use std::fs;
use std::path::Path;

use ukehi_sim::fuzzing;

#[test]
fn a_node_survives_the_fuzz_corpus() {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/corpus/envelopes");
    let mut stories = 0;
    for file in fs::read_dir(&corpus).expect("the corpus is kept") {
        fuzzing::run(&fs::read(file.expect("the corpus can be listed").path()).expect("a story can be read"));
        stories += 1;
    }
    assert!(stories > 100, "there are {stories} stories");
}

/// Random inputs reach fewer code paths than the corpus. But they are decoded to new sequences of
/// events whenever the format of the inputs changes.
#[test]
fn a_node_survives_random_inputs() {
    let mut rng = fastrand::Rng::with_seed(1);
    for _ in 0..20_000 {
        let story: Vec<u8> = (0..rng.usize(..600)).map(|_| rng.u8(..)).collect();
        fuzzing::run(&story);
    }
}
