//! The default simulation: thousands of runs pass and take every rare path.

use ukehi_sim::long_searches;
use ukehi_sim::sim::coverage::Coverage;
use ukehi_sim::sim::{DEFAULT_SEEDS, RunSettings, Situations, replay, run, search};

/// The runs that are always made. Further ones follow until all rare paths were taken.
const LEAST_RUNS: u64 = 2000;

/// Later seeds that take paths which those runs miss. A change of the core may outdate them, which
/// only makes the test take longer.
const RARE_SEEDS: [u64; 1] = [3111];

const RUNS_AT_ONCE: u64 = 250;

#[test]
fn the_default_runs_pass_and_take_every_rare_path() {
    let mut coverage = Coverage::default();
    for seed in RARE_SEEDS {
        coverage.add(&run(RunSettings::new(seed)).unwrap_or_else(|failure| panic!("{failure}")).coverage);
    }
    let least = if long_searches() { DEFAULT_SEEDS.end } else { LEAST_RUNS };
    let mut next = DEFAULT_SEEDS.start;
    while next < least || !coverage.missing(Situations::DEFAULT).is_empty() {
        let missing = coverage.missing(Situations::DEFAULT).join(", ");
        assert!(next < DEFAULT_SEEDS.end, "no run took these paths: {missing}\n{coverage}");
        let findings = search(RunSettings::new(0), next..next + RUNS_AT_ONCE, |_| {});
        if let Some(failure) = findings.failure {
            panic!("{failure}");
        }
        assert_eq!(findings.runs, RUNS_AT_ONCE, "runs");
        coverage.add(&findings.coverage);
        next += RUNS_AT_ONCE;
    }
    eprintln!("{next} runs\n{coverage}");
}

#[test]
fn the_same_seed_gives_the_same_run() {
    let mut digests = Vec::new();
    for seed in 0..20 {
        let first = run(RunSettings::new(seed)).expect("it holds");
        assert_eq!(run(RunSettings::new(seed)).expect("it holds"), first, "seed {seed}");
        assert_eq!(replay(RunSettings::new(seed), 60).expect("it holds"), first, "seed {seed}, with a trace");
        digests.push(first.digest);
    }
    digests.sort_unstable();
    digests.dedup();
    assert_eq!(digests.len(), 20, "other seeds give other runs");
}
