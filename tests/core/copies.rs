//! Seeded runs in which nodes are cloned, moved and started anew, and the deliberate bugs that they find.

use amaters_cluster_core::mutations::Mutation;
use ukehi_sim::copies::{Scenario, search};
use ukehi_sim::long_searches;

fn passes(scenario: Scenario) {
    let runs = if long_searches() { 3000 } else { 100 };
    search(scenario, 0..runs, None).unwrap_or_else(|failure| panic!("{failure}"));
}

/// Checks that a run finds the mutation, for one of these reasons, and that it passes without it.
fn finds(scenario: Scenario, mutation: Mutation, reasons: &[&str]) {
    let failure = search(scenario, 0..3000, Some(mutation)).expect_err("no run finds it");
    eprintln!("{mutation:?} is found: {failure}");
    assert!(reasons.iter().any(|reason| failure.reason.contains(reason)), "{failure}");
    let seed = failure.seed..failure.seed + 1;
    assert_eq!(search(scenario, seed.clone(), Some(mutation)), Err(failure), "the same seed gives the same run");
    assert_eq!(search(scenario, seed, None), Ok(()));
}

#[test]
fn a_first_node_that_begins_anew_stops_and_keeps_its_writes() {
    passes(Scenario::FirstNode);
}

#[test]
fn a_second_cluster_that_goes_on_is_found() {
    finds(Scenario::FirstNode, Mutation::SecondClusterServes, &["a second cluster goes on"]);
}

#[test]
fn a_second_cluster_that_forgets_its_stop_is_found() {
    finds(Scenario::FirstNode, Mutation::SecondClusterForgottenAtRestart, &["serves again after a restart"]);
}

#[test]
fn a_stranger_that_stops_a_recovered_cluster_is_found() {
    finds(Scenario::FirstNode, Mutation::StrangerStopsGrownCluster, &["has stopped a recovered one"]);
}

#[test]
fn copies_of_a_wrong_state_never_replace_a_correct_one() {
    passes(Scenario::States);
}

#[test]
fn copies_that_outvote_a_correct_state_are_found() {
    finds(Scenario::States, Mutation::CopiesOutvote, &["the correct state of node"]);
}

#[test]
fn a_copy_that_counts_after_a_restart_is_found() {
    finds(Scenario::States, Mutation::CopyForgottenAtRestart, &["the correct state of node"]);
}

#[test]
fn a_snapshot_whose_digest_is_not_checked_is_found() {
    finds(Scenario::States, Mutation::RestoredStateUnchecked, &["does not match its digest"]);
}

#[test]
fn nodes_find_each_other_after_moves_and_restarts() {
    passes(Scenario::Moves);
}

#[test]
fn addresses_that_are_forgotten_at_a_restart_are_found() {
    finds(Scenario::Moves, Mutation::AddressesForgotten, &["have not found each other"]);
}

#[test]
fn clones_leave_the_original_cluster_alone() {
    passes(Scenario::Clones);
}

#[test]
fn clones_that_ignore_their_flags_are_found() {
    finds(Scenario::Clones, Mutation::FlagsIgnored, &["dials the original"]);
}

#[test]
fn clones_that_displace_running_members_are_found() {
    finds(Scenario::Clones, Mutation::NewestConnectionWins, &["a clone's write", "has lost it", "site Original"]);
}
