//! Keeps a node's routes equal to the catalog, and does the node's part of deployments.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use amaters_cluster::kv::Database;
use amaters_cluster::node::Consistency;
use tokio::sync::{Notify, watch};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep};

use crate::Error;
use crate::app::{App, Services};
use crate::catalog::record::{Change, Phase, Record, Version};
use crate::catalog::{Catalog, ServingNodes};
use crate::cluster::{ClusterError, PAUSE};
use crate::routes::{Route, Routes, Target};

/// Interval of checks while the state does not change. A voter that a deployment waits for may fail.
const IDLE_INTERVAL: Duration = Duration::from_millis(250);

/// Time after which an active version that could not be loaded is tried again.
const RELOAD_PAUSE: Duration = Duration::from_secs(30);

const INTERRUPTED: &str =
    "it has stopped while it compiled or started the version: check that it has enough memory, and deploy again";

/// The task that follows the catalog.
pub(crate) struct Follower {
    services: Arc<Services>,
    routes: watch::Sender<Arc<Routes>>,
    catalog: Catalog,
    /// The active versions and the candidates, by their ids.
    loads: BTreeMap<u64, Load>,
    loaded: Arc<Notify>,
    /// For each app, the id of the last change for which this process has announced a compilation.
    announced: BTreeMap<String, u64>,
    is_registered: bool,
}

/// A version that is being compiled, or has been.
struct Load {
    began: Instant,
    result: Arc<OnceLock<Result<Arc<App>, String>>>,
    task: AbortHandle,
}

