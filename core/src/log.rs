//! The log in memory, with its invariants.

use std::sync::Arc;

use thiserror::Error;

use crate::chain::{Chain, ChainError, ChainPoint, ChainSpan};
use crate::chunked_queue::ChunkedQueue;
use crate::entry::LogEntry;
use crate::sealing::{Accelerator, ChainLink, KeyRing};
use crate::types::{EntryId, LogIndex, LogTime, Term, Timestamp};
use crate::wire::stored::MarkedHardState;

mod compaction;
#[cfg(test)]
mod tests;

/// The log of a node, with its commit index and applied index. A snapshot replaces its beginning,
/// up to the log's *base*.
///
/// Invariants, which are asserted when the log changes:
///
/// 1. Indexes are consecutive, starting after the base.
/// 2. Terms never decrease along the log.
/// 3. A committed entry is never replaced. It is only removed if a snapshot contains it.
/// 4. base ≤ applied ≤ committed ≤ last. (During recovery, the base may be ahead.)
/// 5. The commit index never decreases.
/// 6. An encrypted log has a link for each entry.
#[derive(Clone, Debug, Default)]
pub struct RaftLog {
    /// The entry before the first one; zeros if the log begins with entry 1.
    base: EntryId,
    entries: ChunkedQueue<LogEntry>,
    bytes: usize,
    /// The part of `bytes` that belongs to entries after the commit index.
    uncommitted_bytes: usize,
    time: LogTime,
    /// The latest timestamp of the entries and of what `base_timestamp` covers.
    timestamp: Timestamp,
    /// The latest timestamp of entries that were dropped since a snapshot contains them, and of
    /// restored snapshots.
    base_timestamp: Timestamp,
    commit_index: LogIndex,
    applied_index: LogIndex,
    /// The MACs that link the entries, if the log is encrypted.
    chain: Option<Chain>,
}

/// Entries from a leader that contradict the log. Either the sender or this node's storage is
/// faulty.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum LogConflict {
    /// The entries are not consecutive, or their terms decrease.
    #[error(
        "entry {got} comes where the log expects one with index {expected} and a term no lower than its predecessor's"
    )]
    Malformed {
        /// The actual entry.
        got: EntryId,
        /// The expected index.
        expected: LogIndex,
    },
    /// The entries would replace a committed entry.
    #[error(
        "entry {got} would replace the committed entry {committed}: two logs have diverged, and no data of either \
         may be dropped"
    )]
    Committed {
        /// The new entry.
        got: EntryId,
        /// The committed entry at that index.
        committed: EntryId,
    },
}

