//! `ukehi start`: runs a node.

use std::io::{self, IsTerminal as _};
use std::num::NonZero;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use amaters_cluster_core::{MemberRole, NodeState, Status};
use anyhow::{Context, Result, anyhow};
use prometheus::Registry;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing_subscriber::EnvFilter;

mod disk_bytes;
mod membership;
mod open_files;
mod ports;
mod readiness;
mod signals;

use disk_bytes::DiskBytes;
use membership::{check_peers, record_address, warn_if_unnamed};
use ports::{NodePorts, ReservedPort};
use signals::StopSignals;

use super::join::{JoiningNode, check_data};
use super::options::{Credentials, EncryptionChoice, EngineChoice, LogFormat, StartOptions, TEST_COMPONENT};
use super::{credentials, keep_files_private};
use crate::Port;
use crate::admin::{self, History, KeyFingerprints, NodeInfo};
use crate::apps::{self, Apps};
use crate::changes::Feed;
use crate::resp::{self, Access, RespLimits, RespMetrics};
use amaters_cluster::durable::{DataDir, own_key_file};
use amaters_cluster::encryption::{KeyFile, KeyProvider as _};
use amaters_cluster::engine::{COMPONENT, Sandbox, SandboxLimits};
use amaters_cluster::error::RaftResult;
use amaters_cluster::node::{EngineKind, Handle, PreparedNode, RaftNode};
use amaters_cluster::snapshot::SnapshotManager;
use amaters_cluster::tls::Tls;
use amaters_cluster::transport::AdminAddresses;

/// Time limit for starting transfers of leadership when the node stops: several election timeouts,
/// by default.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);

/// Time limit for the outcome of one transfer. If each sync takes 300 ms, the next leader needs 2
/// s.
const LONGEST_TRANSFER: Duration = Duration::from_secs(5);

/// Pause before a request that the node has refused is repeated.
const PAUSE: Duration = Duration::from_millis(50);

/// Time for which the metrics of a node remain available after it has found that its log differs
/// from a peer's. By default, Prometheus reads them each minute.
const LAST_SCRAPES: Duration = Duration::from_secs(90);

/// Runs a node until it is stopped or fails.
///
/// # Errors
/// Why the node can't start or continue, with advice.
pub fn run(mut options: StartOptions) -> Result<ExitCode> {
    if options.http.is_some() {
        apps::check_built()?;
    }
    init_log(&options);
    let signals = StopSignals::listen()?;
    keep_files_private();
    let ports = if options.http.is_some() { 2 } else { 1 }; // each takes this number of clients
    options.max_clients = open_files::limit_clients(options.max_clients, ports);
    let runtime = io_runtime(io_threads()).context("can't start the threads for I/O")?;
    let ended = runtime.block_on(serve(options, signals));
    runtime.shutdown_background();
    ended.map(|()| ExitCode::SUCCESS)
}

/// The async runtime for sockets. A thread yields before it sleeps: on a busy machine, more events
/// arrive in the meantime and are handled with a single wake-up.
fn io_runtime(threads: usize) -> io::Result<tokio::runtime::Runtime> {
    let mut builder = match threads {
        1 => tokio::runtime::Builder::new_current_thread(),
        threads => {
            let mut builder = tokio::runtime::Builder::new_multi_thread();
            builder.worker_threads(threads);
            builder
        }
    };
    builder.on_thread_park(std::thread::yield_now).thread_name("io").enable_all().build()
}

/// Half of the processors, since the threads of the node and the disk need some, too. If the result
/// is one, the node runs on the thread of the sockets: requests then need no wake-up of another
/// thread, and everything that is ready forms one batch.
fn io_threads() -> usize {
    let processors = std::thread::available_parallelism().map_or(1, NonZero::get);
    (processors / 2).max(1)
}

