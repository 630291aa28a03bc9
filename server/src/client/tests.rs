use std::net::SocketAddr;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

use super::*;
use crate::resp::tests::count_only_idle_time;

const PATIENCE: Duration = Duration::from_secs(60);

/// A server that expects these requests, each given as a line, and sends the given replies. A
/// connection without a reply is closed after its request.
async fn server(script: &'static [(&'static str, &'static str)]) -> (SocketAddr, JoinHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("bound");
    let task = tokio::spawn(async move {
        let mut script = script.iter();
        let mut next = script.next();
        while next.is_some() {
            let (mut stream, _) = listener.accept().await.expect("accepted");
            while let Some((request, answer)) = next {
                let mut came = [0; 4096];
                let length = stream.read(&mut came).await.expect("a request");
                if length == 0 {
                    break;
                }
                assert_eq!(words(&came[..length]), *request);
                next = script.next();
                stream.write_all(answer.as_bytes()).await.expect("written");
                if answer.is_empty() {
                    break;
                }
            }
        }
    });
    (address, task)
}

/// The words of encoded commands, without their lengths.
fn words(request: &[u8]) -> String {
    let lines: Vec<_> =
        str::from_utf8(request).expect("text").lines().filter(|line| !line.starts_with(['*', '$'])).collect();
    lines.join(" ")
}

/// Runs a client with one server, and checks that the server received all expected requests.
async fn with_server<T>(script: &'static [(&'static str, &'static str)], act: impl AsyncFnOnce(Client) -> T) -> T {
    let (address, task) = server(script).await;
    let result = act(Client::open(vec![address], PATIENCE).await.expect("a session")).await;
    task.await.expect("the script was followed to its end");
    result
}

const OPEN: (&str, &str) = ("SESSION OPEN", ":7\r\n");

/// Users without access to all keys get a name such as `7-ab` instead of a number.
#[tokio::test]
async fn sessions_are_identified_by_name_or_number() {
    let script = &[("SESSION OPEN", "$4\r\n7-ab\r\n"), ("SESSION RESUME 7-ab 1 INCR n", "+OK\r\n:1\r\n")];
    with_server(script, async |mut client: Client| {
        assert_eq!(client.write(&[b"INCR", b"n"]).await, Ok(Reply::Integer(1)));
    })
    .await;
}

#[tokio::test]
async fn a_write_without_a_reply_is_repeated_with_the_same_number() {
    let script = &[
        OPEN,
        ("SESSION RESUME 7 1 INCR n", ""),
        ("SESSION RESUME 7 1 INCR n", "+OK\r\n-UNCERTAIN who knows\r\n"),
        ("SESSION RESUME 7 1 INCR n", "+OK\r\n-CLUSTERDOWN no leader\r\n"),
        ("SESSION RESUME 7 1 INCR n", "+OK\r\n:1\r\n"),
        ("SESSION RESUME 7 2 INCR n", "+OK\r\n:2\r\n"),
        ("GET n", "$1\r\n2\r\n"),
        ("SESSION RESUME 7 3 SESSION CLOSE", "+OK\r\n+OK\r\n"),
    ];
    with_server(script, async |mut client: Client| {
        assert_eq!(client.write(&[b"INCR", b"n"]).await, Ok(Reply::Integer(1)));
        assert_eq!(client.write(&[b"INCR", b"n"]).await, Ok(Reply::Integer(2)));
        assert_eq!(client.read(&[b"GET", b"n"]).await, Ok(Reply::Value(Some("2".into()))));
        client.close().await.expect("it is there");
    })
    .await;
}

#[tokio::test]
async fn a_session_lost_while_idle_is_replaced() {
    let script = &[
        OPEN,
        ("SESSION RESUME 7 1 INCR n", "+OK\r\n:1\r\n"),
        ("SESSION RESUME 7 2 INCR n", "+OK\r\n-NOSESSION it expired\r\n"),
        ("SESSION OPEN", ":9\r\n"),
        ("SESSION RESUME 9 1 INCR n", "+OK\r\n:2\r\n"),
        ("SESSION RESUME 9 2 INCR n", "+OK\r\n:3\r\n"),
    ];
    with_server(script, async |mut client: Client| {
        for count in 1..=3 {
            assert_eq!(client.write(&[b"INCR", b"n"]).await, Ok(Reply::Integer(count)));
        }
    })
    .await;
}

#[tokio::test]
async fn a_session_lost_during_a_write_is_an_error() {
    let script = &[
        OPEN,
        ("SESSION RESUME 7 1 INCR n", ""),
        ("SESSION RESUME 7 1 INCR n", "+OK\r\n-NOSESSION it expired\r\n"),
        ("SESSION OPEN", ":9\r\n"),
        ("SESSION RESUME 9 1 INCR n", "+OK\r\n:2\r\n"),
    ];
    with_server(script, async |mut client: Client| {
        assert_eq!(client.write(&[b"INCR", b"n"]).await, Err(ClientError::SessionLost));
        assert_eq!(client.write(&[b"INCR", b"n"]).await, Ok(Reply::Integer(2)));
    })
    .await;
}

