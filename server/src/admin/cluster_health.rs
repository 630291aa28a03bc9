//! A summary of a cluster's state: a headline and a sentence.
//!
//! It states what the nodes report, and says "probably" where it infers a cause. It points to a command
//! that gives up data only if nodes report that theirs is gone.

mod conflicts;
mod no_leader;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::cluster::{self, NodeView};
use super::key_fingerprints::differing_keys;
use super::members::MemberRoleView;
use super::view::{PeerView, RoleView, StatusView};
use super::witness;

/// Time in milliseconds after which a stalled disk is reported.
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
    /// Now: the cluster accepts no writes, or its nodes have several histories.
    #[serde(rename = "broken")]
    Unavailable,
}

impl ClusterHealth {
    /// Summarises the answers that a command got from the nodes themselves; `None` if there are none.
    pub(crate) fn of_answers<'a>(statuses: impl Iterator<Item = &'a StatusView>) -> Option<Self> {
        let nodes = cluster::nodes_of(statuses)?;
        Some(Self::of(&nodes, cluster::leader_id(&nodes)))
    }

    /// Summarises the status of all nodes.
    pub(super) fn of(nodes: &[NodeView], leader: Option<u64>) -> Self {
        let statuses: Vec<&StatusView> = nodes.iter().filter_map(|node| node.status.as_ref()).collect();
        let away = ids(nodes, |node| node.away);
        let mut missing = match away.len() {
            0 => String::new(),
            1 => format!("Node {} does not answer. ", listed(&away, "and")),
            _ => format!("Nodes {} do not answer. ", listed(&away, "and")),
        };
        let unasked = unasked(nodes, &statuses, leader);
        missing += unasked.as_deref().unwrap_or_default();
        if let Some((headline, detail)) = conflicts::find(&statuses) {
            return Self::new(Severity::Unavailable, headline.to_owned(), missing + &detail);
        }
        let Some(leader) = leader else {
            let reason = no_leader::reason(nodes, &statuses);
            return Self::new(Severity::Unavailable, "No leader".to_owned(), missing + &reason);
        };
        let headline = format!("Node {leader} leads");
        if away.contains(&leader) {
            missing += "The others still name it as their leader. ";
        }
        if let Some(reason) = outage(nodes, &statuses, leader) {
            return Self::new(Severity::Unavailable, headline, missing + &reason);
        }
        let problem = other_keys(&statuses, Some(leader))
            .or_else(|| of_data(&statuses))
            .or_else(|| of_members(nodes, &statuses, leader));
        match witness::with_problem(problem, &statuses, leader) {
            Some(reason) => Self::new(Severity::Degraded, headline, missing + &reason),
            None if unasked.is_some() => Self::new(Severity::Healthy, headline, missing + "No problem is reported."),
            None => Self::new(Severity::Healthy, headline, all_up(nodes)),
        }
    }

    fn new(severity: Severity, headline: String, detail: String) -> Self {
        Self { severity, headline, detail }
    }
}

/// What the leader knows about a node; `None` if the leader has not answered.
fn seen_by<'a>(leader: u64, statuses: &[&'a StatusView], node: &NodeView) -> Option<&'a PeerView> {
    statuses.iter().find(|status| status.id == leader)?.peers.iter().find(|peer| peer.id == node.member.id)
}

