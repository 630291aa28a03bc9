//! Measures apps: against `wasmtime serve`, against Redis' protocol, the cost of an instance, and
//! what hostile apps cost others.

mod load;

use std::io;
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use clap::Parser;
use ukehi_harness::process::{Processes, free_ports, wait_until};

use load::{Load, Protocol};
use ukehi_harness::apps::{AppCluster, text};
use ukehi_harness::built::component;
use ukehi_harness::timeouts::Timeouts;

/// Number of clients that call a hostile app.
const HOSTILE_CALLERS: usize = 8;

/// Measures the speed of apps, in alternating runs
#[derive(Parser)]
struct Options {
    /// Number of clients, each with one request at a time
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u16).range(1..))]
    clients: u16,
    /// Number of runs of each side
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..))]
    runs: u16,
    /// Duration of a run
    #[arg(long, default_value_t = 3)]
    seconds: u64,
    /// The program whose `serve` is compared
    #[arg(long, default_value = "wasmtime")]
    wasmtime: PathBuf,
    /// Further flags of `wasmtime serve`
    #[arg(last = true)]
    serve_flags: Vec<String>,
}

fn main() -> io::Result<()> {
    let options = Options::parse();
    let cluster = AppCluster::start_prepared(Processes::prepare(3, &[]).with(Timeouts::Product));
    cluster.app(&["deploy", text(&component("app-hello")), "--name", "hello"]);
    cluster.app(&["deploy", text(&component("counter"))]);
    cluster.app(&["deploy", text(&component("counter")), "--name", "single", "--single-operations"]);
    let leader = cluster.nodes.leader();
    let load = |address, protocol, path| Load { address, protocol, path, clients: options.clients };
    let app = |path| load(cluster.port(leader), Protocol::Http, path);

    instance_cost(&cluster, leader, &options)?;
    match WasmtimeServe::start(&options) {
        Ok(other) => {
            let loads = [app("/hello/"), load(other.address, Protocol::Http, "/hello/")];
            compare("an app that only answers, against wasmtime serve", &loads, &options)?;
        }
        Err(error) => {
            println!("skipped: the comparison with `{} serve`: {error}", options.wasmtime.display());
            println!("an app that only answers: {:.0}/s", app("/hello/").run(options.time())?);
        }
    }
    let incr = load(cluster.nodes.node(leader).client, Protocol::Incr, "plain:");
    compare("a durable counter for each client, against INCR", &[app("/counter/"), incr], &options)?;
    compare("the same with single operations, against INCR", &[app("/single/"), incr], &options)?;
    hostile_apps(&cluster, leader, &options)
}

impl Options {
    fn time(&self) -> Duration {
        Duration::from_secs(self.seconds.max(1))
    }
}

/// Prints the median ratio of the first load's throughput to that of the second.
fn compare(title: &str, [ours, theirs]: &[Load; 2], options: &Options) -> io::Result<()> {
    let warm_up = options.time() / 4;
    ours.run(warm_up).and_then(|_| theirs.run(warm_up))?;
    let mut runs = Vec::new();
    for _ in 0..options.runs {
        let (one, other) = (ours.run(options.time())?, theirs.run(options.time())?);
        runs.push((one / other, one, other));
    }
    runs.sort_by(|a, b| a.0.total_cmp(&b.0));
    let ((median, one, other), lowest, highest) = (runs[runs.len() / 2], runs[0].0, runs[runs.len() - 1].0);
    println!("{title}: {median:.2}× ({lowest:.2} to {highest:.2}); {one:.0}/s and {other:.0}/s");
    Ok(())
}

/// Prints the node's own measure with one client, so that no request waits for another. It includes
/// the call of the handler and the end of the instance.
fn instance_cost(cluster: &AppCluster, id: u64, options: &Options) -> io::Result<()> {
    let load = Load { address: cluster.port(id), protocol: Protocol::Http, path: "/hello/", clients: 1 };
    let totals = || {
        let name = |part| format!("amaters_cluster_app_request_seconds_{part}{{app=\"hello\"}}");
        ["sum", "count"].map(|part| cluster.nodes.node(id).metric(&name(part)).expect("the app has this metric"))
    };
    let before = load.run(options.time() / 4).map(|_| totals())?;
    let after = load.run(options.time()).map(|_| totals())?;
    let mean = (after[0] - before[0]) / (after[1] - before[1]);
    println!("a fresh instance of a component in Rust, with its call: {:.0} µs", mean * 1e6);
    Ok(())
}

/// Prints how much each hostile app slows a Redis client of the same node.
fn hostile_apps(cluster: &AppCluster, id: u64, options: &Options) -> io::Result<()> {
    cluster.deploy("bad", &["--timeout", "250ms"]);
    let client = Load { address: cluster.nodes.node(id).client, protocol: Protocol::Incr, path: "plain:", clients: 1 };
    for behaviour in ["loop", "memory", "recursion", "flood", "keys?10000"] {
        let mut ratios = Vec::new();
        for _ in 0..options.runs {
            let (usual, stop) = (client.run(options.time() / 3)?, AtomicBool::new(false));
            let call = || {
                let (caller, path) = (cluster.client(id), format!("/bad/{behaviour}"));
                while !stop.load(Ordering::Relaxed) {
                    caller.try_post(&path, "").expect("the node answers");
                }
            };
            let disturbed = thread::scope(|scope| {
                (0..HOSTILE_CALLERS).for_each(|_| drop(scope.spawn(call)));
                let disturbed = client.run(options.time() / 3);
                stop.store(true, Ordering::Relaxed);
                disturbed
            });
            ratios.push(usual / disturbed?);
        }
        ratios.sort_by(f64::total_cmp);
        println!("mean latency of INCR beside the hostile app `{behaviour}`: {:.2}×", ratios[ratios.len() / 2]);
    }
    Ok(())
}

/// The process of `wasmtime serve`, until it is dropped.
struct WasmtimeServe {
    process: Child,
    address: SocketAddr,
}

impl WasmtimeServe {
    fn start(options: &Options) -> io::Result<Self> {
        let [address] = free_ports();
        let mut command = Command::new(&options.wasmtime);
        command.args(["serve", "--addr", &address.to_string()]).args(&options.serve_flags).arg(component("app-hello"));
        let mut serve = Self { process: command.stdout(Stdio::null()).spawn()?, address };
        wait_until("wasmtime listens", || match serve.process.try_wait() {
            Ok(None) => TcpStream::connect(address).ok().map(|_| Ok(())),
            ended => Some(Err(io::Error::other(format!("it has ended: {ended:?}")))),
        })?;
        Ok(serve)
    }
}

impl Drop for WasmtimeServe {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait()); // it may have ended
    }
}
