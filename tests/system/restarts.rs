//! Rolling restarts and upgrades, and their effect on clients.

use std::time::{Duration, Instant};

use amaters_cluster_core::SUPPORTED_LEVEL;
use ukehi_harness::counting_clients::CountingClients;
use ukehi_harness::external_programs::skip;
use ukehi_harness::load::{LoadSize, RunningWriters};
use ukehi_harness::process::Version::{Other, Present, Previous};
use ukehi_harness::process::{Process, Processes, wait_until};
use ukehi_harness::ram_disk::RamDisk;
use ukehi_harness::slow_disk::SlowDisk;
use ukehi_harness::timeouts::Timeouts;

/// Each leader hands over before it ends, and there is no other election. `cargo xtask bench
/// --outage restart` measures the pauses of clients.
#[test]
fn h66_clients_do_not_notice_a_rolling_restart() {
    let mut cluster = Processes::start(3);
    let clients = CountingClients::start(cluster.nodes(), 6);
    let (first_term, mut transfers) = (cluster.node(cluster.leader()).awaited_status().term, 0);
    for id in [1, 2, 3, 1, 2, 3] {
        clients.let_them_write(20);
        let (leads, known) = (cluster.leader() == id, cluster.log(id).len());
        let status = cluster.stop(id);
        assert!(status.success(), "node {id}: {status}");
        assert_eq!(cluster.log(id)[known..].contains("another node leads"), leads, "node {id}");
        transfers += u64::from(leads);
        cluster.restart(id);
        cluster.ready(id);
    }
    clients.let_them_write(20);
    assert_eq!(clients.stop().errors, Vec::<String>::new());
    let term = cluster.node(cluster.leader()).awaited_status().term;
    assert!(transfers >= 2 && term == first_term + transfers, "terms {first_term} to {term}, {transfers} transfers");
}

#[test]
fn h80_new_features_wait_for_the_last_upgrade() {
    let mut cluster = Processes::prepare(3, &[]);
    for id in 1..=3 {
        cluster.install(id, Previous);
        cluster.restart(id);
    }
    (1..=3).for_each(|id| cluster.ready(id));
    let counting_clients = CountingClients::start(cluster.nodes(), 4);
    // Node 2 is downgraded once, which is possible before the last upgrade.
    for (id, version) in [(1, Present), (2, Present), (2, Previous), (2, Present), (3, Present)] {
        let status = cluster.node(1).awaited_status();
        assert_eq!((status.feature_level, status.states.equal_at), (2, 0), "node 3 can't compare states");
        cluster.stop(id);
        cluster.install(id, version);
        cluster.restart(id);
        cluster.ready(id);
    }
    wait_until("all nodes have the new features", || {
        cluster.nodes().iter().all(|node| node.status().is_some_and(|status| status.feature_level >= 3)).then_some(())
    });
    counting_clients.let_them_write(20);
    cluster.transfer(); // a new leader compares the states at once
    wait_until("the nodes compare their states", || {
        cluster.nodes().iter().all(|node| node.status().is_some_and(|status| status.states.equal_at > 0)).then_some(())
    });
    let report = counting_clients.stop();
    println!("{report}");
    assert_eq!(report.errors, Vec::<String>::new());

    cluster.stop(3);
    cluster.install(3, Previous);
    cluster.restart(3);
    assert!(!cluster.ended(3).success());
    let log = cluster.log(3);
    assert!(log.contains("this version knows levels up to 2: start the version that ran here before"), "{log}");
}

#[test]
#[ignore = "needs a released program in UKEHI_OTHER"]
fn a_released_cluster_is_upgraded_under_load() {
    if std::env::var_os("UKEHI_OTHER").is_none() {
        return skip("the upgrade of a released program", "name one in UKEHI_OTHER");
    }
    let mut cluster = Processes::prepare(3, &[]);
    (1..=3).for_each(|id| cluster.install(id, Other));
    let mut cluster = cluster.started();
    let clients = CountingClients::start(cluster.nodes(), 4);
    let writers = RunningWriters::start(cluster.nodes(), LoadSize { writers: 4, keys: 1000, value: 100 });
    for (id, version) in [(1, Present), (2, Present), (2, Other), (2, Present), (3, Present)] {
        writers.let_them_write(500);
        cluster.stop(id);
        cluster.install(id, version);
        cluster.restart(id);
        cluster.ready(id);
    }
    for node in cluster.nodes() {
        wait_until("it has the new features", || node.status().filter(|it| it.feature_level == SUPPORTED_LEVEL.0));
    }
    writers.let_them_write(500);
    assert_eq!(clients.stop().errors, Vec::<String>::new());
    let expected = writers.stop();
    cluster.settled();
    cluster.nodes().iter().for_each(|node| assert_eq!(expected.lost_at(node), Vec::<String>::new()));
}

