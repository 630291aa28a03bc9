//! Nodes and commands under operators and service managers: signals, pipes, full disks for log
//! files, low resource limits, and new file systems.

use std::fs::{self, File};
use std::io::Write as _;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Stdio;
use std::thread::sleep;
use std::time::Duration;

use redis::TypedCommands as _;
use rustix::process::{Pid, Resource, Rlimit, Signal, kill_process, prlimit};
use ukehi_harness::certificates::Certificates;
use ukehi_harness::files::copy_directory;
use ukehi_harness::process::{
    PATIENCE, Processes, free_ports, many_connections, restore, said, ukehi, wait_for, wait_until, write_script,
};

const ANY_PORTS: [&str; 6] = ["--listen", "127.0.0.1:0", "--client", "127.0.0.1:0", "--admin", "127.0.0.1:0"];

#[test]
fn a_closed_output_pipe_does_not_change_the_exit_code() {
    let cluster = Processes::start(1);
    let admin = cluster.admin_addresses();
    for arguments in [&["status"][..], &["status", "--json"], &["member", "list"]] {
        let mut command = ukehi();
        command.args(arguments).args(["--admin", &admin]).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().expect("it can be started");
        drop(child.stdout.take());
        let output = child.wait_with_output().expect("it ends");
        assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
    }
}

#[test]
fn output_that_can_not_be_written_is_an_error() {
    let cluster = Processes::start(1);
    let full = File::options().write(true).open("/dev/full").expect("Linux has it");
    let mut status = ukehi();
    status.args(["status", "--admin", &cluster.admin_addresses()]).stdout(full);
    let output = status.stderr(Stdio::piped()).spawn().expect("it starts").wait_with_output().expect("it ends");
    assert_eq!(output.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&output.stderr).contains("output can't be written"), "{output:?}");
}

#[test]
fn a_node_keeps_running_if_its_log_can_not_be_written() {
    let directory = tempfile::tempdir().expect("a directory");
    let data_dir = directory.path().join("data");
    let full = File::options().write(true).open("/dev/full").expect("Linux has it");
    let mut start = ukehi();
    start.arg("start").arg("--data-dir").arg(&data_dir);
    start.args(ANY_PORTS);
    let mut node = start.stderr(full).spawn().expect("it starts");
    wait_until("the node stores something", || data_dir.join("identity").exists().then_some(()));
    kill_process(Pid::from_child(&node), Signal::TERM).expect("it runs");
    assert!(node.wait().expect("it ends").success());
}

#[test]
fn a_node_ignores_sighup_and_logs_failed_logins() {
    let mut cluster = Processes::start(1);
    let mut client = cluster.node(1).connect();
    cluster.signal(1, Signal::HUP);
    let wrong = redis::cmd("AUTH").arg("boss").arg("wrong").query::<()>(&mut client);
    wrong.expect_err("there is no such user");
    let log = wait_until("the log has both", || {
        let log = cluster.log(1);
        (log.contains("SIGHUP is ignored") && log.contains("a login failed")).then_some(log)
    });
    assert!(log.contains("user=\"boss\" remote=127.0.0.1:"), "{log}");
    assert_eq!(cluster.node(1).metric("amaters_cluster_failed_logins_total"), Some(1.0));
    client.set("a", 1).expect("it still serves");
    assert!(cluster.stop(1).success());
}

