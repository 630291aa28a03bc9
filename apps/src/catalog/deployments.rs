//! Operators' changes of the catalog.

use std::sync::Arc;

use amaters_cluster::Handle;
use amaters_cluster::kv::{Condition, Database, Expiry, Query, Reply, Slice, Write};
use amaters_cluster::node::Consistency;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::record::{Record, Version};
use super::views::{Accepted, AppView, AppsView};
use super::{Catalog, ServingNodes, chunk_key};
use crate::cluster::{Cluster, ClusterError, slice};
use crate::{Settings, unix_time_ms};

/// Maximum size of a chunk of a component, in bytes. Other writes wait while the node handles one.
pub const CHUNK_BYTES: usize = 512 << 10;

/// Maximum size of a component, in bytes.
pub const MAX_COMPONENT_BYTES: usize = 64 << 20;

/// Maximum number of apps.
const MAX_APPS: usize = 256;

/// Time after which a chunk that belongs to no version is removed, in milliseconds.
const UPLOAD_TIME_MS: i64 = 3_600_000;

/// Deploys, lists and removes apps. Any node of the cluster can do that, also one that serves none.
#[derive(Clone, Debug)]
pub struct Deployments(Arc<Cluster>);

/// A new version of an app, whose chunks have been [uploaded](Deployments::upload).
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Deployment {
    /// [`sha256`] of the component.
    pub sha256: String,
    /// [`sha256`] of each chunk, in order.
    pub chunks: Vec<String>,
    /// All settings of the version. It inherits none.
    #[serde(default)]
    pub settings: Settings,
}

/// Why a request of an operator failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// There is no app of this name.
    #[error("there is no app {0:?}: `ukehi app list` shows the names")]
    NoSuchApp(String),
    /// The state of the cluster does not allow the request.
    #[error("{0}")]
    Refused(String),
    /// The request has changed nothing, and may succeed later.
    #[error("{0}")]
    Unavailable(String),
    /// The request may or may not be carried out.
    #[error("{0}")]
    Uncertain(String),
}

impl From<ClusterError> for Error {
    fn from(error: ClusterError) -> Self {
        match error {
            ClusterError::Unavailable(reason) => Self::Unavailable(reason),
            ClusterError::Uncertain(reason) => Self::Uncertain(reason),
        }
    }
}

