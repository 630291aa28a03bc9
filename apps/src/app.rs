//! A version of an app that is ready to run on this node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use amaters_cluster::node::Consistency;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use ukehi_keyvalue::Buckets;

use crate::catalog::record::Version;
use crate::catalog::{active_key, chunk_key};
use crate::cluster::Cluster;
use crate::logs::Output;
use crate::metrics::{Monitor, Monitors};
use crate::reads::Reads;
use crate::sandbox::memory::MemoryBudget;
use crate::sandbox::outgoing::Outgoing;
use crate::sandbox::{Compiled, Instance, Sandbox};
use crate::transaction::Transaction;
use crate::transaction::turns::Turns;
use crate::{Settings, sha256};

/// What all apps of a node share.
pub(crate) struct Services {
    pub(crate) node_id: u64,
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) sandbox: Sandbox,
    pub(crate) turns: Turns,
    pub(crate) monitors: Arc<Monitors>,
}

/// A compiled version, with the state of its limits.
pub(crate) struct App {
    pub(crate) version: Version,
    pub(crate) component: Compiled,
    /// The key and the value that show that this version is the active one.
    pub(crate) active_mark: Arc<(String, String)>,
    pub(crate) buckets: Buckets,
    pub(crate) reads: Arc<Reads>,
    /// Configuration and secrets.
    pub(crate) config: Arc<BTreeMap<String, String>>,
    pub(crate) outgoing: Option<Arc<Outgoing>>,
    pub(crate) monitor: Arc<Monitor>,
    pub(crate) memory: Arc<MemoryBudget>,
    /// Permits for requests.
    pub(crate) requests: Arc<Semaphore>,
    /// Permits for instances, whose initial memories may take half of the budget.
    pub(crate) instances: Semaphore,
    /// Whether the last request has written. The next one probably does the same.
    pub(crate) has_written: AtomicBool,
}

impl App {
    /// Compiles a version, unless its component is `compiled` already, and starts it once.
    pub(crate) async fn load(
        services: &Services,
        name: &str,
        version: Version,
        compiled: Option<Compiled>,
    ) -> Result<Self, String> {
        let component = match compiled {
            Some(compiled) => compiled,
            None => services.sandbox.compile(read_component(&services.cluster, &version).await?).await?,
        };
        let settings = &version.settings;
        let app = Self {
            component,
            active_mark: Arc::new((active_key(name), version.id.to_string())),
            buckets: settings.allowed_buckets(name),
            reads: Arc::new(Reads::new(services.cluster.clone())),
            config: Arc::new(settings.config.clone().into_iter().chain(settings.secrets.clone()).collect()),
            outgoing: Outgoing::new(settings.allowed_hosts()?)?.map(Arc::new),
            monitor: services.monitors.of(name),
            memory: MemoryBudget::new(settings.total_memory),
            requests: Arc::new(Semaphore::new(settings.concurrency as usize)),
            instances: Semaphore::new(1),
            has_written: AtomicBool::new(true),
            version,
        };
        let initial =
            app.start_once(services).await.map_err(|reason| format!("the component does not start: {reason}"))?;
        let instances = (app.settings().total_memory / 2 / initial.max(1)).clamp(1, app.settings().concurrency.into());
        app.instances.add_permits(usize::try_from(instances).unwrap_or(1) - 1);
        Ok(app)
    }

    pub(crate) fn settings(&self) -> &Settings {
        &self.version.settings
    }

    /// Creates an instance, whose writes are discarded. Returns the size of its memory.
    async fn start_once(&self, services: &Services) -> Result<u64, String> {
        let transaction = Arc::new(Transaction::new(services, self, Consistency::Local, None));
        let mut instance =
            Instance::new(&services.sandbox, self, transaction, Output::live(self.monitor.clone())).await;
        match timeout(self.settings().timeout, instance.start()).await {
            Ok(started) => started.map_err(|failure| failure.to_string()),
            Err(_) => Err(format!("it takes longer than its timeout of {:?}", self.settings().timeout)),
        }
    }
}

async fn read_component(cluster: &Cluster, version: &Version) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    for chunk in &version.chunks {
        let chunk = cluster.reserved(&chunk_key(chunk), Consistency::Local).await.map_err(|error| error.to_string())?;
        bytes.extend_from_slice(&chunk.ok_or("a chunk of the component is missing")?);
    }
    let hashed = tokio::task::spawn_blocking(move || (sha256(&bytes), bytes)).await;
    let (hash, bytes) = hashed.map_err(|error| error.to_string())?;
    if hash == version.sha256 {
        Ok(bytes)
    } else {
        Err(format!("the chunks have SHA-256 {hash}, not {}", version.sha256))
    }
}
