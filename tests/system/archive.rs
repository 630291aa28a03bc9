//! Restores earlier states of a cluster from a backup and the archives of its nodes, with real
//! processes.

mod histories;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use amaters_cluster::archive::archive_files;
use redis::{Commands as _, Connection, RedisResult, cmd};
use ukehi_harness::external_programs::skip;
use ukehi_harness::process::{Process, Processes, said, ukehi, wait_until};
use ukehi_harness::ram_disk::RamDisk;
use ukehi_harness::stop::StopOnDrop;

/// Starts a cluster whose nodes archive in one directory.
fn start(nodes: u64, archive: &Path) -> Processes {
    Processes::start_with(nodes, &["--archive", &archive.display().to_string()])
}

fn back_up(cluster: &Processes, to: &Path) {
    let admin = cluster.node(cluster.leader()).admin.to_string();
    let (done, words) = said(ukehi().arg("backup").arg("--to").arg(to).args(["--admin", &admin]));
    assert!(done, "{words}");
}

/// The command `ukehi restore` with archives, for an unencrypted cluster.
fn restore_command(backup: &Path, archives: &[PathBuf], until: &str, data_dir: &Path) -> Command {
    let mut restore = ukehi();
    restore.arg("restore").arg("--from").arg(backup).arg("--data-dir").arg(data_dir).args(["--until", until]);
    archives.iter().for_each(|archive| _ = restore.arg("--archive").arg(archive));
    restore
}

/// Runs `ukehi restore` with archives.
fn restore(backup: &Path, archives: &[PathBuf], until: &str, key_file: &Path, data_dir: &Path) -> (bool, String) {
    said(restore_command(backup, archives, until, data_dir).arg("--key-file").arg(key_file))
}

/// Starts a cluster of one with a restored state.
fn restored(old: &Processes, backup: &Path, archives: &[PathBuf], until: &str) -> Processes {
    let mut new = Processes::prepare(1, &[]);
    new.set_encryption(&["--key-file", &old.key_file().display().to_string()]);
    let (done, words) = restore(backup, archives, until, &old.key_file(), &new.data_dir(1));
    assert!(done && words.contains("the last restored write is entry"), "{words}");
    new.restart(1);
    new.leader();
    new
}

/// Waits until a second has begun, and returns its Unix time.
fn next_second() -> u64 {
    let now = || SystemTime::now().duration_since(UNIX_EPOCH).expect("the clock is right").as_secs();
    let before = now();
    wait_until("the next second", || (now() > before).then(now))
}

fn wait_for_archive(node: &Process) {
    let is_done = || node.metric("amaters_cluster_archive_wait_seconds") == Some(0.0);
    wait_until("all is archived", || is_done().then_some(()));
}

/// The directories of the nodes below that of the cluster.
fn archives_of_nodes(archive: &Path) -> Vec<PathBuf> {
    let below = |dir: &Path| fs::read_dir(dir).expect("a directory").map(|entry| entry.expect("a name").path());
    below(archive).flat_map(|cluster| below(&cluster).collect::<Vec<_>>()).collect()
}

fn write_in(client: &mut Connection, session: i64, number: i64) -> RedisResult<i64> {
    cmd("SESSION").arg("RESUME").arg(session).arg(number).exec(client)?;
    cmd("INCR").arg("count").query(client)
}

