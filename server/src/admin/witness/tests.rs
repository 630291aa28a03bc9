//! What operators read about a pair with a witness.

use amaters_cluster::{NodeId, Term};

use super::*;
use crate::admin::{ClusterHealth, MemberView, NodeView, PeerView, RoleView, Severity};
use crate::cli::nodes::tests::status;

fn member(id: u64) -> MemberView {
    MemberView { id, address: format!("h{id}:1"), admin: None, role: MemberRoleView::Voter }
}

/// A node of a pair whose leader is node 1, and whose witness speaks of node 1.
fn node(id: u64, state: WitnessState) -> StatusView {
    let witness = WitnessStatus { state, node: NodeId(1), term: Term(12), ..WitnessStatus::default() };
    let (members, witness) = (vec![member(1), member(2)], Some(witness.into()));
    StatusView { members, witness, peers: Vec::new(), ..status(id, RoleView::Follower) }
}

fn health(statuses: [Option<StatusView>; 2], leader: Option<u64>) -> (Severity, String) {
    let view = |(id, status): (u64, Option<StatusView>)| NodeView {
        member: member(id),
        last: None,
        away: status.is_none(),
        error: None,
        status,
    };
    let health = ClusterHealth::of(&(1..).zip(statuses).map(view).collect::<Vec<_>>(), leader);
    (health.severity, health.detail)
}

#[test]
fn the_summary_of_a_pair_with_a_leader_says_what_to_do() {
    use WitnessState::{Alarm, Alone, Missing, Ready, Waiting};

    let failed = PeerView { id: 2, match_index: 0, silent_ms: 9000, suspicion: 9.0, failed: true };
    let holder = || Some(StatusView { peers: vec![failed], ..node(1, Alone) });
    let alone = "Node 1 acts alone since term 12: new writes are on one disk only.";
    let ready = [Some(node(1, Ready)), Some(node(2, Ready))];
    assert_eq!(health(ready, Some(1)), (Severity::Healthy, "All 2 nodes are up.".to_owned()));
    for (statuses, expected) in [
        ([holder(), None], format!("Node 2 does not answer. {alone} Start node 2, or replace it: if node 1 fails")),
        ([Some(node(1, Ready)), None], "Node 2 does not answer. With the witness, writes are possible".to_owned()),
        ([Some(node(1, Alone)), Some(node(2, Ready))], format!("{alone} That ends once")),
        (
            [holder(), Some(StatusView { leader: None, ..node(2, Waiting) })],
            format!("{alone} Node 2 is running, but has no connection"),
        ),
        (
            [Some(node(1, Alone)), Some(StatusView { disk_full: true, ..node(2, Ready) })],
            format!("{alone} The disk of node 2 is full."),
        ),
        (
            [holder(), Some(StatusView { leader: None, ..node(2, Alarm) })],
            "The witness, as node 2 sees it: the object was changed".to_owned(),
        ),
        ([Some(node(1, Ready)), Some(node(2, Missing))], "The witness, as node 2 sees it: the object is".to_owned()),
    ] {
        let (severity, detail) = health(statuses, Some(1));
        assert!(severity == Severity::Degraded && detail.starts_with(&expected), "{severity:?}: {detail}");
    }
}

#[test]
fn the_summary_of_a_pair_without_a_leader_names_the_node_with_the_newer_writes() {
    let behind = StatusView { leader: None, awaited: vec![1], ..node(2, WitnessState::Behind) };
    let (severity, detail) = health([None, Some(behind)], None);
    assert_eq!(severity, Severity::Unavailable);
    assert!(detail.contains("No node can lead: node 1 acted alone and has newer writes: start node 1"), "{detail}");
}

#[test]
fn the_status_has_each_view_once() {
    let (ready, missing) = (|id| node(id, WitnessState::Ready), node(2, WitnessState::Missing));
    assert_eq!(witness_lines([ready(1), ready(2)].iter(), ""), ["witness: reachable, not in use"]);
    let view = missing.witness.clone().expect("it has one");
    let pair = [ready(1), missing];
    assert_eq!(witness_lines(pair.iter(), ""), [format!("witness, as node 2 sees it: {}", view.text)]);
    assert_eq!(witness_lines(pair.iter(), &view.sentence(2)), [""; 0], "node 1 must not seem safe to stop");
    let lines = witness_lines([node(1, WitnessState::Preparing), status(2, RoleView::Leader)].iter(), "");
    assert_eq!(lines[1], "witness: node 2 was started without --witness");
    assert_eq!(witness_lines([status(1, RoleView::Leader)].iter(), ""), [""; 0]);
}
