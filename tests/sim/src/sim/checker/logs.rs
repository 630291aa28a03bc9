//! Checks of the logs: log matching, and leader append-only.

use std::collections::BTreeMap;

use amaters_cluster_core::{
    ChainPoint, EncryptedPayload, EntryId, EntryKind, KeyVersion, LogEntry, LogIndex, Node, NodeId, Term,
};

use super::configurations::check_configuration;
use super::{Committed, SafetyChecker, index, leader_term, length};
use crate::cluster::Cluster;
use crate::sim::CheckResult;
use crate::sim::coverage::{Coverage, RarePath};

/// An entry, and the term of the one before it.
pub(super) struct Written {
    previous: Term,
    kind: EntryKind,
    /// The hash chain after the entry, if the log is encrypted.
    point: Option<ChainPoint>,
}

impl SafetyChecker {
    /// Log matching: if two entries have the same index and term, they and all entries before them
    /// are equal. Leader append-only: a leader never removes entries.
    pub(super) fn check_log(
        &mut self,
        id: NodeId,
        node: &Node,
        durable: usize,
        coverage: &mut Coverage,
    ) -> CheckResult {
        let view = self.views.entry(id).or_default();
        let (base, last) = (node.log().base(), length(node.log().last().index));
        replace_by_snapshot(&mut view.terms, base, &self.committed)?;
        let mut same = last.min(view.terms.len());
        let mut changed = false;
        while same > length(base.index) && node.log().term_at(index(same)) != Some(view.terms[same - 1]) {
            same -= 1;
        }
        if same < view.terms.len() {
            changed = true;
            coverage.hit(RarePath::Truncations);
            coverage.hit_if(durable < view.terms.len(), RarePath::TruncationsUnderWay);
            coverage.hit_if(view.switch > same, RarePath::RotationsTruncated);
            let undone = view.configuration.as_ref().is_some_and(|state| state.version() > index(same));
            coverage.hit_if(undone, RarePath::ConfigurationsTruncated);
            if view.led.is_some() && view.led == leader_term(node) {
                return Err(format!("leader append-only: node {id} leads and removed entry {} of its log", same + 1));
            }
        }
        view.terms.truncate(same);
        view.switch = view.switch.min(same);
        for entry in node.log().iter_from(index(same + 1)) {
            let previous = view.terms.last().copied().unwrap_or_default();
            view.terms.push(entry.id.term);
            let point = node.log().point_at(entry.id.index);
            check_written(&mut self.written, entry, previous, point)
                .map_err(|error| format!("{error}, as node {id} has it"))?;
            if entry.switch().is_some() {
                view.switch = length(entry.id.index);
            }
            let is_configuration = matches!(entry.kind, EntryKind::Configuration(_));
            self.configurations.extend(is_configuration.then_some(entry.id));
            changed |= is_configuration;
        }
        match &view.configuration {
            Some(before) if !changed && before == node.configuration() => Ok(()),
            _ => check_configuration(id, node),
        }
    }

    /// Checks log matching and state-machine safety over all entries of all nodes.
    pub(in crate::sim) fn check_whole_logs(&mut self, cluster: &Cluster) -> CheckResult {
        for id in cluster.ids() {
            let Some(node) = cluster.node(id) else { continue };
            let base = node.log().base();
            let mut previous = base;
            for entry in node.log().iter_from(LogIndex(1)) {
                if entry.id.index != previous.index.next() {
                    return Err(format!("entry {} follows entry {previous} in the log of node {id}", entry.id));
                }
                check_written(&mut self.written, entry, previous.term, node.log().point_at(entry.id.index))?;
                previous = entry.id;
            }
            let (from, to) = (length(base.index), length(node.log().commit_index()));
            let committed = self.committed[from..to].iter().map(|committed| &committed.stored);
            if !committed.eq(node.log().iter_from(LogIndex(1)).take(to - from)) {
                return Err(format!(
                    "state-machine safety: the committed entries of node {id} are not those of the cluster"
                ));
            }
        }
        Ok(())
    }
}

fn check_written(
    written: &mut Vec<BTreeMap<Term, Written>>,
    entry: &LogEntry,
    previous: Term,
    point: Option<ChainPoint>,
) -> CheckResult {
    let position = length(entry.id.index) - 1;
    if written.len() <= position {
        written.resize_with(position + 1, BTreeMap::new);
    }
    if let Some(point) = point {
        check_version(written, entry, previous, point)?;
    }
    let known =
        written[position].entry(entry.id.term).or_insert_with(|| Written { previous, kind: entry.kind.clone(), point });
    if known.previous != previous || known.kind != entry.kind {
        return Err(format!(
            "log matching: there are two entries {}, one after an entry of term {} and one of {previous}",
            entry.id, known.previous
        ));
    }
    if known.point == point { Ok(()) } else { Err(format!("links: the chain up to entry {} has two ends", entry.id)) }
}

/// An entry is encrypted with the key version that was active before it. Only a key rotation
/// changes the version after it.
fn check_version(
    written: &[BTreeMap<Term, Written>],
    entry: &LogEntry,
    previous: Term,
    point: ChainPoint,
) -> CheckResult {
    let before = match length(entry.id.index).checked_sub(2) {
        None => Some(KeyVersion(1)),
        Some(position) => written[position].get(&previous).and_then(|written| written.point).map(|point| point.version),
    };
    let Some(before) = before else {
        return Err(format!("entry {} follows one of term {previous} that no node wrote", entry.id));
    };
    let sealed = entry
        .payload()
        .and_then(|payload| EncryptedPayload::parse(payload.clone()).ok())
        .map(|sealed| sealed.header().version);
    if sealed.is_some_and(|version| version != before) || point.version != entry.switch().unwrap_or(before) {
        return Err(format!(
            "entry {} is sealed with version {sealed:?} where {before} holds, and {} behind it",
            entry.id, point.version
        ));
    }
    Ok(())
}

/// The entries that a snapshot replaces are committed.
fn replace_by_snapshot(terms: &mut Vec<Term>, base: EntryId, committed: &[Committed]) -> CheckResult {
    let length = length(base.index);
    if terms.get(length.wrapping_sub(1)).copied() == Some(base.term) || length == 0 {
        return Ok(());
    }
    match committed.get(length - 1) {
        Some(last) if last.entry.id == base => {
            *terms = committed[..length].iter().map(|committed| committed.entry.id.term).collect();
            Ok(())
        }
        _ => Err(format!("a log begins behind entry {base}, which is not committed")),
    }
}
