//! Queries the admin ports of a cluster's nodes concurrently.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read as _, Write as _};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::thread;
use std::time::{Duration, Instant};

use amaters_cluster::tls::HandshakeError;
use anyhow::{Result, anyhow};
use serde::Serialize;
use serde::de::DeserializeOwned;
use ureq::Agent;

use super::Advice;
use super::credentials::without_trailing_comma;
pub(super) use super::credentials::{agent, url};
use crate::admin::{ClusterHealth, ClusterView, StatusView};

/// Timeout for a node's status.
const PATIENCE: Duration = Duration::from_secs(2);

/// Time limit for the search for a leader while an election may be in progress: several election
/// timeouts.
const ELECTION: Duration = Duration::from_secs(2);

/// Pause between two searches for a leader.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Maximum size of a response, in bytes.
const ANSWER_BYTES: u64 = 1 << 20;

/// Time limit for detecting the type of a port.
const PROBE_TIMEOUT: Duration = Duration::from_millis(300);

const FOR_CLIENTS: &str = "this is the port for clients (--client): expected the admin port (--admin, by default 8091)";

/// Result for one address.
#[derive(Debug, Serialize)]
pub(super) struct NodeAnswer {
    pub(super) admin: String,
    #[serde(flatten)]
    pub(super) outcome: NodeOutcome,
}

#[derive(Debug, Serialize)]
#[serde(untagged)]
#[allow(clippy::large_enum_variant, reason = "there are a handful of them")]
pub(super) enum NodeOutcome {
    Status(StatusView),
    Failure { error: String },
}

/// The leader and its admin address.
#[derive(Debug)]
pub(super) struct LeaderStatus {
    pub(super) status: StatusView,
    pub(super) admin: String,
}

/// Why there is no leader.
#[derive(Debug)]
struct NoLeader {
    reason: anyhow::Error,
    /// Whether a leader may be elected soon, so that it makes sense to ask again.
    passes: bool,
}

/// Queries all addresses concurrently, and then the other members that these nodes know. Takes at
/// most 4 s.
pub(super) fn ask_all(admin: &[String]) -> Vec<NodeAnswer> {
    let agent = agent(PATIENCE);
    let mut answers = ask_each(&agent, without_trailing_comma(admin));
    let others = others(&answers);
    answers.extend(ask_each(&agent, &others));
    answers
}

/// Admin addresses of members that have not been asked.
fn others(answers: &[NodeAnswer]) -> Vec<String> {
    let answered: BTreeSet<u64> = statuses(answers).map(|(_, status)| status.id).collect();
    let members = statuses(answers).flat_map(|(_, status)| &status.members);
    let known =
        members.filter(|member| !answered.contains(&member.id)).filter_map(|it| Some((it.id, it.admin.clone()?)));
    let known: BTreeMap<u64, String> = known.collect();
    known.into_values().filter(|admin| answers.iter().all(|answer| answer.admin != *admin)).collect()
}

/// The cluster's status from the first node that answers.
///
/// # Errors
/// No node answers.
pub(super) fn cluster_of(admin: &[String]) -> Result<ClusterView> {
    let (agent, mut reasons) = (agent(PATIENCE), Vec::new());
    for address in without_trailing_comma(admin) {
        match get(&agent, address, "cluster") {
            Ok(cluster) => return Ok(cluster),
            Err(reason) => reasons.push(format!("{address}: {reason}")),
        }
    }
    Err(nobody_answered(&reasons))
}

fn ask_each(agent: &Agent, admin: &[String]) -> Vec<NodeAnswer> {
    thread::scope(|scope| {
        let asking: Vec<_> = admin.iter().map(|address| scope.spawn(|| get(agent, address, "status"))).collect();
        let outcomes = asking
            .into_iter()
            .map(|thread| thread.join().unwrap_or_else(|_| Err("internal error: the request failed".to_owned())));
        admin
            .iter()
            .zip(outcomes)
            .map(|(address, outcome)| NodeAnswer {
                admin: address.clone(),
                outcome: outcome.map_or_else(|error| NodeOutcome::Failure { error }, NodeOutcome::Status),
            })
            .collect()
    })
}

