//! Users with passwords, and their permissions.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use redis::{Commands as _, Connection, ErrorKind, RedisResult, Value, cmd};
use ukehi_harness::process::{PATIENCE, Process, Processes, many_connections, memory, said, ukehi, wait_until};
use ukehi_harness::stop::StopOnDrop;

use super::attacker::forge;

/// Connects without a certificate, with the login `user:password@` or none.
fn connect_without_certificate(cluster: &Processes, node: &Process, login: &str) -> RedisResult<Connection> {
    let client = cluster.certificates().redis_of(None, format!("{login}{}", node.client));
    client.get_connection_with_timeout(PATIENCE)
}

fn acl(node: &Process, words: &[&str]) {
    cmd("ACL").arg(words).exec(&mut node.connect()).expect("an operator may");
}

fn code<T: std::fmt::Debug>(refused: RedisResult<T>) -> String {
    refused.expect_err("it is refused").code().unwrap_or_default().to_owned()
}

/// Changes by `ACL SETUSER` apply to all nodes once the command is answered, including nodes that
/// were down, and to clusters restored from a backup.
#[test]
fn users_are_replicated_and_included_in_backups() {
    let mut cluster = Processes::start_secured(3, &[]);
    acl(cluster.node(1), &["SETUSER", "cart", "on", ">secret", "~cart:*", "+@read", "+@write"]);
    for node in cluster.nodes() {
        let mut cart = connect_without_certificate(&cluster, node, "cart:secret@").expect("each node knows it");
        cart.set::<_, _, ()>("cart:1", node.id).expect("it may");
        assert_eq!(code(cart.set::<_, _, ()>("other", 1)), "NOPERM");
        assert_eq!(code(cmd("ACL").arg("LIST").query::<Value>(&mut cart)), "NOPERM");
    }

    let leader = cluster.leader();
    cluster.kill(leader);
    let other = leader % 3 + 1;
    cluster.ready(other);
    acl(cluster.node(other), &["SETUSER", "cart", "<secret", ">another"]);
    cluster.restart(leader);
    cluster.leader();
    for node in cluster.nodes() {
        let refused = wait_until("it answers", || match connect_without_certificate(&cluster, node, "cart:secret@") {
            Err(error) if error.kind() == ErrorKind::AuthenticationFailed => Some(error),
            Err(_) => None, // it is starting
            Ok(_) => panic!("node {} takes a password that is no more", node.id),
        });
        println!("node {}: {refused}", node.id);
        connect_without_certificate(&cluster, node, "cart:another@").expect("the new one is known");
    }

    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("backup");
    let (done, words) = ask(&cluster, "operator", &["backup", "--to", &file.display().to_string()]);
    assert!(done, "{words}");
    let restored = Processes::restored(&file, &cluster.key_file());
    let client = redis::Client::open(format!("redis://cart:another@{}", restored.node(1).client)).expect("an address");
    restored.ready(1);
    let mut cart = client.get_connection().expect("the backup has the user");
    assert_eq!(code(cart.set::<_, _, ()>("other", 1)), "NOPERM");
}

/// Runs a command of `ukehi` for node 1, with the certificate of `owner`, such as `operator`.
fn ask(cluster: &Processes, owner: &str, arguments: &[&str]) -> (bool, String) {
    let admin = cluster.node(1).admin.to_string();
    said(ukehi().args(arguments).args(["--admin", &admin]).args(cluster.certificates().flags(owner)))
}

/// Runs a command of `ukehi` as a user, without a certificate.
fn ask_as(cluster: &Processes, user: &str, password: &Path, arguments: &[&str]) -> (bool, String) {
    let admin = cluster.node(1).admin.to_string();
    let ca = cluster.certificates().files("operator").ca;
    let login = ["--user", user, "--password-file"];
    said(ukehi().args(arguments).args(["--admin", &admin, "--ca"]).arg(ca).args(login).arg(password))
}

#[test]
fn monitoring_users_can_neither_change_nor_read_data() {
    let cluster = Processes::start_secured(1, &[]);
    cluster.node(1).connect().set::<_, _, ()>("a", 1).expect("it takes writes");
    acl(cluster.node(1), &["SETUSER", "watcher", "on", ">secret", "+info"]);
    acl(cluster.node(1), &["SETUSER", "night", "on", ">secret", "+@admin", "~*"]);
    let directory = tempfile::tempdir().expect("a directory");
    let [password, wrong] = ["password", "wrong"].map(|name| directory.path().join(name));
    std::fs::write(&password, "secret\n").expect("written");
    std::fs::write(&wrong, "guess\n").expect("written");

    let backup = directory.path().join("backup").display().to_string();
    let (done, words) = ask_as(&cluster, "watcher", &password, &["status"]);
    assert!(done && words.contains("leader"), "{words}");
    for (user, password, arguments, expected) in [
        ("watcher", &password, &["snapshot", "create"][..], "+@admin"),
        ("watcher", &password, &["backup", "--to", &backup], "+@admin"),
        ("watcher", &password, &["member", "remove", "1"], "+@admin"),
        ("watcher", &wrong, &["status"], "password"),
        ("nobody", &password, &["status"], "password"),
    ] {
        let (done, words) = ask_as(&cluster, user, password, arguments);
        assert!(!done && words.contains(expected), "{user} {arguments:?}: {words}");
    }
    let (done, words) = ask_as(&cluster, "night", &password, &["backup", "--to", &backup]);
    assert!(done, "{words}");
    assert!(cluster.log(1).contains("night"), "who gave an order is in the log");
}

