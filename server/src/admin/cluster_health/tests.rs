//! The summary in each situation.

use super::*;
use crate::admin::{MemberView, PeerView, RoleView};
use crate::cli::nodes::tests::status;

fn member(id: u64) -> MemberView {
    MemberView { id, address: format!("h{id}:1"), admin: Some(format!("h{id}:2")), role: MemberRoleView::Voter }
}

fn members(ids: &[u64]) -> Vec<MemberView> {
    ids.iter().copied().map(member).collect()
}

/// A healthy cluster of three whose leader is node 1.
fn three() -> Vec<StatusView> {
    let role = |id| if id == 1 { RoleView::Leader } else { RoleView::Follower };
    (1..=3).map(|id| StatusView { peers: Vec::new(), members: members(&[1, 2, 3]), ..status(id, role(id)) }).collect()
}

/// Three nodes without a leader, each of which waits for the others.
fn leaderless() -> Vec<StatusView> {
    let waiting = |status: StatusView| {
        let awaited = (1..=3).filter(|id| *id != status.id).collect();
        StatusView { role: RoleView::PreCandidate, leader: None, awaited, ..status }
    };
    three().into_iter().map(waiting).collect()
}

/// Three nodes without data.
fn empty() -> Vec<StatusView> {
    leaderless().into_iter().map(|status| StatusView { cluster_id: "00".to_owned(), ..status }).collect()
}

fn failed(id: u64) -> PeerView {
    PeerView { id, match_index: 0, silent_ms: 9000, suspicion: 9.0, failed: true }
}

