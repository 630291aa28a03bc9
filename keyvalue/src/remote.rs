//! The map of a cluster that runs elsewhere, over Redis' protocol.

mod client;
mod options;
mod pool;

use amaters_cluster::kv::MAX_KEYS_COUNT;
use async_trait::async_trait;
use redis::{Cmd, FromRedisValue, cmd};

use crate::{Backend, Error, KeyPage, Result, Swap, cursor};
use client::Access;
use pool::Pool;

pub use options::{RemoteOptions, SetupError};

/// A cluster that runs elsewhere, reached at the client ports of its nodes.
///
/// If a node fails, a request goes to the next one. Writes are numbered in sessions, so a repeated
/// one is not applied twice. Connections have their own threads: any async runtime works, or none.
///
/// ```no_run
/// use ukehi_keyvalue::{RemoteBackend, RemoteOptions};
///
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let options = RemoteOptions::new(["10.0.0.1:6391", "10.0.0.2:6391", "10.0.0.3:6391"])
///     .tls(std::fs::read("ca.pem")?)
///     .login("shop", "a-long-password");
/// let backend = RemoteBackend::new(options)?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct RemoteBackend {
    pool: Pool,
}

impl RemoteBackend {
    /// Makes a backend. It connects when the first request comes, so the cluster may start later.
    ///
    /// # Errors
    /// An address or a certificate is invalid, or no thread can be started.
    pub fn new(options: RemoteOptions) -> Result<Self, SetupError> {
        let nodes = options.clients()?;
        Ok(Self { pool: Pool::start(&nodes, options).map_err(SetupError::Thread)? })
    }

    async fn ask<T: FromRedisValue>(&self, access: Access, command: &Cmd) -> Result<T> {
        let reply = self.pool.ask(access, command.get_packed_command()).await?;
        T::from_redis_value(reply).map_err(|error| Error::Other(format!("the node's answer is unexpected: {error}")))
    }
}

#[async_trait]
impl Backend for RemoteBackend {
    async fn get(&self, key: &str) -> Result<Option<Vec<u8>>> {
        self.ask(Access::Read, cmd("GET").arg(key)).await
    }

    async fn set(&self, key: &str, value: Vec<u8>) -> Result<()> {
        self.ask(Access::Write, cmd("SET").arg(key).arg(value)).await
    }

    async fn delete(&self, key: &str) -> Result<()> {
        self.ask(Access::Write, cmd("DEL").arg(key)).await
    }

    async fn exists(&self, key: &str) -> Result<bool> {
        self.ask(Access::Read, cmd("EXISTS").arg(key)).await
    }

    /// Returns all keys as one page. `SCAN` would read the keys of all other buckets too, and its
    /// cursors don't survive the failure of a node.
    async fn list_keys(&self, prefix: &str, cursor: Option<&str>) -> Result<KeyPage> {
        let after = cursor.map(|cursor| cursor::decode(prefix, cursor)).transpose()?;
        let keys: Vec<Vec<u8>> = self.ask(Access::Read, cmd("KEYS").arg(pattern(prefix))).await.map_err(too_many)?;
        let rest = keys.into_iter().filter(|key| after.as_ref().is_none_or(|after| key > after));
        Ok(KeyPage { keys: rest.filter_map(|key| String::from_utf8(key).ok()).collect(), cursor: None })
    }

    async fn increment(&self, key: &str, delta: i64) -> Result<i64> {
        self.ask(Access::Write, cmd("INCRBY").arg(key).arg(delta)).await
    }

    async fn compare_and_swap(&self, key: &str, expected: Option<&[u8]>, value: Vec<u8>) -> Result<Swap> {
        let mut set = cmd("SET");
        set.arg(key).arg(value).arg("GET");
        match expected {
            Some(expected) => set.arg("IFEQ").arg(expected),
            None => set.arg("NX"),
        };
        let old: Option<Vec<u8>> = self.ask(Access::Write, &set).await?;
        Ok(Swap::of(expected, old.as_deref()))
    }

    async fn get_many(&self, keys: &[String]) -> Result<Vec<Option<Vec<u8>>>> {
        self.ask(Access::Read, cmd("MGET").arg(keys)).await
    }

    async fn set_many(&self, entries: Vec<(String, Vec<u8>)>) -> Result<()> {
        self.ask(Access::Write, cmd("MSET").arg(entries)).await
    }

    async fn delete_many(&self, keys: &[String]) -> Result<()> {
        self.ask(Access::Write, cmd("DEL").arg(keys)).await
    }
}

/// The pattern of the keys that start with a prefix.
fn pattern(prefix: &str) -> String {
    let escaped = |letter| matches!(letter, '*' | '?' | '[' | '\\').then_some('\\').into_iter().chain([letter]);
    prefix.chars().flat_map(escaped).chain(['*']).collect()
}

/// Replaces the node's advice to use `SCAN`, which a component can't follow.
fn too_many(error: Error) -> Error {
    match error {
        Error::Other(text) if text.ends_with("use SCAN") => Error::Other(format!(
            "the bucket has too many keys to be listed from a remote cluster, where the limit is {MAX_KEYS_COUNT} \
             keys of 4 MiB together: divide it, or run a node in the host's process"
        )),
        other => other,
    }
}
