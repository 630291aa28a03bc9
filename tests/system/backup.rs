//! Backups of a running cluster, and new clusters restored from them, with real processes.

use std::fs;
use std::path::Path;
use std::process::Command;

use redis::TypedCommands as _;
use ukehi_harness::damage::with_other_digest;
use ukehi_harness::process::{Processes, free_ports, restore, said, ukehi, wait_until};

fn backup(cluster: &Processes, node: u64, to: &Path) -> (bool, String) {
    said(ukehi().arg("backup").arg("--to").arg(to).args(["--admin", &cluster.node(node).admin.to_string()]))
}

fn set(cluster: &Processes, numbers: std::ops::Range<u32>) {
    let mut connection = cluster.node(cluster.leader()).connect();
    for n in numbers {
        connection.set(format!("key {n}"), format!("value {n}")).expect("a write");
    }
}

/// Counts the keys that have their values at a node, and checks that there are no others.
fn count(cluster: &Processes, node: u64, numbers: std::ops::Range<u32>) -> usize {
    let mut connection = cluster.node(node).connect();
    let good =
        numbers.filter(|n| connection.get(format!("key {n}")).expect("a read") == Some(format!("value {n}"))).count();
    let all: usize = redis::cmd("DBSIZE").query(&mut connection).expect("a read");
    assert_eq!(all, good, "nothing else is there");
    good
}

#[test]
fn a_backup_can_be_restored_as_a_new_cluster() {
    let old = Processes::start(3);
    set(&old, 0..30);
    let directory = tempfile::tempdir().expect("a temporary directory");
    let file = directory.path().join("backup");
    let (done, words) = backup(&old, old.leader(), &file);
    assert!(done && words.contains("the state up to entry"), "{words}");
    set(&old, 30..40);

    let mut new = Processes::restored(&file, &old.key_file());
    assert_eq!(count(&new, 1, 0..30), 30);
    let status = new.node(1).awaited_status();
    assert_eq!((status.members.len(), status.peers.len()), (1, 0), "it knows nobody of the old cluster");
    set(&new, 1000..1010);
    new.join(2);
    wait_until("the new node has all", || {
        (new.node(2).status()?.applied >= new.node(1).status()?.commit).then_some(())
    });
    let all = |node: u64| {
        let mut connection = new.node(node).connect();
        let good = (0..30)
            .chain(1000..1010)
            .filter(|n| connection.get(format!("key {n}")).expect("a read") == Some(format!("value {n}")));
        good.count()
    };
    assert_eq!((all(1), all(2)), (40, 40));
    // The old cluster is not affected.
    assert_eq!(count(&old, old.leader(), 0..40), 40);
    // The restored node can be restarted like any other.
    new.kill(1);
    new.restart(1);
    new.leader();
    let mut connection = new.node(1).connect();
    assert_eq!(connection.get("key 1009").expect("a read").as_deref(), Some("value 1009"));
}

#[test]
fn a_restore_prints_the_command_that_starts_the_node() {
    let old = Processes::start(1);
    set(&old, 0..1);
    let directory = tempfile::tempdir().expect("a temporary directory");
    let file = directory.path().join("backup");
    assert!(backup(&old, 1, &file).0);
    let mut restore = ukehi();
    restore.arg("restore").arg("--from").arg(file).arg("--data-dir").arg(directory.path().join("new data"));
    restore.args(["--id", "2", "--cluster", "new", "--from-cluster", "ukehi"]).arg("--key-file").arg(old.key_file());
    let (done, words) = said(&mut restore);
    assert!(done, "{words}");

    let command = words.lines().find_map(|line| line.trim().strip_prefix("ukehi ")).expect("it names the command");
    let [listen, client, admin] = free_ports();
    // Nodes of other tests may use the default ports.
    let command = command.replace("127.0.0.1:7101", &listen.to_string());
    let program = ukehi().get_program().to_owned();
    let mut start = Command::new("sh");
    start.args(["-c", &format!("exec \"$0\" {command} --client {client} --admin {admin}")]).arg(program);
    let mut node = start.spawn().expect("there is a shell");
    let client = redis::Client::open(format!("redis://{client}")).expect("a valid address");
    let value = wait_until("the node serves its data", || client.get_connection().ok()?.get("key 0").ok()?);
    node.kill().expect("it runs");
    node.wait().expect("it ends");
    assert_eq!(value, "value 0");
}

