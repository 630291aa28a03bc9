//! The reasons why connections end. Each end is counted, and logged at most once a minute for each
//! peer and reason.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use amaters_cluster_core::NodeId;
use thiserror::Error;

use super::frame::FrameError;
use super::handshake::{Refusal, VERSION};
use super::metrics::{Direction, TransportMetrics, UpGuard};
use crate::tls::HandshakeError;

/// The interval in which each reason is logged at most once for each peer.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// After this many suppressed log messages about the same peer and reason within the interval, a
/// warning says that two processes may use the same node id.
const OFTEN: u64 = 20;

/// Why a connection ended or could not be established.
#[derive(Debug, Error)]
pub(super) enum CloseReason {
    #[error("it can't be reached: {0}. Check that it runs, and its address")]
    Unreachable(#[source] io::Error),
    #[error("no handshake within {0:?}")]
    SlowHandshake(Duration),
    #[error("the connection ended before the handshake was complete")]
    EndedInHandshake,
    #[error("the received data is not a handshake of this protocol, or was damaged")]
    Garbage,
    #[error("it uses TLS, and this node does not: use TLS on all nodes, or on none")]
    UnwantedTls,
    #[error(transparent)]
    Tls(#[from] HandshakeError),
    #[error("too many connections wait for their handshake, so the oldest one was closed")]
    CrowdedOut,
    #[error("it uses version {theirs} of the protocol: expected {VERSION}. Upgrade the older node")]
    OtherVersion { theirs: u16 },
    #[error("refused {came}: {refusal}. {}", .refusal.advice())]
    Refused { refusal: Refusal, came: String },
    #[error("node {answered} answered and refused: {refusal}. {}", .refusal.advice())]
    RefusedByPeer { refusal: Refusal, answered: NodeId },
    #[error(
        "refused a second process that calls itself node {id}, at {address:?}, while that node is in use elsewhere. If it \
         runs on a copy of a data directory, stop it; to make a staging copy, restore a backup"
    )]
    SecondProcess { id: NodeId, address: String },
    #[error(
        "node {answered} refused this node as a second process, because another one is node {own} for it. Stop the one \
         that runs on a copy of the data directory; to make a staging copy, restore a backup"
    )]
    RefusedAsSecondProcess { own: NodeId, answered: NodeId },
    #[error("the peer has a newer address")]
    Moved,
    #[error("node {answered} answered instead: correct the address")]
    AnsweredByOther { answered: NodeId },
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error("a frame was not complete after {0:?}")]
    SlowFrame(Duration),
    #[error("nothing was received for {0:?}")]
    Silent(Duration),
    #[error("the peer accepted no data for {0:?}")]
    SlowWrite(Duration),
    #[error("the peer sent data on a connection that only receives")]
    Unexpected,
    #[error("the peer opened a newer connection")]
    Replaced,
    #[error("the peer ended the connection")]
    Ended,
    #[error("the connection ended within a frame")]
    CutShort,
    #[error("the connection failed: {0}")]
    Io(#[source] io::Error),
    #[error("connections can't be accepted: {0}. Check the limit of open files")]
    CannotAccept(#[source] io::Error),
    #[error("this node has stopped")]
    NodeEnded,
}

impl CloseReason {
    /// Converts an I/O error during the handshake.
    pub(super) fn in_handshake(error: io::Error) -> Self {
        match HandshakeError::of(&error) {
            Some(error) => Self::Tls(error),
            None if error.kind() == io::ErrorKind::UnexpectedEof => Self::EndedInHandshake,
            None => Self::Io(error),
        }
    }

    /// The reason's label in metrics.
    pub(super) fn reason(&self) -> &'static str {
        match self {
            Self::Unreachable(_) => "unreachable",
            Self::SlowHandshake(_) => "slow_handshake",
            Self::EndedInHandshake => "ended_in_handshake",
            Self::Garbage => "garbage",
            Self::UnwantedTls => "unwanted_tls",
            Self::Tls(error) => error.reason(),
            Self::CrowdedOut => "crowded_out",
            Self::OtherVersion { .. } => Refusal::Version.name(),
            Self::Refused { refusal, .. } => refusal.name(),
            Self::RefusedByPeer { refusal, .. } => match refusal {
                Refusal::Version => "refused_version",
                Refusal::WrongCluster => "refused_wrong_cluster",
                Refusal::WrongNode => "refused_wrong_node",
                Refusal::UnknownNode => "refused_unknown_node",
                Refusal::Encryption { .. } => "refused_encryption",
                Refusal::Plain => "refused_plain",
                Refusal::Certificate => "refused_certificate",
            },
            Self::SecondProcess { .. } => "second_process",
            Self::RefusedAsSecondProcess { .. } => "refused_second_process",
            Self::Moved => "moved",
            Self::AnsweredByOther { .. } => "answered_by_other",
            Self::Frame(FrameError::TooLarge { .. }) => "frame_too_large",
            Self::Frame(FrameError::BadChecksum { .. }) => "bad_checksum",
            Self::SlowFrame(_) => "slow_frame",
            Self::Silent(_) => "silent",
            Self::SlowWrite(_) => "slow_write",
            Self::Unexpected => "unexpected_bytes",
            Self::Replaced => "replaced",
            Self::Ended => "ended",
            Self::CutShort => "cut_short",
            Self::Io(_) => "broken",
            Self::CannotAccept(_) => "cannot_accept",
            Self::NodeEnded => "node_ended",
        }
    }

    /// Whether the reason is normal while nodes start and stop. If not, it is logged as a warning.
    fn is_routine(&self) -> bool {
        matches!(
            self,
            Self::Unreachable(_) | Self::Moved | Self::Replaced | Self::Ended | Self::Io(_) | Self::NodeEnded
        )
    }
}

