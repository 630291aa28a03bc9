//! Measures how long writes are interrupted by a failed leader, a leadership transfer, a change of
//! the members, and a rolling restart.
//!
//! Clients write in closed loops, spread over three nodes, and switch to another node if theirs
//! fails. An outage is the longest time without an acknowledged write of any client, from the event
//! until a second after it.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use clap::ValueEnum;
use ukehi_harness::counting_clients::CountingClients;
use ukehi_harness::process::{Process, Processes};
use ukehi_harness::stop::StopOnDrop;
use ukehi_harness::timeouts::Timeouts;

use crate::MedianAndRange;

/// The event to measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum OutageCause {
    /// The leader's process is killed
    Kill,
    /// The leader transfers its leadership
    Transfer,
    /// A fourth node starts, catches up and becomes a voter; then it is removed again
    Member,
    /// All nodes are restarted in turn. The outage is the longest pause of any single client
    Restart,
}

impl OutageCause {
    /// The steps of an event, each with an outage of its own.
    fn parts(self) -> &'static [&'static str] {
        match self {
            Self::Kill => &["the leader is killed"],
            Self::Transfer => &["the leader hands over"],
            Self::Restart => &["all nodes are restarted in turn"],
            Self::Member => &["a voter is added", "a voter is removed"],
        }
    }
}

/// The pause between two events, so that the cluster can settle.
const CALM: Duration = Duration::from_secs(1);
/// The time after an event during which its outage is measured.
const WATCH: Duration = Duration::from_secs(1);
/// The time limit for a connection or a reply, after which a client switches to another node.
const PATIENCE: Duration = Duration::from_millis(1000);

/// Runs the events under load, and prints each outage and their median.
pub(crate) fn measure(event: OutageCause, times: u32, clients: u32) -> anyhow::Result<()> {
    let mut cluster = Processes::prepare(3, &["--segment-size", "4MiB"]).with(Timeouts::Product).started();
    let pulse = PauseMeter::new();
    let stop = AtomicBool::new(false);
    let nodes: Vec<Process> = cluster.nodes().iter().map(Process::address).collect();
    let outages = thread::scope(|scope| {
        for number in 0..clients as usize {
            let (nodes, pulse, stop) = (&nodes, &pulse, &stop);
            scope.spawn(move || write_on(nodes, number, pulse, stop));
        }
        let _ends = StopOnDrop(&stop);
        (1..=times).map(|run| happen(event, run, &mut cluster, &pulse)).collect::<anyhow::Result<Vec<_>>>()
    })?;
    println!();
    for (at, part) in event.parts().iter().enumerate() {
        let mut of_part: Vec<f64> = outages.iter().map(|outages| outages[at].as_secs_f64() * 1e3).collect();
        let MedianAndRange { median, most, .. } = MedianAndRange::of(&mut of_part);
        println!(
            "{part}, {clients} clients: writes stopped for {median:.0} ms at the median of {times}, and for \
             {most:.0} ms at most"
        );
    }
    Ok(())
}

/// Triggers the event once, and returns the outage of each step.
fn happen(event: OutageCause, run: u32, cluster: &mut Processes, pulse: &PauseMeter) -> anyhow::Result<Vec<Duration>> {
    thread::sleep(CALM);
    let leader = cluster.leader();
    let outages = match event {
        OutageCause::Kill => {
            let outage = pulse.during(|| {
                cluster.kill(leader);
                Ok(())
            })?;
            cluster.restart(leader);
            vec![outage]
        }
        OutageCause::Transfer => vec![pulse.during(|| transfer(cluster.node(leader)))?],
        OutageCause::Restart => vec![restart_all(cluster)?],
        OutageCause::Member => {
            let newcomer = 3 + u64::from(run); // an id that has not been used before
            let added = pulse.during(|| {
                cluster.join(newcomer);
                Ok(())
            })?;
            thread::sleep(CALM);
            let removed = pulse.during(|| remove(cluster, newcomer))?;
            cluster.retire(newcomer);
            vec![added, removed]
        }
    };
    let milliseconds: Vec<_> = outages.iter().map(|outage| format!("{:>7.0} ms", outage.as_secs_f64() * 1e3)).collect();
    println!("{run:>3}  {}", milliseconds.join("  "));
    Ok(outages)
}

