//! Clients that receive changes of keys while others write.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tokio::net::TcpStream as Socket;

/// The number of watchers.
pub(crate) const WATCHERS: u32 = 1000;

/// Watchers that share one thread and ignore the content of messages.
pub(crate) struct Watchers {
    done: Arc<AtomicBool>,
    messages: Arc<AtomicU64>,
    thread: JoinHandle<anyhow::Result<()>>,
}

impl Watchers {
    /// Starts the watchers. Each one watches a separate group of `keys` keys with a common prefix.
    pub(crate) fn begin(nodes: &[SocketAddr], keys: u32) -> anyhow::Result<Self> {
        let digits = 10 - keys.ilog10() as usize;
        let mut sockets = Vec::new();
        for (number, node) in (0..WATCHERS).zip(nodes.iter().cycle()) {
            sockets.push(follow(*node, &format!("key:{number:0digits$}"))?);
        }
        let (done, messages) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
        let thread = thread::spawn({
            let (done, messages) = (Arc::clone(&done), Arc::clone(&messages));
            move || read_all(sockets, &done, &messages)
        });
        Ok(Self { done, messages, thread })
    }

    /// Stops the watchers, and returns the number of received messages.
    pub(crate) fn end(self) -> anyhow::Result<u64> {
        self.done.store(true, Ordering::Relaxed);
        self.thread.join().expect("no watcher panics")?;
        Ok(self.messages.load(Ordering::Relaxed))
    }
}

fn follow(node: SocketAddr, prefix: &str) -> anyhow::Result<TcpStream> {
    let mut stream = TcpStream::connect(node)?;
    // The answer to `HELLO` ends with an empty list, and the answer to `CHANGES FOLLOW` is a
    // number.
    ask(&mut stream, "HELLO 3", |said| said.ends_with(b"*0\r\n"))?;
    ask(&mut stream, &format!("CHANGES FOLLOW $ PREFIX {prefix}"), |said| said.starts_with(b":"))?;
    stream.set_nonblocking(true)?;
    Ok(stream)
}

fn ask(stream: &mut TcpStream, request: &str, is_answer: fn(&[u8]) -> bool) -> anyhow::Result<()> {
    write!(stream, "{request}\r\n")?;
    let (mut said, mut piece) = (Vec::new(), [0; 512]);
    while !is_answer(&said) {
        let length = stream.read(&mut piece)?;
        ensure!(length > 0 && !said.starts_with(b"-"), "{request} was refused: {}", said.escape_ascii());
        said.extend_from_slice(&piece[..length]);
    }
    Ok(())
}

fn read_all(sockets: Vec<TcpStream>, done: &AtomicBool, messages: &Arc<AtomicU64>) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime
        .block_on(async {
            for socket in sockets {
                let (socket, messages) = (Socket::from_std(socket)?, Arc::clone(messages));
                tokio::spawn(async move {
                    let mut piece = vec![0; 16 << 10];
                    while socket.readable().await.is_ok() {
                        match socket.try_read(&mut piece) {
                            Ok(0) => break,
                            Ok(_) => drop(messages.fetch_add(1, Ordering::Relaxed)),
                            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                            Err(_) => break,
                        }
                    }
                });
            }
            while !done.load(Ordering::Relaxed) {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            anyhow::Ok(())
        })
        .context("the watchers can't read")
}