#[test]
fn a_mistake_is_undone() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (archive, backup) = (directory.path().join("archive"), directory.path().join("backup"));
    fs::create_dir(&archive).expect("a new directory");
    let old = start(3, &archive);
    let mut client = old.node(1).connect();
    let mut in_third = old.node(2).connect();
    cmd("SELECT").arg(3).exec(&mut in_third).expect("there are 16 databases");
    let _: () = client.mset(&[("deleted-later", 1), ("changed", 1)]).expect("a write");
    let mut in_session = old.node(1).connect();
    let session: i64 = cmd("SESSION").arg("OPEN").query(&mut in_session).expect("a session");
    write_in(&mut in_session, session, 1).expect("it is the first");
    back_up(&old, &backup);

    let first_possible = next_second();
    let _: () = client.del("deleted-later").expect("a write");
    let _: () = client.mset(&[("changed", 2), ("new", 2)]).expect("a write");
    let _: () = in_third.set("new", "in database 3").expect("a write");
    let _: () = client.set_ex("long", 1, 1000).expect("a write");
    let _: () = client.pset_ex("short", 1, 100).expect("a write");
    write_in(&mut in_session, session, 2).expect("it is the next");
    old.rotate_key();
    let _: () = client.set("after the new key", 3).expect("a write");
    wait_until("the short key has expired", || (!client.exists::<_, bool>("short").expect("a read")).then_some(()));
    let moment = next_second();
    next_second();
    cmd("FLUSHALL").exec(&mut client).expect("a mistake");
    let _: () = client.set("after the mistake", 1).expect("a write");
    let later = next_second() + 3600;

    let target = directory.path().join("new");
    let refusal =
        |until: u64| restore(&backup, std::slice::from_ref(&archive), &until.to_string(), &old.key_file(), &target);
    for (until, expected) in [(first_possible - 3600, "the backup is from"), (later, "the last archived entry is from")]
    {
        let (done, words) = refusal(until);
        assert!(!done && words.contains(expected), "{words}");
    }
    assert!(!target.exists(), "nothing is written before the archives are read");

    wait_until("the moment is archived", || {
        let (done, _) = refusal(moment);
        done.then_some(())
    });
    let new = restored(&old, &backup, std::slice::from_ref(&archive), &moment.to_string());
    let mut client = new.node(1).connect();
    let mut in_third = new.node(1).connect();
    cmd("SELECT").arg(3).exec(&mut in_third).expect("there are 16 databases");
    let names = ["deleted-later", "changed", "new", "short", "after the new key", "after the mistake", "count"];
    let values: Vec<Option<i64>> = client.mget(&names[..]).expect("a read");
    assert_eq!(values, [None, Some(2), Some(2), None, Some(3), None, Some(2)]);
    assert_eq!(in_third.get::<_, String>("new").expect("a read"), "in database 3");
    assert!((1..=1000).contains(&client.ttl::<_, i64>("long").expect("a read")));
    assert_eq!(write_in(&mut client, session, 2).expect("it was carried out before the moment"), 2);
    assert_eq!(write_in(&mut client, session, 3).expect("it is the next"), 3);
}

const CLIENTS: usize = 4;

/// The pause of a client after each request, since the test mostly waits.
const PACE: Duration = Duration::from_millis(50);

/// What clients saw: all values at each number of the common counter.
type Seen = Mutex<BTreeMap<u64, Vec<Option<u64>>>>;

fn keys() -> Vec<String> {
    (0..CLIENTS).map(|client| format!("k{client}")).collect()
}

/// Writes transactions that also read everything, until it is told to stop.
fn write(nodes: &[Process], number: usize, seen: &Seen, stop: &AtomicBool) {
    let mut written = 0;
    for node in nodes.iter().cycle().skip(number) {
        let mut client = node.try_connect();
        while let Some(connection) = client.as_mut().filter(|_| !stop.load(Ordering::Relaxed)) {
            written += 1;
            let mut transaction = redis::pipe();
            transaction.atomic().incr("all", 1).set(format!("k{number}"), written).ignore().mget(keys());
            match transaction.query::<(u64, Vec<Option<u64>>)>(connection) {
                Ok((all, values)) => _ = seen.lock().expect("no client panics").insert(all, values),
                Err(_) => client = None, // the outcome is unknown, and another node goes on
            }
            thread::sleep(PACE);
        }
        if stop.load(Ordering::Relaxed) {
            return;
        }
        thread::sleep(PACE);
    }
}

