//! A client like the connection pools of go-redis and redis-py. Before each request it checks
//! whether the server has closed the connection, and if so, connects to the next node. If a
//! connection ends while a request is pending, that is an error, because its outcome is unknown.

use std::io::{self, BufRead as _, BufReader, ErrorKind, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// A client of several nodes, with one connection at a time.
#[derive(Debug)]
pub struct PooledClient {
    nodes: Vec<SocketAddr>,
    turn: usize,
    /// The time limit for a connection or an answer.
    patience: Duration,
    connection: Option<BufReader<TcpStream>>,
}

impl PooledClient {
    /// Creates a client that starts with the node at position `turn`.
    #[must_use]
    pub fn new(nodes: Vec<SocketAddr>, turn: usize, patience: Duration) -> Self {
        Self { turn: turn % nodes.len(), nodes, patience, connection: None }
    }

    /// Sends a request whose answer is a single line, and returns that without its type prefix.
    ///
    /// # Errors
    /// No node accepts connections, the connection ended before the answer, or the answer is an
    /// error.
    pub fn ask(&mut self, words: &[&str]) -> io::Result<String> {
        let mut connection = match self.connection.take().filter(is_open) {
            Some(connection) => connection,
            None => self.connect()?,
        };
        let mut request = format!("*{}\r\n", words.len());
        words.iter().for_each(|word| request += &format!("${}\r\n{word}\r\n", word.len()));
        connection.get_mut().write_all(request.as_bytes())?;
        let mut line = String::new();
        if connection.read_line(&mut line)? == 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        if line.starts_with('-') {
            return Err(io::Error::other(line.trim_end()));
        }
        self.connection = Some(connection);
        Ok(line[1..].trim_end().to_owned())
    }

    /// Connects to the next available node; each is tried once.
    fn connect(&mut self) -> io::Result<BufReader<TcpStream>> {
        let mut last = io::Error::from(ErrorKind::NotConnected);
        for _ in 0..self.nodes.len() {
            let node = self.nodes[self.turn];
            match TcpStream::connect_timeout(&node, self.patience) {
                Ok(stream) => {
                    stream.set_nodelay(true)?;
                    stream.set_read_timeout(Some(self.patience))?;
                    return Ok(BufReader::new(stream));
                }
                Err(error) => last = error,
            }
            self.turn = (self.turn + 1) % self.nodes.len();
        }
        Err(last)
    }
}

/// Whether the server has neither closed the connection nor sent unexpected data.
fn is_open(connection: &BufReader<TcpStream>) -> bool {
    let stream = connection.get_ref();
    let silent = stream.set_nonblocking(true).is_ok()
        && stream.peek(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
    silent && stream.set_nonblocking(false).is_ok()
}
