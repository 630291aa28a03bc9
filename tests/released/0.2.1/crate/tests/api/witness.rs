//! Two nodes and a witness: in memory, of the program's own, and at an HTTP server.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use amaters_cluster::witness::{
    DEFAULT_DELAY, MAX_DELAY, MemoryWitness, WitnessError, WitnessObject, WitnessState, WitnessStatus, WriteOutcome,
    witness_metrics,
};
use amaters_cluster::{EngineKind, MemoryNetwork, NodeId, RaftNode, Witness};
use amaters_cluster_core::witness::{WitnessId, WitnessRecord};
use pollster::block_on;
use ukehi_witness::{OpenError, RemoteWitness, WitnessUrl};

use crate::{builder, config, reads, released, retry, start, wait_for};

/// A witness of the program's own.
struct Own(MemoryWitness);

impl Witness for Own {
    async fn read(&self) -> Result<Option<WitnessObject>, WitnessError> {
        Ok(self.0.read().await?.map(|it| WitnessObject { version: it.version, bytes: it.bytes }))
    }

    async fn write(&self, replaces: Option<&str>, bytes: &[u8]) -> Result<WriteOutcome, WitnessError> {
        self.0.write(replaces, bytes).await
    }
}

fn wait_for_state(node: &RaftNode, state: WitnessState) -> WitnessStatus {
    let look = || node.witness_status().expect("a status").expect("it has a witness");
    wait_for(state.name(), look, |it| it.state == state)
}

#[test]
fn one_of_two_nodes_goes_on_alone() {
    let (network, witness) = (MemoryNetwork::default(), MemoryWitness::default());
    let start = |id: u64, delay: Duration| {
        let network = network.clone();
        let builder = RaftNode::builder(config(id, vec![1, 2])).engine(EngineKind::Native);
        let builder = builder.network(move |inlet| Ok(network.join(id.into(), inlet)));
        builder.witness(Own(witness.clone())).witness_delay(delay).start().expect("it starts")
    };
    // With the longest delay, node 1 never acts alone, however busy the machine is.
    let (one, two) = (start(1, MAX_DELAY), start(2, DEFAULT_DELAY));
    wait_for_state(&one, WitnessState::Ready);
    retry("a write of both", || one.propose("SET before 1"));
    wait_for_state(&two, WitnessState::Ready);

    drop(one);
    let status = wait_for_state(&two, WitnessState::Alone);
    retry("a write of one", || two.propose("SET after 2"));
    assert_eq!(retry("a read", || two.query("GET before")), "1");
    assert!(status.node == NodeId(2) && !status.term.is_none() && status.writes > 0 && witness.writes() > 1);
    assert!(!status.to_string().is_empty());
    assert!(block_on(two.handle().witness_status()).expect("a status").is_some());
    let metrics = witness_metrics(&status);
    for name in ["state", "reads_total", "writes_total", "failures_total"] {
        assert!(metrics.iter().any(|it| it.name() == format!("amaters_cluster_witness_{name}")), "{name}");
    }
    let object = block_on(witness.read()).expect("it is up").expect("it exists");
    assert_eq!(WitnessRecord::decode(&object.bytes).expect("it is valid").holder, NodeId(2));
    witness.set_down(true);
    assert!(block_on(witness.read()).is_err());
}

#[test]
fn states_have_their_names() {
    use WitnessState::*;
    let states = [Ready, Unused, Preparing, Unreachable, Alone, Waiting, Behind, Missing, Foreign, Alarm, Disabled];
    let names = "ready unused preparing unreachable alone waiting behind missing foreign alarm disabled";
    assert_eq!(states.map(WitnessState::name).join(" "), names);
    assert!(states.iter().all(|state| WitnessState::ALL.contains(state)));
    assert_eq!(start(builder()).witness_status().expect("a status"), None);
    reads(|it: &WitnessStatus| (it.error.clone(), it.reads, it.failures));
}

#[test]
fn a_released_object_is_decoded() {
    let bytes = std::fs::read(released("data/data/pair.witness")).expect("it exists");
    let record = WitnessRecord::decode(&bytes).expect("it is valid");
    let id: WitnessId = record.id;
    assert!(id != [0; 16] && record.write != [0; 16] && record.last.term <= record.term);
    assert_eq!(WitnessRecord::decode(&record.encode()), Some(record));
    assert_eq!(WitnessRecord::decode(&bytes[1..]), None);
}

