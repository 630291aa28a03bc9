//! The listening ports of a node.

use std::io;
use std::net::{IpAddr, SocketAddr};

use anyhow::{Result, anyhow};
use tokio::net::{TcpListener, TcpSocket};

use crate::cli::options::StartOptions;

/// A node's ports.
pub(super) struct NodePorts {
    pub(super) peers: TcpListener,
    pub(super) clients: ReservedPort,
    pub(super) admin: TcpListener,
    pub(super) http: Option<TcpListener>,
}

impl NodePorts {
    pub(super) async fn bind(options: &StartOptions) -> Result<Self> {
        Ok(Self {
            peers: bind("listen", options.listen).await?,
            clients: ReservedPort::reserve(options.client)?,
            admin: bind("admin", options.admin).await?,
            http: match options.http {
                Some(address) => Some(bind("http", address).await?),
                None => None,
            },
        })
    }
}

/// The reserved port for clients. Connections are refused until it is opened.
pub(super) struct ReservedPort {
    socket: TcpSocket,
    address: SocketAddr,
}

/// Maximum number of connections that the system queues before they are accepted.
const BACKLOG: u32 = 1024;

impl ReservedPort {
    fn reserve(address: SocketAddr) -> Result<Self> {
        let bound = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }.and_then(|socket| {
            #[cfg(unix)]
            socket.set_reuseaddr(true)?; // connections of an earlier process may still be in TIME_WAIT
            socket.bind(address)?;
            Ok(socket)
        });
        let socket = bound.map_err(|error| explain("client", address, &error))?;
        Ok(Self { socket, address })
    }

    pub(super) fn open(self) -> Result<TcpListener> {
        self.socket.listen(BACKLOG).map_err(|error| explain("client", self.address, &error))
    }
}

/// Admin address for other machines; empty if the port is local. If the port listens on all
/// addresses, the host is the one for other nodes.
pub(super) fn for_operators(admin: SocketAddr, advertise: &str) -> String {
    let host = advertise.rsplit_once(':').map_or(advertise, |(host, _)| host);
    let is_local = |host: &str| {
        host == "localhost" || host.trim_matches(['[', ']']).parse().is_ok_and(|host: IpAddr| host.is_loopback())
    };
    match admin.ip() {
        ip if ip.is_unspecified() => format!("{host}:{}", admin.port()),
        ip if ip.is_loopback() && !is_local(host) => String::new(),
        _ => admin.to_string(),
    }
}

async fn bind(flag: &str, address: SocketAddr) -> Result<TcpListener> {
    TcpListener::bind(address).await.map_err(|error| explain(flag, address, &error))
}

fn explain(flag: &str, address: SocketAddr, error: &io::Error) -> anyhow::Error {
    match error.kind() {
        io::ErrorKind::AddrInUse => {
            anyhow!("{address} is in use: stop the other process, or choose another port with --{flag}")
        }
        io::ErrorKind::PermissionDenied => {
            anyhow!("no permission to listen at {address}: choose a port above 1023 with --{flag}")
        }
        _ => anyhow!("can't listen at {address} ({error}): choose an address of this machine with --{flag}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_admin_address_for_other_nodes_is_reachable() {
        for (admin, advertise, told) in [
            ("127.0.0.1:8091", "127.0.0.1:7101", "127.0.0.1:8091"),
            ("10.0.0.1:8091", "10.0.0.1:7101", "10.0.0.1:8091"),
            ("0.0.0.0:8091", "node-1.example:7101", "node-1.example:8091"),
            ("[::]:8091", "[fd00::1]:7101", "[fd00::1]:8091"),
            ("127.0.0.1:8091", "10.0.0.1:7101", ""),
        ] {
            assert_eq!(for_operators(admin.parse().unwrap(), advertise), told, "{admin}, {advertise}");
        }
    }
}
