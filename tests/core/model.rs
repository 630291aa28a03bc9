//! Model checking of small clusters: Raft's properties hold in the reachable states, and mutations
//! are detected.

use amaters_cluster_core::mutations::Mutation;
use ukehi_sim::long_searches;
use ukehi_sim::model::{SearchBounds, SearchReport, explore, explore_nearest};

const BOUNDS: SearchBounds = SearchBounds {
    nodes: 2,
    terms: 1,
    entries: 1,
    crashes: 1,
    heartbeats: 0,
    timeouts: None,
    writes_at_once: false,
    spares: 0,
    changes: 0,
    snapshots: 0,
    founding: false,
    losses: 0,
    mutation: None,
};

/// The steps after which a search ends early, unless long searches are wanted. They are enough to
/// find the mutations within the same bounds.
const MOST_STEPS: usize = 2_500_000;

fn explored(bounds: SearchBounds) -> SearchReport {
    let report = if long_searches() { explore(bounds, 2) } else { explore_nearest(bounds, 2, MOST_STEPS) };
    eprintln!("{report}");
    report
}

#[test]
fn raft_holds_for_two_nodes() {
    for bounds in [BOUNDS, SearchBounds { crashes: 0, entries: 2, heartbeats: 1, ..BOUNDS }] {
        let report = explored(bounds);
        assert_eq!(report.violation, None);
        assert!(report.states > 10_000, "the bounds leave room for something");
    }
}

#[test]
fn h14_an_acknowledgement_before_the_entry_is_durable_is_found_in_few_steps() {
    for nodes in [2, 3] {
        let report = explored(SearchBounds { nodes, crashes: 0, mutation: Some(Mutation::AckBeforeDurable), ..BOUNDS });
        let Some((property, steps)) = report.violation else { panic!("all holds") };
        assert_eq!(property, "nothing acknowledged is lost");
        assert!(steps.len() < 12, "a short way there is told: {steps:#?}");
    }
}

/// One of three nodes is removed through a joint configuration, with messages in every order.
const CHANGE: SearchBounds =
    SearchBounds { nodes: 3, entries: 0, crashes: 0, timeouts: Some(1), writes_at_once: true, changes: 1, ..BOUNDS };

#[test]
fn raft_holds_for_three_nodes_that_change_their_members() {
    let report = explored(CHANGE);
    assert_eq!(report.violation, None);
    assert!(report.states > 100_000, "the bounds leave room for something");
}

#[test]
fn h09_a_majority_of_the_combined_configurations_is_found_in_few_steps() {
    let report = explored(SearchBounds { mutation: Some(Mutation::MajorityOfUnion), ..CHANGE });
    let Some((property, steps)) = report.violation else { panic!("all holds") };
    assert_eq!(property, "nothing acknowledged is lost");
    assert!(steps.len() < 30, "a short way there is told: {steps:#?}");
}

#[test]
fn h08_committing_with_only_the_new_majority_is_found_in_few_steps() {
    let report = explored(SearchBounds {
        nodes: 2,
        writes_at_once: false,
        mutation: Some(Mutation::NewMajorityAlone),
        ..CHANGE
    });
    let Some((property, steps)) = report.violation else { panic!("all holds") };
    assert_eq!(property, "nothing acknowledged is lost");
    assert!(steps.len() < 30, "a short way there is told: {steps:#?}");
}

/// One of three nodes may lose its disk at any moment, and then take part in elections with what it
/// has stored since.
const LOSS: SearchBounds =
    SearchBounds { nodes: 3, terms: 2, crashes: 0, timeouts: Some(1), writes_at_once: true, losses: 1, ..BOUNDS };

#[test]
fn raft_holds_for_three_nodes_one_of_which_loses_its_disk() {
    let report = explored(LOSS);
    assert_eq!(report.violation, None);
    assert!(report.states > 100_000, "the bounds leave room for something");
}

#[test]
fn h60_a_vote_of_a_node_that_lost_its_disk_is_found_in_few_steps() {
    let report = explored(SearchBounds { mutation: Some(Mutation::AnyDirectoryCounts), ..LOSS });
    let Some((property, steps)) = report.violation else { panic!("all holds") };
    assert_eq!(property, "leader completeness");
    assert!(steps.len() < 30, "a short way there is told: {steps:#?}");
}

/// Includes the replacement of a disk by an empty one during the bootstrap.
#[test]
fn nodes_bootstrap_a_single_cluster_with_reordered_messages() {
    const FOUNDING: SearchBounds = SearchBounds { founding: true, crashes: 0, timeouts: Some(1), ..BOUNDS };
    for bounds in [
        SearchBounds { crashes: 1, ..FOUNDING },
        SearchBounds { losses: 1, ..FOUNDING },
        SearchBounds { nodes: 3, entries: 0, timeouts: Some(0), writes_at_once: true, ..FOUNDING },
    ] {
        let report = explored(bounds);
        assert_eq!(report.violation, None);
        assert!(report.states > 1000, "the bounds leave room for something");
    }
}

/// Each of three nodes may replace its log by a snapshot at any moment. Nodes that lack an entry
/// then receive the snapshot.
const SNAPSHOT: SearchBounds =
    SearchBounds { nodes: 3, entries: 0, crashes: 0, timeouts: Some(1), writes_at_once: true, snapshots: 1, ..BOUNDS };

#[test]
fn raft_holds_with_snapshots_and_compacted_logs() {
    let report = explored(SNAPSHOT);
    assert_eq!(report.violation, None);
    assert!(report.states > 100_000 && report.installations > 0, "snapshots are sent and installed");
}

/// A node may crash after it has stored a snapshot and before it has compacted its journal.
#[test]
fn a_node_recovers_from_its_snapshot_and_its_journal() {
    let report = explored(SearchBounds { entries: 0, snapshots: 1, ..BOUNDS });
    assert_eq!(report.violation, None);
    assert!(report.states > 10_000, "the bounds leave room for something");
}

#[test]
fn h17_a_snapshot_that_is_installed_late_is_found_in_few_steps() {
    let report = explore(SearchBounds { entries: 1, mutation: Some(Mutation::LateSnapshotCounts), ..SNAPSHOT }, 2);
    assert!(report.violation.is_some(), "all holds");
}
