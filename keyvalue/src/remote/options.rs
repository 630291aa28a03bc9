//! Settings of a [`RemoteBackend`](super::RemoteBackend).

use std::fmt;
use std::num::NonZeroUsize;
use std::time::Duration;

use redis::io::tcp::TcpSettings;
use redis::{Client, ClientTlsConfig, ConnectionAddr, IntoConnectionInfo, RedisResult, TlsCertificates};

/// Where a cluster is, and how to use it.
#[derive(Clone)]
pub struct RemoteOptions {
    addresses: Vec<String>,
    authority: Option<Vec<u8>>,
    certificate: Option<ClientTlsConfig>,
    /// The user and the password.
    pub(super) login: Option<(String, String)>,
    pub(super) local_reads: bool,
    pub(super) connections: usize,
    pub(super) timeout: Duration,
}

/// Why a [`RemoteBackend`](super::RemoteBackend) can't be made.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SetupError {
    /// The list of addresses is empty.
    #[error("the list of addresses is empty: expected the client address of at least one node")]
    NoAddresses,
    /// An address is invalid.
    #[error("expected an address such as 10.0.0.1:6391 or redis://10.0.0.1:6391, got {0:?}")]
    Address(String),
    /// The certificates can't be used.
    #[error("TLS can't be set up: {0}")]
    Tls(String),
    /// The system starts no more threads.
    #[error("the thread of a connection can't be started")]
    Thread(#[source] std::io::Error),
}

impl RemoteOptions {
    /// The client addresses of some or all nodes, as `host:port` or as URLs such as
    /// `redis://user:password@host:port`.
    pub fn new(addresses: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        Self {
            addresses: addresses.into_iter().map(|address| address.as_ref().trim().to_owned()).collect(),
            authority: None,
            certificate: None,
            login: None,
            local_reads: false,
            connections: 16,
            timeout: Duration::from_secs(10),
        }
    }

    /// Logs in with a password. A cluster without other users has the user `default`.
    #[must_use]
    pub fn login(self, user: impl Into<String>, password: impl Into<String>) -> Self {
        Self { login: Some((user.into(), password.into())), ..self }
    }

    /// Uses TLS, and trusts the authority in this content of `ca.pem`.
    #[must_use]
    pub fn tls(self, authority: impl Into<Vec<u8>>) -> Self {
        Self { authority: Some(without_bom(authority.into())), ..self }
    }

    /// Uses TLS, and logs in with the contents of a certificate's PEM file and of its key's.
    #[must_use]
    pub fn certificate(self, certificate: impl Into<Vec<u8>>, key: impl Into<Vec<u8>>) -> Self {
        Self {
            certificate: Some(ClientTlsConfig {
                client_cert: without_bom(certificate.into()),
                client_key: without_bom(key.into()),
            }),
            ..self
        }
    }

    /// Lets the node that is asked answer from its own state. Reads then work without a majority,
    /// and may return old values. `increment` and `swap` stay atomic.
    #[must_use]
    pub fn local_reads(self) -> Self {
        Self { local_reads: true, ..self }
    }

    /// The number of operations at a time; others wait. Each takes a connection, a session and a
    /// thread. The default is 16.
    #[must_use]
    pub fn connections(self, count: NonZeroUsize) -> Self {
        Self { connections: count.get(), ..self }
    }

    /// How long an operation may wait and be repeated before it fails. The default is 10 s, and the
    /// maximum a day.
    #[must_use]
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout: timeout.min(Duration::from_hours(24)), ..self }
    }

    /// A client for each address.
    pub(super) fn clients(&self) -> Result<Vec<Client>, SetupError> {
        if self.addresses.is_empty() {
            return Err(SetupError::NoAddresses);
        }
        if self.authority.as_ref().is_some_and(|pem| !String::from_utf8_lossy(pem).contains("BEGIN CERTIFICATE")) {
            return Err(SetupError::Tls("expected the content of the authority's PEM file, such as ca.pem".into()));
        }
        self.addresses.iter().map(|address| self.client(address)).collect()
    }

    fn client(&self, address: &str) -> Result<Client, SetupError> {
        // What stands before an `@` may be a password.
        let invalid = || SetupError::Address(address.rsplit('@').next().unwrap_or_default().to_owned());
        let url = if address.contains("://") { address.to_owned() } else { format!("redis://{address}") };
        let node = url.into_connection_info().map_err(|_| invalid())?;
        let node = node.set_tcp_settings(TcpSettings::default().set_nodelay(true));
        let (host, port, wants_tls) = match node.addr().clone() {
            ConnectionAddr::Tcp(host, port) => (host, port, self.authority.is_some() || self.certificate.is_some()),
            ConnectionAddr::TcpTls { host, port, .. } => (host, port, true),
            _ => return Err(invalid()),
        };
        if !wants_tls {
            return Client::open(node).map_err(|_| invalid());
        }
        let node = node.set_addr(ConnectionAddr::TcpTls { host, port, insecure: false, tls_params: None });
        self.with_tls(node).map_err(|error| SetupError::Tls(error.to_string()))
    }

    fn with_tls(&self, node: redis::ConnectionInfo) -> RedisResult<Client> {
        // The client uses the default provider of the process, and panics if the host is built with
        // two and has chosen none. One that the host has chosen stays.
        let _ = (*amaters_cluster::tls::provider()).clone().install_default();
        let certificates = TlsCertificates { client_tls: self.certificate.clone(), root_cert: self.authority.clone() };
        Client::build_with_tls(node, certificates)
    }
}

/// Some editors start a file with a byte order mark, which hides the first line of PEM.
fn without_bom(pem: Vec<u8>) -> Vec<u8> {
    pem.strip_prefix("\u{feff}".as_bytes()).map(<[u8]>::to_vec).unwrap_or(pem)
}

/// Shows no addresses, passwords or keys: an address may include a password.
impl fmt::Debug for RemoteOptions {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut options = formatter.debug_struct("RemoteOptions");
        options.field("local_reads", &self.local_reads).field("connections", &self.connections);
        options.field("timeout", &self.timeout).finish_non_exhaustive()
    }
}