/// SHA-256 in hexadecimal digits.
#[must_use]
pub fn sha256(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

impl Deployments {
    /// The apps of this node's cluster.
    #[must_use]
    pub fn new(node: Handle) -> Self {
        Self(Arc::new(Cluster::new(node)))
    }

    /// All apps.
    ///
    /// # Errors
    /// No majority has confirmed the read.
    pub async fn list(&self) -> Result<AppsView, Error> {
        let catalog = Catalog::read(&self.0, Consistency::Linearizable).await?;
        let nodes = ServingNodes::read(&self.0).await?;
        let apps = catalog.apps.iter().map(|(name, record)| AppView::new(name, record, &nodes)).collect();
        Ok(AppsView { apps, down: nodes.down.into_iter().collect(), served: nodes.any_runs })
    }

    /// Stores a chunk of a component for an hour, and returns its [`sha256`].
    ///
    /// # Errors
    /// The chunk is empty or longer than [`CHUNK_BYTES`], or the cluster can't take it.
    pub async fn upload(&self, chunk: &[u8]) -> Result<String, Error> {
        if chunk.is_empty() || chunk.len() > CHUNK_BYTES {
            return Err(Error::Invalid(format!("the chunk has {} bytes: expected 1 to {CHUNK_BYTES}", chunk.len())));
        }
        self.check_cluster().await?;
        let hash = sha256(chunk);
        if self.chunk_bytes(&hash, Consistency::Linearizable).await? > 0 {
            return Ok(hash);
        }
        let key = chunk_key(&hash);
        let write = Write::SetUntil {
            key: slice(&key),
            value: Slice::new(chunk),
            expiry: Expiry::In(UPLOAD_TIME_MS),
            condition: Condition::IfAbsent,
            if_equal: None,
            get: false,
            fence: None,
        };
        match Reply::decode(&self.0.commit(Database::RESERVED.address(write.encode())).await?) {
            Some(Reply::Done | Reply::Value(None)) => Ok(hash),
            _ => Err(Error::Unavailable("the cluster has only just started: try again".to_owned())),
        }
    }

    /// Begins a deployment. The nodes complete it by themselves; [`Deployments::list`] shows how far
    /// they are.
    ///
    /// # Errors
    /// The name or a setting is invalid, a chunk is missing, another app has the route, or no node
    /// serves apps.
    pub async fn deploy(&self, name: &str, deployment: Deployment) -> Result<Accepted, Error> {
        let Deployment { sha256, chunks, settings } = deployment;
        let settings = settings.checked(name).map_err(Error::Invalid)?;
        let is_hash =
            |text: &String| text.len() == 64 && text.bytes().all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'));
        let most = MAX_COMPONENT_BYTES / CHUNK_BYTES;
        if !(1..=most).contains(&chunks.len()) || !chunks.iter().chain([&sha256]).all(is_hash) {
            return Err(Error::Invalid(format!("expected SHA-256 of the component and of 1 to {most} chunks")));
        }
        self.check_cluster().await?;
        let mut bytes = 0;
        for (index, chunk) in chunks.iter().enumerate() {
            let consistency = if index == 0 { Consistency::Linearizable } else { Consistency::Local };
            bytes += self.chunk_bytes(chunk, consistency).await?;
        }
        let new =
            Version { id: 0, number: 0, replaced: None, sha256, bytes, chunks, deployed_at: unix_time_ms(), settings };
        Catalog::change(&self.0, name, |catalog, record| {
            check_route(catalog, name, &new.settings.route)?;
            if catalog.apps.len() >= MAX_APPS && !catalog.apps.contains_key(name) {
                return Err(Error::Refused(format!("the cluster has {MAX_APPS} apps, the maximum: remove one")));
            }
            let id = catalog.generation + 1;
            record.begin(id, id);
            let number = record.versions.last().map_or(1, |last| last.number + 1);
            let replaced = record.active().map(|active| active.id);
            record.versions.push(Version { id, number, replaced, ..new.clone() });
            Ok(Accepted { change: id, version: number })
        })
        .await
    }

    /// Begins a change to a version that is kept, with its settings: by default the one that served
    /// when the active one was deployed.
    ///
    /// # Errors
    /// There is no such version, another app has its route, or no node serves apps.
    pub async fn roll_back(&self, name: &str, to: Option<u64>) -> Result<Accepted, Error> {
        self.check_cluster().await?;
        Catalog::change(&self.0, name, |catalog, record| {
            let Version { number: active, replaced, .. } =
                *record.active().ok_or_else(|| Error::NoSuchApp(name.to_owned()))?;
            let id = catalog.generation + 1;
            record.begin(id, 0); // discards a version that has never served
            let is_wanted = |version: &&Version| to.map_or(Some(version.id) == replaced, |to| version.number == to);
            let Some(version) = record.versions.iter().rfind(is_wanted).cloned() else {
                let kept: Vec<_> = record.versions.iter().map(|version| version.number.to_string()).collect();
                let wanted = to.map_or_else(|| format!("that served before {active}"), |to| to.to_string());
                return Err(Error::Refused(format!("{name} has no version {wanted}: it has {}", kept.join(", "))));
            };
            check_route(catalog, name, &version.settings.route)?;
            record.begin(id, version.id);
            Ok(Accepted { change: id, version: version.number })
        })
        .await
    }

    /// Removes an app with all its versions. The keys in its buckets stay.
    ///
    /// # Errors
    /// There is no such app.
    pub async fn remove(&self, name: &str) -> Result<(), Error> {
        Catalog::change(&self.0, name, |catalog, record| {
            *record = Record::default();
            if catalog.apps.contains_key(name) { Ok(()) } else { Err(Error::NoSuchApp(name.to_owned())) }
        })
        .await
    }

    /// Checks that all members can store apps, and that one of them will compile them.
    async fn check_cluster(&self) -> Result<(), Error> {
        Catalog::generation(&self.0, Consistency::Linearizable).await?;
        let level = self.0.node.status().await.map_err(ClusterError::from)?.level;
        if level < Database::LEVEL {
            return Err(Error::Unavailable(format!(
                "apps need feature level {}, and the cluster has {}: upgrade all its members",
                Database::LEVEL.0,
                level.0
            )));
        }
        if !ServingNodes::read(&self.0).await?.any_runs {
            return Err(Error::Unavailable("no running node serves apps: start nodes with --http IP:PORT".to_owned()));
        }
        Ok(())
    }

    /// The size of a chunk; 0 if it is missing.
    async fn chunk_bytes(&self, hash: &str, consistency: Consistency) -> Result<u64, ClusterError> {
        let query = Database::RESERVED.address(Query::StrLen { key: slice(&chunk_key(hash)) }.encode());
        match Reply::decode(&self.0.query(query, consistency).await?) {
            Some(Reply::Integer(bytes)) => Ok(bytes.unsigned_abs()),
            _ => Err(ClusterError::unexpected_reply()),
        }
    }
}

fn check_route(catalog: &Catalog, name: &str, route: &str) -> Result<(), Error> {
    let has_route =
        |record: &Record| record.active().into_iter().chain(record.candidate()).any(|it| it.settings.route == route);
    match catalog.apps.iter().find(|(other, record)| *other != name && has_route(record)) {
        None => Ok(()),
        Some((other, _)) => Err(Error::Refused(format!(
            "the app {other} has the route {route}: choose another --route, or replace that app with --name {other}"
        ))),
    }
}
