//! Injects faults, one at a time. At most one of three nodes is down or damaged, but disks and
//! links may be slow everywhere.

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};
use std::{fmt, fs};

use fastrand::Rng;
use rustix::process::Signal;
use ukehi_harness::counting_clients::{ClientReport, CountingClients};
use ukehi_harness::damage::{flip_in_newest_snapshot, flip_in_wal, needs_snapshot, snapshots};
use ukehi_harness::greedy::GreedyClients;
use ukehi_harness::load::RunningWriters;
use ukehi_harness::process::{Processes, memory, wait_until};
use ukehi_harness::ram_disk::RamDisk;
use ukehi_harness::slow_disk::SlowDisk;
use ukehi_harness::slow_link::SlowLink;

/// The node whose disk can be filled, and the disk's size in MiB.
const SMALL_DISK: (u64, u32) = (3, 96);

const DISK_FULL: &str = "amaters_cluster_disk_full";

/// What a node logs when it begins to repair itself.
const REPAIR_BEGINS: &str = "is being restored from the other nodes";

const DAMAGED_JOURNAL: &str = "damaged journals";

/// The name under which snapshots are counted that were damaged while they were the only one. Their
/// node has lost the beginning of its state, and has to get it from the others.
const DAMAGED_ONLY_SNAPSHOT: &str = "damaged single snapshots";

const TRAPS: &str = "amaters_cluster_component_traps_total";

/// The maximum memory of a node in bytes, regardless of its clients.
const MOST_MEMORY: u64 = 1 << 30;
/// The number of clients that must not notice a rolling restart.
const CALLERS: usize = 8;

pub(crate) struct FaultInjector {
    random: Rng,
    disk: Option<RamDisk>,
    /// Slows down the disks of all nodes.
    slow_disk: Option<SlowDisk>,
    links: Vec<SlowLink>,
    counts: BTreeMap<&'static str, u64>,
    /// The longest time from the end of a fault until the node took part in the cluster again.
    slowest_return: Duration,
    rolling: RollingRestart,
}

/// What clients observed during rolling restarts.
#[derive(Default)]
struct RollingRestart {
    errors: Vec<String>,
    longest_pause: Duration,
}

impl FaultInjector {
    pub(crate) fn new(seed: u64, cluster: &mut Processes) -> Self {
        let (id, mib) = SMALL_DISK;
        let disk = RamDisk::mount(&cluster.data_dir(id), mib);
        if disk.is_none() {
            println!("no disk is filled in this run: a file system in memory can't be mounted by this user");
        }
        let slow_disk = SlowDisk::compile(cluster.directory());
        match &slow_disk {
            Some(disk) => cluster.add_environment(disk.environment()),
            None => println!("no disk is slow in this run: that needs Linux and a C compiler"),
        }
        Self {
            random: Rng::with_seed(seed),
            disk,
            slow_disk,
            links: cluster.slow_links(),
            counts: BTreeMap::new(),
            slowest_return: Duration::ZERO,
            rolling: RollingRestart::default(),
        }
    }

    /// Lets the cluster work for a moment, then injects a fault into a node. Returns when the node
    /// has recovered.
    pub(crate) fn next(&mut self, cluster: &mut Processes, load: &RunningWriters) {
        thread::sleep(Duration::from_millis(self.random.u64(300..2000)));
        let id = self.random.u64(1..=3);
        match self.random.u32(..29) {
            0..8 => self.kill(cluster, id),
            8..12 => self.stop_and_go(cluster, id),
            12..13 => self.restart(cluster, id),
            13..14 => self.roll(cluster),
            14..17 => self.damage_wal(cluster, id),
            17..18 => self.damage_snapshot(cluster, id),
            18..20 => self.fill_disk(cluster),
            20..22 => self.replace_disk(cluster, id),
            22..24 => self.slow_disks(cluster, id),
            24..26 => self.slow_links(cluster, id),
            _ => self.request_large_answers(cluster, id),
        }
        let before = load.acknowledged();
        wait_until("writes go on", || (load.acknowledged() > before).then_some(()));
    }

