//! Hazards: known bugs that other Raft implementations had. For each, `ROWS` names a test that
//! fails if the bug is introduced here. Some of these tests are in this file.

use std::fs;
use std::path::Path;
use std::time::Duration;

use amaters_cluster_core::message::{Envelope, HeartbeatRequest, Message};
use amaters_cluster_core::mutations::Mutation;
use amaters_cluster_core::{EntryId, Input, NodeId, NodeState, PersistentState, Term, Ticket, wire};
use ukehi_sim::cluster::{Cluster, RequestOutcome};
use ukehi_sim::mutations::assert_detected;

/// The hazards by their numbers. Each row is the name of a test.
const ROWS: &[&str] = &[
    "h01_an_acknowledgement_names_the_last_entry_of_its_request",
    "h02_entries_are_removed_only_on_a_conflict",
    "h03_entries_of_earlier_terms_are_not_committed_by_counting_replicas",
    "h04_no_membership_change_begins_before_the_leaders_first_commit",
    "h05_elections_use_the_latest_configuration_in_the_log",
    "h06_each_node_can_win_an_election_in_a_joint_configuration",
    "h07_a_removed_leader_steps_down_once_its_removal_is_committed",
    "h08_neither_configuration_commits_alone_during_a_membership_change",
    "h09_a_joint_configuration_needs_a_majority_of_each_half",
    "h10_a_former_candidate_does_not_vote_again_in_its_term",
    "h11_a_node_with_a_later_term_but_a_shorter_log_does_not_block_elections",
    "h12_a_deposed_leader_serves_no_stale_reads",
    "h13_a_response_from_before_a_node_was_added_again_is_ignored",
    "h14_entries_are_acknowledged_once_they_are_durable",
    "h15_leadership_is_transferred_only_to_a_node_with_a_durable_log",
    "h16_a_leader_that_has_compacted_everything_sends_a_snapshot",
    "h17_a_snapshot_contains_the_membership",
    "h18_a_snapshot_is_sent_once",
    "h19_frequent_ticks_do_not_shorten_the_election_timeout",
    "h20_a_partitioned_node_does_not_depose_the_leader_when_it_returns",
    "h21_a_deposed_leader_appends_nothing_in_the_new_term",
    "h22_elections_use_the_membership_in_the_log",
    "h23_duplicate_messages_in_one_batch_are_applied_once",
    "h24_a_leader_with_a_stalled_disk_is_replaced",
    "h25_one_failure_report_is_enough_for_a_failover",
    "h30_a_failed_write_or_sync_is_reported_once_and_ends_the_journal",
    "h31_a_failed_write_or_sync_is_never_retried",
    "h32_a_torn_tail_is_removed_before_records_are_added",
    "h33_damage_in_one_segment_leaves_no_gap_in_the_log",
    "h34_a_damaged_length_is_not_the_end_of_the_journal",
    "h35_entries_are_replaced_by_a_single_record",
    "h36_a_segments_name_is_durable_before_it_is_used",
    "h37_a_restarted_node_recovers_from_a_snapshot_and_the_log_after_it",
    "h38_a_read_error_is_reported_and_not_taken_for_the_end",
    "h39_a_node_that_lost_its_log_can_not_elect_an_outdated_leader",
    "h40_every_flipped_bit_and_every_cut_is_detected",
    "h41_a_second_process_is_refused_and_learns_the_holders_id",
    "h50_no_key_and_nonce_repeat_when_indexes_are_written_again_and_nodes_restart",
    "h51_a_ciphertext_opens_only_in_its_own_place",
    "h52_rotating_twice_leaves_what_earlier_keys_sealed_readable",
    "h53_keys_are_random_and_never_appear_in_messages",
    "h54_an_edited_moved_removed_or_added_entry_breaks_the_chain",
    "h60_a_node_with_a_new_disk_rejoins_its_cluster_and_bootstraps_no_other",
    "h61_a_missing_journal_is_refused_if_no_other_member_has_the_data",
    "h62_a_second_node_on_a_directory_is_refused",
    "h63_a_failing_state_machine_ends_the_node_and_all_callers_learn_why",
    "h64_any_rejected_command_aborts_the_transaction",
    "h65_unread_large_answers_do_not_hold_up_others",
    "h66_clients_do_not_notice_a_rolling_restart",
    "h67_every_write_has_a_number_and_repetitions_are_applied_once",
    "h68_a_token_that_was_never_issued_is_rejected",
    "h69_a_snapshot_with_a_wrong_file_name_is_put_aside",
    "h70_a_journal_whose_owner_term_or_vote_was_edited_is_refused",
    "h71_messages_from_another_cluster_are_rejected",
    "h72_requests_from_other_web_pages_are_rejected",
    "h73_a_guest_that_exceeds_a_limit_is_ended_with_a_reason",
    "h74_storage_may_remove_everything_that_a_compaction_releases",
    "h75_a_node_is_ready_if_reads_and_writes_would_succeed",
    "h76_different_lists_of_initial_members_are_reported_and_can_be_corrected",
    "h77_a_client_leaves_a_removed_node",
    "h78_writes_resume_on_new_connections_when_all_links_are_restored",
    "h79_a_single_node_becomes_leader_at_once",
    "h80_new_features_wait_for_the_last_upgrade",
];

