//! The sending side: one task per peer, which maintains a connection and writes queued envelopes.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use amaters_cluster_core::addresses::KEEP_ALIVE_INTERVAL;
use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, lookup_host};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::close::CloseReason;
use super::handshake::{ConnectionPurpose, LocalIdentity};
use super::metrics::{Direction, PeerTraffic};
use super::peer::Peer;
use super::queue::{DISCONNECTED, PeerQueue};
use super::{TransportLimits, TransportState, frame, handshake, is_host_and_port};
use crate::tls::Socket;

/// The maximum number of bytes in one write, unless a single envelope is larger.
const BURST_BYTES: usize = 1 << 20;

/// Maintains a connection to `peer` for each purpose, until the task is cancelled.
pub(super) async fn run_both(shared: Arc<TransportState>, peer: Arc<Peer>) {
    tokio::join!(run_main(&shared, &peer), run_bulk(&shared, &peer));
}

/// Tries the peer's addresses in turn, and sends to the one at which it answers.
async fn run_main(shared: &TransportState, peer: &Peer) {
    let (limits, mut preferred) = (&shared.config.limits, peer.preferred.subscribe());
    let (mut backoff, mut failures, mut seen_at) = (Backoff::new(limits), 0, None);
    loop {
        if preferred.borrow_and_update().has_changed() {
            failures = 0;
        }
        let addresses = shared.peers.addresses_of(peer.id);
        let next = addresses.get(failures % addresses.len().max(1)).cloned();
        let Some(address) = seen_at.take().filter(|seen| addresses.contains(seen)).or(next) else {
            let _ = preferred.changed().await; // `peer` holds the sender
            continue;
        };
        let connected = tokio::select! {
            connected = connect(shared, peer, &address, ConnectionPurpose::Main) => connected,
            // The peer has moved. Its old address may not even refuse connections, so this attempt
            // could take long.
            other = peer_address_changed(peer, &address, limits.redial, &lookup) => {
                seen_at = Some(other);
                continue;
            }
            () = prefers_another(&mut preferred, &address) => {
                failures = 0;
                continue;
            }
        };
        let close = match connected {
            Ok(mut stream) => {
                shared.peers.answered_at(peer.id, &address);
                peer.set_reached_at(Some(&address));
                let close = tokio::select! {
                    close = serve(shared, peer, ConnectionPurpose::Main, &mut stream, &mut backoff) => close,
                    () = prefers_another(&mut preferred, &address) => {
                        failures = 0;
                        CloseReason::Moved
                    }
                };
                peer.set_reached_at(None);
                close
            }
            Err(close) => {
                if matches!(close, CloseReason::RefusedAsSecondProcess { .. }) {
                    shared.peers.refused_at(peer.id, &address);
                }
                failures += 1; // tries another address next
                close
            }
        };
        report_end(shared, peer, ConnectionPurpose::Main, &address, &close);
        tokio::select! {
            () = sleep(backoff.draw()) => {}
            // The peer has just connected to this node, so it is running, and can be dialled at
            // once.
            address = peer.connected() => seen_at = Some(address),
        }
    }
}

/// Connects when there are envelopes, and only where the main connection was accepted: the peer
/// tells this node from a second process by that one.
async fn run_bulk(shared: &TransportState, peer: &Peer) {
    let (purpose, mut backoff) = (ConnectionPurpose::Bulk, Backoff::new(&shared.config.limits));
    loop {
        peer.queue(purpose).ready().await;
        let Some(address) = peer.reached_at() else {
            drop_queued(shared, peer, purpose);
            continue;
        };
        let close = match connect(shared, peer, &address, purpose).await {
            Ok(mut stream) => tokio::select! {
                close = serve(shared, peer, purpose, &mut stream, &mut backoff) => close,
                () = peer.reached_elsewhere(&address) => CloseReason::Moved,
            },
            Err(close) => close,
        };
        report_end(shared, peer, purpose, &address, &close);
        sleep(backoff.draw()).await;
    }
}

