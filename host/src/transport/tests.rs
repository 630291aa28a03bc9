//! Tests over real loopback sockets.

mod connections;
mod copies;
mod tls;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use amaters_cluster_core::NodeId;
use bytes::BytesMut;
use prometheus::Registry;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::tls::Tls;

use super::{
    AdminAddresses, Deliver, PeerSender, Transport, TransportConfig, TransportLimits, TransportMetrics, frame,
};

/// The deadline for events. Only a failing test reaches it.
const PATIENCE: Duration = Duration::from_secs(60);

/// A node's transport, and the envelopes it has received.
struct TestNode {
    transport: Transport,
    admin: AdminAddresses,
    inbox: EnvelopeInbox,
    registry: Registry,
    stop: watch::Sender<bool>,
}

#[derive(Clone, Default)]
struct EnvelopeInbox(Arc<Mutex<Vec<Received>>>);

/// Sender and envelope.
type Received = (u64, Vec<u8>);

impl Deliver for EnvelopeInbox {
    async fn deliver(&self, sender: NodeId, envelopes: Vec<Vec<u8>>) -> bool {
        self.0.lock().unwrap().extend(envelopes.into_iter().map(|envelope| (sender.0, envelope)));
        true
    }
}

impl EnvelopeInbox {
    fn of(&self, sender: u64) -> Vec<Vec<u8>> {
        self.0
            .lock()
            .unwrap()
            .iter()
            .filter(|(from, _)| *from == sender)
            .map(|(_, envelope)| envelope.clone())
            .collect()
    }
}

impl TestNode {
    fn start(id: u64, listener: TcpListener, addresses: &BTreeMap<NodeId, String>, limits: TransportLimits) -> Self {
        Self::start_with(id, listener, addresses, limits, None)
    }

    fn start_with(
        id: u64,
        listener: TcpListener,
        addresses: &BTreeMap<NodeId, String>,
        limits: TransportLimits,
        tls: Option<Tls>,
    ) -> Self {
        let (registry, inbox, (stop, shutdown)) = (Registry::new(), EnvelopeInbox::default(), watch::channel(false));
        let metrics = TransportMetrics::register(&registry).unwrap();
        let address = addresses.get(&NodeId(id)).cloned().unwrap_or_default();
        let admin = AdminAddresses::new(&format!("admin{id}:1"));
        let config = TransportConfig {
            cluster: "test".to_owned(),
            id: NodeId(id),
            address,
            admin: admin.clone(),
            peers: addresses.clone(),
            sealed: false,
            tls,
            limits,
        };
        let transport = Transport::start(config, listener, inbox.clone(), metrics, &shutdown).unwrap();
        Self { transport, admin, inbox, registry, stop }
    }

    fn sender(&self) -> PeerSender {
        self.transport.sender()
    }

    async fn stop(self) {
        self.stop.send_replace(true);
        timeout(PATIENCE, self.transport.stopped()).await.expect("stops");
    }

    /// The sum of a metric over all series that have these labels.
    fn metric(&self, name: &str, labels: &[(&str, &str)]) -> u64 {
        let name = format!("amaters_cluster_transport_{name}");
        let families = self.registry.gather();
        let metrics = families.iter().filter(|family| family.name() == name).flat_map(|family| family.get_metric());
        let values = metrics
            .filter(|metric| {
                labels.iter().all(|want| metric.get_label().iter().any(|label| (label.name(), label.value()) == *want))
            })
            .map(|metric| metric.get_counter().get_value() + metric.get_gauge().get_value());
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "small counts")]
        {
            values.sum::<f64>() as u64
        }
    }

    fn closes(&self, direction: &str, reason: &str) -> u64 {
        self.metric("closes_total", &[("direction", direction), ("reason", reason)])
    }

    async fn connected(&self, peers: u64) {
        eventually("all connections are up", || self.metric("connected", &[]) == 2 * peers).await;
    }
}

