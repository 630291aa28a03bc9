//! Ports for the nodes of tests that run in parallel.

use std::fs::{self, File, Permissions};
use std::net::SocketAddr;
use std::ops::Range;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::net::TcpSocket;

/// A free loopback port that no other test takes until this is dropped. It is outside the range
/// that systems use for outgoing connections.
pub(super) struct Reservation {
    pub(super) address: SocketAddr,
    /// A locked file with the port's number. Tests in other languages use the same files.
    _lock: File,
}

impl Reservation {
    pub(super) fn any() -> Self {
        let ports = candidates();
        let mut tries = (0..100_000).map(|_| fastrand::u16(ports.clone()));
        tries.find_map(Self::of).expect("a port is free, and its file in the temporary directory can be locked")
    }

    fn of(port: u16) -> Option<Self> {
        let directory = std::env::temp_dir().join("ukehi-test-ports");
        // All users share it. Both calls fail if another one has made it.
        let _ = fs::create_dir(&directory);
        let _ = fs::set_permissions(&directory, Permissions::from_mode(0o1777));
        let path = directory.join(port.to_string());
        let lock = File::open(&path).or_else(|_| File::create(&path)).ok()?;
        let address = SocketAddr::from(([127, 0, 0, 1], port));
        (lock.try_lock().is_ok() && is_free(address)).then_some(Self { address, _lock: lock })
    }

    /// Keeps the port, and a file descriptor, until this process ends.
    fn keep(self) -> SocketAddr {
        let address = self.address;
        std::mem::forget(self);
        address
    }
}

/// Free loopback ports, reserved until this process ends. Those of a cluster come from
/// [`Processes::free_port`](super::Processes::free_port), and are released with it.
pub fn free_ports<const N: usize>() -> [SocketAddr; N] {
    std::array::from_fn(|_| Reservation::any().keep())
}

/// Like [`free_ports`], for ports with consecutive numbers. Returns the first one.
pub fn consecutive_free_ports(count: u16) -> u16 {
    loop {
        let first = Reservation::any();
        let others = (1..count).map(|more| Reservation::of(first.address.port().checked_add(more)?));
        if let Some(others) = others.collect::<Option<Vec<_>>>() {
            others.into_iter().for_each(|other| _ = other.keep());
            return first.keep().port();
        }
    }
}

/// Waits until no other test has a hundred connections or more. All tests share one process, which
/// may have only 1,024 file descriptors.
pub fn many_connections() -> MutexGuard<'static, ()> {
    static TURN: Mutex<()> = Mutex::new(());
    TURN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The ports above those for outgoing connections, if the system leaves enough there. Programs in
/// `tests/released` take ports below them without a reservation, also that of a stopped node.
fn candidates() -> Range<u16> {
    const ABOVE: Range<u16> = 61_000..65_535;
    let outgoing = fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").unwrap_or_default();
    let last = outgoing.split_whitespace().last().and_then(|port| port.parse::<u16>().ok());
    if last.is_some_and(|last| last < ABOVE.start) { ABOVE } else { 20_000..32_768 }
}

/// Whether a node can listen at an address. This socket does not listen: a process that another
/// thread is just starting has a copy of it for a moment, which would block the port.
fn is_free(address: SocketAddr) -> bool {
    let socket = TcpSocket::new_v4().expect("a socket can be made");
    socket.set_reuseaddr(true).and_then(|()| socket.bind(address)).is_ok()
}
