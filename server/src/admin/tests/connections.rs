//! Tests that bad connections are closed for the right reason, and don't affect others.

use tokio::io::DuplexStream;

use super::super::timeouts::{PhaseTracker, TrackedStream};
use super::*;
use crate::resp::Backend as _;
use amaters_cluster::kv::{Condition, Slice, Write};

#[tokio::test]
async fn malformed_and_truncated_requests_are_counted_by_reason() {
    let admin = AdminPort::reports(leader()).await;
    let mut kept = TcpStream::connect(admin.address).await.unwrap();
    assert!(admin.send(&[0xff; 64]).await.starts_with("HTTP/1.1 400 "));
    admin.closed("malformed").await;
    let mut half = TcpStream::connect(admin.address).await.unwrap();
    half.write_all(b"GET /sta").await.unwrap();
    drop(half);
    admin.closed("cut_short").await;
    assert!(
        admin
            .send(&[&b"GET /status HTTP/1.1\r\nx: "[..], &[b'x'; 64 << 10]].concat())
            .await
            .starts_with("HTTP/1.1 431 ")
    );

    // An earlier connection is still served, twice.
    for _ in 0..2 {
        kept.write_all(b"GET /healthz HTTP/1.1\r\nhost: localhost\r\n\r\n").await.unwrap();
        let mut answer = [0; 15];
        kept.read_exact(&mut answer).await.unwrap();
        assert_eq!(answer, *b"HTTP/1.1 200 OK");
        let mut rest = Vec::new();
        while !rest.ends_with(b"ok\n") {
            rest.push(kept.read_u8().await.unwrap());
        }
    }
}

#[tokio::test]
async fn silent_connections_do_not_keep_others_out() {
    let admin = AdminPort::reports(leader()).await;
    let mut silent = Vec::new();
    for _ in 0..super::super::CONNECTIONS {
        silent.push(TcpStream::connect(admin.address).await.unwrap());
    }
    assert_eq!(admin.get("/healthz").await.0, 200);
    assert!(admin.closes("crowded_out") >= 1);
}

#[tokio::test]
async fn unauthenticated_connections_dont_evict_authenticated_ones() {
    let admin = AdminPort::reports(leader()).await;
    let mut known = TcpStream::connect(admin.address).await.unwrap();
    let request = b"GET /healthz HTTP/1.1\r\nhost: localhost\r\nauthorization: Basic ZGVmYXVsdDp4\r\n\r\n";
    let mut silent = Vec::new();
    for _ in 0..2 {
        known.write_all(request).await.unwrap();
        let mut answer = Vec::new();
        while !answer.ends_with(b"ok\n") {
            answer.push(known.read_u8().await.expect("it is still served"));
        }
        for _ in 0..=super::super::CONNECTIONS {
            silent.push(TcpStream::connect(admin.address).await.unwrap());
        }
        admin.closed("crowded_out").await;
    }
}

#[tokio::test]
async fn it_stops_with_connections_open() {
    let admin = AdminPort::reports(leader()).await;
    let _silent = TcpStream::connect(admin.address).await.unwrap();
    assert_eq!(admin.get("/healthz").await.0, 200);
    admin.stop.send_replace(true);
    timeout(Duration::from_secs(60), admin.task).await.expect("stops").unwrap().unwrap();
    TcpStream::connect(admin.address).await.expect_err("the port is closed");
}

