//! Tests of the handshake, and of its encoding.

use super::*;

/// An introduction with the given fields, for tests of invalid ones.
pub(in crate::transport) fn hello_of(version: u16, cluster: &str, sender: u64, receiver: u64) -> Vec<u8> {
    let mut bytes = hello(
        &LocalIdentity { cluster, id: NodeId(sender), address: "", ..DIALLER },
        NodeId(receiver),
        ConnectionPurpose::Main,
    );
    bytes.truncate(bytes.len() - 4);
    bytes[8..10].copy_from_slice(&version.to_le_bytes());
    sealed(bytes)
}

/// Node 1 of cluster "a", whose log is not encrypted.
const DIALLER: LocalIdentity<'_> = LocalIdentity {
    cluster: "a",
    id: NodeId(1),
    address: "h:1",
    admin: "",
    sealed: false,
    cluster_id: ClusterId::NONE,
};

/// Performs the accepting side of a handshake.
async fn welcome(
    stream: &mut tokio::io::DuplexStream,
    own: &LocalIdentity<'_>,
    admits: impl Fn(NodeId) -> Result<(), Refusal>,
) -> Result<PeerIdentity, CloseReason> {
    let outcome = listen(stream, own, admits).await;
    answer(stream, own, outcome).await
}

/// Performs a handshake: `dialler` dials node 2, and `own` answers, with these peers.
async fn meet(
    dialler: &LocalIdentity<'_>,
    own: &LocalIdentity<'_>,
    peers: &[u64],
) -> (Result<String, CloseReason>, Result<PeerIdentity, CloseReason>) {
    let (mut dialling, mut accepting) = tokio::io::duplex(1024);
    tokio::join!(
        introduce(&mut dialling, dialler, NodeId(2), ConnectionPurpose::Bulk),
        welcome(&mut accepting, own, |node| peers.contains(&node.0).then_some(()).ok_or(Refusal::UnknownNode)),
    )
}

#[test]
fn the_encoding_matches_the_documentation() {
    let hello = hello(
        &LocalIdentity { cluster: "dev", cluster_id: ClusterId([7; 16]), sealed: true, ..DIALLER },
        NodeId(2),
        ConnectionPurpose::Bulk,
    );
    let start = *b"ukehi/p\n\x04\0\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x01\x01";
    assert_eq!(hello[..52], [&start[..], &[7; 16], b"\x03dev\x03h:1"].concat());
    assert_eq!(hello[52..], crc32fast::hash(&hello[..52]).to_le_bytes());
    let reply = reply(0, NodeId(2), "h:8");
    assert_eq!(reply[..23], *b"ukehi/p\n\x04\0\0\x02\0\0\0\0\0\0\0\x03h:8");
    assert_eq!(reply[23..], crc32fast::hash(&reply[..23]).to_le_bytes());
}

/// The tests of `js/` read this file too.
#[test]
fn the_encoding_matches_other_implementations() {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../js/test/wire.txt");
    let golden = std::fs::read_to_string(file).expect("the file is there");
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let mut frame = bytes::BytesMut::new();
    super::super::frame::encode(b"abc", &mut frame);
    for (name, bytes) in [
        ("hello", hello(&LocalIdentity { cluster: "dev", ..DIALLER }, NodeId(2), ConnectionPurpose::Main)),
        ("accepted", reply(ACCEPTED, NodeId(2), "")),
        ("accepted-with-admin", reply(ACCEPTED, NodeId(2), "h:8")),
        ("another-cluster", reply(Refusal::WrongCluster.code(), NodeId(2), "")),
        ("frame-abc", frame.to_vec()),
    ] {
        assert!(golden.contains(&format!("\n{name} {}\n", hex(&bytes))), "{name} is {}", hex(&bytes));
    }
}

#[tokio::test]
async fn clients_of_other_protocols_receive_a_hint() {
    for (request, answer) in [("GET /status HTTP/1.1\r\n\r\n", "HTTP/1.1 400"), ("*1\r\n$4\r\nPING\r\n", "-ERR ")] {
        let (mut stranger, mut accepting) = tokio::io::duplex(1024);
        stranger.write_all(request.as_bytes()).await.expect("there is room");
        let outcome = welcome(&mut accepting, &DIALLER, |_| Ok(())).await;
        assert!(matches!(outcome, Err(CloseReason::Garbage)), "{outcome:?}");
        drop(accepting);
        let mut told = String::new();
        stranger.read_to_string(&mut told).await.expect("it is text");
        assert!(told.starts_with(answer) && told.contains("for the other nodes of the cluster"), "{told}");
    }
}

