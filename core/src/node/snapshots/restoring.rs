//! Restores the state from snapshots, at a restart.

use super::DurableSnapshot;
use crate::io::Effect;
use crate::message::Incarnation;
use crate::mutations::Mutation;
use crate::node::Node;
use crate::node::recovery::JournalError;
use crate::sessions::Sessions;
use crate::snapshot::error::SnapshotError;
use crate::snapshot::format::{SnapshotPart, SnapshotReader};
use crate::snapshot::{SnapshotOrigin, StoredSnapshot};
use crate::state_machine::{RestoreError, StateDigest};
use crate::types::{ClusterId, EntryId, LogIndex, NodeId};

/// The replacement of the state by a snapshot.
#[derive(Clone, Debug)]
pub(super) struct StateRestore {
    pub(super) reader: SnapshotReader,
    /// The leader to inform when the state was replaced; `None` at a restart.
    pub(super) sender: Option<(NodeId, Incarnation)>,
    pub(super) asked: bool,
}

impl StateRestore {
    pub(super) fn new(reader: SnapshotReader, sender: Option<(NodeId, Incarnation)>) -> Self {
        Self { reader, sender, asked: false }
    }

    pub(super) fn id(&self) -> Option<EntryId> {
        self.reader.metadata().map(|metadata| metadata.last)
    }

    /// Restores the next bytes. Returns whether the snapshot is complete.
    pub(super) fn feed(&mut self, bytes: &[u8], effects: &mut Vec<Effect>) -> Result<bool, SnapshotError> {
        self.reader.push(bytes);
        while let Some(part) = self.reader.next()? {
            match part {
                SnapshotPart::State(piece) => effects.push(Effect::RestoreState { piece: piece.into() }),
                SnapshotPart::End => effects.push(Effect::StateRestored),
            }
        }
        Ok(self.reader.is_complete())
    }
}

impl Node {
    /// Restores the next bytes of the newest snapshot, in chunks of any size. The whole snapshot
    /// must be restored before [`Node::recover`].
    ///
    /// # Errors
    /// The snapshot is invalid. Then this node can't be used any more, but another one can try an
    /// earlier snapshot.
    pub fn restore(&mut self, bytes: &[u8], effects: &mut Vec<Effect>) -> Result<(), SnapshotError> {
        if self.snapshots.latest().is_some() || self.log.last() != EntryId::default() {
            return Err(SnapshotError::OutOfOrder);
        }
        let keys = self.snapshot_keys();
        // In a cluster that was bootstrapped from the log of another one, the snapshot may still
        // belong to the old cluster. [`Node::start`] checks that.
        let origin = SnapshotOrigin { cluster: ClusterId::NONE, ..self.own_origin() };
        let restoring = self.snapshots.restoring.get_or_insert_with(|| {
            effects.push(Effect::ClearState);
            StateRestore::new(SnapshotReader::any(keys).expecting(origin), None)
        });
        if !restoring.feed(bytes, effects)? {
            return Ok(());
        }
        let mut reader = std::mem::take(&mut restoring.reader);
        self.snapshots.restoring = None;
        let metadata = reader.metadata().expect("a complete snapshot has a header").clone();
        self.sessions = Sessions::from_image(reader.take_sessions()?)?;
        self.membership.reset(metadata.membership);
        self.log.raise_timestamp(metadata.timestamp);
        self.applied_term = metadata.last.term;
        self.snapshots.restored = metadata.last.index;
        self.snapshots.digest = reader.digest();
        self.snapshots.kept.push_back(DurableSnapshot {
            id: metadata.last,
            bytes: reader.bytes(),
            point: metadata.chain,
        });
        Ok(())
    }

    /// The digest that the last restored snapshot has for its state; `None` if it has none.
    #[must_use]
    pub fn restored_digest(&self) -> Option<StateDigest> {
        self.snapshots.digest
    }