const SECOND: Duration = Duration::from_secs(1);
const NODE_1: NodeId = NodeId(1);
const NODE_2: NodeId = NodeId(2);
const NODE_3: NodeId = NodeId(3);

#[test]
fn every_row_has_a_test_and_every_hazard_test_a_row() {
    let tests = names_of_hazard_tests();
    for row in ROWS {
        assert!(tests.iter().any(|test| test == row), "there is no test {row}");
    }
    for test in &tests {
        assert!(ROWS.iter().any(|row| row[..4] == test[..4]), "{test} covers a row that is not in the list");
    }
}

/// A test that was never seen to fail may be unable to fail. So each row about consensus or
/// encryption has a second test, which introduces the bug and checks that the first test detects
/// it.
#[test]
fn every_consensus_and_encryption_row_has_a_mutation_test() {
    let tests = names_of_hazard_tests();
    for row in (1..=25).chain(50..=54).map(|row| format!("h{row:02}_")) {
        let (found, guards): (Vec<_>, Vec<_>) =
            tests.iter().filter(|test| test.starts_with(&row)).partition(|test| finds_a_bug(test));
        assert!(!guards.is_empty(), "no test shows that {row} can't happen");
        assert!(!found.is_empty(), "no test puts the bug of {row} in and finds it: {guards:?} may be unable to fail");
    }
}

/// Whether a test introduces a bug, according to its name.
fn finds_a_bug(test: &str) -> bool {
    ["_is_found", "_are_found", "_is_found_in_few_steps"].iter().any(|end| test.ends_with(end))
}

#[test]
fn h10_a_former_candidate_does_not_vote_again_in_its_term() {
    let mut cluster = Cluster::new(3);
    for id in [NODE_1, NODE_2] {
        cluster.pass(id, SECOND);
        cluster.tick(id);
    }
    deliver_all(&mut cluster, |message| matches!(message, Message::PreVoteRequest(_) | Message::PreVoteResponse(_)));
    for id in [NODE_1, NODE_2] {
        assert_eq!(cluster.node(id).map(|node| (node.state(), term(&cluster, id))), Some((NodeState::Candidate, 1)));
        cluster.complete_all(id);
        cluster.tick(id);
    }
    let request =
        cluster.pool().iter().position(|message| (message.envelope.from, message.envelope.to) == (NODE_2, NODE_1));
    let request = cluster.drop_message(request.expect("node 2 asks node 1 for its vote"));
    let ask = || Input::Receive { sender: NODE_2, envelope: wire::encode_envelope(&request) };

    for _ in 0..2 {
        cluster.input(NODE_1, ask());
        cluster.tick(NODE_1);
    }
    cluster.crash(NODE_1, 0);
    cluster.restart(NODE_1);
    cluster.input(NODE_1, ask());
    cluster.tick(NODE_1);
    assert_eq!(
        votes(&cluster, NODE_1, NODE_2),
        [false; 3],
        "it has voted for itself, and knows that after a crash too"
    );
}

#[test]
fn h10_a_candidate_that_votes_again_is_found() {
    assert_detected(
        Mutation::CandidateVotesAgain,
        "it has voted for itself",
        h10_a_former_candidate_does_not_vote_again_in_its_term,
    );
}

