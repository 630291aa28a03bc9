//! A simulated disk: a journal, the writes that are not durable yet, and what remains of them after
//! a crash.

use std::collections::VecDeque;

use amaters_cluster_core::wire::{self, HardStateRecord};
use amaters_cluster_core::{ClusterId, DirectoryId, EntryId, LogIndex, Operation, PersistentState, Term, Ticket};

/// The disk of one node.
///
/// Submissions become durable in order. A crash keeps any number of the first operations that were
/// not durable: whole submissions, and possibly a part of the next one. An operation is a single
/// record with a checksum, so it is kept as a whole or not at all.
#[derive(Clone, Debug, Default)]
pub struct SimulatedDisk {
    journal: Vec<Operation>,
    durable: RecoveredState,
    under_way: VecDeque<(Ticket, Vec<Operation>)>,
    /// Whether a test has changed the journal. `drop_front` leaves such a journal alone.
    is_tampered: bool,
}

/// The state that a node would recover from a journal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveredState {
    /// The cluster, according to the last hard state.
    pub cluster: ClusterId,
    /// The id of the data directory.
    pub directory: DirectoryId,
    /// The term and the vote.
    pub state: PersistentState,
    /// The last entry of the snapshot that replaces the beginning of the log; zeros if there is
    /// none.
    pub base: EntryId,
    /// The terms of the entries after `base`.
    pub terms: Vec<Term>,
}

/// What a crash did to the operations that were not durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CrashOutcome {
    /// The number of operations that were kept.
    pub kept: usize,
    /// The number of operations that were lost.
    pub lost: usize,
    /// Whether only a part of a submission was kept.
    pub torn: bool,
}

impl SimulatedDisk {
    /// Adds a submission. [`Self::complete`] makes it durable.
    pub fn submit(&mut self, ticket: Ticket, operations: Vec<Operation>) {
        self.under_way.push_back((ticket, operations));
    }

    /// Makes all submissions up to a ticket durable. Returns whether there were any.
    pub fn complete(&mut self, up_to: Ticket) -> bool {
        let before = self.journal.len();
        while let Some((_, operations)) = self.under_way.pop_front_if(|(ticket, _)| *ticket <= up_to) {
            operations.into_iter().for_each(|operation| self.keep(operation));
        }
        self.journal.len() > before
    }

    /// Simulates a power failure. Keeps the first `keep` operations that were not durable, and
    /// loses the others.
    pub fn crash(&mut self, keep: usize) -> CrashOutcome {
        let mut remains = CrashOutcome { kept: 0, lost: 0, torn: false };
        for (_, operations) in std::mem::take(&mut self.under_way) {
            let fits = operations.len().min(keep - remains.kept);
            remains.torn |= fits > 0 && fits < operations.len();
            remains.lost += operations.len() - fits;
            remains.kept += fits;
            operations.into_iter().take(fits).for_each(|operation| self.keep(operation));
        }
        remains
    }

    /// Changes the journal behind the node's back. [`Self::durable`] still returns the original
    /// state.
    pub fn tamper(&mut self, change: impl FnOnce(&mut Vec<Operation>)) {
        change(&mut self.journal);
        self.is_tampered = true;
    }

    /// Removes [obsolete operations](count_obsolete) from the front, as a journal with segments
    /// does. The rest begins with the hard state at that position. `choose` gets the number of
    /// positions at which the journal may begin, and returns one of them; position 0 removes
    /// nothing. Does nothing after a call of [`Self::tamper`].
    pub fn drop_front(&mut self, choose: impl FnOnce(usize) -> usize) {
        if self.is_tampered {
            return;
        }
        let count = choose(count_obsolete(&self.journal) + 1);
        let dropped: Vec<_> = self.journal.drain(..count).collect();
        let hard_state = dropped.into_iter().rfind(|operation| matches!(operation, Operation::HardState(_)));
        self.journal.splice(..0, hard_state);
    }

    /// Returns the durable operations in order.
    #[must_use]
    pub fn journal(&self) -> &[Operation] {
        &self.journal
    }

    /// Returns the state that a node would recover from the durable operations.
    #[must_use]
    pub fn durable(&self) -> &RecoveredState {
        &self.durable
    }

    /// Returns the submissions that are not durable yet, in order.
    pub fn under_way(&self) -> impl ExactSizeIterator<Item = (Ticket, &[Operation])> {
        self.under_way.iter().map(|(ticket, operations)| (*ticket, operations.as_slice()))
    }

    /// Returns the number of operations that are not durable yet.
    #[must_use]
    pub fn unsynced(&self) -> usize {
        self.under_way.iter().map(|(_, operations)| operations.len()).sum()
    }

    fn keep(&mut self, operation: Operation) {
        self.durable.take(&operation);
        self.journal.push(operation);
    }
}

