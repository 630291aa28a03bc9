//! TLS 1.3 between nodes, and for their clients.
//!
//! Nodes, operators and clients identify themselves with certificates of the cluster's own
//! authority. A URI name in each certificate contains the identity:
//!
//! | name | owner | permissions |
//! |---|---|---|
//! | `ukehi://CLUSTER/node/ID` | a node | connect as that node, and list the members |
//! | `ukehi://CLUSTER/operator/NAME` | an operator | full access to the ports for clients and administrators |
//!
//! A node checks this name before it reads any data: see [`Tls::accept`] and [`Tls::dial`]. Nodes
//! ignore each other's host names; certificates contain them for other programs.
//!
//! ```
//! use amaters_cluster::tls::{NewCertificates, Tls, TlsFiles};
//! use amaters_cluster::{NodeId, RaftConfig, RaftNode};
//!
//! # let dir = tempfile::tempdir()?;
//! # let dir = dir.path().join("certs");
//! // Once, on one machine: `ukehi cert create` does the same.
//! let nodes = vec![(NodeId(1), vec!["10.0.0.1".to_owned()])];
//! NewCertificates { cluster: "prod".to_owned(), nodes, ..NewCertificates::default() }.create(&dir)?;
//!
//! let files = TlsFiles { ca: dir.join("ca.pem"), cert: dir.join("node-1.pem"), key: dir.join("node-1.key") };
//! let node = RaftNode::builder(RaftConfig::new(1, vec![1])).cluster("prod").tls(Tls::open(files)?).start()?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! The files are checked for changes every second. New certificates apply to new connections, and
//! existing ones continue. Sessions are not resumed, so each connection needs a certificate that is
//! still valid.

mod config;
mod create;
mod error;
mod identity;
mod reload;
mod socket;
#[cfg(test)]
mod tests;

use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use amaters_cluster_core::NodeId;
use prometheus::IntGauge;
use rustls::CommonState;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

pub use config::TlsFiles;
pub use create::{NewCertificates, renew_certificates};
pub use error::{CertificateRejection, HandshakeError, TlsError};
pub use identity::{Identity, Role};
pub use socket::{Secured, Socket};

use config::TlsConfigs;
use identity::CertificateNames;

/// The former name of [`CertificateRejection`].
#[deprecated(since = "0.2.1", note = "renamed to `CertificateRejection`")]
pub type Distrust = CertificateRejection;

/// A certificate that expires within this time causes a warning.
pub const EXPIRES_SOON: Duration = Duration::from_secs(30 * 24 * 3600);

/// A program's certificate, and the authorities that it trusts. Clones share their state.
#[derive(Clone, Debug)]
pub struct Tls(Arc<SharedTls>);

#[derive(Debug)]
struct SharedTls {
    files: TlsFiles,
    /// The identity in the certificate, which never changes.
    identity: Identity,
    now: RwLock<Arc<TlsConfigs>>,
    expires: IntGauge,
}

/// Which peers may connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admit {
    /// Nodes of the cluster.
    Nodes,
    /// Nodes and operators of the cluster.
    Members,
    /// Everyone. Peers that send a certificate must be nodes or operators of the cluster.
    Anybody,
}

impl Tls {
    /// Loads the files, and checks them for changes from then on.
    ///
    /// # Errors
    /// A file can't be read or parsed, other users can read the key, or peers would reject the
    /// certificate.
    pub fn open(files: TlsFiles) -> Result<Self, TlsError> {
        let text = files.read()?;
        let loaded = text.load(&files)?;
        let expires = IntGauge::new(
            "amaters_cluster_certificate_expiry_timestamp_seconds",
            "When the certificate that this node shows expires, in seconds of Unix time",
        );
        let expires = expires.map_err(|error| TlsError::Cryptography(error.to_string()))?;
        let identity = loaded.identity.clone();
        let shared = Arc::new(SharedTls { files, identity, now: RwLock::new(Arc::new(loaded)), expires });
        reload::begin(&shared, text.fingerprint())?;
        Ok(Self(shared))
    }

    /// The identity in the certificate.
    #[must_use]
    pub fn identity(&self) -> &Identity {
        &self.0.identity
    }

    /// How long the current certificate is still valid; zero once it has expired.
    #[must_use]
    pub fn holds_for(&self) -> Duration {
        self.0.holds_for()
    }

    /// The paths of the files.
    #[must_use]
    pub fn files(&self) -> &TlsFiles {
        &self.0.files
    }

    /// Registers a metric with the certificate's expiry time.
    ///
    /// # Errors
    /// The registry already has a metric of this name.
    pub fn register(&self, registry: &prometheus::Registry) -> prometheus::Result<()> {
        registry.register(Box::new(self.0.expires.clone()))
    }

