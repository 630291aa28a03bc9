//! Attackers that can reach every port, and the limits of their impact.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use redis::Commands as _;
use ukehi_harness::certificates::Certificates;
use ukehi_harness::process::{Processes, many_connections, memory, wait_until};
use ukehi_harness::timeouts::Timeouts;

use super::attacker::forge;

/// The facts that no attack may change.
#[derive(Debug, PartialEq)]
struct ClusterFacts {
    leader: u64,
    term: u64,
    members: usize,
    value: String,
}

fn standing(cluster: &Processes) -> ClusterFacts {
    let leader = cluster.leader();
    let status = cluster.node(leader).awaited_status();
    let value = cluster.node(leader).connect().get("kept").expect("it serves");
    ClusterFacts { leader, term: status.term, members: status.members.len(), value }
}

/// Kills node 1 or 2, and returns its id. Nobody can pose as a member that answers.
fn kill_a_follower(cluster: &mut Processes) -> u64 {
    let follower = if cluster.leader() == 1 { 2 } else { 1 };
    cluster.kill(follower);
    follower
}

#[test]
fn forged_messages_require_the_nodes_certificate() {
    let mut cluster = Processes::start_secured(3, &[]);
    cluster.node(1).connect().set::<_, _, ()>("kept", "as it was").expect("it serves");
    let follower = kill_a_follower(&mut cluster);
    let name = format!("node-{follower}");
    let certificates = cluster.certificates();
    let before = standing(&cluster);
    let directory = tempfile::tempdir().expect("a directory");
    let made =
        |name: &str, cluster: &str, days| Certificates::create(&directory.path().join(name), cluster, 1..=3, days);
    let [strangers, other_cluster] = [made("strangers", "ukehi", 365), made("other", "staging", 365)];
    for (attacker, tls) in [
        ("without a certificate", None),
        ("with one of another authority", Some(strangers.open(&name))),
        ("with one of another cluster", Some(other_cluster.open(&name))),
        ("with that of another node", Some(certificates.open("node-3"))),
        ("with an operator's", Some(certificates.open("operator"))),
    ] {
        assert_eq!(forge(&cluster, follower, tls), 0, "{attacker}, somebody was let in");
        assert_eq!(standing(&cluster), before, "{attacker}");
    }

    // As a control, the same messages succeed against a cluster without TLS: they delete its keys
    // and depose its leader.
    let mut open = Processes::start(3);
    open.node(1).connect().set::<_, _, ()>("kept", "as it was").expect("it serves");
    let follower = kill_a_follower(&mut open);
    // A busy machine may not connect the attacker before its time is over.
    wait_until("anybody is let in, and deletes the keys", || {
        let is_let_in = forge(&open, follower, None) > 0;
        let kept: Option<String> = open.node(open.leader()).connect().get("kept").ok()?;
        (is_let_in && kept.is_none()).then_some(())
    });
    assert!(open.node(open.leader()).awaited_status().term >= 1_000, "the other attack would have worked, too");
}

/// More connections than a node accepts at the same time.
const CONNECTIONS: usize = 1500;

/// The maximum memory in bytes that an attack may cost a node.
const MEMORY: u64 = 100 << 20;

#[test]
fn floods_before_the_handshake_are_harmless() {
    let _turn = many_connections();
    let cluster = Processes::prepare(3, &[]).with(Timeouts::VeryLong).secured().started();
    cluster.node(1).connect().set::<_, _, ()>("kept", "as it was").expect("it serves");
    let before = standing(&cluster);
    let leader = cluster.node(before.leader);
    let memory_before = memory(cluster.pid(leader.id), "VmRSS").expect("there is /proc");
    for port in [leader.listen, leader.client, leader.admin] {
        for bytes in [unfinished_hello(), vec![0x16; 1 << 20], b"GET / HTTP/1.1\r\n".repeat(10_000), Vec::new()] {
            let flood: Vec<_> = (0..CONNECTIONS / 4).filter_map(|_| attack(port, &bytes)).collect();
            assert!(!flood.is_empty(), "the port is open");
            leader.connect().set::<_, _, ()>("during", 1).expect("it serves while the flood is connected");
        }
    }
    let peak = memory(cluster.pid(leader.id), "VmHWM").expect("there is /proc");
    println!("the floods took {} MiB", peak.saturating_sub(memory_before) >> 20);
    assert!(peak < memory_before + MEMORY, "{} MiB more", (peak - memory_before) >> 20);
    assert_eq!(standing(&cluster), before);
}

/// The start of a TLS handshake whose first message declares the maximum length and never ends.
fn unfinished_hello() -> Vec<u8> {
    const RECORD: usize = 16 << 10;
    let mut message = vec![1, 0, 0xff, 0xff, 3, 3];
    message.resize(4 * RECORD - 100, 0);
    let record = |part: &[u8]| {
        let length = u16::try_from(part.len()).expect("a record is short").to_be_bytes();
        [&[0x16, 3, 1], &length[..], part].concat()
    };
    message.chunks(RECORD).flat_map(record).collect()
}

/// Connects, sends as much as the socket accepts at once, and stays connected.
fn attack(port: SocketAddr, bytes: &[u8]) -> Option<TcpStream> {
    let mut stream = TcpStream::connect_timeout(&port, Duration::from_secs(1)).ok()?;
    stream.set_nonblocking(true).ok()?;
    let _ = stream.write(bytes); // the connection may already be closed
    let _ = stream.read(&mut [0; 64]);
    Some(stream)
}
