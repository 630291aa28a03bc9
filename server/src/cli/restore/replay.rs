//! Applies archived writes to a backup, as the nodes of its cluster did, and writes the result as
//! another backup.

use std::collections::VecDeque;
use std::fs::File;
use std::io::Write as _;
use std::path::Path;

use amaters_cluster::archive::ArchiveReader;
use amaters_cluster::kv::KeyValue;
use amaters_cluster_core::{
    Applied, ArchivedEntries, Committed, Config, Effect, EntryId, Input, Instant, JournalError, LogEntry, Node,
    SnapshotPolicy, StateMachine as _, Timestamp, Token, wire,
};
use anyhow::{Context as _, Result, anyhow, bail, ensure};

use super::archives::Part;
use super::next_piece;
use super::runs::{TWO_LOGS, next_whole_record};
use crate::cli::Advice;

/// The time that passes with each input, in nanoseconds: enough for any rate limit of snapshots.
const STEP: u64 = 1_000_000_000;

/// The most ticks without any effect before the replay counts as stuck.
const MAX_IDLE_TICKS: u32 = 100_000;

/// The last write that was applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LastWrite {
    pub(super) id: EntryId,
    pub(super) time: Timestamp,
}

/// A node that gets its entries from archives.
pub(super) struct Replay {
    node: Node,
    machine: KeyValue,
    now: Instant,
    last_write: Option<LastWrite>,
    /// The snapshot that is being written, and whether it is complete.
    snapshot: Option<(File, bool)>,
}

impl Replay {
    /// Restores a backup, which was verified before. `config` has the keys of its cluster.
    pub(super) fn new(backup: &Path, mut config: Config) -> Result<Self> {
        config.snapshots.policy = SnapshotPolicy::NEVER;
        KeyValue::name().clone_into(&mut config.state_machine); // the archive has its commands
        let (machine, now) = (KeyValue::default(), Instant(0));
        let mut this = Self { node: Node::new(config)?, machine, now, last_write: None, snapshot: None };
        let (mut file, mut effects) = (File::open(backup)?, Vec::new());
        while let Some(piece) = next_piece(&mut file)? {
            this.node.restore(&piece, &mut effects)?;
            for effect in effects.drain(..) {
                this.carry_out(effect)?;
            }
        }
        this.node.start(now)?;
        Ok(this)
    }

    /// Applies the entries of these parts up to a time. The parts follow each other. Returns the last
    /// write; `None` if there is none after the backup.
    pub(super) fn apply(&mut self, parts: &[Part], until: Timestamp) -> Result<Option<LastWrite>> {
        for part in parts {
            if self.apply_part(part, until)? {
                break;
            }
        }
        Ok(self.last_write)
    }

    /// Whether the state contains entries after this one.
    pub(super) fn has_advanced(&self, backup: EntryId) -> bool {
        self.node.log().applied_index() > backup.index
    }

