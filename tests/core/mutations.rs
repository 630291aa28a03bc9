//! Mutation testing of the simulator: checks that it detects deliberate bugs. Without that, a
//! simulation that finds no failure would prove nothing.

use std::ops::Range;

use amaters_cluster_core::SUPPORTED_LEVEL;
use amaters_cluster_core::mutations::Mutation;
use ukehi_sim::sim::{FailedRun, RunSettings, Situation, Situations, replay, run, search};

/// Runs without special situations, which are the fastest.
const ORDINARY: RunSettings = RunSettings { situations: Some(Situations::NONE), ..RunSettings::new(0) };
/// Runs in which the state of single nodes becomes wrong.
const WRONG_STATES: RunSettings =
    RunSettings { situations: Some(Situations::NONE.with(Situation::WrongStates)), ..RunSettings::new(0) };
/// Runs in which the wall clocks of a majority become wrong.
const WRONG_MAJORITIES: RunSettings =
    RunSettings { level: Some(SUPPORTED_LEVEL), ..always_in(Situation::WrongMajorities) };
/// The seeds to search for a run that detects a mutation. The search ends with the first one.
const SEEDS: Range<u64> = 0..20_000;

#[test]
fn h01_an_acknowledgement_that_names_the_followers_own_last_entry_is_found() {
    found(Mutation::AckNamesOwnLast);
}

#[test]
fn h02_truncation_without_a_conflict_is_found() {
    found(Mutation::TruncateAlways);
}

#[test]
fn h03_committing_entries_of_earlier_terms_by_counting_is_found() {
    let failure = found(Mutation::CommitEarlierTerms);
    assert!(
        failure.reason.contains("leader completeness") || failure.reason.contains("lost"),
        "figure 8 loses a committed entry: {failure}"
    );
}

#[test]
fn h08_committing_by_the_new_configurations_majority_alone_is_found() {
    found(Mutation::NewMajorityAlone);
}

#[test]
fn h09_a_majority_of_the_combined_configurations_is_found() {
    found(Mutation::MajorityOfUnion);
}

#[test]
fn h12_reads_without_asking_a_majority_are_found() {
    found(Mutation::ReadWithoutRound);
    seen_by_clients(Mutation::ReadWithoutRound);
}

#[test]
fn h12_reads_before_the_first_commit_are_found() {
    found(Mutation::ReadBeforeFirstCommit);
    seen_by_clients(Mutation::ReadBeforeFirstCommit);
}

#[test]
fn h12_a_lease_that_outlives_a_transfer_is_found() {
    let failure = found(Mutation::KeepLeaseInTransfer);
    assert!(failure.reason.contains("stale read") || failure.reason.starts_with("linearizability: "), "{failure}");
}

#[test]
fn h14_an_acknowledgement_before_the_entry_is_durable_is_found() {
    found(Mutation::AckBeforeDurable);
}

#[test]
fn h50_starts_that_share_their_random_bytes_are_found_in_few_steps() {
    let failure = found(Mutation::BootShared);
    assert!(failure.reason.contains("a key and nonce seal two"), "{failure}");
}

#[test]
fn h52_earlier_keys_that_are_forgotten_are_found_in_few_steps() {
    let failure = found(Mutation::EarlierKeysForgotten);
    assert!(failure.reason.contains("can't be opened"), "{failure}");
}

#[test]
fn a_key_version_that_is_retired_too_early_is_found() {
    let failure = found_with(RunSettings { sealed: Some(true), ..ORDINARY }, Mutation::KeyRetiredEarly);
    assert!(failure.reason.contains("MissingKey"), "{failure}");
}

#[test]
fn a_journal_from_a_replaced_tail_that_can_not_be_read_is_detected() {
    let settings = RunSettings { sealed: Some(true), ..always_in(Situation::Segments) };
    let failure = found_with(settings, Mutation::ReplacedTailUnrecognized);
    assert!(failure.reason.contains("can't start from its own disk"), "{failure}");
}

#[test]
fn elections_while_a_vote_is_being_written_are_detected() {
    let failure = found_with(always_in(Situation::SlowSyncs), Mutation::ElectionBeforeVoteIsDurable);
    assert!(failure.reason.starts_with("liveness: "), "{failure}");
}

