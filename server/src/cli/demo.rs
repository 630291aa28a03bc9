//! `ukehi demo`: runs a cluster on this machine, kills its leader during writes, and checks that no
//! write was lost.

use std::cell::Cell;
use std::io::IsTerminal as _;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use amaters_cluster::engine::{COMPONENT, Sandbox, SandboxLimits};
use anyhow::{Context as _, bail};
use clap::Args;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use tempfile::TempDir;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep};

use super::Advice;
use crate::client::Client;

mod cluster;
mod membership;
mod readback;
mod writes;

use cluster::DemoCluster;
use readback::LostKey;
use writes::DemoWrites;

/// Options of the demo.
#[derive(Args, Clone, Debug)]
pub(super) struct DemoOptions {
    /// Number of nodes
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=7))]
    nodes: u8,
    /// Shows membership changes instead: the cluster grows from one node to five, and shrinks to
    /// three
    #[arg(long, conflicts_with = "nodes")]
    membership: bool,
    /// Stores all data in this directory, which must be empty or new [default: a temporary
    /// directory]
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Keeps the cluster running at the end, for experiments
    #[arg(long)]
    hold: bool,
    /// Number of keys to write
    #[arg(long, hide = true, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(2..=10_000_000))]
    keys: u32,
    /// Number of clients that write
    #[arg(long, hide = true, default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..=1000))]
    clients: u32,
}

/// The build that the figures are from.
const BUILD: &str = if cfg!(debug_assertions) {
    "quick. For the figures of a release, run `cargo run --release -p ukehi -- demo`"
} else {
    "release"
};

/// Exit code after Ctrl-C, as in shells.
const INTERRUPTED: u8 = 130;

/// Time limit for each step without progress.
const PATIENCE: Duration = Duration::from_secs(60);

/// Interval at which the nodes' status is checked again.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Interval of writes while the cluster is kept running.
const TICK: Duration = Duration::from_millis(20);

/// Runs the demo, and stops the nodes at its end in any case.
///
/// # Errors
/// A node can't be started or has stopped unexpectedly, or a step made no progress. The directory
/// is kept after errors and lost writes.
pub(super) fn command(options: &DemoOptions) -> anyhow::Result<ExitCode> {
    let mut home = DemoDir::new(options.dir.as_deref())?;
    // A single thread leaves more processors to the nodes.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    // The exit code if the demo is interrupted. Once the writes have been checked, their result.
    let code = Cell::new(ExitCode::from(INTERRUPTED));
    let ended = runtime.block_on(async {
        let (nodes, initial_members) =
            if options.membership { (membership::NODES, 1) } else { (options.nodes, options.nodes) };
        let cluster = DemoCluster::new(&home.path, nodes, initial_members)?;
        let story = async {
            compile_component().await?;
            if options.membership {
                membership::tell(&cluster, options, &code).await
            } else {
                tell(&cluster, options, &code).await
            }
        };
        tokio::select! {
            told = story => told,
            failure = cluster.watch() => Err(failure),
            interrupted = interrupted() => interrupted,
        }
    });
    let ended = ended.map(|()| code.get());
    if !matches!(ended, Ok(code) if code == ExitCode::SUCCESS || code == ExitCode::from(INTERRUPTED)) {
        println!("data and logs are kept in {}", home.keep().display());
    }
    ended
}

async fn tell(cluster: &DemoCluster, options: &DemoOptions, code: &Cell<ExitCode>) -> anyhow::Result<()> {
    elect(cluster, cluster.len()).await?;
    let writes = DemoWrites::new(cluster.client_addresses(), options.keys)?;
    let fail_over = write(cluster, &writes, options.clients).await?;
    agree(cluster).await?;
    let losses = read_back(cluster, &writes).await?;

    let (rate, latencies) = writes.figures();
    let ms = |quantile| Duration::from_micros(latencies.value_at_quantile(quantile)).as_secs_f64() * 1e3;
    println!();
    println!("build         {BUILD}");
    println!("throughput    {rate:.0} durable writes/s from {} clients, the fail-over included", options.clients);
    println!("latency       p50 {:.1} ms, p99 {:.1} ms", ms(0.5), ms(0.99));
    println!("fail-over     {:.0} ms from kill -9 to the next acknowledged write", fail_over.as_secs_f64() * 1e3);
    conclude(cluster, options, &writes, &losses, code).await
}

/// Prints lost writes, and keeps the cluster running if requested.
async fn conclude(
    cluster: &DemoCluster,
    options: &DemoOptions,
    writes: &DemoWrites,
    losses: &[readback::LostKey],
    code: &Cell<ExitCode>,
) -> anyhow::Result<()> {
    println!("acknowledged {}, lost {}", writes.acknowledged(), readback::count(losses));
    for loss in losses.iter().take(10) {
        println!("  {loss}");
    }
    code.set(if losses.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE });
    if options.hold {
        hold(cluster).await?;
    }
    Ok(())
}