/// Names the nodes that could not be asked, and about which the answers say nothing.
fn unasked(nodes: &[NodeView], statuses: &[&StatusView], leader: Option<u64>) -> Option<String> {
    let is_seen = |node: &NodeView| leader.is_some_and(|leader| seen_by(leader, statuses, node).is_some());
    let unasked =
        ids(nodes, |node| node.status.is_none() && node.member.admin.is_none() && !node.away && !is_seen(node));
    let (nodes, were) = if unasked.len() == 1 { ("Node", "was") } else { ("Nodes", "were") };
    (!unasked.is_empty())
        .then(|| format!("{nodes} {} {were} not asked, for lack of a known admin address. ", listed(&unasked, "and")))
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

/// Why a cluster with a leader accepts no writes.
fn outage(nodes: &[NodeView], statuses: &[&StatusView], leader: u64) -> Option<String> {
    if statuses.iter().any(|status| status.states.no_majority) {
        let reason = "The states of the nodes differ, and no majority has the same one: nothing is served. The log of \
                      each node says what to do.";
        return Some(reason.to_owned());
    }
    let voters = ids(nodes, votes);
    // The leader's word counts: a node may store entries although its admin port can't be reached.
    let down = ids(nodes, |node| seen_by(leader, statuses, node).map_or(node.away, |peer| peer.failed));
    let blocks_writes = |failing: &[u64]| {
        if witness::acts_alone(statuses, leader) {
            return failing.contains(&leader);
        }
        let lost = voters.iter().filter(|id| failing.contains(id) || down.contains(id)).count();
        voters.iter().any(|id| failing.contains(id)) && lost * 2 >= voters.len()
    };
    let full = answering(statuses, |status| status.disk_full);
    if full.contains(&leader) || blocks_writes(&full) {
        let full = listed(&full, "and");
        return Some(format!("The disk of node {full} is full: no writes are possible until it has space."));
    }
    let failing = answering(statuses, |status| status.disk_full || is_stalled(status));
    let stalled = stalled(statuses).filter(|_| blocks_writes(&failing))?;
    let full =
        if full.is_empty() { String::new() } else { format!("The disk of node {} is full. ", listed(&full, "and")) };
    Some(format!("{full}{stalled} Writes wait for a majority of the disks."))
}

/// The most important problem of the nodes' disks and states.
fn of_data(statuses: &[&StatusView]) -> Option<String> {
    let full = answering(statuses, |status| status.disk_full);
    if !full.is_empty() {
        return Some(format!("The disk of node {} is full.", listed(&full, "and")));
    }
    let differing: BTreeSet<u64> = statuses.iter().flat_map(|status| status.states.differing.iter().copied()).collect();
    if !differing.is_empty() {
        let names = listed(&differing.into_iter().collect::<Vec<_>>(), "and");
        return Some(format!("The state of node {names} differs from that of the others, and is being replaced."));
    }
    let keyless = answering(statuses, |status| status.encryption.as_ref().is_some_and(|it| it.missing.is_some()));
    if !keyless.is_empty() {
        let names = listed(&keyless, "and");
        return Some(format!("Node {names} lacks a version of the key: `ukehi key list --admin` shows which."));
    }
    stalled(statuses).or_else(|| damaged(statuses))
}

fn is_stalled(status: &StatusView) -> bool {
    status.disk_waits_ms > DISK_PATIENCE_MS
}

/// A sentence for each disk that completes no write.
fn stalled(statuses: &[&StatusView]) -> Option<String> {
    let sentence = |status: &&StatusView| {
        format!("The disk of node {} has stored nothing for {} s.", status.id, status.disk_waits_ms / 1000)
    };
    let sentences: Vec<_> = statuses.iter().filter(|status| is_stalled(status)).map(sentence).collect();
    (!sentences.is_empty()).then(|| sentences.join(" "))
}

fn damaged(statuses: &[&StatusView]) -> Option<String> {
    let read_only = answering(statuses, |status| status.read_only.is_some());
    (!read_only.is_empty()).then(|| {
        format!(
            "The files of node {} are damaged: it serves what is left, and takes no part in the cluster.",
            listed(&read_only, "and")
        )
    })
}

/// The most important problem of the nodes' relation to the leader.
fn of_members(nodes: &[NodeView], statuses: &[&StatusView], leader: u64) -> Option<String> {
    if let Some(old) = statuses.iter().find(|status| status.role == RoleView::Leader && status.id != leader) {
        return Some(format!(
            "Node {} still acts as the leader of the earlier term {}. If that lasts, it probably has no connection to \
             the others.",
            old.id, old.term
        ));
    }
    if let Some(outsiders) = outsiders(statuses, leader) {
        return Some(outsiders);
    }
    let cut_off = cut_off(nodes, statuses, leader);
    if !cut_off.is_empty() {
        return Some(format!(
            "Node {} is running, but has no connection to the leader: check the network, and the addresses in \
             `ukehi member list`.",
            listed(&cut_off, "and")
        ));
    }
    if nodes.iter().any(|node| node.away) {
        let voters = ids(nodes, votes).len();
        let by_majority = format!("Writes are possible while {} of {voters} nodes are up.", voters / 2 + 1);
        return Some(witness::if_one_is_away(statuses, leader).unwrap_or(by_majority));
    }
    let says_so = |node: &NodeView| node.status.as_ref().is_some_and(|status| status.returning);
    let returning = ids(nodes, |node| node.member.role == MemberRoleView::Returning || says_so(node));
    (!returning.is_empty())
        .then(|| format!("Node {} lost its disk, and receives all data again.", listed(&returning, "and")))
}

/// Names nodes that are not among the leader's members, and don't know of a removal.
fn outsiders(statuses: &[&StatusView], leader: u64) -> Option<String> {
    let members = &statuses.iter().find(|status| status.id == leader)?.members;
    let members: Vec<_> = members.iter().map(|member| member.id).collect();
    let outsiders = answering(statuses, |status| !status.removed && !members.contains(&status.id));
    (!members.is_empty() && !outsiders.is_empty()).then(|| {
        format!(
            "The cluster has {}, and not the running {}. Unless it was just changed, compare their --peer options: a \
             new node needs --join.",
            named(&members),
            named(&outsiders)
        )
    })
}

/// Nodes that answer, but count as failed at the leader, or don't follow it.
fn cut_off(nodes: &[NodeView], statuses: &[&StatusView], leader: u64) -> Vec<u64> {
    let of_leader = statuses.iter().find(|status| status.id == leader);
    let peers = of_leader.map_or(&[][..], |status| &status.peers);
    let is_failed = |id: u64| peers.iter().any(|peer| peer.id == id && peer.failed);
    let is_astray = |status: &StatusView| of_leader.is_some() && !status.removed && status.leader != Some(leader);
    ids(nodes, |node| !node.away && (is_failed(node.member.id) || node.status.as_ref().is_some_and(is_astray)))
}

/// The summary of a cluster without a known problem.
fn all_up(nodes: &[NodeView]) -> String {
    match (nodes.len(), &ids(nodes, |node| node.status.is_none())[..]) {
        (1, _) => "It is the only node.".to_owned(),
        (count, []) => format!("All {count} nodes are up."),
        (count, unread) => {
            format!("All {count} nodes are up, but the status of {} can't be read from here.", named(unread))
        }
    }
}

fn votes(node: &NodeView) -> bool {
    !matches!(node.member.role, MemberRoleView::Learner | MemberRoleView::Leaving)
}

/// The nodes with such a status, each once and in order.
fn answering(statuses: &[&StatusView], wanted: impl Fn(&StatusView) -> bool) -> Vec<u64> {
    let ids: BTreeSet<_> = statuses.iter().filter(|status| wanted(status)).map(|status| status.id).collect();
    ids.into_iter().collect()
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

/// Formats `node 1`, or `nodes 1 and 2`.
fn named(ids: &[u64]) -> String {
    format!("{} {}", if ids.len() == 1 { "node" } else { "nodes" }, listed(ids, "and"))
}