/// Whether `/readyz` succeeds, and whether a write and a read do.
fn ready_and_served(node: &Process) -> (bool, bool) {
    let mut client = node.try_connect();
    let mut serves = || {
        let client = client.as_mut()?;
        redis::cmd("SET").arg("ready").arg("yes").exec(client).ok()?;
        redis::cmd("GET").arg("ready").query::<String>(client).ok()
    };
    (node.is_ready(), serves().is_some())
}

fn expect(cluster: &Processes, id: u64, served: bool, when: &str) {
    wait_until(&format!("node {id} is to be ready: {served}, {when}"), || {
        (ready_and_served(cluster.node(id)) == (served, served)).then_some(())
    });
    // Each refusal takes as long as the time limit of a request.
    for _ in 0..if served { 3 } else { 1 } {
        assert_eq!(ready_and_served(cluster.node(id)), (served, served), "node {id} {when}");
    }
}

/// How long `/readyz` waits for a leader.
const READINESS_WAIT: Duration = Duration::from_secs(1);

#[test]
fn h75_readiness_matches_successful_reads_and_writes() {
    let mut cluster = Processes::prepare(3, &[]);
    (1..=3).for_each(|id| cluster.restart(id));
    (1..=3).for_each(|id| expect(&cluster, id, true, "in a whole cluster"));

    let leader = cluster.leader();
    let (second, third) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    cluster.kill(leader);
    let asked = Instant::now();
    let has_waited = cluster.node(second).is_ready() || asked.elapsed() >= READINESS_WAIT;
    assert!(has_waited, "it waits for the next leader, as a write would");
    expect(&cluster, second, true, "after a fail-over");
    cluster.kill(third);
    expect(&cluster, second, false, "without a majority");
    cluster.restart(leader);
    [leader, second].into_iter().for_each(|id| expect(&cluster, id, true, "with a node that has returned"));
    cluster.restart(third);
    expect(&cluster, third, true, "once it has returned, too");
}

#[test]
#[ignore = "needs root, to mount small disks"]
fn h75_readiness_matches_successful_reads_and_writes_with_full_disks() {
    let cluster = Processes::prepare(3, &[]);
    let disks: Option<Vec<_>> = (1..=3).map(|id| RamDisk::mount(&cluster.data_dir(id), 24)).collect();
    let Some(disks) = disks else { return skip("full disks", "this user may not mount any") };
    let cluster = cluster.started();
    disks[0].fill();
    fill_journals(&cluster);
    // Node 1 can't store new entries, so its state is outdated, and it is not ready.
    (1..=3).for_each(|id| expect(&cluster, id, id != 1, "where the disk of node 1 is full"));
    disks[1].fill();
    fill_journals(&cluster);
    (1..=3).for_each(|id| expect(&cluster, id, false, "where two of three disks are full"));
    disks.iter().take(2).for_each(RamDisk::free);
    (1..=3).for_each(|id| expect(&cluster, id, true, "when there is space again"));
}

/// Fills the journals, because a node notices a full disk only when it needs another file.
fn fill_journals(cluster: &Processes) {
    let mut client = cluster.node(3).connect();
    let value = vec![b'x'; 65_536];
    // A refused write means that the disks are known to be full, or that no leader can accept it.
    let _ = (0..100).find(|_| redis::cmd("SET").arg("large").arg(&value).exec(&mut client).is_err());
}

#[test]
fn a_stopping_leader_with_a_slow_disk_transfers_leadership() {
    let mut cluster = Processes::prepare(3, &[]).with(Timeouts::VeryLong);
    let Some(disk) = SlowDisk::compile(cluster.directory()) else { return skip("slow disks", "there is no compiler") };
    cluster.add_environment(disk.environment());
    (1..=3).for_each(|id| cluster.restart(id));
    (1..=3).for_each(|id| cluster.ready(id));
    disk.set_delay(Duration::from_millis(300));
    let mut client = cluster.node(1).connect();
    for number in 0..5 {
        redis::cmd("SET").arg("k").arg(number).exec(&mut client).expect("it is slow, and no more");
    }
    let leader = cluster.leader();
    let status = cluster.stop(leader);
    let log = cluster.log(leader);
    assert!(status.success() && log.contains("another node leads"), "{status}: {log}");
}

#[test]
fn h79_a_single_node_becomes_leader_at_once() {
    let [election_timeout, _] = Timeouts::VeryLong.elections().expect("they are not the defaults");
    let mut cluster = Processes::prepare(1, &[]).with(Timeouts::VeryLong);
    for _ in 0..2 {
        cluster.restart(1);
        let began = Instant::now();
        redis::cmd("SET").arg("a").arg(1).exec(&mut cluster.node(1).connect()).expect("a write succeeds");
        assert!(began.elapsed() < election_timeout, "it waited for an election timeout");
        cluster.stop(1);
    }
}