#[test]
fn h11_a_node_with_a_later_term_but_a_shorter_log_does_not_block_elections() {
    let mut cluster = Cluster::new(3);
    cluster.elect(NODE_1);
    cluster.isolate(NODE_3);
    cluster.propose(NODE_1, "x");
    cluster.settle();
    // Node 3 has lost elections in many terms. It denies pre-votes for earlier terms, and can't win
    // itself because its log lacks x.
    let state = PersistentState { current_term: Term(9), voted_for: NODE_3 };
    cluster.member_mut(NODE_3).disk.submit(Ticket(100), vec![wire::hard_state_operation(&state)]);
    cluster.crash(NODE_3, 1);
    cluster.restart(NODE_3);
    cluster.crash(NODE_1, 0);
    cluster.heal();

    cluster.run(3 * SECOND);
    assert_eq!(cluster.leader(), Some(NODE_2), "only node 2 has x");
    assert!(term(&cluster, NODE_2) > 9, "it learned of the later term");
    assert_eq!(commands(&cluster, NODE_3), ["x"]);
}

#[test]
fn h11_a_term_that_is_never_learned_is_found() {
    assert_detected(
        Mutation::TermNeverLearned,
        "only node 2 has x",
        h11_a_node_with_a_later_term_but_a_shorter_log_does_not_block_elections,
    );
}

#[test]
fn h12_a_deposed_leader_serves_no_stale_reads() {
    let mut cluster = Cluster::new(3);
    cluster.elect(NODE_1);
    cluster.propose(NODE_1, "old");
    cluster.settle();
    cluster.isolate(NODE_1);
    cluster.elect(NODE_2);
    let write = cluster.propose(NODE_2, "new");
    cluster.settle();
    let Some(RequestOutcome::Applied(written)) = cluster.outcome(write) else { panic!("the majority has it") };

    assert_eq!(cluster.node(NODE_1).map(|node| node.state()), Some(NodeState::Leader), "it has not noticed yet");
    let read = cluster.read(NODE_1);
    cluster.settle();
    assert_eq!(cluster.outcome(read), None, "nobody confirms that it leads");

    cluster.heal();
    cluster.run(SECOND);
    let Some(RequestOutcome::Served(seen)) = cluster.outcome(read) else {
        panic!("the new leader confirms, got {:?}", cluster.outcome(read))
    };
    assert!(seen >= written, "the read sees entry {seen}, the write before it was entry {written}");
}

#[test]
fn h20_a_partitioned_node_does_not_depose_the_leader_when_it_returns() {
    let mut cluster = Cluster::new(3);
    cluster.elect(NODE_1);
    cluster.isolate(NODE_3);
    cluster.run(10 * SECOND);
    assert_eq!(term(&cluster, NODE_3), 1, "it asks for pre-votes, and nobody answers");
    cluster.heal();
    cluster.run(2 * SECOND);
    for id in cluster.ids() {
        assert_eq!(
            cluster.node(id).map(|node| (node.leader(), term(&cluster, id))),
            Some((NODE_1, 1)),
            "as node {id} sees it"
        );
    }
}

#[test]
fn h20_elections_without_a_pre_vote_are_found() {
    assert_detected(
        Mutation::NoPreVote,
        "it asks for pre-votes, and nobody answers",
        h20_a_partitioned_node_does_not_depose_the_leader_when_it_returns,
    );
}

#[test]
fn h21_a_deposed_leader_appends_nothing_in_the_new_term() {
    let mut cluster = Cluster::new(3);
    cluster.elect(NODE_1);
    cluster.settle();
    let before = cluster.node(NODE_1).map(|node| node.log().last());
    // Both commands and the heartbeat of the next term arrive before the same tick: one command
    // before the heartbeat, one after it.
    let heartbeat = HeartbeatRequest {
        term: Term(2),
        incarnation: 1,
        committed: EntryId::default(),
        round: 0,
        sent_at: None,
        failed: Vec::new(),
        doubtful: Vec::new(),
        key: None,
        takes_writes: true,
    };
    let (early, message) = (cluster.propose(NODE_1, "before the news"), Message::HeartbeatRequest(heartbeat));
    let envelope = wire::encode_envelope(&Envelope::new(NODE_2, NODE_1, message));
    cluster.input(NODE_1, Input::Receive { sender: NODE_2, envelope });
    let late = cluster.propose(NODE_1, "after the news");
    cluster.tick(NODE_1);
    assert_eq!(cluster.node(NODE_1).map(|node| node.log().last()), before, "who does not lead appends nothing");
    assert_eq!(
        (term(&cluster, NODE_1), cluster.outcome(early), cluster.outcome(late)),
        (2, None, None),
        "they wait for a leader"
    );
}

