//! Mutation testing of elections on slow disks and links.

use amaters_cluster_core::mutations::Mutation;
use ukehi_sim::mutations::assert_detected;

use super::*;

#[test]
fn election_timeouts_that_ignore_the_links_are_detected() {
    assert_detected(
        Mutation::FixedElectionTimeouts,
        "until there was a leader",
        votes_are_rarely_split_over_slow_links,
    );
}

/// The simulator misses this bug, because its state machines apply commands instantly.
#[test]
fn a_busy_state_machine_that_counts_as_silence_is_detected() {
    let test = a_command_that_takes_long_to_apply_does_not_depose_the_leader;
    assert_detected(Mutation::BusyTimeIsSilence, "nobody was silent", test);
}

#[test]
fn losing_votes_at_the_election_timeout_is_detected() {
    assert_detected(Mutation::VotesLostInPreVote, "a vote counts", no_term_begins_while_a_vote_is_being_written);
}

/// The simulator misses this bug, because syncs of its slow disks take less time than
/// `disk_stall_timeout`.
#[test]
fn slow_disks_that_count_as_stalled_are_detected() {
    assert_detected(
        Mutation::SlowDiskIsStalled,
        "nothing has happened to the leader",
        a_cluster_elects_a_leader_however_slow_its_disks_are,
    );
}

/// The simulator misses this bug, because it has to accept that a transfer fails: the target may be
/// down.
#[test]
fn a_transfer_that_ignores_the_disks_speed_is_detected() {
    assert_detected(
        Mutation::TransferIgnoresSyncTime,
        "300ms a sync",
        a_leader_can_be_restarted_gracefully_with_slow_disks,
    );
}

#[test]
fn waiting_for_a_dead_successor_is_detected() {
    assert_detected(
        Mutation::DeadSuccessorAwaited,
        "TransferFailed",
        a_transfer_target_that_crashes_blocks_writes_only_briefly,
    );
}

/// The simulator misses this bug, because it doesn't model the remaining space of full disks.
#[test]
fn entries_that_take_the_space_of_votes_are_detected() {
    let test = a_follower_with_a_full_disk_votes_however_much_was_written;
    assert_detected(Mutation::EntriesTakeSpaceOfVotes, "there is space for node 2's vote", test);
}