#[test]
fn who_removes_all_keys_or_changes_users_is_logged() {
    let cluster = Processes::start(1);
    let mut client = cluster.node(1).connect();
    let mut send = |words: &[&str]| redis::cmd(words[0]).arg(&words[1..]).exec(&mut client).expect("it is allowed");
    send(&["ACL", "SETUSER", "shop", "on", ">password-of-the-shop"]);
    send(&["ACL", "DELUSER", "shop"]);
    send(&["SELECT", "3"]);
    send(&["FLUSHDB"]);
    (0..30).for_each(|_| send(&["FLUSHALL"]));
    let log = wait_until("the log has all", || Some(cluster.log(1)).filter(|log| log.contains("order: FLUSHALL")));
    for order in ["order: ACL SETUSER shop", "order: ACL DELUSER shop", "order: FLUSHDB", "order: FLUSHALL"] {
        let line = log.lines().find(|line| line.contains(order)).expect(order);
        assert!(line.contains("user=\"default\" remote=127.0.0.1:"), "{line}");
        assert!(!order.contains("FLUSHDB") || line.contains("database=3"), "{line}");
    }
    assert!(log.matches("order: FLUSH").count() <= 10, "a client can't fill the disk with log lines");
    assert!(!log.contains("password-of-the-shop"));
}

#[test]
fn a_support_bundle_has_what_helps_and_no_secret() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = |name: &str| directory.path().join(name);
    let mut cluster = Processes::prepare(1, &["--max-clients", "77"]);
    let keys = fs::read_to_string(cluster.key_file()).expect("it was created");
    // The arguments of a key command may contain a token, which must not be in the bundle either.
    let command = path("keys.sh");
    write_script(&command, &format!("#!/bin/sh\ncat {}\n", cluster.key_file().display()));
    cluster.set_encryption(&["--key-command", &format!("{} token-of-the-vault", command.display())]);
    let certificates = Certificates::create(&path("certs"), "ukehi", 1..=1, 365);
    cluster.secure(certificates.clone());
    cluster.restart(1);
    cluster.ready(1);
    let mut client = cluster.node(1).connect();
    client.set("name-of-a-key", "value-of-a-key").expect("a write");
    let user = ["SETUSER", "shop", "on", ">password-of-the-shop", "~*", "+@all"];
    redis::cmd("ACL").arg(&user).exec(&mut client).expect("a user");
    let users = redis::cmd("ACL").arg("LIST").query::<Vec<String>>(&mut client).expect("the users").concat();
    let hash = users.split(' ').find_map(|word| word.strip_prefix('#')).expect("it has a password");

    let file = path("bundle");
    fs::write(path("password"), "password-of-the-shop\n").expect("a new file");
    let mut bundle = ukehi();
    bundle.args(["support-bundle", "--admin", &cluster.admin_addresses(), "--to"]).arg(&file);
    bundle.args(["--user", "shop", "--password-file"]).arg(path("password"));
    let (done, told) = said(bundle.args(certificates.flags("operator").into_iter().take(2))); // --ca
    assert!(done, "{told}");
    let text = fs::read_to_string(&file).expect("it was written");
    for part in ["\"role\": \"leader\"", "\"max-clients\": \"77\"", "leads", "amaters_cluster_term", "\"version\""] {
        assert!(text.contains(part), "no {part} in\n{text}");
    }
    let private_keys = ["node-1.key", "operator.key", "ca.key"];
    let private_keys = private_keys.map(|name| fs::read_to_string(path("certs").join(name)).expect(name));
    let mut secrets = vec!["token-of-the-vault", "name-of-a-key", "value-of-a-key", "password-of-the-shop", hash];
    secrets.extend(keys.split_whitespace().chain(private_keys.iter().flat_map(|key| key.lines())));
    for secret in secrets.into_iter().filter(|secret| secret.len() > 12 && !secret.starts_with('-')) {
        assert!(!text.contains(secret), "{secret:?} is in\n{text}");
    }
    let (done, told) = said(&mut bundle);
    assert!(!done && told.contains("can't be created"), "it is never overwritten: {told}");
}