#[test]
fn existing_backups_and_invalid_targets_are_refused() {
    let old = Processes::start(1);
    set(&old, 0..50);
    let directory = tempfile::tempdir().expect("a temporary directory");
    let file = directory.path().join("backup");
    assert!(backup(&old, 1, &file).0);
    let whole = fs::read(&file).expect("it is there");
    set(&old, 50..60);
    let (done, words) = backup(&old, 1, &file);
    assert!(!done && words.contains("exists"), "{words}");
    assert_eq!(fs::read(&file).expect("it is there"), whole);

    let target = directory.path().join("new");
    let damaged = directory.path().join("damaged");
    let mut flipped = whole.clone();
    flipped[whole.len() / 2] ^= 1;
    for bytes in [&flipped[..], &whole[..whole.len() - 1], &[]] {
        fs::write(&damaged, bytes).expect("a file");
        let (done, words) = restore(&damaged, &target, &old.key_file());
        assert!(!done && words.contains("not a valid backup"), "{words}");
    }
    let (done, words) = restore(&file, &old.data_dir(1), &old.key_file());
    assert!(!done && words.contains("is not empty"), "{words}");
    let names: Vec<_> =
        fs::read_dir(directory.path()).expect("a directory").map(|it| it.expect("a name").file_name()).collect();
    assert_eq!(names.len(), 2, "nothing half done is left: {names:?}");
    assert!(restore(&file, &target, &old.key_file()).0);

    // Without its snapshot, the node refuses to start.
    fs::remove_dir_all(target.join("snapshots")).expect("it has one");
    let (done, words) = said(
        ukehi()
            .args([
                "start",
                "--key-file",
                &old.key_file().display().to_string(),
                "--listen",
                "127.0.0.1:0",
                "--client",
                "127.0.0.1:0",
                "--admin",
                "127.0.0.1:0",
            ])
            .arg("--data-dir")
            .arg(&target),
    );
    assert!(!done && words.contains("no snapshot"), "{words}");
}

/// Someone with write access to the backups could create an unencrypted one without any key.
#[test]
fn an_unencrypted_backup_is_refused_for_an_encrypted_cluster() {
    let mut plain = Processes::prepare(1, &[]);
    plain.set_encryption(&["--no-encryption"]);
    plain.restart(1);
    plain.leader();
    set(&plain, 0..20);
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (file, target) = (directory.path().join("backup"), directory.path().join("new"));
    assert!(backup(&plain, 1, &file).0);

    let key_file = plain.key_file().display().to_string();
    let restore = |target: &Path, arguments: &[&str]| {
        said(ukehi().arg("restore").arg("--from").arg(&file).arg("--data-dir").arg(target).args(arguments))
    };
    let (done, words) = restore(&target, &["--key-file", &key_file]);
    assert!(
        !done && words.contains("is not encrypted: it may have been replaced") && words.contains("--from-unencrypted"),
        "{words}"
    );
    for keys in [&["--key-file", key_file.as_str()][..], &[]] {
        let named = [keys, &["--from-cluster", "ukehi"]].concat();
        let (done, words) = restore(&target, &named);
        assert!(!done && words.contains("its cluster can't be verified"), "{words}");
        let (done, words) = restore(&target, &[&named[..], &["--from-unencrypted"]].concat());
        assert!(!done && words.contains("cannot be used with"), "{words}");
    }
    assert!(!target.exists(), "nothing was made");

    let (done, words) = restore(&target, &["--key-file", &key_file, "--from-unencrypted"]);
    assert!(done && words.contains("not encrypted, so its authenticity is unknown"), "{words}");
    let (done, words) = said(ukehi().args(["wal", "verify"]).arg(&target).args(["--key-file", &key_file]));
    assert!(done && words.contains("the chain is whole from the snapshot up to entry"), "it encrypts: {words}");
    let (done, words) = restore(&directory.path().join("plain"), &[]);
    assert!(done && words.contains("not encrypted") && words.contains("--no-encryption"), "{words}");
}

#[test]
fn a_backup_with_another_state_than_its_digest_is_refused() {
    let mut old = Processes::prepare(1, &[]);
    old.set_encryption(&["--no-encryption"]);
    old.restart(1);
    set(&old, 0..10);
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (whole, damaged) = (directory.path().join("whole"), directory.path().join("damaged"));
    let (done, words) = backup(&old, 1, &whole);
    assert!(done, "{words}");
    fs::write(&damaged, with_other_digest(&fs::read(&whole).expect("it is there"))).expect("it can be written");

    let inspect = |file: &Path| said(ukehi().args(["snapshot", "inspect"]).arg(file));
    let (valid, words) = inspect(&whole);
    assert!(valid && words.contains("machine   ukehi-kv") && words.contains(", digest "), "{words}");
    let (valid, words) = inspect(&damaged);
    assert!(!valid && words.contains("the state in it has digest"), "{words}");
    let data_dir = directory.path().join("new");
    let (done, words) = said(ukehi().args(["restore", "--from"]).arg(&damaged).arg("--data-dir").arg(&data_dir));
    assert!(!done && words.contains("the state in it has digest"), "{words}");
    assert!(!data_dir.exists(), "nothing is written before the backup is verified");
}
