//! The backend of an app without transactions: the node's map, within the app's limit on reads.

use std::sync::Arc;

use ukehi_keyvalue::{Backend, KeyPage, NodeBackend, Result, Swap, async_trait};

use crate::reads::Reads;

pub(crate) struct SingleOperations {
    pub(crate) node: NodeBackend,
    pub(crate) reads: Arc<Reads>,
}

#[async_trait]
impl Backend for SingleOperations {
    async fn get(&self, key: &str) -> Result<Option<Vec<u8>>> {
        let _room = self.reads.reserve(1).await;
        self.node.get(key).await
    }

    async fn get_many(&self, keys: &[String]) -> Result<Vec<Option<Vec<u8>>>> {
        let _room = self.reads.reserve(keys.len()).await;
        self.node.get_many(keys).await
    }

    async fn set(&self, key: &str, value: Vec<u8>) -> Result<()> {
        self.node.set(key, value).await
    }

    async fn delete(&self, key: &str) -> Result<()> {
        self.node.delete(key).await
    }

    async fn exists(&self, key: &str) -> Result<bool> {
        self.node.exists(key).await
    }

    async fn list_keys(&self, prefix: &str, cursor: Option<&str>) -> Result<KeyPage> {
        self.node.list_keys(prefix, cursor).await
    }

    async fn increment(&self, key: &str, delta: i64) -> Result<i64> {
        self.node.increment(key, delta).await
    }

    async fn compare_and_swap(&self, key: &str, expected: Option<&[u8]>, value: Vec<u8>) -> Result<Swap> {
        self.node.compare_and_swap(key, expected, value).await
    }

    async fn set_many(&self, entries: Vec<(String, Vec<u8>)>) -> Result<()> {
        self.node.set_many(entries).await
    }

    async fn delete_many(&self, keys: &[String]) -> Result<()> {
        self.node.delete_many(keys).await
    }
}
