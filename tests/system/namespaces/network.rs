//! A private network for test nodes: one network namespace per node, connected to a bridge in
//! another namespace. It is not visible outside.
//!
//! Names include the process id and a number, so that networks don't collide. Everything is removed
//! when the [`Network`] is dropped.

use std::fs::File;
use std::io::Read as _;
use std::os::fd::AsFd as _;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc::{self, TryRecvError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use socket2::{Domain, Protocol, Socket, Type};

/// Network namespaces and the bridge that connects them.
pub(crate) struct Network {
    name: String,
    nodes: u64,
}

impl Network {
    /// Creates a network for this many nodes, with all links up.
    ///
    /// # Errors
    /// Why that is impossible here: missing root privileges, no `ip` command, or a kernel without
    /// namespaces or bridges.
    pub(crate) fn new(nodes: u64) -> Result<Self, String> {
        if !rustix::process::geteuid().is_root() {
            return Err("not root".to_owned());
        }
        static NUMBER: AtomicU32 = AtomicU32::new(1);
        let name = format!("ukehi-{}-{}", std::process::id(), NUMBER.fetch_add(1, Ordering::Relaxed));
        let network = Self { name, nodes }; // dropping it removes what is created below
        let switch = network.switch();
        ip(&["netns", "add", &switch])?;
        ip(&["-n", &switch, "link", "add", "switch", "type", "bridge"])?;
        ip(&["-n", &switch, "link", "set", "switch", "up"])?;
        for id in 1..=nodes {
            let (node, port) = (network.namespace(id), port(id));
            ip(&["netns", "add", &node])?;
            ip(&["-n", &switch, "link", "add", &port, "type", "veth", "peer", "name", "cable", "netns", &node])?;
            ip(&["-n", &switch, "link", "set", &port, "master", "switch", "up"])?;
            ip(&["-n", &node, "address", "add", &format!("{}/24", address(id)), "dev", "cable"])?;
            ip(&["-n", &node, "link", "set", "cable", "up"])?;
            ip(&["-n", &node, "link", "set", "lo", "up"])?;
        }
        Ok(network)
    }

    /// Disconnects a node from all others. Its local clients are not affected.
    pub(crate) fn cut(&self, id: u64) {
        ip(&["-n", &self.switch(), "link", "set", &port(id), "down"]).expect("the switch is there");
    }

    /// Reconnects the node.
    pub(crate) fn heal(&self, id: u64) {
        ip(&["-n", &self.switch(), "link", "set", &port(id), "up"]).expect("the switch is there");
    }

    /// Makes the bridge drop all packets, or forward them again. The nodes' interfaces stay up, as
    /// if a link between two switches were broken.
    pub(crate) fn lose_everything(&self, lose: bool) {
        let isolated = if lose { "on" } else { "off" };
        let ports = (1..=self.nodes).map(port);
        ports.for_each(|port| {
            ip(&["-n", &self.switch(), "link", "set", &port, "type", "bridge_slave", "isolated", isolated])
                .expect("the switch is there");
        });
    }

    /// Captures all packets on the bridge from now on.
    pub(crate) fn capture(&self) -> PacketCapture {
        const EVERY_PROTOCOL: i32 = 0x0003_u16.to_be() as i32; // ETH_P_ALL, in the network's order
        let open = || Socket::new(Domain::PACKET, Type::RAW, Some(Protocol::from(EVERY_PROTOCOL)));
        let mut socket = self.on_switch(open).expect("root may see all packets");
        socket.set_read_timeout(Some(Duration::from_millis(100))).expect("a time-out can be set");
        socket.set_recv_buffer_size(64 << 20).expect("a buffer can be set");
        let (ended, ends) = mpsc::channel::<()>();
        let packets = thread::spawn(move || {
            let (mut packets, mut buffer) = (Vec::new(), vec![0; 128 << 10]);
            while ends.try_recv() != Err(TryRecvError::Disconnected) {
                // After a timeout, checks whether the capture has ended.
                while let Ok(length) = socket.read(&mut buffer) {
                    packets.push(buffer[..length].to_vec());
                }
            }
            packets
        });
        PacketCapture { ended, packets }
    }

    /// Wraps a command so that it runs in a node's namespace.
    pub(crate) fn command(&self, id: u64, program: &Command) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.namespace(id)]).arg(program.get_program()).args(program.get_args());
        command
    }

    /// Runs `act` in a node's namespace. Connections opened there stay in it.
    pub(crate) fn on<T: Send>(&self, id: u64, act: impl FnOnce() -> T + Send) -> T {
        within(&self.namespace(id), act)
    }

    fn on_switch<T: Send>(&self, act: impl FnOnce() -> T + Send) -> T {
        within(&self.switch(), act)
    }

    fn namespace(&self, id: u64) -> String {
        format!("{}-{id}", self.name)
    }

    fn switch(&self) -> String {
        format!("{}-switch", self.name)
    }
}

/// A packet capture on the bridge.
pub(crate) struct PacketCapture {
    ended: mpsc::Sender<()>,
    packets: JoinHandle<Vec<Vec<u8>>>,
}

impl PacketCapture {
    /// Stops the capture, and returns all packets.
    pub(crate) fn end(self) -> Vec<Vec<u8>> {
        drop(self.ended);
        self.packets.join().expect("it only reads")
    }
}

/// Runs `act` in a namespace.
fn within<T: Send>(namespace: &str, act: impl FnOnce() -> T + Send) -> T {
    let namespace = File::open(format!("/run/netns/{namespace}")).expect("the namespace is there");
    let there = || {
        move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network)).expect("root may enter it");
        act()
    };
    // A separate thread, because a thread can't easily leave a namespace.
    thread::scope(|scope| scope.spawn(there).join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
}

impl Drop for Network {
    fn drop(&mut self) {
        let namespaces = (1..=self.nodes).map(|id| self.namespace(id)).chain([self.switch()]);
        for namespace in namespaces {
            // Fails if the namespace was never created.
            let _ = ip(&["netns", "delete", &namespace]);
        }
    }
}

/// The address of a node for its peers.
pub(crate) fn address(id: u64) -> String {
    format!("10.77.0.{id}")
}

/// The bridge's end of a node's link.
fn port(id: u64) -> String {
    format!("port{id}")
}

fn ip(arguments: &[&str]) -> Result<(), String> {
    let output = Command::new("ip")
        .args(arguments)
        .output()
        .map_err(|error| format!("`ip` of iproute2 can't be run: {error}"))?;
    let said = String::from_utf8_lossy(&output.stderr);
    if output.status.success() { Ok(()) } else { Err(format!("`ip {}` failed: {}", arguments.join(" "), said.trim())) }
}
