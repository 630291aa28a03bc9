//! The snapshots and the state machine of a node. Both answer the node within the same event, but
//! the journal's writes may take longer. So after a crash, a durable snapshot may exist that the
//! journal does not mention yet.

use std::collections::{BTreeMap, VecDeque};

use amaters_cluster_core::{Config, Effect, EntryId, Input, LogEntry, LogIndex, Node, Operation, StoredSnapshot, wire};

/// Complete snapshots, a partial one, and the state machine.
#[derive(Clone, Debug, Default)]
pub(super) struct NodeSnapshots {
    complete: BTreeMap<EntryId, Snapshot>,
    partial: (EntryId, Vec<u8>),
    /// The state: all applied entries, also those without a command, such as no-ops.
    pub(super) applied: Vec<LogEntry>,
    /// Results of the node's effects, which it has not received yet.
    answers: VecDeque<Input>,
}

#[derive(Clone, Debug)]
struct Snapshot {
    bytes: Vec<u8>,
    /// The entries that the snapshot replaces, decoded from `bytes`.
    entries: Vec<LogEntry>,
}

impl NodeSnapshots {
    /// Creates a node from the latest snapshot. A partial snapshot is lost.
    pub(super) fn restart(&mut self, config: &Config) -> Node {
        *self = Self { complete: std::mem::take(&mut self.complete), ..Self::default() };
        let mut node = Node::new(config.clone()).expect("the configuration is valid");
        if let Some(Snapshot { bytes, entries }) = self.complete.values().next_back() {
            node.restore(bytes, &mut Vec::new()).expect("a node can read its own snapshots");
            self.applied.clone_from(entries);
            let stored = self.complete.iter().map(|(id, it)| StoredSnapshot { id: *id, bytes: it.bytes.len() as u64 });
            node.remember(&stored.collect::<Vec<_>>());
        }
        node
    }

    /// Returns the entries that the latest snapshot replaces.
    pub(super) fn latest(&self) -> &[LogEntry] {
        self.complete.values().next_back().map_or(&[], |snapshot| &snapshot.entries)
    }

    pub(super) fn next_answer(&mut self) -> Option<Input> {
        self.answers.pop_front()
    }

    /// Adds new applied entries to the state.
    pub(super) fn follow(&mut self, node: &Node) {
        let (from, to) = (LogIndex(self.applied.len() as u64).next(), node.log().applied_index());
        self.applied.extend(node.log().iter_from(from).take_while(|entry| entry.id.index <= to).cloned());
    }

    pub(super) fn carry_out(&mut self, effect: Effect, config: &Config) {
        match effect {
            Effect::ReadState { .. } => {
                let held = usize::try_from(self.partial.0.index.0).expect("a log fits into memory");
                let piece = encode(&self.applied[..held]).into();
                self.answers.push_back(Input::StateRead { piece, last: true });
            }
            Effect::ClearState => self.applied.clear(),
            Effect::RestoreState { piece } => self.applied.extend(decode(&piece)),
            Effect::WriteSnapshot { id, offset, bytes } => {
                if offset == 0 {
                    self.partial = (id, Vec::new());
                }
                self.partial.1.extend(bytes);
                self.answers.push_back(Input::SnapshotWritten { id, end: self.partial.1.len() as u64 });
            }
            Effect::FinishSnapshot { id } => {
                let (_, bytes) = std::mem::take(&mut self.partial);
                let entries = entries_of(&bytes, config);
                self.complete.insert(id, Snapshot { bytes, entries });
                self.answers.push_back(Input::SnapshotStored { id });
            }
            Effect::RetainSnapshots { ids } => self.complete.retain(|id, _| ids.contains(id)),
            Effect::ReadSnapshot { id, reader, offset, max_bytes } => {
                let whole = self.complete.get(&id).map_or(&[][..], |snapshot| &snapshot.bytes);
                let rest = whole.get(usize::try_from(offset).expect("snapshots are small")..).unwrap_or_default();
                let bytes = rest[..rest.len().min(max_bytes)].to_vec();
                self.answers.push_back(Input::SnapshotRead { id, reader, offset, bytes });
            }
            _ => {}
        }
    }
}

/// Returns the entries that a snapshot replaces.
fn entries_of(bytes: &[u8], config: &Config) -> Vec<LogEntry> {
    let mut effects = Vec::new();
    let mut node = Node::new(config.clone()).expect("the configuration is valid");
    node.restore(bytes, &mut effects).expect("what is finished makes sense");
    let pieces = effects.into_iter().filter_map(|effect| match effect {
        Effect::RestoreState { piece } => Some(decode(&piece)),
        _ => None,
    });
    pieces.flatten().collect()
}

/// Encodes the state: the number of entries, and the entries as in a journal.
fn encode(state: &[LogEntry]) -> Vec<u8> {
    let Operation::Append { count, entries, .. } = wire::append_operation(&state.iter().collect::<Vec<_>>(), None)
    else {
        unreachable!("entries are appended")
    };
    [&count.to_le_bytes()[..], &entries].concat()
}

fn decode(piece: &[u8]) -> Vec<LogEntry> {
    let (count, entries) = piece.split_first_chunk().expect("the count comes first");
    let decoded = wire::decode_entries(LogIndex(1), u32::from_le_bytes(*count), entries);
    decoded.expect("the state is what was written").0
}
