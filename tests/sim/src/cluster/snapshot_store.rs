//! The snapshots of a node, and pending answers of its storage and state machine.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{DefaultHasher, Hasher as _};

use amaters_cluster_core::{
    Committed, Config, Effect, EntryId, Input, LogIndex, Node, NodeId, Payload, SnapshotError, StateDigest,
    StoredSnapshot, Term, Timestamp, Token,
};

use super::Cluster;

/// Returns the digest of a state, which consists of its commands.
#[must_use]
pub fn digest_of(machine: &[Committed]) -> StateDigest {
    let mut hasher = DefaultHasher::new();
    for it in machine {
        hasher.write_u64(it.index.0);
        hasher.write(&it.command);
    }
    StateDigest(hasher.finish().into())
}

/// The snapshots of one node.
///
/// A snapshot is complete when the node receives the answer to [`Effect::FinishSnapshot`]. A crash
/// before that keeps all of it or nothing. The node may also remove it before the answer.
#[derive(Debug, Default)]
pub struct SnapshotStore {
    complete: BTreeMap<EntryId, Vec<u8>>,
    /// The complete snapshots with a flipped bit. Only these may be unreadable at a restart.
    damaged: BTreeSet<EntryId>,
    partial: Option<(EntryId, Vec<u8>)>,
    finished: Option<(EntryId, Vec<u8>)>,
    /// Snapshots that the node has finished and removed again, before it received the answer to
    /// [`Effect::FinishSnapshot`].
    removed: BTreeSet<EntryId>,
    answers: VecDeque<Input>,
    /// The part of the captured state that the node has not read yet. `None` if no state is
    /// captured.
    captured: Option<VecDeque<Committed>>,
    /// Two digests of the captured state, which the node has not received yet: that of the state
    /// machine, and that of the captured commands.
    captured_digests: Option<(StateDigest, StateDigest)>,
    /// Whether the next captured state changes after its digests were computed.
    falsifies: bool,
    /// Whether the state is being replaced by that of a snapshot. Meanwhile nothing is applied or
    /// read.
    pub(super) restoring: bool,
}

impl SnapshotStore {
    /// Returns the newest complete snapshot.
    #[must_use]
    pub fn newest(&self) -> Option<(EntryId, &[u8])> {
        self.complete.last_key_value().map(|(id, bytes)| (*id, bytes.as_slice()))
    }

    /// Returns all complete snapshots, oldest first.
    #[must_use]
    pub fn stored(&self) -> Vec<StoredSnapshot> {
        self.complete.iter().map(|(id, bytes)| StoredSnapshot { id: *id, bytes: bytes.len() as u64 }).collect()
    }

