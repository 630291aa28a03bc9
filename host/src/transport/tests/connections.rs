//! Invalid, refused and replaced connections.

use std::net::SocketAddr;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::super::handshake::VERSION;
use super::super::handshake::tests::hello_of;
use super::*;

/// Short limits where tests wait for them.
fn short() -> TransportLimits {
    let limit = Duration::from_secs(1);
    TransportLimits { handshake: limit, frame: limit, silence: 2 * limit, handshakes: 4, ..patient() }
}

/// Advances the paused clock by 5 ms whenever all tasks wait, and gives the sockets a millisecond of real time
/// for it. So neither slow code nor a busy machine uses up a time limit.
fn count_only_idle_time() {
    tokio::spawn(async {
        loop {
            sleep(Duration::from_millis(5)).await;
            std::thread::sleep(Duration::from_millis(1));
        }
    });
}

#[tokio::test(start_paused = true)]
async fn invalid_connections_are_closed_without_affecting_others() {
    count_only_idle_time();
    let (nodes, addresses) = cluster(2, &short()).await;
    let port: SocketAddr = addresses[&NodeId(2)].parse().unwrap();
    let good = || frames(&[b"envelope"]);
    let damaged = {
        let mut bytes = good();
        bytes[9] ^= 1;
        bytes
    };
    // The bytes to send, whether the connection then stays open, and the expected reason.
    let before_the_handshake: [(Vec<u8>, bool, &str); 8] = [
        (b"GET / HTTP/1.1\r\n\r\n".to_vec(), true, "garbage"),
        (vec![0xff; 100], true, "garbage"),
        (Vec::new(), true, "slow_handshake"),
        (hello_of(VERSION, "test", 1, 2)[..20].to_vec(), true, "slow_handshake"),
        (hello_of(VERSION, "test", 1, 2)[..20].to_vec(), false, "ended_in_handshake"),
        (hello_of(VERSION, "other", 1, 2), true, "wrong_cluster"),
        (hello_of(VERSION, "test", 1, 3), true, "wrong_node"),
        (hello_of(9, "test", 1, 2), true, "version"),
    ];
    for (bytes, stays, reason) in before_the_handshake {
        let before = nodes[1].closes("in", reason);
        let mut stream = TcpStream::connect(port).await.unwrap();
        stream.write_all(&bytes).await.unwrap();
        if !stays {
            drop(stream);
        }
        eventually(reason, || nodes[1].closes("in", reason) == before + 1).await;
    }
    assert_delivery(&nodes, 1, 0).await;
    assert_eq!(nodes[0].metric("closes_total", &[]), 0, "the good peer noticed nothing");

    // Node 3 passes the handshake and then sends invalid data, while node 1 stays connected.
    let (third, mut with_third) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), addresses.clone());
    with_third.insert(NodeId(3), third.local_addr().unwrap().to_string());
    let (mut listeners, _) = listeners(1).await;
    with_third.insert(NodeId(2), listeners[0].local_addr().unwrap().to_string());
    let node = TestNode::start(2, listeners.remove(0), &with_third, short());
    let port: SocketAddr = with_third[&NodeId(2)].parse().unwrap();
    let mut keeper = peer(port, 1, 2).await;
    let after_the_handshake: [(Vec<u8>, bool, &str); 6] = [
        (vec![0xff; 8], true, "frame_too_large"),
        (damaged.to_vec(), true, "bad_checksum"),
        (good()[..10].to_vec(), true, "slow_frame"),
        (good()[..10].to_vec(), false, "cut_short"),
        (good().to_vec(), true, "silent"),
        (good().to_vec(), false, "ended"),
    ];
    for (bytes, stays, reason) in after_the_handshake {
        let mut stream = peer(port, 3, 2).await;
        stream.write_all(&bytes).await.unwrap();
        if !stays {
            drop(stream);
        }
        let deadline = Instant::now() + PATIENCE;
        while node.closes("in", reason) != 1 {
            assert!(Instant::now() < deadline, "{reason}");
            keeper.write_all(&good()).await.expect("the good peer is still connected");
            sleep(Duration::from_millis(20)).await;
        }
    }
    assert_eq!(node.metric("connected", &[("direction", "in"), ("peer", "1")]), 1);
    assert_eq!(node.metric("connects_total", &[("direction", "in"), ("peer", "1")]), 1);
}

