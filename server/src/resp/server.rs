//! Accepts connections up to their maximum number.

use std::io::{self, ErrorKind, Write as _};
use std::iter;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use amaters_cluster_core::FeatureLevel;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, sleep, timeout_at};
use tracing::{debug, error, warn};

use super::acl::{Access, Login};
use super::backend::Backend;
use super::clients::Clients;
use super::close::CloseReason;
use super::connection::Connection;
use super::connection_state::ConnectionState;
use super::cursors::ScanCursors;
use super::line_limit::LineLimit;
use super::long_reads::LongReads;
use super::memory_budget::MemoryBudget;
use super::metrics::RespMetrics;
use super::session_quota::SessionQuota;
use super::tls_accept::TlsAcceptor;
use crate::changes::Feed;
use crate::socket::Port;

/// Limits for client connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RespLimits {
    /// Maximum number of connections (default 10,000), without those that have not logged in.
    /// Further connections get an error and are closed.
    pub max_connections: usize,
    /// Maximum idle time between requests (default 300 s).
    pub idle_timeout: Duration,
    /// Maximum time from the first to the last byte of a request (default 30 s).
    pub request_timeout: Duration,
    /// Maximum time for a client to read each MiB of its replies (default 30 s).
    pub write_timeout: Duration,
    /// Maximum size of a request in bytes (default 16 MiB).
    pub max_request_bytes: usize,
    /// Maximum size of the incomplete large requests of all connections in bytes, up to 4 GiB
    /// (default 256 MiB). The first 64 KiB of each request don't count. A connection that would
    /// exceed it is closed.
    pub max_buffered_bytes: usize,
    /// Maximum size of the unread replies of all connections in bytes, up to 4 GiB (default 256
    /// MiB); for reads and for writes each. The first 16 KiB of each connection don't count.
    pub max_answer_bytes: usize,
    /// Maximum time that a command waits for memory for its reply (default 5 s).
    pub answer_timeout: Duration,
    /// Maximum number of stored scan cursors (default 4,096). Beyond it, old ones are evicted, and
    /// their scans have to begin again.
    pub max_cursors: usize,
}

impl Default for RespLimits {
    fn default() -> Self {
        Self {
            max_connections: 10_000,
            idle_timeout: Duration::from_secs(300),
            request_timeout: Duration::from_secs(30),
            write_timeout: Duration::from_secs(30),
            max_request_bytes: 16 << 20,
            max_buffered_bytes: 256 << 20,
            max_answer_bytes: 256 << 20,
            answer_timeout: Duration::from_secs(5),
            max_cursors: 4096,
        }
    }
}

