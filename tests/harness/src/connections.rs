//! Non-blocking connections on one thread, for programs that must use little processor time.

use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net;
use std::time::Duration;

use mio::event::Event;
use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Registry, Token};

/// The maximum number of bytes in one read.
const PIECE: usize = 64 << 10;

/// Connections by their numbers, which are also the tokens of their events.
pub(crate) struct Connections {
    poll: Poll,
    /// Closed connections are `None`, so that no number is used twice.
    all: Vec<Option<Connection>>,
    /// The numbers of connections with output since the last flush.
    unsent: Vec<usize>,
    piece: Vec<u8>,
}

struct Connection {
    stream: TcpStream,
    input: Vec<u8>,
    output: Vec<u8>,
}

impl Connections {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self { poll: Poll::new()?, all: Vec::new(), unsent: Vec::new(), piece: vec![0; PIECE] })
    }

    /// Where other sources of events are registered. Their tokens must not be numbers of
    /// connections.
    pub(crate) fn registry(&self) -> &Registry {
        self.poll.registry()
    }

    /// Adds a connection, and returns its number.
    pub(crate) fn add(&mut self, mut stream: TcpStream) -> io::Result<usize> {
        let number = self.all.len();
        stream.set_nodelay(true)?;
        self.poll.registry().register(&mut stream, Token(number), Interest::READABLE | Interest::WRITABLE)?;
        self.all.push(Some(Connection { stream, input: Vec::new(), output: Vec::new() }));
        Ok(number)
    }

    /// Like [`Connections::add`], for a stream that blocks.
    pub(crate) fn add_blocking(&mut self, stream: net::TcpStream) -> io::Result<usize> {
        stream.set_nonblocking(true)?;
        self.add(TcpStream::from_std(stream))
    }

    pub(crate) fn close(&mut self, number: usize) {
        self.all[number] = None;
    }

    /// Waits for events, at most for `timeout`.
    pub(crate) fn wait(&mut self, events: &mut Events, timeout: Option<Duration>) -> io::Result<()> {
        match self.poll.poll(events, timeout) {
            Err(error) if error.kind() == ErrorKind::Interrupted => Ok(()),
            waited => waited,
        }
    }

    /// Handles an event of a connection. `take` gets all input that it has not taken before, and
    /// moves the start of the slice behind what it takes.
    ///
    /// # Errors
    /// The connection has ended, or `take` has failed.
    pub(crate) fn receive(&mut self, event: &Event, take: impl FnOnce(&mut &[u8]) -> io::Result<()>) -> io::Result<()> {
        let Some(connection) = &mut self.all[event.token().0] else { return Ok(()) };
        connection.flush();
        let ended = connection.read(&mut self.piece, event.is_read_closed())?;
        let mut rest = connection.input.as_slice();
        take(&mut rest)?;
        let taken = connection.input.len() - rest.len();
        connection.input.drain(..taken);
        if ended { Err(ErrorKind::UnexpectedEof.into()) } else { Ok(()) }
    }

    /// Appends to the output of a connection, unless it is closed. [`Connections::flush`] sends it.
    pub(crate) fn send(&mut self, number: usize, write: impl FnOnce(&mut Vec<u8>)) {
        let Some(connection) = &mut self.all[number] else { return };
        if connection.output.is_empty() {
            self.unsent.push(number);
        }
        write(&mut connection.output);
    }

    /// Sends all output. What a socket does not accept now is sent when it reports an event.
    pub(crate) fn flush(&mut self) {
        for number in self.unsent.drain(..) {
            if let Some(connection) = &mut self.all[number] {
                connection.flush();
            }
        }
    }
}

impl Connection {
    /// Ignores errors, because the next read reports them, too.
    fn flush(&mut self) {
        let mut sent = 0;
        while sent < self.output.len() {
            match self.stream.write(&self.output[sent..]) {
                Ok(length) => sent += length,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(_) => break,
            }
        }
        self.output.drain(..sent);
    }

    /// Reads all that has arrived. Returns whether the other side has closed the connection.
    fn read(&mut self, piece: &mut [u8], closing: bool) -> io::Result<bool> {
        loop {
            match self.stream.read(piece) {
                Ok(0) => return Ok(true),
                Ok(length) => {
                    self.input.extend_from_slice(&piece[..length]);
                    // A short read has emptied the socket, so another one would only cost time.
                    if length < piece.len() && !closing {
                        return Ok(false);
                    }
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }
}
