//! Real processes whose disks have bad sectors, are all full, or hang.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use redis::TypedCommands as _;
use rustix::fs::{CWD, FileType, Mode, mknodat};
use rustix::process::Signal;
use ukehi_harness::damage::snapshots;
use ukehi_harness::external_programs::skip;
use ukehi_harness::load::{LoadSize, RunningWriters, write_many_entries};
use ukehi_harness::process::{Processes, wait_until};
use ukehi_harness::ram_disk::RamDisk;

const SMALL: [&str; 2] = ["--snapshot-every-bytes", "256KiB"];
const SIZE: LoadSize = LoadSize { writers: 8, keys: 32, value: 4096 };
/// The pause of a writer after each request, since the tests mostly wait.
const PACE: Duration = Duration::from_millis(50);

/// Three nodes without encryption. A process with keys can't read its own memory through `/proc`,
/// which `make_unreadable` needs.
fn cluster(flags: &[&str]) -> Processes {
    let mut cluster = Processes::prepare(3, flags);
    cluster.set_encryption(&["--no-encryption"]);
    cluster.started()
}

/// Replaces the file by a link to the process' own memory. Reads then fail with `EIO`, like for a
/// bad sector, because the first page of a process is not mapped.
fn make_unreadable(path: &Path) {
    fs::remove_file(path).expect("the file is there");
    std::os::unix::fs::symlink("/proc/self/mem", path).expect("a link can be made");
}

/// Stops the writers, and reads all their keys back from each node.
fn nothing_is_lost(cluster: &Processes, load: RunningWriters) {
    let book = load.stop();
    cluster.settled();
    for node in cluster.nodes() {
        assert_eq!(book.lost_at(node), Vec::<String>::new(), "at node {}", node.id);
    }
}

#[test]
fn a_node_falls_back_from_an_unreadable_snapshot() {
    let mut cluster = cluster(&SMALL);
    let load = RunningWriters::start_paced(cluster.nodes(), SIZE, PACE);
    let id = cluster.leader() % 3 + 1;
    wait_until("it has two snapshots", || (snapshots(&cluster.data_dir(id)).len() == 2).then_some(()));
    cluster.kill(id);
    let newest = snapshots(&cluster.data_dir(id)).pop().expect("there are two");
    make_unreadable(&newest);
    cluster.restart(id);
    cluster.ready(id);
    assert!(fs::symlink_metadata(newest.with_extension("snap.bad")).is_ok(), "it was put aside");
    nothing_is_lost(&cluster, load);
}

#[test]
fn a_node_repairs_an_unreadable_journal() {
    let mut cluster = cluster(&[&SMALL[..], &["--on-corruption", "repair"]].concat());
    let load = RunningWriters::start_paced(cluster.nodes(), SIZE, PACE);
    load.let_them_write(100);
    let id = cluster.leader() % 3 + 1;
    cluster.kill(id);
    let segments = fs::read_dir(cluster.data_dir(id).join("wal")).expect("there is a journal").flatten();
    let segments = segments.map(|entry| entry.path()).filter(|path| path.extension().is_some_and(|it| it == "wal"));
    make_unreadable(&segments.min().expect("it has a segment"));
    cluster.restart(id);
    wait_until("it has repaired itself", || {
        let status = cluster.node(id).status().filter(|status| !status.returning && status.leader.is_some());
        status.filter(|_| cluster.node(id).metric("amaters_cluster_repairs_total") == Some(1.0))
    });
    nothing_is_lost(&cluster, load);
}

