//! Real processes with a full disk: writes are refused while reads continue, and writes resume once
//! there is space.

use redis::{Connection, RedisResult};
use ukehi_harness::external_programs::skip;
use ukehi_harness::load::{LoadSize, RunningWriters};
use ukehi_harness::process::{Process, Processes, wait_until};
use ukehi_harness::ram_disk::RamDisk;

const FLAGS: [&str; 2] = ["--snapshot-every-bytes", "1MiB"];
/// The size of the small disks in MiB: enough for three segments and the snapshots.
const MIB: u32 = 24;
const SIZE: LoadSize = LoadSize { writers: 4, keys: 16, value: 4096 };

/// Starts a cluster with small disks for some nodes. `None` if the user may not mount any.
fn with_small_disks(nodes: u64, small: &[u64]) -> Option<(Processes, Vec<RamDisk>)> {
    let mut cluster = Processes::prepare(nodes, &FLAGS);
    let disks = small.iter().map(|id| RamDisk::mount(&cluster.data_dir(*id), MIB)).collect::<Option<Vec<_>>>();
    let Some(disks) = disks else {
        skip("full disks", "this user may not mount any");
        return None;
    };
    (1..=nodes).for_each(|id| cluster.restart(id));
    cluster.leader();
    Some((cluster, disks))
}

fn set(client: &mut Connection, key: &str) -> RedisResult<()> {
    redis::cmd("SET").arg(key).arg(vec![b'x'; 65_536]).query(client)
}

fn get(client: &mut Connection, key: &str) -> usize {
    redis::cmd("STRLEN").arg(key).query(client).expect("reads go on")
}

/// Overwrites a key until a write is refused for lack of space.
fn refused(client: &mut Connection) -> String {
    wait_until("a write to be refused", || set(client, "k").err()).to_string()
}

fn disk_is_full(node: &Process) -> bool {
    node.status().is_some_and(|status| status.disk_full)
}

#[test]
#[ignore = "needs root, to mount small disks"]
fn a_single_node_with_a_full_disk_serves_reads_and_recovers() {
    let Some((mut cluster, disks)) = with_small_disks(1, &[1]) else { return };
    let mut client = cluster.node(1).connect();
    set(&mut client, "before").expect("there is space");
    disks[0].fill();
    let told = refused(&mut client);
    assert!(told.contains("MISCONF") && told.contains("free some space"), "{told}");
    assert!(disk_is_full(cluster.node(1)));
    assert_eq!(cluster.node(1).metric("amaters_cluster_disk_full"), Some(1.0));
    assert_eq!(get(&mut client, "before"), 65_536);
    assert!(cluster.log(1).contains("no space for"), "the operator is told what is missing, and where");

    disks[0].free();
    wait_until("writes go on", || set(&mut client, "after").ok());
    assert!(!disk_is_full(cluster.node(1)));

    // A node that is stopped with a full disk ends cleanly, and has all data after a restart.
    disks[0].fill();
    refused(&mut client);
    let exit = cluster.stop(1);
    assert!(exit.success(), "{}", cluster.log(1));
    disks[0].free();
    cluster.restart(1);
    cluster.leader();
    let mut client = cluster.node(1).connect();
    assert_eq!(["before", "k", "after"].map(|key| get(&mut client, key)), [65_536; 3]);
}

#[test]
#[ignore = "needs root, to mount small disks"]
fn a_leader_with_a_full_disk_transfers_leadership() {
    let Some((cluster, disks)) = with_small_disks(3, &[1, 2, 3]) else { return };
    let load = RunningWriters::start(cluster.nodes(), SIZE);
    let first = cluster.leader();
    let disk = &disks[usize::try_from(first).expect("it is small") - 1];
    disk.fill();
    wait_until("another node leads", || (disk_is_full(cluster.node(first)) && cluster.leader() != first).then_some(()));
    load.let_them_write(2000);
    disk.free();
    wait_until("it has space", || (!disk_is_full(cluster.node(first))).then_some(()));
    let book = load.stop();
    cluster.settled();
    for node in cluster.nodes() {
        assert_eq!(book.lost_at(node), Vec::<String>::new());
    }
}

/// The nodes' own data fills the disks, so only deleting keys frees space.
#[test]
#[ignore = "needs root, to mount small disks"]
fn disks_that_are_full_of_data_can_be_emptied() {
    for nodes in [1, 3] {
        let mut cluster = Processes::prepare(nodes, &["--snapshot-every-bytes", "8MiB"]);
        let disks: Option<Vec<_>> = (1..=nodes).map(|id| RamDisk::mount(&cluster.data_dir(id), 60)).collect();
        let Some(_disks) = disks else { return skip("disks full of data", "this user may not mount any") };
        (1..=nodes).for_each(|id| cluster.restart(id));
        (1..=nodes).for_each(|id| cluster.ready(id));
        let mut client = cluster.node(1).connect();
        // A write that was taken before the disk was known to be full may end as UNCERTAIN.
        let is_refused = |n| set(&mut client, &format!("key {n}")).is_err_and(|it| it.to_string().contains("MISCONF"));
        assert!((0..2000).any(is_refused), "there is not so much space");
        // An operator may restart the nodes first.
        (1..=nodes).for_each(|id| cluster.kill(id));
        (1..=nodes).for_each(|id| cluster.restart(id));
        cluster.leader();
        let mut client = cluster.node(1).connect();

        wait_until("all keys are deleted", || redis::cmd("FLUSHALL").exec(&mut client).ok());
        wait_until("writes go on", || set(&mut client, "after").ok());
        assert_eq!(get(&mut client, "after"), 65_536);
        wait_until("no disk is full", || cluster.nodes().iter().all(|node| !disk_is_full(node)).then_some(()));
    }
}