/// The nodes that answered, with their addresses.
pub(super) fn statuses(answers: &[NodeAnswer]) -> impl Iterator<Item = (&str, &StatusView)> {
    answers.iter().filter_map(|answer| match &answer.outcome {
        NodeOutcome::Status(status) => Some((answer.admin.as_str(), status)),
        NodeOutcome::Failure { .. } => None,
    })
}

/// The leader. During an election, waits for its result.
///
/// # Errors
/// No node answers, the nodes belong to different clusters, there is no leader, or it can't be
/// reached.
pub(super) fn find_leader(admin: &[String]) -> Result<LeaderStatus> {
    let begun = Instant::now();
    loop {
        match leader_of(ask_all(admin)) {
            Ok(leader) => return Ok(leader),
            Err(NoLeader { passes: true, .. }) if begun.elapsed() < ELECTION => thread::sleep(RETRY_PAUSE),
            Err(NoLeader { reason, .. }) => return Err(reason),
        }
    }
}

fn leader_of(mut answers: Vec<NodeAnswer>) -> Result<LeaderStatus, NoLeader> {
    let never = |reason| NoLeader { reason, passes: false };
    let not_yet = |reason| NoLeader { reason, passes: true };
    some_answered(&answers).and_then(|()| of_one_cluster(&answers)).map_err(never)?;
    if let Some(reason) = lack_of_majority(&answers) {
        return Err(not_yet(reason));
    }
    let known = statuses(&answers).filter_map(|(_, status)| Some((status.term, status.leader?))).max();
    let Some((_, leader)) = known else {
        let advice = Advice("wait for an election, and check `ukehi status`");
        return Err(not_yet(anyhow!("no node knows a leader").context(advice)));
    };
    let is_leader = |answer: &NodeAnswer| matches!(&answer.outcome, NodeOutcome::Status(status) if status.id == leader);
    if let Some(at) = answers.iter().position(is_leader)
        && let NodeAnswer { admin, outcome: NodeOutcome::Status(status) } = answers.swap_remove(at)
    {
        return Ok(LeaderStatus { status, admin });
    }
    let silent: Vec<_> = failures(&answers).collect();
    if silent.is_empty() {
        let asked: Vec<_> = answers.iter().map(|answer| answer.admin.as_str()).collect();
        let reason = anyhow!("node {leader} leads, and its admin address is not among {}", asked.join(", "));
        return Err(never(reason.context(Advice("set --admin to the addresses of all nodes"))));
    }
    let advice = Advice("try again: if a majority of the nodes runs, another one leads within a second");
    Err(not_yet(anyhow!("node {leader} led, and does not answer ({})", silent.join("; ")).context(advice)))
}

/// Fails if no node has answered.
pub(super) fn some_answered(answers: &[NodeAnswer]) -> Result<()> {
    if statuses(answers).next().is_some() {
        return Ok(());
    }
    Err(nobody_answered(&failures(answers).collect::<Vec<_>>()))
}

fn nobody_answered(reasons: &[String]) -> anyhow::Error {
    let advice = Advice("set --admin to the admin addresses of running nodes");
    anyhow!("no node answered ({})", reasons.join("; ")).context(advice)
}

/// The addresses that did not answer, each with its error.
pub(super) fn failures(answers: &[NodeAnswer]) -> impl Iterator<Item = String> {
    answers.iter().filter_map(|answer| match &answer.outcome {
        NodeOutcome::Failure { error } => Some(format!("{}: {error}", answer.admin)),
        NodeOutcome::Status(_) => None,
    })
}

/// Fails if the nodes belong to different clusters.
pub(super) fn of_one_cluster(answers: &[NodeAnswer]) -> Result<()> {
    let mut clusters: BTreeMap<(&str, &str), Vec<String>> = BTreeMap::new();
    for (admin, status) in statuses(answers).filter(|(_, status)| status.is_founded()) {
        let members = clusters.entry((&status.cluster, &status.cluster_id)).or_default();
        members.push(format!("node {} at {admin}", status.id));
    }
    if clusters.len() < 2 {
        return Ok(());
    }
    let each = clusters.iter().map(|((name, id), nodes)| format!("'{name}' ({id}) has {}", nodes.join(", ")));
    let advice = Advice(
        "set --admin to the nodes of one cluster. To move a node to another cluster, start it with --join and an \
         empty data directory",
    );
    Err(anyhow!("these nodes are of different clusters: {}", each.collect::<Vec<_>>().join("; ")).context(advice))
}

