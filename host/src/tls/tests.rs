//! Certificate files, and which connections they allow.

use std::fs;
use std::path::Path;
use std::time::Instant;

use tokio::net::TcpListener;

use super::*;

/// The deadline for events. Only a failing test reaches it.
const PATIENCE: Duration = Duration::from_secs(60);

const NODE_1: NodeId = NodeId(1);
const NODE_2: NodeId = NodeId(2);

/// An authority with certificates for nodes 1 and 2 and an operator.
pub(super) fn certificates(cluster: &str, days: u32) -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("a directory");
    let nodes = [NODE_1, NODE_2].map(|id| (id, vec!["db.example".to_owned(), "10.0.0.1".to_owned()])).to_vec();
    let wanted = NewCertificates { cluster: cluster.to_owned(), nodes, days, ..NewCertificates::default() };
    wanted.create(dir.path()).expect("the directory is new");
    dir
}

fn files(dir: &Path, owner: &str) -> TlsFiles {
    TlsFiles { ca: dir.join("ca.pem"), cert: dir.join(format!("{owner}.pem")), key: dir.join(format!("{owner}.key")) }
}

pub(super) fn open(dir: &tempfile::TempDir, owner: &str) -> Tls {
    Tls::open(files(dir.path(), owner)).expect("they are good")
}