    /// Returns whether the part has entries after `until`.
    fn apply_part(&mut self, Part { path, last }: &Part, until: Timestamp) -> Result<bool> {
        let mut file = ArchiveReader::open(path)?;
        while self.node.log().last().index < *last {
            let archived = next_whole_record(&mut file)?;
            let mut archived =
                archived.with_context(|| format!("{} was modified during the restore", path.display()))?;
            // Another line of history may branch off inside the record.
            let wanted = last.next().0.saturating_sub(archived.first.0);
            archived.committed = archived.committed.min(wanted.try_into().unwrap_or(u32::MAX));
            self.expect_same_log(&archived, path)?;
            if archived.last() <= self.node.log().last().index {
                continue;
            }
            let is_complete = self.node.replay(&archived, until).map_err(|error| unusable(path, error))?;
            while !self.node.is_replayed() {
                self.step(Input::Tick)?;
            }
            if is_complete {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Fails if these entries have another one in place of the last that was applied. Its time is
    /// compared, too: a node that has forgotten a term may use it again. That of the backup is unknown.
    fn expect_same_log(&self, archived: &ArchivedEntries, path: &Path) -> Result<()> {
        let last = self.node.log().last();
        if !(archived.first..=archived.last()).contains(&last.index) {
            return Ok(());
        }
        let time = self.node.log().get(last.index).map(|entry| entry.timestamp);
        let (entries, _) = wire::decode_entries(archived.first, archived.count, &archived.entries)?;
        let is_same = |entry: &LogEntry| entry.id == last && time.is_none_or(|time| time == entry.timestamp);
        if entries.iter().find(|entry| entry.id.index == last.index).is_none_or(is_same) {
            return Ok(());
        }
        Err(anyhow!("{} has another entry {} than the backup or archive before it", path.display(), last.index)
            .context(TWO_LOGS))
    }

    /// Writes the present state as a backup.
    pub(super) fn write_backup(mut self, to: &Path) -> Result<()> {
        let file = File::create_new(to).with_context(|| format!("{} can't be created", to.display()))?;
        self.snapshot = Some((file, false));
        self.step(Input::TakeSnapshot { token: Token(0) })?;
        let mut idle = 0;
        while matches!(self.snapshot, Some((_, false))) {
            idle = if self.step(Input::Tick)? { 0 } else { idle + 1 };
            ensure!(idle < MAX_IDLE_TICKS, "internal error: the restored state can't be written");
        }
        Ok(())
    }

    /// Passes an input to the node, and carries out its effects. Returns whether there were any.
    fn step(&mut self, input: Input) -> Result<bool> {
        let (mut inputs, mut had_effects) = (VecDeque::from([input]), false);
        while let Some(input) = inputs.pop_front() {
            self.now = Instant(self.now.0 + STEP);
            let mut effects = Vec::new();
            self.node.step_replay(self.now, input, &mut effects);
            had_effects |= !effects.is_empty();
            for effect in effects {
                inputs.extend(self.carry_out(effect)?);
            }
        }
        Ok(had_effects)
    }

    fn carry_out(&mut self, effect: Effect) -> Result<Vec<Input>> {
        match effect {
            Effect::Apply { commands } => return Ok(self.apply_commands(&commands)),
            Effect::TimePassed { index, timestamp } => self.machine.time_passed(index, timestamp),
            Effect::ClearState => self.machine.clear(),
            Effect::RestoreState { piece } => self.machine.restore(&piece)?,
            Effect::StateRestored => self.machine.restored()?,
            Effect::CaptureState => self.machine.capture(),
            Effect::ReadState { max_bytes } => return Ok(self.read_state(max_bytes)),
            Effect::ReleaseState => self.machine.release(),
            Effect::WriteSnapshot { id, offset, bytes } => {
                let (file, _) = self.snapshot.as_mut().context("internal error: an unexpected snapshot")?;
                file.write_all(&bytes).context("the restored state can't be written")?;
                return Ok(vec![Input::SnapshotWritten { id, end: offset + bytes.len() as u64 }]);
            }
            Effect::FinishSnapshot { .. } => self.snapshot.iter_mut().for_each(|(_, complete)| *complete = true),
            Effect::Diverged { reason } => bail!("the archived entries can't be used: {reason}"),
            Effect::Persist { .. }
            | Effect::Send { .. }
            | Effect::SendBulk { .. }
            | Effect::Reply { .. }
            | Effect::ServeReads { .. }
            | Effect::Done { .. }
            | Effect::Reject { .. }
            | Effect::Members { .. }
            | Effect::Log { .. }
            | Effect::Failure { .. }
            | Effect::LeaderChanged { .. }
            | Effect::DiscardSnapshot { .. }
            | Effect::RetainSnapshots { .. }
            | Effect::ReadSnapshot { .. }
            | Effect::StateLost { .. }
            | Effect::RequestKey { .. } => {}
        }
        Ok(Vec::new())
    }

    fn apply_commands(&mut self, commands: &[Committed]) -> Vec<Input> {
        let results = self.machine.apply(commands);
        if let Some(&Committed { index, term, timestamp, .. }) = commands.last() {
            self.last_write = Some(LastWrite { id: EntryId { term, index }, time: timestamp });
        }
        let wanted = commands.iter().zip(results).filter(|(command, _)| command.result_wanted);
        let results: Vec<_> = wanted.map(|(command, result)| Applied { index: command.index, result }).collect();
        if results.is_empty() { Vec::new() } else { vec![Input::Applied { results }] }
    }

    /// Reads the captured state. No command comes in between, so the present digest is that of the
    /// captured state.
    fn read_state(&mut self, max_bytes: usize) -> Vec<Input> {
        let piece = self.machine.next_piece(max_bytes);
        let mut inputs = vec![Input::StateRead { piece: piece.bytes.into(), last: piece.last }];
        if piece.last
            && let Some(digest) = self.machine.digest()
        {
            // Before the last chunk, since that may release the captured state.
            inputs.insert(0, Input::StateCaptured { digest, pieces: self.machine.captured_digest() });
        }
        inputs
    }
}

/// Names the reason without the journal, which is not involved.
fn unusable(path: &Path, error: JournalError) -> anyhow::Error {
    let place = format!("{} can't be used", path.display());
    match error {
        JournalError::MissingKey(missing) => {
            anyhow!(missing).context(place).context(Advice("use a key file with all versions since the backup"))
        }
        JournalError::Chain(error) => anyhow!(error).context(place),
        other => anyhow!(other).context(place),
    }
}
