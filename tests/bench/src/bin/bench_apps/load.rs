//! Clients on one thread. Each sends its next request when its answer has arrived.

use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token};
use ukehi_harness::process::PATIENCE;

#[derive(Clone, Copy)]
pub(crate) enum Protocol {
    Http,
    Incr,
}

#[derive(Clone, Copy)]
pub(crate) struct Load {
    pub(crate) address: SocketAddr,
    pub(crate) protocol: Protocol,
    /// The start of each client's path or key, which ends with the client's number.
    pub(crate) path: &'static str,
    pub(crate) clients: u16,
}

struct Client {
    stream: TcpStream,
    request: Vec<u8>,
    answer: Vec<u8>,
}

impl Load {
    /// Returns the answers per second. Any answer but a success is an error.
    pub(crate) fn run(&self, time: Duration) -> io::Result<f64> {
        let (mut poll, mut events, mut clients) = (Poll::new()?, Events::with_capacity(1024), Vec::new());
        for number in 0..usize::from(self.clients) {
            let stream = std::net::TcpStream::connect(self.address)?;
            stream.set_nodelay(true).and_then(|()| stream.set_nonblocking(true))?;
            let mut stream = TcpStream::from_std(stream);
            poll.registry().register(&mut stream, Token(number), Interest::READABLE)?;
            clients.push(Client { stream, request: self.request(number), answer: Vec::new() });
        }
        let (began, mut answers, mut active, mut buffer) = (Instant::now(), 0_u32, clients.len(), [0; 4096]);
        clients.iter_mut().try_for_each(|client| client.stream.write_all(&client.request))?;
        while active > 0 {
            poll.poll(&mut events, Some(PATIENCE))?;
            if events.is_empty() {
                return Err(io::Error::new(ErrorKind::TimedOut, "the server does not answer"));
            }
            let goes_on = began.elapsed() < time;
            for event in &events {
                let client = &mut clients[event.token().0];
                // An answer is shorter than the buffer, so one read takes all that has arrived.
                match client.stream.read(&mut buffer) {
                    Ok(0) => return Err(io::Error::new(ErrorKind::UnexpectedEof, "the server closed a connection")),
                    Ok(count) => client.answer.extend_from_slice(&buffer[..count]),
                    Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                    Err(error) => return Err(error),
                }
                if self.is_complete(&client.answer)? {
                    client.answer.clear();
                    answers += 1;
                    if goes_on { client.stream.write_all(&client.request)? } else { active -= 1 }
                }
            }
        }
        Ok(f64::from(answers) / began.elapsed().as_secs_f64())
    }

    fn request(&self, number: usize) -> Vec<u8> {
        let name = format!("{}{number}", self.path);
        match self.protocol {
            Protocol::Http => format!("GET {name} HTTP/1.1\r\nhost: localhost\r\n\r\n").into(),
            Protocol::Incr => format!("*2\r\n$4\r\nINCR\r\n${}\r\n{name}\r\n", name.len()).into(),
        }
    }

    /// The body of each app is one line, which may come in chunks.
    fn is_complete(&self, answer: &[u8]) -> io::Result<bool> {
        let (is_complete, success) = match self.protocol {
            Protocol::Incr => (answer.ends_with(b"\r\n"), &b":"[..]),
            Protocol::Http => {
                let ends_line = answer.ends_with(b"\n") && !answer.ends_with(b"\r\n");
                (ends_line || answer.ends_with(b"\r\n0\r\n\r\n"), &b"HTTP/1.1 200"[..])
            }
        };
        if is_complete && !answer.starts_with(success) {
            return Err(io::Error::other(format!("a request failed: {}", String::from_utf8_lossy(answer))));
        }
        Ok(is_complete)
    }
}
