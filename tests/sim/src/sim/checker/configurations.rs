//! Checks of the cluster's configurations.

use amaters_cluster_core::{ConfigState, EntryKind, Node, NodeId};

use crate::sim::CheckResult;
use crate::sim::coverage::{Coverage, RarePath};

/// The active configuration of a node is the last one in its log.
pub(super) fn check_configuration(id: NodeId, node: &Node) -> CheckResult {
    let state = node.configuration();
    let logged = node.log().get(state.version()).map(|entry| &entry.kind);
    let is_logged = state.version() <= node.log().base().index
        || logged == Some(&EntryKind::Configuration(Box::new(state.clone())));
    let is_last =
        node.log().iter_from(state.version().next()).all(|entry| !matches!(entry.kind, EntryKind::Configuration(_)));
    if is_logged && is_last {
        Ok(())
    } else {
        Err(format!("node {id} goes by configuration {}, its log by another", state.version()))
    }
}

/// The voters change only through a joint configuration (Raft paper, §6).
pub(super) fn check_configuration_change(
    before: &ConfigState,
    next: &ConfigState,
    by_another: bool,
    coverage: &mut Coverage,
) -> CheckResult {
    let (from, to) = (before.latest(), next.latest());
    let fits = match (before.outgoing(), next.outgoing()) {
        (None, None) if from.voters.is_empty() => true, // the first one
        (None, None) => {
            from.voters == to.voters && from.voters.keys().all(|id| from.directory_of(*id) == to.directory_of(*id))
        }
        (None, Some(old)) => from == old,
        (Some(_), None) => (&from.voters, &from.learners) == (&to.voters, &to.learners),
        (Some(_), Some(_)) => false,
    };
    let keeps_witness = before.outgoing().or(next.outgoing()).is_none() || from.witness() == to.witness();
    if !fits || !keeps_witness {
        return Err(format!(
            "configuration {} is committed after {}, which does not lead there",
            next.version(),
            before.version()
        ));
    }
    match (before.outgoing(), next.outgoing()) {
        (_, Some(_)) => {
            coverage.hit(RarePath::JointEntered);
            coverage.hit_if(to.voters.keys().any(|id| from.learners.contains_key(id)), RarePath::LearnersPromoted);
        }
        (Some(_), None) => {
            coverage.hit(RarePath::JointLeft);
            coverage.hit_if(by_another, RarePath::JointLeftByAnother);
        }
        (None, None) => {
            coverage.hit_if(to.learners.keys().any(|id| !from.learners.contains_key(id)), RarePath::LearnersAdded)
        }
    }
    Ok(())
}