/// More unauthenticated connections than a node accepts.
const UNAUTHENTICATED: usize = 600;

/// The maximum memory in bytes that these connections may cost a node.
const MEMORY: u64 = 100 << 20;

#[test]
fn unauthenticated_clients_do_not_lock_out_users() {
    let _turn = many_connections();
    let cluster = Processes::start_secured(1, &[]);
    let node = cluster.node(1);
    acl(node, &["SETUSER", "cart", "on", ">secret", "~*", "+@all"]);
    let before = memory(cluster.pid(1), "VmRSS").expect("there is /proc");
    let stranger = cluster.certificates().redis_of(None, node.client);
    let connect = |_| stranger.get_connection_with_timeout(PATIENCE).expect("anybody may connect");
    let mut crowd: Vec<_> = (0..UNAUTHENTICATED).map(connect).collect();
    assert_eq!(code(cmd("GET").arg("a").query::<Value>(crowd.last_mut().expect("some"))), "NOAUTH");
    let oldest = cmd("PING").query::<Value>(&mut crowd[0]).expect_err("it has made room");
    // On a slow machine, the login timeout may come first.
    let is_late = oldest.to_string().contains("did not log in");
    assert!(is_late || oldest.is_connection_dropped() || oldest.is_io_error(), "{oldest}");
    let long = cmd("GET").arg("x".repeat(1 << 20)).query::<Value>(crowd.last_mut().expect("some"));
    println!("a long request: {}", long.expect_err("nobody reads it"));

    // Others keep guessing passwords.
    let (stop, guesses) = (AtomicBool::new(false), AtomicU32::new(0));
    std::thread::scope(|scope| {
        let _stop = StopOnDrop(&stop);
        let guess = || {
            while !stop.load(Ordering::Relaxed) {
                assert!(connect_without_certificate(&cluster, node, "cart:guess@").is_err());
                guesses.fetch_add(1, Ordering::Relaxed);
            }
        };
        (0..8).for_each(|_| _ = scope.spawn(guess));
        wait_until("they are guessing", || (guesses.load(Ordering::Relaxed) > 0).then_some(()));
        let mut cart = connect_without_certificate(&cluster, node, "cart:secret@").expect("who knows it gets in");
        (0..20).for_each(|n| cart.set::<_, _, ()>("a", n).expect("it serves while they go on"));
    });
    let guesses = guesses.into_inner();
    let peak = memory(cluster.pid(1), "VmHWM").expect("there is /proc");
    println!("{guesses} guesses; strangers took {} MiB", peak.saturating_sub(before) >> 20);
    assert!(peak < before + MEMORY, "{} MiB more", (peak - before) >> 20);
}

#[test]
fn the_certificate_of_a_removed_node_grants_no_access() {
    let mut cluster = Processes::start_secured(3, &[]);
    cluster.node(1).connect().set::<_, _, ()>("kept", "as it was").expect("it takes writes");
    let (done, words) = cluster.member(&["remove", "3"]);
    assert!(done, "{words}");
    cluster.retire(3);
    let before = cluster.node(cluster.leader()).awaited_status().term;

    let client = cluster.certificates().redis_of(Some("node-3"), cluster.node(1).client);
    let mut client = client.get_connection().expect("it may connect");
    assert_eq!(code(client.get::<_, String>("kept")), "NOAUTH");
    for arguments in [&["member", "remove", "2"][..], &["snapshot", "create"]] {
        let (done, words) = ask(&cluster, "node-3", arguments);
        assert!(!done, "{words}");
    }
    // The leader stays connected to a removed node for ten election timeouts, to tell it of its removal.
    wait_until("the leader has let go of node 3", || {
        cluster.node(cluster.leader()).status().filter(|status| status.members.iter().all(|member| member.id != 3))
    });
    forge(&cluster, 3, Some(cluster.certificates().open("node-3")));
    let leader = cluster.node(cluster.leader());
    assert_eq!(leader.awaited_status().term, before, "there was no election");
    assert_eq!(leader.connect().get::<_, String>("kept").expect("it serves"), "as it was");
}