/// All writes are transactions that return all values. So for each state that the log led to, one
/// client has seen it.
#[test]
fn restored_states_are_those_that_clients_saw_while_nodes_were_killed() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (archive, backup) = (directory.path().join("archive"), directory.path().join("backup"));
    fs::create_dir(&archive).expect("a new directory");
    let mut old = start(3, &archive);
    let (seen, stop, mut moments) = (Seen::default(), AtomicBool::new(false), Vec::new());
    let nodes: Vec<_> = old.nodes().iter().map(Process::address).collect();
    thread::scope(|scope| {
        let _stop = StopOnDrop(&stop);
        for number in 0..CLIENTS {
            let (nodes, seen, stop) = (&nodes, &seen, &stop);
            scope.spawn(move || write(nodes, number, seen, stop));
        }
        let count = || seen.lock().expect("no client panics").len();
        let go_on = || {
            let before = count();
            wait_until("the clients get on", || (count() > before + 30).then_some(()));
        };
        go_on();
        back_up(&old, &backup);
        for _ in 0..2 {
            let leader = old.leader();
            old.kill(leader);
            old.leader();
            go_on();
            moments.push(next_second().to_string());
            go_on();
            old.restart(leader);
            old.ready(leader);
            go_on();
        }
        moments.push(next_second().to_string());
        go_on();
    });
    moments.push("latest".to_owned());
    let seen = seen.into_inner().expect("no client panicked");
    old.settled();
    old.nodes().iter().for_each(wait_for_archive);

    // Each node's archive is complete, too: a killed node gets the rest from its journal.
    let archives = archives_of_nodes(&archive);
    assert_eq!(archives.len(), 3);
    let mut counts = Vec::new();
    for (moment, archive) in moments.iter().zip(archives.iter().cycle()) {
        let new = restored(&old, &backup, std::slice::from_ref(archive), moment);
        let mut client = new.node(1).connect();
        let all: u64 = client.get("all").expect("a read");
        let values: Vec<Option<u64>> = client.mget(keys()).expect("a read");
        assert_eq!(Some(&values), seen.get(&all), "at {moment}, after {all} transactions");
        counts.push(all);
    }
    assert!(counts.is_sorted_by(|one, next| one < next), "{counts:?}");
    assert_eq!(counts.last(), seen.keys().last());
}

fn write_large(node: &Process, numbers: std::ops::Range<u32>) {
    let mut client = node.connect();
    for n in numbers {
        let _: () = client.set(format!("key {n}"), vec![b'x'; 65_536]).expect("the node itself has space");
    }
}

fn wait_for_backlog(node: &Process) {
    wait_until("entries wait for the archive", || {
        node.metric("amaters_cluster_archive_wait_seconds").filter(|wait| *wait > 1.0)
    });
}

#[test]
fn a_missing_archive_disk_costs_no_write() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (archive, backup) = (directory.path().join("disk/archive"), directory.path().join("backup"));
    let old = start(1, &archive);
    write_large(old.node(1), 0..1);
    back_up(&old, &backup);
    write_large(old.node(1), 1..3);
    wait_for_backlog(old.node(1));
    wait_until("the operator is told", || old.log(1).contains("Create the directory, or mount its disk").then_some(()));

    fs::create_dir_all(&archive).expect("a new directory");
    wait_for_archive(old.node(1));
    assert_eq!(old.node(1).metric("amaters_cluster_archive_gaps_total"), Some(0.0));
    let new = restored(&old, &backup, &[archive], "latest");
    assert_eq!(cmd("DBSIZE").query::<u32>(&mut new.node(1).connect()).expect("a read"), 3);
}

