//! The handshake: identifies node, cluster and protocol version of both sides. The [grammar](super)
//! is in the parent module.

use amaters_cluster_core::{ClusterId, NodeId};
use bytes::BufMut;
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::TransportConfig;
use super::close::CloseReason;
use crate::tls;

/// The first bytes of a connection. The line end detects transfers that convert text.
const MAGIC: [u8; 8] = *b"ukehi/p\n";

/// The length of magic and version.
const PREAMBLE_BYTES: usize = MAGIC.len() + 2;

/// The version of handshake and frames.
pub(super) const VERSION: u16 = 4;

/// The maximum length of cluster name and address in bytes, whose length is stored in one byte.
pub(super) const MAX_NAME_BYTES: usize = 255;

const ACCEPTED: u8 = 0;

/// The code that refuses a second process with a member's identity.
const SECOND_PROCESS: u8 = 9;

/// Why a node refuses a connection. The other side is told.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum Refusal {
    /// The protocol versions differ.
    #[error("it uses another version of the protocol")]
    Version,
    /// The nodes belong to different clusters.
    #[error("it belongs to another cluster")]
    WrongCluster,
    /// The connection was meant for another node.
    #[error("the connection was meant for another node")]
    WrongNode,
    /// The dialling node is not a known peer, and too many unknown ones are connected.
    #[error("the node does not know this one, and has too many connections to unknown nodes")]
    UnknownNode,
    /// Only one of the nodes encrypts its log. The other one could not read the entries, or would
    /// store them unencrypted.
    #[error("{}", if *.theirs { "it encrypts its log, and this node does not" } else { "it does not encrypt its \
        log, and this node does" })]
    Encryption {
        /// Whether the other side is the one that encrypts.
        theirs: bool,
    },
    /// Only one of the nodes uses TLS.
    #[error("it uses TLS, and this node does not")]
    Plain,
    /// The certificate of the dialling node belongs to another node.
    #[error("the certificate belongs to another node")]
    Certificate,
}

impl Refusal {
    const ALL: [Self; 8] = [
        Self::Version,
        Self::WrongCluster,
        Self::WrongNode,
        Self::UnknownNode,
        Self::Encryption { theirs: true },
        Self::Encryption { theirs: false },
        Self::Plain,
        Self::Certificate,
    ];

    fn code(self) -> u8 {
        match self {
            Self::Version => 1,
            Self::WrongCluster => 2,
            Self::WrongNode => 3,
            Self::UnknownNode => 4,
            Self::Encryption { theirs: true } => 5,
            Self::Encryption { theirs: false } => 6,
            Self::Plain => 7,
            Self::Certificate => 8,
        }
    }

    /// The same refusal from the other side's point of view.
    fn reversed(self) -> Self {
        match self {
            Self::Encryption { theirs } => Self::Encryption { theirs: !theirs },
            other => other,
        }
    }

    /// Advice for the operator.
    pub(super) fn advice(self) -> &'static str {
        match self {
            Self::Encryption { .. } => "Encrypt the logs of all nodes with the same keys, or none",
            Self::Plain => "Use TLS on all nodes, or on none",
            Self::Certificate => "Start each node with the certificate for its id",
            _ => "Compare cluster name, ids and addresses of the two nodes",
        }
    }

    /// The reason's label in metrics.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Version => "version",
            Self::WrongCluster => "wrong_cluster",
            Self::WrongNode => "wrong_node",
            Self::UnknownNode => "unknown_node",
            Self::Encryption { .. } => "encryption",
            Self::Plain => "plain",
            Self::Certificate => "certificate",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConnectionPurpose {
    /// Most envelopes.
    Main,
    /// Large envelopes that are not urgent, such as snapshots.
    Bulk,
}

impl ConnectionPurpose {
    pub(super) fn code(self) -> u8 {
        match self {
            Self::Main => 0,
            Self::Bulk => 1,
        }
    }

    fn of(code: u8) -> Option<Self> {
        [Self::Main, Self::Bulk].into_iter().find(|purpose| purpose.code() == code)
    }
}

/// The node that opened a connection, and the connection's purpose.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct PeerIdentity {
    pub(super) id: NodeId,
    /// The address where the node can be reached.
    pub(super) address: String,
    pub(super) purpose: ConnectionPurpose,
    /// Zeros if the node does not know its cluster's id.
    pub(super) cluster: ClusterId,
}

/// What this node sends about itself.
#[derive(Debug)]
pub(super) struct LocalIdentity<'a> {
    pub(super) cluster: &'a str,
    /// Zeros while the node does not know its cluster's id.
    pub(super) cluster_id: ClusterId,
    pub(super) id: NodeId,
    /// The address where other nodes can reach this node.
    pub(super) address: &'a str,
    /// The address of this node's administration port; empty if it has none.
    pub(super) admin: &'a str,
    /// Whether this node encrypts its log.
    pub(super) sealed: bool,
}

