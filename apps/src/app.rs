//! A version of an app that is ready to run on this node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use amaters_cluster::node::Consistency;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout_at};
use ukehi_keyvalue::Buckets;

use crate::catalog::chunk_key;
use crate::catalog::record::Version;
use crate::cluster::{Cluster, PAUSE};
use crate::logs::Output;
use crate::metrics::{Monitor, Monitors};
use crate::reads::Reads;
use crate::sandbox::memory::MemoryBudget;
use crate::sandbox::outgoing::Outgoing;
use crate::sandbox::{Compiled, Instance, Sandbox, Share};
use crate::transaction::turns::Turns;
use crate::transaction::{Abort, ActiveMark, Transaction};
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
    pub(crate) active_mark: Arc<ActiveMark>,
    pub(crate) buckets: Buckets,
    pub(crate) reads: Arc<Reads>,
    /// Configuration and secrets.
    pub(crate) config: Arc<BTreeMap<String, String>>,
    pub(crate) outgoing: Option<Arc<Outgoing>>,
    pub(crate) monitor: Arc<Monitor>,
    pub(crate) memory: Arc<MemoryBudget>,
    /// Large bodies also count towards this half of the memory, so slow clients leave room for others.
    pub(crate) large_bodies: Arc<MemoryBudget>,
    pub(crate) share: Share,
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
            None => services.sandbox.compile(read_component(&services.cluster, &version)).await?,
        };
        let settings = &version.settings;
        let app = Self {
            component,
            active_mark: Arc::new(ActiveMark::of(name, version.id)),
            buckets: settings.allowed_buckets(name),
            reads: Arc::new(Reads::new(services.cluster.clone())),
            config: Arc::new(settings.config.clone().into_iter().chain(settings.secrets.clone()).collect()),
            outgoing: Outgoing::new(settings.allowed_hosts()?)?.map(Arc::new),
            monitor: services.monitors.of(name),
            memory: MemoryBudget::total(settings.total_memory),
            large_bodies: MemoryBudget::for_bodies(settings.total_memory),
            share: Share::new(),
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
        let deadline = Instant::now() + self.settings().timeout;
        let late = |_| format!("it takes longer than its timeout of {:?}", self.settings().timeout);
        loop {
            let room = services.sandbox.room(self, deadline).await.map_err(|failure| failure.to_string())?;
            let transaction = Arc::new(Transaction::trial(services, self));
            let output = Output::live(self.monitor.clone());
            let mut instance = Instance::new(room, transaction.clone(), &output);
            let started = timeout_at(deadline, async {
                tokio::select! {
                    started = instance.start() => started.map_err(Abort::Failed),
                    abort = transaction.aborted() => Err(abort),
                }
            });
            match started.await.map_err(late)? {
                Ok(bytes) => return Ok(bytes),
                Err(Abort::Failed(failure)) => return Err(failure.to_string()),
                Err(_) => timeout_at(deadline, sleep(PAUSE)).await.map_err(late)?,
            }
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
