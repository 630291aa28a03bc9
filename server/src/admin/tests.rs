//! Tests of all routes and of invalid requests, over real sockets.

mod connections;
mod load;
mod port;

use std::time::Duration;

use amaters_cluster_core::sealing::ChainLink;
use amaters_cluster_core::{
    ChainPoint, ClusterId, Counters, EncryptionStatus, EntryId, FeatureLevel, KeyVersion, LogIndex, MemberRole,
    MemberStatus, MembershipChange, NodeId, NodeState, PeerStatus, SnapshotStatus, StateStatus, Status, Term,
};
use prometheus::{IntCounter, Registry};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use super::{History, KeyFingerprints, MembersView, NodeInfo, RoleView, StatusSource, StatusView, serve};
use amaters_cluster::error::{RaftError, RaftResult};

use port::AdminPort;

/// If this is the leader, the [`StubNode`] never confirms a read, as if the leader had no majority.
const ALONE: NodeId = NodeId(9);

/// A node that reports this status, returns an error, or never answers.
#[derive(Clone)]
enum StubNode {
    Reports(Box<Status>),
    Ends,
    IsStuck,
}

impl StatusSource for StubNode {
    async fn status(&self) -> RaftResult<Status> {
        match self {
            Self::Reports(status) => Ok((**status).clone()),
            Self::Ends => Err(RaftError::ShuttingDown),
            Self::IsStuck => std::future::pending().await,
        }
    }

    async fn confirm_read(&self) -> RaftResult<()> {
        match self {
            Self::Reports(status) if status.leader == ALONE => std::future::pending().await,
            _ => Ok(()),
        }
    }

    async fn transfer(&self, to: Option<NodeId>) -> RaftResult<()> {
        match (self, to) {
            (Self::Reports(status), _) if status.state != NodeState::Leader => {
                Err(RaftError::NotLeader { leader: (!status.leader.is_none()).then_some(status.leader) })
            }
            (_, None | Some(NodeId(1..=3))) => Ok(()),
            _ => Err(RaftError::UnknownTarget),
        }
    }

    async fn rotate_key(&self, version: Option<KeyVersion>) -> RaftResult<()> {
        match (self, version) {
            (Self::Ends, _) => Err(RaftError::NotLeader { leader: Some(NodeId(2)) }),
            (_, None | Some(KeyVersion(3))) => Ok(()),
            (_, Some(KeyVersion(1 | 2))) => Err(RaftError::KeyVersionInUse),
            (_, Some(KeyVersion(5))) => Err(RaftError::NotReady),
            _ => Err(RaftError::KeyNotHeld),
        }
    }

    async fn take_snapshot(&self) -> RaftResult<()> {
        match self {
            Self::Reports(status) if status.snapshots.taking.is_some() => Err(RaftError::SnapshotUnderWay),
            _ => Ok(()),
        }
    }

    async fn change_membership(&self, change: MembershipChange) -> RaftResult<()> {
        match (self, change) {
            (Self::Ends, _) => Err(RaftError::NotLeader { leader: Some(NodeId(2)) }),
            (_, MembershipChange::Remove(NodeId(3))) => Ok(()),
            (_, MembershipChange::Remove(NodeId(1))) => Err(RaftError::UnknownOutcome { waited_ms: 300 }),
            (_, MembershipChange::Remove(NodeId(2))) => Err(RaftError::NotReady),
            (_, MembershipChange::Remove(_)) => Err(RaftError::NotMember),
            _ => Err(RaftError::ChangeUnderWay),
        }
    }
}

