//! The receiving side: accepts connections, identifies the peer, and delivers its envelopes in
//! bursts.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use amaters_cluster_core::addresses::Admission;
use amaters_cluster_core::{ClusterId, NodeId};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::close::CloseReason;
use super::connection_limit::{ConnectionLimit, ConnectionSlot};
use super::frame::{FrameDecoder, FrameError};
use super::handshake::{ConnectionPurpose, LocalIdentity, PeerIdentity, Refusal};
use super::metrics::{Direction, PeerTraffic};
use super::peer::Peer;
use super::peers::Visit;
use super::{Deliver, TransportLimits, TransportState, handshake};
use crate::tls::{Admit, Identity, Role, Socket};

/// The pause after a failed accept. The usual cause, a lack of file descriptors, does not disappear
/// at once.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// How often the decision about a guest that waits is made again.
const ADMISSION_INTERVAL: Duration = Duration::from_millis(20);

/// Accepts connections until the task is cancelled.
pub(super) async fn run<D: Deliver>(shared: Arc<TransportState>, listener: TcpListener, deliver: D) {
    let handshakes = ConnectionLimit::new(shared.config.limits.handshakes);
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((stream, address)) => {
                    connections.spawn(serve(Arc::clone(&shared), stream, address, handshakes.enter(), deliver.clone()));
                }
                Err(error) => {
                    shared.reporter.closed(Direction::In, None, "", &CloseReason::CannotAccept(error));
                    sleep(ACCEPT_PAUSE).await;
                }
            },
            Some(ended) = connections.join_next() => if let Err(error) = ended {
                tracing::error!(%error, "the task of a peer's connection failed");
            },
        }
    }
}

/// Handles one connection from its handshake to its end.
async fn serve<D: Deliver>(
    shared: Arc<TransportState>,
    stream: TcpStream,
    address: SocketAddr,
    mut place: ConnectionSlot,
    deliver: D,
) {
    let limit = shared.config.limits.handshake;
    let greeted = tokio::select! {
        greeted = timeout(limit, greet(&shared, stream, &deliver)) => {
            greeted.unwrap_or(Err(CloseReason::SlowHandshake(limit)))
        }
        () = place.evicted() => Err(CloseReason::CrowdedOut),
    };
    drop(place);
    let (peer, close) = match greeted {
        Ok((mut socket, purpose, visit)) => {
            (Some(visit.peer.id), attend(&shared, &mut socket, purpose, visit, address, deliver).await)
        }
        Err(close) => (None, close),
    };
    shared.reporter.closed(Direction::In, peer, &address.to_string(), &close);
}

/// Performs the TLS and protocol handshakes, and registers the connection.
async fn greet<'a, D: Deliver>(
    shared: &'a TransportState,
    stream: TcpStream,
    deliver: &D,
) -> Result<(Socket, ConnectionPurpose, Visit<'a>), CloseReason> {
    let config = &shared.config;
    // The connection's purpose is not known yet. `Main` suits both, because this side only sends
    // the reply to the handshake.
    super::tune(&stream, ConnectionPurpose::Main, &config.limits).map_err(CloseReason::Io)?;
    let (mut socket, proven) = secure(shared, stream).await?;
    let admits = |node| match proven {
        Some(proven) if proven != node => Err(Refusal::Certificate),
        _ if shared.peers.has_room_for(node) => Ok(()),
        _ => Err(Refusal::UnknownNode),
    };
    let required = if shared.peers.has_begun_alone() { ClusterId::NONE } else { shared.peers.cluster() };
    let own = LocalIdentity::of(config, required);
    let outcome = match handshake::listen(&mut socket, &own, admits).await {
        Ok(guest) if guest.cluster.contradicts(shared.peers.cluster()) => {
            return Err(hear_other_cluster(shared, &mut socket, &guest, deliver).await);
        }
        Ok(guest) => admit(shared, &mut socket, &guest).await.map(|visit| (guest.purpose, visit)),
        Err(close) => Err(close),
    };
    let (purpose, visit) = handshake::answer(&mut socket, &own, outcome).await?;
    Ok((socket, purpose, visit))
}

/// Waits until it is known whether the guest is the node that it names, or a second process.
async fn admit<'a>(
    shared: &'a TransportState,
    socket: &mut Socket,
    guest: &PeerIdentity,
) -> Result<Visit<'a>, CloseReason> {
    let since = Instant::now();
    // If this process was paused, bytes of the earlier connection may still be unread.
    let has_rival = shared.peers.get(guest.id).is_some_and(|peer| peer.is_connected());
    if has_rival && guest.purpose == ConnectionPurpose::Main {
        sleep(ADMISSION_INTERVAL).await;
    }
    loop {
        match shared.peers.enter(guest, since) {
            Ok(visit) => return Ok(visit),
            Err(Admission::Wait) => {}
            Err(_) => return Err(CloseReason::SecondProcess { id: guest.id, address: guest.address.clone() }),
        }
        // A guest sends nothing before the reply, so a completed read means that it has given up.
        if timeout(ADMISSION_INTERVAL, socket.read(&mut [0])).await.is_ok() {
            return Err(CloseReason::Ended);
        }
    }
}