/// Serves a connection whose requests take `answer_takes`. Returns the client's end, and a task
/// that returns why the connection was closed and after how many seconds.
fn served(answer_takes: Duration) -> (DuplexStream, JoinHandle<(&'static str, u64)>) {
    let (far, near) = tokio::io::duplex(1024);
    let task = tokio::spawn(async move {
        let (watch, began) = (PhaseTracker::new(), Instant::now());
        let service = hyper::service::service_fn(|_| async {
            watch.answering(tokio::time::sleep(answer_takes)).await;
            Ok::<_, std::convert::Infallible>(hyper::Response::new(axum::body::Body::from("ok")))
        });
        let io = hyper_util::rt::TokioIo::new(TrackedStream::new(near, watch.clone()));
        tokio::select! {
            outcome = hyper::server::conn::http1::Builder::new().serve_connection(io, service) => panic!("{outcome:?}"),
            reason = watch.overstayed() => (reason, began.elapsed().as_secs()),
        }
    });
    (far, task)
}

const REQUEST: &[u8] = b"GET / HTTP/1.1\r\nhost: localhost\r\n\r\n";

#[tokio::test(start_paused = true)]
async fn a_silent_connection_is_closed_after_five_seconds() {
    let (_far, task) = served(Duration::ZERO);
    assert_eq!(task.await.unwrap(), ("slow_header", 5));
}

#[tokio::test(start_paused = true)]
async fn a_slow_header_closes_the_connection_after_five_seconds() {
    let (mut far, task) = served(Duration::ZERO);
    for byte in REQUEST {
        if far.write_all(&[*byte]).await.is_err() {
            break;
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(task.await.unwrap(), ("slow_header", 5));
}

#[tokio::test(start_paused = true)]
async fn a_request_takes_at_most_ten_seconds() {
    let (mut far, task) = served(Duration::from_secs(3600));
    far.write_all(REQUEST).await.unwrap();
    assert_eq!(task.await.unwrap(), ("slow_request", 10));
}

#[tokio::test(start_paused = true)]
async fn a_connection_may_idle_for_a_minute_but_not_send_a_header_slowly() {
    let (mut far, task) = served(Duration::ZERO);
    far.write_all(REQUEST).await.unwrap();
    tokio::time::sleep(Duration::from_secs(59)).await;
    far.write_all(REQUEST).await.unwrap();
    assert_eq!(task.await.unwrap(), ("idle", 119));

    let (mut far, task) = served(Duration::ZERO);
    far.write_all(REQUEST).await.unwrap();
    tokio::time::sleep(Duration::from_secs(30)).await;
    far.write_all(b"G").await.unwrap();
    assert_eq!(task.await.unwrap(), ("slow_header", 35));
}

#[tokio::test]
async fn changes_are_server_sent_events_that_resume_by_id() {
    let admin = AdminPort::start(StubNode::IsStuck).await;
    let set = async |key: &str, value: &[u8]| {
        let (key, value) = (Slice::new(key.as_bytes()), Slice::new(value));
        let write = Write::Set { key, value, condition: Condition::Always, get: false };
        admin.keys.write(vec![write.encode()], None).await;
    };
    let listen = async |request: &str| {
        let mut stream = TcpStream::connect(admin.address).await.unwrap();
        stream.write_all(format!("{request}\r\nhost: 127.0.0.1\r\n\r\n").as_bytes()).await.unwrap();
        stream
    };
    let expect = async |stream: &mut TcpStream, end: &str| {
        let mut came = String::new();
        while !came.contains(end) {
            let byte = timeout(Duration::from_secs(60), stream.read_u8()).await.expect("something should come");
            came.push(char::from(byte.expect("the stream goes on")));
        }
        came
    };
    set("a:0", b"0").await;
    let mut stream = listen("GET /changes?prefix=a%3A&since=0 HTTP/1.1").await;
    let said = expect(&mut stream, "\n\n").await;
    assert!(said.contains("text/event-stream") && said.contains("id: 1\n"), "{said}");
    set("b", b"1").await;
    set("a:1", b"\xff").await;
    let said = expect(&mut stream, "\n\n").await;
    let change = r#"{"event":"set","expires":null,"index":3,"key":"a:1","value":{"base64":"/w=="}}"#;
    assert!(said.contains(change) && said.contains("id: 3\n"), "{said}");
    drop(stream);

    set("a:2", b"2").await;
    let mut back = listen("GET /changes?prefix=a%3A&since=0 HTTP/1.1\r\nlast-event-id: 3").await;
    let said = expect(&mut back, "\n\n").await;
    assert!(said.contains(r#""key":"a:2""#) && !said.contains("a:1"), "{said}");
    for (query, status) in [("since=x", "400 Bad Request"), ("kye=a", "400 Bad Request"), ("since=99", "410 Gone")] {
        let mut refused = listen(&format!("GET /changes?{query} HTTP/1.1\r\nconnection: close")).await;
        assert!(expect(&mut refused, "\"}").await.contains(status), "{query}");
    }
}