/// The number of writes, which is also the ETag, and the content.
type Object = Mutex<(u64, Vec<u8>)>;

/// Answers one request for the object, as an HTTP server or S3 does.
fn answer(mut socket: TcpStream, object: &Object) -> io::Result<()> {
    let mut request = BufReader::new(socket.try_clone()?);
    let lines = request.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty());
    let head: Vec<String> = lines.map(|line| line.to_lowercase()).collect();
    let header = |name: &str| head.iter().find_map(|line| Some(line.strip_prefix(name)?.strip_prefix(':')?.trim()));
    let mut body = vec![0; header("content-length").and_then(|it| it.parse().ok()).unwrap_or(0)];
    request.read_exact(&mut body)?;

    let mut object = object.lock().expect("no panic");
    let (exists, etag) = (object.0 > 0, format!("\"{}\"", object.0));
    let (status, content) = if !head.first().is_some_and(|line| line.starts_with("put ")) {
        (if exists { "200 OK" } else { "404 Not Found" }, object.1.clone())
    } else if header("if-match").is_some_and(|it| it != etag) || header("if-none-match").is_some() && exists {
        ("412 Precondition Failed", Vec::new())
    } else {
        *object = (object.0 + 1, body);
        ("200 OK", Vec::new())
    };
    let head = format!(
        "HTTP/1.1 {status}\r\nETag: \"{}\"\r\nLast-Modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n\
         Content-Length: {}\r\nConnection: close\r\n\r\n",
        object.0,
        content.len()
    );
    socket.write_all(&[head.as_bytes(), &content].concat())
}

/// Starts a server with one object, which does not exist yet.
fn server() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let (address, object) = (listener.local_addr().expect("it is bound"), Arc::new(Object::default()));
    std::thread::spawn(move || {
        for socket in listener.incoming().flatten() {
            let object = object.clone();
            std::thread::spawn(move || answer(socket, &object));
        }
    });
    address
}

async fn exercise(witness: impl Witness) -> Result<(), WitnessError> {
    assert_eq!(witness.read().await?, None);
    assert_eq!(witness.write(None, b"first").await?, WriteOutcome::Written);
    assert_eq!(witness.write(None, b"again").await?, WriteOutcome::Conflict);
    let first = witness.read().await?.expect("it exists");
    assert_eq!(first.bytes, b"first");
    assert_eq!(witness.write(Some(&first.version), b"second").await?, WriteOutcome::Written);
    assert_eq!(witness.write(Some(&first.version), b"late").await?, WriteOutcome::Conflict);
    assert_eq!(witness.read().await?.expect("it exists").bytes, b"second");
    Ok(())
}

#[tokio::test]
async fn witnesses_write_on_a_condition() -> Result<(), WitnessError> {
    exercise(MemoryWitness::default()).await?;
    exercise(RemoteWitness::open(&format!("http://{}/pair", server()).parse()?)?).await?;
    let endpoint = format!("http://{}", server());
    let variables = [
        ("AWS_ENDPOINT_URL", endpoint.as_str()),
        ("AWS_ACCESS_KEY_ID", "test"),
        ("AWS_SECRET_ACCESS_KEY", "test"),
        ("AWS_REGION", "us-east-1"),
    ];
    exercise(RemoteWitness::open_with(&"s3://bucket/pair".parse()?, variables)?).await
}

#[test]
fn urls_are_parsed_and_shown_without_secrets() {
    for text in ["s3://bucket/pair", "gs://bucket/pair", "az://container/pair", "https://example.com/pair"] {
        assert_eq!(text.parse::<WitnessUrl>().expect(text).to_string(), text);
    }
    let url: WitnessUrl = "https://ann:secret@example.com/pair?token=secret".parse().expect("it is valid");
    assert!(url.clone() == url && !format!("{url} {url:?}").contains("secret"));
    assert!(matches!("bucket/pair".parse::<WitnessUrl>(), Err(OpenError::Url(_))));
    reads(|it: &OpenError| matches!(it, OpenError::File { path: _, source: _, .. } | OpenError::Settings(_)));
}
