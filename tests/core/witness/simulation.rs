//! Random runs with a witness pass, take every rare path of it, and find deliberate bugs.

use amaters_cluster_core::mutations::Mutation;
use ukehi_sim::sim::coverage::RarePath;
use ukehi_sim::sim::{MUTATIONS, RunSettings, Situation, Situations, run, search};

/// Runs with a witness, and no other situation.
const WITNESS: RunSettings =
    RunSettings { situations: Some(Situations::NONE.with(Situation::Witness)), ..RunSettings::new(0) };

#[test]
fn runs_with_a_witness_pass_and_take_its_rare_paths() {
    let findings = search(RunSettings { drawn_from: Situations::ALL, ..RunSettings::new(0) }, 0..500, |_| {});
    if let Some(failure) = findings.failure {
        panic!("{failure}");
    }
    for rare in RarePath::ALL.into_iter().filter(|rare| rare.situation() == Some(Situation::Witness)) {
        assert!(findings.coverage.count(rare) > 0, "no run has {}\n{}", rare.label(), findings.coverage);
    }
}

#[test]
fn the_deliberate_bugs_are_found() {
    for (name, mutation) in MUTATIONS.into_iter().filter(|(name, _)| name.starts_with("witness-")) {
        // Few runs find these. If a change of the core outdates a seed, the search goes on from there.
        let first = match mutation {
            Mutation::LostDiskAsksWitness => 233,
            Mutation::OlderWriteCounts => 524,
            Mutation::PromiseDuringVoteWrite => 661,
            Mutation::ReleaseIgnoresTerm => 248,
            Mutation::VoteWriteComparesMemory => 2179,
            Mutation::VoteWriteIgnoresLast => 597,
            _ => 0,
        };
        let findings = search(RunSettings { mutation: Some(mutation), ..WITNESS }, first..5000, |_| {});
        let Some(failure) = findings.failure else { panic!("{} runs did not find {name}", findings.runs) };
        eprintln!("{name} is found with the seed {}", failure.settings.seed);
        if let Err(failure) = run(RunSettings { mutation: None, ..failure.settings }) {
            panic!("this run fails without {name}: {failure}");
        }
    }
}
