//! The thread that writes the journal, in groups according to [`SyncMode`].

use std::fmt;
use std::fs::{OpenOptions, TryLockError};
use std::path::Path;
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use amaters_cluster_core::{GroupId, Operation, Ticket};

use super::disk::{self, Disk, SystemDisk};
use super::encoder::{JournalEncoder, RecordGroup};
use super::error::{Damage, WalError};
use super::held_lock::HeldLock;
use super::journal::Journal;
use super::policy::{self, OpenedJournal};
use super::reader::Located;
use super::space::SpaceMonitor;
use super::{CorruptionPolicy, OnDurable, SyncMode, WalDiagnostics, WalOptions};

/// The buffer capacity that is kept for the next group.
const KEPT_BYTES: usize = 8 << 20;

/// Writes to the journal in a directory. Dropping it waits until all submissions are durable,
/// except for those that find no space.
///
/// It locks the directory, so a second writer is refused.
pub struct WalWriter {
    intake: SubmissionTarget,
    space: SpaceMonitor,
    thread: Option<JoinHandle<()>>,
    /// Held while the thread may write.
    _lock: Option<HeldLock>,
}

/// The destination of submissions.
enum SubmissionTarget {
    /// The queue of the writing thread.
    Open(Arc<WriterState>),
    /// The journal is read-only, and the thread rejects each submission.
    Refused(Sender<()>),
    /// The writer has been dropped.
    Closed,
}

/// Locks a journal's directory. The operating system releases the lock when the file is closed,
/// even if the process crashes.
fn lock(dir: &Path) -> Result<HeldLock, WalError> {
    let path = dir.join("lock");
    let opened = OpenOptions::new().create(true).truncate(false).write(true).open(&path);
    let file = opened.map_err(WalError::io("write to", &path))?;
    match file.try_lock() {
        Ok(()) => Ok(HeldLock(file)),
        Err(TryLockError::WouldBlock) => Err(WalError::InUse { path: dir.to_owned() }),
        Err(TryLockError::Error(error)) => Err(WalError::io("lock", &path)(error)),
    }
}

impl WalWriter {
    /// Passes every record of the journal to `visit`, oldest first, repairs the journal's end, and
    /// starts the writing thread. Creates the directory if necessary.
    ///
    /// The thread calls `on_durable` after each group with the ticket of its last submission
    /// ([`WalOptions::sync`] defines what that promises), or once with the error that ended the
    /// writer. After an error nothing more is written or reported.
    ///
    /// # Errors
    /// An I/O error, a full disk, an unknown format, damage that [`WalOptions::on_corruption`] does
    /// not handle, or an error of `visit`.
    pub fn open<E: From<WalError>>(
        dir: &Path,
        options: &WalOptions,
        on_durable: OnDurable,
        visit: impl FnMut(Located<'_>) -> Result<(), E>,
    ) -> Result<(Self, WalDiagnostics), E> {
        disk::create_dir(dir).map_err(WalError::io("create", dir))?;
        // A reader may run beside a writer, so it takes no lock.
        let lock = (options.on_corruption != CorruptionPolicy::ReadOnly).then(|| lock(dir)).transpose()?;
        let (mut writer, diagnostics) = Self::open_on(Arc::new(SystemDisk), dir, options, on_durable, visit)?;
        writer._lock = lock;
        Ok((writer, diagnostics))
    }

    pub(crate) fn open_on<E: From<WalError>>(
        disk: Arc<dyn Disk>,
        dir: &Path,
        options: &WalOptions,
        on_durable: OnDurable,
        visit: impl FnMut(Located<'_>) -> Result<(), E>,
    ) -> Result<(Self, WalDiagnostics), E> {
        let (opened, diagnostics) = policy::open(&disk, dir, options, visit)?;
        let (name, space) = (thread::Builder::new().name("wal".to_owned()), SpaceMonitor::default());
        let (intake, thread) = match opened {
            OpenedJournal::ToRead(damage) => {
                let (intake, submissions) = mpsc::channel();
                (SubmissionTarget::Refused(intake), name.spawn(move || refuse_all(&submissions, &damage, on_durable)))
            }
            OpenedJournal::ToWrite(end) => {
                let (encoder, journal) = Journal::new(disk, dir.to_owned(), options, space.clone(), end);
                let shared = Arc::new(WriterState::new(encoder, options.sync));
                (
                    SubmissionTarget::Open(Arc::clone(&shared)),
                    name.spawn(move || write_all(&shared, journal, on_durable)),
                )
            }
        };
        let thread = Some(thread.map_err(WalError::io("start a thread for", dir))?);
        Ok((Self { intake, space, thread, _lock: None }, diagnostics))
    }

    /// Encodes operations of a group for the thread to write, in order and after all earlier ones.
    /// Never waits for the disk. A crash may keep the first operations and lose the rest. Tickets
    /// must increase.
    pub fn submit(&self, group: GroupId, ticket: Ticket, operations: &[Operation]) {
        match &self.intake {
            SubmissionTarget::Open(shared) => shared.submit(group, ticket, operations),
            SubmissionTarget::Refused(submissions) => drop(submissions.send(())), // fails if the thread has panicked
            SubmissionTarget::Closed => {}
        }
    }
}

impl WalWriter {
    /// Whether the journal waits for space. The next segment is prepared before the current one is
    /// full, so submitted operations and a few small ones usually still fit.
    #[must_use]
    pub fn lacks_space(&self) -> bool {
        self.space.is_lacking()
    }
}

impl Drop for WalWriter {
    fn drop(&mut self) {
        if let SubmissionTarget::Open(shared) = std::mem::replace(&mut self.intake, SubmissionTarget::Closed) {
            shared.lock().ended = true;
            shared.filled.notify_one();
        }
        self.space.close();
        if self.thread.take().is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the journal's thread panicked: its log line says where");
        }
    }
}

impl fmt::Debug for WalWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WalWriter").finish_non_exhaustive()
    }
}

