//! Routes, streams, protocols, logs, and the end of a node.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use rustix::process::Signal;
use ukehi_harness::certificates::Certificates;
use ukehi_harness::external_programs::skip;
use ukehi_harness::process::{PATIENCE, Processes, said, wait_until};

use ukehi_harness::apps::{AppCluster, Client, text};

/// The output of curl with the version of HTTP after it; `None` without a curl that has HTTP/2.
fn curl(arguments: &[&str]) -> Option<String> {
    let version = Command::new("curl").arg("--version").output();
    if !version.is_ok_and(|version| String::from_utf8_lossy(&version.stdout).contains("HTTP2")) {
        skip("HTTP/2", "there is no curl that has it");
        return None;
    }
    let flags = ["-sS", "--noproxy", "*", "--max-time", "60", "--write-out", " %{http_version}"];
    Some(said(Command::new("curl").args(flags).args(arguments)).1)
}

#[test]
fn the_longest_route_gets_the_request() {
    let cluster = AppCluster::start(1);
    for (name, route) in [("root", "/"), ("shop", "/shop"), ("cart", "/shop/cart")] {
        cluster.deploy(name, &["--route", route, "--config", &format!("name={name}")]);
    }
    let client = cluster.client(1);
    for (path, name) in
        [("", "root"), ("/shop", "shop"), ("/shops", "root"), ("/shop/a", "shop"), ("/shop/cart", "cart")]
    {
        assert_eq!(client.ask(&format!("{path}/config?name")), name, "{path}");
    }
    assert_eq!(client.ask("/shop/a/target?b=c"), "/shop/a/target?b=c");
}

#[test]
fn the_port_speaks_both_versions_of_http_1() {
    let cluster = AppCluster::start(1);
    cluster.deploy("shop", &[]);
    let mut connection = TcpStream::connect(cluster.port(1)).expect("it listens");
    connection.set_read_timeout(Some(PATIENCE)).expect("it can be set");
    let requests = "GET /shop/increment?n HTTP/1.1\r\nhost: a\r\n\r\nHEAD /shop HTTP/1.1\r\nhost: a\r\n\r\n\
                    GET /shop/increment?n HTTP/1.0\r\n\r\n";
    connection.write_all(requests.as_bytes()).expect("it reads");
    let mut answers = String::new();
    connection.read_to_string(&mut answers).expect("it answers, and closes the connection");
    assert_eq!(answers.matches(" 200 OK").count(), 3, "{answers}");
    assert!(answers.ends_with("\r\n\r\n2") && !answers.contains("hello"), "{answers}");
}

#[test]
#[ignore = "needs curl"]
fn the_port_speaks_http_2_with_and_without_tls() {
    let cluster = AppCluster::start(1);
    cluster.deploy("shop", &[]);
    assert_eq!(cluster.client(1).ask("/shop/increment?n"), "1");
    let url = format!("http://{}/shop/increment?n", cluster.port(1));
    let Some(answer) = curl(&["--http2-prior-knowledge", &url]) else { return };
    assert_eq!(answer, "2 2");

    let cluster = secured_shop();
    let authority = cluster.nodes.certificates().files("operator").ca;
    let answer = curl(&["--cacert", text(&authority), &format!("https://{}/shop", cluster.port(1))]);
    assert_eq!(answer.as_deref(), Some("hello 2"));
}

/// A node with TLS that serves the probe as `shop`.
fn secured_shop() -> AppCluster {
    let mut nodes = Processes::prepare(1, &[]);
    nodes.secure(Certificates::create(&nodes.directory().join("certs"), "ukehi", [1], 365));
    let mut cluster = AppCluster::start_prepared(nodes);
    cluster.credentials = cluster.nodes.certificates().flags("operator");
    cluster.deploy("shop", &[]);
    cluster
}

#[test]
fn with_certificates_the_port_uses_tls() {
    let cluster = secured_shop();
    let certificates = cluster.nodes.certificates();
    let client = Client { agent: certificates.agent(PATIENCE), origin: format!("https://{}", cluster.port(1)) };
    assert_eq!(client.ask("/shop/increment?n"), "1");
    assert!(cluster.client(1).try_post("/shop", "").is_err());
}

#[test]
fn with_single_operations_a_response_streams_and_writes_stay() {
    let cluster = AppCluster::start(1);
    cluster.deploy("live", &["--single-operations"]);
    let client = cluster.client(1);
    for (key, ending) in [("a", Some(" second")), ("b&trap", None)] {
        let response = client.agent.get(format!("{}/live/stream?{key}", client.origin)).call().expect("it has a head");
        let (mut body, mut first, mut rest) = (response.into_body().into_reader(), [0; 5], String::new());
        body.read_exact(&mut first).expect("a part arrives while the app waits");
        client.ask(&format!("/live/increment?{}", &key[..1]));
        assert_eq!(body.read_to_string(&mut rest).ok().map(|_| rest.as_str()), ending);
    }
    client.fails("/live/write-and-trap?kept", 500, "trap");
    assert_eq!(cluster.value(1, "live:kept").as_deref(), Some("written"));
}

#[test]
fn a_node_that_stops_completes_its_requests() {
    let mut cluster = AppCluster::start(3);
    cluster.deploy("live", &["--single-operations"]);
    let follower = cluster.nodes.leader() % 3 + 1;
    let client = cluster.client(follower);
    let mut response = client.agent.get(format!("{}/live/stream?go", client.origin)).call().expect("it has a head");
    cluster.nodes.signal(follower, Signal::TERM);
    wait_until("the port is closed", || TcpStream::connect(cluster.port(follower)).err());
    cluster.redis::<()>(follower % 3 + 1, &["SET", "live:go", ""]);
    assert_eq!(response.body_mut().read_to_string().expect("it ends well"), "first second");
    assert!(cluster.nodes.ended(follower).success());
}

#[test]
fn logs_are_followed_as_plain_text() {
    let cluster = AppCluster::start(1);
    cluster.deploy("shop", &[]);
    cluster.client(1).ask("/shop/print?before");
    let mut follower = cluster.command(&["logs", "shop"]).stdout(Stdio::piped()).spawn().expect("it starts");
    let mut lines = BufReader::new(follower.stdout.take().expect("it is piped")).lines().map_while(Result::ok);
    let first = lines.next().unwrap_or_default();
    cluster.client(1).ask("/shop/print?after");
    let second = lines.next().unwrap_or_default();
    follower.kill().and_then(|()| follower.wait()).expect("it ends");
    assert!(first.ends_with(r"node 1 [stdout] before \u{1b}[2J"), "{first}");
    assert!(second.contains("after"), "{second}");
    assert!(cluster.nodes.log(1).lines().any(|line| line.contains("before") && line.contains("app=\"shop\"")));
}