    /// Compares the digest of the state that [`Node::restore`] has restored with the one in its
    /// snapshot, if that has one.
    ///
    /// # Errors
    /// They differ, so the snapshot is damaged. Another node can try an earlier one.
    pub fn check_restored(&self, digest: StateDigest) -> Result<(), RestoreError> {
        match self.snapshots.digest {
            Some(expected) if digest != expected && !self.config.has_mutation(Mutation::RestoredStateUnchecked) => {
                Err(RestoreError::new(format!(
                    "its state has digest {digest}, expected {expected}: it was changed before its checksums were \
                     computed, or another version of the state machine computes digests differently"
                )))
            }
            _ => Ok(()),
        }
    }

    /// Sets [`Config::state_machine`](crate::Config::state_machine). To be called before anything
    /// is restored, since snapshots of other state machines are refused.
    pub fn identify_state_machine(&mut self, name: String) {
        self.config.state_machine = name;
    }

    /// The cluster and state machine of this node's snapshots.
    pub(super) fn own_origin(&self) -> SnapshotOrigin {
        SnapshotOrigin { cluster: self.cluster(), state_machine: self.config.state_machine.clone() }
    }

    /// Reports the other complete snapshots in storage, in any order, after the newest one was
    /// restored. As many as configured are kept, in case the newest one is damaged. Others are
    /// deleted: those that are not older, or from which the journal does not continue.
    pub fn remember(&mut self, others: &[StoredSnapshot]) {
        let restored = self.snapshots.restored;
        let older = others
            .iter()
            .filter(|other| other.id.index < restored)
            .map(|&StoredSnapshot { id, bytes }| DurableSnapshot { id, bytes, point: None });
        let mut all: Vec<_> = older.chain(self.snapshots.kept.drain(..)).collect();
        all.sort_unstable_by_key(|stored| (stored.id.index, stored.id.term));
        all.dedup_by_key(|stored| stored.id);
        self.snapshots.kept = all.into();
    }

    /// Checks that the snapshot was restored completely.
    pub(crate) fn check_snapshot_is_whole(&self) -> Result<(), JournalError> {
        match &self.snapshots.restoring {
            Some(restoring) => Err(SnapshotError::CutShort { got: restoring.reader.bytes() }.into()),
            None => Ok(()),
        }
    }

    /// Determines the state of the chain for older snapshots from the journal. The log contains
    /// their last entries up to `up_to`.
    pub(crate) fn find_chain_points(&mut self, up_to: LogIndex) {
        let Self { snapshots, log, .. } = self;
        for kept in snapshots.kept.iter_mut().filter(|kept| kept.point.is_none() && kept.id.index <= up_to) {
            kept.point = log.point_at(kept.id.index);
        }
    }

    /// Combines the snapshot and the journal after both were restored.
    pub(crate) fn join_snapshot_and_journal(&mut self) -> Result<(), JournalError> {
        self.check_snapshot_is_whole()?;
        let base = self.journal_base();
        let held = self.snapshots.latest_index();
        if base > held {
            let snapshot =
                if held.is_none() { "no snapshot".to_owned() } else { format!("a snapshot up to entry {held}") };
            let expected = format!("a snapshot up to entry {base} at least");
            return Err(JournalError::Gap {
                got: format!("{snapshot} and a journal from entry {}", base.next()),
                expected,
            });
        }
        let Some(DurableSnapshot { id, point, .. }) = self.snapshots.latest() else { return Ok(()) };
        let base = if self.log.install(id, point)? {
            base
        } else {
            // A leader's snapshot, which the journal does not mention yet.
            self.membership.truncate_from(id.index.next());
            self.outbox.begin_at(id, point);
            id.index
        };
        self.outbox.set_submitted_base(base);
        self.drop_unreachable_snapshots(base);
        self.find_chain_points(id.index);
        self.snapshots.keep_latest(self.config.snapshots.keep);
        self.compact();
        if !self.log.has_known_base() {
            self.log.compact_to(self.log.base().index.next());
        }
        if id.term > self.persistent.current_term {
            self.persistent.set(id.term, NodeId::NONE);
        }
        Ok(())
    }
}