/// Drops what was not sent, and reports the end of a connection or of an attempt.
fn report_end(shared: &TransportState, peer: &Peer, purpose: ConnectionPurpose, address: &str, close: &CloseReason) {
    drop_queued(shared, peer, purpose);
    shared.reporter.closed(Direction::outwards(purpose), Some(peer.id), address, close);
}

fn drop_queued(shared: &TransportState, peer: &Peer, purpose: ConnectionPurpose) {
    let dropped = peer.queue(purpose).close();
    shared.reporter.shed(Some(peer.id), DISCONNECTED, u64::try_from(dropped).unwrap_or(u64::MAX));
}

/// Resolves when the peer's preferred address changes to another one than `dialled`.
async fn prefers_another(preferred: &mut watch::Receiver<Option<String>>, dialled: &str) {
    while preferred.changed().await.is_ok() && preferred.borrow_and_update().as_deref() == Some(dialled) {}
}

/// Returns another address of the peer than the one that is being dialled, once the peer connects
/// to this node. Either the peer sends a different address, or the same host name now resolves to
/// another machine. Waits for `patience` first, since a peer at the dialled address answers within
/// that time.
async fn peer_address_changed<R>(
    peer: &Peer,
    dialled: &str,
    patience: Duration,
    resolve: impl Fn(String) -> R,
) -> String
where
    R: Future<Output = io::Result<Vec<SocketAddr>>>,
{
    sleep(patience).await;
    loop {
        let address = peer.connected().await;
        if address != dialled {
            return address;
        }
        // If the name can't be resolved, the attempt with its previous IP addresses continues.
        if let Some(before) = peer.resolved(dialled)
            && let Ok(now) = resolve(address.clone()).await
            && now.iter().any(|found| !before.contains(found))
        {
            return address;
        }
    }
}

/// Resolves an address with the operating system's resolver.
async fn lookup(address: String) -> io::Result<Vec<SocketAddr>> {
    Ok(lookup_host(address).await?.collect())
}

async fn connect(
    shared: &TransportState,
    peer: &Peer,
    address: &str,
    purpose: ConnectionPurpose,
) -> Result<Socket, CloseReason> {
    let limit = shared.config.limits.handshake;
    // The address may come from the log, or from a peer that connected, so it has not been checked
    // yet.
    if !is_host_and_port(address) {
        let expected = io::Error::new(io::ErrorKind::InvalidInput, "its address is not HOST:PORT, and is not dialled");
        return Err(CloseReason::Unreachable(expected));
    }
    let connecting = async {
        let dialled = shared.peers.addresses_of(peer.id);
        let addresses = resolve(peer, address, &dialled, limit / 5, lookup(address.to_owned()))
            .await
            .map_err(CloseReason::Unreachable)?;
        let stream = connect_tcp(&addresses, shared.config.limits.redial).await.map_err(CloseReason::Unreachable)?;
        // On the same machine, a connection attempt to an unused port may pick that port as its own
        // source, and connect to itself.
        if stream.local_addr().ok() == stream.peer_addr().ok() {
            return Err(CloseReason::Unreachable(io::ErrorKind::ConnectionRefused.into()));
        }
        super::tune(&stream, purpose, &shared.config.limits).map_err(CloseReason::Io)?;
        let mut socket = secure(shared, peer, stream).await?;
        let own = LocalIdentity::of(&shared.config, shared.peers.cluster());
        let admin = handshake::introduce(&mut socket, &own, peer.id, purpose).await?;
        shared.config.admin.tell(peer.id, admin);
        Ok(socket)
    };
    timeout(limit, connecting).await.unwrap_or(Err(CloseReason::SlowHandshake(limit)))
}

