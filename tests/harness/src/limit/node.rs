//! The thread that serves the sockets of a node.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use mio::event::Event;
use mio::net::TcpListener;
use mio::{Events, Interest, Token, Waker};

use super::frame::Frame;
use super::replica::Replica;
use super::request;
use crate::connections::Connections;

/// The event of a new client.
const NEW_CLIENT: Token = Token(usize::MAX);
/// The event of a finished write.
const DISK: Token = Token(usize::MAX - 1);
/// The maximum number of events in a turn.
const EVENTS: usize = 1024;
/// After this time, a new round begins even if the last one is not committed.
pub(super) const MAX_ROUND_TIME: Duration = Duration::from_millis(1);

/// What distinguishes leaders from followers.
pub(super) trait Role {
    fn replica(&mut self) -> &mut Replica;

    /// Handles a message from the node at the other end of a connection.
    fn on_message(&mut self, connection: usize, message: &Frame<'_>);

    /// Sends what is due after all events of a turn.
    fn end_turn(&mut self, connections: &mut Connections) -> io::Result<()>;
}

/// Wakes the thread after a write.
pub(super) fn disk_waker(connections: &Connections) -> io::Result<Waker> {
    Waker::new(connections.registry(), DISK)
}

/// Accepts clients, and serves them until there is an error. The first connections are those to
/// other nodes.
pub(super) fn run(
    mut role: impl Role,
    mut connections: Connections,
    peers: usize,
    clients: SocketAddr,
) -> io::Result<()> {
    let mut listener = TcpListener::bind(clients)?;
    connections.registry().register(&mut listener, NEW_CLIENT, Interest::READABLE)?;
    let mut events = Events::with_capacity(EVENTS);
    loop {
        let timeout = role.replica().has_requests().then_some(MAX_ROUND_TIME);
        connections.wait(&mut events, timeout)?;
        for event in &events {
            match event.token() {
                NEW_CLIENT => accept_clients(&listener, &mut connections)?,
                DISK => {} // the end of the turn asks the disk
                Token(number) if number < peers => receive_messages(&mut role, &mut connections, event)?,
                Token(number) => {
                    if receive_requests(role.replica(), &mut connections, event).is_err() {
                        connections.close(number);
                    }
                }
            }
        }
        role.end_turn(&mut connections)?;
        connections.flush();
    }
}

fn accept_clients(listener: &TcpListener, connections: &mut Connections) -> io::Result<()> {
    loop {
        match listener.accept() {
            Ok((stream, _)) => drop(connections.add(stream)?),
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
            Err(error) if matches!(error.kind(), ErrorKind::Interrupted | ErrorKind::ConnectionAborted) => {}
            Err(error) => return Err(error),
        }
    }
}

fn receive_messages(role: &mut impl Role, connections: &mut Connections, event: &Event) -> io::Result<()> {
    connections.receive(event, |input| {
        while let Some(message) = Frame::take(input) {
            role.on_message(event.token().0, &message);
        }
        Ok(())
    })
}

fn receive_requests(replica: &mut Replica, connections: &mut Connections, event: &Event) -> io::Result<()> {
    connections.receive(event, |input| {
        while let Some(request) = request::take(input)? {
            replica.accept(event.token().0, request);
        }
        Ok(())
    })
}
