//! Hostile apps cost their callers an error, and nothing else.

use std::thread;

use amaters_cluster_host_tests::process::wait_until;

use crate::cluster::AppCluster;

#[test]
fn each_limit_ends_the_request_with_its_reason() {
    let cluster = AppCluster::start(1);
    cluster.deploy("bad", &["--memory", "16MiB", "--max-response-body", "1MiB", "--timeout", "60s"]);
    cluster.deploy("slow", &["--timeout", "300ms"]);
    cluster.deploy("greedy", &["--memory", "4MiB", "--total-memory", "4MiB", "--timeout", "60s"]);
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
fn endless_loops_stop_neither_other_apps_nor_the_node() {
    let mut cluster = AppCluster::start(1);
    cluster.deploy("bad", &["--timeout", "1h", "--single-operations"]);
    cluster.deploy("good", &["--timeout", "60s"]);
    let term = cluster.nodes.node(1).status().expect("it runs").term;
    let loops: Vec<_> =
        (0..16).map(|_| cluster.client(1)).map(|it| thread::spawn(move || it.try_post("/bad/loop", ""))).collect();
    let client = cluster.client(1);
    for count in 1..=50 {
        assert_eq!(client.ask("/good/increment?n"), count.to_string());
    }
    assert_eq!(cluster.nodes.node(1).status().expect("it answers").term, term);
    assert!(loops.iter().all(|request| !request.is_finished()));
    cluster.nodes.kill(1);
}

#[test]
fn requests_beyond_the_concurrency_wait() {
    let cluster = AppCluster::start(1);
    cluster.deploy("one", &["--concurrency", "1", "--single-operations", "--timeout", "60s"]);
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
