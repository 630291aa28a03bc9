//! Journals that consist of segments, like the native one. After a compaction, the first segments
//! are deleted.

use amaters_cluster_core::{EntryId, NodeId, Operation};

use super::CheckResult;
use super::coverage::RarePath;
use super::simulation::Simulation;
use crate::disk::count_obsolete;

impl Simulation<'_> {
    /// Deletes a part of the obsolete operations at the start of a journal. The rest begins with
    /// the hard state at that position, as each segment does.
    pub(super) fn drop_segments(&mut self, id: NodeId) {
        let journal = self.cluster.member(id).disk.journal();
        let dropped = self.rng.usize(..=count_obsolete(journal));
        if dropped == 0 {
            return;
        }
        let hard_state = journal[..dropped].iter().rfind(|it| matches!(it, Operation::HardState(_))).cloned();
        self.coverage.hit(RarePath::DroppedSegments);
        let begins_in_tail = begins_in_replaced_tail(journal, dropped);
        self.coverage.hit_if(begins_in_tail, RarePath::SegmentsFromReplacedTail);
        self.trace.detail(|| format!("the journal of node {id} lacks its first {dropped} operations"));
        self.cluster.member_mut(id).disk.tamper(|journal| drop(journal.splice(..dropped, hard_state)));
    }

    /// A node starts with the log on its disk, without replaced entries.
    pub(super) fn check_recovered_log(&self, id: NodeId) -> CheckResult {
        let (member, Some(node)) = (self.cluster.member(id), self.cluster.node(id)) else { return Ok(()) };
        let journal = member.disk.durable();
        let last = EntryId { index: journal.last(), term: journal.term_at(journal.last()).unwrap_or_default() };
        // A snapshot from a leader may be newer than the whole log. Then the log begins anew after
        // it.
        let snapshot = member.snapshot_store.newest().map(|(id, _)| id).filter(|id| !journal.holds(*id));
        let (expected, got) = (snapshot.unwrap_or(last), node.log().last());
        if got == expected {
            return Ok(());
        }
        Err(format!("node {id} starts with a log up to entry {got}, and its disk holds one up to {expected}"))
    }
}

/// Whether the journal, without its first `dropped` operations, begins with entries that later ones
/// replace.
fn begins_in_replaced_tail(journal: &[Operation], dropped: usize) -> bool {
    let mut appends = journal[dropped..].iter().filter_map(|operation| match operation {
        Operation::Append { first, .. } => Some(*first),
        _ => None,
    });
    appends.next().is_some_and(|begin| appends.any(|first| first <= begin))
}