#[tokio::test]
async fn clusters_of_the_same_name_are_distinguished_by_their_ids() {
    let of = |id| LocalIdentity { cluster_id: ClusterId([id; 16]), ..DIALLER };
    for (dialler, acceptor, are_one) in [(1, 1, true), (0, 1, true), (1, 0, true), (1, 2, false)] {
        let (_, guest) = meet(&of(dialler), &LocalIdentity { id: NodeId(2), ..of(acceptor) }, &[1]).await;
        assert_eq!(guest.is_ok(), are_one, "{dialler} and {acceptor}");
    }
}

#[tokio::test]
async fn both_sides_learn_the_outcome_and_its_reason() {
    let acceptor = |cluster, id| LocalIdentity { cluster, id: NodeId(id), address: "h:2", admin: "h:8", ..DIALLER };
    let (dialler, guest) = meet(&DIALLER, &acceptor("a", 2), &[1, 3]).await;
    assert_eq!(dialler.expect("let in"), "h:8", "where operators ask it");
    assert_eq!(
        guest.expect("welcome"),
        PeerIdentity {
            id: NodeId(1),
            address: "h:1".to_owned(),
            purpose: ConnectionPurpose::Bulk,
            cluster: ClusterId::NONE
        }
    );
    for (cluster, own, peers, reason, said) in [
        ("b", 2, vec![1], "wrong_cluster", "node 2 answered and refused: it belongs to another cluster"),
        ("a", 3, vec![1], "wrong_node", "node 3 answered and refused: the connection was meant for another node"),
        (
            "a",
            2,
            vec![3],
            "unknown_node",
            "node 2 answered and refused: the node does not know this one, and has too many connections to \
             unknown nodes",
        ),
    ] {
        let (dialler, acceptor) = meet(&DIALLER, &acceptor(cluster, own), &peers).await;
        let (dialler, acceptor) = (dialler.expect_err("refused"), acceptor.expect_err("refuses"));
        assert_eq!(acceptor.reason(), reason);
        assert_eq!(dialler.reason(), format!("refused_{reason}"));
        assert!(dialler.to_string().starts_with(said), "{dialler}");
    }
}

#[tokio::test]
async fn nodes_with_and_without_encryption_refuse_each_other() {
    let acceptor = |sealed| LocalIdentity { id: NodeId(2), address: "h:2", sealed, ..DIALLER };
    for sealed in [false, true] {
        let (ours, theirs) = (LocalIdentity { sealed, ..DIALLER }, acceptor(!sealed));
        let (dialler, guest) = meet(&ours, &theirs, &[1]).await;
        let (dialler, guest) = (dialler.expect_err("refused"), guest.expect_err("refuses"));
        assert_eq!((dialler.reason(), guest.reason()), ("refused_encryption", "encryption"));
        let (seals, seals_not) =
            ("it encrypts its log, and this node does not", "it does not encrypt its log, and this node does");
        let (told, tells) = if sealed { (seals_not, seals) } else { (seals, seals_not) };
        assert!(
            dialler.to_string().starts_with(&format!("node 2 answered and refused: {told}. Encrypt the logs")),
            "{dialler}"
        );
        assert!(guest.to_string().starts_with(&format!("refused node 1: {tells}. Encrypt the logs")), "{guest}");

        let (dialler, guest) = meet(&ours, &acceptor(sealed), &[1]).await;
        assert!(dialler.is_ok() && guest.is_ok(), "two of a kind");
    }
}

#[tokio::test]
async fn a_peer_of_another_version_learns_ours() {
    let (mut dialling, mut accepting) = tokio::io::duplex(1024);
    dialling.write_all(&hello_of(7, "a", 1, 2)).await.unwrap();
    let close =
        welcome(&mut accepting, &LocalIdentity { id: NodeId(2), ..DIALLER }, |_| Ok(())).await.expect_err("refused");
    assert_eq!(close.reason(), "version");
    let mut answer = [0; 24];
    dialling.read_exact(&mut answer).await.unwrap();
    assert_eq!(answer[..], reply(Refusal::Version.code(), NodeId(2), ""));
}

#[tokio::test]
async fn a_flipped_bit_in_an_introduction_is_detected() {
    let good = hello(&DIALLER, NodeId(2), ConnectionPurpose::Main);
    for at in (0..good.len()).filter(|at| ![8, 9].contains(at)) {
        let mut bytes = good.clone();
        bytes[at] ^= 1;
        let (mut dialling, mut accepting) = tokio::io::duplex(1024);
        dialling.write_all(&bytes).await.unwrap();
        dialling.shutdown().await.unwrap();
        let close = welcome(&mut accepting, &LocalIdentity { id: NodeId(2), ..DIALLER }, |_| Ok(()))
            .await
            .expect_err("damaged");
        assert!(["garbage", "ended_in_handshake"].contains(&close.reason()), "byte {at}: {}", close.reason());
    }
}
