//! Transactions, byte for byte. They were compared with Redis 7.0, with one difference: there,
//! `EXEC` still succeeds after a rejected `MULTI` or `WATCH`.

use super::protocol::run;
use super::*;

const ABORTED: &str = "-EXECABORT Transaction discarded because of previous errors.\r\n";
const OK: &str = "+OK\r\n";
const QUEUED: &str = "+QUEUED\r\n";
const CHANGED: &str = "*-1\r\n";

#[tokio::test]
async fn commands_are_queued_until_exec() {
    run(&[
        ("MULTI", OK),
        ("SET a 1", QUEUED),
        ("incr a", QUEUED),
        ("GET a", QUEUED),
        ("SET a 1 FOO", QUEUED),
        ("DECRBY a x", QUEUED),
        ("PING", QUEUED),
        ("ECHO x", QUEUED),
        ("CLIENT SETNAME me", QUEUED),
        ("MGET a none", QUEUED),
        ("SET s x", QUEUED),
        ("INCR s", QUEUED),
        ("TYPE s", QUEUED),
        ("CLIENT GETNAME", QUEUED),
        ("UNWATCH", QUEUED),
        (
            "EXEC",
            "*14\r\n+OK\r\n:2\r\n$1\r\n2\r\n-ERR syntax error\r\n-ERR value is not an integer or out of \
             range\r\n+PONG\r\n$1\r\nx\r\n+OK\r\n*2\r\n$1\r\n2\r\n$-1\r\n+OK\r\n-ERR value is not an integer or out \
             of range\r\n+string\r\n$2\r\nme\r\n+OK\r\n",
        ),
        ("EXEC", "-ERR EXEC without MULTI\r\n"),
        ("MULTI", OK),
        ("EXEC", "*0\r\n"),
        ("MULTI", OK),
        ("PING", QUEUED),
        ("EXEC", "*1\r\n+PONG\r\n"),
        ("MULTI", OK),
        ("SET a 9", QUEUED),
        ("DISCARD", OK),
        ("DISCARD", "-ERR DISCARD without MULTI\r\n"),
        ("GET a", "$1\r\n2\r\n"),
        ("MULTI", OK),
        ("HELLO 3", QUEUED),
        ("GET none", QUEUED),
        ("DISCARD", OK),
        ("MULTI", OK),
        ("SET a 9", QUEUED),
        ("RESET", "+RESET\r\n"),
        ("EXEC", "-ERR EXEC without MULTI\r\n"),
        ("GET a", "$1\r\n2\r\n"),
    ])
    .await;
}

#[tokio::test]
async fn h64_any_rejected_command_aborts_the_transaction() {
    run(&[
        ("MULTI", OK),
        ("SET a 1", QUEUED),
        ("PSUH list x", "-ERR unknown command 'PSUH', with args beginning with: 'list' 'x' \r\n"),
        ("SET a 2", QUEUED),
        ("EXEC", ABORTED),
        ("MULTI", OK),
        ("SET a", "-ERR wrong number of arguments for 'set' command\r\n"),
        ("SET a 2", QUEUED),
        ("EXEC", ABORTED),
        ("MULTI", OK),
        ("SET a 2", QUEUED),
        ("EXEC now", "-EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command\r\n"),
        ("EXEC", "-ERR EXEC without MULTI\r\n"),
        ("MULTI", OK),
        ("MULTI", "-ERR MULTI calls can not be nested\r\n"),
        ("SET a 2", QUEUED),
        ("EXEC", ABORTED),
        ("MULTI please", "-ERR wrong number of arguments for 'multi' command\r\n"),
        ("SET a 2", QUEUED),
        ("EXEC", ABORTED),
        ("MULTI", OK),
        ("WATCH a", "-ERR WATCH inside MULTI is not allowed\r\n"),
        ("SET a 2", QUEUED),
        ("EXEC", ABORTED),
        ("MULTI", OK),
        ("SCAN 0", "-ERR Command not allowed inside a transaction\r\n"),
        ("SESSION OPEN", "-ERR Command not allowed inside a transaction\r\n"),
        ("SET a 2", QUEUED),
        ("EXEC", ABORTED),
        ("DBSIZE", ":0\r\n"),
        ("SCAN 0", "*2\r\n$1\r\n0\r\n*0\r\n"),
    ])
    .await;
}