    /// Whether there are pending answers.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        !self.answers.is_empty()
    }

    /// Removes a complete snapshot.
    pub fn lose(&mut self, id: EntryId) {
        self.complete.remove(&id);
    }

    /// Removes all complete snapshots.
    pub fn lose_all(&mut self) {
        self.complete.clear();
    }

    /// Flips a bit of a complete snapshot.
    ///
    /// # Panics
    /// If there is no such bit.
    pub fn flip(&mut self, id: EntryId, bit: usize) {
        let bytes = self.complete.get_mut(&id).expect("there is such a snapshot");
        bytes[bit / 8] ^= 1 << (bit % 8);
        self.damaged.insert(id);
    }

    /// Changes a value in the next snapshot, which still gets valid checksums and the digest of the
    /// correct state.
    pub fn falsify_next(&mut self) {
        self.falsifies = true;
    }

    /// Creates a node from the newest valid snapshot. Removes damaged ones.
    ///
    /// # Errors
    /// The key of the newest snapshot is missing.
    pub(super) fn restore(&mut self, config: &Config) -> Result<(Node, Vec<Effect>), SnapshotError> {
        loop {
            let mut node = Node::new(config.clone()).expect("the configuration is valid");
            let mut effects = Vec::new();
            let Some((newest, bytes)) = self.newest() else { return Ok((node, effects)) };
            let read = bytes.chunks(1000).try_for_each(|piece| node.restore(piece, &mut effects));
            // A damaged snapshot may also look incomplete: then there is no error, but no
            // `StateRestored` either.
            if read.is_ok() && effects.iter().any(|effect| matches!(effect, Effect::StateRestored)) {
                if node.check_restored(digest_of(&restored_state(&effects))).is_err() {
                    self.lose(newest);
                    continue;
                }
                node.remember(&self.stored());
                return Ok((node, effects));
            }
            if let Err(missing @ SnapshotError::MissingKey(_)) = read {
                return Err(missing);
            }
            assert!(
                self.damaged.contains(&newest),
                "node {} can't read its own snapshot {newest}: {read:?}",
                config.id
            );
            self.lose(newest);
        }
    }

    pub(super) fn capture(&mut self, machine: &[Committed], digest: StateDigest) {
        assert!(self.captured.is_none(), "one state is captured at a time");
        self.captured_digests = Some((digest, digest_of(machine)));
        let captured = self.captured.insert(machine.iter().cloned().collect());
        if let Some(first) = captured.front_mut().filter(|_| std::mem::take(&mut self.falsifies)) {
            first.command = "falsified".into();
        }
    }

    pub(super) fn release(&mut self) {
        assert!(self.captured.take().is_some(), "a state that was captured is released, once");
    }

    pub(super) fn read_state(&mut self, max_bytes: usize) {
        let rest = self.captured.as_mut().expect("a state was captured");
        let mut piece = Vec::new();
        while piece.len() < max_bytes
            && let Some(command) = rest.pop_front()
        {
            encode(&command, &mut piece);
        }
        let last = rest.is_empty();
        self.answers.push_back(Input::StateRead { piece: piece.into(), last });
    }

    pub(super) fn write(&mut self, id: EntryId, offset: u64, bytes: &[u8]) {
        if offset == 0 {
            self.partial = Some((id, Vec::new()));
        }
        // After a failed write the node may send more parts before it receives the answer.
        let Some((_, written)) = self.partial.as_mut().filter(|(partial, _)| *partial == id) else { return };
        assert_eq!(written.len() as u64, offset, "parts of snapshot {id} come in their order");
        written.extend_from_slice(bytes);
        let end = written.len() as u64;
        self.answers.push_back(Input::SnapshotWritten { id, end });
    }

    pub(super) fn finish(&mut self, id: EntryId) {
        if let Some(whole) = self.partial.take_if(|(partial, _)| *partial == id) {
            self.finished = Some(whole);
            self.answers.push_back(Input::SnapshotStored { id });
        }
    }

    pub(super) fn discard(&mut self, id: EntryId) {
        self.partial.take_if(|(partial, _)| *partial == id);
        self.finished.take_if(|(finished, _)| *finished == id);
    }

    pub(super) fn retain(&mut self, ids: &[EntryId]) {
        let missing = ids.iter().find(|id| !self.complete.contains_key(id) && !self.is_to_be_answered(**id));
        assert_eq!(missing, None, "a snapshot that is to be retained is complete, or its node is yet to hear of it");
        self.complete.retain(|id, _| ids.contains(id));
        self.removed.extend(self.finished.take_if(|(id, _)| !ids.contains(id)).map(|(id, _)| id));
    }

    /// Whether the node has not received the outcome of a snapshot yet.
    fn is_to_be_answered(&self, snapshot: EntryId) -> bool {
        self.answers.iter().any(|answer| {
            matches!(answer, Input::SnapshotStored { id } | Input::SnapshotFailed { id, .. } if *id == snapshot)
        })
    }

    pub(super) fn read(&mut self, id: EntryId, reader: NodeId, offset: u64, max_bytes: usize) {
        let whole = self.complete.get(&id).map(Vec::as_slice).unwrap_or_default();
        let from = usize::try_from(offset).expect("it fits into memory").min(whole.len());
        let bytes = whole[from..whole.len().min(from + max_bytes)].to_vec();
        self.answers.push_back(Input::SnapshotRead { id, reader, offset, bytes });
    }

    /// Replaces the next answer to a write by an error, as if the disk were full. Returns whether
    /// there was such an answer.
    pub fn fail_next_write(&mut self) -> bool {
        let failing = self.answers.iter_mut().find_map(|answer| match answer {
            Input::SnapshotWritten { id, .. } => {
                let id = *id;
                *answer = Input::SnapshotFailed { id, reason: "there is no room".to_owned() };
                Some(id)
            }
            _ => None,
        });
        if let Some(id) = failing {
            self.answers.retain(|answer| !matches!(answer, Input::SnapshotWritten { id: written, .. } | Input::SnapshotStored { id: written } if *written == id));
            self.discard(id);
        }
        failing.is_some()
    }

    /// Replaces the next answer to a read for a peer by an empty one, as after a read error. `own`
    /// is the id of this node. Returns whether there was such an answer.
    pub fn fail_next_read(&mut self, own: NodeId) -> bool {
        let read = self.answers.iter_mut().find_map(|answer| match answer {
            Input::SnapshotRead { reader, bytes, .. } if *reader != own && !bytes.is_empty() => Some(bytes),
            _ => None,
        });
        read.map(Vec::clear).is_some()
    }

    pub(super) fn crash(&mut self, keeps_what_is_under_way: bool) {
        self.answers.clear();
        self.removed.clear();
        (self.partial, self.captured, self.captured_digests, self.restoring) = (None, None, None, false);
        if let Some((id, bytes)) = self.finished.take().filter(|_| keeps_what_is_under_way) {
            self.complete.insert(id, bytes);
        }
    }

    fn next_answer(&mut self) -> Option<Input> {
        let answer = self.answers.pop_front()?;
        if let Input::SnapshotStored { id } = answer
            && !self.removed.remove(&id)
        {
            let (_, bytes) = self.finished.take_if(|(finished, _)| *finished == id)?;
            self.complete.insert(id, bytes);
        }
        Some(answer)
    }
}