/// The stored log contradicts itself.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum RecoverError {
    #[error(transparent)]
    Log(#[from] LogConflict),
    #[error(transparent)]
    Chain(#[from] ChainError),
}

impl RaftLog {
    /// The id of the last entry; that of the [base](Self::base) if there are no entries.
    #[must_use]
    pub fn last(&self) -> EntryId {
        self.entries.back().map_or(self.base, |entry| entry.id)
    }

    /// The entry before the first one; zeros if the log begins with entry 1.
    #[must_use]
    pub fn base(&self) -> EntryId {
        self.base
    }

    /// The last index known to be committed.
    #[must_use]
    pub fn commit_index(&self) -> LogIndex {
        self.commit_index
    }

    /// The last index that was passed to the state machine.
    #[must_use]
    pub fn applied_index(&self) -> LogIndex {
        self.applied_index
    }

    /// The approximate size of the log in memory, in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The approximate size of the entries that are not known to be committed, in bytes.
    #[must_use]
    pub fn uncommitted_bytes(&self) -> usize {
        self.uncommitted_bytes
    }

    /// The latest [`LogTime`] of any entry that is or was in this log.
    #[must_use]
    pub fn time(&self) -> LogTime {
        self.time
    }

    /// The latest timestamp of the entries in this log, and of those that a snapshot has replaced.
    #[must_use]
    pub fn timestamp(&self) -> Timestamp {
        self.timestamp
    }

    /// The entry at an index.
    #[must_use]
    pub fn get(&self, index: LogIndex) -> Option<&LogEntry> {
        self.entries.get(self.position(index)?)
    }

    /// The timestamp of an entry; the latest one if the log no longer has the entry.
    pub(crate) fn timestamp_at(&self, index: LogIndex) -> Timestamp {
        self.get(index).map_or(self.timestamp, |entry| entry.timestamp)
    }

    /// The term at an index; 0 for index 0, `None` before the [base](Self::base) and beyond the
    /// end.
    #[must_use]
    pub fn term_at(&self, index: LogIndex) -> Option<Term> {
        if index == self.base.index { Some(self.base.term) } else { self.get(index).map(|entry| entry.id.term) }
    }

    /// The id of the entry at an index; `None` before the [base](Self::base) and beyond the end.
    #[must_use]
    pub fn id_at(&self, index: LogIndex) -> Option<EntryId> {
        self.term_at(index).map(|term| EntryId { term, index })
    }

    /// Whether the log has this entry. If so, it also has all entries before, by the log matching
    /// property (Raft paper, §5.3).
    #[must_use]
    pub fn contains(&self, id: EntryId) -> bool {
        self.term_at(id.index) == Some(id.term)
    }

    /// The entries from an index on.
    pub fn iter_from(&self, from: LogIndex) -> impl ExactSizeIterator<Item = &LogEntry> + Clone {
        self.entries.range(self.position(from).unwrap_or(0)..self.entries.len())
    }

    /// The entries from an index on, up to `max_bytes` of memory, but one at least.
    #[must_use]
    pub fn batch(&self, from: LogIndex, max_bytes: usize) -> Vec<LogEntry> {
        let (count, _) = self.measure_batch(from, max_bytes);
        self.iter_from(from).take(count).cloned().collect()
    }

    /// The number of entries in [`Self::batch`], and their bytes.
    pub(crate) fn measure_batch(&self, from: LogIndex, max_bytes: usize) -> (usize, usize) {
        let (mut count, mut bytes) = (0, 0);
        for size in self.iter_from(from).map(LogEntry::size) {
            if count > 0 && bytes + size > max_bytes {
                break;
            }
            (count, bytes) = (count + 1, bytes + size);
        }
        (count, bytes)
    }

    /// The first index after the [base](Self::base) with the same term as the entry at `index`.
    #[must_use]
    pub fn first_of_term_at(&self, index: LogIndex) -> LogIndex {
        let Some(term) = self.term_at(index) else { return self.last().index.next() };
        self.index_of(self.entries.partition_point(|entry| entry.id.term < term))
    }

    /// The last index with this term or an earlier one; the index before the [base](Self::base) if
    /// there is none.
    #[must_use]
    pub fn last_at_or_before(&self, term: Term) -> LogIndex {
        if self.base.term > term {
            return self.base.index.previous();
        }
        self.index_of(self.entries.partition_point(|entry| entry.id.term <= term)).previous()
    }

    /// Appends an entry.
    ///
    /// # Panics
    /// Like [`Self::extend`].
    pub fn push(&mut self, entry: LogEntry) {
        self.extend(vec![entry]);
    }

    /// Appends entries.
    ///
    /// # Panics
    /// If they don't follow the last entry, or if their encryption does not match. That would be a
    /// bug of this node.
    pub fn extend(&mut self, entries: Vec<LogEntry>) {
        let links = self.chain.as_ref().map(|chain| chain.links_from(chain.end(), &entries));
        let mut links = links.map(|links| links.expect("invariant 6: a node seals its own entries").into_iter());
        for entry in entries {
            self.add(entry, links.as_mut().and_then(Iterator::next));
        }
    }

    fn add(&mut self, entry: LogEntry, link: Option<ChainLink>) {
        let last = self.last();
        assert_eq!(entry.id.index, last.index.next(), "invariant 1: indexes are contiguous");
        assert!(entry.id.term >= last.term, "invariant 2: terms never fall");
        self.bytes += entry.size();
        self.uncommitted_bytes += entry.size();
        self.time = self.time.max(entry.time().unwrap_or_default());
        self.timestamp = self.timestamp.max(entry.timestamp);
        if let (Some(chain), Some(link)) = (&mut self.chain, link) {
            chain.push(&entry, link);
        }
        self.entries.push_back(entry);
        assert!(
            self.chain.as_ref().is_none_or(|chain| chain.len() == self.entries.len()),
            "invariant 6: each entry has a link"
        );
    }

    /// Adds entries from a leader after an entry that the log has (AppendEntries, rules 3 and 4,
    /// Raft paper, figure 2).
    ///
    /// Entries are only removed if there is a conflict. Existing entries and those after them stay,
    /// since a delayed or repeated request must not undo later ones. Returns the first new index.
    ///
    /// `links` are the results of [`RaftLog::verify`] for these entries; empty if the log is not
    /// encrypted.
    ///
    /// # Errors
    /// The entries contradict the log, which does not change.
    pub fn splice(
        &mut self,
        prev: EntryId,
        entries: Vec<LogEntry>,
        links: &[ChainLink],
    ) -> Result<Option<LogIndex>, LogConflict> {
        let mut before = prev;
        for entry in &entries {
            if entry.id.index != before.index.next() || entry.id.term < before.term {
                return Err(LogConflict::Malformed { got: entry.id, expected: before.index.next() });
            }
            before = entry.id;
        }
        let Some(new) = entries.iter().position(|entry| !self.contains(entry.id)) else { return Ok(None) };
        let first = entries[new].id;
        if first.index <= self.commit_index {
            let committed = EntryId { index: first.index, term: self.term_at(first.index).unwrap_or_default() };
            return Err(LogConflict::Committed { got: first, committed });
        }
        self.truncate_from(first.index);
        for (position, mut entry) in entries.into_iter().enumerate().skip(new) {
            if new > 0 {
                entry.kind.copy_payload(); // it would keep the memory of the entries that the log has already
            }
            self.add(entry, links.get(position).copied());
        }
        Ok(Some(first.index))
    }

    /// Removes all entries from an index on.
    pub(crate) fn truncate_from(&mut self, from: LogIndex) {
        assert!(from > self.commit_index, "invariant 3: committed entries stay");
        while self.last().index >= from
            && let Some(entry) = self.entries.pop_back()
        {
            self.bytes -= entry.size();
            self.uncommitted_bytes -= entry.size();
            self.chain.iter_mut().for_each(Chain::pop_back);
        }
        self.forget_removed_timestamps();
    }

    /// Commits all entries up to an index.
    ///
    /// # Panics
    /// If the log is shorter. That would be a bug of this node.
    pub fn commit_to(&mut self, index: LogIndex) {
        assert!(index <= self.last().index, "invariant 4: committed entries are in the log");
        self.raise_commit_index(index);
    }

    /// Raises the commit index. A lower index has no effect, since the commit index never decreases
    /// (invariant 5 of [`RaftLog`]).
    fn raise_commit_index(&mut self, index: LogIndex) {
        if index > self.commit_index {
            let committed = self.iter_from(self.commit_index.next()).take_while(|entry| entry.id.index <= index);
            let committed: usize = committed.map(LogEntry::size).sum();
            self.uncommitted_bytes -= committed;
            self.commit_index = index;
        }
    }

    /// The next committed entries to apply: up to `max_entries` and `max_bytes` of memory, but at
    /// least one if there are any. They count as applied from now on.
    pub fn take_committed(&mut self, max_entries: usize, max_bytes: usize) -> impl ExactSizeIterator<Item = &LogEntry> {
        let from = self.position(self.applied_index.next()).unwrap_or(0);
        let committed = self.position(self.commit_index.next()).unwrap_or(0);
        let mut bytes = 0;
        let fits = |entry: &&LogEntry| {
            let first = bytes == 0;
            bytes += entry.size();
            first || bytes <= max_bytes
        };
        let to = from + self.entries.range(from..committed).take(max_entries.max(1)).take_while(fits).count();
        self.applied_index = self.index_of(to).previous();
        self.entries.range(from..to)
    }

    /// The position of an index in the queue; `None` up to the base.
    fn position(&self, index: LogIndex) -> Option<usize> {
        usize::try_from(index.0.checked_sub(self.base.index.0 + 1)?).ok()
    }

    /// The index at a position in the queue.
    fn index_of(&self, position: usize) -> LogIndex {
        LogIndex(self.base.index.0 + 1 + position as u64)
    }
}

// The chain of an encrypted log.
impl RaftLog {
    /// An empty encrypted log.
    pub(crate) fn encrypted(chain: Chain) -> Self {
        Self { chain: Some(chain), ..Self::default() }
    }

    /// Lets the host compute the HMACs of the chain from now on, which is faster than in the
    /// sandbox.
    pub(crate) fn accelerate(&mut self, accelerator: &Arc<dyn Accelerator>, keys: &KeyRing) {
        self.chain.iter_mut().for_each(|chain| chain.accelerate(Arc::clone(accelerator), keys));
    }

    /// Adds encryption keys, so that entries with their versions can be verified.
    pub(crate) fn take_keys(&mut self, keys: &KeyRing) {
        self.chain.iter_mut().for_each(|chain| chain.take_keys(keys));
    }

    /// The state of the chain of MACs after an entry; `None` if the log is not encrypted or does
    /// not have the entry.
    #[must_use]
    pub fn point_at(&self, index: LogIndex) -> Option<ChainPoint> {
        self.chain.as_ref()?.point_at(index)
    }

    /// The state of the chain after the last entry; `None` if the log is not encrypted.
    #[must_use]
    pub fn chain_end(&self) -> Option<ChainPoint> {
        self.chain.as_ref().map(Chain::end)
    }

    /// Computes the MAC of an encoded hard state (term and vote); `None` if the log is not
    /// encrypted, or its key is missing.
    pub(crate) fn prove_hard_state(&self, record: &[u8]) -> Option<ChainPoint> {
        let chain = self.chain.as_ref()?;
        chain.prove(record, chain.end().version).ok()
    }

    /// Verifies the MAC of a hard state. If the journal contains no log (`is_uninitialized`), the
    /// MAC may be missing, or its key may have been removed since: the node writes another one when
    /// it has installed its first snapshot.
    pub(crate) fn check_hard_state_proof(
        &self,
        stored: &MarkedHardState,
        is_uninitialized: bool,
    ) -> Result<(), ChainError> {
        let Some(chain) = &self.chain else { return Ok(()) };
        let genuine = match stored.record.proof {
            None => is_uninitialized,
            Some(proof) => match chain.prove(&stored.proven(), proof.version) {
                Err(_) if is_uninitialized => true,
                link => link? == proof,
            },
        };
        if genuine { Ok(()) } else { Err(ChainError::HardState { term: stored.record.state.current_term }) }
    }

    /// The links that authenticate the entries after `prev`, up to `last`; `None` if the log is not
    /// encrypted.
    pub(crate) fn span(&self, prev: LogIndex, last: LogIndex) -> Option<ChainSpan> {
        Some(ChainSpan { before: self.point_at(prev)?, last: self.point_at(last)?.link })
    }

    /// Verifies entries that follow one of this log. Returns their links, if the log is encrypted.
    ///
    /// # Errors
    /// The entries don't match the chain. The error tells whether they or this log may be wrong.
    pub fn verify(
        &self,
        prev: LogIndex,
        entries: &[LogEntry],
        span: Option<&ChainSpan>,
    ) -> Result<Vec<ChainLink>, ChainError> {
        self.check_encrypted(span.is_some())?;
        let (Some(chain), Some(span)) = (&self.chain, span) else { return Ok(Vec::new()) };
        let known = entries.iter().take_while(|entry| self.contains(entry.id));
        let links: Vec<_> = known.filter_map(|entry| chain.point_at(entry.id.index)).map(|point| point.link).collect();
        let (held, new) = entries.split_at(links.len());
        let from = chain
            .point_at(held.last().map_or(prev, |entry| entry.id.index))
            .expect("callers look for the entry before");
        let mut new_links = chain.links_from(from, new)?;
        new_links.splice(..0, links);
        let links = new_links;
        if chain.skips_verification()
            || chain.point_at(prev) == Some(span.before) && *links.last().unwrap_or(&from.link) == span.last
        {
            return Ok(links);
        }
        let last = entries.last().map_or(prev, |entry| entry.id.index);
        Err(if chain.is_genuine(span, entries) {
            let base = self.id_at(prev).unwrap_or(EntryId { index: prev, term: Term::NONE });
            ChainError::Diverged { at: held.last().map_or(base, |entry| entry.id) }
        } else {
            ChainError::Broken { first: prev.next(), last, version: from.version }
        })
    }

    fn check_encrypted(&self, got: bool) -> Result<(), ChainError> {
        let name = |encrypted| if encrypted { "encrypted" } else { "unencrypted" };
        let expected = self.chain.is_some();
        if got == expected { Ok(()) } else { Err(ChainError::Mixed { got: name(got), expected: name(expected) }) }
    }
}