/// The nodes without which no leader can be elected, as an error.
fn lack_of_majority(answers: &[NodeAnswer]) -> Option<anyhow::Error> {
    let mut awaited: BTreeSet<u64> = BTreeSet::new();
    for (_, status) in statuses(answers) {
        if status.leader.is_some() {
            return None;
        }
        awaited.extend(&status.awaited);
    }
    // A recovery is no remedy for nodes that run, nor for those without data.
    let all = || statuses(answers).map(|(_, status)| status);
    if all().any(|status| awaited.contains(&status.id)) || !awaited.is_empty() && !all().any(StatusView::is_founded) {
        let verdict = ClusterHealth::of_answers(all())?;
        return Some(anyhow!("the cluster has no majority, and no leader. {}", verdict.detail));
    }
    let names: Vec<_> = awaited.iter().map(ToString::to_string).collect();
    let advice = Advice(
        "check whether they run and can be reached, and start them with their disks. Only if these are lost for good, \
         see `ukehi recover --help`",
    );
    let witness = crate::admin::witness::why_no_leader(statuses(answers).map(|(_, status)| status));
    if let Some(reason) = witness.filter(|_| !names.is_empty()) {
        return Some(anyhow!("the cluster has no leader. {reason}").context(advice));
    }
    (!names.is_empty())
        .then(|| anyhow!("the cluster has no majority, and no leader: waits for node {}", names.join(", ")))
        .map(|error| error.context(advice))
}

/// Requests a path from an admin port.
pub(super) fn get<T: DeserializeOwned>(agent: &Agent, address: &str, path: &str) -> Result<T, String> {
    let asked = agent.get(url(address, path)).call();
    let failure = |error| if is_for_clients(address) { FOR_CLIENTS.to_owned() } else { in_words(&error) };
    let mut response = asked.map_err(failure)?;
    let code = response.status();
    let body =
        response.body_mut().with_config().limit(ANSWER_BYTES).read_to_string().map_err(|error| in_words(&error))?;
    if !code.is_success() {
        return Err(reason(&body).unwrap_or_else(|| format!("answered {code}: check that this is a node's admin port")));
    }
    serde_json::from_str(&body).map_err(|error| format!("no {path} came: {error}. Is this the admin port of a node?"))
}

/// Whether the port speaks Redis' protocol, since the ports of a node are easily confused.
fn is_for_clients(address: &str) -> bool {
    let answer = || {
        let address = address.to_socket_addrs()?.next().ok_or(io::ErrorKind::NotFound)?;
        let mut connection = TcpStream::connect_timeout(&address, PROBE_TIMEOUT)?;
        connection.set_read_timeout(Some(PROBE_TIMEOUT))?;
        connection.write_all(b"PING\r\n")?;
        let mut first = [0];
        connection.read_exact(&mut first)?;
        io::Result::Ok(first[0])
    };
    matches!(answer(), Ok(b'+' | b'-'))
}

/// The error in the body of a response.
pub(super) fn reason(body: &str) -> Option<String> {
    Some(serde_json::from_str::<serde_json::Value>(body).ok()?.get("error")?.as_str()?.to_owned())
}