async fn serve(options: StartOptions, mut signals: StopSignals) -> Result<()> {
    let registry = Registry::new();
    let tls = options.tls.clone().map(Tls::open).transpose()?;
    let access = Access::new(tls.is_some());
    let admin = AdminAddresses::new(&ports::for_operators(options.admin, &options.advertise));
    let keys = KeyFingerprints::default();
    let node = prepared(&options, tls.clone(), &access, &registry, &keys)?.admin(admin.clone());
    let data_dir = node.data_dir().context("a node on disk has a directory")?;
    if !options.join.is_empty() {
        credentials::apply_resolved(&Credentials::from_parts(options.tls.as_ref(), options.login.as_ref()))?;
    }
    if node.damage().is_none() {
        access.track_users_in(data_dir.path());
    }
    let joining_node = joining_node(&options, data_dir, node.damage().is_some());
    let clients = Arc::new(RespMetrics::register(&registry)?);
    let info = info(&options, &node, tls.clone(), admin, Arc::clone(&clients), keys)?;
    DiskBytes::register(&registry, data_dir.path())?;
    access.register(&registry)?;
    check_members(&options, data_dir, joining_node.clone()).await?;
    let ports = NodePorts::bind(&options).await?;
    let node = start_beside_sockets(io_threads(), node.listener(ports.peers.into_std()?)).await?;

    check_peers(&options, &node.handle()).await;
    log_memory(&options, &node.handle()).await;

    let limits = client_limits(&options);
    let keeping = tokio::spawn(info.history.clone().keep(node.events(), node.handle()));
    let learning = tokio::spawn(learn_users(access.clone(), node.handle()));
    let recording = tokio::spawn(record_address(options.advertise.clone(), node.handle()));
    let warning = tokio::spawn(warn_if_unnamed(node.handle(), info.clone()));
    let (feed, passing_on) = Feed::new(node.handle());
    let passing_on = tokio::spawn(passing_on);
    let (leave, leaving) = watch::channel(false);
    let (open, is_open) = watch::channel(false);
    let (client_port, backend) = ((ports.clients, tls.clone(), access.clone()), (node.handle(), feed.clone()));
    let mut clients = tokio::spawn(serve_clients(client_port, backend, limits, clients, open, leaving));
    let (close, closing) = watch::channel(false);
    let apps = Apps::start(&options, ports.http, node.handle(), &registry)?;
    let port = Port::new(ports.admin, tls).with(access).with_apps(apps.admin_api());
    let (handle, metrics) = (node.handle(), registry.clone());
    let operators = tokio::spawn(async move {
        if let Err(error) = admin::serve(port, handle, feed, info, registry, is_open, closing).await {
            tracing::error!("the admin port has failed: {error}");
        }
    });
    tracing::info!(
        id = %options.id, clients = %options.client, peers = %options.listen, admin = %options.admin,
        data = %options.data_dir.display(),
        "node {} is up", options.id
    );

    signals.node_is_up();
    let turned_away = run_until_stopped(&node, joining_node, &mut clients, &mut signals).await?;
    let _ = leave.send(true); // fails only if the receiver has ended
    await_last_scrapes(&metrics, &mut signals).await;
    signals.limit_stop();
    let handle = node.handle();
    tokio::select! {
        () = drain_clients(&handle, clients, apps) => {}
        signal = signals.next() => tracing::warn!("stopping at once, without waiting for clients: {signal}"),
    }
    let _ = close.send(true); // fails only if the receiver has ended
    let _ = operators.await; // a panic has been logged
    passing_on.abort();
    keeping.abort();
    learning.abort();
    recording.abort();
    warning.abort();
    node.stop().await.context("the node has failed")?;
    turned_away.map_or(Ok(()), Err)
}

fn client_limits(options: &StartOptions) -> RespLimits {
    RespLimits {
        max_connections: options.max_clients,
        idle_timeout: options.client_idle_timeout,
        ..RespLimits::default()
    }
}

/// Keeps the admin port open for a while if the node has ended because its log differs from a peer's.
async fn await_last_scrapes(metrics: &Registry, signals: &mut StopSignals) {
    if has_diverged(metrics) {
        tracing::error!("the admin port stays open for {} s, so that monitoring notices this", LAST_SCRAPES.as_secs());
        let _ = timeout(LAST_SCRAPES, signals.next()).await; // either way, the node ends now
    }
}

/// Whether the node has ended because its log differs from a peer's.
fn has_diverged(metrics: &Registry) -> bool {
    let families = metrics.gather();
    let divergences = families.iter().filter(|family| family.name() == "amaters_cluster_divergences_total");
    divergences.flat_map(|family| family.get_metric()).any(|metric| metric.get_counter().get_value() > 0.0)
}

/// Information for the admin port.
fn info(
    options: &StartOptions,
    node: &PreparedNode,
    tls: Option<Tls>,
    admin: AdminAddresses,
    clients: Arc<RespMetrics>,
    keys: KeyFingerprints,
) -> Result<NodeInfo> {
    let data_dir = node.data_dir().context("a node on disk has a directory")?;
    Ok(NodeInfo {
        cluster: options.cluster.clone(),
        address: options.advertise.clone(),
        admin,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        engine: match options.engine {
            EngineChoice::Wasm => "wasm".to_owned(),
            EngineChoice::Native => "native".to_owned(),
        },
        memory_limit: (options.engine == EngineChoice::Wasm).then_some(options.memory_limit),
        snapshots: Some(SnapshotManager::new(data_dir.snapshots())),
        read_only: node.damage().map(str::to_owned),
        tls,
        clients: Some(clients),
        history: History::default(),
        config: options.summary(),
        keys,
        starts_alone: options.join.is_empty() && options.peers.len() == 1,
    })
}

