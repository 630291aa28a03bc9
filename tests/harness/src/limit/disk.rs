//! The thread that makes rounds durable.

use std::io;
use std::mem;
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, Thread};

use mio::Waker;

/// The rounds that arrive during a write form the group of the next one.
#[derive(Default)]
struct Group {
    last_round: usize,
    bytes: Vec<u8>,
}

pub(super) struct Disk {
    next: Arc<Mutex<Group>>,
    thread: Thread,
    /// The last round of each group that is durable.
    reports: Receiver<io::Result<usize>>,
    durable: usize,
}

impl Disk {
    /// Starts the thread. `write` has to make some bytes durable; `waker` is used after each write.
    pub(super) fn start(write: impl FnMut(&[u8]) -> io::Result<()> + Send + 'static, waker: Waker) -> Self {
        let next = Arc::new(Mutex::new(Group::default()));
        let (report, reports) = mpsc::channel();
        let groups = Arc::clone(&next);
        let thread = thread::spawn(move || write_groups(&groups, write, &report, &waker)).thread().clone();
        Self { next, thread, reports, durable: 0 }
    }

    pub(super) fn write(&self, round: usize, bytes: &[u8]) {
        let mut group = lock(&self.next);
        group.last_round = round;
        group.bytes.extend_from_slice(bytes);
        drop(group);
        // In contrast to a condition variable, this needs no system call while the thread is busy.
        self.thread.unpark();
    }

    /// The last durable round.
    pub(super) fn durable(&mut self) -> io::Result<usize> {
        while let Ok(report) = self.reports.try_recv() {
            self.durable = report?;
        }
        Ok(self.durable)
    }
}

/// Ends when a write has failed, or when the node has ended.
fn write_groups(
    next: &Mutex<Group>,
    mut write: impl FnMut(&[u8]) -> io::Result<()>,
    report: &Sender<io::Result<usize>>,
    waker: &Waker,
) {
    let mut group = Group::default();
    loop {
        group.bytes.clear();
        mem::swap(&mut *lock(next), &mut group);
        if group.bytes.is_empty() {
            thread::park();
            continue;
        }
        let written = write(&group.bytes).map(|()| group.last_round);
        let failed = written.is_err();
        if report.send(written).is_err() || waker.wake().is_err() || failed {
            return;
        }
    }
}

fn lock(group: &Mutex<Group>) -> MutexGuard<'_, Group> {
    group.lock().unwrap_or_else(PoisonError::into_inner)
}
