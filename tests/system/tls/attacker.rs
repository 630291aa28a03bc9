//! An attacker that speaks the protocol between nodes, and knows the cluster's name, ids and
//! addresses.

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpListener};
use std::time::Duration;

use amaters_cluster::kv::Write;
use amaters_cluster::tls::Tls;
use amaters_cluster::transport::{
    AdminAddresses, Deliver, Transport, TransportConfig, TransportLimits, TransportMetrics,
};
use amaters_cluster::{LogIndex, NodeId, Term};
use amaters_cluster_core::message::{
    AppendEntriesResponse, AppendOutcome, Envelope, ForwardRequest, Forwarded, HeartbeatRequest, Message,
    RequestVoteRequest, RequestVoteResponse,
};
use amaters_cluster_core::{EntryId, Proposal, wire};
use tokio::sync::watch;
use tokio::time::sleep;
use ukehi_harness::process::Processes;

/// Discards received envelopes.
#[derive(Clone)]
struct DiscardEnvelopes;

impl Deliver for DiscardEnvelopes {
    async fn deliver(&self, _: NodeId, _: Vec<Vec<u8>>) -> bool {
        true
    }
}

/// How long forged messages are sent.
const ATTACK: Duration = Duration::from_secs(2);

/// Poses as node `posing_as` towards all nodes: announces a later term, requests and grants votes,
/// acknowledges entries that it never received, and forwards a command. Returns the number of nodes
/// that accepted the connection.
pub(crate) fn forge(cluster: &Processes, posing_as: u64, tls: Option<Tls>) -> usize {
    let now = Term(cluster.node(cluster.leader()).awaited_status().term);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let victims: BTreeMap<_, _> = cluster
            .nodes()
            .iter()
            .filter(|node| node.id != posing_as)
            .map(|node| (NodeId(node.id), node.listen.to_string()))
            .collect();
        let own = TcpListener::bind("127.0.0.1:0").expect("a port");
        own.set_nonblocking(true).expect("a socket can be set up");
        // With a member's own address, a caller is accepted without a wait.
        let member = cluster.nodes().iter().find(|node| node.id == posing_as);
        let address: SocketAddr = member.map_or(own.local_addr().expect("it is bound"), |member| member.listen);
        let config = TransportConfig {
            cluster: "ukehi".to_owned(),
            id: NodeId(posing_as),
            address: address.to_string(),
            admin: AdminAddresses::default(),
            peers: victims.clone(),
            sealed: true,
            tls,
            limits: TransportLimits::default(),
        };
        let registry = prometheus::Registry::new();
        let metrics = TransportMetrics::register(&registry).expect("it is empty");
        let (_go_on, stopping) = watch::channel(false);
        let listener = tokio::net::TcpListener::from_std(own).expect("a runtime is there");
        let transport = Transport::start(config, listener, DiscardEnvelopes, metrics, &stopping).expect("it starts");
        let begun = std::time::Instant::now();
        for term in (1_000..).map(Term) {
            for &victim in victims.keys() {
                let is_early = begun.elapsed() < ATTACK / 4; // while the leader has not changed yet
                for message in if is_early { vec![passed_on(now)] } else { forged(term) } {
                    let envelope = Envelope::new(NodeId(posing_as), victim, message);
                    transport.sender().send(victim, wire::encode_envelope(&envelope));
                }
            }
            sleep(Duration::from_millis(20)).await;
            if begun.elapsed() >= ATTACK {
                break;
            }
        }
        let families = registry.gather();
        let connects = families.iter().filter(|family| family.name() == "amaters_cluster_transport_connects_total");
        connects.flat_map(|family| family.get_metric()).count()
    })
}

/// A forwarded command that removes all keys. Leaders accept it only in their own term.
fn passed_on(term: Term) -> Message {
    let proposal = Some(Proposal::Command(Write::FlushAll.encode()));
    let proposals = vec![Forwarded { sequence: 1, proposal }];
    Message::ForwardRequest(ForwardRequest { term, run: 1, position: 1, proposals })
}

fn forged(term: Term) -> Vec<Message> {
    let far = LogIndex(1 << 40);
    vec![
        Message::HeartbeatRequest(HeartbeatRequest {
            term,
            incarnation: Default::default(),
            committed: EntryId::default(),
            round: 0,
            sent_at: None,
            failed: Vec::new(),
            doubtful: Vec::new(),
            key: None,
            takes_writes: false,
        }),
        Message::RequestVoteRequest(RequestVoteRequest {
            term,
            last_log: EntryId { index: far, term },
            by_transfer: true,
        }),
        Message::RequestVoteResponse(RequestVoteResponse { term, vote_granted: true, clock: Default::default() }),
        Message::AppendEntriesResponse(AppendEntriesResponse {
            term,
            incarnation: Default::default(),
            outcome: AppendOutcome::Appended { match_index: far },
        }),
    ]
}