    /// Rejects a certificate that belongs to another node.
    pub(crate) fn check_owner(&self, cluster: &str, id: NodeId) -> Result<(), TlsError> {
        let (certificate, came) = (self.0.files.cert.clone(), self.0.identity.clone());
        let expected = Identity::node(cluster, id);
        if came == expected { Ok(()) } else { Err(TlsError::WrongOwner { certificate, came, expected }) }
    }

    /// Performs the TLS handshake with a client, and returns its identity, which is `None` only
    /// with [`Admit::Anybody`]. A client that does not speak TLS receives `hint`, written in the
    /// port's own protocol.
    ///
    /// The caller should set a time limit, since this waits for the peer.
    ///
    /// # Errors
    /// The peer does not speak TLS, or its certificate does not allow the connection.
    pub async fn accept(
        &self,
        mut tcp: TcpStream,
        admit: Admit,
        hint: &[u8],
    ) -> Result<(Socket, Option<Identity>), HandshakeError> {
        let mut first = [0];
        if tcp.peek(&mut first).await.map_err(HandshakeError::Io)? == 0 {
            return Err(HandshakeError::Ended);
        }
        if first[0] != HANDSHAKE {
            let _ = tcp.write_all(hint).await; // the error matters more than the hint
            drain(tcp).await;
            return Err(HandshakeError::Plain);
        }
        let now = self.0.now();
        let config = if admit == Admit::Anybody { &now.accept_anybody } else { &now.accept };
        let tls = match TlsAcceptor::from(Arc::clone(config)).accept(tcp).into_fallible().await {
            Ok(tls) => TlsStream::Server(tls),
            Err((error, tcp)) => {
                drain(tcp).await;
                return Err(error.into());
            }
        };
        match self.0.owner(tls.get_ref().1, admit) {
            Ok(came) => Ok((Socket::from(tls), came)),
            Err(error) => {
                drain(tls).await;
                Err(error)
            }
        }
    }

    /// Performs the TLS handshake with a node, and returns its id.
    ///
    /// The caller should set a time limit, since this waits for the peer.
    ///
    /// # Errors
    /// The peer does not speak TLS, or is not a node of the cluster. If it rejects this side's
    /// certificate, the error may appear only on a later read.
    pub async fn dial(&self, tcp: TcpStream) -> Result<(Socket, NodeId), HandshakeError> {
        let address = tcp.peer_addr().map_err(HandshakeError::Io)?;
        let connector = TlsConnector::from(Arc::clone(&self.0.now().dial));
        let tls = TlsStream::Client(connector.connect(ServerName::from(address.ip()), tcp).await?);
        match self.0.owner(tls.get_ref().1, Admit::Nodes)? {
            Some(Identity { role: Role::Node(id), .. }) => Ok((Socket::from(tls), id)),
            _ => Err(HandshakeError::NoCertificate),
        }
    }
}

impl SharedTls {
    fn now(&self) -> Arc<TlsConfigs> {
        Arc::clone(&self.now.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// The identity in the peer's certificate, if `admit` allows it.
    fn owner(&self, connection: &CommonState, admit: Admit) -> Result<Option<Identity>, HandshakeError> {
        let Some(certificate) = connection.peer_certificates().and_then(<[_]>::first) else {
            return if admit == Admit::Anybody { Ok(None) } else { Err(HandshakeError::NoCertificate) };
        };
        let names = CertificateNames::of(certificate);
        let (uris, came) = names.map_or_else(Default::default, |names| (names.uris, names.identity));
        let came = came.ok_or(HandshakeError::Distrusted(CertificateRejection::Nameless(uris)))?;
        let cluster = &self.identity.cluster;
        let is_welcome = match came.role {
            Role::Node(_) => true,
            Role::Operator(_) => admit != Admit::Nodes,
            Role::Authority => false,
        };
        if is_welcome && came.cluster == *cluster {
            return Ok(Some(came));
        }
        let whom = if admit == Admit::Nodes { "a node" } else { "a node or an operator" };
        Err(HandshakeError::Unwelcome { came, expected: format!("{whom} of cluster {cluster}") })
    }
}

/// The first byte of a TLS connection: the type of a handshake record.
pub(crate) const HANDSHAKE: u8 = 0x16;

/// For how long, and how many bytes, a rejected connection is still read. Closing it with unread
/// bytes would send a reset, and the peer might lose the reason.
const LINGER: Duration = Duration::from_millis(500);
const LINGER_BYTES: u64 = 64 << 10;

async fn drain(mut stream: impl AsyncRead + AsyncWrite + Unpin) {
    if stream.shutdown().await.is_ok() {
        let (mut rest, mut nowhere) = (stream.take(LINGER_BYTES), tokio::io::sink());
        let _ = timeout(LINGER, tokio::io::copy(&mut rest, &mut nowhere)).await; // the connection is closed either way
    }
}

/// The cryptography provider of this library, for other TLS code in the same program.
#[must_use]
pub fn provider() -> Arc<rustls::crypto::CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}