impl Cluster {
    /// Asks a node for a snapshot.
    pub fn take_snapshot(&mut self, id: NodeId) -> Token {
        let token = self.next_token();
        self.input(id, Input::TakeSnapshot { token });
        token
    }

    /// Gives a node the next answer of its storage or state machine. Returns whether there was one.
    pub fn answer(&mut self, id: NodeId) -> bool {
        let busy = self.member(id).snapshot_store.is_busy();
        if let Some(input) = self.member_mut(id).snapshot_store.next_answer() {
            if matches!(input, Input::StateRead { last: true, .. })
                && let Some((digest, pieces)) = self.member_mut(id).snapshot_store.captured_digests.take()
            {
                self.input(id, Input::StateCaptured { digest, pieces: Some(pieces) });
            }
            self.input(id, input);
        }
        busy
    }
}

fn restored_state(effects: &[Effect]) -> Vec<Committed> {
    let commands =
        |effect: &Effect| if let Effect::RestoreState { piece } = effect { decode(piece) } else { Vec::new() };
    effects.iter().flat_map(commands).collect()
}

fn encode(command: &Committed, piece: &mut Vec<u8>) {
    piece.extend_from_slice(&command.index.0.to_le_bytes());
    piece.extend_from_slice(&command.term.0.to_le_bytes());
    piece.push(command.result_wanted.into());
    piece.extend_from_slice(&u32::try_from(command.command.len()).expect("commands are small").to_le_bytes());
    piece.extend_from_slice(&command.command);
}

pub(super) fn decode(mut piece: &[u8]) -> Vec<Committed> {
    let mut commands = Vec::new();
    let mut take = |count: usize| {
        let (taken, rest) = piece.split_at(count);
        piece = rest;
        (taken.to_vec(), rest.is_empty())
    };
    let number = |bytes: Vec<u8>| bytes.iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte));
    let mut over = take(0).1;
    while !over {
        let (index, term) = (LogIndex(number(take(8).0)), Term(number(take(8).0)));
        let result_wanted = take(1).0 == [1];
        let length = usize::try_from(number(take(4).0)).expect("commands are small");
        let (command, last) = take(length);
        commands.push(Committed {
            index,
            term,
            timestamp: Timestamp::NONE,
            token: None,
            command: Payload::from(command),
            result_wanted,
        });
        over = last;
    }
    commands
}
