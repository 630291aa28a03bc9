//! A summary of a cluster's state: a headline and a sentence.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::cluster::NodeView;
use super::key_fingerprints::differing_keys;
use super::members::MemberRoleView;
use super::view::StatusView;
use super::witness;

/// Time in milliseconds after which a stalled disk of the leader is reported.
const DISK_PATIENCE_MS: u64 = 1000;

/// A summary of a cluster's state, as reported by `/cluster`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterHealth {
    /// Whether an operator has to react.
    #[serde(rename = "mood")]
    pub severity: Severity,
    /// Who leads, such as `Node 1 leads`, or `No leader`.
    pub headline: String,
    /// The most important problem and what to do about it, or that all nodes are up.
    pub detail: String,
}

/// Whether an operator has to react.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Severity {
    /// No.
    #[serde(rename = "well")]
    Healthy,
    /// Soon: another failure could make the cluster unavailable.
    #[serde(rename = "strained")]
    Degraded,
    /// Now: the cluster accepts no writes.
    #[serde(rename = "broken")]
    Unavailable,
}

impl ClusterHealth {
    /// Summarises the status of all nodes.
    pub(super) fn of(nodes: &[NodeView], leader: Option<u64>) -> Self {
        let statuses: Vec<&StatusView> = nodes.iter().filter_map(|node| node.status.as_ref()).collect();
        let away = ids(nodes, |node| node.away);
        let missing = match away.len() {
            0 => String::new(),
            1 => format!("Node {} does not answer. ", listed(&away, "and")),
            _ => format!("Nodes {} do not answer. ", listed(&away, "and")),
        };
        let other_keys = other_keys(&statuses, leader);
        let Some(leader) = leader else {
            let awaited: BTreeSet<u64> = statuses.iter().flat_map(|status| status.awaited.iter().copied()).collect();
            let awaited: Vec<_> = awaited.into_iter().collect();
            let lost = ids(nodes, |node| !node.away && awaited.contains(&node.member.id));
            let damaged = ids(nodes, |node| node.status.as_ref().is_some_and(|status| status.read_only.is_some()));
            let is_new = !statuses.is_empty() && statuses.iter().all(|status| !status.is_founded());
            let reason = match awaited.len() {
                _ if other_keys.is_some() => other_keys.unwrap_or_default(),
                0 if !damaged.is_empty() => {
                    format!("The journal of node {} is damaged: it only shows what is left.", listed(&damaged, "and"))
                }
                0 => "An election is under way.".to_owned(),
                _ if is_new => format!("The new cluster starts once node {} runs, too.", listed(&awaited, "and")),
                // All nodes that are needed to elect a leader run, but have lost their data.
                count if count == lost.len() => format!(
                    "Node {} lost its disk. No writes are possible until one returns with its old disk: if none \
                     is left, see `ukehi recover --help`.",
                    listed(&lost, "and")
                ),
                _ => witness::why_no_leader(statuses.iter().copied()).unwrap_or_else(|| {
                    format!("No writes are possible until node {} returns.", listed(&awaited, "or"))
                }),
            };
            return Self::new(Severity::Unavailable, "No leader".to_owned(), missing + &reason);
        };
        let headline = format!("Node {leader} leads");
        if statuses.iter().any(|status| status.states.no_majority) {
            let reason = "The states of the nodes differ, and no majority has the same one: nothing is served. The log \
                          of each node says what to do.";
            return Self::new(Severity::Unavailable, headline, missing + reason);
        }
        let full = full(&statuses);
        let voters = ids(nodes, votes);
        let full_voters = voters.iter().filter(|id| full.contains(id)).count();
        if full.contains(&leader) || (full_voters * 2 >= voters.len() && !witness::acts_alone(&statuses, leader)) {
            let reason = format!(
                "The disk of node {} is full: no writes are possible until it has space.",
                listed(&full, "and")
            );
            return Self::new(Severity::Unavailable, headline, missing + &reason);
        }
        let problem = other_keys.or_else(|| strain(nodes, &statuses, leader, !away.is_empty()));
        match witness::with_problem(problem, &statuses, leader) {
            Some(reason) => Self::new(Severity::Degraded, headline, missing + &reason),
            None if nodes.len() == 1 => Self::new(Severity::Healthy, headline, "It is the only node.".to_owned()),
            None => Self::new(Severity::Healthy, headline, format!("All {} nodes are up.", nodes.len())),
        }
    }

    fn new(severity: Severity, headline: String, detail: String) -> Self {
        Self { severity, headline, detail }
    }
}