#[test]
fn pre_votes_while_a_vote_is_being_written_are_detected() {
    let failure = found_with(always_in(Situation::SlowSyncs), Mutation::PreVoteBeforeVoteIsDurable);
    assert!(failure.reason.starts_with("liveness: "), "{failure}");
}

/// Only a run in which two disks of five are lost and a third voter is removed detects this. Such
/// runs are rare, but one of these seeds gives one.
#[test]
fn a_removal_that_ignores_lost_disks_is_detected() {
    let settings = RunSettings { nodes: Some(5), spares: Some(1), sealed: Some(false), ..ORDINARY };
    let failure = found_among(22_500..22_600, settings, Mutation::RemovalIgnoresLostDisks);
    assert!(failure.reason.starts_with("liveness: "), "{failure}");
}

/// Each run is in this situation, and in no other.
const fn always_in(situation: Situation) -> RunSettings {
    RunSettings { situations: Some(Situations::NONE.with(situation)), ..ORDINARY }
}

/// Checks that the answers to clients alone reveal the mutation.
fn seen_by_clients(mutation: Mutation) {
    let findings = search(RunSettings { mutation: Some(mutation), clients_only: true, ..ORDINARY }, SEEDS, |_| {});
    let Some(failure) = findings.failure else { panic!("{} runs found nothing wrong", findings.runs) };
    assert!(failure.reason.starts_with("linearizability: "), "{failure}");
}

#[test]
fn a_retried_command_that_is_applied_again_is_found() {
    found(Mutation::RepeatCarriedOut);
}

#[test]
fn sessions_that_expire_by_a_nodes_own_clock_are_found() {
    found(Mutation::ExpireByOwnClock);
}

#[test]
fn a_wrong_state_that_is_not_replaced_is_found() {
    found_with(WRONG_STATES, Mutation::WrongStateStays);
}

#[test]
fn a_start_from_a_snapshot_of_a_wrong_state_is_found() {
    found_with(WRONG_STATES, Mutation::WrongSnapshotsStay);
}

#[test]
fn a_time_that_stands_still_until_the_clocks_have_caught_up_is_found() {
    let failure = found_with(WRONG_MAJORITIES, Mutation::TimeWaitsForClocks);
    assert!(failure.reason.contains("the log's time advanced"), "{failure}");
}

#[test]
fn a_time_that_leaps_with_the_next_leader_is_found() {
    let failure = found_with(WRONG_MAJORITIES, Mutation::TimeForgottenByFollowers);
    assert!(failure.reason.contains("the log's time advanced"), "{failure}");
}

/// Checks that some run without special situations detects the mutation, that this run passes
/// without it, and that it fails again in the same way.
fn found(mutation: Mutation) -> FailedRun {
    found_with(ORDINARY, mutation)
}

fn found_with(settings: RunSettings, mutation: Mutation) -> FailedRun {
    // Few runs find these. If a change of the core outdates a seed, the search goes on from there.
    let first = match mutation {
        Mutation::CommitEarlierTerms => 2661,
        Mutation::KeepLeaseInTransfer => 1477,
        Mutation::KeyRetiredEarly => 8912,
        Mutation::WrongSnapshotsStay => 551,
        _ => SEEDS.start,
    };
    found_among(first..first + SEEDS.end, settings, mutation)
}

fn found_among(seeds: Range<u64>, settings: RunSettings, mutation: Mutation) -> FailedRun {
    let findings = search(RunSettings { mutation: Some(mutation), ..settings }, seeds, |_| {});
    let Some(failure) = findings.failure else { panic!("{} runs found nothing wrong", findings.runs) };
    eprintln!("{mutation:?} is found with the seed {}", failure.settings.seed);
    assert!(failure.trace.len() > 1, "the last steps are told");
    let again = replay(failure.settings, 60).expect_err("the same settings give the same run");
    assert_eq!((&again.reason, &again.trace), (&failure.reason, &failure.trace));
    if let Err(failure) = run(RunSettings { mutation: None, ..failure.settings }) {
        panic!("this run fails without the mutation: {failure}");
    }
    *failure
}
