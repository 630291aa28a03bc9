//! Rolling restarts and upgrades, and their effect on clients.

use std::time::{Duration, Instant};

use ukehi_harness::counting_clients::CountingClients;
use ukehi_harness::external_programs::skip;
use ukehi_harness::pooled_client::PooledClient;
use ukehi_harness::process::Version::{Present, Previous};
use ukehi_harness::process::{Process, Processes, wait_until};
use ukehi_harness::ram_disk::RamDisk;
use ukehi_harness::slow_disk::SlowDisk;

/// The longest acceptable pause of a client's writes during restarts.
const PAUSE: Duration = Duration::from_millis(150);

#[test]
fn h66_clients_do_not_notice_a_rolling_restart() {
    let mut cluster = Processes::start(3);
    (1..=3).for_each(|id| cluster.ready(id));
    for round in 1..=2 {
        let counting_clients = CountingClients::start(cluster.nodes(), 32);
        for id in 1..=3 {
            let before = cluster.leader();
            let (status, took) = cluster.stop(id);
            assert!(status.success(), "node {id}: {status}");
            let began = Instant::now();
            cluster.restart(id);
            cluster.ready(id);
            println!("round {round}: node {id} (leader {before}) ended in {took:?}, ready after {:?}", began.elapsed());
        }
        let report = counting_clients.stop();
        println!("round {round}: {report}");
        assert_eq!(report.errors, Vec::<String>::new());
        assert!(report.longest_pause <= PAUSE + report.standstill, "round {round}: {report}");
    }
}

#[test]
fn h80_new_features_wait_for_the_last_upgrade() {
    let mut cluster = Processes::prepare(3, &[]);
    for id in 1..=3 {
        cluster.install(id, Previous);
        cluster.restart(id);
    }
    (1..=3).for_each(|id| cluster.ready(id));
    let counting_clients = CountingClients::start(cluster.nodes(), 8);
    // Node 2 is downgraded once, which is possible before the last upgrade.
    for (id, version) in [(1, Present), (2, Present), (2, Previous), (2, Present), (3, Present)] {
        let status = cluster.node(1).status().expect("it answers");
        assert_eq!((status.feature_level, status.states.equal_at), (2, 0), "node 3 can't compare states");
        cluster.stop(id);
        cluster.install(id, version);
        cluster.restart(id);
        cluster.ready(id);
    }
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
    for _ in 0..3 {
        assert_eq!(ready_and_served(cluster.node(id)), (served, served), "node {id} {when}");
    }
}

#[test]
fn h75_readiness_matches_successful_reads_and_writes() {
    let mut cluster = Processes::prepare(3, &["--segment-size", "4MiB"]);
    let disks: Option<Vec<_>> = (1..=3).map(|id| RamDisk::mount(&cluster.data_dir(id), 24)).collect();
    (1..=3).for_each(|id| cluster.restart(id));
    (1..=3).for_each(|id| expect(&cluster, id, true, "in a whole cluster"));

    let leader = cluster.leader();
    let (second, third) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    cluster.kill(leader);
    assert!(cluster.node(second).is_ready(), "it waits for the next leader, as a write would");
    expect(&cluster, second, true, "after a fail-over");
    cluster.kill(third);
    expect(&cluster, second, false, "without a majority");
    cluster.restart(leader);
    [leader, second].into_iter().for_each(|id| expect(&cluster, id, true, "with a node that has returned"));
    cluster.restart(third);
    expect(&cluster, third, true, "once it has returned, too");

    let Some(disks) = disks else { return skip("full disks", "this user may not mount any") };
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
    let mut cluster = Processes::prepare(3, &[]);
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
    let (status, took) = cluster.stop(leader);
    println!("it took {took:?}");
    let log = cluster.log(leader);
    assert!(status.success() && log.contains("another node leads"), "{status}: {log}");
}

/// Much longer than any delay of a busy machine.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(20);

#[test]
fn h79_a_single_node_becomes_leader_at_once() {
    let mut cluster = Processes::prepare(1, &["--election-timeout-min", "20s"]);
    for start in ["first", "second"] {
        let began = Instant::now();
        cluster.restart(1);
        let mut client = PooledClient::new(vec![cluster.node(1).client], 0);
        wait_until("a write succeeds", || client.ask(&["SET", "a", "1"]).ok());
        let took = began.elapsed();
        println!("from its {start} start to its first write, a node alone took {took:?}");
        assert!(took < ELECTION_TIMEOUT, "it waited for an election timeout: {took:?}");
        cluster.stop(1);
    }
}