#[test]
#[ignore = "needs root, to mount a small disk"]
fn a_full_archive_disk_costs_no_write() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (disk, backup) = (directory.path().join("disk"), directory.path().join("backup"));
    let archive = disk.join("archive");
    let Some(disk) = RamDisk::mount(&disk, 32) else { return skip("full archives", "this user may not mount any") };
    fs::create_dir(&archive).expect("a new directory");
    let old = start(1, &archive);
    write_large(old.node(1), 0..1);
    back_up(&old, &backup);
    wait_for_archive(old.node(1));
    disk.fill();
    write_large(old.node(1), 1..200);
    wait_for_backlog(old.node(1));
    disk.free();
    wait_for_archive(old.node(1));
    assert_eq!(old.node(1).metric("amaters_cluster_archive_gaps_total"), Some(0.0));

    let new = restored(&old, &backup, &[archive], "latest");
    assert_eq!(cmd("DBSIZE").query::<u32>(&mut new.node(1).connect()).expect("a read"), 200);
}

/// Writes single keys, and waits until they are archived.
fn write_and_archive(node: &Process, keys: impl IntoIterator<Item = String>) {
    let mut client = node.connect();
    for key in keys {
        let _: () = client.set(key, 1).expect("a write");
    }
    next_second();
    wait_for_archive(node);
}

/// The only file in an archive, or in the directory of one node.
fn only_file(archive: &Path) -> PathBuf {
    let files = archive_files(archive).expect("an archive");
    assert_eq!(files.len(), 1, "{files:?}");
    files[0].clone()
}

/// The header of an archive file, and its records.
fn records(file: &Path) -> (Vec<u8>, Vec<Vec<u8>>) {
    let mut header = fs::read(file).expect("it is there");
    let (mut rest, mut records) = (header.split_off(48), Vec::new());
    while let Some(length) = rest.first_chunk().copied() {
        let next = rest.split_off(u32::from_le_bytes(length) as usize);
        records.push(std::mem::replace(&mut rest, next));
    }
    (header, records)
}

/// Creates another archive with some records of a file.
fn write_archive(dir: PathBuf, file: &Path, header: &[u8], records: &[Vec<u8>]) -> PathBuf {
    fs::create_dir(&dir).expect("a new directory");
    fs::write(dir.join(file.file_name().expect("a name")), [header, &records.concat()].concat()).expect("a new file");
    dir
}

#[test]
fn another_archive_fills_a_gap_inside_a_file() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = |name: &str| directory.path().join(name);
    fs::create_dir(path("archive")).expect("a new directory");
    let old = start(1, &path("archive"));
    back_up(&old, &path("backup"));
    write_and_archive(old.node(1), (0..20).map(|n| format!("key {n}")));
    let file = only_file(&path("archive"));
    let (header, records) = records(&file);
    let (before, after) = records.split_at(records.len() - 10);
    let with_gap = write_archive(path("gap"), &file, &header, &[before, &after[1..]].concat());
    let rest = write_archive(path("rest"), &file, &header, &after[..1]);

    let restore = |archives: &[PathBuf]| {
        let target = tempfile::tempdir().expect("a temporary directory");
        restore(&path("backup"), archives, "latest", &old.key_file(), target.path())
    };
    let (done, words) = restore(std::slice::from_ref(&with_gap));
    assert!(!done && words.contains("are missing"), "{words}");
    let new = restored(&old, &path("backup"), &[with_gap, rest], "latest");
    assert_eq!(cmd("DBSIZE").query::<u32>(&mut new.node(1).connect()).expect("a read"), 20);

    // A crash tears the last record. Nothing but the damage shows that there was one.
    let mut torn = records.clone();
    torn[records.len() - 1].truncate(20);
    let (done, words) = restore(&[write_archive(path("torn"), &file, &header, &torn)]);
    assert!(done && words.contains("is damaged or incomplete"), "{words}");

    // Whole records after a damaged one are never left out, and are used if the gap is filled.
    let mut flipped = records.clone();
    flipped[records.len() - 10][1] ^= 1;
    let damaged = write_archive(path("damaged"), &file, &header, &flipped);
    let (done, words) = restore(std::slice::from_ref(&damaged));
    assert!(!done && words.contains("are missing") && words.contains("is damaged or incomplete"), "{words}");
    let new = restored(&old, &path("backup"), &[damaged.clone(), path("rest")], "latest");
    assert_eq!(cmd("DBSIZE").query::<u32>(&mut new.node(1).connect()).expect("a read"), 20);
    let (done, words) = restore(&[damaged, path("archive")]);
    assert!(done && !words.contains("damaged"), "{words}");
}

