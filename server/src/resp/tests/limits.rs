//! Limits that protect the server from its clients.

use super::*;
use amaters_cluster::kv::{MAX_KEY_BYTES, MAX_VALUE_BYTES};

/// A protocol error closes its connection with an error, and does not affect others.
#[tokio::test]
async fn protocol_errors_get_a_reply_and_close_the_connection() {
    let cases: [(&[u8], &str); 12] = [
        (b"*2147483648\r\n", "invalid multibulk length"),
        (b"*1048577\r\n", "invalid multibulk length"),
        (b"*x\r\n", "invalid multibulk length"),
        (b"*1\r\nx\r\n", "expected '$', got 'x'"),
        (b"*1\r\n*1\r\n*1\r\n", "expected '$', got '*'"),
        (b"*1\r\n$x\r\n", "invalid bulk length"),
        (b"*1\r\n$-1\r\n", "invalid bulk length"),
        (b"*1\r\n$4294967296\r\n", "the request has more than 16777216 bytes"),
        (b"*1\r\n$4\r\nPINGxx", "a bulk string does not end at its length"),
        (b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$16777215\r\n", "the request has more than 16777216 bytes"),
        (b"GET \"a\r\n", "unbalanced quotes in request"),
        (b"\x16\x03\x01\x02\x00\"\n", "unbalanced quotes in request"),
    ];
    let server = TestServer::start(FakeNode::default(), RespLimits::default()).await;
    let mut bystander = server.connect().await;
    for (bytes, error) in cases {
        let mut client = server.connect().await;
        send(&mut client, b"PING\r\n").await;
        send(&mut client, bytes).await;
        let answer = String::from_utf8(read_to_end(&mut client).await).unwrap();
        assert_eq!(answer, format!("+PONG\r\n-ERR Protocol error: {error}\r\n"), "{}", bytes.escape_ascii());
        send(&mut bystander, b"PING\r\n").await;
        expect(&mut bystander, b"+PONG\r\n").await;
    }
    drop(bystander);
    server.expect_close("ended").await;
    assert_eq!(server.count("closes_total", Some("protocol")), cases.len() as f64);
    assert_eq!(server.count("connections", None), 0.0);
}

#[tokio::test(start_paused = true)]
async fn endless_lines_and_nesting_end_early() {
    count_only_idle_time();
    let server = TestServer::start(FakeNode::default(), RespLimits::default()).await;
    for (bytes, error) in [
        (vec![b'x'; 70_000], "too big inline request"),
        ([b"*".to_vec(), vec![b'1'; 70_000]].concat(), "too big mbulk count string"),
        ([b"*1\r\n$".to_vec(), vec![b'1'; 70_000]].concat(), "too big bulk count string"),
        (b"*1\r\n".repeat(100_000), "expected '$', got '*'"),
    ] {
        let mut client = server.connect().await;
        send(&mut client, &bytes).await;
        let answer = String::from_utf8(read_to_end(&mut client).await).unwrap();
        assert_eq!(answer, format!("-ERR Protocol error: {error}\r\n"));
    }
}

#[tokio::test]
async fn http_gets_no_answer() {
    let server = TestServer::start(FakeNode::default(), RespLimits::default()).await;
    let mut client = server.connect().await;
    send(&mut client, b"POST / HTTP/1.1\r\nHost: localhost\r\n\r\nSET a 1\r\n").await;
    // Unread bytes may turn the close into a reset.
    let mut came = Vec::new();
    let _ = timeout(PATIENCE, client.read_to_end(&mut came)).await.expect("the connection should have ended");
    assert_eq!(came, b"");
    server.expect_close("http").await;
}

#[tokio::test]
async fn too_long_keys_and_values_keep_the_connection_open() {
    let server = TestServer::start(FakeNode::default(), RespLimits::default()).await;
    let mut client = server.connect().await;
    let key = vec![b'k'; MAX_KEY_BYTES + 1];
    let value = vec![b'v'; MAX_VALUE_BYTES + 1];
    send(&mut client, &request(&[b"SET", &key[1..], &value[1..]])).await;
    expect(&mut client, b"+OK\r\n").await;
    let long_key = b"-ERR the key has 65537 bytes, expected at most 65536\r\n";
    let long_value = b"-ERR string exceeds maximum allowed size: got 1048577 bytes, expected at most 1048576\r\n";
    for (words, answer) in [
        (&[b"SET", &key[..], b"v"][..], &long_key[..]),
        (&[b"GET", &key[..]], long_key),
        (&[b"SET", b"k", &value[..]], long_value),
        (&[b"MSET", b"a", b"1", b"k", &value[..]], long_value),
        (&[b"APPEND", &key[1..], b"v"], long_value),
    ] {
        send(&mut client, &request(words)).await;
        expect(&mut client, answer).await;
    }
    send(&mut client, &request(&[b"GET", &key[1..]])).await;
    expect(&mut client, &[b"$1048576\r\n", &value[1..], b"\r\n"].concat()).await;
    send(&mut client, b"DBSIZE\r\n").await;
    expect(&mut client, b":1\r\n").await;
}

#[tokio::test]
async fn a_command_with_too_many_keys_keeps_the_connection_open() {
    let server = TestServer::start(FakeNode::default(), RespLimits::default()).await;
    let mut client = server.connect().await;
    let mut words = vec![&b"k"[..]; 1 << 17];
    words[0] = b"EXISTS";
    send(&mut client, &request(&words)).await;
    expect(&mut client, b":0\r\n").await;
    words.push(b"k");
    send(&mut client, &request(&words)).await;
    expect(&mut client, b"-ERR the command has 131073 arguments, expected at most 131072: split it\r\n").await;
}

#[tokio::test(start_paused = true)]
async fn idle_connections_and_incomplete_requests_time_out() {
    count_only_idle_time();
    let short = Duration::from_millis(30);
    let idle =
        TestServer::start(FakeNode::default(), RespLimits { idle_timeout: short, ..RespLimits::default() }).await;
    let mut silent = idle.connect().await;
    assert_eq!(read_to_end(&mut silent).await, b"");
    idle.expect_close("idle").await;

    let slow =
        TestServer::start(FakeNode::default(), RespLimits { request_timeout: short, ..RespLimits::default() }).await;
    let mut dripping = slow.connect().await;
    send(&mut dripping, b"PING\r\n*1\r\n$4\r\nPI").await;
    assert_eq!(read_to_end(&mut dripping).await, b"+PONG\r\n");
    slow.expect_close("slow_request").await;

    let mut cut = slow.connect().await;
    send(&mut cut, b"*1\r\n$4\r\nPI").await;
    cut.shutdown().await.unwrap();
    assert_eq!(read_to_end(&mut cut).await, b"");
    slow.expect_close("cut_short").await;
}

#[tokio::test]
async fn slow_requests_have_a_total_time_limit() {
    let limits = RespLimits { request_timeout: Duration::from_millis(100), ..RespLimits::default() };
    let server = TestServer::start(FakeNode::default(), limits).await;
    let (mut reader, mut writer) = server.connect().await.into_split();
    let drip = tokio::spawn(async move {
        while writer.write_all(b"x").await.is_ok() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    });
    let mut came = Vec::new();
    let _ = timeout(PATIENCE, reader.read_to_end(&mut came)).await.expect("the connection should have ended");
    assert_eq!(came, b"");
    server.expect_close("slow_request").await;
    drip.abort();
}

#[tokio::test]
async fn a_client_that_does_not_read_is_disconnected() {
    let limits = RespLimits { write_timeout: Duration::from_millis(100), ..RespLimits::default() };
    let server = TestServer::start(FakeNode::default(), limits).await;
    let mut client = server.connect().await;
    let value = vec![b'v'; MAX_VALUE_BYTES];
    send(&mut client, &request(&[b"SET", b"k", &value])).await;
    expect(&mut client, b"+OK\r\n").await;
    send(&mut client, &request(&[b"GET", b"k"]).repeat(60)).await;
    server.expect_close("slow_write").await;
}

/// An operator does not wait until a write times out.
#[tokio::test(start_paused = true)]
async fn a_client_that_does_not_read_can_be_killed() {
    count_only_idle_time();
    let limits = RespLimits { write_timeout: 10 * PATIENCE, ..RespLimits::default() };
    let server = TestServer::start(FakeNode::default(), limits).await;
    let mut operator = server.connect().await;
    send(&mut operator, &request(&[b"SET", b"long", &vec![b'v'; MAX_VALUE_BYTES]])).await;
    expect(&mut operator, b"+OK\r\n").await;
    greedy(&server, &[b"GET", b"long"]).await;
    send(&mut operator, b"CLIENT KILL TYPE normal\r\n").await;
    expect(&mut operator, b":1\r\n").await;
    server.expect_close("killed").await;
}

/// The error of a server [`with_little_room`].
const NO_ROOM: &[u8] = b"-TRYAGAIN replies that other clients have not read use all of their 1049600 bytes of memory: \
                         try again later\r\n";

/// A server with memory for one long reply to a read and one to a write.
async fn with_little_room(answer_timeout: Duration) -> TestServer {
    let limits = RespLimits { max_answer_bytes: MAX_VALUE_BYTES + 1024, answer_timeout, ..RespLimits::default() };
    let server = TestServer::start(FakeNode::default(), limits).await;
    let mut client = server.connect().await;
    for key in [&b"long"[..], b"short"] {
        let value = vec![b'v'; if key == b"long" { MAX_VALUE_BYTES } else { 10_000 }];
        send(&mut client, &request(&[b"SET", key, &value])).await;
        expect(&mut client, b"+OK\r\n").await;
    }
    server
}

/// A client that does not read, with more replies than the system's buffers can hold. Returns when
/// the server has been idle for a while, which needs [`count_only_idle_time`].
async fn greedy(server: &TestServer, command: &[&[u8]]) {
    let (mut client, requests) = (server.connect().await, request(command).repeat(60));
    // In a task of its own, since the server stops reading once it can't send more.
    tokio::spawn(async move {
        let _ = client.write_all(&requests).await;
        std::future::pending::<()>().await;
    });
    let before = server.count("bytes_total", Some("out"));
    let stuck = timeout(PATIENCE, async {
        let mut sent = before;
        while std::mem::replace(&mut sent, server.count("bytes_total", Some("out"))) < sent || sent < before + 1e6 {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    });
    stuck.await.expect("it takes no more");
}

#[tokio::test(start_paused = true)]
async fn h65_clients_that_dont_read_are_disconnected_if_others_wait() {
    count_only_idle_time();
    let server = with_little_room(PATIENCE).await;
    greedy(&server, &[b"GET", b"long"]).await;
    let mut client = server.connect().await;
    send(&mut client, &request(&[b"GET", b"short"])).await;
    expect(&mut client, &[b"$10000\r\n", &[b'v'; 10_000][..], b"\r\n"].concat()).await;
    assert_eq!(server.count("closes_total", Some("crowded_out")), 0.0, "nobody had to go for that");
    send(&mut client, &request(&[b"GET", b"long"])).await;
    expect(&mut client, &[b"$1048576\r\n", &vec![b'v'; MAX_VALUE_BYTES][..], b"\r\n"].concat()).await;
    server.expect_close("crowded_out").await;
}

#[tokio::test(start_paused = true)]
async fn h65_without_memory_for_the_reply_a_command_fails_unapplied() {
    count_only_idle_time();
    let server = with_little_room(Duration::from_millis(20)).await;
    greedy(&server, &[b"GET", b"long"]).await;
    let mut client = server.connect().await;
    send(&mut client, &[request(&[b"GET", b"long"]), request(&[b"EXISTS", b"long"])].concat()).await;
    expect(&mut client, &[NO_ROOM, b":1\r\n"].concat()).await;
    // Values returned by writes have their own memory budget.
    let value = vec![b'w'; MAX_VALUE_BYTES];
    greedy(&server, &[b"GETSET", b"long", &value]).await;
    send(&mut client, &request(&[b"GETDEL", b"short"])).await;
    expect(&mut client, NO_ROOM).await;
    send(&mut client, &request(&[b"STRLEN", b"short"])).await;
    expect(&mut client, b":10000\r\n").await;
}

#[tokio::test(start_paused = true)]
async fn replies_of_the_server_itself_count_towards_the_memory_budget() {
    count_only_idle_time();
    let server = with_little_room(Duration::from_millis(20)).await;
    let mut command = vec![&b"get"[..]; 9000];
    command[..2].copy_from_slice(&[b"COMMAND", b"INFO"]);
    greedy(&server, &command).await;
    let mut client = server.connect().await;
    for request in [request(&[b"GET", b"long"]), request(&command), request(&[b"ECHO", &vec![b'e'; MAX_VALUE_BYTES]])] {
        send(&mut client, &request).await;
        expect(&mut client, NO_ROOM).await;
    }
    send(&mut client, b"COMMAND COUNT\r\n").await;
    expect(&mut client, b":78\r\n").await;
}

/// Patterns that are expensive to compile, and match no key or setting.
fn long_pattern(start: &str, number: usize) -> Vec<u8> {
    [start.as_bytes(), format!("[{number}").as_bytes(), &b"xyz".repeat(325), b"]q"].concat()
}

#[tokio::test]
async fn many_long_patterns_in_config_get_are_fast() {
    let server = TestServer::start(FakeNode::default(), RespLimits::default()).await;
    let mut client = server.connect().await;
    let patterns: Vec<_> = (0..1000).map(|number| long_pattern("", number)).collect();
    let mut words = vec![&b"CONFIG"[..], b"GET", b"appendonl?"];
    words.extend(patterns.iter().map(|pattern| &pattern[..]));
    send(&mut client, &request(&words)).await;
    expect(&mut client, b"*2\r\n$10\r\nappendonly\r\n$3\r\nyes\r\n").await;
    words.extend([&b"save"[..]; 24]);
    send(&mut client, &request(&words)).await;
    expect(&mut client, b"-ERR expected at most 1024 names or patterns for CONFIG GET, got 1025\r\n").await;
}

/// The server has a single thread, as on a small machine.
#[tokio::test]
async fn long_patterns_of_a_subscriber_cause_no_stall() {
    let server = TestServer::start(FakeNode::default(), RespLimits::default()).await;
    let (mut subscriber, mut writer) = (server.connect().await, server.connect().await);
    let patterns: Vec<_> = (10..70).map(|number| long_pattern("__keyspace@0__:", number)).collect();
    let mut words = vec![&b"PSUBSCRIBE"[..], b"__keyspace@0__:l?st"];
    words.extend(patterns.iter().map(|pattern| &pattern[..]));
    send(&mut subscriber, &request(&words)).await;
    let mut answers = vec![0; request(&words[1..]).len()];
    subscriber.read_exact(&mut answers).await.unwrap();
    for _ in 0..200 {
        send(&mut writer, b"SET 10 v\r\n").await;
        expect(&mut writer, b"+OK\r\n").await;
    }
    send(&mut writer, b"SET last v\r\n").await;
    let message = b"*4\r\n$8\r\npmessage\r\n$19\r\n__keyspace@0__:l?st\r\n$19\r\n__keyspace@0__:last\r\n$3\r\nset\r\n";
    let mut came = Vec::new();
    let read = timeout(PATIENCE, async {
        while !came.ends_with(message) {
            subscriber.read_buf(&mut came).await.unwrap();
        }
    });
    read.await.expect("the message should have come");
}

#[tokio::test]
async fn too_many_channels_are_rejected_at_once() {
    let server = TestServer::start(FakeNode::default(), RespLimits::default()).await;
    let mut client = server.connect().await;
    let names: Vec<_> = (0..100_000).map(|number| format!("__keyspace@0__:{number}")).collect();
    let mut words = vec![&b"SUBSCRIBE"[..]];
    words.extend(names.iter().map(|name| name.as_bytes()));
    send(&mut client, &request(&words)).await;
    expect(&mut client, b"-ERR expected at most 256 channels and patterns per client\r\n").await;
}

/// As redis-py does.
#[tokio::test]
async fn a_whole_pipeline_can_be_sent_before_reading_replies() {
    const PAIRS: usize = 200;
    let server = TestServer::start(FakeNode::default(), RespLimits::default()).await;
    let mut client = server.connect().await;
    let value = vec![b'v'; 100_000];
    let pair = [request(&[b"SET", b"k", &value]), request(&[b"GET", b"k"])].concat();
    timeout(PATIENCE, client.write_all(&pair.repeat(PAIRS))).await.expect("it is all taken").unwrap();
    let answers = [&b"+OK\r\n$100000\r\n"[..], &value, b"\r\n"].concat();
    expect(&mut client, &answers.repeat(PAIRS)).await;
    // Earlier input has been processed, and the server waits for the next request.
    send(&mut client, b"PING\r\n").await;
    expect(&mut client, b"+PONG\r\n").await;
}

#[tokio::test]
async fn connections_over_the_limit_are_rejected() {
    let server =
        TestServer::start(FakeNode::default(), RespLimits { max_connections: 1, ..RespLimits::default() }).await;
    let mut first = server.connect().await;
    send(&mut first, b"PING\r\n").await;
    expect(&mut first, b"+PONG\r\n").await;
    let mut second = server.connect().await;
    assert_eq!(read_to_end(&mut second).await, b"-ERR max number of clients reached\r\n");
    assert_eq!(server.count("closes_total", Some("too_many")), 1.0);
    drop(first);
    server.expect_close("ended").await;
    let mut third = server.connect().await;
    send(&mut third, b"PING\r\n").await;
    expect(&mut third, b"+PONG\r\n").await;
}

#[tokio::test]
async fn large_requests_share_a_memory_budget() {
    let server =
        TestServer::start(FakeNode::default(), RespLimits { max_buffered_bytes: 1 << 20, ..RespLimits::default() })
            .await;
    let value = vec![b'v'; 700 << 10];
    let whole = request(&[b"SET", b"k", &value]);
    // An incomplete request uses most of the budget, so another one does not fit.
    let mut waiting = server.connect().await;
    send(&mut waiting, &whole[..600 << 10]).await;
    let received = timeout(PATIENCE, async {
        while server.count("bytes_total", Some("in")) < (600 << 10) as f64 {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    });
    received.await.unwrap();
    let mut refused = server.connect().await;
    let _ = refused.write_all(&whole[..whole.len() - 1]).await;
    let answer = String::from_utf8(read_to_end(&mut refused).await).unwrap();
    assert_eq!(answer, "-OOM large requests use all of their 1048576 bytes of memory: try again later\r\n");
    server.expect_close("out_of_buffers").await;
    // The memory is released after each reply.
    send(&mut waiting, &whole[600 << 10..]).await;
    expect(&mut waiting, b"+OK\r\n").await;
    let mut other = server.connect().await;
    for _ in 0..2 {
        for client in [&mut waiting, &mut other] {
            send(client, &whole).await;
            expect(client, b"+OK\r\n").await;
        }
    }
}

/// A client with continuous requests is never disconnected during a request: the connection ends
/// with a reply.
#[tokio::test(start_paused = true)]
async fn h66_a_stopping_node_completes_received_requests() {
    count_only_idle_time();
    let server = TestServer::start(FakeNode::default(), RespLimits::default()).await;
    let mut clients = [server.connect().await, server.connect().await];
    for client in &mut clients {
        send(client, b"SET a 1\r\n").await;
        expect(client, b"+OK\r\n").await;
    }
    // An incomplete request is in flight.
    send(&mut clients[1], b"GET a\r\nGET").await;
    expect(&mut clients[1], b"$1\r\n1\r\n").await;
    server.stop.send(true).unwrap();
    let refused = timeout(PATIENCE, async { while TcpStream::connect(server.address).await.is_ok() {} });
    refused.await.expect("the port is closed");

    send(&mut clients[0], b"GET a\r\nGET a\r\n").await;
    assert_eq!(read_to_end(&mut clients[0]).await, b"$1\r\n1\r\n$1\r\n1\r\n");
    send(&mut clients[1], b" a\r\n").await;
    assert_eq!(read_to_end(&mut clients[1]).await, b"$1\r\n1\r\n");
    drop(clients);
    timeout(PATIENCE, server.task).await.expect("serve should have ended").unwrap();
}

#[tokio::test]
async fn the_end_of_the_node_ends_its_connections() {
    let server = TestServer::start(FakeNode::default(), RespLimits::default()).await;
    let mut client = server.connect().await;
    send(&mut client, b"PING\r\n").await;
    expect(&mut client, b"+PONG\r\n").await;
    server.stop.send(true).unwrap();
    assert_eq!(read_to_end(&mut client).await, b"");
    timeout(PATIENCE, server.task).await.expect("serve should have ended").unwrap();
    assert!(TcpStream::connect(server.address).await.is_err());
}

/// Clients send a whole request before they read, and still receive the error for a too long one.
#[tokio::test(start_paused = true)]
async fn a_too_long_request_gets_its_error_reply() {
    count_only_idle_time();
    let server = TestServer::start(FakeNode::default(), RespLimits::default()).await;
    let mut client = server.connect().await;
    send(&mut client, &request(&[b"SET", b"a", &vec![b'v'; 17 << 20]])).await;
    let said = read_to_end(&mut client).await;
    let expected = "-ERR Protocol error: the request has more than 16777216 bytes\r\n";
    assert_eq!(String::from_utf8(said).unwrap(), expected);
}
