//! Threads that take requests from one queue, each with its own [`Client`].

use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::time::{Duration, Instant};
use std::{io, thread};

use redis::Value;
use tokio::sync::oneshot;

use super::RemoteOptions;
use super::client::{Access, Client};
use crate::{Error, Result};

/// The threads end when the last clone is dropped.
#[derive(Clone, Debug)]
pub(super) struct Pool {
    queue: mpsc::Sender<Request>,
    timeout: Duration,
}

struct Request {
    access: Access,
    /// In Redis' protocol.
    command: Vec<u8>,
    /// It includes the time in the queue, which therefore can't grow without bound.
    deadline: Instant,
    reply: oneshot::Sender<Result<Value>>,
}

impl Pool {
    pub(super) fn start(nodes: &[redis::Client], options: RemoteOptions) -> io::Result<Self> {
        let (queue, requests) = mpsc::channel();
        let (requests, options) = (Arc::new(Mutex::new(requests)), Arc::new(options));
        for number in 0..options.connections {
            let client = Client::new(nodes.to_vec(), number % nodes.len(), Arc::clone(&options));
            let requests = Arc::clone(&requests);
            thread::Builder::new().name("keyvalue".to_owned()).spawn(move || serve(client, &requests))?;
        }
        Ok(Self { queue, timeout: options.timeout })
    }

    pub(super) async fn ask(&self, access: Access, command: Vec<u8>) -> Result<Value> {
        let (reply, answer) = oneshot::channel();
        let request = Request { access, command, deadline: Instant::now() + self.timeout, reply };
        self.queue.send(request).map_err(|_| Error::Other("the threads of all connections have ended".to_owned()))?;
        answer.await.unwrap_or_else(|_| Err(Error::uncertain("the thread of the connection has ended")))
    }
}

fn serve(mut client: Client, requests: &Mutex<mpsc::Receiver<Request>>) {
    let next = || requests.lock().unwrap_or_else(PoisonError::into_inner).recv().ok();
    while let Some(Request { access, command, deadline, reply }) = next() {
        // The caller may have stopped waiting, before or during the request.
        if !reply.is_closed() {
            let _ = reply.send(client.ask(access, &command, deadline));
        }
    }
    client.close();
}
