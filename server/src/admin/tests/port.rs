//! An admin port and its clients.

use super::*;
use crate::changes::Feed;
use crate::resp::tests::FakeNode;
use amaters_cluster::transport::AdminAddresses;

pub(super) struct AdminPort {
    pub(super) address: std::net::SocketAddr,
    pub(super) registry: Registry,
    pub(super) open: watch::Sender<bool>,
    pub(super) stop: watch::Sender<bool>,
    /// The node whose changes `GET /changes` reports.
    pub(super) keys: FakeNode,
    pub(super) task: JoinHandle<prometheus::Result<()>>,
}

impl AdminPort {
    pub(super) async fn start(node: StubNode) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, registry, (stop, shutdown)) =
            (listener.local_addr().unwrap(), Registry::new(), watch::channel(false));
        let (open, is_open) = watch::channel(true);
        let info = NodeInfo {
            cluster: "dev".to_owned(),
            address: "host1:7101".to_owned(),
            admin: AdminAddresses::new("host1:8091"),
            version: "1.2.3".to_owned(),
            engine: "wasm".to_owned(),
            memory_limit: Some(2 << 30),
            snapshots: None,
            read_only: None,
            tls: None,
            clients: None,
            history: History::default(),
            keys: KeyFingerprints::default(),
            starts_alone: true,
            config: [("id".to_owned(), "1".to_owned())].into(),
        };
        let keys = FakeNode::default();
        let (feed, passing_on) = Feed::new(keys.clone());
        tokio::spawn(passing_on);
        let task = tokio::spawn(serve(listener, node, feed, info, registry.clone(), is_open, shutdown));
        Self { address, registry, open, stop, keys, task }
    }

    pub(super) async fn reports(status: Status) -> Self {
        Self::start(StubNode::Reports(Box::new(status))).await
    }

    /// Sends bytes, and returns everything received until the connection is closed.
    pub(super) async fn send(&self, bytes: &[u8]) -> String {
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        stream.write_all(bytes).await.unwrap();
        let mut answer = Vec::new();
        let read =
            timeout(Duration::from_secs(60), stream.read_to_end(&mut answer)).await.expect("the connection ends");
        // Unread bytes turn the server's close into a reset.
        assert!(read.is_ok() || !answer.is_empty(), "{read:?}");
        String::from_utf8(answer).unwrap()
    }

    /// Sends a request without a body. Returns the status code and the body of the response.
    pub(super) async fn ask(&self, method: &str, path: &str) -> (u16, String) {
        let answer = self
            .send(format!("{method} {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n").as_bytes())
            .await;
        let (head, body) = answer.split_once("\r\n\r\n").expect("a response");
        (head[9..12].parse().unwrap(), body.to_owned())
    }

    pub(super) async fn get(&self, path: &str) -> (u16, String) {
        self.ask("GET", path).await
    }

    pub(super) fn closes(&self, reason: &str) -> u64 {
        let families = self.registry.gather();
        let closes = families
            .iter()
            .filter(|family| family.name() == "amaters_cluster_admin_closes_total")
            .flat_map(|family| family.get_metric());
        let count: f64 = closes
            .filter(|metric| metric.get_label().iter().any(|label| label.value() == reason))
            .map(|metric| metric.get_counter().get_value())
            .sum();
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "small counts")]
        {
            count as u64
        }
    }

    pub(super) async fn closed(&self, reason: &str) {
        let deadline = Instant::now() + Duration::from_secs(60);
        while self.closes(reason) == 0 {
            assert!(Instant::now() < deadline, "not closed within 60 s: {reason}");
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }
}