/// Performs the TLS handshake if TLS is enabled, and checks that the other side is the expected
/// peer.
async fn secure(shared: &TransportState, peer: &Peer, stream: TcpStream) -> Result<Socket, CloseReason> {
    let Some(tls) = &shared.config.tls else { return Ok(Socket::Plain(stream)) };
    let (socket, answered) = tls.dial(stream).await?;
    if answered == peer.id { Ok(socket) } else { Err(CloseReason::AnsweredByOther { answered }) }
}

/// Resolves a host name. If no name server answers, returns the previous addresses.
async fn resolve(
    peer: &Peer,
    address: &str,
    dialled: &[String],
    patience: Duration,
    resolving: impl Future<Output = io::Result<Vec<SocketAddr>>>,
) -> io::Result<Vec<SocketAddr>> {
    let Some(last) = peer.resolved(address) else {
        let found = resolving.await?;
        peer.remember(address, &found, dialled);
        return Ok(found);
    };
    match timeout(patience, resolving).await {
        Ok(Ok(found)) if !found.is_empty() => {
            peer.remember(address, &found, dialled);
            Ok(found)
        }
        _ => Ok(last),
    }
}

/// Opens a TCP connection. While there is no answer, starts further attempts without cancelling
/// earlier ones, in case the round trip is long. So a restored network path is noticed soon.
/// Attempts go through all of the peer's addresses, since the first one may never answer.
async fn connect_tcp(addresses: &[SocketAddr], redial: Duration) -> io::Result<TcpStream> {
    let ask_again = async {
        sleep(redial).await;
        let mut refusals = 0;
        loop {
            for address in addresses {
                match timeout(redial, TcpStream::connect(address)).await {
                    Ok(Err(_)) if refusals + 1 < addresses.len() => refusals += 1,
                    Ok(answer) => return answer,
                    Err(_) => refusals = 0,
                }
            }
        }
    };
    tokio::select! {
        answer = TcpStream::connect(addresses) => answer,
        answer = ask_again => answer,
    }
}

async fn serve(
    shared: &TransportState,
    peer: &Peer,
    purpose: ConnectionPurpose,
    stream: &mut Socket,
    backoff: &mut Backoff,
) -> CloseReason {
    let (direction, queue, limits) = (Direction::outwards(purpose), peer.queue(purpose), &shared.config.limits);
    queue.open();
    let _up = stream.tcp().peer_addr().map(|address| shared.reporter.connected(direction, peer.id, address));
    let since = Instant::now();
    let close = send(stream, queue, purpose, limits, &shared.reporter.metrics().traffic(direction, peer.id)).await;
    // A connection that is lost immediately, again and again, must not be re-established in a tight
    // loop.
    if since.elapsed() >= limits.backoff_max {
        backoff.reset();
    }
    close
}

/// Writes queued envelopes in bursts, and keep-alives in between. Returns the reason when the
/// connection ends.
async fn send<S>(
    stream: &mut S,
    queue: &PeerQueue,
    purpose: ConnectionPurpose,
    limits: &TransportLimits,
    traffic: &PeerTraffic,
) -> CloseReason
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let (mut burst, mut taken, mut stray) = (BytesMut::new(), Vec::new(), [0]);
    let pause = match purpose {
        ConnectionPurpose::Main => KEEP_ALIVE_INTERVAL.min(limits.silence / 3),
        ConnectionPurpose::Bulk => limits.silence / 3,
    };
    if purpose == ConnectionPurpose::Main {
        frame::encode(&[], &mut burst); // leaves with the first write, and shows that keep-alives follow
    }
    loop {
        tokio::select! {
            () = queue.ready() => {}
            () = sleep(pause) => {}
            // The peer never sends data on this connection, so a completed read means that it has
            // ended.
            read = stream.read(&mut stray) => return match read {
                Ok(0) => CloseReason::Ended,
                Ok(_) => CloseReason::Unexpected,
                Err(error) => CloseReason::Io(error),
            },
        }
        queue.take(BURST_BYTES, &mut taken);
        if taken.is_empty() {
            frame::encode(&[], &mut burst);
        }
        taken.iter().for_each(|envelope| frame::encode(envelope, &mut burst));
        let write = async {
            stream.write_all(&burst).await?;
            stream.flush().await // TLS may still hold the last bytes in its buffer
        };
        match timeout(limits.write, write).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => return CloseReason::Io(error),
            Err(_) => return CloseReason::SlowWrite(limits.write),
        }
        traffic.bytes.inc_by(u64::try_from(burst.len()).unwrap_or(u64::MAX));
        traffic.envelopes.inc_by(u64::try_from(taken.len()).unwrap_or(u64::MAX));
        taken.clear();
        burst.clear();
        if burst.capacity() > 2 * BURST_BYTES {
            burst = BytesMut::new();
        }
    }
}