/// Names nodes with another key than the leader, or than most nodes.
fn other_keys(statuses: &[&StatusView], leader: Option<u64>) -> Option<String> {
    let (right, wrong) = differing_keys(statuses, leader)?;
    // A node without a log has stored its vote with the wrong key, and could not open it.
    let has_log = statuses.iter().filter(|status| wrong.contains(&status.id)).all(|status| status.last > 0);
    let (nodes, has, them) = if wrong.len() == 1 { ("Node", "has", "it") } else { ("Nodes", "have", "them") };
    let (start, how) = if has_log { ("restart", "") } else { ("start", " with an empty directory") };
    Some(format!(
        "{nodes} {} {has} another key than node {right}: copy the key file of node {right} there, and {start} {them}{how} \
         (`ukehi key list --admin` shows fingerprints).",
        listed(&wrong, "and")
    ))
}

/// The most important problem of a cluster with a leader.
fn strain(nodes: &[NodeView], statuses: &[&StatusView], leader: u64, some_away: bool) -> Option<String> {
    let full = full(statuses);
    if !full.is_empty() {
        return Some(format!("The disk of node {} is full.", listed(&full, "and")));
    }
    let differing: BTreeSet<u64> = statuses.iter().flat_map(|status| status.states.differing.iter().copied()).collect();
    if !differing.is_empty() {
        let names = listed(&differing.into_iter().collect::<Vec<_>>(), "and");
        return Some(format!("The state of node {names} differs from that of the others, and is being replaced."));
    }
    let waits = statuses.iter().find(|status| status.id == leader).map_or(0, |status| status.disk_waits_ms);
    if waits > DISK_PATIENCE_MS {
        return Some(format!("Its disk has been stalled for {} s.", waits / 1000));
    }
    let read_only = ids(nodes, |node| node.status.as_ref().is_some_and(|status| status.read_only.is_some()));
    if !read_only.is_empty() {
        return Some(format!(
            "The files of node {} are damaged: it serves what is left, and takes no part in the cluster.",
            listed(&read_only, "and")
        ));
    }
    let cut_off = cut_off(nodes, statuses, leader);
    if !cut_off.is_empty() {
        return Some(format!(
            "Node {} is running, but has no connection to the leader: check the network, and the addresses in \
             `ukehi member list`.",
            listed(&cut_off, "and")
        ));
    }
    if some_away {
        let voters = ids(nodes, votes).len();
        let by_majority = format!("Writes are possible while {} of {voters} nodes are up.", voters / 2 + 1);
        return Some(witness::if_one_is_away(statuses, leader).unwrap_or(by_majority));
    }
    let says_so = |node: &NodeView| node.status.as_ref().is_some_and(|status| status.returning);
    let returning = ids(nodes, |node| node.member.role == MemberRoleView::Returning || says_so(node));
    (!returning.is_empty())
        .then(|| format!("Node {} lost its disk, and receives all data again.", listed(&returning, "and")))
}

/// Nodes that answer this node, but count as failed at the leader.
fn cut_off(nodes: &[NodeView], statuses: &[&StatusView], leader: u64) -> Vec<u64> {
    let peers = statuses.iter().find(|status| status.id == leader).map_or(&[][..], |status| &status.peers);
    let is_failed = |id: u64| peers.iter().any(|peer| peer.id == id && peer.failed);
    ids(nodes, |node| !node.away && is_failed(node.member.id))
}

fn votes(node: &NodeView) -> bool {
    !matches!(node.member.role, MemberRoleView::Learner | MemberRoleView::Leaving)
}

/// Nodes whose disk is full.
fn full(statuses: &[&StatusView]) -> Vec<u64> {
    statuses.iter().filter(|status| status.disk_full).map(|status| status.id).collect()
}

fn ids(nodes: &[NodeView], wanted: impl Fn(&NodeView) -> bool) -> Vec<u64> {
    nodes.iter().filter(|node| wanted(node)).map(|node| node.member.id).collect()
}

