//! The reads of one app. Each app has its own batches, so its long answers delay no other app.

use std::sync::Arc;

use amaters_cluster::kv::{MAX_ANSWER_BYTES, MAX_VALUE_BYTES};
use amaters_cluster::node::Consistency;
use bytes::Bytes;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::cluster::batches::Batches;
use crate::cluster::{Cluster, ClusterError};

/// Maximum number of values that are being read for an app. It limits the memory of answers before
/// their sizes are known.
const VALUES: usize = 128;

pub(crate) struct Reads {
    cluster: Arc<Cluster>,
    batches: Batches,
    values: Semaphore,
}

impl Reads {
    pub(crate) fn new(cluster: Arc<Cluster>) -> Self {
        Self { cluster, batches: Batches::default(), values: Semaphore::new(VALUES) }
    }

    /// Waits for room for an answer with this number of values.
    pub(crate) async fn reserve(&self, values: usize) -> Option<SemaphorePermit<'_>> {
        let values = values.min(MAX_ANSWER_BYTES / MAX_VALUE_BYTES);
        self.values.acquire_many(u32::try_from(values).ok()?).await.ok()
    }

    pub(crate) async fn query(&self, query: Bytes, consistency: Consistency) -> Result<Bytes, ClusterError> {
        if consistency == Consistency::Linearizable {
            return self.cluster.query(query, consistency).await; // the node confirms those together
        }
        let cluster = self.cluster.clone();
        self.batches
            .submit(query, |batch| async move {
                let (queries, results): (Vec<_>, Vec<_>) = batch.into_iter().unzip();
                let answers = cluster.node.query_local(queries).await.map_err(ClusterError::from);
                for (position, result) in results.into_iter().enumerate() {
                    let answer = answers.as_ref().map(|answers| answers[position].clone()).map_err(Clone::clone);
                    let _ = result.send(answer); // the request may have ended
                }
            })
            .await
    }
}