/// The state that submitters and the writing thread share.
struct WriterState {
    queue: Mutex<WriteQueue>,
    filled: Condvar,
    /// The thread writes as soon as this many submissions are waiting.
    fewest: usize,
    /// The longest time that the first submission waits for more.
    delay: Duration,
}

struct WriteQueue {
    encoder: JournalEncoder,
    /// The writer was dropped or the journal has failed, so new submissions are ignored.
    ended: bool,
    /// Why the last submission could not be encoded. Earlier ones are written first.
    refusal: Option<WalError>,
    /// Whether the thread is waiting for submissions, and has not been notified yet.
    is_awaited: bool,
}

impl WriterState {
    fn new(encoder: JournalEncoder, mode: SyncMode) -> Self {
        let (fewest, delay) = match mode {
            SyncMode::Batched { count, delay } => (count.max(1), delay),
            SyncMode::EveryWrite | SyncMode::System => (1, Duration::ZERO),
        };
        let queue = WriteQueue { encoder, ended: false, refusal: None, is_awaited: false };
        Self { queue: Mutex::new(queue), filled: Condvar::new(), fewest, delay }
    }

    fn submit(&self, group: GroupId, ticket: Ticket, operations: &[Operation]) {
        let mut queue = self.lock();
        // The failure has already been reported, so later submissions are dropped silently.
        if queue.ended {
            return;
        }
        if let Err(error) = queue.encoder.submit(group, ticket, operations) {
            queue.refusal = Some(error);
            queue.ended = true;
        }
        // Waking the thread costs more than encoding, and it is usually busy anyway.
        if std::mem::take(&mut queue.is_awaited) {
            drop(queue);
            self.filled.notify_one();
        }
    }

    /// Waits for the next group. `None` once the writer has been dropped and all groups are taken.
    /// `buffer` is reused.
    ///
    /// # Errors
    /// The next submission can't be encoded.
    fn next_group(&self, buffer: Vec<u8>) -> Result<Option<RecordGroup>, WalError> {
        let mut queue = self.lock();
        queue.encoder.reuse(buffer);
        let queue = self.filled.wait_while(queue, |queue| queue.awaits(1)).unwrap_or_else(PoisonError::into_inner);
        let left =
            queue.encoder.waits_since().map_or(Duration::ZERO, |since| self.delay.saturating_sub(since.elapsed()));
        let waited = self.filled.wait_timeout_while(queue, left, |queue| queue.awaits(self.fewest));
        let mut queue = waited.unwrap_or_else(PoisonError::into_inner).0;
        queue.is_awaited = false;
        match queue.encoder.take() {
            None => queue.refusal.take().map_or(Ok(None), Err),
            group => Ok(group),
        }
    }

    /// No thread panics while it holds the lock, and the queue would stay consistent even then.
    fn lock(&self) -> MutexGuard<'_, WriteQueue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl WriteQueue {
    /// Whether the thread must wait because fewer than `submissions` have come.
    fn awaits(&mut self, submissions: usize) -> bool {
        self.is_awaited = !self.ended && self.encoder.is_short_of(submissions);
        self.is_awaited
    }
}

/// The main function of the writing thread.
fn write_all(shared: &WriterState, mut journal: Journal, mut on_durable: OnDurable) {
    if let Err(error) = write_groups(shared, &mut journal, &mut on_durable) {
        let mut queue = shared.lock();
        queue.ended = true;
        queue.encoder.forget();
        drop(queue);
        // The writer was dropped, so nobody waits for a report. The next start reports the full
        // disk.
        if !matches!(error, WalError::ClosedWhileFull { .. }) {
            on_durable(Err(error));
        }
        return;
    }
    let mut queue = shared.lock();
    if let Err(error) = queue.encoder.mark().and_then(|()| journal.write_last(&mut queue.encoder)) {
        tracing::warn!("the journal was not closed with a mark; nothing is lost: {error}");
    }
}

fn write_groups(shared: &WriterState, journal: &mut Journal, on_durable: &mut OnDurable) -> Result<(), WalError> {
    let mut buffer = Vec::new();
    while let Some(mut group) = shared.next_group(buffer)? {
        journal.write(&mut group)?;
        if let Some(ticket) = group.ticket {
            on_durable(Ok(ticket));
        }
        buffer = group.bytes;
        buffer.clear();
        buffer.shrink_to(KEPT_BYTES);
    }
    Ok(())
}

/// The main function of the thread if the journal is read-only.
fn refuse_all(submissions: &Receiver<()>, damage: &Damage, mut on_durable: OnDurable) {
    for () in submissions {
        on_durable(Err(WalError::ReadOnly(Box::new(damage.clone()))));
    }
}