impl<'a> LocalIdentity<'a> {
    pub(super) fn of(config: &'a TransportConfig, cluster_id: ClusterId) -> Self {
        Self {
            cluster: &config.cluster,
            cluster_id,
            id: config.id,
            address: &config.address,
            admin: config.admin.own(),
            sealed: config.sealed,
        }
    }
}

/// Performs the handshake on the dialling side: introduces `own` to the node that should be `peer`.
///
/// Returns the address of that node's administration port, which is empty if it has none.
pub(super) async fn introduce<S>(
    stream: &mut S,
    own: &LocalIdentity<'_>,
    peer: NodeId,
    purpose: ConnectionPurpose,
) -> Result<String, CloseReason>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    stream.write_all(&hello(own, peer, purpose)).await.map_err(CloseReason::in_handshake)?;
    let version = version_of(&read::<PREAMBLE_BYTES, _>(stream).await?)?;
    if version != VERSION {
        return Err(CloseReason::OtherVersion { theirs: version });
    }
    let fixed = read::<10, _>(stream).await?;
    let (code, node, length) = (fixed[0], u64_at(&fixed[1..9]), usize::from(fixed[9]));
    let mut admin = vec![0; length + 4];
    stream.read_exact(&mut admin).await.map_err(CloseReason::in_handshake)?;
    let sum = u32_at(&admin.split_off(length));
    let admin = String::from_utf8(admin).map_err(|_| CloseReason::Garbage)?;
    if reply(code, NodeId(node), &admin)[20 + length..] != sum.to_le_bytes() {
        return Err(CloseReason::Garbage);
    }
    if code == SECOND_PROCESS {
        return Err(CloseReason::RefusedAsSecondProcess { own: own.id, answered: NodeId(node) });
    }
    if code != ACCEPTED {
        let refusal = Refusal::ALL.into_iter().find(|refusal| refusal.code() == code);
        return Err(refusal
            .map_or(CloseReason::Garbage, |refusal| CloseReason::RefusedByPeer { refusal, answered: NodeId(node) }));
    }
    if NodeId(node) != peer {
        return Err(CloseReason::AnsweredByOther { answered: NodeId(node) });
    }
    Ok(admin)
}

/// Begins the handshake on the accepting side: reads the introduction, and returns the peer unless
/// that refuses it. In both cases, [`answer`] has to follow.
pub(super) async fn listen<S>(
    stream: &mut S,
    own: &LocalIdentity<'_>,
    admits: impl Fn(NodeId) -> Result<(), Refusal>,
) -> Result<PeerIdentity, CloseReason>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let first = read::<PREAMBLE_BYTES, _>(stream).await?;
    if let Some(hint) = hint(&first) {
        // Pending input is read first: closing a connection with unread bytes sends a reset, and
        // the client might lose the answer.
        let _ = stream.read(&mut [0; 4096]).await;
        let _ = stream.write_all(hint.as_bytes()).await;
    }
    match version_of(&first)? {
        VERSION => read_hello(stream, own, admits).await,
        theirs => Err(CloseReason::OtherVersion { theirs }),
    }
}

/// Ends the handshake on the accepting side: tells the peer the outcome, and returns that.
pub(super) async fn answer<S, T>(
    stream: &mut S,
    own: &LocalIdentity<'_>,
    outcome: Result<T, CloseReason>,
) -> Result<T, CloseReason>
where
    S: AsyncWrite + Unpin,
{
    let code = match &outcome {
        Ok(_) => ACCEPTED,
        Err(CloseReason::OtherVersion { .. }) => Refusal::Version.code(),
        Err(CloseReason::Refused { refusal, .. }) => refusal.reversed().code(),
        Err(CloseReason::SecondProcess { .. }) => SECOND_PROCESS,
        // A client of another protocol has already received its hint, and gets no other reply.
        Err(_) => return outcome,
    };
    // A refused peer receives no further information.
    let admin = if code == ACCEPTED { own.admin } else { "" };
    stream.write_all(&reply(code, own.id, admin)).await.map_err(CloseReason::Io)?;
    outcome
}

/// The reason to refuse a node whose cluster has the same name as this one, but another id.
pub(super) fn of_another_cluster(name: &str, id: ClusterId) -> CloseReason {
    CloseReason::Refused {
        refusal: Refusal::WrongCluster,
        came: format!("another cluster that is called {name:?}, {id}"),
    }
}

