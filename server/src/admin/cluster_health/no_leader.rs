//! Why a cluster has no leader. Silence between nodes has many causes, so it never counts as a loss of
//! data: only a node's own report does.

use std::collections::{BTreeMap, BTreeSet};

use super::{answering, damaged, listed, named, other_keys, stalled, votes};
use crate::admin::cluster::NodeView;
use crate::admin::view::StatusView;
use crate::admin::witness;

/// The reason, and what to do.
pub(super) fn reason(nodes: &[NodeView], statuses: &[&StatusView]) -> String {
    let awaited: BTreeSet<u64> = statuses.iter().flat_map(|status| status.awaited.iter().copied()).collect();
    let awaited: Vec<_> = awaited.into_iter().collect();
    if !statuses.is_empty() && statuses.iter().all(|status| !status.is_founded()) {
        return other_keys(statuses, None).unwrap_or_else(|| of_empty_nodes(statuses, &awaited));
    }
    other_keys(statuses, None)
        .or_else(|| damaged(statuses))
        .or_else(|| lost_majority(nodes, statuses, &awaited))
        .or_else(|| stalled(statuses))
        .unwrap_or_else(|| of_silence(statuses, &awaited))
}

/// Nodes without data can't tell a new cluster from one whose other nodes are down.
fn of_empty_nodes(statuses: &[&StatusView], awaited: &[u64]) -> String {
    if let Some(lists) = different_peers(statuses, |id, _| id.to_string()) {
        return format!("The lists of peers differ: {lists}. Start all nodes with the same --peer options.");
    }
    let Some(unheard) = unheard(statuses, awaited) else {
        return match awaited {
            [] => "The nodes that answer have no data yet, and wait for a leader.".to_owned(),
            _ => format!(
                "The nodes that answer have no data yet, and wait for {}: a new cluster starts once all its nodes run.",
                named(awaited)
            ),
        };
    };
    match different_peers(statuses, |id, address| format!("{id}={address}")) {
        Some(lists) => format!("{unheard} The addresses in the --peer options differ: {lists}."),
        None => unheard,
    }
}

/// The lists of initial members, if they differ. A node without data reports those of its command as
/// its members, and none if it joins.
fn different_peers(statuses: &[&StatusView], show: fn(u64, &str) -> String) -> Option<String> {
    let mut lists: BTreeMap<Vec<String>, Vec<u64>> = BTreeMap::new();
    for status in statuses.iter().filter(|status| !status.members.is_empty()) {
        let list = status.members.iter().map(|member| show(member.id, &member.address)).collect();
        lists.entry(list).or_default().push(status.id);
    }
    let each = lists.iter().map(|(list, nodes)| format!("[{}] at {}", list.join(", "), named(nodes)));
    (lists.len() > 1).then(|| each.collect::<Vec<_>>().join("; "))
}

/// Names the voters that report the loss of their data, if no majority is left without them.
fn lost_majority(nodes: &[NodeView], statuses: &[&StatusView], awaited: &[u64]) -> Option<String> {
    let voters: Vec<_> = nodes.iter().filter(|node| votes(node)).map(|node| node.member.id).collect();
    let lost = answering(statuses, |status| voters.contains(&status.id) && (status.returning || !status.is_founded()));
    (lost.len() * 2 >= voters.len() && lost.iter().any(|id| awaited.contains(id))).then(|| {
        format!(
            "The data of {} is gone, and a majority needs it: check that the old disks are mounted, and start the nodes \
             with them. Only if these are lost for good, see `ukehi recover --help`.",
            named(&lost)
        )
    })
}

fn of_silence(statuses: &[&StatusView], awaited: &[u64]) -> String {
    if awaited.is_empty() {
        return "No node misses another one, so an election is probably under way.".to_owned();
    }
    let reasons = [unheard(statuses, awaited), witness::why_no_leader(statuses.iter().copied())];
    let reasons: Vec<_> = reasons.into_iter().flatten().collect();
    if reasons.is_empty() {
        return format!("No writes are possible until node {} returns.", listed(awaited, "or"));
    }
    reasons.join(" ")
}

/// Names the nodes that answer at their admin ports, while others wait for them.
fn unheard(statuses: &[&StatusView], awaited: &[u64]) -> Option<String> {
    let unheard = answering(statuses, |status| awaited.contains(&status.id));
    (!unheard.is_empty()).then(|| {
        format!(
            "Other nodes hear nothing from {}, which {} running. The cause is probably the network: check firewalls, \
             certificates, and the addresses in `ukehi member list`.",
            named(&unheard),
            if unheard.len() == 1 { "is" } else { "are" }
        )
    })
}
