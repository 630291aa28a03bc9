//! What apps, users and Redis clients may reach.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, TcpListener};
use std::sync::mpsc::{Receiver, channel};
use std::thread;

use ukehi_harness::apps::{AppCluster, text};
use ukehi_harness::built::component;

/// A service on loopback that gives this answer. It reports each request before it answers.
fn service(answer: String) -> (SocketAddr, Receiver<String>) {
    let (listener, (report, requests)) = (TcpListener::bind("127.0.0.1:0").expect("a free port"), channel());
    let address = listener.local_addr().expect("it is bound");
    thread::spawn(move || {
        for mut connection in listener.incoming().map_while(Result::ok) {
            let head = BufReader::new(&connection).lines().map_while(Result::ok).take_while(|line| !line.is_empty());
            report.send(head.collect::<Vec<_>>().join("\n")).expect("the test waits");
            write!(connection, "HTTP/1.1 {answer}").expect("the app waits");
        }
    });
    (address, requests)
}

#[test]
fn an_app_calls_only_the_hosts_that_it_was_given() {
    let (other, of_other) = service("200 OK\r\nconnection: close\r\n\r\nprivate".to_owned());
    let (named, of_named) =
        service(format!("302 Found\r\nlocation: http://{other}/\r\nconnection: close\r\n\r\nmoved"));
    let cluster = AppCluster::start(1);
    cluster.deploy("closed", &[]);
    cluster.deploy("open", &["--single-operations", "--outgoing-host", &format!("http://{named}")]);
    let client = cluster.client(1);
    assert!(client.ask(&format!("/closed/call?{named}&/")).contains("HttpRequestDenied"));
    assert!(client.ask(&format!("/open/call?{other}&/")).contains("HttpRequestDenied"));
    assert_eq!(client.ask(&format!("/open/call?{named}&/path")), "302 moved");
    let requests: Vec<_> = of_named.try_iter().collect();
    assert!(matches!(&requests[..], [one] if one.starts_with("GET /path ") && one.contains(&named.to_string())));
    assert!(of_other.try_recv().is_err());
    assert!(cluster.app(&["logs", "open", "--no-follow"]).contains("it is not in outgoing-hosts"));
}

#[test]
fn an_app_reaches_only_its_buckets() {
    let cluster = AppCluster::start(1);
    cluster.deploy("shop", &["--bucket", "carts=cart:", "--read-only-bucket", "prices=price:"]);
    cluster.redis::<()>(1, &["MSET", "shop:k", "own", "cart:k", "cart", "price:k", "price"]);
    let bucket = |name| cluster.client(1).ask(&format!("/shop/bucket?{name}&k"));
    let answers = ["default", "", "carts", "prices", "cart:"].map(bucket);
    assert_eq!(answers, ["own true", "written true", "cart true", "price false", "no such bucket"]);
    assert_eq!(cluster.value(1, "price:k").as_deref(), Some("price"));
}

#[test]
fn redis_clients_neither_see_nor_flush_apps() {
    let mut cluster = AppCluster::start(1);
    cluster.deploy("shop", &[]);
    let mut connection = cluster.nodes.node(1).connect();
    for command in
        [&["SELECT", "16"][..], &["SWAPDB", "0", "16"], &["MOVE", "k", "16"], &["COPY", "k", "l", "DB", "16"]]
    {
        let error = redis::cmd(command[0]).arg(&command[1..]).exec(&mut connection).expect_err("it is refused");
        assert!(error.to_string().contains("out of range"), "{command:?}: {error}");
    }
    assert!(!cluster.redis::<String>(1, &["INFO", "keyspace"]).contains("keys="));
    cluster.redis::<()>(1, &["FLUSHALL"]);
    cluster.nodes.kill(1);
    cluster.restart(1);
    cluster.nodes.ready(1);
    assert_eq!(cluster.client(1).ask("/shop/increment?n"), "1");
}

#[test]
fn a_deployment_needs_admin_rights_and_the_keys_of_its_buckets() {
    let mut cluster = AppCluster::start(1);
    let (password, probe) = (cluster.nodes.directory().join("password"), component("app-probe"));
    fs::write(&password, "a-password").expect("it can be written");
    cluster.redis::<()>(1, &["ACL", "SETUSER", "watcher", "on", ">a-password", "+info", "~*"]);
    cluster.redis::<()>(1, &["ACL", "SETUSER", "team", "on", ">a-password", "+@admin", "~shop:*"]);
    let user = |name: &str| ["--user", name, "--password-file", text(&password)].map(str::to_owned).to_vec();

    cluster.credentials = user("team");
    cluster.deploy("shop", &[]);
    cluster.refuses(&["deploy", text(&probe), "--name", "shop", "--read-only-bucket", "all="], "permission ~*");
    cluster.refuses(&["deploy", text(&probe), "--name", "bank"], "permission ~bank:*");

    cluster.credentials = user("watcher");
    assert!(cluster.app(&["list"]).contains("/shop"));
    for command in [["deploy", text(&probe)], ["remove", "shop"], ["rollback", "shop"], ["logs", "shop"]] {
        cluster.refuses(&command, "needs the permission +@admin");
    }
}
