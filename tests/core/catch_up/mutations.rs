//! Mutation testing of catch-up: bugs that the simulator does not detect, with the reason for each.

use amaters_cluster_core::mutations::Mutation;
use ukehi_sim::mutations::assert_detected;

use super::*;

/// The simulator misses this bug, because its nodes rarely restart so often within one term.
#[test]
fn rejecting_proposals_after_many_restarts_is_detected() {
    assert_detected(
        Mutation::FewRunsOfNode,
        "None",
        forwarding::a_node_that_restarts_often_in_one_term_still_accepts_writes,
    );
}

/// The simulator misses this bug, because its clients don't write fast enough to delay the
/// retransmission of lost requests.
#[test]
fn sending_new_proposals_before_lost_ones_is_detected() {
    let test = forwarding::a_lost_forward_request_delays_writes_but_fails_none;
    assert_detected(Mutation::NewProposalsFirst, "of 2000 writes", test);
}

/// The simulator misses this bug, because its runs end before a follower is that far behind.
#[test]
fn requests_that_ignore_the_links_speed_are_detected() {
    assert_detected(
        Mutation::NoFlowControl,
        "after 134 s",
        links::a_follower_behind_a_slow_link_receives_each_entry_about_once,
    );
}

/// The simulator misses this bug, because its members catch up once writes pause.
#[test]
fn a_log_that_is_not_kept_for_a_returning_node_is_detected() {
    let test = links::a_node_that_returns_while_clients_write_receives_one_snapshot;
    assert_detected(Mutation::NothingKeptForPeers, "after 90 s", test);
}

/// The simulator misses this bug, because its storage usually completes a snapshot and notifies the
/// node at the same moment.
#[test]
fn not_retaining_a_completed_snapshot_is_detected() {
    let test = journals::a_completed_snapshot_is_retained_before_its_node_is_notified;
    assert_detected(Mutation::FinishedSnapshotNotRetained, "a snapshot that is to be retained is complete", test);
}

/// The simulator misses this bug, because its full disks get space from elsewhere, and not from
/// files that their nodes remove.
#[test]
fn a_full_disk_that_keeps_all_snapshots_is_detected() {
    let test = journals::a_full_disk_removes_the_older_snapshot_and_its_log;
    assert_detected(Mutation::FullDiskKeepsSnapshots, "the latest always stays", test);
}

/// The simulator misses this bug, because it has to accept rejections with `LogFull`: its random
/// settings can cause them.
#[test]
fn proposals_that_do_not_wait_for_a_snapshot_are_detected() {
    let test = load::writes_slow_down_but_are_not_rejected_while_a_snapshot_lags_behind;
    assert_detected(Mutation::ProposalsNotPaced, "LogFull", test);
}

/// The simulator misses this bug, because its links have limited bandwidth, but no latency.
#[test]
fn snapshot_timeouts_that_never_grow_are_detected() {
    let test = links::a_snapshot_takes_few_round_trips_over_a_link_with_high_latency;
    assert_detected(Mutation::SnapshotTimeoutNeverGrows, "node 3 lacks the snapshot after 15 s", test);
}