#[tokio::test]
async fn exec_fails_if_a_watched_key_has_changed() {
    run(&[
        ("WATCH a b", OK),
        ("MULTI", OK),
        ("SET a 1", QUEUED),
        ("EXEC", "*1\r\n+OK\r\n"),
        ("WATCH a", OK),
        ("SET a 2", OK),
        ("MULTI", OK),
        ("SET a 3", QUEUED),
        ("EXEC", CHANGED),
        ("MULTI", OK),
        ("GET a", QUEUED),
        ("EXEC", "*1\r\n$1\r\n2\r\n"),
        ("WATCH a", OK),
        ("SET a 3", OK),
        ("UNWATCH", OK),
        ("MULTI", OK),
        ("GET a", QUEUED),
        ("EXEC", "*1\r\n$1\r\n3\r\n"),
        ("WATCH a", OK),
        ("EXEC", "-ERR EXEC without MULTI\r\n"),
        ("SET a 4", OK),
        ("MULTI", OK),
        ("PING", QUEUED),
        ("EXEC", CHANGED),
        ("WATCH a", OK),
        ("SET a 5", OK),
        ("MULTI", OK),
        ("DISCARD", OK),
        ("MULTI", OK),
        ("EXEC", "*0\r\n"),
        ("HELLO 3 SETNAME x y", "-ERR Syntax error in HELLO option 'y'\r\n"),
        ("WATCH", "-ERR wrong number of arguments for 'watch' command\r\n"),
        ("MULTI", OK),
        ("SET a 6", QUEUED),
        ("EXEC", ABORTED),
    ])
    .await;
}

/// After a failed `WATCH`, a client that ignores the error must not overwrite another client's
/// write.
#[tokio::test]
async fn a_failed_watch_closes_the_connection() {
    let fake = FakeNode { failure: Some(|| RaftError::NoLeader { waited_ms: 2000 }), ..FakeNode::default() };
    let server = TestServer::start(fake.clone(), RespLimits::default()).await;
    let mut client = server.connect().await;
    send(&mut client, b"WATCH a\r\nMULTI\r\nSET a 1\r\nEXEC\r\n").await;
    let failure = format!("-CLUSTERDOWN {}\r\n", RaftError::NoLeader { waited_ms: 2000 });
    expect(&mut client, failure.as_bytes()).await;
    assert_eq!(client.read(&mut [0]).await.unwrap_or(0), 0, "a pool would give it to somebody else");
    assert_eq!(*fake.runs.lock().unwrap(), [('r', 1)]);
}

#[tokio::test]
async fn a_transaction_is_one_request_to_the_node() {
    let fake = FakeNode::default();
    let server = TestServer::start(fake.clone(), RespLimits::default()).await;
    let mut client = server.connect().await;
    let reads = "MULTI\r\nGET a\r\nMGET a b\r\nEXEC\r\n";
    let script = [
        "MULTI\r\nSET a 1\r\nGET a\r\nINCR a\r\nEXEC\r\n",
        reads,
        "READONLY\r\n",
        reads,
        "MULTI\r\nFENCE CHECK f 1:1\r\nGET a\r\nEXEC\r\n",
        "WATCH a\r\nGET a\r\n",
        reads,
        "MULTI\r\nPING\r\nEXEC\r\nPING end\r\n",
    ];
    send(&mut client, script.concat().as_bytes()).await;
    let mut came = Vec::new();
    while !came.ends_with(b"$3\r\nend\r\n") {
        came.push(timeout(PATIENCE, client.read_u8()).await.unwrap().unwrap());
    }
    let kinds: String = fake.runs.lock().unwrap().iter().map(|(kind, count)| format!("{kind}{count}")).collect();
    assert_eq!(kinds, "w1r1l1r1r1r1r1", "{}", came.escape_ascii());
}