/// Fills wasmtime's cache, so that the nodes need not each compile the component.
async fn compile_component() -> anyhow::Result<()> {
    let bar = spinner("compiling the consensus component, unless an earlier run has");
    let begun = Instant::now();
    // Unlike a blocking task of the runtime, a thread does not delay the end after Ctrl-C.
    let (sender, compiled) = tokio::sync::oneshot::channel();
    std::thread::spawn(|| sender.send(Sandbox::new(COMPONENT, SandboxLimits::default())));
    compiled.await??;
    bar.finish_and_clear();
    println!("✓ loaded the consensus component in {:.1} s", begun.elapsed().as_secs_f64());
    Ok(())
}

/// Starts the first nodes, and waits for a leader.
async fn elect(cluster: &DemoCluster, count: u8) -> anyhow::Result<()> {
    let bar = spinner("starting");
    let begun = Instant::now();
    for id in 1..=count {
        cluster.start(id)?;
    }
    println_above(
        &bar,
        &format!(
            "✓ started {count} node{}, each its own process, below {}",
            if count == 1 { "" } else { "s" },
            cluster.dir().display()
        ),
    );
    println_above(&bar, &format!("✓ encrypted their logs with a new key, in {}", cluster.keys().display()));
    bar.set_message("waiting for a leader");
    while !cluster.is_ready().await {
        patient(begun, "no leader was elected")?;
        sleep(POLL_INTERVAL).await;
    }
    let (leader, term) = leader(cluster).await?;
    bar.finish_and_clear();
    println!("✓ node {leader} leads in term {term}, {:.1} s after the start", begun.elapsed().as_secs_f64());
    Ok(())
}

/// Writes all keys, kills the leader halfway, and restarts it. Returns the time from the kill to
/// the next acknowledged write.
async fn write(cluster: &DemoCluster, writes: &DemoWrites, clients: u32) -> anyhow::Result<Duration> {
    let bar = bar(writes.keys(), "keys written");
    let work = async { tokio::try_join!(writes.run(clients), kill_leader(cluster, writes, &bar)) };
    let ((), (victim, killed)) = tokio::select! {
        done = work => done?,
        failed = show(writes, &bar) => failed?,
    };
    bar.finish_and_clear();
    println!("✓ wrote {} keys; {} writes had to be tried again", writes.keys(), writes.retries());
    if !cluster.is_running(victim) {
        cluster.start(victim)?;
        println!("✓ started node {victim} again");
    }
    writes.first_success_after_kill().map(|at| at - killed).context("nothing was written after the leader's death")
}

