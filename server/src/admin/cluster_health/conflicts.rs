//! Answers that contradict each other. No summary of one cluster is true while there are some.

use std::collections::BTreeMap;

use super::{answering, named};
use crate::admin::view::{RoleView, StatusView};

/// A headline and the details, if the nodes are not those of one cluster with one history.
pub(super) fn find(statuses: &[&StatusView]) -> Option<(&'static str, String)> {
    let headed = |headline, detail: Option<String>| Some((headline, detail?));
    headed("Different clusters", clusters(statuses))
        .or_else(|| headed("Two nodes with one id", copies(statuses)))
        .or_else(|| headed("Two leaders", leaders(statuses)))
}

fn clusters(statuses: &[&StatusView]) -> Option<String> {
    let names = groups(statuses.iter().map(|status| (format!("'{}'", status.cluster), status.id)));
    let founded = statuses.iter().filter(|status| status.is_founded());
    let groups = names.or_else(|| groups(founded.map(|status| (status.cluster_id.clone(), status.id))))?;
    Some(format!(
        "The nodes don't share their data: {groups}. Compare their --cluster, --peer and --data-dir, and send clients \
         to one of the clusters only."
    ))
}

/// The nodes of each cluster, if there are several.
fn groups(nodes: impl Iterator<Item = (String, u64)>) -> Option<String> {
    let mut groups: BTreeMap<String, Vec<u64>> = BTreeMap::new();
    nodes.for_each(|(cluster, id)| groups.entry(cluster).or_default().push(id));
    let each = groups.iter().map(|(cluster, nodes)| format!("cluster {cluster} has {}", named(nodes)));
    (groups.len() > 1).then(|| each.collect::<Vec<_>>().join("; "))
}

fn copies(statuses: &[&StatusView]) -> Option<String> {
    let is_twice = |status: &StatusView| statuses.iter().filter(|other| other.id == status.id).count() > 1;
    let twice = answering(statuses, is_twice);
    (!twice.is_empty()).then(|| {
        format!(
            "Several processes answer as {}. One probably runs on a copy of the other's disk, or with a wrong --id: find \
             out which, and stop it. If one node was asked by two names during an election, ask again.",
            named(&twice)
        )
    })
}

/// Raft elects one leader in a term, so two of them have two histories.
fn leaders(statuses: &[&StatusView]) -> Option<String> {
    statuses.iter().find_map(|one| {
        let leaders = answering(statuses, |status| status.role == RoleView::Leader && status.term == one.term);
        (leaders.len() > 1).then(|| {
            format!(
                "Term {} has several leaders, {}, whose writes may differ. Probably copies of disks were started: stop \
                 the clients, and keep all disks.",
                one.term,
                named(&leaders)
            )
        })
    })
}
