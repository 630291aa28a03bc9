//! What apps print: it goes to the node's log, and the latest lines stay in memory for operators.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::io::AsyncWrite;
use wasmtime_wasi::cli::{IsTerminal, StdoutStream};
use wasmtime_wasi::p2::{OutputStream, Pollable, StreamResult};

use crate::metrics::Monitor;
use crate::{lock, unix_time_ms};

/// Number of lines that are kept for each app.
const LINES_KEPT: usize = 1000;

/// Maximum number of lines of an app in a second. Further ones are dropped.
const LINES_PER_SECOND: u32 = 200;

/// Maximum length of a line, in bytes. The rest is dropped.
const LINE_BYTES: usize = 2048;

/// Maximum size of the output that a transaction keeps until it ends, in bytes.
const HELD_BYTES: usize = 64 << 10;

/// A line of an app's log.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LogLine {
    /// Unix time in milliseconds.
    pub at: u64,
    /// `stdout`, `stderr`, or `node` for the node's remarks.
    pub source: String,
    /// The text, with control characters as escape sequences.
    pub text: String,
}

/// The latest lines of an app on one node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LogPage {
    /// Oldest first.
    pub lines: Vec<LogLine>,
    /// The position after the last line. Positions grow, also across restarts of the node.
    pub next: u64,
}

/// The log of an app.
#[derive(Debug)]
pub(crate) struct AppLog {
    app: String,
    recent: Mutex<RecentLines>,
}

#[derive(Debug)]
struct RecentLines {
    lines: VecDeque<LogLine>,
    next: u64,
    /// The present second of Unix time, and the number of its lines.
    second: (u64, u32),
}

impl AppLog {
    pub(crate) fn new(app: &str) -> Self {
        // An app has less than a line per millisecond, so an earlier process had lower positions.
        let recent = RecentLines { lines: VecDeque::new(), next: unix_time_ms(), second: (0, 0) };
        Self { app: app.to_owned(), recent: Mutex::new(recent) }
    }

    /// Adds each line of a text.
    pub(crate) fn add(&self, source: &str, text: &str) {
        let at = unix_time_ms();
        for line in text.lines() {
            let mut recent = lock(&self.recent);
            let count = if recent.second.0 == at / 1000 { recent.second.1 } else { 0 };
            let (source, text) = match count {
                ..LINES_PER_SECOND => (source, printable(line)),
                LINES_PER_SECOND => ("node", format!("more than {count} lines in a second: the others are dropped")),
                _ => return,
            };
            if recent.lines.len() == LINES_KEPT {
                recent.lines.pop_front();
            }
            recent.lines.push_back(LogLine { at, source: source.to_owned(), text: text.clone() });
            (recent.next, recent.second) = (recent.next + 1, (at / 1000, count + 1));
            drop(recent);
            tracing::info!(target: "app", app = self.app, source, "{text}");
        }
    }

    /// The lines from a position on.
    pub(crate) fn since(&self, position: u64) -> LogPage {
        let recent = lock(&self.recent);
        let count = usize::try_from(recent.next.saturating_sub(position)).unwrap_or(usize::MAX);
        let lines = recent.lines.iter().skip(recent.lines.len().saturating_sub(count)).cloned().collect();
        LogPage { lines, next: recent.next }
    }
}

/// A line that can't control a terminal.
pub(crate) fn printable(line: &str) -> String {
    let mut text = String::new();
    for character in line[..line.floor_char_boundary(LINE_BYTES)].chars() {
        if character.is_control() && character != '\t' {
            text.extend(character.escape_default());
        } else {
            text.push(character);
        }
    }
    text
}

/// Standard output and standard error of one instance.
#[derive(Clone)]
pub(crate) struct Output(Arc<OutputState>);

struct OutputState {
    monitor: Arc<Monitor>,
    /// Whether lines are logged at once. Otherwise only [`Output::flush`] logs them, so a run that
    /// is repeated leaves none.
    is_live: bool,
    /// Bytes that are not logged yet, in runs of one source.
    pending: Mutex<Vec<(&'static str, Vec<u8>)>>,
}

impl Output {
    pub(crate) fn live(monitor: Arc<Monitor>) -> Self {
        Self(Arc::new(OutputState { monitor, is_live: true, pending: Mutex::default() }))
    }

    pub(crate) fn held(monitor: Arc<Monitor>) -> Self {
        Self(Arc::new(OutputState { monitor, is_live: false, pending: Mutex::default() }))
    }

    pub(crate) fn stream(&self, source: &'static str) -> Stream {
        Stream { output: self.clone(), source }
    }

    /// Logs all that is pending.
    pub(crate) fn flush(&self) {
        for (source, bytes) in lock(&self.0.pending).drain(..) {
            self.0.monitor.log.add(source, &String::from_utf8_lossy(&bytes));
        }
    }

    fn write(&self, source: &'static str, bytes: &[u8]) {
        let mut pending = lock(&self.0.pending);
        let room = HELD_BYTES.saturating_sub(pending.iter().map(|(_, bytes)| bytes.len() + 64).sum());
        let kept = &bytes[..bytes.len().min(room)];
        match pending.last_mut() {
            Some((last, run)) if *last == source => run.extend_from_slice(kept),
            _ if kept.is_empty() => {}
            _ => pending.push((source, kept.to_vec())),
        }
        drop(pending);
        if self.0.is_live && (bytes.ends_with(b"\n") || bytes.len() >= room) {
            self.flush();
        }
    }
}

/// One of the two streams of an [`Output`]. It accepts any amount at once.
#[derive(Clone)]
pub(crate) struct Stream {
    output: Output,
    source: &'static str,
}

impl IsTerminal for Stream {
    fn is_terminal(&self) -> bool {
        false
    }
}

impl StdoutStream for Stream {
    fn p2_stream(&self) -> Box<dyn OutputStream> {
        Box::new(self.clone())
    }

    fn async_stream(&self) -> Box<dyn AsyncWrite + Send + Sync> {
        Box::new(self.clone())
    }
}

impl OutputStream for Stream {
    fn write(&mut self, bytes: Bytes) -> StreamResult<()> {
        self.output.write(self.source, &bytes);
        Ok(())
    }

    fn flush(&mut self) -> StreamResult<()> {
        Ok(())
    }

    fn check_write(&mut self) -> StreamResult<usize> {
        Ok(HELD_BYTES)
    }
}

#[wasmtime_wasi::async_trait]
impl Pollable for Stream {
    async fn ready(&mut self) {}
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.output.write(self.source, bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