/// Serves clients until `shutdown` becomes true or its sender is dropped. Then it accepts no new
/// connections, and returns once all have ended. The port uses TLS if it has a certificate.
///
/// A client reconnects if a connection ends between two requests, but reports an error if it ends
/// during one. So during shutdown each connection is served until the client has sent nothing after
/// a reply, and ends together with that reply. Connections that are idle for a second end, too.
/// After 3 s, connections end with their next reply even if more requests have arrived, and after
/// 2.5 s more the remaining ones are aborted.
pub async fn serve<B: Backend>(
    port: impl Into<Port>,
    backend: B,
    feed: Feed,
    limits: RespLimits,
    metrics: Arc<RespMetrics>,
    mut shutdown: watch::Receiver<bool>,
) {
    let Port { listener, tls, access, .. } = port.into();
    let server = Arc::new(Server { backend, shared: ServerState::new(feed, limits, metrics, access) });
    let (acceptor, (farewell, _)) = (TlsAcceptor::new(tls), watch::channel(None));
    let mut connections = JoinSet::new();
    let mut ids = 1..;
    let mut take_in = |connections: &mut JoinSet<_>, stream: TcpStream, remote| {
        if connections.len() >= server.shared.limits.max_connections + acceptor.unauthenticated() {
            return server.shared.turn_away(stream, remote);
        }
        let session = {
            let (id, local) = (ids.next().unwrap_or(u64::MAX), stream.local_addr().unwrap_or(remote));
            ConnectionState::new(id, remote, local, &server.shared.clients, Login::begin(&server.shared.access, None))
        };
        set_up(&stream, remote);
        server.shared.metrics.opened();
        let (server, acceptor, farewell) = (server.clone(), acceptor.clone(), farewell.subscribe());
        connections.spawn(async move {
            match acceptor.pass(stream).await {
                Ok(known) => Connection::new(server, known, session, farewell).serve().await,
                Err(close) => (remote, close),
            }
        });
    };
    loop {
        let accepted = tokio::select! {
            biased;
            () = ended(&mut shutdown) => break,
            Some(ended) = connections.join_next() => {
                server.shared.account(ended);
                continue;
            }
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((stream, remote)) => take_in(&mut connections, stream, remote),
            Err(error) if error.kind() == ErrorKind::ConnectionAborted => {}
            Err(error) => {
                warn!(%error, "can't accept client connections: check the limit of open files");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
    // Closing the port would reset connections that the system has already accepted, so they are
    // served first.
    for (stream, remote) in last_arrivals(listener) {
        take_in(&mut connections, stream, remote);
    }
    let leave_by = Instant::now() + FAREWELL;
    farewell.send_replace(Some(leave_by));
    let all_ended = timeout_at(leave_by + GRACE, async {
        while let Some(ended) = connections.join_next().await {
            server.shared.account(ended);
        }
    });
    if all_ended.await.is_err() {
        connections.abort_all();
        while let Some(ended) = connections.join_next().await {
            server.shared.account(ended);
        }
    }
}

/// Time for which a connection with continuous requests is still served when the node stops.
const FAREWELL: Duration = Duration::from_secs(3);
/// Additional time for the last replies: longer than a request may take.
const GRACE: Duration = Duration::from_millis(2500);
/// Wait after a failed accept, mostly for lack of file descriptors: an immediate retry would fail
/// again.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Idle time before the first TCP keep-alive probe.
const KEEP_ALIVE_AFTER: Duration = Duration::from_secs(60);
/// Interval between further probes.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);

/// State shared by all connections.
#[derive(Debug)]
pub(super) struct Server<B> {
    pub(super) backend: B,
    pub(super) shared: ServerState,
}

/// The part of the shared state that commands can access.
#[derive(Debug)]
pub(super) struct ServerState {
    pub(super) access: Access,
    pub(super) feed: Feed,
    pub(super) limits: RespLimits,
    pub(super) metrics: Arc<RespMetrics>,
    pub(super) cursors: ScanCursors,
    pub(super) clients: Clients,
    /// Memory for large requests.
    pub(super) requests: MemoryBudget,
    /// Memory for replies to reads.
    pub(super) answers: MemoryBudget,
    /// Memory for values that writes return. It is reserved before the writes are applied, since
    /// their replies can't be requested again.
    pub(super) old_values: MemoryBudget,
    pub(super) long_reads: LongReads,
    pub(super) session_quota: SessionQuota,
    /// Log lines about `FLUSHALL` and `FLUSHDB`.
    pub(super) flush_lines: LineLimit,
    /// Log lines about changes of users.
    pub(super) user_lines: LineLimit,
    pub(super) started: Instant,
    /// The highest [`FeatureLevel`] that the cluster is known to support.
    level: AtomicU64,
}

impl ServerState {
    pub(super) fn new(feed: Feed, limits: RespLimits, metrics: Arc<RespMetrics>, access: Access) -> Self {
        let cursors = ScanCursors::new(limits.max_cursors);
        let requests = MemoryBudget::new(limits.max_buffered_bytes);
        let [answers, old_values] = [(); 2].map(|()| MemoryBudget::new(limits.max_answer_bytes));
        let clients = Clients::default();
        Self {
            access,
            feed,
            limits,
            metrics,
            cursors,
            clients,
            requests,
            answers,
            old_values,
            long_reads: LongReads::default(),
            session_quota: SessionQuota::default(),
            flush_lines: LineLimit::default(),
            user_lines: LineLimit::default(),
            started: Instant::now(),
            level: AtomicU64::new(0),
        }
    }

    pub(super) fn level(&self) -> FeatureLevel {
        FeatureLevel(self.level.load(Ordering::Relaxed))
    }

    /// Raises the known feature level, which never decreases.
    pub(super) fn rise_to(&self, level: FeatureLevel) {
        self.level.fetch_max(level.0, Ordering::Relaxed);
    }

    /// Records the end of a connection.
    fn account(&self, ended: Result<(SocketAddr, CloseReason), JoinError>) {
        match ended {
            Ok((remote, close)) => {
                debug!(%remote, reason = close.reason(), "a client connection ended: {close}");
                self.metrics.closed(&close);
            }
            Err(failure) if failure.is_cancelled() => self.metrics.closed(&CloseReason::Shutdown),
            Err(failure) => {
                error!(%failure, "a client connection failed unexpectedly");
                self.metrics.closed(&CloseReason::Panicked);
            }
        }
    }

    fn turn_away(&self, stream: TcpStream, remote: SocketAddr) {
        let close = CloseReason::TooMany(self.limits.max_connections);
        debug!(%remote, reason = close.reason(), "a client connection was rejected: {close}");
        self.metrics.refused(&close);
        // The send buffer is empty, so this write neither blocks nor is partial.
        if let Ok(mut stream) = stream.into_std() {
            let _ = stream.write(b"-ERR max number of clients reached\r\n");
        }
    }
}

/// Closes the port. Returns the connections that the system has already accepted.
fn last_arrivals(listener: TcpListener) -> Vec<(TcpStream, SocketAddr)> {
    let accept = |listener: &std::net::TcpListener| -> io::Result<(TcpStream, SocketAddr)> {
        let (stream, remote) = listener.accept()?;
        stream.set_nonblocking(true)?;
        Ok((TcpStream::from_std(stream)?, remote))
    };
    // The listener is non-blocking: the first error means that no connection is left.
    listener.into_std().map_or_else(|_| Vec::new(), |port| iter::from_fn(|| accept(&port).ok()).collect())
}

/// Completes when the node stops.
async fn ended(shutdown: &mut watch::Receiver<bool>) {
    let _ = shutdown.wait_for(|ended| *ended).await;
}

/// Disables Nagle's algorithm, and enables TCP keep-alive to detect dead clients.
fn set_up(stream: &TcpStream, remote: SocketAddr) {
    let keep_alive = TcpKeepalive::new().with_time(KEEP_ALIVE_AFTER).with_interval(KEEP_ALIVE_INTERVAL);
    if let Err(error) = stream.set_nodelay(true).and_then(|()| SockRef::from(stream).set_tcp_keepalive(&keep_alive)) {
        debug!(%remote, %error, "can't set the options of a client's socket");
    }
}
