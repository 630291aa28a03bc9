//! Tests of the server over real sockets, with a map in memory as its node.

mod caching;
mod databases;
mod limits;
mod protocol;
mod transactions;
mod users;
mod watching;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use amaters_cluster_core::{
    EntryId, FeatureLevel, LogIndex, NodeId, NodeState, SUPPORTED_LEVEL, SessionChange, SessionId, SessionStamp,
    Status, Term,
};
use bytes::Bytes;
use prometheus::Registry;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::{Access, Backend, RespLimits, RespMetrics, serve};
use crate::Port;
use crate::changes::Feed;
use amaters_cluster::error::{RaftError, RaftResult};
use amaters_cluster::kv::KeyValue;
use amaters_cluster::log::StateMachine;
use amaters_cluster::node::{Answers, Consistency};

/// Timeout for expected events: long enough for slow machines, since only a failing test reaches
/// it.
const PATIENCE: Duration = Duration::from_secs(60);

/// Advances the paused clock by a millisecond whenever all tasks wait, and gives the sockets as much real time. So
/// neither slow code nor a busy machine uses up a time limit. A paused clock alone would jump to the next deadline
/// while bytes are on their way.
pub(crate) fn count_only_idle_time() {
    tokio::spawn(async {
        loop {
            tokio::time::sleep(Duration::from_millis(1)).await;
            std::thread::sleep(Duration::from_millis(1));
        }
    });
}

type MakeError = fn() -> RaftError;

/// A node without consensus.
#[derive(Clone, Default)]
pub(crate) struct FakeNode {
    map: Arc<Mutex<KeyValue>>,
    /// Open sessions, with the results of their commands by sequence number.
    sessions: Arc<Mutex<BTreeMap<SessionId, BTreeMap<u64, Bytes>>>>,
    /// Number of opened sessions.
    opened: Arc<AtomicU64>,
    /// Number of received writes.
    written: Arc<Mutex<u64>>,
    /// Received batches: `w` for writes, `r` for linearizable reads or `l` for local ones, and the
    /// number of commands.
    pub(crate) runs: Arc<Mutex<Vec<(char, usize)>>>,
    /// Signals each write.
    changed: Arc<watch::Sender<()>>,
    /// The cluster's feature level, if it is not the latest.
    level: Option<FeatureLevel>,
    /// Makes every request fail.
    failure: Option<MakeError>,
}

impl Backend for FakeNode {
    async fn write(&self, commands: Vec<Bytes>, session: Option<SessionStamp>) -> Vec<RaftResult<Bytes>> {
        self.runs.lock().unwrap().push(('w', commands.len()));
        let (mut map, mut written) = (self.map.lock().unwrap(), self.written.lock().unwrap());
        let mut write = |command: &Bytes| {
            *written += 1;
            map.write(EntryId { term: Term(3), index: LogIndex(*written) }, command)
        };
        let mut sessions = self.sessions.lock().unwrap();
        let mut carry_out = |(number, command): (u64, &Bytes)| match session.map(|first| first.later(number)) {
            None => Ok(write(command)),
            Some(SessionStamp { session, sequence, acknowledged }) => {
                let results = sessions.get_mut(&session).ok_or(RaftError::SessionExpired)?;
                *results = results.split_off(&acknowledged);
                Ok(results.entry(sequence).or_insert_with(|| write(command)).clone())
            }
        };
        let outcome = |command| self.failure.map_or_else(|| carry_out(command), |failure| Err(failure()));
        let outcomes = (0..).zip(&commands).map(outcome).collect();
        self.changed.send_replace(());
        outcomes
    }

    fn state_changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    async fn change_session(&self, change: SessionChange) -> RaftResult<SessionId> {
        let mut sessions = self.sessions.lock().unwrap();
        match (self.failure, change) {
            (Some(failure), _) => Err(failure()),
            (None, SessionChange::Open { .. }) => {
                let id = SessionId(self.opened.fetch_add(1, Ordering::Relaxed) + 12);
                sessions.insert(id, BTreeMap::new());
                Ok(id)
            }
            (None, SessionChange::KeepAlive { session, .. }) => {
                sessions.get(&session).map(|_| session).ok_or(RaftError::SessionExpired)
            }
            (None, SessionChange::Close { session }) => {
                sessions.remove(&session).map(|_| session).ok_or(RaftError::SessionExpired)
            }
        }
    }