/// Copies the directory of a stopped node.
fn copy_directory(from: &Path, to: &Path) {
    let (done, words) = said(Command::new("cp").arg("-a").arg(from).arg(to));
    assert!(done, "{words}");
}

#[test]
fn an_old_copy_of_a_directory_gets_a_new_archive() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = |name: &str| directory.path().join(name);
    fs::create_dir(path("archive")).expect("a new directory");
    let mut old = Processes::prepare(1, &["--archive", &path("archive").display().to_string()]);
    old.set_encryption(&["--no-encryption"]); // otherwise, the log's chain would show the difference
    old.restart(1);
    old.ready(1);
    write_and_archive(old.node(1), ["kept".to_owned()]);
    back_up(&old, &path("first backup"));
    old.stop(1);
    copy_directory(&old.data_dir(1), &path("copy"));
    old.restart(1);
    old.ready(1);
    write_and_archive(old.node(1), (0..10).map(|n| format!("lost {n}")));
    old.stop(1);

    fs::remove_dir_all(old.data_dir(1)).expect("the node is stopped");
    copy_directory(&path("copy"), &old.data_dir(1));
    old.restart(1);
    old.ready(1);
    write_and_archive(old.node(1), ["new".to_owned()]);
    assert!(old.log(1).contains("has lost entries that were archived"), "{}", old.log(1));
    back_up(&old, &path("second backup"));
    write_and_archive(old.node(1), (0..20).map(|n| format!("new {n}")));
    let mut new = Processes::prepare(1, &[]);
    new.set_encryption(&["--no-encryption"]);
    let archive = [path("archive")];
    let (done, words) = said(&mut restore_command(&path("second backup"), &archive, "latest", &new.data_dir(1)));
    assert!(done, "{words}");
    new.restart(1);
    new.ready(1);
    assert_eq!(cmd("DBSIZE").query::<u32>(&mut new.node(1).connect()).expect("a read"), 22);

    // The lost entries are never mixed with the new ones.
    let archives = archives_of_nodes(&path("archive"));
    let replaced = archives.iter().find(|dir| dir.ends_with("node-1.replaced-1")).expect("it was put aside");
    let lost = archive_files(replaced).expect("an archive");
    let last_of = |record: &Vec<u8>| {
        let number = |at: usize| u64::from(u32::from_le_bytes(*record[at..].first_chunk().expect("a record")));
        number(4) + number(16) - 1 // the upper half of the first index is 0
    };
    let last_lost = records(lost.last().expect("a file")).1.last().map(last_of);
    let file = only_file(&path("archive"));
    let (header, mut later) = records(&file);
    later.retain(|record| Some(last_of(record)) >= last_lost);
    let later = write_archive(path("later"), &file, &header, &later);
    let archives = [replaced.clone(), later];
    let (done, words) = said(&mut restore_command(&path("first backup"), &archives, "latest", &path("mixed")));
    assert!(!done && words.contains("the cluster has lost archived entries"), "{words}");

    // Nor are they left out in silence, whether the longer history is given beside them or above them.
    for (archives, expected) in [
        (vec![replaced.clone(), replaced.with_file_name("node-1")], "has another entry"),
        (vec![path("archive")], "node-1.replaced-1: entries until"),
    ] {
        let (done, words) = said(&mut restore_command(&path("first backup"), &archives, "latest", &path("mixed")));
        assert!(!done && words.contains(expected), "{words}");
    }
}