/// Passes the envelopes of another cluster to a node that has begun its own alone, for half of a
/// handshake's time. If that cluster counts this node as a member, the core stops. The guest does
/// not become a peer: it gets no answers, and its address is not stored.
async fn hear_other_cluster<D: Deliver>(
    shared: &TransportState,
    socket: &mut Socket,
    guest: &PeerIdentity,
    deliver: &D,
) -> CloseReason {
    let config = &shared.config;
    let own = LocalIdentity { admin: "", ..LocalIdentity::of(config, ClusterId::NONE) };
    if handshake::answer(socket, &own, Ok(())).await.is_ok() {
        let traffic = shared.reporter.metrics().traffic(Direction::In, NodeId::NONE);
        let receiving = receive(socket, guest.id, None, deliver, &config.limits, &traffic);
        let _ = timeout(config.limits.handshake / 2, receiving).await; // the reason is the same either way
    }
    handshake::of_another_cluster(&config.cluster, guest.cluster)
}

/// Performs the TLS handshake if TLS is enabled. Returns the socket, and the node id in the peer's
/// certificate.
async fn secure(shared: &TransportState, stream: TcpStream) -> Result<(Socket, Option<NodeId>), CloseReason> {
    let Some(tls) = &shared.config.tls else { return Ok((Socket::Plain(stream), None)) };
    let hint = handshake::refusal(Refusal::Plain, shared.config.id);
    match tls.accept(stream, Admit::Nodes, &hint).await? {
        (socket, Some(Identity { role: Role::Node(id), .. })) => Ok((socket, Some(id))),
        _ => Err(CloseReason::Garbage), // impossible, because `accept` admits only nodes
    }
}

/// Receives from a peer until the connection ends or is replaced by a newer one.
async fn attend<D: Deliver>(
    shared: &TransportState,
    stream: &mut Socket,
    purpose: ConnectionPurpose,
    mut visit: Visit<'_>,
    address: SocketAddr,
    deliver: D,
) -> CloseReason {
    let (sender, direction) = (visit.peer.id, Direction::inwards(purpose));
    let _up = shared.reporter.connected(direction, sender, address);
    let traffic = shared.reporter.metrics().traffic(direction, sender);
    let main_of = (purpose == ConnectionPurpose::Main).then_some(&*visit.peer);
    tokio::select! {
        close = receive(stream, sender, main_of, &deliver, &shared.config.limits, &traffic) => close,
        _ = &mut visit.replaced => CloseReason::Replaced,
    }
}

/// Delivers received envelopes, with all complete frames of a read as one burst. Returns the reason
/// when the connection ends. If it is the main connection of a peer, `main_of` is that peer.
async fn receive<S, D>(
    stream: &mut S,
    sender: NodeId,
    main_of: Option<&Peer>,
    deliver: &D,
    limits: &TransportLimits,
    traffic: &PeerTraffic,
) -> CloseReason
where
    S: AsyncRead + Unpin,
    D: Deliver,
{
    let mut decoder = FrameDecoder::new(limits.frame_bytes);
    let mut deadline = ReadDeadline::new(limits);
    loop {
        let count = match timeout_at(deadline.at, stream.read_buf(decoder.room())).await {
            Ok(Ok(0)) if decoder.is_empty() => return CloseReason::Ended,
            Ok(Ok(0)) => return CloseReason::CutShort,
            Ok(Ok(count)) => count,
            Ok(Err(error)) => return CloseReason::Io(error),
            Err(_) if decoder.is_empty() => return CloseReason::Silent(limits.silence),
            Err(_) => return CloseReason::SlowFrame(limits.frame),
        };
        traffic.bytes.inc_by(u64::try_from(count).unwrap_or(u64::MAX));
        let mut burst = Vec::new();
        let decoded = drain(&mut decoder, &mut burst);
        main_of.inspect(|peer| peer.begin_delivery(decoded.is_ok_and(|frames| frames > burst.len())));
        // Frames before a damaged one are valid, so they are delivered.
        if !burst.is_empty() {
            traffic.envelopes.inc_by(u64::try_from(burst.len()).unwrap_or(u64::MAX));
            if !deliver.deliver(sender, burst).await {
                return CloseReason::NodeEnded;
            }
        }
        main_of.inspect(|peer| peer.end_delivery());
        match decoded {
            // The time limit restarts here, since the time spent on delivery is not the peer's
            // fault.
            Ok(frames) => deadline.advance(limits, frames > 0, decoder.is_empty()),
            Err(error) => return CloseReason::Frame(error),
        }
    }
}

