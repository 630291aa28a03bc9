//! Signals that stop the node, from the first moment of its start.
//!
//! Signals are handled on a separate thread, because starting and stopping can block the threads of
//! the sockets. Without a handler, the kernel would also discard signals to the first process of a
//! container.

use std::io::{self, IsTerminal as _};
use std::process::exit;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result};
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// Time after which the process exits even if the node has not stopped.
const LONGEST_STOP: Duration = Duration::from_secs(10);

/// Time to close the journal after a second signal.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);

/// Phase of the node's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Starting,
    Running,
    Stopping,
}

/// Receives the signals that ask the process to stop.
pub(super) struct StopSignals {
    phase: watch::Sender<Phase>,
    received: watch::Receiver<&'static str>,
}

impl StopSignals {
    /// Handles signals from now on. Until [`node_is_up`](Self::node_is_up) is called, the first one
    /// ends the process, which is as safe as a crash.
    pub(super) fn listen() -> Result<Self> {
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_all().build().context("can't start a timer")?;
        let (phase, phases) = watch::channel(Phase::Starting);
        let (sender, received) = watch::channel("");
        let signals = runtime.block_on(async { Signals::new() }).context("can't handle signals")?;
        thread::Builder::new()
            .name("signals".to_owned())
            .spawn(move || forward(&runtime, signals, &sender, phases))
            .context("can't start a thread for signals")?;
        Ok(Self { phase, received })
    }

    /// From now on, signals are returned by [`next`](Self::next).
    pub(super) fn node_is_up(&self) {
        self.phase.send_replace(Phase::Running);
    }

    /// Waits for the next signal, and returns its name.
    pub(super) async fn next(&mut self) -> &'static str {
        if self.received.changed().await.is_err() {
            std::future::pending::<()>().await; // the thread never ends before the process
        }
        *self.received.borrow_and_update()
    }

    /// Limits the time for stopping to [`LONGEST_STOP`], or to a shorter one after another signal. A
    /// signal has the same effect.
    ///
    /// While it stops, the node waits for its disk. No acknowledged write is lost: it was durable
    /// before it was acknowledged, and the next start reads the journal as after a crash.
    pub(super) fn limit_stop(&self) {
        self.phase.send_replace(Phase::Stopping);
    }
}

fn forward(
    runtime: &Runtime,
    mut signals: Signals,
    sender: &watch::Sender<&'static str>,
    mut phases: watch::Receiver<Phase>,
) {
    runtime.block_on(async {
        // The stop begins here with the first signal, so that a second one counts however soon it comes.
        let first = tokio::select! {
            biased;
            _ = phases.wait_for(|phase| *phase == Phase::Stopping) => None,
            signal = signals.next() => Some(signal),
        };
        if let Some(signal) = first {
            if *phases.borrow() == Phase::Starting {
                tracing::info!("stopping before the node is up: {signal}");
                exit(0);
            }
            sender.send_replace(signal);
        }
        let reason = match timeout(LONGEST_STOP, signals.next()).await {
            Ok(signal) => {
                sender.send_replace(signal);
                sleep(CLOSE_TIMEOUT).await;
                signal
            }
            Err(_) => "the time limit was exceeded",
        };
        tracing::warn!(
            "exiting before the journal was closed: {reason}. No acknowledged write is lost. If this happens again, \
             check the disk"
        );
        exit(1)
    })
}

/// Handlers of the operating system's signals.
#[cfg(unix)]
struct Signals {
    terminate: tokio::signal::unix::Signal,
    interrupt: tokio::signal::unix::Signal,
    hang_up: tokio::signal::unix::Signal,
    /// Whether the node was started from a terminal, and stops when that is closed.
    has_terminal: bool,
}

#[cfg(unix)]
impl Signals {
    fn new() -> io::Result<Self> {
        use tokio::signal::unix::{SignalKind, signal};
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hang_up: signal(SignalKind::hangup())?,
            // `nohup` redirects at least one of them, so that SIGHUP does not stop the node.
            has_terminal: io::stdin().is_terminal() && io::stderr().is_terminal(),
        })
    }

    /// Waits for the next signal that asks the node to stop. SIGHUP does so only if the node's
    /// terminal was closed; services receive it as a request to reload their settings.
    async fn next(&mut self) -> &'static str {
        loop {
            tokio::select! {
                _ = self.terminate.recv() => return "SIGTERM",
                _ = self.interrupt.recv() => return "SIGINT",
                _ = self.hang_up.recv() => {
                    // A closing terminal may send several: only the first one counts.
                    if std::mem::take(&mut self.has_terminal) {
                        return "SIGHUP";
                    }
                    tracing::info!(
                        "SIGHUP is ignored: changed certificates are used within seconds, and other settings need a restart"
                    );
                }
            }
        }
    }
}

/// Handler of Ctrl-C.
#[cfg(not(unix))]
struct Signals;

#[cfg(not(unix))]
impl Signals {
    fn new() -> io::Result<Self> {
        Ok(Self)
    }

    async fn next(&mut self) -> &'static str {
        match tokio::signal::ctrl_c().await {
            Ok(()) => "Ctrl-C",
            Err(_) => std::future::pending().await,
        }
    }
}