#[tokio::test]
async fn a_transaction_is_one_write_of_its_session() {
    run(&[
        ("SESSION OPEN", ":12\r\n"),
        ("MULTI", OK),
        ("INCR n", QUEUED),
        ("INCR n", QUEUED),
        ("EXEC", "*2\r\n:1\r\n:2\r\n"),
        ("MULTI", OK),
        ("GET n", QUEUED),
        ("EXEC", "*1\r\n$1\r\n2\r\n"),
        ("INCR n", ":3\r\n"),
        ("SESSION RESUME 12 1", OK),
        ("MULTI", OK),
        ("INCR n", QUEUED),
        ("INCR n", QUEUED),
        ("EXEC", "*2\r\n:1\r\n:2\r\n"),
        ("MULTI", OK),
        ("GET n", QUEUED),
        ("EXEC", "*1\r\n$1\r\n3\r\n"), // one that only reads has a number, too
        ("INCR n", ":3\r\n"),
        ("GET n", "$1\r\n3\r\n"),
    ])
    .await;
}

#[tokio::test]
async fn a_too_large_transaction_is_aborted() {
    let limits = RespLimits { max_request_bytes: 1000, max_buffered_bytes: 0, ..RespLimits::default() };
    let fake = FakeNode::default();
    let server = TestServer::start(fake.clone(), limits).await;
    let mut client = server.connect().await;
    let set = request(&[b"SET", b"a", &[b'v'; 400]]);
    send(&mut client, &[b"MULTI\r\n", &*set.repeat(4), b"EXEC\r\nPING\r\n"].concat()).await;
    let refused = "-ERR the transaction exceeds 1000 bytes: split it\r\n";
    expect(&mut client, format!("{OK}{QUEUED}{QUEUED}{refused}{QUEUED}{ABORTED}+PONG\r\n").as_bytes()).await;
    assert_eq!(*fake.runs.lock().unwrap(), []);

    let fake = FakeNode { failure: Some(|| RaftError::TooLarge), ..FakeNode::default() };
    let server = TestServer::start(fake, RespLimits::default()).await;
    let mut client = server.connect().await;
    send(&mut client, b"MULTI\r\nSET a 1\r\nEXEC\r\n").await;
    let refused = format!("-EXECABORT Transaction discarded because of: {}\r\n", RaftError::TooLarge);
    expect(&mut client, format!("{OK}{QUEUED}{refused}").as_bytes()).await;
}

#[tokio::test]
async fn transactions_share_a_memory_budget() {
    let limits = RespLimits { max_buffered_bytes: 200 << 10, ..RespLimits::default() };
    let server = TestServer::start(FakeNode::default(), limits).await;
    let (mut one, mut other) = (server.connect().await, server.connect().await);
    let set = request(&[b"SET", b"a", &[b'v'; 50 << 10]]);
    send(&mut one, &[b"MULTI\r\n", &*set.repeat(4)].concat()).await;
    expect(&mut one, format!("{OK}{}", QUEUED.repeat(4)).as_bytes()).await;
    send(&mut other, &[b"MULTI\r\n", &*set.repeat(3)].concat()).await;
    let refused =
        "-TRYAGAIN large requests and transactions of other clients use all of their memory: try again later\r\n";
    expect(&mut other, format!("{OK}{QUEUED}{QUEUED}{refused}").as_bytes()).await;
    send(&mut other, b"EXEC\r\n").await;
    expect(&mut other, ABORTED.as_bytes()).await;
    send(&mut one, b"EXEC\r\n").await;
    expect(&mut one, format!("*4\r\n{}", OK.repeat(4)).as_bytes()).await;
    send(&mut other, &[b"MULTI\r\n", &*set.repeat(3), b"EXEC\r\n"].concat()).await;
    expect(&mut other, format!("{OK}{}*3\r\n{}", QUEUED.repeat(3), OK.repeat(3)).as_bytes()).await;
}

