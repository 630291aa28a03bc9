//! Measures how long the machine itself is unresponsive, so that time limits can allow for it.

use std::io::Write as _;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// A thread that writes a few bytes to the disk again and again.
pub struct StandstillProbe {
    /// The thread ends when this is dropped.
    running: Sender<()>,
    thread: JoinHandle<Duration>,
}

impl StandstillProbe {
    /// Starts to measure.
    pub fn start() -> Self {
        let (running, stopped) = mpsc::channel();
        let thread = thread::spawn(move || {
            let (mut file, mut longest) = (tempfile::tempfile().expect("a file can be made"), Duration::ZERO);
            let mut began = Instant::now();
            while stopped.recv_timeout(Duration::from_millis(1)) == Err(RecvTimeoutError::Timeout) {
                file.write_all(b"there").and_then(|()| file.sync_data()).expect("the disk takes it");
                longest = longest.max(began.elapsed());
                began = Instant::now();
            }
            longest.max(began.elapsed())
        });
        Self { running, thread }
    }

    /// Returns the longest time that a write and the pause before it have taken.
    pub fn stop(self) -> Duration {
        drop(self.running);
        self.thread.join().expect("it can write")
    }
}