pub(super) fn leader() -> Status {
    let peer = |id, match_index, ms: u32| {
        let silent = Duration::from_millis(ms.into());
        PeerStatus {
            id: NodeId(id),
            match_index: LogIndex(match_index),
            silent,
            suspicion: 6 * ms,
            failed: ms > 1000,
            ..PeerStatus::default()
        }
    };
    Status {
        id: NodeId(1),
        state: NodeState::Leader,
        term: Term(3),
        leader: NodeId(1),
        commit_index: LogIndex(8),
        applied_index: LogIndex(8),
        last_index: LogIndex(9),
        durable_index: LogIndex(7),
        log_bytes: 1234,
        sessions: 6,
        removed: false,
        config_version: LogIndex(4),
        members: (1..=3)
            .map(|id| MemberStatus { id: NodeId(id), address: format!("host{id}:7101"), role: MemberRole::Voter })
            .collect(),
        peers: vec![peer(2, 8, 20), peer(3, 5, 1500)],
        counters: Counters {
            elections: 2,
            refused_envelopes: 1,
            proposals: 40,
            rejections: 4,
            transfers: 5,
            lease_reads: 6,
            disk_stalls: 7,
            configurations: 1,
            strangers: 3,
            snapshots_taken: 8,
            snapshots_sent: 9,
            snapshots_installed: 10,
            snapshots_failed: 11,
        },
        transfer_to: NodeId(2),
        has_lease: true,
        disk_waits: Duration::from_millis(250),
        disk_full: true,
        takes_writes: true,
        first_index: LogIndex(2),
        snapshots: SnapshotStatus {
            latest: Some(EntryId { index: LogIndex(3), term: Term(2) }),
            latest_bytes: 4321,
            ..SnapshotStatus::default()
        },
        returning: false,
        cluster: ClusterId([7; 16]),
        level: FeatureLevel(1),
        encryption: Some(EncryptionStatus {
            version: KeyVersion(2),
            held: (1..=3).map(KeyVersion).collect(),
            oldest_needed: KeyVersion(2),
            missing: Some(KeyVersion(4)),
            head_index: LogIndex(9),
            head: ChainPoint { link: ChainLink([0xab; 32]), version: KeyVersion(2) },
            accelerated: true,
        }),
        states: StateStatus { equal_at: LogIndex(6), differing: vec![NodeId(3)], no_majority: false, differed: 1 },
        clock_skew_ms: -1500,
        ..Status::default()
    }
}