/// Replies of the server's own commands also wait for a client that does not read.
#[tokio::test]
async fn a_long_transaction_waits_for_the_client_to_read() {
    let server = TestServer::start(FakeNode::default(), RespLimits::default()).await;
    let (mut one, mut other) = (server.connect().await, server.connect().await);
    let script = format!("MULTI\r\n{}CLIENT SETNAME done\r\nEXEC\r\n", "COMMAND\r\n".repeat(1000));
    send(&mut one, script.as_bytes()).await;
    while server.count("bytes_total", Some("out")) < f64::from(1 << 20) {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    send(&mut other, b"CLIENT LIST\r\nQUIT\r\n").await;
    let list = String::from_utf8(read_to_end(&mut other).await).unwrap();
    assert!(!list.contains("name=done"), "all of it was done at once");
    let mut end = Vec::new();
    while !end.ends_with(b"]\r\n+OK\r\n") && !end.ends_with(b"*0\r\n*0\r\n*0\r\n+OK\r\n") {
        end = end.split_off(end.len().saturating_sub(100));
        timeout(PATIENCE, one.read_buf(&mut end)).await.expect("it goes on").unwrap();
    }
}

#[tokio::test]
async fn a_transaction_has_the_argument_limit_of_a_command() {
    let server = TestServer::start(FakeNode::default(), RespLimits::default()).await;
    let mut client = server.connect().await;
    let exists = request(&[&[&b"EXISTS"[..]][..], &vec![&b"k"[..]; 70_000]].concat());
    send(&mut client, &[b"MULTI\r\n", &*exists, &*exists, b"EXEC\r\n"].concat()).await;
    let refused = "-ERR the transaction exceeds 131072 arguments: split it\r\n";
    expect(&mut client, format!("{OK}{QUEUED}{refused}{ABORTED}").as_bytes()).await;
}

#[tokio::test]
async fn unwatch_discards_watched_keys() {
    let limits = RespLimits { max_request_bytes: 1000, ..RespLimits::default() };
    let server = TestServer::start(FakeNode::default(), limits).await;
    let mut client = server.connect().await;
    let watch = [&*request(&[b"WATCH", &[b'k'; 300]]), b"EXEC\r\n"].concat();
    send(&mut client, &watch.repeat(3)).await;
    let alone = "-ERR EXEC without MULTI\r\n";
    let refused = "-ERR the transaction exceeds 1000 bytes: split it\r\n";
    expect(&mut client, format!("{OK}{alone}{OK}{alone}{refused}{alone}").as_bytes()).await;
}

#[tokio::test]
async fn a_rejected_exec_uses_up_its_sequence_number() {
    run(&[
        ("SESSION OPEN", ":12\r\n"),
        ("MULTI", OK),
        ("EXEC x", "-EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command\r\n"),
        ("INCR n", ":1\r\n"),
        ("SESSION INFO", "*6\r\n$2\r\nid\r\n:12\r\n$8\r\nsequence\r\n:3\r\n$12\r\nacknowledged\r\n:1\r\n"),
    ])
    .await;
}

/// As in Redis, wrong arguments are found when the command is executed. Commands that don't exist
/// abort the transaction.
#[tokio::test]
async fn a_command_with_wrong_arguments_fails_alone() {
    run(&[
        ("SET a 1", "+OK\r\n"),
        ("MULTI", "+OK\r\n"),
        ("GETEX a EX 0", "+QUEUED\r\n"),
        ("GETEX a FOO", "+QUEUED\r\n"),
        ("INCR a", "+QUEUED\r\n"),
        ("EXEC", "*3\r\n-ERR invalid expire time in 'getex' command\r\n-ERR syntax error\r\n:2\r\n"),
        ("MULTI", "+OK\r\n"),
        ("OBJECT FOO a", "-ERR unknown subcommand 'FOO'. Try OBJECT HELP.\r\n"),
        ("EXEC", ABORTED),
    ])
    .await;
}
