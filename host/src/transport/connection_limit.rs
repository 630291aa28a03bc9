//! Limits the number of concurrent connections: at the limit, the oldest one is closed for the
//! newest.
//!
//! If new connections were rejected instead, a few silent ones could lock everyone else out.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::oneshot;

/// A limit on concurrent connections. Clones share their count.
#[derive(Clone, Debug)]
pub struct ConnectionLimit {
    max: usize,
    members: Arc<Mutex<OpenConnections>>,
}

#[derive(Debug, Default)]
struct OpenConnections {
    next: u64,
    present: BTreeMap<u64, oneshot::Sender<()>>,
}

impl ConnectionLimit {
    /// Allows up to `max` connections, at least 1.
    #[must_use]
    pub fn new(max: usize) -> Self {
        Self { max, members: Arc::default() }
    }

    /// The number of connections.
    #[must_use]
    pub fn len(&self) -> usize {
        lock(&self.members).present.len()
    }

    /// Whether there are no connections.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Registers a connection. At the limit, the oldest one is asked to close.
    pub fn enter(&self) -> ConnectionSlot {
        let (stay, evicted) = oneshot::channel();
        let mut members = lock(&self.members);
        let number = members.next;
        members.next += 1;
        members.present.insert(number, stay);
        while members.present.len() > self.max.max(1) {
            members.present.pop_first();
        }
        ConnectionSlot { number, evicted, members: Arc::clone(&self.members) }
    }
}

/// A connection that counts towards a [`ConnectionLimit`], until this is dropped.
#[derive(Debug)]
pub struct ConnectionSlot {
    number: u64,
    evicted: oneshot::Receiver<()>,
    members: Arc<Mutex<OpenConnections>>,
}

impl ConnectionSlot {
    /// Resolves when the connection must close for a newer one. Must not be awaited again after
    /// that: it would panic.
    pub async fn evicted(&mut self) {
        // Always an error: nothing is ever sent, and dropping the sender is the signal.
        let _ = (&mut self.evicted).await;
    }

    /// The former name of [`evicted`](Self::evicted).
    #[deprecated(since = "0.2.1", note = "renamed to `evicted`")]
    pub async fn crowded_out(&mut self) {
        self.evicted().await;
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        lock(&self.members).present.remove(&self.number);
    }
}

fn lock(members: &Mutex<OpenConnections>) -> MutexGuard<'_, OpenConnections> {
    // Nothing in this module panics while it holds the lock.
    members.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_oldest_connection_closes_only_at_the_limit() {
        let connection_limit = ConnectionLimit::new(2);
        let mut oldest = connection_limit.enter();
        let left = connection_limit.enter();
        drop(left);
        let mut second = connection_limit.enter();
        assert!(oldest.evicted.try_recv() == Err(oneshot::error::TryRecvError::Empty), "there was a free place");
        let _third = connection_limit.enter();
        oldest.evicted().await;
        assert!(second.evicted.try_recv() == Err(oneshot::error::TryRecvError::Empty));
    }
}