/// A change of some nodes' answers, and how the summary begins then.
type Situation = (fn(&mut Vec<StatusView>), &'static str);

/// Checks the summaries, and that only those about lost data point to a recovery.
#[track_caller]
fn expect(nodes: fn() -> Vec<StatusView>, severity: Severity, situations: &[Situation]) {
    for (change, expected) in situations {
        let mut statuses = nodes();
        change(&mut statuses);
        let verdict = ClusterHealth::of_answers(statuses.iter()).expect("some answer");
        let said = format!("{}. {}", verdict.headline, verdict.detail);
        assert!(said.starts_with(expected), "expected {expected:?}, got {said:?}");
        assert_eq!(verdict.severity, severity, "{said}");
        assert_eq!(said.contains("recover"), said.contains("is gone"), "{said}");
    }
}

#[test]
fn a_healthy_cluster_is_one_whose_nodes_all_say_so() {
    let situations: &[Situation] = &[
        (|_| {}, "Node 1 leads. All 3 nodes are up."),
        (|all| all.push(all[1].clone()), "Node 1 leads. All 3 nodes are up."), // asked by two names
        (
            |all| all.push(StatusView { removed: true, leader: None, ..status(4, RoleView::Learner) }),
            "Node 1 leads. All 3 nodes are up.",
        ),
        (
            |all| *all = vec![StatusView { members: members(&[1]), ..all[0].clone() }],
            "Node 1 leads. It is the only node.",
        ),
        (
            |all| {
                all.truncate(2);
                all[0].members[2].admin = None;
                all[0].peers = vec![PeerView { failed: false, ..failed(3) }];
            },
            "Node 1 leads. All 3 nodes are up, but the status of node 3 can't be read from here.",
        ),
        (
            |all| {
                *all = vec![all[1].clone()];
                all[0].members.iter_mut().for_each(|member| member.admin = None);
            },
            "Node 1 leads. Nodes 1 and 3 were not asked, for lack of a known admin address. No problem is reported.",
        ),
    ];
    expect(three, Severity::Healthy, situations);
}

#[test]
fn each_problem_of_a_cluster_with_a_leader_is_named() {
    let situations: &[Situation] = &[
        (
            |all| _ = all.remove(1),
            "Node 1 leads. Node 2 does not answer. Writes are possible while 2 of 3 nodes are up.",
        ),
        (|all| _ = all.remove(0), "Node 1 leads. Node 1 does not answer. The others still name it as their leader."),
        (
            |all| all[1].states.differing = vec![2],
            "Node 1 leads. The state of node 2 differs from that of the others, and is being replaced.",
        ),
        (
            |all| (all[0].peers, _) = (vec![failed(2), failed(3)], all.pop()),
            "Node 1 leads. Node 3 does not answer. Node 2 is running, but has no connection to the leader: check the \
             network, and the addresses in `ukehi member list`.",
        ),
        (|all| all[1].leader = None, "Node 1 leads. Node 2 is running, but has no connection to the leader"),
        (|all| all[1].read_only = Some("a checksum".to_owned()), "Node 1 leads. The files of node 2 are damaged"),
        (|all| all[1].disk_full = true, "Node 1 leads. The disk of node 2 is full."),
        (
            |all| {
                all.truncate(2);
                (all[0].peers, all[1].disk_full) = (vec![PeerView { failed: false, ..failed(3) }], true);
            },
            "Node 1 leads. Node 3 does not answer. The disk of node 2 is full.", // only its admin port is down
        ),
        (|all| all[2].disk_waits_ms = 15_300, "Node 1 leads. The disk of node 3 has stored nothing for 15 s."),
        (|all| all[0].disk_waits_ms = 2000, "Node 1 leads. The disk of node 1 has stored nothing for 2 s."),
        (
            |all| all[0].members[1].role = MemberRoleView::Returning,
            "Node 1 leads. Node 2 lost its disk, and receives all data again.",
        ),
        (
            |all| (all[2].role, all[2].leader, all[2].term) = (RoleView::Leader, Some(3), 3),
            "Node 1 leads. Node 3 still acts as the leader of the earlier term 3",
        ),
        (
            |all| {
                all[0].members = members(&[1]);
                all[1..].clone_from_slice(&empty()[1..]);
            },
            "Node 1 leads. The cluster has node 1, and not the running nodes 2 and 3. Unless it was just changed, \
             compare their --peer",
        ),
    ];
    expect(three, Severity::Degraded, situations);
}

#[test]
fn a_leader_is_not_enough() {
    let situations: &[Situation] = &[
        (|all| all[0].states.no_majority = true, "Node 1 leads. The states of the nodes differ, and no majority"),
        (
            |all| (all[1].disk_full, all[2].disk_full) = (true, true),
            "Node 1 leads. The disk of node 2 and 3 is full: no writes are possible until it has space.",
        ),
        (
            |all| (all[1].disk_waits_ms, all[2].disk_waits_ms) = (3000, 9000),
            "Node 1 leads. The disk of node 2 has stored nothing for 3 s. The disk of node 3 has stored nothing for 9 \
             s. Writes wait",
        ),
        (
            |all| (all[1].disk_full, _) = (true, all.pop()),
            "Node 1 leads. Node 3 does not answer. The disk of node 2 is full: no writes are possible",
        ),
        (
            |all| (all[0].peers, all[1].disk_waits_ms) = (vec![failed(3)], 3000),
            "Node 1 leads. The disk of node 2 has stored nothing for 3 s. Writes wait",
        ),
        (
            |all| (all[1].disk_full, all[2].disk_waits_ms) = (true, 3000),
            "Node 1 leads. The disk of node 2 is full. The disk of node 3 has stored nothing for 3 s. Writes wait",
        ),
        (|all| all.push(StatusView { term: 3, ..all[0].clone() }), "Two nodes with one id."),
        (|all| all.push(StatusView { role: RoleView::PreCandidate, ..all[1].clone() }), "Two nodes with one id."),
        (
            |all| {
                all.push(all[1].clone());
                all[3].members[1].address = "copy:1".to_owned();
            },
            "Two nodes with one id.",
        ),
        (|all| (all[0].role, all[0].leader) = (RoleView::Follower, None), "No leader."),
        (
            |all| (all[2].role, all[2].leader) = (RoleView::Leader, Some(3)),
            "Two leaders. Term 4 has several leaders, nodes 1 and 3",
        ),
        (
            |all| all[2].cluster_id = "08".to_owned(),
            "Different clusters. The nodes don't share their data: cluster 07 has nodes 1 and 2; cluster 08 has node 3.",
        ),
        (
            |all| {
                all.push(all[1].clone());
                all[3].members[1].admin = Some("copy:2".to_owned());
            },
            "Two nodes with one id. Several processes answer as node 2.",
        ),
    ];
    expect(three, Severity::Unavailable, situations);
}

#[test]
fn silence_is_never_taken_for_lost_data() {
    let situations: &[Situation] = &[
        (|_| {}, "No leader. Other nodes hear nothing from nodes 1, 2 and 3, which are running. The cause is probably"),
        (|all| all[1].returning = true, "No leader. Other nodes hear nothing from nodes 1, 2 and 3"),
        (
            |all| all.truncate(1),
            "No leader. Nodes 2 and 3 do not answer. No writes are possible until node 2 or 3 returns.",
        ),
        (|all| (all[1].returning, all[2].returning) = (true, true), "No leader. The data of nodes 2 and 3 is gone"),
        (|all| all[1].read_only = Some("a checksum".to_owned()), "No leader. The files of node 2 are damaged"),
        (|all| all[1].disk_waits_ms = 5000, "No leader. The disk of node 2 has stored nothing for 5 s."),
        (
            |all| all.iter_mut().for_each(|status| status.awaited.clear()),
            "No leader. No node misses another one, so an election is probably under way.",
        ),
    ];
    expect(leaderless, Severity::Unavailable, situations);
}

#[test]
fn a_cluster_that_does_not_begin_shows_what_differs() {
    let situations: &[Situation] = &[
        (
            |all| all[2].members = members(&[1, 3]),
            "No leader. The lists of peers differ: [1, 2, 3] at nodes 1 and 2; [1, 3] at node 3. Start all nodes with",
        ),
        (
            |all| all[2].cluster = "prod".to_owned(),
            "Different clusters. The nodes don't share their data: cluster 'dev'",
        ),
        (
            |all| all.truncate(1),
            "No leader. Nodes 2 and 3 do not answer. The nodes that answer have no data yet, and wait for nodes 2 and 3",
        ),
    ];
    expect(empty, Severity::Unavailable, situations);
    let mut mistyped = empty();
    mistyped[2].members[0].address = "h9:1".to_owned();
    let detail = ClusterHealth::of_answers(mistyped.iter()).expect("they answer").detail;
    assert!(detail.ends_with("[1=h9:1, 2=h2:1, 3=h3:1] at node 3."), "{detail}");
}

#[test]
fn nodes_with_other_keys_are_named() {
    fn give_keys(all: &mut [StatusView], keys: [&str; 3]) {
        for (status, key) in all.iter_mut().zip(keys) {
            status.encryption = crate::admin::key_fingerprints::tests::node(status.id, key).encryption;
        }
    }
    let situations: &[Situation] = &[
        (
            |all| give_keys(all, ["a", "a", "b"]),
            "Node 1 leads. Node 3 has another key than node 1: copy the key file of node 1 there, and restart it (`ukehi \
             key list --admin` shows fingerprints).",
        ),
        (
            |all| {
                give_keys(all, ["a"; 3]);
                all[2].encryption.as_mut().expect("it has keys").missing = Some(2);
            },
            "Node 1 leads. Node 3 lacks a version of the key",
        ),
    ];
    expect(three, Severity::Degraded, situations);
    let expected =
        "No leader. Nodes 2 and 3 have another key than node 1: copy the key file of node 1 there, and restart";
    expect(leaderless, Severity::Unavailable, &[(|all| give_keys(all, ["a", "b", "c"]), expected)]);
}
