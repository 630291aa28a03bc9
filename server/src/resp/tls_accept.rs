//! TLS handshakes with clients.

use std::time::Duration;

use amaters_cluster::tls::{Admit, Identity, Socket, Tls};
use amaters_cluster::transport::{ConnectionLimit, ConnectionSlot};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::close::CloseReason;

/// Maximum number of connections that have not finished the TLS handshake or the login. The oldest
/// is closed for a new one. Each may use 64 KiB. Unit tests have both ends of each connection, and
/// may be limited to 1,024 files.
pub(super) const MAX_UNAUTHENTICATED: usize = if cfg!(test) { 128 } else { 512 };

/// Time limit for the TLS handshake.
const HANDSHAKE: Duration = Duration::from_secs(5);

/// Reply to a client that does not use TLS.
const HINT: &[u8] = b"-ERR this port speaks TLS: connect with rediss:// or redis-cli --tls\r\n";

/// Accepts connections, and tracks those without a login.
#[derive(Clone, Debug)]
pub(super) struct TlsAcceptor {
    tls: Option<Tls>,
    unauthenticated: ConnectionLimit,
}

impl TlsAcceptor {
    pub(super) fn new(tls: Option<Tls>) -> Self {
        Self { tls, unauthenticated: ConnectionLimit::new(MAX_UNAUTHENTICATED) }
    }

    /// Number of connections without a login.
    pub(super) fn unauthenticated(&self) -> usize {
        self.unauthenticated.len()
    }

    /// Performs the TLS handshake if the port uses TLS. Returns the client's certificate, and the
    /// connection's slot until the login.
    pub(super) async fn pass(
        &self,
        stream: TcpStream,
    ) -> Result<(Socket, Option<Identity>, ConnectionSlot), CloseReason> {
        let mut place = self.unauthenticated.enter();
        let Some(tls) = &self.tls else { return Ok((Socket::Plain(stream), None, place)) };
        tokio::select! {
            agreed = timeout(HANDSHAKE, tls.accept(stream, Admit::Anybody, HINT)) => match agreed {
                Ok(agreed) => agreed.map(|(socket, identity)| (socket, identity, place)).map_err(CloseReason::from),
                Err(_) => Err(CloseReason::SlowHandshake(HANDSHAKE)),
            },
            () = place.evicted() => Err(CloseReason::TooManyUnauthenticated(MAX_UNAUTHENTICATED)),
        }
    }
}
