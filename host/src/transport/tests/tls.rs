//! Connections with certificates.

use super::*;
use crate::tls::{NewCertificates, TlsFiles};

/// Certificates of cluster `test` for three nodes.
struct Certificates(tempfile::TempDir);

impl Certificates {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let nodes = (1..=3).map(|id| (NodeId(id), Vec::new())).collect();
        let wanted = NewCertificates { cluster: "test".to_owned(), nodes, ..NewCertificates::default() };
        wanted.create(dir.path()).expect("the directory is new");
        Self(dir)
    }

    fn of(&self, owner: &str) -> Option<Tls> {
        let file = |name: &str| self.0.path().join(name);
        let (cert, key) = (file(&format!("{owner}.pem")), file(&format!("{owner}.key")));
        Some(Tls::open(TlsFiles { ca: file("ca.pem"), cert, key }).expect("it was made"))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_communicate_over_tls_in_both_lanes() {
    let (certificates, (mut listeners, addresses)) = (Certificates::new(), listeners(2).await);
    let nodes = [1, 2].map(|id| {
        let tls = certificates.of(&format!("node-{id}"));
        TestNode::start_with(id, listeners.remove(0), &addresses, patient(), tls)
    });
    for node in &nodes {
        node.connected(1).await;
    }
    let large = large_envelope(4 << 20);
    for number in 0..1000_u32 {
        nodes[0].sender().send(NodeId(2), number.to_le_bytes().to_vec());
    }
    eventually("all that is small arrives", || nodes[1].inbox.of(1).len() == 1000).await;
    assert!(nodes[1].inbox.of(1).into_iter().eq((0..1000_u32).map(|number| number.to_le_bytes().to_vec())));
    nodes[0].sender().send_bulk(NodeId(2), large.clone());
    nodes[1].sender().send(NodeId(1), large.clone());
    eventually("all that is large arrives", || nodes[1].inbox.of(1).len() == 1001 && nodes[0].inbox.of(2).len() == 1)
        .await;
    assert!(nodes[1].inbox.of(1)[1000] == large && nodes[0].inbox.of(2)[0] == large);
    for node in nodes {
        node.stop().await;
    }
}

/// Node 1, with this certificate or none, dials node 2, which has one. Then the metrics of both are
/// compared.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_certificates_are_refused_and_counted_on_both_sides() {
    let [certificates, strangers] = [Certificates::new(), Certificates::new()];
    for (tls, dialler_counts, acceptor_counts) in [
        (None, "refused_plain", "tls_plain"),
        (strangers.of("node-1"), "tls_unknown_authority", "tls_refused"),
        (certificates.of("node-3"), "refused_certificate", "certificate"),
        (certificates.of("operator"), "ended_in_handshake", "tls_unwelcome"),
    ] {
        let (mut listeners, addresses) = listeners(2).await;
        let alone = BTreeMap::from([(NodeId(2), addresses[&NodeId(2)].clone())]);
        let second = TestNode::start_with(2, listeners.remove(1), &alone, patient(), certificates.of("node-2"));
        let first = TestNode::start_with(1, listeners.remove(0), &addresses, patient(), tls);
        eventually(dialler_counts, || first.closes("out", dialler_counts) > 0).await;
        eventually(acceptor_counts, || second.closes("in", acceptor_counts) > 0).await;
        first.sender().send(NodeId(2), b"forged".to_vec());
        assert_eq!(second.metric("connects_total", &[]) + first.metric("connects_total", &[]), 0, "{acceptor_counts}");
        assert!(second.inbox.0.lock().unwrap().is_empty());
    }
    // The reverse: a node with TLS dials one without.
    let (mut listeners, addresses) = listeners(2).await;
    let alone = BTreeMap::from([(NodeId(2), addresses[&NodeId(2)].clone())]);
    let second = TestNode::start(2, listeners.remove(1), &alone, patient());
    let tls = certificates.of("node-1");
    let first = TestNode::start_with(1, listeners.remove(0), &addresses, patient(), tls);
    eventually("both count it", || first.closes("out", "tls_ended") > 0 && second.closes("in", "unwanted_tls") > 0)
        .await;
}
