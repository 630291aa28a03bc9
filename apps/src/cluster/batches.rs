//! Collects the queries or commands of requests that run at about the same time.
//!
//! The node's threads have a higher priority, so they would otherwise wake for each single one, and
//! start a round of consensus for it.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use tokio::sync::oneshot;

use super::ClusterError;
use crate::lock;

/// A query or command, and where its result goes.
pub(crate) type Item = (Bytes, oneshot::Sender<Result<Bytes, ClusterError>>);

/// The items of the next batch.
#[derive(Debug, Default)]
pub(crate) struct Batches(Arc<Mutex<Vec<Item>>>);

impl Batches {
    /// Adds an item, and waits for its result. If it is the first of a batch, `send` gets the whole
    /// batch, in a task that goes on if the callers give up.
    pub(crate) async fn submit<F: Future<Output = ()> + Send>(
        &self,
        bytes: Bytes,
        send: impl FnOnce(Vec<Item>) -> F + Send + 'static,
    ) -> Result<Bytes, ClusterError> {
        let (sender, result) = oneshot::channel();
        let is_first = {
            let mut items = lock(&self.0);
            items.push((bytes, sender));
            items.len() == 1
        };
        if is_first {
            let items = self.0.clone();
            tokio::spawn(async move {
                // The thread first runs its other tasks that are ready. An idle one does not wait.
                tokio::task::yield_now().await;
                let batch = std::mem::take(&mut *lock(&items));
                send(batch).await;
            });
        }
        result.await.unwrap_or_else(|_| Err(ClusterError::Uncertain("the node is shutting down".to_owned())))
    }
}