#[tokio::test]
async fn snapshots_are_taken_on_request() {
    let (code, body) = AdminPort::reports(leader()).await.ask("POST", "/snapshots").await;
    assert_eq!((code, body.as_str()), (200, r#"{"index":3,"term":2,"bytes":4321}"#));
    let mut busy = leader();
    busy.snapshots.taking = busy.snapshots.latest;
    let (code, body) = AdminPort::reports(busy).await.ask("POST", "/snapshots").await;
    assert!(code == 409 && body.contains("a snapshot is being taken or installed"), "{code}: {body}");
}

#[tokio::test]
async fn status_has_the_fields_that_scripts_rely_on() {
    let (code, body) = AdminPort::reports(leader()).await.get("/status").await;
    assert_eq!(code, 200);
    let mut expected = serde_json::json!({
        "id": 1, "role": "leader", "term": 3, "leader": 1, "commit": 8, "applied": 8, "last": 9,
        "first": 2, "snapshot": {"index": 3, "term": 2, "bytes": 4321}, "snapshot_under_way": false,
        "returning": false, "awaited": [], "read_only": null, "feature_level": 1,
        "cluster_id": "07070707070707070707070707070707", "config": 4, "removed": false,
        "members": [
            {"id": 1, "address": "host1:7101", "admin": "host1:8091", "role": "voter"},
            {"id": 2, "address": "host2:7101", "admin": null, "role": "voter"},
            {"id": 3, "address": "host3:7101", "admin": null, "role": "voter"},
        ],
        "peers": [{"id": 2, "match": 8, "silent_ms": 20, "suspicion": 0.12, "failed": false},
            {"id": 3, "match": 5, "silent_ms": 1500, "suspicion": 9.0, "failed": true}],
        "durable": 7, "log_bytes": 1234, "sessions": 6, "version": "1.2.3", "cluster": "dev", "engine": "wasm",
        "states": {"equal_at": 6, "differing": [3], "no_majority": false}, "clock_skew_ms": -1500,
        "certificate": null, "clients": null, "transfer_to": 2, "has_lease": true, "disk_waits_ms": 250, "disk_full": true,
        "encryption": {"version": 2, "held": [1, 2, 3], "retirable": [1], "missing": 4,
            "head": {"index": 9, "link": "ab".repeat(32)},
            "sealed_by": "host"},
    });
    expected["encryption"]["fingerprints"] = serde_json::json!({});
    expected["unnamed_peers"] = serde_json::json!(["1=host1:7101", "2=host2:7101", "3=host3:7101"]);
    expected["memory_limit"] = (2_u64 << 30).into();
    expected["memory_needed"] = (64 << 20).into();
    expected["git_commit"] = crate::version::COMMIT.into();
    expected["witness"] = serde_json::Value::Null;
    assert_eq!(serde_json::from_str::<serde_json::Value>(&body).unwrap(), expected);
    let view: StatusView = serde_json::from_str(&body).unwrap();
    assert_eq!((view.role, view.leader), (RoleView::Leader, Some(1)));

    let lost = Status { state: NodeState::PreCandidate, leader: NodeId::NONE, encryption: None, ..leader() };
    let (_, body) = AdminPort::reports(lost).await.get("/status").await;
    assert!(
        body.contains(r#""role":"pre-candidate""#)
            && body.contains(r#""leader":null"#)
            && body.contains(r#""encryption":null"#),
        "{body}"
    );
}

fn states(change: fn(&mut StateStatus)) -> Status {
    let mut status = Status { takes_writes: false, ..leader() };
    change(&mut status.states);
    status
}

#[tokio::test]
async fn h75_a_node_is_ready_if_reads_and_writes_would_succeed() {
    assert_eq!(AdminPort::reports(leader()).await.get("/readyz").await, (200, "ok\n".to_owned()));
    for (status, reason) in [
        (Status { leader: ALONE, ..leader() }, "no majority"),
        (Status { takes_writes: false, ..leader() }, "the leader, node 1, accepts no writes"),
        (Status { removed: true, ..leader() }, "removed"),
        (Status { returning: true, ..leader() }, "lost its log"),
        (states(|states| states.differing = vec![NodeId(1)]), "the state of this node differs from the majority's"),
        (states(|states| states.no_majority = true), "no majority has the same one"),
    ] {
        let (code, said) = AdminPort::reports(status).await.get("/readyz").await;
        assert!(code == 503 && said.contains(reason), "{code} {said}");
    }
    let lost = Status { leader: NodeId::NONE, ..leader() };
    let admin = AdminPort::reports(lost).await;
    assert_eq!(admin.get("/readyz").await, (503, "no leader is known in term 3\n".to_owned()));
    assert_eq!(admin.get("/healthz").await, (200, "ok\n".to_owned()));
    let admin = AdminPort::reports(leader()).await;
    admin.open.send_replace(false);
    let (code, said) = admin.get("/readyz").await;
    assert!(code == 503 && said.contains("the client port is closed"), "{code} {said}");
    assert_eq!(admin.get("/healthz").await.0, 200, "nobody need end it");
}

#[tokio::test]
async fn a_transfer_has_an_optional_target_and_reports_errors() {
    let post = |admin: AdminPort, body: &'static str| async move {
        let head = format!(
            "POST /transfer HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-length: {}\r\n",
            body.len()
        );
        let kind = if body.is_empty() { "" } else { "content-type: application/json\r\n" };
        let answer = admin.send(format!("{head}{kind}\r\n{body}").as_bytes()).await;
        let (head, body) = answer.split_once("\r\n\r\n").expect("a response");
        (head[9..12].parse::<u16>().unwrap(), body.to_owned())
    };
    for body in ["", "{}", r#"{"to": 2}"#, r#"{"to": null}"#] {
        assert_eq!(post(AdminPort::reports(leader()).await, body).await, (200, r#"{"leader":1}"#.to_owned()), "{body}");
    }
    let (code, said) = post(AdminPort::reports(leader()).await, r#"{"to": 9}"#).await;
    assert!(code == 409 && said.contains("is not a member"), "{code} {said}");
    for body in [r#"{"to": "two"}"#, r#"{"two": 2}"#, "{"] {
        let (code, said) = post(AdminPort::reports(leader()).await, body).await;
        assert!((code == 400 || code == 422) && said.contains("expected {"), "{body}: {code} {said}");
    }
    let follower = Status { state: NodeState::Follower, leader: NodeId(3), ..leader() };
    let (code, said) = post(AdminPort::reports(follower).await, "").await;
    assert!(code == 421 && said.contains(r#""leader":3"#), "{code} {said}");
    assert_eq!(AdminPort::reports(leader()).await.get("/transfer").await.0, 405);
}

#[tokio::test]
async fn keys_rotate_to_a_given_or_the_latest_version() {
    let post = |body: &str, kind: &str| {
        let length = body.len();
        format!(
            "POST /keys/rotate HTTP/1.1\r\nhost: localhost\r\ncontent-type: {kind}\r\ncontent-length: \
             {length}\r\nconnection: close\r\n\r\n{body}"
        )
    };
    for (body, kind, code, words) in [
        ("{}", "application/json", 200, r#""version":2"#),
        (r#"{"version": 3}"#, "application/json", 200, r#""sealed_by":"host""#),
        (r#"{"version": 2}"#, "application/json", 409, "already uses this version of the key"),
        (r#"{"version": 4}"#, "application/json", 409, "a voter did not confirm in time"),
        // `ukehi key rotate` needs these names.
        (r#"{"version": 2}"#, "application/json", 409, r#""reason":"key-version-in-use""#),
        (r#"{"version": 5}"#, "application/json", 409, r#""reason":"not-ready""#),
        (r#"{"version": "new"}"#, "application/json", 422, "expected {"),
        // Pages of other origins can send this content type without asking the node first.
        ("{}", "text/plain", 415, "expected {"),
    ] {
        let answer = AdminPort::reports(leader()).await.send(post(body, kind).as_bytes()).await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {code} ")) && answer.contains(words), "{body}: {answer}");
    }
    let answer = AdminPort::start(StubNode::Ends).await.send(post("{}", "application/json").as_bytes()).await;
    assert!(answer.starts_with("HTTP/1.1 421 ") && answer.contains(r#""leader":2"#), "{answer}");
}

#[tokio::test]
async fn metrics_contain_the_current_status_and_other_collectors() {
    let admin = AdminPort::reports(leader()).await;
    let other = IntCounter::new("amaters_cluster_other_total", "Another part's").unwrap();
    admin.registry.register(Box::new(other)).unwrap();
    for _ in 0..2 {
        let (code, body) = admin.get("/metrics").await;
        assert_eq!(code, 200);
        for line in [
            "amaters_cluster_up 1",
            "amaters_cluster_term 3",
            "amaters_cluster_is_leader 1",
            "amaters_cluster_commit_index 8",
            "amaters_cluster_applied_index 8",
            "amaters_cluster_last_index 9",
            "amaters_cluster_durable_index 7",
            "amaters_cluster_log_bytes 1234",
            "amaters_cluster_sessions 6",
            "amaters_cluster_config_version 4",
            "amaters_cluster_voters 3",
            "amaters_cluster_learners 0",
            "amaters_cluster_strangers_total 3",
            r#"amaters_cluster_peer_match_index{peer="3"} 5"#,
            r#"amaters_cluster_peer_silence_seconds{peer="3"} 1.5"#,
            "# TYPE amaters_cluster_elections_total counter",
            "amaters_cluster_elections_total 2",
            "amaters_cluster_proposals_total 40",
            "amaters_cluster_rejections_total 4",
            "amaters_cluster_refused_envelopes_total 1",
            "amaters_cluster_transfers_total 5",
            "amaters_cluster_lease_reads_total 6",
            "amaters_cluster_disk_stalls_total 7",
            "amaters_cluster_disk_full 1",
            "amaters_cluster_has_lease 1",
            "amaters_cluster_disk_wait_seconds 0.25",
            "amaters_cluster_encrypted 1",
            "amaters_cluster_key_version 2",
            "amaters_cluster_key_missing_version 4",
            "amaters_cluster_keys_retirable 1",
            "amaters_cluster_other_total 0",
        ] {
            assert!(body.lines().any(|got| got == line), "no line {line:?} in\n{body}");
        }
    }
}

#[tokio::test]
async fn the_leader_lists_and_changes_members() {
    let admin = AdminPort::reports(leader()).await;
    let (code, body) = admin.get("/members").await;
    assert_eq!(code, 200);
    let view: MembersView = serde_json::from_str(&body).unwrap();
    assert_eq!((view.leader, view.version, view.members.len()), (Some(1), 4, 3));

    let post = |body: &str, kind: &str| {
        let length = body.len();
        format!(
            "POST /members HTTP/1.1\r\nhost: localhost\r\ncontent-type: {kind}\r\ncontent-length: \
             {length}\r\nconnection: close\r\n\r\n{body}"
        )
    };
    for (id, reason) in [(1, "unknown-outcome"), (2, "not-now")] {
        let answer =
            admin.send(post(&format!(r#"{{"change":"remove","id":{id}}}"#), "application/json").as_bytes()).await;
        assert!(answer.starts_with("HTTP/1.1 503 ") && answer.contains(reason), "{answer}");
    }
    for (body, kind, code) in [
        (r#"{"change":"remove","id":3}"#, "application/json", 200),
        (r#"{"change":"remove","id":9}"#, "application/json", 400),
        (r#"{"change":"promote","id":3}"#, "application/json", 503),
        (r#"{"change":"paint","id":3}"#, "application/json", 400),
        // Pages of other origins can send this content type without asking the node first.
        (r#"{"change":"remove","id":3}"#, "text/plain", 415),
    ] {
        let answer = admin.send(post(body, kind).as_bytes()).await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {code} ")), "{body}: {answer}");
    }
    let follower = AdminPort::start(StubNode::Ends).await;
    let answer = follower.send(post(r#"{"change":"remove","id":3}"#, "application/json").as_bytes()).await;
    assert!(answer.starts_with("HTTP/1.1 421 ") && answer.contains(r#""leader":2"#), "{answer}");
}

#[tokio::test]
async fn unknown_paths_and_methods_get_an_error_text() {
    let admin = AdminPort::reports(leader()).await;
    let (code, body) = admin.get("/nothing").await;
    assert_eq!(
        (code, body.as_str()),
        (
            404,
            r#"{"error":"expected /, /status, /cluster, /history, /config, /members, /healthz, /readyz, /metrics, /changes, /apps, /transfer, /keys/rotate or /snapshots"}"#
        )
    );
    for path in ["/status", "/healthz", "/readyz", "/metrics"] {
        assert_eq!(
            admin.ask("DELETE", path).await,
            (405, r#"{"error":"expected GET; POST for /transfer, /members, /keys/rotate and /snapshots"}"#.to_owned())
        );
    }
    let answer = admin
        .send(b"GET /status HTTP/1.1\r\nhost: localhost\r\ncontent-length: 70000\r\nconnection: close\r\n\r\n")
        .await;
    assert!(answer.starts_with("HTTP/1.1 413 "), "{answer}");
}

#[tokio::test]
async fn health_checks_of_load_balancers_and_programs_are_answered() {
    let healthy = AdminPort::reports(leader()).await;
    let without_leader = AdminPort::reports(Status { leader: NodeId::NONE, ..leader() }).await;
    for request in [
        // HAProxy: `option httpchk` without and with a request.
        "OPTIONS / HTTP/1.0\r\n",
        "GET /readyz HTTP/1.0\r\n",
        // `fetch` of Node.js
        "GET /readyz HTTP/1.1\r\nhost: ukehi:8091\r\nconnection: close\r\naccept-language: *\r\nsec-fetch-mode: cors\r\n",
        // Kubernetes
        "GET /readyz HTTP/1.1\r\nhost: ukehi-1:8091\r\nconnection: close\r\nuser-agent: kube-probe/1.33\r\naccept: */*\r\n",
        "HEAD /readyz HTTP/1.1\r\nhost: ukehi\r\nconnection: close\r\n",
    ] {
        for (admin, code) in [(&healthy, " 200 "), (&without_leader, " 503 ")] {
            let answer = admin.send(format!("{request}\r\n").as_bytes()).await;
            assert_eq!(answer.get(8..13), Some(code), "{request}: {answer}");
        }
    }
}

#[tokio::test]
async fn a_stopped_node_is_reported() {
    let admin = AdminPort::start(StubNode::Ends).await;
    assert_eq!(admin.get("/status").await, (503, r#"{"error":"the node is shutting down"}"#.to_owned()));
    assert_eq!(admin.get("/readyz").await, (503, "the node is shutting down\n".to_owned()));
}

#[tokio::test]
async fn a_stuck_node_is_unhealthy_and_omits_its_metrics() {
    let admin = AdminPort::start(StubNode::IsStuck).await;
    assert_eq!(admin.get("/healthz").await, (503, "the node's loop did not answer within 1 s\n".to_owned()));
    let (code, body) = admin.get("/metrics").await;
    assert_eq!(code, 200);
    assert!(body.contains("amaters_cluster_up 0\n") && !body.contains("amaters_cluster_term"), "{body}");
}

#[tokio::test]
async fn h72_requests_from_other_web_pages_are_rejected() {
    let admin = AdminPort::reports(leader()).await;
    for headers in [
        "host: localhost\r\norigin: http://evil.example",
        "host: localhost:8091\r\norigin: http://localhost:3000",
        "host: localhost\r\norigin: null",
        "host: evil.example:8091\r\norigin: http://evil.example:8091",
        "host: evil.example:8091",
        "host: localhost.evil.example",
    ] {
        for request in ["POST /transfer", "GET /status"] {
            let answer =
                admin.send(format!("{request} HTTP/1.1\r\n{headers}\r\nconnection: close\r\n\r\n").as_bytes()).await;
            assert!(answer.starts_with("HTTP/1.1 403"), "{request}, {headers}: {answer}");
        }
    }
    for host in ["127.0.0.1:8091", "[::1]:8091", "localhost"] {
        let request = format!("GET /healthz HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n\r\n");
        assert!(admin.send(request.as_bytes()).await.starts_with("HTTP/1.1 200"), "{host}");
        // The node's own page is allowed to read and write.
        let page = format!("host: {host}\r\norigin: http://{host}\r\naccept-language: en");
        for request in ["POST /transfer", "GET /cluster"] {
            let answer =
                admin.send(format!("{request} HTTP/1.1\r\n{page}\r\nconnection: close\r\n\r\n").as_bytes()).await;
            assert!(answer.starts_with("HTTP/1.1 200"), "{request}, {host}: {answer}");
        }
    }
}