/// Returns how many operations storage may drop from the front after the latest compaction: those
/// before the last append with the first entry that is needed. Any smaller number may go, too.
#[must_use]
pub fn count_obsolete(journal: &[Operation]) -> usize {
    let compaction = journal.iter().enumerate().rev().find_map(|(position, operation)| match operation {
        Operation::Compact { first, .. } => Some((position, first.0)),
        _ => None,
    });
    let Some((compaction, needed)) = compaction else { return 0 };
    let has_needed = |operation: &Operation| match operation {
        Operation::Append { first, count, .. } => (first.0..first.0 + u64::from(*count)).contains(&needed),
        Operation::HardState(_) | Operation::Compact { .. } => false,
    };
    journal[..compaction].iter().rposition(has_needed).unwrap_or(compaction)
}

impl RecoveredState {
    /// Returns the term of the entry at an index, or `None` before the base and after the end.
    #[must_use]
    pub fn term_at(&self, index: LogIndex) -> Option<Term> {
        if index == self.base.index {
            return Some(self.base.term);
        }
        let position = usize::try_from(index.0.checked_sub(self.base.index.0 + 1)?).ok()?;
        self.terms.get(position).copied()
    }

    /// Whether a committed entry is on the disk, in the log or in the snapshot that replaces it.
    #[must_use]
    pub fn holds(&self, committed: EntryId) -> bool {
        committed.index < self.base.index || self.term_at(committed.index) == Some(committed.term)
    }

    /// Returns the index of the last entry.
    #[must_use]
    pub fn last(&self) -> LogIndex {
        LogIndex(self.base.index.0 + self.terms.len() as u64)
    }

    fn take(&mut self, operation: &Operation) {
        match operation {
            Operation::HardState(bytes) => {
                let record = HardStateRecord::decode(bytes).expect("a node writes what it can read");
                (self.state, self.cluster, self.directory) =
                    (record.state, record.owner.cluster, record.owner.directory);
            }
            Operation::Append { first, count, entries } => {
                let (entries, _) =
                    wire::decode_entries(*first, *count, entries).expect("a node writes what it can read");
                assert!(*first <= self.last().next(), "an append at {first} leaves a gap behind entry {}", self.last());
                let new = entries.iter().filter(|entry| entry.id.index > self.base.index);
                let before = first.previous().0.saturating_sub(self.base.index.0);
                self.terms.truncate(usize::try_from(before).expect("a log fits into memory"));
                self.terms.extend(new.map(|entry| entry.id.term));
            }
            Operation::Compact { first, base } => {
                let (base, _) = wire::decode_base(*first, base).expect("a node writes what it can read");
                if self.term_at(base.index) == Some(base.term) {
                    let dropped = usize::try_from(base.index.0 - self.base.index.0).expect("a log fits into memory");
                    self.terms.drain(..dropped);
                } else {
                    self.terms.clear();
                }
                self.base = base;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(term: u64) -> Operation {
        wire::hard_state_operation(&PersistentState { current_term: Term(term), ..PersistentState::default() })
    }

    fn disk() -> SimulatedDisk {
        let mut disk = SimulatedDisk::default();
        disk.submit(Ticket(1), vec![state(1)]);
        disk.submit(Ticket(2), vec![state(2), state(3)]);
        disk.submit(Ticket(3), vec![state(4)]);
        disk
    }

    #[test]
    fn submissions_become_durable_in_order() {
        let mut disk = disk();
        assert!(disk.complete(Ticket(2)));
        assert_eq!(disk.journal(), [state(1), state(2), state(3)]);
        assert!(!disk.complete(Ticket(2)), "nothing new");
        assert_eq!(disk.crash(0), CrashOutcome { kept: 0, lost: 1, torn: false });
        assert_eq!(disk.durable().state.current_term, Term(3));
    }

    #[test]
    fn only_obsolete_operations_are_removed_from_a_journal() {
        let append = |first| Operation::Append { first: LogIndex(first), count: 2, entries: Vec::new() };
        let compact = |first| Operation::Compact { first: LogIndex(first), base: Vec::new() };
        let whole = vec![state(1), append(1), state(2), append(3), append(5), compact(5), state(3), append(7)];
        for (count, left) in [(0, &whole[..]), (3, &whole[2..]), (4, &[&[state(2)], &whole[4..]].concat())] {
            let mut disk = SimulatedDisk { journal: whole.clone(), ..SimulatedDisk::default() };
            disk.drop_front(|places| {
                assert_eq!(places, 5, "entry 5 is needed");
                count
            });
            assert_eq!(disk.journal(), left, "without {count} operations");
        }
        // The third append removes entry 6. Without it, that would be there again.
        for (first, obsolete) in [(5, 2), (6, 1), (7, 4)] {
            let replaced = [append(5), append(5), append(4), state(1), compact(first)];
            assert_eq!(count_obsolete(&replaced), obsolete, "entries are needed from {first} on");
        }
    }

    #[test]
    fn a_crash_keeps_a_prefix_and_may_tear_a_submission() {
        for (keep, torn) in [(0, false), (1, false), (2, true), (3, false), (4, false)] {
            let mut disk = disk();
            assert_eq!(disk.crash(keep), CrashOutcome { kept: keep, lost: 4 - keep, torn }, "keep {keep}");
            assert_eq!(disk.journal().len(), keep);
            assert_eq!(disk.unsynced(), 0);
        }
    }
}