impl Drop for Load {
    /// A version that was replaced does not wait for the compiler any longer.
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Follower {
    pub(crate) fn new(services: Arc<Services>, routes: watch::Sender<Arc<Routes>>) -> Self {
        let (catalog, loads, loaded, announced) = Default::default();
        Self { services, routes, catalog, loads, loaded, announced, is_registered: false }
    }

    pub(crate) async fn run(mut self) {
        // Until a read is confirmed, the node may be replaying old versions.
        while Catalog::generation(&self.services.cluster, Consistency::Linearizable).await.is_err() {
            sleep(PAUSE).await;
        }
        let mut changes = self.services.cluster.node.state_changes();
        loop {
            changes.mark_unchanged();
            if let Err(error) = self.step().await {
                tracing::debug!("the apps can't be updated now: {error}");
            }
            sleep(PAUSE).await; // limits the queries while the state changes constantly
            tokio::select! {
                _ = changes.changed() => {}
                () = self.loaded.notified() => {}
                () = sleep(IDLE_INTERVAL) => {}
            }
        }
    }

    async fn step(&mut self) -> Result<(), Error> {
        let cluster = &self.services.cluster;
        if Catalog::generation(cluster, Consistency::Local).await? > self.catalog.generation {
            self.catalog = Catalog::read(cluster, Consistency::Local).await?;
            self.services.monitors.retain(|name| self.catalog.apps.contains_key(name));
            self.announced.retain(|name, _| self.catalog.apps.contains_key(name));
        }
        self.update_loads();
        let registration = self.register().await;
        self.publish_routes();
        self.announce_compilations().await?;
        for (name, record) in &self.catalog.apps {
            self.report(name, record).await?;
        }
        Ok(registration?)
    }

    async fn register(&mut self) -> Result<(), ClusterError> {
        let Services { cluster, node_id, .. } = &*self.services;
        if !self.is_registered && cluster.node.status().await?.level >= Database::LEVEL {
            ServingNodes::register(cluster, *node_id).await?;
            self.is_registered = true;
        }
        Ok(())
    }

    /// Tells the cluster that this node begins to compile a candidate. If an earlier process has done
    /// so and has not finished, the compiler may have ended it, so the candidate is rejected.
    async fn announce_compilations(&mut self) -> Result<(), Error> {
        let Services { cluster, node_id, .. } = &*self.services;
        for (name, record) in &self.catalog.apps {
            let Some(change) = record.change.as_ref().filter(|change| change.phase == Phase::Compiling) else {
                continue;
            };
            if self.may_compile(name, change) {
                continue;
            }
            let was_interrupted = change.begun.contains(node_id);
            if !was_interrupted {
                self.announced.insert(name.clone(), change.id);
            }
            Catalog::change(cluster, name, |_, record| {
                let is_open = |now: &Change| now.id == change.id && now.phase == Phase::Compiling;
                match record.change.as_mut().filter(|now| is_open(now) && !now.done.contains(node_id)) {
                    Some(_) if was_interrupted => record.reject(format!("node {node_id}: {INTERRUPTED}")),
                    Some(now) => now.begun.extend([node_id]),
                    None => {}
                }
                Ok(())
            })
            .await?;
        }
        Ok(())
    }

    fn may_compile(&self, name: &str, change: &Change) -> bool {
        let node = self.services.node_id;
        change.done.contains(&node) || (change.begun.contains(&node) && self.announced.get(name) == Some(&change.id))
    }

    fn update_loads(&mut self) {
        let mut wanted = BTreeSet::new();
        for (name, record) in &self.catalog.apps {
            let may_compile = record.change.as_ref().is_some_and(|change| self.may_compile(name, change));
            for version in record.active().into_iter().chain(record.candidate().filter(|_| may_compile)) {
                wanted.insert(version.id);
                let is_due = |load: &Load| {
                    matches!(load.result.get(), Some(Err(_)))
                        && record.candidate().is_none()
                        && load.began.elapsed() > RELOAD_PAUSE
                };
                if self.loads.get(&version.id).is_none_or(is_due) {
                    self.loads.insert(version.id, self.begin_load(name, version));
                }
            }
        }
        self.loads.retain(|id, _| wanted.contains(id));
    }

    fn begin_load(&self, name: &str, version: &Version) -> Load {
        let mut apps = self.loads.values().filter_map(|load| load.result.get()?.as_ref().ok());
        let compiled = apps.find(|app| app.version.sha256 == version.sha256).map(|app| app.component.clone());
        let result = Arc::new(OnceLock::new());
        let (services, outcome, loaded) = (self.services.clone(), result.clone(), self.loaded.clone());
        let (name, version) = (name.to_owned(), version.clone());
        let task = tokio::spawn(async move {
            let (began, number) = (Instant::now(), version.number);
            let app = App::load(&services, &name, version, compiled).await;
            match &app {
                Ok(_) => tracing::info!(app = name, "version {number} is compiled after {:.1?}", began.elapsed()),
                Err(reason) => tracing::warn!(app = name, "version {number} can't run: {reason:?}"),
            }
            outcome.get_or_init(|| app.map(Arc::new));
            loaded.notify_one();
        });
        Load { began: Instant::now(), result, task: task.abort_handle() }
    }

    fn result(&self, version: u64) -> Option<&Result<Arc<App>, String>> {
        self.loads.get(&version)?.result.get()
    }

    fn publish_routes(&self) {
        let route = |version: &Version| {
            let target = match self.result(version.id) {
                None => Target::Loading,
                Some(Ok(app)) => Target::Ready(app.clone()),
                Some(Err(_)) => Target::Broken,
            };
            Route { path: version.settings.route.clone(), target }
        };
        let routes = Routes::new(self.catalog.apps.values().filter_map(Record::active).map(route).collect());
        if routes != **self.routes.borrow() {
            self.routes.send_replace(Arc::new(routes));
        }
    }

    /// Tells the cluster how far this node is with the app's latest change.
    async fn report(&self, name: &str, record: &Record) -> Result<(), Error> {
        let Services { cluster, node_id, .. } = &*self.services;
        let Some(change) = &record.change else { return Ok(()) };
        let Some(result) = self.result(change.version) else { return Ok(()) };
        let is_done = change.done.contains(node_id);
        if matches!(change.phase, Phase::Rejected(_)) || (change.phase == Phase::Switched && is_done) {
            return Ok(());
        }
        let voters = ServingNodes::read(cluster).await?.voters;
        if is_done && !change.done.is_superset(&voters) {
            return Ok(());
        }
        let is_same = |now: &Change| (now.id, &now.phase) == (change.id, &change.phase);
        Catalog::change(cluster, name, |_, record| {
            match result {
                _ if !record.change.as_ref().is_some_and(is_same) => {}
                Err(reason) if change.phase == Phase::Compiling => record.reject(format!("node {node_id}: {reason}")),
                _ => record.complete(*node_id, &voters),
            }
            Ok(())
        })
        .await
    }
}
