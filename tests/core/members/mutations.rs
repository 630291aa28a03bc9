//! Mutation tests for the known bugs in membership changes: each introduces the bug, and checks
//! that its test detects it.

use amaters_cluster_core::mutations::Mutation;
use ukehi_sim::mutations::assert_detected;

use super::*;

#[test]
fn h04_a_change_before_the_leaders_first_commit_is_found() {
    assert_detected(
        Mutation::ChangeBeforeOwnCommit,
        "NotReady",
        h04_no_membership_change_begins_before_the_leaders_first_commit,
    );
}

#[test]
fn h05_votes_counted_by_an_older_configuration_are_found() {
    assert_detected(
        Mutation::ElectByCommittedConfiguration,
        "Leader",
        h05_elections_use_the_latest_configuration_in_the_log,
    );
}

#[test]
fn h06_a_joint_configuration_without_possible_candidates_is_found() {
    assert_detected(
        Mutation::CampaignOnlyInBothHalves,
        "node 1 wins",
        h06_each_node_can_win_an_election_in_a_joint_configuration,
    );
}

#[test]
fn h07_a_removed_leader_that_stays_is_found() {
    let test = h07_a_removed_leader_steps_down_once_its_removal_is_committed;
    assert_detected(Mutation::RemovedLeaderStays, "it steps down", test);
}

#[test]
fn h07_a_removed_node_that_never_starts_an_election_is_found() {
    let test = h07_a_removed_node_with_the_newest_log_can_still_be_elected;
    assert_detected(Mutation::RemovedNeverStands, "None", test);
}

#[test]
fn h08_committing_with_only_the_new_majority_is_found() {
    let test = h08_neither_configuration_commits_alone_during_a_membership_change;
    assert_detected(Mutation::NewMajorityAlone, "neither side elects a leader", test);
}

#[test]
fn h13_counting_responses_from_before_a_node_was_added_again_is_found() {
    assert_detected(
        Mutation::AnswersOfEarlierLives,
        "in its new life is not known",
        h13_a_response_from_before_a_node_was_added_again_is_ignored,
    );
}

#[test]
fn h22_a_membership_that_only_the_leader_knows_is_found() {
    assert_detected(
        Mutation::MembershipOnLeaderAlone,
        "has it from its log",
        h22_elections_use_the_membership_in_the_log,
    );
}