#[test]
fn a_leader_replaces_an_unreadable_snapshot() {
    let mut cluster = cluster(&SMALL);
    let load = RunningWriters::start_paced(cluster.nodes(), SIZE, PACE);
    load.let_them_write(100);
    let away = cluster.leader() % 3 + 1;
    cluster.kill(away);
    // Either of them may lead when the follower returns. It has no more entries than they have now.
    let others = [away % 3 + 1, (away + 1) % 3 + 1];
    let [one, other] = others.map(|id| wait_until("it answers", || cluster.node(id).status()).last);
    let had = one.max(other);
    write_many_entries(cluster.node(others[0]), "they have let go of what the follower lacks", || {
        others.iter().all(|id| cluster.node(*id).status().is_some_and(|status| status.first > had + 1))
    });
    let book = load.stop();
    for id in others {
        let files = wait_until("its last snapshot is complete, and has replaced the oldest", || {
            cluster.node(id).status().filter(|status| status.applied == status.last && !status.snapshot_under_way)?;
            Some(snapshots(&cluster.data_dir(id))).filter(|files| files.len() <= 2)
        });
        files.iter().for_each(|path| make_unreadable(path));
    }
    cluster.restart(away);
    cluster.settled();
    assert_eq!(book.lost_at(cluster.node(away)), Vec::<String>::new());
    let logs = others.map(|id| cluster.log(id)).concat();
    assert!(others.iter().all(|id| cluster.is_running(*id)), "{logs}");
    assert!(logs.contains("can't be used any more"), "{logs}");
}

#[test]
#[ignore = "needs root, to mount small disks"]
fn a_cluster_with_full_disks_elects_a_leader_and_serves_reads() {
    let mut cluster = Processes::prepare(3, &[]);
    let disks: Option<Vec<_>> = (1..=3).map(|id| RamDisk::mount(&cluster.data_dir(id), 24)).collect();
    let Some(disks) = disks else { return skip("full disks", "this user may not mount any") };
    (1..=3).for_each(|id| cluster.restart(id));
    (1..=3).for_each(|id| cluster.ready(id));
    let first = cluster.leader();
    let mut client = cluster.node(first).connect();
    client.set("before", "kept").expect("there is space");
    disks.iter().for_each(RamDisk::fill);
    wait_until("a write to be refused", || client.set("k", vec![b'x'; 65_536]).err());

    cluster.kill(first);
    let read = |id: u64| cluster.node(id).try_connect()?.get("before").ok()?;
    for id in (1..=3).filter(|id| *id != first) {
        assert_eq!(wait_until("it serves reads", || read(id)), "kept");
    }
    // A node that starts with a full disk serves reads too.
    cluster.restart(first);
    assert_eq!(wait_until("it serves reads", || cluster.node(first).try_connect()?.get("before").ok()?), "kept");
    disks.iter().for_each(RamDisk::free);
    wait_until("writes go on", || cluster.node(first).try_connect()?.set("after", "there is space").ok());
}

/// Makes a follower's disk hang: the copy of its hard state is replaced by a pipe without a reader,
/// so the follower can't finish writing its new term.
fn stall_a_disk(cluster: &mut Processes) -> u64 {
    let leader = cluster.leader();
    let (id, term) = (leader % 3 + 1, cluster.node(leader).awaited_status().term);
    let copy = cluster.data_dir(id).join("wal/hard-state-0.tmp");
    fs::remove_file(&copy).expect("there is a copy");
    mknodat(CWD, &copy, FileType::Fifo, Mode::RWXU, 0).expect("a pipe can be made");
    cluster.stop(leader);
    wait_until("there is a new term", || cluster.node(id).status().filter(|status| status.term > term));
    cluster.restart(leader);
    cluster.ready(leader);
    id
}

#[test]
fn a_node_with_a_hanging_disk_stops_after_ten_seconds() {
    let mut cluster = cluster(&SMALL);
    let id = stall_a_disk(&mut cluster);
    let began = Instant::now();
    cluster.stop(id);
    assert!(began.elapsed() >= Duration::from_secs(10), "it waits for its disk");
    let log = cluster.log(id);
    assert!(log.contains("was closed: the time limit was exceeded. No acknowledged write is lost"), "{log}");
}

#[test]
fn a_node_with_a_hanging_disk_stops_on_a_second_signal() {
    let mut cluster = cluster(&SMALL);
    let id = stall_a_disk(&mut cluster);
    // Both arrive while it is suspended, so the second one comes as soon as it can.
    [Signal::STOP, Signal::TERM, Signal::INT, Signal::CONT].into_iter().for_each(|signal| cluster.signal(id, signal));
    cluster.ended(id);
    let log = cluster.log(id);
    let ended_by = |signal| log.contains(&format!("was closed: {signal}. No acknowledged write is lost"));
    assert!(ended_by("SIGINT") || ended_by("SIGTERM"), "{log}");
}