    /// Whether nodes repaired themselves after each loss of data and never otherwise, according to
    /// their logs. Prints both counts.
    pub(crate) fn all_noticed(&self, cluster: &Processes) -> bool {
        let count = |what| self.counts.get(what).copied().unwrap_or_default();
        let damaged = count(DAMAGED_JOURNAL) + count(DAMAGED_ONLY_SNAPSHOT);
        let logs = [1, 2, 3].map(|id| cluster.log(id));
        let repairs: Vec<_> =
            logs.iter().flat_map(|log| log.lines()).filter(|line| line.contains(REPAIR_BEGINS)).collect();
        println!("{damaged} nodes lost data, {} repaired themselves", repairs.len());
        let all_noticed = repairs.len() as u64 == damaged;
        if !all_noticed {
            repairs.iter().for_each(|line| println!("REPAIR: {line}"));
        }
        all_noticed
    }

    /// Whether no client had an error during rolling restarts. Prints a summary.
    pub(crate) fn rolled_unnoticed(&self) -> bool {
        let RollingRestart { errors, longest_pause } = &self.rolling;
        println!("rolling restarts: {} errors, a write took {} ms at most", errors.len(), longest_pause.as_millis());
        errors.iter().for_each(|error| println!("ERROR at a client: {error}"));
        errors.is_empty()
    }

    /// Ends all faults.
    pub(crate) fn end(&mut self, cluster: &mut Processes) {
        for id in 1..=3 {
            if !cluster.is_running(id) {
                cluster.restart(id);
            }
        }
    }

    fn kill(&mut self, cluster: &mut Processes, id: u64) {
        cluster.kill(id);
        self.moment();
        self.come_back(cluster, id, "kill -9");
    }

    fn restart(&mut self, cluster: &mut Processes, id: u64) {
        cluster.stop(id);
        self.come_back(cluster, id, "restarts in order");
    }

    /// Restarts all nodes one after the other, like an operator.
    fn roll(&mut self, cluster: &mut Processes) {
        (1..=3).for_each(|id| cluster.ready(id));
        let counting_clients = CountingClients::start(cluster.nodes(), CALLERS);
        for id in 1..=3 {
            cluster.stop(id);
            cluster.restart(id);
            cluster.ready(id);
        }
        let ClientReport { errors, longest_pause, .. } = counting_clients.stop();
        self.rolling.errors.extend(errors);
        self.rolling.longest_pause = self.rolling.longest_pause.max(longest_pause);
        *self.counts.entry("rolling restarts").or_default() += 1;
    }

    fn stop_and_go(&mut self, cluster: &mut Processes, id: u64) {
        cluster.signal(id, Signal::STOP);
        thread::sleep(Duration::from_millis(self.random.u64(50..4000)));
        cluster.signal(id, Signal::CONT);
        self.took_part(cluster, id, "SIGSTOP and SIGCONT");
    }

    fn damage_wal(&mut self, cluster: &mut Processes, id: u64) {
        cluster.kill(id);
        let place = self.random.f64();
        let damaged = flip_in_wal(&cluster.data_dir(id), place).is_some();
        self.moment();
        self.come_back(cluster, id, if damaged { DAMAGED_JOURNAL } else { "kill -9" });
    }

    fn damage_snapshot(&mut self, cluster: &mut Processes, id: u64) {
        cluster.kill(id);
        let place = self.random.f64();
        let data_dir = cluster.data_dir(id);
        let what = match snapshots(&data_dir).len() {
            0 => "kill -9",
            1 if needs_snapshot(&data_dir) => DAMAGED_ONLY_SNAPSHOT,
            _ => "damaged snapshots",
        };
        flip_in_newest_snapshot(&data_dir, place);
        self.come_back(cluster, id, what);
    }