pub(super) fn in_words(error: &ureq::Error) -> String {
    match error {
        ureq::Error::Timeout(_) => "no answer in time".to_owned(),
        ureq::Error::Io(error) if error.kind() == std::io::ErrorKind::ConnectionRefused => {
            "connection refused: is the node running?".to_owned()
        }
        ureq::Error::Protocol(_) => "no HTTP came: is this the admin port of a node?".to_owned(),
        ureq::Error::Io(error) => HandshakeError::of(error).map_or_else(|| error.to_string(), |tls| tls.to_string()),
        error => error.to_string(),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::net::TcpListener;

    use super::*;
    use crate::admin::{MemberRoleView, MemberView, PeerView, RoleView, StatesView};

    /// A node of a cluster of three whose leader is node 1.
    pub(crate) fn status(id: u64, role: RoleView) -> StatusView {
        let peers = [1, 2, 3]
            .into_iter()
            .filter(|peer| *peer != id)
            .map(|id| PeerView { id, match_index: 7 * (id - 1), silent_ms: 12, suspicion: 0.0, failed: id == 3 })
            .collect();
        let (version, cluster, engine) = ("0.1.0".to_owned(), "dev".to_owned(), "wasm".to_owned());
        StatusView {
            id,
            role,
            term: 4,
            leader: Some(1),
            commit: 14,
            applied: 14,
            last: 14,
            config: 0,
            feature_level: 1,
            cluster_id: "07".to_owned(),
            members: Vec::new(),
            unnamed_peers: Vec::new(),
            removed: false,
            peers,
            durable: 14,
            log_bytes: 0,
            memory_limit: None,
            memory_needed: 0,
            first: 1,
            snapshot: None,
            snapshot_under_way: false,
            returning: false,
            awaited: Vec::new(),
            read_only: None,
            encryption: None,
            states: StatesView::default(),
            clock_skew_ms: 0,
            witness: None,
            certificate: None,
            clients: None,
            sessions: 0,
            version,
            git_commit: None,
            cluster,
            engine,
            transfer_to: None,
            has_lease: false,
            disk_waits_ms: 0,
            disk_full: false,
        }
    }

    pub(in crate::cli) fn answer(admin: &str, status: StatusView) -> NodeAnswer {
        NodeAnswer { admin: admin.to_owned(), outcome: NodeOutcome::Status(status) }
    }

    pub(in crate::cli) fn silence(admin: &str) -> NodeAnswer {
        NodeAnswer { admin: admin.to_owned(), outcome: NodeOutcome::Failure { error: "no answer in time".to_owned() } }
    }

    /// Starts an admin port that sends these responses in turn, and returns its address.
    pub(in crate::cli) fn answering(answers: Vec<(&'static str, String)>) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").expect("loopback has free ports");
        let address = listener.local_addr().expect("it is bound").to_string();
        thread::spawn(move || {
            for (code, body) in answers {
                let (mut connection, _) = listener.accept().expect("somebody asks");
                let mut request = Vec::new();
                while !(request.ends_with(b"}") || request.starts_with(b"GET") && request.ends_with(b"\r\n\r\n")) {
                    let mut more = [0; 1024];
                    let count = connection.read(&mut more).expect("it sends its request");
                    request.extend_from_slice(&more[..count]);
                }
                let head = format!("HTTP/1.1 {code}\r\ncontent-type: application/json\r\nconnection: close");
                write!(connection, "{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len())
                    .expect("it waits for the answer");
            }
        });
        address
    }

    #[test]
    fn the_port_for_clients_is_recognised() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("loopback has free ports");
        let address = listener.local_addr().expect("it is bound").to_string();
        thread::spawn(move || {
            for connection in listener.incoming() {
                let (mut connection, mut came) = (connection.expect("somebody asks"), [0; 6]);
                connection.read_exact(&mut came).expect("it sends something");
                // Like a node's port for clients, this one does not reply to HTTP.
                if came == *b"PING\r\n" {
                    connection.write_all(b"+PONG\r\n").expect("it waits for the answer");
                }
            }
        });
        let answers = ask_all(&[address]);
        assert!(matches!(&answers[0].outcome, NodeOutcome::Failure { error } if error == FOR_CLIENTS));
    }

    #[test]
    fn all_nodes_are_queried_and_each_error_has_a_text() {
        let well = serde_json::to_string(&status(1, RoleView::Leader)).expect("a status is JSON");
        let stuck = r#"{"error":"the node is shutting down"}"#.to_owned();
        let away = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let addresses = [
            answering(vec![("200 OK", well)]),
            answering(vec![("503 Service Unavailable", stuck)]),
            answering(vec![("200 OK", "<html>".to_owned())]),
            away,
        ];
        let told: Vec<_> = ask_each(&agent(Duration::from_secs(60)), &addresses)
            .into_iter()
            .chain(ask_all(&[silent.local_addr().unwrap().to_string()]))
            .map(|answer| match answer.outcome {
                NodeOutcome::Status(status) => status.role.to_string(),
                NodeOutcome::Failure { error } => error,
            })
            .collect();
        assert_eq!(told[..2], ["leader", "the node is shutting down"]);
        assert!(told[2].ends_with("Is this the admin port of a node?"), "{}", told[2]);
        assert_eq!(told[3..], ["connection refused: is the node running?", "no answer in time"]);
    }

    #[test]
    fn nodes_are_queried_concurrently() {
        let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").expect("loopback has free ports"));
        let addresses = listeners.each_ref().map(|listener| listener.local_addr().expect("it is bound").to_string());
        // Neither answers before both have been asked.
        thread::spawn(move || {
            for (mut connection, _) in listeners.map(|listener| listener.accept().expect("somebody asks")) {
                let mut request = Vec::new();
                while !request.ends_with(b"\r\n\r\n") {
                    let mut byte = [0];
                    connection.read_exact(&mut byte).expect("it sends its request");
                    request.extend(byte);
                }
                let body = serde_json::to_string(&status(1, RoleView::Leader)).expect("a status is JSON");
                let head = "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\nconnection: close";
                write!(connection, "{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len()).expect("it waits");
            }
        });
        assert_eq!(statuses(&ask_each(&agent(Duration::from_secs(60)), &addresses)).count(), 2);
    }

    #[test]
    fn the_other_members_are_found_from_one_address() {
        let member = |id, admin: &str| MemberView {
            id,
            address: format!("h{id}:1"),
            admin: Some(admin.to_owned()),
            role: MemberRoleView::Voter,
        };
        let answer = |id, members| serde_json::to_string(&StatusView { members, ..status(id, RoleView::Follower) });
        let third = answering(vec![("200 OK", answer(3, Vec::new()).unwrap())]);
        let away = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
        let members = vec![member(1, "one's own"), member(2, &away), member(3, &third)];
        let first = answering(vec![("200 OK", answer(1, members).unwrap())]);
        // The second node is listed but down, and is not queried again.
        let told: Vec<_> = ask_all(&[first.clone(), away.clone()]).into_iter().map(|answer| answer.admin).collect();
        assert_eq!(told, [first, away, third]);
    }

    #[test]
    fn a_missing_leader_is_temporary_or_permanent() {
        let followers =
            || vec![answer("b:2", status(2, RoleView::Follower)), answer("c:3", status(3, RoleView::Follower))];
        let with = |more| followers().into_iter().chain([more]).collect();
        let leaderless = StatusView { leader: None, awaited: vec![1, 3], ..status(2, RoleView::PreCandidate) };
        let foreign = StatusView { cluster_id: "08".to_owned(), ..status(1, RoleView::Leader) };
        for (answers, passes, words) in [
            (followers(), false, "node 1 leads, and its admin address is not among b:2, c:3"),
            (with(silence("a:1")), true, "node 1 led, and does not answer (a:1: no answer in time)"),
            (with(answer("x:1", foreign)), false, "'dev' (07) has node 2 at b:2, node 3 at c:3; 'dev' (08) has node 1"),
            (vec![answer("b:2", leaderless)], true, "the cluster has no majority, and no leader: waits for node 1, 3"),
            (vec![silence("a:1")], false, "no node answered (a:1: no answer in time)"),
        ] {
            let none = leader_of(answers).expect_err(words);
            assert!(format!("{:#}", none.reason).contains(words), "{words}: {:#}", none.reason);
            assert_eq!(none.passes, passes, "{words}");
        }
        let leader = leader_of(with(answer("a:1", status(1, RoleView::Leader)))).expect("it answers");
        assert_eq!(leader.admin, "a:1");
    }

    #[test]
    fn nodes_that_run_are_not_given_up() {
        let waits = |id, other| StatusView { leader: None, awaited: vec![other], ..status(id, RoleView::PreCandidate) };
        let none = leader_of(vec![answer("a:1", waits(1, 2)), answer("b:2", waits(2, 1))]).expect_err("they are apart");
        let said = format!("{:#}", none.reason);
        assert!(said.contains("probably the network") && !said.contains("recover"), "{said}");
    }

    #[test]
    fn a_node_without_a_cluster_matches_any_cluster() {
        let joining_node = StatusView { cluster_id: "00".to_owned(), ..status(4, RoleView::Learner) };
        of_one_cluster(&[answer("a:1", status(1, RoleView::Leader)), answer("d:4", joining_node)])
            .expect("one cluster");
    }
}
