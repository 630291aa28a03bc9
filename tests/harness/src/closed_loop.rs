//! Clients that write to servers of Redis' protocol, and need little processor time themselves: all
//! share one thread, and each sends its next commands when all answers have arrived.

use std::io::{self, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use mio::Events;
use mio::event::Event;

use crate::connections::Connections;

/// The answer to a write.
const OK: &[u8] = b"+OK\r\n";
/// The longest latency in microseconds. Longer ones count as this one.
const SLOWEST: u64 = 600_000_000;
/// The maximum number of events that are handled together.
const EVENTS: usize = 1024;

/// What the clients do.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    /// The number of clients.
    pub clients: usize,
    /// The commands that a client sends before it waits for their answers.
    pub pipeline: usize,
    /// The size of a value in bytes.
    pub value: usize,
    /// The number of keys, from which each write draws one.
    pub keys: u32,
}

/// Connected clients.
pub struct ClosedLoop {
    connections: Connections,
    clients: Vec<Client>,
    commands: Commands,
    pipeline: usize,
}

struct Client {
    sent_at: Instant,
    /// The number of answers that are missing.
    awaited: usize,
}

impl ClosedLoop {
    /// Connects the clients, evenly to all servers, and sends their first commands.
    ///
    /// # Errors
    /// A server can't be reached.
    pub fn connect(servers: &[SocketAddr], load: &Load) -> io::Result<Self> {
        let mut connections = Connections::new()?;
        for server in servers.iter().cycle().take(load.clients) {
            connections.add_blocking(TcpStream::connect(server)?)?;
        }
        let commands = Commands::new(load);
        let mut clients = Self { connections, clients: Vec::new(), commands, pipeline: load.pipeline };
        for number in 0..load.clients {
            clients.clients.push(Client { sent_at: Instant::now(), awaited: 0 });
            clients.send(number);
        }
        Ok(clients)
    }

    /// Lets the clients write for some time. Returns the latencies of their writes in microseconds,
    /// from sending all commands of a client to the answer.
    ///
    /// # Errors
    /// A server has closed a connection, or given another answer than `OK`.
    pub fn run(&mut self, time: Duration) -> io::Result<Histogram<u64>> {
        let mut latencies = Histogram::new_with_max(SLOWEST, 3).map_err(io::Error::other)?;
        let mut events = Events::with_capacity(EVENTS);
        let end = Instant::now() + time;
        loop {
            let left = end.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Ok(latencies);
            }
            self.connections.wait(&mut events, Some(left))?;
            for event in &events {
                self.receive(event, &mut latencies)?;
            }
        }
    }

    fn receive(&mut self, event: &Event, latencies: &mut Histogram<u64>) -> io::Result<()> {
        let mut answers = 0;
        self.connections.receive(event, |input| {
            answers = take_answers(input)?;
            Ok(())
        })?;
        if answers == 0 {
            return Ok(());
        }
        let number = event.token().0;
        let client = &mut self.clients[number];
        let latency = u64::try_from(client.sent_at.elapsed().as_micros()).unwrap_or(u64::MAX);
        latencies.saturating_record_n(latency, answers as u64);
        client.awaited = client.awaited.checked_sub(answers).ok_or_else(|| io::Error::other("too many answers"))?;
        if client.awaited == 0 {
            self.send(number);
        }
        Ok(())
    }

    fn send(&mut self, number: usize) {
        self.clients[number] = Client { sent_at: Instant::now(), awaited: self.pipeline };
        self.connections.send(number, |output| (0..self.pipeline).for_each(|_| self.commands.write_next(output)));
        self.connections.flush();
    }
}

/// Takes all complete answers, and returns their number.
fn take_answers(input: &mut &[u8]) -> io::Result<usize> {
    let mut answers = 0;
    while let Some(rest) = input.strip_prefix(OK) {
        *input = rest;
        answers += 1;
    }
    if OK.starts_with(input) {
        return Ok(answers);
    }
    Err(io::Error::other(format!("expected the answer OK, got {}", input.escape_ascii())))
}

/// Generates writes to random keys. The command is encoded once, and only the key changes.
struct Commands {
    command: Vec<u8>,
    keys: u32,
    random: fastrand::Rng,
}

/// The beginning of each command, up to the number of the key.
const BEFORE_KEY: &str = "*3\r\n$3\r\nSET\r\n$14\r\nkey:";

impl Commands {
    fn new(load: &Load) -> Self {
        let command = format!("{BEFORE_KEY}{:010}\r\n${}\r\n{}\r\n", 0, load.value, "x".repeat(load.value));
        Self { command: command.into_bytes(), keys: load.keys, random: fastrand::Rng::with_seed(0) }
    }

    fn write_next(&mut self, output: &mut Vec<u8>) {
        let key = self.random.u32(0..self.keys);
        write!(&mut self.command[BEFORE_KEY.len()..], "{key:010}").expect("the key has a place in the command");
        output.extend_from_slice(&self.command);
    }
}