#[test]
fn h21_appending_after_an_outdated_leadership_check_is_found() {
    assert_detected(
        Mutation::StaleLeaderCheck,
        "who does not lead appends nothing",
        h21_a_deposed_leader_appends_nothing_in_the_new_term,
    );
}

#[test]
fn h23_duplicate_messages_in_one_batch_are_applied_once() {
    let mut cluster = Cluster::new(3);
    cluster.elect(NODE_1);
    // Entries, acknowledgements and commit indexes accumulate, each message is duplicated, and all
    // arrive without a tick in between.
    for pair in [["a", "b"], ["c", "d"]] {
        for command in pair {
            cluster.propose(NODE_1, command);
        }
        for _ in 0..4 {
            cluster.tick_all();
            for id in cluster.ids() {
                cluster.complete_all(id);
            }
            for position in 0..cluster.pool().len() {
                cluster.duplicate(position);
            }
            for _ in 0..cluster.pool().len() {
                cluster.deliver(0);
            }
        }
    }
    cluster.run(SECOND);
    for id in cluster.ids() {
        assert_eq!(commands(&cluster, id), ["a", "b", "c", "d"], "node {id} applied each once");
    }
}

#[test]
fn h23_applying_commands_of_a_batch_twice_is_found() {
    assert_detected(
        Mutation::ApplyTogetherTwice,
        "applied each once",
        h23_duplicate_messages_in_one_batch_are_applied_once,
    );
}

fn deliver_all(cluster: &mut Cluster, wanted: impl Fn(&Message) -> bool) {
    while let Some(position) = cluster.pool().iter().position(|message| wanted(&message.envelope.message)) {
        cluster.deliver(position);
        cluster.tick_all();
    }
}

/// Returns for each response in flight from `voter` to the candidate whether it grants the vote.
fn votes(cluster: &Cluster, voter: NodeId, candidate: NodeId) -> Vec<bool> {
    let between =
        cluster.pool().iter().filter(|message| (message.envelope.from, message.envelope.to) == (voter, candidate));
    between
        .filter_map(|message| match &message.envelope.message {
            Message::RequestVoteResponse(response) => Some(response.vote_granted),
            _ => None,
        })
        .collect()
}

fn term(cluster: &Cluster, id: NodeId) -> u64 {
    cluster.node(id).map_or(0, |node| node.persistent_state().current_term.0)
}

/// The commands that a node has applied since it started.
fn commands(cluster: &Cluster, id: NodeId) -> Vec<String> {
    cluster
        .member(id)
        .machine
        .iter()
        .map(|committed| String::from_utf8_lossy(&committed.command).into_owned())
        .collect()
}

/// The names of all tests in the workspace that begin with the number of a row.
fn names_of_hazard_tests() -> Vec<String> {
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut names = Vec::new();
    for folder in ["core", "host/src", "kv/src", "server/src", "tests/core", "tests/sim", "tests/system"] {
        collect(&workspace.join(folder), &mut names);
    }
    names
}

fn collect(folder: &Path, names: &mut Vec<String>) {
    let Ok(entries) = fs::read_dir(folder) else { return };
    for path in entries.map(|entry| entry.expect("the workspace can be read").path()) {
        if path.is_dir() {
            collect(&path, names);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let source = fs::read_to_string(&path).expect("sources are text");
            names.extend(source.lines().filter_map(hazard_test).map(str::to_owned));
        }
    }
}

/// The name of the function that is defined in this line, if it begins with the number of a row.
fn hazard_test(line: &str) -> Option<&str> {
    let line = line.trim_start();
    let line = line.strip_prefix("pub(super) ").unwrap_or(line);
    let (name, _) = line.strip_prefix("async ").unwrap_or(line).strip_prefix("fn ")?.split_once('(')?;
    let row = name.strip_prefix('h')?.as_bytes();
    (row.len() > 3 && row[..2].iter().all(u8::is_ascii_digit) && row[2] == b'_').then_some(name)
}