/// Formats a list such as `1, 2 and 3`, where `last` is the word `and`.
fn listed(ids: &[u64], last: &str) -> String {
    let names: Vec<_> = ids.iter().map(ToString::to_string).collect();
    match names.split_last() {
        Some((name, before)) if !before.is_empty() => format!("{} {last} {name}", before.join(", ")),
        _ => names.concat(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::{MemberView, PeerView, RoleView};
    use crate::cli::nodes::tests::status;

    fn node(id: u64, status: Option<StatusView>) -> NodeView {
        let member = MemberView { id, address: format!("h{id}:1"), admin: None, role: MemberRoleView::Voter };
        NodeView { member, last: None, away: status.is_none(), error: None, status }
    }

    fn failed(id: u64) -> PeerView {
        PeerView { id, match_index: 0, silent_ms: 9000, suspicion: 9.0, failed: true }
    }

    #[test]
    #[expect(clippy::too_many_lines, reason = "a table of situations")]
    fn the_summary_names_the_leader_and_what_to_do() {
        let healthy = |id| StatusView { peers: Vec::new(), ..status(id, RoleView::Follower) };
        let up = |id| node(id, Some(healthy(id)));
        let with = |id, change: fn(&mut StatusView)| {
            let mut status = healthy(id);
            change(&mut status);
            node(id, Some(status))
        };
        let with_key = |id, key| node(id, Some(crate::admin::key_fingerprints::tests::node(id, key)));
        let returning = |id| {
            let mut node = up(id);
            node.member.role = MemberRoleView::Returning;
            node
        };
        for (nodes, leader, mood, said) in [
            (vec![up(1)], Some(1), Severity::Healthy, "Node 1 leads. It is the only node."),
            (vec![up(1), up(2), up(3)], Some(1), Severity::Healthy, "Node 1 leads. All 3 nodes are up."),
            (
                vec![up(1), node(2, None), up(3)],
                Some(1),
                Severity::Degraded,
                "Node 1 leads. Node 2 does not answer. Writes are possible while 2 of 3 nodes are up.",
            ),
            (
                vec![with_key(1, "a"), with_key(2, "a"), with_key(3, "b")],
                Some(2),
                Severity::Degraded,
                "Node 2 leads. Node 3 has another key than node 2: copy the key file of node 2 there, and restart it \
                 (`ukehi key list --admin` shows fingerprints).",
            ),
            (
                vec![with_key(1, "a"), with_key(2, "b"), with_key(3, "c")],
                None,
                Severity::Unavailable,
                "No leader. Nodes 2 and 3 have another key than node 1: copy the key file of node 1 there, and restart them \
                 (`ukehi key list --admin` shows fingerprints).",
            ),
            (
                vec![up(1), with(2, |status| status.states.differing = vec![2]), up(3)],
                Some(1),
                Severity::Degraded,
                "Node 1 leads. The state of node 2 differs from that of the others, and is being replaced.",
            ),
            (
                vec![with(1, |status| status.states.no_majority = true), up(2)],
                Some(1),
                Severity::Unavailable,
                "Node 1 leads. The states of the nodes differ, and no majority has the same one: nothing is served. The \
                 log of each node says what to do.",
            ),
            (
                vec![with(1, |status| status.peers = vec![failed(2), failed(3)]), up(2), node(3, None)],
                Some(1),
                Severity::Degraded,
                "Node 1 leads. Node 3 does not answer. Node 2 is running, but has no connection to the leader: check the \
                 network, and the addresses in `ukehi member list`.",
            ),
            (
                vec![up(1), with(2, |status| status.read_only = Some("a checksum".to_owned())), up(3)],
                Some(1),
                Severity::Degraded,
                "Node 1 leads. The files of node 2 are damaged: it serves what is left, and takes no part in the cluster.",
            ),
            (
                vec![up(1), with(2, |status| status.disk_full = true), up(3)],
                Some(1),
                Severity::Degraded,
                "Node 1 leads. The disk of node 2 is full.",
            ),
            (
                vec![up(1), with(2, |status| status.disk_full = true), with(3, |status| status.disk_full = true)],
                Some(1),
                Severity::Unavailable,
                "Node 1 leads. The disk of node 2 and 3 is full: no writes are possible until it has space.",
            ),
            (
                vec![up(1), returning(2)],
                Some(1),
                Severity::Degraded,
                "Node 1 leads. Node 2 lost its disk, and receives all data again.",
            ),
            (
                vec![with(1, |status| status.awaited = vec![2, 3]), node(2, None), node(3, None)],
                None,
                Severity::Unavailable,
                "No leader. Nodes 2 and 3 do not answer. No writes are possible until node 2 or 3 returns.",
            ),
            (
                vec![with(1, |status| status.awaited = vec![2]), up(2)],
                None,
                Severity::Unavailable,
                "No leader. Node 2 lost its disk. No writes are possible until one returns with its old disk: if none \
                 is left, see `ukehi recover --help`.",
            ),
            (vec![up(1), up(2), up(3)], None, Severity::Unavailable, "No leader. An election is under way."),
        ] {
            let verdict = ClusterHealth::of(&nodes, leader);
            assert_eq!(format!("{}. {}", verdict.headline, verdict.detail), said);
            assert_eq!(verdict.severity, mood, "{said}");
        }
    }
}
