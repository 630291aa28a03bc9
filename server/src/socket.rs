//! Ports, and socket options of connections.

use std::io;
use std::net::SocketAddr;

use amaters_cluster::tls::{Socket, Tls};
use socket2::SockRef;
use tokio::net::TcpListener;

use crate::apps::AdminApi;
use crate::resp::Access;

/// A listening port, with or without TLS.
#[derive(Debug)]
pub struct Port {
    pub(crate) listener: TcpListener,
    pub(crate) tls: Option<Tls>,
    pub(crate) access: Access,
    /// The routes for apps, if this is the admin port of the program.
    pub(crate) apps: Option<AdminApi>,
}

impl Port {
    /// A port that uses TLS if there is a certificate. Its only user is `default`, unless
    /// [`with`](Self::with) sets others.
    #[must_use]
    pub fn new(listener: TcpListener, tls: Option<Tls>) -> Self {
        let access = Access::new(tls.is_some());
        Self { listener, tls, access, apps: None }
    }

    /// Clients authenticate as the users of `access`, instead of only as `default`.
    #[must_use]
    pub fn with(self, access: Access) -> Self {
        Self { access, ..self }
    }

    pub(crate) fn with_apps(self, apps: AdminApi) -> Self {
        Self { apps: Some(apps), ..self }
    }

    pub(crate) fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

/// Without TLS.
impl From<TcpListener> for Port {
    fn from(listener: TcpListener) -> Self {
        Self::new(listener, None)
    }
}

/// Whether the peer has sent nothing more and has not closed the connection. Asks the operating
/// system, which may know more than the async runtime.
pub(crate) fn is_silent(socket: &Socket) -> bool {
    socket.is_silent()
}

/// Delays further output until the connection is closed, so that the last reply and the end of the
/// connection are sent in one packet. A client that has read the last reply then knows at once that
/// the connection has ended.
pub(crate) fn send_with_end(socket: &Socket) {
    #[cfg(any(target_os = "android", target_os = "linux"))]
    let _ = SockRef::from(socket.tcp()).set_tcp_cork(true); // if this fails, the end is sent a moment later
    #[cfg(not(any(target_os = "android", target_os = "linux")))]
    let _ = socket;
}
