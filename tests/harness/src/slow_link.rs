//! Links between nodes with limited bandwidth and a delay, which can be cut.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

/// The number of chunks that a link buffers: about 256 KiB in total, like a router.
const QUEUE: usize = 64;
const PIECE: usize = 4096;

/// Forwards connections to a node, at full speed until [`SlowLink::set`].
#[derive(Debug)]
pub struct SlowLink {
    /// The link's address, for other nodes.
    pub address: SocketAddr,
    speed: Arc<LinkSpeed>,
}

#[derive(Debug)]
struct LinkSpeed {
    bytes_per_second: AtomicU64,
    delay_ms: AtomicU64,
    is_cut: AtomicBool,
}

impl SlowLink {
    /// Creates a link to the address `node`. It lasts as long as this process.
    pub fn to(node: SocketAddr) -> Self {
        // A node refuses to start if its peers are given another port of the address that it
        // listens on, so the link has an address of its own.
        let listener = TcpListener::bind("127.0.0.2:0").expect("all of 127.0.0.0/8 is loopback on Linux");
        let address = listener.local_addr().expect("a bound socket has an address");
        let speed = Arc::new(LinkSpeed { bytes_per_second: u64::MAX.into(), delay_ms: 0.into(), is_cut: false.into() });
        let shared = Arc::clone(&speed);
        thread::spawn(move || {
            for connection in listener.incoming().flatten() {
                // If the node is down, the link closes the connection.
                if let Ok(onward) = TcpStream::connect(node) {
                    join(&connection, &onward, &shared);
                    join(&onward, &connection, &shared);
                }
            }
        });
        Self { address, speed }
    }

    /// Holds back all data without closing a connection, or lets it pass again.
    pub fn set_cut(&self, is_cut: bool) {
        self.speed.is_cut.store(is_cut, Ordering::Relaxed);
    }

    /// Sets bandwidth and delay for each direction of each connection.
    pub fn set(&self, bytes_per_second: u64, delay: Duration) {
        let delay = u64::try_from(delay.as_millis()).expect("a delay is short");
        self.speed.bytes_per_second.store(bytes_per_second.max(1), Ordering::Relaxed);
        self.speed.delay_ms.store(delay, Ordering::Relaxed);
    }
}

/// Forwards one direction of a connection, on separate threads.
fn join(from: &TcpStream, to: &TcpStream, speed: &Arc<LinkSpeed>) {
    let (from, to) = (from.try_clone().expect("it is open"), to.try_clone().expect("it is open"));
    let (sender, pieces) = sync_channel(QUEUE);
    let speed = Arc::clone(speed);
    thread::spawn(move || take(from, &sender, &speed));
    thread::spawn(move || deliver(to, &pieces));
}

fn take(mut from: TcpStream, pieces: &SyncSender<(Instant, Vec<u8>)>, speed: &LinkSpeed) {
    let mut buffer = vec![0; PIECE];
    while let Ok(length @ 1..) = from.read(&mut buffer) {
        while speed.is_cut.load(Ordering::Relaxed) {
            thread::sleep(Duration::from_millis(10));
        }
        let rate = speed.bytes_per_second.load(Ordering::Relaxed);
        let due = Instant::now() + Duration::from_millis(speed.delay_ms.load(Ordering::Relaxed));
        if pieces.send((due, buffer[..length].to_vec())).is_err() {
            break;
        }
        thread::sleep(Duration::from_nanos(length as u64 * 1_000_000_000 / rate));
    }
}

fn deliver(mut to: TcpStream, pieces: &Receiver<(Instant, Vec<u8>)>) {
    for (due, piece) in pieces {
        thread::sleep(due.saturating_duration_since(Instant::now()));
        if to.write_all(&piece).is_err() {
            break;
        }
    }
    let _ = to.shutdown(Shutdown::Both); // ends the other direction, too
}