#[tokio::test]
async fn a_rejected_write_uses_up_its_sequence_number() {
    let script = &[
        OPEN,
        ("SESSION RESUME 7 1 INCR", "+OK\r\n-ERR wrong number of arguments\r\n"),
        ("SESSION RESUME 7 2 GETDEL n", "+OK\r\n-NORESPONSE too large\r\n"),
        ("SESSION RESUME 7 3 DEL n", "+OK\r\n:0\r\n"),
    ];
    with_server(script, async |mut client: Client| {
        let refused = client.write(&[b"INCR"]).await.expect_err("it is refused");
        assert_eq!(refused, ClientError::Refused("ERR wrong number of arguments".to_owned()));
        assert_eq!(client.write(&[b"GETDEL", b"n"]).await, Err(ClientError::ResponseLost));
        assert_eq!(client.write(&[b"DEL", b"n"]).await, Ok(Reply::Integer(0)));
    })
    .await;
}

/// After a timeout, the next write's sequence number tells the cluster that the last one was
/// abandoned.
#[tokio::test(start_paused = true)]
async fn a_write_after_a_timeout_abandons_the_last_one() {
    count_only_idle_time();
    let script = &[OPEN, ("SESSION RESUME 7 1 INCR n", "+OK\r\n"), ("SESSION RESUME 7 2 INCR n", "+OK\r\n:5\r\n")];
    with_server(script, async |mut client: Client| {
        client.patience = Duration::from_millis(50);
        let error = client.write(&[b"INCR", b"n"]).await.expect_err("half an answer is none");
        assert!(matches!(&error, ClientError::TimedOut { last, .. } if last.contains("timed out")), "{error}");
        client.patience = PATIENCE;
        assert_eq!(client.write(&[b"INCR", b"n"]).await, Ok(Reply::Integer(5)));
    })
    .await;
}

/// Otherwise, the server would treat a second command with the same number as a repetition.
#[tokio::test]
async fn a_cancelled_write_uses_up_its_sequence_number() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("bound");
    let opening = async {
        let (mut stream, _) = listener.accept().await.expect("accepted");
        assert_eq!(receive(&mut stream).await, "SESSION OPEN");
        stream.write_all(b":7\r\n").await.expect("written");
        stream
    };
    let (mut stream, client) = tokio::join!(opening, Client::open(vec![address], PATIENCE));
    let mut client = client.expect("a session");
    tokio::select! {
        answered = client.write(&[b"SET", b"a", b"1"]) => panic!("nobody answered, but it ended with {answered:?}"),
        request = receive(&mut stream) => assert_eq!(request, "SESSION RESUME 7 1 SET a 1"),
    }
    let answering = async {
        let (mut stream, _) = listener.accept().await.expect("accepted");
        assert_eq!(receive(&mut stream).await, "SESSION RESUME 7 2 SET b 2");
        stream.write_all(b"+OK\r\n+OK\r\n").await.expect("written");
    };
    let ((), reply) = tokio::join!(answering, client.write(&[b"SET", b"b", b"2"]));
    assert_eq!(reply, Ok(Reply::Status("OK".into())));
}

/// Reads once, and returns the words of the received commands.
async fn receive(stream: &mut TcpStream) -> String {
    let mut came = [0; 4096];
    let length = stream.read(&mut came).await.expect("a request");
    words(&came[..length])
}

#[tokio::test]
async fn the_client_tries_the_next_node_if_one_is_down() {
    let nobody = TcpListener::bind("127.0.0.1:0").await.expect("a port").local_addr().expect("bound");
    let (address, task) = server(&[OPEN, ("SESSION RESUME 7 1 SET a 1", "+OK\r\n+OK\r\n")]).await;
    let mut client = Client::open(vec![nobody, address], PATIENCE).await.expect("one of them is there");
    assert_eq!(client.write(&[b"SET", b"a", b"1"]).await, Ok(Reply::Status("OK".into())));
    task.await.expect("the script was followed to its end");
    assert_eq!(Client::open(Vec::new(), PATIENCE).await.expect_err("nowhere to go"), ClientError::NoNodes);
}

#[tokio::test]
async fn h77_a_client_leaves_a_removed_node() {
    let script = &[
        OPEN,
        ("SESSION RESUME 7 1 INCR n", "+OK\r\n-ERR this node was removed from the cluster: ask another one\r\n"),
        ("SESSION RESUME 7 1 INCR n", "+OK\r\n:1\r\n"),
    ];
    let reply = with_server(script, async |mut client| client.write(&[b"INCR", b"n"]).await).await;
    assert_eq!(reply, Ok(Reply::Integer(1)));
}