/// Shows the progress of the writes, and fails if there is none.
async fn show<T>(writes: &DemoWrites, bar: &ProgressBar) -> anyhow::Result<T> {
    loop {
        bar.set_position(writes.acknowledged().into());
        if writes.since_last_success() > PATIENCE {
            bail!("no write was acknowledged for {} s; the last error: {}", PATIENCE.as_secs(), writes.last_error());
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Kills the leader after half of the keys. If the others have no majority, restarts it at once.
async fn kill_leader(cluster: &DemoCluster, writes: &DemoWrites, bar: &ProgressBar) -> anyhow::Result<(u8, Instant)> {
    while writes.acknowledged() < writes.keys() / 2 {
        sleep(Duration::from_millis(1)).await;
    }
    let (leader, _) = leader(cluster).await?;
    let killed = Instant::now();
    cluster.kill(leader).await?;
    // Later writes can only be acknowledged by another node.
    writes.note_kill();
    println_above(
        bar,
        &format!("✓ killed node {leader}, the leader, with kill -9 after {} keys", writes.acknowledged()),
    );
    if cluster.len() < 3 {
        cluster.start(leader)?;
        println_above(
            bar,
            &format!("✓ started node {leader} again: {} nodes need all of them for a majority", cluster.len()),
        );
    }
    Ok((leader, killed))
}

async fn leader(cluster: &DemoCluster) -> anyhow::Result<(u8, u64)> {
    let begun = Instant::now();
    loop {
        if let Some(leader) = cluster.leader().await {
            return Ok(leader);
        }
        patient(begun, "no leader was found")?;
        sleep(POLL_INTERVAL).await;
    }
}

async fn agree(cluster: &DemoCluster) -> anyhow::Result<()> {
    let bar = spinner("waiting for all nodes to catch up");
    let begun = Instant::now();
    loop {
        if let Some(commit) = cluster.common_commit().await {
            bar.finish_and_clear();
            println!("✓ all nodes agree on the commit index {commit}, {:.1} s later", begun.elapsed().as_secs_f64());
            return Ok(());
        }
        patient(begun, "the nodes did not reach the same commit index")?;
        sleep(POLL_INTERVAL).await;
    }
}

async fn read_back(cluster: &DemoCluster, writes: &DemoWrites) -> anyhow::Result<Vec<LostKey>> {
    let nodes = cluster.running_client_addresses();
    let bar = bar(writes.keys() * u32::try_from(nodes.len()).unwrap_or(u32::MAX), "keys read back");
    let losses = readback::run(&nodes, writes, &bar).await?;
    bar.finish_and_clear();
    println!("✓ read every key back from every node");
    Ok(losses)
}

/// Keeps the cluster running until the demo is interrupted. The user may kill nodes.
async fn hold(cluster: &DemoCluster) -> anyhow::Result<()> {
    let clients = cluster.client_addresses();
    let (Some(first), Some(last)) = (clients.first(), clients.last()) else { return Ok(()) };
    let program = std::env::current_exe().context("this program's own path is unknown")?;
    println!("\nThe cluster runs until Ctrl-C, and a client increments the key `ticks`.");
    let page = format!("http://{}/", cluster.page_address());
    println!("Web page: {page}");
    if has_desktop() && open::that_detached(&page).is_err() {
        println!("  no browser could be started: open this address manually");
    }
    println!("In another terminal:");
    println!("  redis-cli -p {} SET greeting hello", first.port());
    println!("  redis-cli -p {} GET greeting", last.port());
    println!("  {} status --admin {}", program.display(), cluster.admin_addresses());
    for node in cluster.descriptions() {
        println!("{node}");
    }
    cluster.tolerate_deaths();
    let watch = async {
        loop {
            if let Some((id, how)) = cluster.reap() {
                println!("node {id} ended ({how})");
            }
            sleep(POLL_INTERVAL).await;
        }
    };
    tokio::join!(watch, tick(clients)).0
}

/// Writes continuously, so that there is some activity to watch.
async fn tick(nodes: Vec<SocketAddr>) {
    loop {
        if let Ok(mut client) = Client::open(nodes.clone(), PATIENCE).await {
            while client.write(&[b"INCR", b"ticks"]).await.is_ok() {
                sleep(TICK).await;
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Whether a browser can be opened.
fn has_desktop() -> bool {
    let has = |name| std::env::var_os(name).is_some();
    std::io::stdout().is_terminal() && (cfg!(target_os = "macos") || has("DISPLAY") || has("WAYLAND_DISPLAY"))
}

fn patient(begun: Instant, what: &str) -> anyhow::Result<()> {
    if begun.elapsed() < PATIENCE {
        return Ok(());
    }
    Err(anyhow::anyhow!("{what} within {} s", PATIENCE.as_secs()).context(Advice("see the nodes' logs")))
}

async fn interrupted() -> anyhow::Result<()> {
    let [mut interrupt, mut terminate, mut hang_up] =
        [signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?, signal(SignalKind::hangup())?];
    tokio::select! {
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
        _ = hang_up.recv() => {}
    }
    Ok(())
}

/// The demo's directory. A temporary one is deleted at the end, unless it is needed to investigate
/// an error.
struct DemoDir {
    path: PathBuf,
    temporary: Option<TempDir>,
}

impl DemoDir {
    fn new(asked_for: Option<&Path>) -> anyhow::Result<Self> {
        let Some(path) = asked_for else {
            let temporary = tempfile::Builder::new()
                .prefix("ukehi-demo-")
                .tempdir()
                .context("can't create a temporary directory")?;
            return Ok(Self { path: temporary.path().to_owned(), temporary: Some(temporary) });
        };
        std::fs::create_dir_all(path).with_context(|| format!("can't create {}", path.display()))?;
        let mut entries = std::fs::read_dir(path).with_context(|| format!("can't read {}", path.display()))?;
        if entries.next().is_some() {
            let error = anyhow::anyhow!("{} is not empty", path.display());
            return Err(error.context(Advice(
                "choose an empty or new directory: the demo can't distinguish its own data from other data",
            )));
        }
        Ok(Self { path: path.to_owned(), temporary: None })
    }

    fn keep(&mut self) -> &Path {
        if let Some(temporary) = self.temporary.take() {
            let _ = temporary.keep();
        }
        &self.path
    }
}

/// Progress bars are only shown on terminals.
fn progress(bar: ProgressBar, style: &str) -> ProgressBar {
    bar.set_draw_target(ProgressDrawTarget::stdout());
    bar.set_style(ProgressStyle::with_template(style).expect("the templates here are valid"));
    bar.enable_steady_tick(Duration::from_millis(100));
    bar
}

fn spinner(message: &'static str) -> ProgressBar {
    progress(ProgressBar::new_spinner().with_message(message), "{spinner} {msg}")
}

fn bar(length: u32, message: &'static str) -> ProgressBar {
    progress(ProgressBar::new(length.into()).with_message(message), "{spinner} {bar:40} {pos}/{len} {msg}")
}

fn println_above(bar: &ProgressBar, line: &str) {
    bar.suspend(|| println!("{line}"));
}
