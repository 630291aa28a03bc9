//! Ports for the nodes of tests that run in parallel.

use std::fs::File;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Mutex;

use tokio::net::TcpSocket;

/// Free loopback ports, reserved for this process until it ends, because tests run in parallel.
/// They are outside the range that systems use for outgoing connections.
pub fn free_ports<const N: usize>() -> [SocketAddr; N] {
    static RESERVED: Mutex<Vec<File>> = Mutex::new(Vec::new());
    let directory = std::env::temp_dir().join("ukehi-test-ports");
    std::fs::create_dir_all(&directory).expect("the temporary directory can be written to");
    let ports = candidates();
    std::array::from_fn(|_| {
        loop {
            let port = fastrand::u16(ports.clone());
            let reservation = File::create(directory.join(port.to_string())).expect("a file can be made there");
            let address = SocketAddr::from(([127, 0, 0, 1], port));
            if reservation.try_lock().is_ok() && is_free(address) {
                RESERVED.lock().expect("no thread panics while it holds the lock").push(reservation);
                return address;
            }
        }
    })
}

/// The ports above those for outgoing connections, if the system leaves enough there. Programs in
/// `tests/released` take ports below them without a reservation, also that of a stopped node.
fn candidates() -> Range<u16> {
    const ABOVE: Range<u16> = 61_000..65_535;
    let outgoing = std::fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").unwrap_or_default();
    let last = outgoing.split_whitespace().last().and_then(|port| port.parse::<u16>().ok());
    if last.is_some_and(|last| last < ABOVE.start) { ABOVE } else { 20_000..32_768 }
}

/// Whether a node can listen at an address. This socket does not listen: a process that another
/// thread is just starting has a copy of it for a moment, which would block the port.
fn is_free(address: SocketAddr) -> bool {
    let socket = TcpSocket::new_v4().expect("a socket can be made");
    socket.set_reuseaddr(true).and_then(|()| socket.bind(address)).is_ok()
}