/// A cluster whose node 1, which is stopped, has another log than the others, since node 3 got an
/// old copy of its disk. `None` if the two logs are of different terms: node 1 would then adopt the
/// log of the others.
fn with_different_logs() -> Option<Processes> {
    let mut cluster = Processes::start(3);
    let write = |cluster: &Processes, node, value: &str| {
        (0..5).for_each(|_| cluster.node(node).connect().set("k", value).expect("a write"));
        cluster.node(node).awaited_status().term
    };
    write(&cluster, 1, "a");
    cluster.stop(2);
    cluster.stop(3);
    let old = cluster.directory().join("old");
    copy_directory(&cluster.data_dir(3), &old);
    wait_until("node 1 leads no more", || cluster.node(1).status()?.leader.is_none().then_some(()));
    cluster.restart(3);
    cluster.ready(3);
    let term = write(&cluster, 3, "b"); // acknowledged by nodes 1 and 3
    // A leader that stops in order would hand over, and node 1 would get a later term.
    cluster.kill(3);
    cluster.kill(1);
    fs::remove_dir_all(cluster.data_dir(3)).expect("the node is stopped");
    fs::rename(old, cluster.data_dir(3)).expect("the directory is free");
    cluster.restart(2);
    cluster.restart(3);
    cluster.ready(3);
    (write(&cluster, 3, "c") == term).then_some(cluster)
}

#[test]
fn monitoring_sees_that_the_log_of_a_node_differs() {
    let mut cluster = (0..10).find_map(|_| with_different_logs()).expect("elections mostly need one term");
    cluster.restart(1);
    wait_until("the node reports it", || {
        (cluster.node(1).metric("amaters_cluster_divergences_total")? > 0.0).then_some(())
    });
    wait_until("it has ended its work", || cluster.log(1).contains("the admin port stays open").then_some(()));
    assert!(cluster.log(1).contains("ALARM"));
    wait_until("clients use other nodes", || cluster.node(1).try_connect().is_none().then_some(()));
    assert!(cluster.node(1).metrics().is_some() && !cluster.node(1).is_ready(), "only monitoring is served");
    cluster.signal(1, Signal::TERM);
    // Without a signal, the admin port would stay open three times as long.
    wait_for(PATIENCE, "the signal ends it", || (!cluster.is_running(1)).then_some(()));
    assert_eq!(cluster.ended(1).code(), Some(3), "a restart does not help");
}

#[test]
fn only_the_owner_can_read_the_files_of_a_node() {
    let mut cluster = Processes::prepare(1, &[]);
    cluster.set_encryption(&["--no-encryption"]);
    cluster.restart(1);
    cluster.ready(1);
    cluster.node(1).connect().set("a", 1).expect("a write");
    let mut directories = vec![cluster.data_dir(1)];
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(&directory).expect("ours") {
            let entry = entry.expect("ours");
            let metadata = entry.metadata().expect("ours");
            assert_eq!(metadata.permissions().mode() & 0o077, 0, "{}", entry.path().display());
            directories.extend(metadata.is_dir().then(|| entry.path()));
        }
    }
}

#[test]
fn clients_that_use_all_file_descriptors_do_not_stop_the_journal() {
    let _turn = many_connections();
    let cluster = Processes::start(1);
    let mut client = cluster.node(1).connect();
    let pid = Pid::from_raw(cluster.pid(1).try_into().expect("it is small")).expect("it is not 0");
    prlimit(Some(pid), Resource::Nofile, Rlimit { current: Some(100), maximum: Some(100) }).expect("it is lower");
    let idle: Vec<_> = (0..200).map(|_| TcpStream::connect(cluster.node(1).client)).collect();
    for n in 0..26 {
        client.set(format!("key {}", n % 4), "x".repeat(500_000)).expect("the journal has files of its own");
    }
    drop(idle);
}

#[test]
fn a_backup_can_be_piped() {
    let cluster = Processes::start(1);
    cluster.node(1).connect().set("a", "b").expect("a write");
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("backup");
    let mut backup = ukehi();
    backup.args(["backup", "--to", "-", "--admin", &cluster.admin_addresses()]);
    let output = backup.output().expect("it can be started");
    assert!(output.status.success(), "{output:?}");
    File::create(&file).and_then(|mut file| file.write_all(&output.stdout)).expect("written");
    let new = Processes::restored(&file, &cluster.key_file());
    assert_eq!(new.node(1).connect().get("a").expect("a read").as_deref(), Some("b"));
}