/// Removes all complete frames from the decoder. Returns their number, including keep-alives.
fn drain(decoder: &mut FrameDecoder, burst: &mut Vec<Vec<u8>>) -> Result<usize, FrameError> {
    let mut frames = 0;
    while let Some(payload) = decoder.next()? {
        frames += 1;
        if !payload.is_empty() {
            burst.push(payload);
        }
    }
    Ok(frames)
}

/// The time limit for the next bytes. A started frame must be completed in time, even if its bytes
/// keep arriving slowly.
struct ReadDeadline {
    at: Instant,
    in_frame: bool,
}

impl ReadDeadline {
    fn new(limits: &TransportLimits) -> Self {
        Self { at: Instant::now() + limits.silence, in_frame: false }
    }

    fn advance(&mut self, limits: &TransportLimits, completed: bool, empty: bool) {
        if empty {
            *self = Self::new(limits);
        } else if completed || !self.in_frame {
            *self = Self { at: Instant::now() + limits.frame, in_frame: true };
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;
    use crate::transport::{TransportMetrics, frame};
    use bytes::BytesMut;
    use tokio::io::{AsyncWriteExt, DuplexStream};

    /// Delivers slowly, and records the bursts.
    #[derive(Clone, Default)]
    struct SlowReceiver {
        takes: Duration,
        ended: bool,
        bursts: Arc<Mutex<Vec<Vec<Vec<u8>>>>>,
    }

    impl Deliver for SlowReceiver {
        async fn deliver(&self, _: NodeId, envelopes: Vec<Vec<u8>>) -> bool {
            sleep(self.takes).await;
            self.bursts.lock().unwrap().push(envelopes);
            !self.ended
        }
    }

    /// Starts receiving in the background.
    fn receiving(deliver: &SlowReceiver) -> (DuplexStream, tokio::task::JoinHandle<(CloseReason, Duration)>) {
        let (far, mut near) = tokio::io::duplex(1 << 16);
        let deliver = deliver.clone();
        let task = tokio::spawn(async move {
            let traffic =
                TransportMetrics::register(&prometheus::Registry::new()).unwrap().traffic(Direction::In, NodeId(1));
            let began = Instant::now();
            let close = receive(&mut near, NodeId(1), None, &deliver, &TransportLimits::default(), &traffic).await;
            (close, began.elapsed())
        });
        (far, task)
    }

    fn frames(payloads: &[&[u8]]) -> BytesMut {
        let mut out = BytesMut::new();
        payloads.iter().for_each(|payload| frame::encode(payload, &mut out));
        out
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_peer_is_closed_after_thirty_seconds_without_keep_alives() {
        let (mut far, task) = receiving(&SlowReceiver::default());
        sleep(Duration::from_secs(29)).await;
        far.write_all(&frames(&[b""])).await.unwrap();
        let (close, took) = task.await.unwrap();
        assert_eq!((close.reason(), took.as_secs()), ("silent", 59));
    }

    #[tokio::test(start_paused = true)]
    async fn a_frame_that_arrives_too_slowly_closes_the_connection() {
        let (mut far, task) = receiving(&SlowReceiver::default());
        for byte in frames(&[&[7; 100]]) {
            if far.write_all(&[byte]).await.is_err() {
                break;
            }
            sleep(Duration::from_secs(1)).await;
        }
        let (close, took) = task.await.unwrap();
        assert_eq!((close.reason(), took.as_secs()), ("slow_frame", 10));
    }

    #[tokio::test(start_paused = true)]
    async fn slow_delivery_does_not_count_against_the_peer() {
        let slow = SlowReceiver { takes: Duration::from_secs(60), ..SlowReceiver::default() };
        let (mut far, task) = receiving(&slow);
        let bytes = frames(&[b"first", b"second"]);
        far.write_all(&bytes[..20]).await.unwrap();
        sleep(Duration::from_secs(65)).await;
        far.write_all(&bytes[20..]).await.unwrap();
        drop(far);
        assert_eq!(task.await.unwrap().0.reason(), "ended");
        assert_eq!(*slow.bursts.lock().unwrap(), [[b"first".to_vec()].to_vec(), [b"second".to_vec()].to_vec()]);
    }

    #[tokio::test]
    async fn frames_before_a_damaged_one_are_delivered() {
        let deliver = SlowReceiver::default();
        let (mut far, task) = receiving(&deliver);
        let mut bytes = frames(&[b"a", b"", b"b", b"c"]);
        let last = bytes.len() - 1;
        bytes[last] ^= 1;
        far.write_all(&bytes).await.unwrap();
        assert_eq!(task.await.unwrap().0.reason(), "bad_checksum");
        assert_eq!(*deliver.bursts.lock().unwrap(), [[b"a".to_vec(), b"b".to_vec()]]);
    }

    #[tokio::test]
    async fn the_connection_ends_with_the_node() {
        let (mut far, task) = receiving(&SlowReceiver { ended: true, ..SlowReceiver::default() });
        far.write_all(&frames(&[b"a"])).await.unwrap();
        assert_eq!(task.await.unwrap().0.reason(), "node_ended");
    }
}