async fn read_hello<S>(
    stream: &mut S,
    own: &LocalIdentity<'_>,
    admits: impl Fn(NodeId) -> Result<(), Refusal>,
) -> Result<PeerIdentity, CloseReason>
where
    S: AsyncRead + Unpin,
{
    let fixed = read::<35, _>(stream).await?;
    let (sender, receiver) = (NodeId(u64_at(&fixed[..8])), NodeId(u64_at(&fixed[8..16])));
    let mut name = vec![0; usize::from(fixed[34]) + 1];
    stream.read_exact(&mut name).await.map_err(CloseReason::in_handshake)?;
    let address_length = name.pop().unwrap_or_default();
    let mut tail = vec![0; usize::from(address_length) + 4];
    stream.read_exact(&mut tail).await.map_err(CloseReason::in_handshake)?;
    let (address, sum) = tail.split_at(usize::from(address_length));

    let mut covered = preamble(VERSION);
    covered.extend_from_slice(&fixed);
    covered.extend_from_slice(&name);
    covered.push(address_length);
    covered.extend_from_slice(address);
    if u32_at(sum) != crc32fast::hash(&covered) {
        return Err(CloseReason::Garbage);
    }
    let refused = |refusal, came: String| Err(CloseReason::Refused { refusal, came });
    if name != own.cluster.as_bytes() {
        return refused(Refusal::WrongCluster, format!("cluster {:?}", String::from_utf8_lossy(&name)));
    }
    let cluster_id = ClusterId(*fixed[18..].first_chunk().expect("17 bytes are there"));
    if cluster_id.contradicts(own.cluster_id) {
        return Err(of_another_cluster(own.cluster, cluster_id));
    }
    if receiver != own.id {
        return refused(Refusal::WrongNode, format!("a connection from node {sender} for node {receiver}"));
    }
    if let Err(refusal) = admits(sender) {
        return refused(refusal, format!("node {sender}"));
    }
    let theirs = match fixed[17] {
        0 => false,
        1 => true,
        _ => return Err(CloseReason::Garbage),
    };
    if theirs != own.sealed {
        return refused(Refusal::Encryption { theirs }, format!("node {sender}"));
    }
    let address = String::from_utf8(address.to_vec()).map_err(|_| CloseReason::Garbage)?;
    let purpose = ConnectionPurpose::of(fixed[16]).ok_or(CloseReason::Garbage)?;
    Ok(PeerIdentity { id: sender, address, purpose, cluster: cluster_id })
}

/// Encodes the introduction. The transport has checked that name and address are at most
/// [`MAX_NAME_BYTES`] long.
fn hello(own: &LocalIdentity<'_>, receiver: NodeId, purpose: ConnectionPurpose) -> Vec<u8> {
    let mut out = preamble(VERSION);
    out.put_u64_le(own.id.0);
    out.put_u64_le(receiver.0);
    out.put_u8(purpose.code());
    out.put_u8(own.sealed.into());
    out.put_slice(&own.cluster_id.0);
    put_text(&mut out, own.cluster);
    put_text(&mut out, own.address);
    sealed(out)
}

/// A refusal for a peer that has not introduced itself.
pub(super) fn refusal(refusal: Refusal, own: NodeId) -> Vec<u8> {
    reply(refusal.code(), own, "")
}

fn reply(code: u8, own: NodeId, admin: &str) -> Vec<u8> {
    let mut out = preamble(VERSION);
    out.put_u8(code);
    out.put_u64_le(own.0);
    put_text(&mut out, admin);
    sealed(out)
}

fn put_text(out: &mut Vec<u8>, text: &str) {
    out.put_u8(u8::try_from(text.len()).unwrap_or(u8::MAX));
    out.put_slice(text.as_bytes());
}

fn preamble(version: u16) -> Vec<u8> {
    let mut out = MAGIC.to_vec();
    out.put_u16_le(version);
    out
}

fn sealed(mut out: Vec<u8>) -> Vec<u8> {
    let sum = crc32fast::hash(&out);
    out.put_u32_le(sum);
    out
}

/// A hint, in their own protocol, for clients and operators that use this port by mistake.
fn hint(first: &[u8; PREAMBLE_BYTES]) -> Option<String> {
    let meant = "this port is for the other nodes of the cluster: clients and operators have ports of their own";
    if [&b"GET "[..], b"POST ", b"HEAD ", b"DELETE "].iter().any(|method| first.starts_with(method)) {
        let head = "HTTP/1.1 400 Bad Request\r\ncontent-type: application/json\r\nconnection: close";
        return Some(format!("{head}\r\n\r\n{{\"error\":\"{meant}\"}}\n"));
    }
    let speaks_redis = first[0] == b'*' && first[1].is_ascii_digit();
    speaks_redis.then(|| format!("-ERR {meant}\r\n"))
}

/// The version, which follows the magic in every version of the protocol.
fn version_of(bytes: &[u8; PREAMBLE_BYTES]) -> Result<u16, CloseReason> {
    if bytes[..2] == [tls::HANDSHAKE, 3] {
        return Err(CloseReason::UnwantedTls);
    }
    if bytes[..8] != MAGIC {
        return Err(CloseReason::Garbage);
    }
    Ok(u16::from_le_bytes([bytes[8], bytes[9]]))
}

async fn read<const N: usize, S: AsyncRead + Unpin>(stream: &mut S) -> Result<[u8; N], CloseReason> {
    let mut bytes = [0; N];
    stream.read_exact(&mut bytes).await.map_err(CloseReason::in_handshake)?;
    Ok(bytes)
}

fn u64_at(bytes: &[u8]) -> u64 {
    bytes.first_chunk().map_or(0, |field| u64::from_le_bytes(*field))
}

fn u32_at(bytes: &[u8]) -> u32 {
    bytes.first_chunk().map_or(0, |field| u32::from_le_bytes(*field))
}

#[cfg(test)]
pub(super) mod tests;
