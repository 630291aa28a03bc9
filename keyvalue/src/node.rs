//! The map of a node in the same process.

mod scan;

use amaters_cluster::kv::{Condition, Expiry, Query, Reply, Slice, Write};
use amaters_cluster::node::Consistency;
use amaters_cluster::{Handle, RaftError};
use async_trait::async_trait;
use bytes::Bytes;

use crate::{Backend, Error, KeyPage, Result, Swap};

pub use scan::Scan;

/// Database 0 of a node in the same process, whose state machine is
/// [`KeyValue`](amaters_cluster::kv::KeyValue), the default. The node need not be the leader.
///
/// A write returns once a majority has it on disk, and takes effect at most once.
#[derive(Clone, Debug)]
pub struct NodeBackend {
    node: Handle,
    reads: Consistency,
}

impl NodeBackend {
    /// A backend with linearizable reads.
    #[must_use]
    pub fn new(node: Handle) -> Self {
        Self { node, reads: Consistency::Linearizable }
    }

    /// Reads the node's own state, without asking other nodes. Reads then work without a majority,
    /// and may return old values. `increment` and `swap` stay atomic.
    #[must_use]
    pub fn local_reads(self) -> Self {
        Self { reads: Consistency::Local, ..self }
    }

    async fn read(&self, query: Bytes) -> Result<Bytes> {
        let answers = self.node.query_within(usize::MAX, vec![query], self.reads).await;
        answers.map_err(|error| Error::of_read(&error))?.answers.pop().ok_or_else(unexpected_reply)
    }

    async fn write(&self, write: Write<'_>) -> Result<Bytes> {
        let command = write.encode();
        let mut outcome = self.node.propose(vec![command.clone()]).await.pop();
        if matches!(outcome, Some(Err(RaftError::DiskFull))) && Write::frees_space(&command) {
            outcome = self.node.propose_to_free_space(vec![command]).await.pop();
        }
        Ok(outcome.ok_or_else(unexpected_reply)?.map_err(|error| Error::of_write(&error))?.result)
    }
}

#[async_trait]
impl Backend for NodeBackend {
    async fn get(&self, key: &str) -> Result<Option<Vec<u8>>> {
        let answer = self.read(Query::Get { key: slice(key) }.encode()).await?;
        Ok(value(&answer)?.map(<[u8]>::to_vec))
    }

    async fn set(&self, key: &str, value: Vec<u8>) -> Result<()> {
        let set = Write::Set { key: slice(key), value: Slice::new(&value), condition: Condition::Always, get: false };
        decode(&self.write(set).await?).map(drop)
    }

    async fn delete(&self, key: &str) -> Result<()> {
        decode(&self.write(Write::Del(vec![slice(key)])).await?).map(drop)
    }

    async fn exists(&self, key: &str) -> Result<bool> {
        Ok(integer(&self.read(Query::Exists(vec![slice(key)]).encode()).await?)? > 0)
    }

    async fn list_keys(&self, prefix: &str, cursor: Option<&str>) -> Result<KeyPage> {
        let scan = Scan::new(prefix, cursor)?;
        scan.page(&self.read(scan.query()).await?)
    }

    async fn increment(&self, key: &str, delta: i64) -> Result<i64> {
        integer(&self.write(Write::IncrBy { key: slice(key), by: delta }).await?)
    }

    async fn compare_and_swap(&self, key: &str, expected: Option<&[u8]>, new: Vec<u8>) -> Result<Swap> {
        let set = Write::SetUntil {
            key: slice(key),
            value: Slice::new(&new),
            expiry: Expiry::Never,
            condition: if expected.is_some() { Condition::Always } else { Condition::IfAbsent },
            if_equal: expected.map(Slice::new),
            get: true,
            fence: None,
        };
        Ok(Swap::of(expected, value(&self.write(set).await?)?))
    }

    async fn get_many(&self, keys: &[String]) -> Result<Vec<Option<Vec<u8>>>> {
        let answer = self.read(Query::MGet(slices(keys)).encode()).await?;
        let Reply::Values(values) = decode(&answer)? else { return Err(unexpected_reply()) };
        Ok(values.into_iter().map(|value| value.map(|value| value.to_vec())).collect())
    }

    async fn set_many(&self, entries: Vec<(String, Vec<u8>)>) -> Result<()> {
        let entries = entries.iter().map(|(key, value)| (slice(key), Slice::new(value))).collect();
        decode(&self.write(Write::MSet(entries)).await?).map(drop)
    }

    async fn delete_many(&self, keys: &[String]) -> Result<()> {
        decode(&self.write(Write::Del(slices(keys))).await?).map(drop)
    }
}

fn slice(key: &str) -> &Slice {
    Slice::new(key.as_bytes())
}

fn slices(keys: &[String]) -> Vec<&Slice> {
    keys.iter().map(|key| slice(key)).collect()
}

fn decode(answer: &[u8]) -> Result<Reply<'_>> {
    match Reply::decode(answer).ok_or_else(unexpected_reply)? {
        Reply::Failed(failure) => Err(failure.into()),
        reply => Ok(reply),
    }
}

fn value(answer: &[u8]) -> Result<Option<&[u8]>> {
    let Reply::Value(value) = decode(answer)? else { return Err(unexpected_reply()) };
    Ok(value.map(|value| &value[..]))
}

fn integer(answer: &[u8]) -> Result<i64> {
    let Reply::Integer(number) = decode(answer)? else { return Err(unexpected_reply()) };
    Ok(number)
}

fn unexpected_reply() -> Error {
    Error::Other("the node's answer is not one of the key-value map: start it with the default state machine".into())
}
