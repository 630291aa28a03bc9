//! Mutation tests for the known bugs in encryption: each introduces the bug, and checks that its
//! test detects it.

use amaters_cluster_core::mutations::Mutation;
use ukehi_sim::mutations::assert_detected;

use super::*;

#[test]
fn h50_starts_that_share_their_random_bytes_are_found() {
    let test = secrets::h50_restarts_new_terms_and_truncations_repeat_no_key_and_nonce;
    assert_detected(Mutation::BootShared, "one key and nonce has sealed two payloads", test);
}

#[test]
fn h51_ciphertexts_that_are_not_bound_to_their_entry_are_found() {
    let test = secrets::h51_a_moved_ciphertext_with_valid_links_is_not_applied;
    assert_detected(Mutation::PayloadNotBoundToEntry, "it is not paid twice", test);
}

#[test]
fn h52_earlier_keys_that_are_forgotten_are_found() {
    let test = rotation::h52_entries_of_earlier_keys_are_applied_after_a_restart;
    assert_detected(Mutation::EarlierKeysForgotten, "read all of it again", test);
}

#[test]
fn h53_a_key_in_a_log_message_is_found() {
    assert_detected(
        Mutation::KeyInLogLine,
        "a key is shown",
        secrets::h53_log_messages_and_debug_output_contain_no_keys,
    );
}

#[test]
fn h54_unchecked_links_on_disk_are_found() {
    let test = on_disk::h54_edited_moved_or_swapped_entries_on_disk_are_rejected;
    assert_detected(Mutation::LinksUnchecked, "a changed log is refused by its chain", test);
}

#[test]
fn h54_unchecked_links_in_messages_are_found() {
    let test = on_its_way::h54_entries_edited_moved_or_removed_in_transit_are_rejected;
    assert_detected(Mutation::LinksUnchecked, "nothing is taken", test);
}

#[test]
fn a_divergence_that_is_overwritten_is_found() {
    let test = divergence::a_follower_that_receives_a_divergent_log_stops_and_truncates_nothing;
    assert_detected(Mutation::DivergenceOverwritten, "", test);
}

#[test]
fn a_key_rotation_that_does_not_ask_the_voters_is_found() {
    assert_detected(
        Mutation::KeyChangedUnasked,
        "node 3 lacks it",
        rotation::a_key_rotation_waits_until_every_voter_has_the_key,
    );
}

#[test]
fn a_key_rotation_that_compares_only_versions_is_found() {
    let test = rotation::a_voter_with_a_different_key_of_the_new_version_prevents_the_rotation;
    assert_detected(Mutation::KeyVersionIsEnough, "what one seals the others could not read", test);
}

#[test]
fn an_election_that_compares_only_key_versions_is_found() {
    let test = without_a_key::a_node_with_a_different_key_is_not_elected;
    assert_detected(Mutation::KeyVersionIsEnough, "nobody else could read what it writes", test);
}

#[test]
fn a_key_version_that_is_retired_too_early_is_found() {
    let test = rotation::a_key_version_can_be_retired_once_the_disk_has_no_data_of_it;
    assert_detected(Mutation::KeyRetiredEarly, "a crash would bring it back", test);
}