/// Opens a connection and performs the handshake.
async fn peer(port: SocketAddr, sender: u64, receiver: u64) -> TcpStream {
    let mut stream = TcpStream::connect(port).await.unwrap();
    stream.write_all(&hello_of(VERSION, "test", sender, receiver)).await.unwrap();
    let (mut reply, mut admin) = ([0; 20], Vec::new());
    stream.read_exact(&mut reply).await.unwrap();
    assert_eq!(reply[10], 0, "accepted");
    admin.resize(usize::from(reply[19]) + 4, 0);
    stream.read_exact(&mut admin).await.unwrap();
    stream
}

/// Sends one envelope from node `from` (counted from 0) to node `to`, and waits for it.
async fn assert_delivery(nodes: &[TestNode], to: usize, from: usize) {
    let (sender, receiver) = (from as u64 + 1, to as u64 + 1);
    let before = nodes[to].inbox.of(sender).len();
    nodes[from].sender().send(NodeId(receiver), b"well".to_vec());
    eventually("a good peer's envelope arrives", || nodes[to].inbox.of(sender).len() == before + 1).await;
}

#[tokio::test]
async fn nodes_exchange_their_administration_addresses() {
    let (nodes, _) = cluster(2, &patient()).await;
    for (node, other, said) in [(0, NodeId(2), "admin2:1"), (1, NodeId(1), "admin1:1")] {
        eventually("it has heard", || nodes[node].admin.of(other).as_deref() == Some(said)).await;
    }
}

#[tokio::test]
async fn the_dialling_side_learns_why_it_is_refused() {
    let (mut listeners, addresses) = listeners(2).await;
    // Node 1 has node 2's address for node 3.
    let mut wrong = addresses.clone();
    wrong.insert(NodeId(3), addresses[&NodeId(2)].clone());
    let second = TestNode::start(2, listeners.remove(1), &addresses, patient());
    let first = TestNode::start(1, listeners.remove(0), &wrong, patient());
    eventually("both sides count it", || {
        first.closes("out", "refused_wrong_node") > 0 && second.closes("in", "wrong_node") > 0
    })
    .await;
    assert_eq!(first.metric("connects_total", &[("peer", "3")]), 0);
}

#[tokio::test]
async fn silent_connections_do_not_lock_out_a_peer() {
    let (mut listeners, addresses) = listeners(2).await;
    let limits = TransportLimits { handshakes: 4, ..patient() };
    let node = TestNode::start(2, listeners.remove(1), &addresses, limits);
    let port: SocketAddr = addresses[&NodeId(2)].parse().unwrap();
    let mut strangers = Vec::new();
    for _ in 0..10 {
        strangers.push(TcpStream::connect(port).await.unwrap());
    }
    eventually("the oldest make room", || node.closes("in", "crowded_out") == 6).await;
    peer(port, 1, 2).await;
    assert_eq!(node.closes("in", "crowded_out"), 7);
}

#[tokio::test]
async fn a_half_open_connection_does_not_keep_a_peer_out() {
    let (mut listeners, addresses) = listeners(2).await;
    let node = TestNode::start(2, listeners.remove(1), &addresses, patient());
    let port: SocketAddr = addresses[&NodeId(2)].parse().unwrap();
    let mut older = peer(port, 1, 2).await;
    let mut newer = peer(port, 1, 2).await;
    eventually("the older ends", || node.closes("in", "replaced") == 1).await;
    assert_eq!(older.read(&mut [0]).await.unwrap_or(0), 0);
    newer.write_all(&frames(&[b"new"])).await.unwrap();
    eventually("the newer is heard", || node.inbox.of(1) == [b"new"]).await;
}
