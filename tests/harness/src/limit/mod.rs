//! A cluster that shows what a machine allows: it moves the bytes of replicated, durable writes in
//! the same pattern as Ukehi, and does nothing else.
//!
//! Clients send requests of Redis' protocol to any node. Followers forward them to the leader,
//! which sends them to all nodes in rounds. Each node writes a round to its disk, and syncs once
//! for all rounds that have arrived meanwhile. Clients get their answers when a majority has the
//! round. There are no terms, elections, logs, checksums, encryption or data, and each node fails
//! if another one ends.

mod disk;
#[cfg(target_os = "linux")]
mod file;
mod follower;
mod frame;
mod leader;
mod node;
mod replica;
mod request;

use std::io;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use disk::Disk;
#[cfg(target_os = "linux")]
pub use file::PreallocatedFile;
use follower::Follower;
use leader::Leader;
use replica::Replica;

use crate::connections::Connections;

/// The settings of a node.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// The number of this node. Node 0 is the leader.
    pub number: usize,
    /// The number of all nodes.
    pub nodes: usize,
    /// The address at which the leader waits for the followers.
    pub leader: SocketAddr,
    /// The address at which this node accepts clients.
    pub clients: SocketAddr,
}

/// The time limit for the leader to start.
const START_UP: Duration = Duration::from_secs(30);

/// Runs a node. `write` has to make some bytes durable.
///
/// # Errors
/// Another node has ended, `write` has failed, or an address can't be used.
pub fn run(settings: &Settings, write: impl FnMut(&[u8]) -> io::Result<()> + Send + 'static) -> io::Result<()> {
    let mut connections = Connections::new()?;
    let leads = settings.number == 0;
    let peers = if leads { accept_followers(settings)? } else { vec![connect_to_leader(settings.leader)?] };
    let peer_count = peers.len();
    for peer in peers {
        connections.add_blocking(peer)?;
    }
    let disk = Disk::start(write, node::disk_waker(&connections)?);
    let replica = Replica::new(settings.number, disk);
    if leads {
        node::run(Leader::new(replica, peer_count), connections, peer_count, settings.clients)
    } else {
        node::run(Follower::new(replica), connections, peer_count, settings.clients)
    }
}

fn accept_followers(settings: &Settings) -> io::Result<Vec<TcpStream>> {
    let listener = TcpListener::bind(settings.leader)?;
    (1..settings.nodes).map(|_| Ok(listener.accept()?.0)).collect()
}

fn connect_to_leader(leader: SocketAddr) -> io::Result<TcpStream> {
    let began = Instant::now();
    loop {
        match TcpStream::connect(leader) {
            Err(_) if began.elapsed() < START_UP => thread::sleep(Duration::from_millis(10)),
            connected => return connected,
        }
    }
}