/// Exponential backoff with full jitter: each pause is random, up to a limit that doubles.
///
/// Full jitter keeps nodes that lost each other at the same moment from reconnecting at the same
/// moment.
#[derive(Debug)]
struct Backoff {
    min: Duration,
    max: Duration,
    bound: Duration,
}

impl Backoff {
    fn new(limits: &TransportLimits) -> Self {
        Self { min: limits.backoff_min, max: limits.backoff_max, bound: limits.backoff_min }
    }

    fn draw(&mut self) -> Duration {
        let wait = self.bound.mul_f64(fastrand::f64());
        self.bound = self.bound.saturating_mul(2).min(self.max);
        wait
    }

    fn reset(&mut self) {
        self.bound = self.min;
    }
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;

    use super::*;
    use crate::transport::TransportMetrics;
    use crate::transport::handshake::PeerIdentity;
    use crate::transport::queue::AllQueues;
    use amaters_cluster_core::{ClusterId, NodeId};

    fn peer() -> Peer {
        let limits = TransportLimits::default();
        Peer::new(NodeId(2), Instant::now(), &limits, &AllQueues::new(&limits))
    }

    fn traffic() -> PeerTraffic {
        TransportMetrics::register(&prometheus::Registry::new()).unwrap().traffic(Direction::Out, NodeId(1))
    }

    fn open_queue(limits: &TransportLimits) -> PeerQueue {
        let queue = PeerQueue::new(limits, &AllQueues::new(limits));
        queue.open();
        queue
    }

    #[test]
    fn the_wait_stays_below_a_bound_that_doubles_up_to_its_maximum() {
        let mut backoff = Backoff::new(&TransportLimits::default());
        for bound in [20, 40, 80, 160, 250, 250] {
            assert!(backoff.draw() <= Duration::from_millis(bound));
        }
        backoff.reset();
        assert_eq!(backoff.bound, Duration::from_millis(20));
    }