#[test]
fn an_interrupted_backup_leaves_no_file() {
    let cluster = Processes::start(1);
    let mut client = cluster.node(1).connect();
    (0..8).for_each(|n| client.set(format!("key {n}"), "x".repeat(500_000)).expect("a write"));
    let directory = tempfile::tempdir().expect("a directory");
    for pause in [20, 60, 120, 200] {
        let mut backup = ukehi();
        backup.arg("backup").arg("--to").arg(directory.path().join("backup"));
        backup.args(["--admin", &cluster.admin_addresses()]).stdout(Stdio::null()).stderr(Stdio::null());
        let mut backup = backup.spawn().expect("it can be started");
        sleep(Duration::from_millis(pause)); // interrupts the backup at different stages
        backup.kill().expect("it is a child");
        backup.wait().expect("it ends");
        let names: Vec<_> =
            fs::read_dir(directory.path()).expect("ours").map(|it| it.expect("ours").file_name()).collect();
        assert!(names.iter().all(|name| name == "backup"), "{names:?}");
        let _ = fs::remove_file(directory.path().join("backup"));
    }
}

#[test]
fn a_backup_is_restored_to_new_file_systems_and_links() {
    let cluster = Processes::start(1);
    cluster.node(1).connect().set("a", "b").expect("a write");
    let directory = tempfile::tempdir().expect("a directory");
    let path = |name: &str| directory.path().join(name);
    let mut backup = ukehi();
    backup.arg("backup").arg("--to").arg(path("backup")).args(["--admin", &cluster.admin_addresses()]);
    assert!(said(&mut backup).0);
    fs::create_dir_all(path("new/lost+found")).expect("ours");
    fs::create_dir(path("target")).expect("ours");
    std::os::unix::fs::symlink("target", path("link")).expect("ours");
    for name in ["new", "link"] {
        let (done, words) = restore(&path("backup"), &path(name), &cluster.key_file());
        assert!(done, "{name}: {words}");
        assert!(path(name).join("identity").exists() && !path(name).join(".restoring").exists());
    }

    let interrupted = path("interrupted");
    fs::create_dir_all(interrupted.join(".restoring")).expect("ours");
    let mut start = ukehi();
    start.arg("start").arg("--data-dir").arg(&interrupted).args(ANY_PORTS);
    let (done, words) = said(&mut start);
    assert!(!done && words.contains("was interrupted: repeat it"), "{words}");
    assert!(restore(&path("backup"), &interrupted, &cluster.key_file()).0);
}

#[test]
fn an_admin_address_may_be_the_url_of_the_page() {
    let cluster = Processes::start(1);
    let address = cluster.admin_addresses();
    for command in [&["status"][..], &["member", "list"], &["app", "list"]] {
        for admin in [format!("http://{address}/"), format!("HTTP://{address}/status?a#b"), format!("{address},")] {
            let (done, words) = said(ukehi().args(command).args(["--admin", &admin]));
            assert!(done, "{command:?} {admin}: {words}");
        }
        let (done, words) = said(ukehi().args(command).args(["--admin", &format!("https://{address}")]));
        assert!(!done && words.contains("leave out https://, and add --ca"), "{command:?}: {words}");
    }
}

#[test]
fn a_node_that_is_down_hides_neither_the_results_nor_the_errors_of_others() {
    let cluster = Processes::start(1);
    let (running, [down, also_down]) = (cluster.admin_addresses(), free_ports());
    let (done, words) = said(ukehi().args(["snapshot", "create", "--admin", &format!("{down},{running}")]));
    assert!(!done && words.contains(&format!("the node at {down}")), "{words}");
    assert!(words.contains(&format!(" bytes (at {running})")), "{words}");

    let mut backup = ukehi();
    backup.args(["backup", "--admin", &format!("{down},{also_down}"), "--to"]).arg(cluster.directory().join("backup"));
    let (done, words) = said(&mut backup);
    assert!(!done && [down, also_down].iter().all(|address| words.contains(&address.to_string())), "{words}");
}