/// Counts and logs the ends of connections.
#[derive(Debug)]
pub(super) struct CloseReporter {
    metrics: TransportMetrics,
    // Bounded by the number of peers times the number of reasons, because unknown peers share one
    // key.
    logged: Mutex<HashMap<(Option<NodeId>, &'static str), LastLogged>>,
}

/// When a reason was last logged, and how many times it was suppressed since then.
#[derive(Debug)]
struct LastLogged {
    last: Instant,
    withheld: u64,
}

impl CloseReporter {
    pub(super) fn new(metrics: TransportMetrics) -> Self {
        Self { metrics, logged: Mutex::default() }
    }

    pub(super) fn metrics(&self) -> &TransportMetrics {
        &self.metrics
    }

    /// Counts an established connection until the returned value is dropped.
    pub(super) fn connected(&self, direction: Direction, peer: NodeId, address: SocketAddr) -> UpGuard {
        let up = self.metrics.connected(direction, peer);
        if let Some(withheld) = self.take_suppressed(Some(peer), direction.name()) {
            tracing::info!(%peer, %address, direction = direction.name(), withheld, "connected");
        }
        up
    }

    /// Counts and logs the end of a connection, or a failed attempt. `peer` is `None` until the
    /// peer is identified.
    pub(super) fn closed(&self, direction: Direction, peer: Option<NodeId>, address: &str, close: &CloseReason) {
        let reason = close.reason();
        self.metrics.closed(direction, reason);
        let Some(withheld) = self.take_suppressed(peer, reason) else {
            if let Some(peer) = peer.filter(|peer| self.withheld(*peer, reason) == OFTEN) {
                warn_of_duplicate_node(direction, peer, close);
            }
            return;
        };
        let (peer, direction) = (peer.map_or(0, |peer| peer.0), direction.name());
        if close.is_routine() {
            tracing::info!(peer, address, direction, reason, withheld, "no connection: {close}");
        } else {
            tracing::warn!(peer, address, direction, reason, withheld, "connection refused or closed: {close}");
        }
    }

    /// Counts and logs dropped envelopes.
    pub(super) fn shed(&self, peer: Option<NodeId>, reason: &'static str, envelopes: u64) {
        self.metrics.shed(reason, envelopes);
        // The end of the connection has been logged already.
        if reason == super::queue::DISCONNECTED {
            return;
        }
        if let Some(withheld) = self.take_suppressed(peer, reason) {
            tracing::warn!(peer = peer.map_or(0, |peer| peer.0), reason, withheld, "envelopes for a peer are dropped");
        }
    }

    /// How many times a message was suppressed since it was last logged.
    fn withheld(&self, peer: NodeId, what: &'static str) -> u64 {
        let logged = self.logged.lock().unwrap_or_else(PoisonError::into_inner);
        logged.get(&(Some(peer), what)).map_or(0, |logged| logged.withheld)
    }

    /// If the message may be logged again, returns how many times it was suppressed.
    fn take_suppressed(&self, peer: Option<NodeId>, what: &'static str) -> Option<u64> {
        let now = Instant::now();
        let mut logged = self.logged.lock().unwrap_or_else(PoisonError::into_inner);
        match logged.get_mut(&(peer, what)) {
            Some(logged) if now.duration_since(logged.last) < LOG_INTERVAL => {
                logged.withheld += 1;
                None
            }
            Some(logged) => Some(std::mem::replace(logged, LastLogged { last: now, withheld: 0 }).withheld),
            None => {
                logged.insert((peer, what), LastLogged { last: now, withheld: 0 });
                Some(0)
            }
        }
    }
}

/// Warns if two processes use the same node id, and so replace each other's connections again and
/// again.
fn warn_of_duplicate_node(direction: Direction, peer: NodeId, close: &CloseReason) {
    let advice = "is a second process running with a copy of its directory? If so, stop that process";
    match (direction, close) {
        (Direction::In, CloseReason::Replaced) => {
            tracing::warn!("node {peer} keeps opening new connections: {advice}")
        }
        (Direction::Out, CloseReason::Ended | CloseReason::Io(_)) => {
            tracing::warn!("node {peer} keeps closing this node's connections: {advice}");
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_message_is_logged_once_a_minute() {
        let reporter = CloseReporter::new(TransportMetrics::register(&prometheus::Registry::new()).unwrap());
        assert_eq!(reporter.take_suppressed(Some(NodeId(1)), "garbage"), Some(0));
        assert_eq!(reporter.take_suppressed(Some(NodeId(1)), "garbage"), None);
        assert_eq!(reporter.take_suppressed(Some(NodeId(1)), "garbage"), None);
        assert_eq!(reporter.take_suppressed(Some(NodeId(2)), "garbage"), Some(0));
        assert_eq!(reporter.take_suppressed(None, "garbage"), Some(0));
        assert_eq!(reporter.take_suppressed(Some(NodeId(1)), "silent"), Some(0));
        if let Some(logged) = reporter.logged.lock().unwrap().get_mut(&(Some(NodeId(1)), "garbage")) {
            logged.last = Instant::now().checked_sub(LOG_INTERVAL).expect("the machine runs for a minute");
        }
        assert_eq!(reporter.take_suppressed(Some(NodeId(1)), "garbage"), Some(2));
    }
}