    /// Restarts the node with an empty disk.
    fn replace_disk(&mut self, cluster: &mut Processes, id: u64) {
        cluster.kill(id);
        for entry in fs::read_dir(cluster.data_dir(id)).expect("the node had a directory") {
            let path = entry.expect("nobody else is there").path();
            if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }.expect("the node is dead");
        }
        self.moment();
        self.come_back(cluster, id, "replaced disks");
    }

    /// Fills the disk. The node waits, and continues by itself once there is space.
    fn fill_disk(&mut self, cluster: &mut Processes) {
        let (id, _) = SMALL_DISK;
        let Some(disk) = &self.disk else { return };
        disk.fill();
        thread::sleep(self.random.u32(1..=8) * Duration::from_secs(1));
        let noticed = cluster.node(id).metric(DISK_FULL) == Some(1.0);
        disk.free();
        self.took_part(cluster, id, if noticed { "full disks" } else { "full disks that nobody needed" });
    }

    /// Clients request large answers and don't read them, which must not affect the node.
    fn request_large_answers(&mut self, cluster: &mut Processes, id: u64) {
        let (clients, mib) = (self.random.usize(10..200), self.random.usize(15..300));
        let node = cluster.node(id);
        let before = node.metric(TRAPS);
        let greedy = GreedyClients::come(node, clients, mib);
        thread::sleep(Duration::from_millis(self.random.u64(500..5000)));
        assert_eq!(node.metric(TRAPS), before, "node {id} has given up in the face of {clients} greedy clients");
        let most = memory(cluster.pid(id), "VmHWM");
        assert!(most.is_none_or(|most| most < MOST_MEMORY), "node {id} took {most:?} bytes for {clients} clients");
        drop(greedy);
        self.took_part(cluster, id, "crowds of greedy clients");
    }

    /// Makes all syncs slow and kills a node; the cluster must still have a leader.
    fn slow_disks(&mut self, cluster: &mut Processes, id: u64) {
        let Some(disk) = &self.slow_disk else { return };
        disk.set_delay(Duration::from_millis(self.random.u64(20..=300)));
        cluster.kill(id);
        self.moment();
        self.come_back(cluster, id, "kill -9 on slow disks");
        if let Some(disk) = &self.slow_disk {
            disk.set_delay(Duration::ZERO);
        }
    }

    /// Makes all links between nodes slow, and lets a node catch up over them.
    fn slow_links(&mut self, cluster: &mut Processes, id: u64) {
        let (rate, delay) = (self.random.u64(1..=8) << 20, Duration::from_millis(self.random.u64(..100)));
        self.links.iter().for_each(|link| link.set(rate, delay));
        cluster.kill(id);
        self.moment();
        self.come_back(cluster, id, "kill -9 on slow links");
        self.links.iter().for_each(|link| link.set(u64::MAX, Duration::ZERO));
    }

    fn moment(&mut self) {
        thread::sleep(Duration::from_millis(self.random.u64(..1500)));
    }

    fn come_back(&mut self, cluster: &mut Processes, id: u64, what: &'static str) {
        cluster.restart(id);
        self.took_part(cluster, id, what);
    }

    fn took_part(&mut self, cluster: &mut Processes, id: u64, what: &'static str) {
        let began = Instant::now();
        wait_until(&format!("node {id} takes part again after {what}"), || {
            let status = cluster.node(id).status()?;
            let last = cluster.nodes().iter().filter_map(|node| Some(node.status()?.commit)).max()?;
            // A small distance is enough, since the others continue to write.
            (!status.returning && status.leader.is_some() && status.applied + 1000 > last).then_some(())
        });
        self.slowest_return = self.slowest_return.max(began.elapsed());
        *self.counts.entry(what).or_default() += 1;
    }
}

impl fmt::Display for FaultInjector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all = self.counts.iter().map(|(what, count)| format!("{count} {what}")).collect::<Vec<_>>().join(", ");
        write!(f, "{all}; a node took part again after {:.1} s at most", self.slowest_return.as_secs_f64())
    }
}