    async fn read_within(
        &self,
        max_bytes: usize,
        queries: Vec<Bytes>,
        consistency: Consistency,
    ) -> RaftResult<Answers> {
        let kind = if consistency == Consistency::Local { 'l' } else { 'r' };
        self.runs.lock().unwrap().push((kind, queries.len()));
        if let Some(failure) = self.failure {
            return Err(failure());
        }
        let (map, mut given) = (self.map.lock().unwrap(), Answers::default());
        let mut budget = max_bytes;
        while let Some(query) = queries.get(given.answers.len()) {
            match map.query_within(query, budget) {
                Ok(answer) => {
                    budget = budget.saturating_sub(answer.len());
                    given.answers.push(answer);
                }
                Err(wanted) => {
                    given.wanted = wanted;
                    break;
                }
            }
        }
        given.rest = queries[given.answers.len()..].to_vec();
        Ok(given)
    }

    async fn status(&self) -> RaftResult<Status> {
        Ok(Status {
            id: NodeId(1),
            state: NodeState::Leader,
            term: Term(3),
            leader: NodeId(1),
            commit_index: LogIndex(7),
            applied_index: LogIndex(7),
            last_index: LogIndex(8),
            durable_index: LogIndex(8),
            log_bytes: 100,
            sessions: self.sessions.lock().unwrap().len(),
            removed: false,
            config_version: LogIndex(0),
            members: Vec::new(),
            peers: Vec::new(),
            counters: Default::default(),
            transfer_to: NodeId::NONE,
            has_lease: false,
            disk_waits: Duration::ZERO,
            disk_full: false,
            first_index: LogIndex(1),
            snapshots: amaters_cluster_core::SnapshotStatus::default(),
            returning: false,
            awaited: Vec::new(),
            takes_writes: true,
            level: self.level.unwrap_or(SUPPORTED_LEVEL),
            encryption: None,
            ..Status::default()
        })
    }
}

struct TestServer {
    address: std::net::SocketAddr,
    registry: Registry,
    feed: Feed,
    stop: watch::Sender<bool>,
    task: JoinHandle<()>,
}

impl TestServer {
    async fn start(backend: impl Backend, limits: RespLimits) -> Self {
        Self::start_for(Access::new(false), backend, limits).await
    }

    async fn start_for(access: Access, backend: impl Backend, limits: RespLimits) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let port = Port::from(listener).with(access);
        let registry = Registry::new();
        let metrics = Arc::new(RespMetrics::register(&registry).unwrap());
        let (stop, stopped) = watch::channel(false);
        let (feed, passing_on) = Feed::new(backend.clone());
        tokio::spawn(passing_on);
        let task = tokio::spawn(serve(port, backend, feed.clone(), limits, metrics, stopped));
        Self { address, registry, feed, stop, task }
    }

    async fn connect(&self) -> TcpStream {
        TcpStream::connect(self.address).await.unwrap()
    }

    /// The value of a counter.
    fn count(&self, name: &str, label: Option<&str>) -> f64 {
        let families = self.registry.gather();
        let family = families.iter().find(|family| family.name() == format!("amaters_cluster_client_{name}"));
        let metrics = family.map_or(&[][..], |family| family.get_metric());
        let metric = metrics
            .iter()
            .find(|metric| label.is_none_or(|label| metric.get_label().iter().any(|pair| pair.value() == label)));
        metric.map_or(0.0, |metric| metric.get_counter().get_value() + metric.get_gauge().get_value())
    }

    /// Waits until a closed connection has been counted with this reason.
    async fn expect_close(&self, reason: &str) {
        let counted = timeout(PATIENCE, async {
            while self.count("closes_total", Some(reason)) < 1.0 {
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        });
        assert!(counted.await.is_ok(), "no connection ended for {reason}");
    }
}

/// Reads the expected number of bytes, and compares them.
async fn expect(stream: &mut TcpStream, expected: &[u8]) {
    let mut came = vec![0; expected.len()];
    let mut length = 0;
    let _ = timeout(PATIENCE, async {
        while length < came.len() {
            match stream.read(&mut came[length..]).await {
                Ok(0) | Err(_) => break,
                Ok(bytes) => length += bytes,
            }
        }
    })
    .await;
    came.truncate(length);
    assert!(came == expected, "    came: {}\nexpected: {}", came.escape_ascii(), expected.escape_ascii());
}

/// Reads until the server closes the connection.
async fn read_to_end(stream: &mut TcpStream) -> Vec<u8> {
    let mut came = Vec::new();
    timeout(PATIENCE, stream.read_to_end(&mut came))
        .await
        .expect("the server should have ended the connection")
        .unwrap();
    came
}

async fn send(stream: &mut TcpStream, bytes: &[u8]) {
    stream.write_all(bytes).await.unwrap();
}

/// A request as clients send it.
fn request(words: &[&[u8]]) -> Vec<u8> {
    let mut bytes = format!("*{}\r\n", words.len()).into_bytes();
    for word in words {
        bytes.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
        bytes.extend_from_slice(word);
        bytes.extend_from_slice(b"\r\n");
    }
    bytes
}