/// Waits until the node has ended, is asked to stop, or could not join its cluster, which is
/// returned as an error.
async fn run_until_stopped(
    node: &RaftNode,
    joining_node: Option<JoiningNode>,
    clients: &mut JoinHandle<Result<()>>,
    signals: &mut StopSignals,
) -> Result<Option<anyhow::Error>> {
    let mut ended = node.ended();
    tokio::select! {
        _ = ended.wait_for(|ended| *ended) => Ok(None),
        refusal = join(joining_node, node.handle()) => Ok(Some(refusal)),
        // The client port only closes on request, so this is an error.
        served = clients => {
            let error = served.context("internal error: a thread failed")?.err();
            Err(error.unwrap_or_else(|| anyhow!("the client port was closed unexpectedly")))
        }
        signal = signals.next() => {
            tracing::info!("stopping: {signal}");
            Ok(None)
        }
    }
}

/// Logs how much of the sandbox's memory the log needs.
async fn log_memory(options: &StartOptions, node: &Handle) {
    if options.engine == EngineChoice::Wasm
        && let Ok(status) = node.status().await
    {
        let needed = admin::memory_for(&status) >> 20;
        let limit = options.memory_limit >> 20;
        tracing::info!("the log needs {needed} MiB of memory, and --memory-limit allows {limit} MiB");
    }
}

/// Checks that the command line and the data directory refer to the same cluster.
async fn check_members(options: &StartOptions, data_dir: &DataDir, joining_node: Option<JoiningNode>) -> Result<()> {
    let (dir, cluster, admin) = (data_dir.path().to_owned(), data_dir.cluster_id(), options.join.clone());
    let check = move || match joining_node {
        Some(joining_node) => joining_node.check(),
        None if admin.is_empty() || cluster.is_none() => Ok(()),
        None => check_data(&dir, cluster, &admin),
    };
    tokio::task::spawn_blocking(check).await.context("internal error: a thread failed")?
}

/// The node, if it has yet to join its cluster.
fn joining_node(options: &StartOptions, data_dir: &DataDir, read_only: bool) -> Option<JoiningNode> {
    (!options.join.is_empty() && data_dir.cluster_id().is_none() && !read_only).then(|| JoiningNode {
        id: options.id.0,
        address: options.advertise.clone(),
        cluster: options.cluster.clone(),
        admin: options.join.clone(),
    })
}

/// Adds the node to its cluster. Only returns if that failed.
async fn join(joining_node: Option<JoiningNode>, node: Handle) -> anyhow::Error {
    if let Some(joining_node) = joining_node {
        let votes = move || pollster::block_on(node.status()).is_ok_and(|status| is_voter(&status));
        match tokio::task::spawn_blocking(move || joining_node.join(&votes)).await {
            Ok(Ok(())) => {}
            Ok(Err(refusal)) => return refusal,
            Err(error) => return anyhow!("internal error: a thread failed: {error}"),
        }
    }
    std::future::pending().await
}

/// Whether the node's own log has it as a voter, at least of the new one of two joint
/// configurations.
fn is_voter(status: &Status) -> bool {
    let votes = |role| matches!(role, MemberRole::Voter | MemberRole::Incoming);
    status.members.iter().any(|member| member.id == status.id && votes(member.role))
}

/// Waits until this node's state is newer than its start, and therefore has all users.
async fn learn_users(access: Access, node: Handle) {
    while node.query(Vec::new()).await.is_err() {
        sleep(PAUSE).await;
    }
    access.mark_users_current();
}

/// Opens the client port once the node can serve clients; until then, clients are served sooner by
/// other nodes. The first read waits for a leader for up to 2 s. If there is none, the port is
/// opened all the same, so that clients get an error.
async fn serve_clients(
    (port, tls, access): (ReservedPort, Option<Tls>, Access),
    (node, feed): (Handle, Feed),
    limits: RespLimits,
    metrics: Arc<RespMetrics>,
    open: watch::Sender<bool>,
    mut leaving: watch::Receiver<bool>,
) -> Result<()> {
    tokio::select! {
        _ = node.query(Vec::new()) => {}
        _ = leaving.wait_for(|leaving| *leaving) => return Ok(()),
    }
    let port = Port::new(port.open()?, tls).with(access);
    open.send_replace(true);
    readiness::report();
    let closed = async {
        let _ = leaving.clone().wait_for(|leaving| *leaving).await; // an error has the same meaning
        open.send_replace(false);
    };
    tokio::join!(resp::serve(port, node, feed, limits, metrics, leaving.clone()), closed);
    Ok(())
}