/// Waits until certificates that are valid for zero days have expired.
fn expired(dir: &Path, owner: &str) -> TlsError {
    let deadline = Instant::now() + PATIENCE;
    loop {
        match Tls::open(files(dir, owner)) {
            Err(error) => return error,
            Ok(_) => assert!(Instant::now() < deadline, "it never expires"),
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn certificates_are_created_once_extended_and_renewed() {
    let dir = certificates("prod", 365);
    let read = |name: &str| fs::read(dir.path().join(name)).expect("it is there");
    #[cfg(unix)]
    for name in ["ca.key", "node-1.key", "node-2.key", "operator.key"] {
        let mode = std::os::unix::fs::MetadataExt::mode(&fs::metadata(dir.path().join(name)).expect("it is there"));
        assert_eq!(mode & 0o7777, 0o600, "{name}");
    }
    let before = read("node-1.pem");
    let wanted = NewCertificates { cluster: "prod".to_owned(), operators: Vec::new(), ..NewCertificates::default() };
    let again = |id| NewCertificates { nodes: vec![(NodeId(id), vec!["::1".to_owned()])], ..wanted.clone() };
    let error = again(1).create(dir.path()).expect_err("node 1 has one");
    assert!(matches!(&error, TlsError::Exists(path) if path.ends_with("node-1.pem")), "{error}");
    again(3).create(dir.path()).expect("the same authority signs");
    let other = NewCertificates { cluster: "staging".to_owned(), ..again(4) };
    other.create(dir.path()).expect_err("the authority is another cluster's");
    assert_eq!(read("node-1.pem"), before, "nothing is written over");

    let strange = certificates("staging", 365);
    fs::copy(strange.path().join("node-1.pem"), dir.path().join("strange.pem")).expect("a new file");
    fs::write(dir.path().join("none.pem"), "no certificate").expect("a new file");
    let key = read("node-1.key");
    let renewed = renew_certificates(dir.path(), 700).expect("all is there");
    assert_eq!(renewed.len(), 4);
    assert!(read("strange.pem") == fs::read(strange.path().join("node-1.pem")).expect("it is there"));
    assert_eq!(read("none.pem"), b"no certificate");
    assert!(read("node-1.key") == key && read("node-1.pem") != before);
    for (owner, identity) in [
        ("node-1", "ukehi://prod/node/1"),
        ("node-3", "ukehi://prod/node/3"),
        ("operator", "ukehi://prod/operator/operator"),
    ] {
        let tls = open(&dir, owner);
        assert_eq!(tls.identity().to_string(), identity);
        assert_eq!(tls.holds_for().as_secs() / 86_400, 699);
    }
}

#[test]
fn invalid_files_are_reported_at_the_start() {
    let [dir, other] = [certificates("prod", 365), certificates("prod", 365)];
    let good = files(dir.path(), "node-1");
    let error = |files| Tls::open(files).expect_err("something is wrong").to_string();
    let wrong_ca = TlsFiles { ca: other.path().join("ca.pem"), ..good.clone() };
    assert!(error(wrong_ca).contains("signed by an unknown authority"));
    let wrong_key = TlsFiles { key: dir.path().join("node-2.key"), ..good.clone() };
    assert!(error(wrong_key).contains("does not belong to the certificate"));
    let key_for_certificate = TlsFiles { cert: good.key.clone(), ..good.clone() };
    assert!(error(key_for_certificate).contains("expected certificates in PEM"));
    let certificate_for_key = TlsFiles { key: good.ca.clone(), ..good.clone() };
    #[cfg(unix)]
    assert!(error(certificate_for_key.clone()).contains("other users can read or change"));
    let _ = certificate_for_key;
    let authority = files(dir.path(), "ca");
    assert!(error(authority).contains("expected a URI name such as ukehi://CLUSTER/node/1"));
    let cert = create::sign_for_clients_alone(dir.path(), &Identity::node("prod", NODE_1));
    assert!(error(TlsFiles { cert, ..good.clone() }).contains("that of a node needs serverAuth and clientAuth"));
    let old = certificates("prod", 0);
    assert!(expired(old.path(), "node-1").to_string().contains("it expired"));

    let tls = open(&dir, "node-1");
    tls.check_owner("prod", NODE_1).expect("it is its own");
    let said = tls.check_owner("prod", NODE_2).expect_err("it is another node's").to_string();
    assert!(said.ends_with("ukehi://prod/node/1: expected that of ukehi://prod/node/2"), "{said}");
    tls.check_owner("staging", NODE_1).expect_err("it is another cluster's");
}

/// Connects two sides, and returns the result of each.
async fn meet(
    dialler: &Tls,
    acceptor: &Tls,
    admit: Admit,
) -> (Result<NodeId, HandshakeError>, Result<Option<Identity>, HandshakeError>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("it is bound");
    let accepting = async {
        let (tcp, _) = listener.accept().await.expect("somebody comes");
        let (mut socket, owner) = acceptor.accept(tcp, admit, b"").await?;
        socket.write_all(b"welcome").await.map_err(HandshakeError::Io)?;
        socket.shutdown().await.map_err(HandshakeError::Io)?;
        Ok(owner)
    };
    let dialling = async {
        let (mut socket, answered) = dialler.dial(TcpStream::connect(address).await.expect("it listens")).await?;
        let mut said = String::new();
        // In TLS 1.3, a rejection arrives after the handshake, so only this read fails.
        socket.read_to_string(&mut said).await?;
        if said == "welcome" { Ok(answered) } else { Err(HandshakeError::Ended) }
    };
    tokio::join!(dialling, accepting)
}

#[tokio::test]
async fn only_certificates_of_the_cluster_are_accepted() {
    let (prod, stranger) = (certificates("prod", 365), certificates("prod", 365));
    let [one, two, operator] = ["node-1", "node-2", "operator"].map(|owner| open(&prod, owner));
    for (dialler, admit) in [(&one, Admit::Nodes), (&one, Admit::Members), (&operator, Admit::Members)] {
        let (dialled, accepted) = meet(dialler, &two, admit).await;
        assert_eq!(dialled.expect("welcome"), NODE_2);
        assert_eq!(accepted.expect("welcome").as_ref(), Some(dialler.identity()));
    }
    let (_, refused) = meet(&operator, &two, Admit::Nodes).await;
    let said = refused.expect_err("no node").to_string();
    assert!(said.contains("ukehi://prod/operator/operator: expected a node of cluster prod"), "{said}");
    // An operator can't pass as a node: its certificate is not valid for servers.
    let (dialled, _) = meet(&one, &operator, Admit::Nodes).await;
    assert_eq!(dialled.expect_err("no node").reason(), "tls_distrusted");

    let (dialled, _) = meet(&open(&stranger, "node-1"), &two, Admit::Nodes).await;
    assert_eq!(dialled.expect_err("it trusts another authority").reason(), "tls_unknown_authority");
    // A peer that trusts this node's authority, but has a certificate from another one, is
    // rejected.
    let trusting = TlsFiles { ca: stranger.path().join("both.pem"), ..files(stranger.path(), "node-1") };
    let both = [&stranger, &prod].map(|dir| fs::read(dir.path().join("ca.pem")).expect("it is there")).concat();
    fs::write(&trusting.ca, both).expect("ours");
    let (dialled, accepted) = meet(&Tls::open(trusting).expect("good"), &two, Admit::Anybody).await;
    assert_eq!(accepted.expect_err("unknown here").reason(), "tls_unknown_authority");
    assert!(matches!(dialled.expect_err("refused"), HandshakeError::Refused(_)), "it hears that it was refused");
}

#[tokio::test]
async fn clusters_with_a_common_authority_are_distinguished() {
    let prod = certificates("prod", 365);
    // The same authority signs for another cluster, like that of an organization with several
    // clusters.
    let staging = tempfile::tempdir().expect("a directory");
    create::sign_anything(prod.path(), staging.path(), &Identity::node("staging", NODE_1), EXPIRES_SOON);
    let (_, accepted) = meet(&open(&staging, "node-1"), &open(&prod, "node-2"), Admit::Nodes).await;
    let said = accepted.expect_err("another cluster's").to_string();
    assert!(said.contains("ukehi://staging/node/1: expected a node of cluster prod"), "{said}");
}

#[tokio::test]
async fn an_expired_certificate_is_rejected_for_new_connections() {
    let prod = certificates("prod", 365);
    let two = open(&prod, "node-2");
    // On a busy machine, a certificate may expire before its first use. Then the next one holds for longer.
    let mut lifetimes = [2, 8, 32].map(Duration::from_secs).into_iter();
    let (old, _files) = loop {
        let (brief, lifetime) = (tempfile::tempdir().expect("a directory"), lifetimes.next().expect("one is accepted"));
        create::sign_anything(prod.path(), brief.path(), &Identity::node("prod", NODE_1), lifetime);
        if let Ok(old) = Tls::open(files(brief.path(), "node-1"))
            && meet(&old, &two, Admit::Nodes).await.1.is_ok()
        {
            break (old, brief);
        }
    };
    let deadline = Instant::now() + PATIENCE;
    let refused = loop {
        if let (_, Err(refused)) = meet(&old, &two, Admit::Nodes).await {
            break refused;
        }
        assert!(Instant::now() < deadline, "it never expires");
        tokio::time::sleep(Duration::from_millis(50)).await;
    };
    assert_eq!((refused.reason(), old.holds_for()), ("tls_expired", Duration::ZERO));
}

#[tokio::test]
async fn a_client_without_tls_receives_a_hint_in_the_ports_protocol() {
    let dir = certificates("prod", 365);
    let tls = open(&dir, "node-1");
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let mut client = TcpStream::connect(listener.local_addr().expect("bound")).await.expect("it listens");
    client.write_all(b"PING\r\n").await.expect("sent");
    let (tcp, _) = listener.accept().await.expect("somebody comes");
    let mut said = String::new();
    let (accepted, _) = tokio::join!(tls.accept(tcp, Admit::Anybody, b"-ERR TLS"), async {
        client.read_to_string(&mut said).await.expect("an answer, and the end");
        drop(client);
    });
    assert_eq!((accepted.expect_err("no TLS").reason(), said.as_str()), ("tls_plain", "-ERR TLS"));
}

#[test]
fn changed_files_are_reloaded() {
    let dir = certificates("prod", 10);
    let tls = open(&dir, "node-1");
    let left = || tls.holds_for().as_secs() / 86_400;
    assert_eq!(left(), 9);
    let cert = dir.path().join("node-1.pem");
    fs::remove_file(&cert).expect("ours");
    let nodes = vec![(NODE_1, vec!["::1".to_owned()])];
    fs::remove_file(dir.path().join("node-1.key")).expect("ours");
    let wanted = NewCertificates { cluster: "prod".to_owned(), nodes, operators: Vec::new(), days: 100 };
    wanted.create(dir.path()).expect("there is none now");
    let deadline = Instant::now() + PATIENCE;
    while left() != 99 {
        assert!(Instant::now() < deadline, "the new certificate is not used");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// The end of a TLS connection is noticed even if its last data is never read.
#[tokio::test]
async fn the_end_of_a_connection_is_noticed_behind_unread_data() {
    let dir = certificates("prod", 365);
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let (one, two) = (open(&dir, "node-1"), open(&dir, "node-2"));
    let accepting = async { two.accept(listener.accept().await.expect("somebody comes").0, Admit::Nodes, b"").await };
    let tcp = TcpStream::connect(listener.local_addr().expect("it is bound")).await.expect("it listens");
    let (dialled, accepted) = tokio::join!(one.dial(tcp), accepting);
    let ((mut left, _), (right, _)) = (dialled.expect("welcome"), accepted.expect("welcome"));
    left.write_all(b"more").await.expect("it is sent");
    left.flush().await.expect("it is sent");
    right.tcp().readable().await.expect("it has come");
    timeout(Duration::from_millis(20), right.ended()).await.expect_err("it has not ended");
    left.shutdown().await.expect("it says so");
    drop(left);
    timeout(PATIENCE, right.ended()).await.expect("it is noticed").expect("it ended in order");
}