/// Returns the longest pause of some further clients, none of which may get an error.
fn restart_all(cluster: &mut Processes) -> anyhow::Result<Duration> {
    let clients = CountingClients::start(cluster.nodes(), 32);
    for id in 1..=3 {
        cluster.stop(id);
        cluster.restart(id);
        cluster.ready(id);
    }
    let report = clients.stop();
    anyhow::ensure!(report.errors.is_empty(), "clients have noticed the restarts: {:?}", report.errors);
    Ok(report.longest_pause)
}

fn remove(cluster: &Processes, node: u64) -> anyhow::Result<()> {
    let (done, said) = cluster.member(&["remove", &node.to_string()]);
    anyhow::ensure!(done, "node {node} was not removed: {said}");
    Ok(())
}

fn transfer(leader: &Process) -> anyhow::Result<()> {
    let agent = ureq::Agent::config_builder().timeout_global(Some(PATIENCE)).build().new_agent();
    agent.post(format!("http://{}/transfer", leader.admin)).send_empty()?;
    Ok(())
}

/// Writes a key in a closed loop until `stop` is set, at first through the node at position
/// `number`.
fn write_on(nodes: &[Process], number: usize, pulse: &PauseMeter, stop: &AtomicBool) {
    for at in (0..nodes.len()).cycle().skip(number) {
        if stop.load(Ordering::Relaxed) {
            return;
        }
        // After any error, the client tries another node.
        let _ = write_at(&nodes[at], number, pulse, stop);
        thread::sleep(Duration::from_millis(1)); // a stopped node refuses connections at once
    }
}

fn write_at(node: &Process, number: usize, pulse: &PauseMeter, stop: &AtomicBool) -> redis::RedisResult<()> {
    let client = redis::Client::open(format!("redis://{}", node.client))?;
    let mut connection = client.get_connection_with_timeout(PATIENCE)?;
    connection.set_read_timeout(Some(PATIENCE))?;
    let value = [b'x'; 128];
    while !stop.load(Ordering::Relaxed) {
        redis::cmd("SET").arg(format!("key:{number}")).arg(&value[..]).exec(&mut connection)?;
        pulse.beat();
    }
    Ok(())
}

/// Measures the pauses between acknowledgements of all clients.
pub(crate) struct PauseMeter {
    start: Instant,
    /// The time of the last acknowledgement, in nanoseconds since the start.
    last: AtomicU64,
    longest: AtomicU64,
}

impl PauseMeter {
    pub(crate) fn new() -> Self {
        Self { start: Instant::now(), last: AtomicU64::new(0), longest: AtomicU64::new(0) }
    }

    pub(crate) fn beat(&self) {
        let now = self.now();
        let last = self.last.fetch_max(now, Ordering::Relaxed);
        self.longest.fetch_max(now.saturating_sub(last), Ordering::Relaxed);
    }

    /// The longest time without an acknowledgement, during `happen` and shortly after it.
    pub(crate) fn during(&self, happen: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<Duration> {
        self.begin();
        happen()?;
        thread::sleep(WATCH);
        Ok(self.longest_pause())
    }

    /// Discards earlier pauses.
    fn begin(&self) {
        self.longest.store(0, Ordering::Relaxed);
    }

    /// Returns the longest pause since `begin`, including one that has not ended yet.
    fn longest_pause(&self) -> Duration {
        let lasting = self.now().saturating_sub(self.last.load(Ordering::Relaxed));
        Duration::from_nanos(lasting.max(self.longest.load(Ordering::Relaxed)))
    }

    fn now(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_current_pause_counts() {
        let pulse = PauseMeter::new();
        thread::sleep(Duration::from_millis(20));
        pulse.beat();
        pulse.begin();
        pulse.beat();
        assert!(pulse.longest_pause() < Duration::from_millis(20), "pauses before the beginning don't count");
        thread::sleep(Duration::from_millis(20));
        assert!(pulse.longest_pause() >= Duration::from_millis(20));
    }
}