/// Transfers leadership while clients are still served. The node stays connected to its peers,
/// since replies may depend on them.
async fn drain_clients(node: &Handle, clients: JoinHandle<Result<()>>, apps: Apps) {
    let ((), _, ()) = tokio::join!(transfer_leadership(node), clients, apps.stop()); // a panic has been logged
    transfer_leadership(node).await; // it may have been elected again
}

/// Transfers leadership before the node stops, which saves an election timeout.
async fn transfer_leadership(node: &Handle) {
    let began = Instant::now();
    while node.status().await.is_ok_and(|status| status.state == NodeState::Leader && !status.peers.is_empty()) {
        let failure = match timeout_at(began + LONGEST_TRANSFER, node.transfer(None)).await {
            Ok(Ok(())) => return tracing::info!("another node leads"),
            Ok(Err(error)) => error.to_string(),
            Err(_) => "no other node became the leader".to_owned(),
        };
        if began.elapsed() + PAUSE >= TRANSFER_TIMEOUT {
            return tracing::warn!("stopping as the leader: {failure}");
        }
        sleep(PAUSE).await;
    }
}

/// Opens the data directory and prepares the node without starting it.
fn prepared(
    options: &StartOptions,
    tls: Option<Tls>,
    access: &Access,
    registry: &Registry,
    keys: &KeyFingerprints,
) -> Result<PreparedNode> {
    let engine = match options.engine {
        EngineChoice::Native => EngineKind::Native,
        EngineChoice::Wasm => {
            let limits = SandboxLimits { memory: options.memory_limit, ..SandboxLimits::default() };
            let sandbox = match std::env::var_os(TEST_COMPONENT) {
                None => Sandbox::new(COMPONENT, limits)?,
                Some(file) => Sandbox::new(&std::fs::read(&file).context("the component can't be read")?, limits)?,
            };
            EngineKind::Sandboxed(if options.aes_in_sandbox { sandbox.without_aes() } else { sandbox })
        }
    };
    let builder = RaftNode::builder(options.core.clone())
        .data_dir(&options.data_dir)
        .cluster(&options.cluster)
        .on_corruption(options.on_corruption)
        .segment_size(options.segment_size)
        .state_machine({
            let access = access.clone();
            move || access.state_machine()
        })
        .engine(engine)
        .metrics(registry);
    let builder = options.archive.iter().fold(builder, |builder, dir| builder.archive(dir));
    let builder = match &options.encryption {
        EncryptionChoice::Off => builder.without_encryption(),
        EncryptionChoice::OwnKeys => builder,
        EncryptionChoice::Keys(origin) => {
            let provider = origin.clone().provider();
            tracing::info!("the log is encrypted with the keys of {}", provider.describe());
            builder.keys(keys.record_from(provider))
        }
    };
    let builder = match tls {
        Some(tls) => builder.tls(tls),
        None if options.insecure => builder.without_tls(),
        None => builder,
    };
    let node = options.witness.add_to(builder)?.prepare()?;
    if options.encryption == EncryptionChoice::OwnKeys
        && let Some(file) = own_key_file(&options.data_dir)
    {
        keys.record_from(Box::new(KeyFile::new(file))).load()?;
    }
    Ok(node)
}

/// Starts the node on the thread of the sockets, if there is only one, or on its own thread.
async fn start_beside_sockets(threads: usize, node: PreparedNode) -> RaftResult<RaftNode> {
    if threads == 1 {
        return node.start_on_runtime().await;
    }
    let sockets = tokio::runtime::Handle::current();
    // Starting waits for the journal, which must not block the async runtime.
    tokio::task::block_in_place(|| node.sockets_on(sockets).start())
}

fn init_log(options: &StartOptions) {
    let lines = tracing_subscriber::fmt()
        .with_env_filter(EnvFilter::new(&options.log_filter))
        .with_ansi(io::stderr().is_terminal())
        .with_writer(io::stderr)
        // A full disk or a closed terminal costs log lines. Reporting that on standard error would
        // panic.
        .log_internal_errors(false);
    // A test may have initialised the log already.
    let _ = match options.log_format {
        LogFormat::Human => lines.try_init(),
        LogFormat::Json => lines.json().try_init(),
    };
}

#[cfg(test)]
mod tests {
    use amaters_cluster_core::{Config, NodeId};

    use super::*;

    #[test]
    fn a_node_starts_with_any_number_of_socket_threads() {
        for threads in [1, 2] {
            io_runtime(threads).expect("there are threads").block_on(async {
                let builder = RaftNode::builder(Config::new(1, vec![1])).engine(EngineKind::Native);
                let node =
                    start_beside_sockets(threads, builder.prepare().expect("in memory")).await.expect("it starts");
                assert_eq!(node.handle().status().await.expect("it answers").id, NodeId(1));
            });
        }
    }
}
