//! Hostile apps cost their callers an error, and nothing else.

use std::io::Write as _;
use std::net::TcpStream;
use std::thread;

use ukehi_harness::process::wait_until;

use ukehi_harness::apps::AppCluster;

#[test]
fn each_limit_ends_the_request_with_its_reason() {
    let cluster = AppCluster::start(1);
    cluster.deploy("bad", &["--memory", "16MiB", "--max-response-body", "1MiB"]);
    cluster.deploy("slow", &["--timeout", "300ms"]);
    cluster.deploy("greedy", &["--memory", "4MiB", "--total-memory", "4MiB"]);
    cluster.deploy("single", &["--memory", "4MiB", "--total-memory", "4MiB", "--single-operations"]);
    cluster.deploy("other", &[]);
    let client = cluster.client(1);
    for (path, code, reason, words) in [
        ("/bad/memory", 500, "memory", "more than its memory of 16.0 MiB"),
        ("/bad/recursion", 500, "trap", "trapped"),
        ("/bad/handles", 500, "trap", "trapped"),
        ("/bad/flood", 500, "limit", "max-response-body of 1.0 MiB"),
        ("/bad/keys?10000", 500, "limit", "max-keys of 1000"),
        ("/bad/large-values?3", 500, "limit", "2 MiB"),
        ("/bad/silent", 500, "no-response", "no response"),
        ("/greedy/flood", 503, "overloaded", "total-memory of 4.0 MiB"),
        ("/greedy/hoard?100", 503, "overloaded", "total-memory of 4.0 MiB"),
        ("/single/hoard?100", 500, "memory", "total-memory of 4.0 MiB"),
        ("/greedy/truncate", 500, "no-response", "not finished the body"),
        ("/other/long-keys?40", 500, "limit", "2 MiB"),
        ("/slow/loop", 500, "timeout", "timeout of 300ms"),
        ("/slow/chatter", 500, "timeout", "timeout of 300ms"),
        ("/slow/sleep?60000", 500, "timeout", "timeout of 300ms"),
    ] {
        let body = client.fails(path, code, reason);
        assert!(body.contains(words), "{path}: {body}");
    }
    assert_eq!(cluster.redis::<u64>(1, &["DBSIZE"]), 0);
    assert_eq!((client.ask("/bad/keys?1000"), client.ask("/greedy")), ("1000".to_owned(), "hello".to_owned()));

    let metric = |name: &str| cluster.nodes.node(1).metric(&format!("amaters_cluster_app_{name}"));
    assert_eq!(metric(r#"failures_total{app="bad",reason="trap"}"#), Some(2.0));
    assert_eq!(metric(r#"requests_total{app="bad",code="5xx"}"#), Some(7.0));
    assert_eq!(metric(r#"request_seconds_count{app="bad"}"#), Some(8.0));
    assert!(cluster.app(&["logs", "bad", "--no-follow"]).contains("call stack exhausted"));
    cluster.app(&["remove", "bad"]);
    wait_until("the metrics are removed", || metric(r#"conflicts_total{app="bad"}"#).is_none().then_some(()));
}

#[test]
fn bodies_are_limited_with_or_without_a_length() {
    let cluster = AppCluster::start(1);
    cluster.deploy("whole", &["--max-request-body", "1000"]);
    cluster.deploy("streamed", &["--max-request-body", "1000", "--max-response-body", "1MiB", "--single-operations"]);
    let (fits, too_long) = ("x".repeat(1000), "x".repeat(1001));
    let chunked = |path| cluster.client(1).try_post(path, ureq::SendBody::from_reader(&mut too_long.as_bytes()));
    for path in ["/whole/echo", "/streamed/echo"] {
        assert_eq!(cluster.client(1).try_post(path, &fits).expect("it answers").body, fits);
        assert_eq!(cluster.client(1).try_post(path, &too_long).expect("it answers").code, 413);
    }
    assert_eq!(chunked("/whole/echo").expect("it answers").code, 413);
    assert_eq!(chunked("/streamed/echo").expect("it answers").body, "broken body");
    cluster.deploy("large", &[]);
    let large: String = (0..200_000).map(|number| number.to_string()).collect();
    assert!(cluster.client(1).try_post("/large/echo", &large).expect("it answers").body == large);
    let flood = cluster.client(1).try_post("/streamed/flood", "");
    assert!(matches!(flood, Err(ureq::Error::Io(_) | ureq::Error::Protocol(_))), "the connection ends");
}

#[test]
fn listings_count_by_their_bytes_and_only_once() {
    let cluster = AppCluster::start(1);
    cluster.deploy("shop", &["--max-keys", "40"]);
    let add_key = |last: &str| cluster.redis::<()>(1, &["SET", &format!("shop:{last:>60000}"), ""]);
    add_key("a");
    assert_eq!(cluster.client(1).ask("/shop/list?50"), "50");
    add_key("b");
    assert!(cluster.client(1).fails("/shop/list?1", 500, "limit").contains("max-keys of 40"));
}

#[test]
fn stalled_uploads_leave_room_for_small_requests() {
    let cluster = AppCluster::start(1);
    cluster.deploy("shop", &["--memory", "4MiB", "--total-memory", "4MiB", "--timeout", "1h"]);
    let upload = |_| {
        let mut connection = TcpStream::connect(cluster.port(1)).expect("it listens");
        let request = format!("POST /shop HTTP/1.1\r\nhost: a\r\ncontent-length: 999999\r\n\r\n{:50000}", "");
        let _ = connection.write_all(request.as_bytes()); // the node may have refused it
        connection
    };
    let _uploads: Vec<_> = (0..80).map(upload).collect();
    let refused = r#"amaters_cluster_app_failures_total{app="shop",reason="overloaded"}"#;
    wait_until("only 2 MiB of uploads are left", || {
        cluster.nodes.node(1).metric(refused).filter(|count| *count >= 39.0)
    });
    assert_eq!(cluster.client(1).ask("/shop"), "hello");
}

#[test]
fn the_log_explains_a_trap_with_the_error_of_the_store() {
    let cluster = AppCluster::start(1);
    cluster.deploy("shop", &["--read-only-bucket", "default=shop:"]);
    cluster.client(1).fails("/shop/keys?1", 500, "trap");
    let log = cluster.app(&["logs", "shop", "--no-follow"]);
    assert!(log.contains("the last error of wasi:keyvalue: "), "{log}");
}

#[test]
fn endless_loops_stop_neither_other_apps_nor_the_node() {
    let mut cluster = AppCluster::start(1);
    cluster.deploy("bad", &["--timeout", "1h", "--single-operations"]);
    cluster.deploy("good", &[]);
    let term = cluster.nodes.node(1).awaited_status().term;
    let loops: Vec<_> =
        (0..8).map(|_| cluster.client(1)).map(|it| thread::spawn(move || it.try_post("/bad/loop", ""))).collect();
    let client = cluster.client(1);
    for count in 1..=10 {
        assert_eq!(client.ask("/good/increment?n"), count.to_string());
    }
    assert_eq!(cluster.nodes.node(1).awaited_status().term, term);
    assert!(loops.iter().all(|request| !request.is_finished()));
    cluster.nodes.kill(1);
}

#[test]
fn requests_beyond_the_concurrency_wait() {
    let cluster = AppCluster::start(1);
    cluster.deploy("one", &["--concurrency", "1", "--single-operations"]);
    let client = cluster.client(1);
    let mut first = client.agent.get(format!("{}/one/stream?go", client.origin)).call().expect("it has a head");
    let second = thread::spawn(move || client.ask("/one/get?go"));
    cluster.deploy("other", &[]);
    assert_eq!(cluster.client(1).ask("/other"), "hello");
    assert!(!second.is_finished());
    cluster.redis::<()>(1, &["SET", "one:go", "now"]);
    assert_eq!(first.body_mut().read_to_string().expect("it ends"), "first second");
    assert_eq!(second.join().expect("it succeeds"), "now");
}