/// Polls until `condition` holds.
async fn eventually(what: &str, condition: impl Fn() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !condition() {
        assert!(Instant::now() < deadline, "timed out: {what}");
        sleep(Duration::from_millis(2)).await;
    }
}

/// The default sizes, with time limits that no test reaches.
fn patient() -> TransportLimits {
    let limit = 10 * PATIENCE;
    TransportLimits {
        handshake: limit,
        frame: limit,
        silence: limit,
        write: limit,
        acknowledgement: limit,
        ..TransportLimits::default()
    }
}

/// Bytes that show a misplaced part. The length is a multiple of 64 KiB.
fn large_envelope(length: usize) -> Vec<u8> {
    (0..=u16::MAX).map(|number| number.to_le_bytes()[1]).collect::<Vec<_>>().repeat(length >> 16)
}

/// Listeners on free ports, and their addresses.
async fn listeners(count: u64) -> (Vec<TcpListener>, BTreeMap<NodeId, String>) {
    let (mut listeners, mut addresses) = (Vec::new(), BTreeMap::new());
    for id in 1..=count {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        addresses.insert(NodeId(id), listener.local_addr().unwrap().to_string());
        listeners.push(listener);
    }
    (listeners, addresses)
}

async fn cluster(count: u64, limits: &TransportLimits) -> (Vec<TestNode>, BTreeMap<NodeId, String>) {
    let (listeners, addresses) = listeners(count).await;
    let nodes: Vec<_> =
        (1..).zip(listeners).map(|(id, listener)| TestNode::start(id, listener, &addresses, limits.clone())).collect();
    for node in &nodes {
        node.connected(count - 1).await;
    }
    (nodes, addresses)
}