    #[tokio::test(start_paused = true)]
    async fn while_no_name_server_answers_a_peer_is_where_it_was() {
        let names = ["host2:1".to_owned()];
        let peer = peer();
        let (old, new): (SocketAddr, SocketAddr) = ("10.0.0.2:1".parse().unwrap(), "10.0.0.3:1".parse().unwrap());
        let failing = || async { Err(io::ErrorKind::TimedOut.into()) };
        let patience = Duration::from_secs(1);
        let dial = async |resolving: Pin<Box<dyn Future<Output = io::Result<Vec<SocketAddr>>>>>| {
            resolve(&peer, &names[0], &names, patience, resolving).await.ok()
        };
        assert_eq!(dial(Box::pin(failing())).await, None, "it was never resolved");
        for address in [old, new] {
            assert_eq!(dial(Box::pin(async move { Ok(vec![address]) })).await, Some(vec![address]));
            assert_eq!(dial(Box::pin(failing())).await, Some(vec![address]));
            assert_eq!(dial(Box::pin(std::future::pending())).await, Some(vec![address]));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_peer_whose_name_stands_for_another_machine_is_dialled_there() {
        let name = "host2:1".to_owned();
        let peer = peer();
        let guest = PeerIdentity {
            id: peer.id,
            address: name.clone(),
            purpose: ConnectionPurpose::Main,
            cluster: ClusterId::NONE,
        };
        let (old, new): (SocketAddr, SocketAddr) = ("10.0.0.2:1".parse().unwrap(), "10.0.0.3:1".parse().unwrap());
        peer.remember(&name, &[old], std::slice::from_ref(&name));
        let seen = async |now: io::Result<SocketAddr>| {
            drop(peer.enter(&guest));
            let resolve =
                |_| std::future::ready(now.as_ref().map(|now| vec![*now]).map_err(|_| io::ErrorKind::Other.into()));
            let seen = peer_address_changed(&peer, &name, Duration::from_millis(200), resolve);
            timeout(Duration::from_secs(5), seen).await.ok()
        };
        assert_eq!(seen(Ok(old)).await, None, "it is where it is dialled");
        assert_eq!(seen(Err(io::ErrorKind::TimedOut.into())).await, None, "nobody knows better");
        assert_eq!(seen(Ok(new)).await, Some(name.clone()));
    }

    #[tokio::test]
    async fn a_burst_leaves_in_order() {
        let limits = TransportLimits::default();
        let (queue, traffic, (mut near, mut far)) = (open_queue(&limits), traffic(), tokio::io::duplex(1 << 16));
        for number in 1..=100_u8 {
            queue.push(vec![number]).unwrap();
        }
        let mut bytes = vec![0; frame::HEADER_BYTES + 900];
        tokio::select! {
            close = send(&mut near, &queue, ConnectionPurpose::Main, &limits, &traffic) => panic!("{close}"),
            read = far.read_exact(&mut bytes) => read.unwrap(),
        };
        assert!(bytes[frame::HEADER_BYTES..].chunks(9).map(|frame| frame[8]).eq(1..=100));
    }

    #[tokio::test(start_paused = true)]
    async fn an_idle_connection_is_kept_alive() {
        let limits = TransportLimits::default();
        let (queue, traffic, (mut near, mut far)) = (open_queue(&limits), traffic(), tokio::io::duplex(64));
        let began = Instant::now();
        let mut keep_alive = [1; 8];
        tokio::select! {
            close = send(&mut near, &queue, ConnectionPurpose::Main, &limits, &traffic) => panic!("{close}"),
            read = far.read_exact(&mut keep_alive) => read.unwrap(),
        };
        assert_eq!(keep_alive[..4], [0; 4]);
        assert_eq!(began.elapsed(), KEEP_ALIVE_INTERVAL);
    }

    #[tokio::test(start_paused = true)]
    async fn a_peer_that_takes_nothing_is_given_up() {
        let limits = TransportLimits::default();
        let (queue, traffic, (mut near, _far)) = (open_queue(&limits), traffic(), tokio::io::duplex(64));
        queue.push(vec![0; 1000]).unwrap();
        let began = Instant::now();
        assert_eq!(send(&mut near, &queue, ConnectionPurpose::Main, &limits, &traffic).await.reason(), "slow_write");
        assert_eq!(began.elapsed().as_secs(), 10);
    }

    #[tokio::test]
    async fn a_peer_that_leaves_or_talks_back_is_noticed() {
        let limits = TransportLimits::default();
        let (queue, traffic, (mut near, mut far)) = (open_queue(&limits), traffic(), tokio::io::duplex(64));
        far.write_all(b"x").await.unwrap();
        assert_eq!(
            send(&mut near, &queue, ConnectionPurpose::Main, &limits, &traffic).await.reason(),
            "unexpected_bytes"
        );
        drop(far);
        assert_eq!(send(&mut near, &queue, ConnectionPurpose::Main, &limits, &traffic).await.reason(), "ended");
    }
}