fn frames(payloads: &[&[u8]]) -> BytesMut {
    let mut out = BytesMut::new();
    payloads.iter().for_each(|payload| frame::encode(payload, &mut out));
    out
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_hear_each_other_in_order() {
    let (nodes, _) = cluster(3, &patient()).await;
    let envelope = |from: u64, number: u32| [&from.to_le_bytes()[..], &number.to_le_bytes()].concat();
    for number in 0..1000 {
        for (from, node) in (1..).zip(&nodes) {
            for to in (1..=3).filter(|to| *to != from) {
                node.sender().send(NodeId(to), envelope(from, number));
            }
        }
    }
    for (to, node) in (1..).zip(&nodes) {
        for from in (1..=3).filter(|from| *from != to) {
            eventually("all 1,000 arrive", || node.inbox.of(from).len() == 1000).await;
            assert!(node.inbox.of(from).into_iter().eq((0..1000).map(|number| envelope(from, number))));
        }
        assert_eq!(node.metric("envelopes_total", &[("direction", "in")]), 2000);
        let of_keep_alives = node.metric("bytes_total", &[("direction", "in")]) - 2000 * 20;
        assert_eq!(of_keep_alives % 8, 0);
    }
    for node in nodes {
        node.stop().await;
    }
}

#[tokio::test]
async fn a_large_envelope_arrives_whole() {
    let (nodes, _) = cluster(2, &patient()).await;
    let large = large_envelope(8 << 20);
    nodes[0].sender().send(NodeId(2), large.clone());
    nodes[0].sender().send(NodeId(2), b"small".to_vec());
    eventually("both arrive", || nodes[1].inbox.of(1).len() == 2).await;
    assert!(nodes[1].inbox.of(1) == [large, b"small".to_vec()]);
}

#[tokio::test]
async fn a_restarted_peer_is_reconnected_and_receives_nothing_stale() {
    let (mut nodes, addresses) = cluster(2, &patient()).await;
    let second = nodes.remove(1);
    second.stop().await;
    let first = &nodes[0];
    eventually("the loss is noticed", || first.metric("connected", &[]) == 0).await;
    first.sender().send(NodeId(2), b"stale".to_vec());
    assert_eq!(first.metric("shed_envelopes_total", &[("reason", "disconnected")]), 1);

    let listener = TcpListener::bind(&addresses[&NodeId(2)]).await.expect("the port is free again");
    let second = TestNode::start(2, listener, &addresses, patient());
    second.connected(1).await;
    first.connected(1).await;
    first.sender().send(NodeId(2), b"fresh".to_vec());
    second.sender().send(NodeId(1), b"back".to_vec());
    eventually("both hear each other", || second.inbox.of(1) == [b"fresh"] && first.inbox.of(2) == [b"back"]).await;
    assert_eq!(first.metric("connects_total", &[("direction", "out")]), 2);
}

#[tokio::test]
async fn a_peer_that_dials_is_dialled_at_once() {
    let day = Duration::from_secs(24 * 3600);
    let limits = TransportLimits { backoff_min: day, backoff_max: day, ..patient() };
    let (mut listeners, addresses) = listeners(2).await;
    drop(listeners.pop());
    let first = TestNode::start(1, listeners.remove(0), &addresses, limits);
    eventually("the first dial fails", || first.closes("out", "unreachable") == 1).await;
    let listener = TcpListener::bind(&addresses[&NodeId(2)]).await.unwrap();
    let second = TestNode::start(2, listener, &addresses, patient());
    second.connected(1).await;
    first.connected(1).await;
}

#[tokio::test]
async fn dialling_an_old_address_ends_when_the_peer_connects() {
    let (mut listeners, addresses) = listeners(3).await;
    // The process at the old address accepts connections, but never answers.
    let (moved_to, _silent, first) = (listeners.pop(), listeners.pop(), listeners.pop());
    let mut moved = addresses.clone();
    moved.insert(NodeId(2), addresses[&NodeId(3)].clone());
    moved.remove(&NodeId(3));
    let old = BTreeMap::from([1, 2].map(|id| (NodeId(id), addresses[&NodeId(id)].clone())));
    // The handshake with the old address would last longer than the test waits.
    let first = TestNode::start(1, first.expect("there are three"), &old, patient());
    let second = TestNode::start(2, moved_to.expect("there are three"), &moved, patient());
    first.connected(1).await;
    second.connected(1).await;
}

#[tokio::test]
async fn a_stuck_receiver_fills_the_senders_queue() {
    #[derive(Clone)]
    struct BlockedReceiver;
    impl Deliver for BlockedReceiver {
        async fn deliver(&self, _: NodeId, _: Vec<Vec<u8>>) -> bool {
            std::future::pending().await
        }
    }
    let (mut listeners, addresses) = listeners(2).await;
    let (stop, shutdown) = watch::channel(false);
    let (cluster, limits) = ("test".to_owned(), patient());
    let config = TransportConfig {
        cluster,
        id: NodeId(2),
        address: String::new(),
        admin: AdminAddresses::default(),
        peers: addresses.clone(),
        sealed: false,
        tls: None,
        limits,
    };
    let metrics = TransportMetrics::register(&Registry::new()).unwrap();
    let stuck = Transport::start(config, listeners.remove(1), BlockedReceiver, metrics, &shutdown).unwrap();
    let node =
        TestNode::start(1, listeners.remove(0), &addresses, TransportLimits { queue_bytes: 4 << 20, ..patient() });
    node.connected(1).await;

    let (sender, deadline) = (node.sender(), Instant::now() + PATIENCE);
    while node.metric("shed_envelopes_total", &[("reason", "queue_full")]) == 0 {
        assert!(Instant::now() < deadline, "the queue never fills");
        sender.send(NodeId(2), vec![0; 1 << 20]);
        tokio::task::yield_now().await;
    }
    sender.send(NodeId(9), b"nobody".to_vec());
    assert_eq!(node.metric("shed_envelopes_total", &[("reason", "unknown_peer")]), 1);
    // A node that accepts nothing can still be stopped.
    stop.send_replace(true);
    timeout(PATIENCE, stuck.stopped()).await.expect("stops");
}

#[tokio::test]
async fn a_nonmember_is_heard_and_answered_and_can_join() {
    let (mut listeners, addresses) = listeners(2).await;
    let alone = BTreeMap::from([(NodeId(1), addresses[&NodeId(1)].clone())]);
    let first = TestNode::start(1, listeners.remove(0), &alone, patient());
    let second = TestNode::start(2, listeners.remove(0), &addresses, patient());
    second.connected(1).await;
    first.connected(1).await;
    second.sender().send(NodeId(1), b"question".to_vec());
    eventually("a stranger is heard", || first.inbox.of(2) == [b"question"]).await;
    first.sender().send(NodeId(2), b"answer".to_vec());
    eventually("and answered where it said", || second.inbox.of(1) == [b"answer"]).await;

    first.sender().set_members(&addresses);
    first.sender().send(NodeId(2), b"welcome".to_vec());
    eventually("its connection is kept", || second.inbox.of(1).len() == 2).await;
    assert_eq!(first.metric("connects_total", &[]), 2);
    // The member is removed, and the first node stops dialling it.
    first.sender().set_members(&alone);
    second.stop().await;
    eventually("nothing is left of it", || first.metric("connected", &[]) == 0).await;
    first.sender().send(NodeId(2), b"nobody".to_vec());
    assert_eq!(first.metric("shed_envelopes_total", &[("reason", "unknown_peer")]), 1);
}

#[tokio::test]
async fn a_cluster_name_that_is_too_long_is_refused() {
    let (mut listeners, peers) = listeners(1).await;
    let (cluster, limits) = ("x".repeat(256), patient());
    let config = TransportConfig {
        cluster,
        id: NodeId(1),
        address: String::new(),
        admin: AdminAddresses::default(),
        peers,
        sealed: false,
        tls: None,
        limits,
    };
    let metrics = TransportMetrics::register(&Registry::new()).unwrap();
    let error =
        Transport::start(config, listeners.remove(0), EnvelopeInbox::default(), metrics, &watch::channel(false).1)
            .expect_err("too long");
    assert_eq!(error.to_string(), "the cluster's name has 256 bytes: expected at most 255");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bulk_envelopes_use_their_own_connection() {
    let (nodes, _) = cluster(2, &patient()).await;
    assert_eq!(nodes[0].metric("connects_total", &[("direction", "bulk_out")]), 0, "nobody needs it yet");
    for number in 0..10_u8 {
        nodes[0].sender().send_bulk(NodeId(2), vec![number; 1 << 20]);
    }
    eventually("all of it arrives", || nodes[1].inbox.of(1).len() == 10).await;
    assert!(nodes[1].inbox.of(1).iter().map(|envelope| envelope[0]).eq(0..10), "in order");
    assert_eq!(nodes[0].metric("connected", &[("direction", "bulk_out"), ("peer", "2")]), 1);
    assert_eq!(nodes[1].metric("connected", &[("direction", "bulk_in"), ("peer", "1")]), 1);
    nodes[0].sender().send(NodeId(2), b"urgent".to_vec());
    eventually("the other lane is there as before", || nodes[1].inbox.of(1).len() == 11).await;
    assert_eq!(nodes[1].closes("in", "replaced"), 0);
    for node in nodes {
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn envelopes_for_a_disconnected_peer_are_dropped_and_counted() {
    let (mut listeners, mut addresses) = listeners(1).await;
    // A port without a listener.
    let nobody = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
    addresses.insert(NodeId(2), nobody.to_string());
    let node = TestNode::start(1, listeners.remove(0), &addresses, patient());
    for _ in 0..20 {
        node.sender().send_bulk(NodeId(2), vec![1; 1 << 20]);
    }
    eventually("none of it is kept", || node.metric("shed_envelopes_total", &[]) == 20).await;
    node.stop().await;
}
