//! The cluster that shows what a machine allows must do what Ukehi does for a write: otherwise
//! their comparison means nothing.

use std::io::{self, ErrorKind, Read as _, Write as _};
use std::iter;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::{Sender, channel};
use std::thread;
use std::time::Duration;

use ukehi_harness::closed_loop::{ClosedLoop, Load};
use ukehi_harness::limit::{self, Settings};
use ukehi_harness::process::{PATIENCE, free_ports, wait_until};

const REQUEST: &[u8] = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$5\r\nvalue\r\n";
const ANSWER: &[u8] = b"+OK\r\n";

/// Starts three nodes, which run until the test program ends. `disk` makes the disk of a node.
/// Returns the addresses for clients.
fn start<D: FnMut(&[u8]) -> io::Result<()> + Send + 'static>(mut disk: impl FnMut() -> D) -> [SocketAddr; 3] {
    let [leader, clients @ ..] = free_ports::<4>();
    for (number, clients) in clients.into_iter().enumerate() {
        let (settings, disk) = (Settings { number, nodes: 3, leader, clients }, disk());
        thread::spawn(move || limit::run(&settings, disk).expect("the node runs"));
    }
    clients
}

fn connect(node: SocketAddr) -> TcpStream {
    let client = wait_until("the node accepts clients", || TcpStream::connect(node).ok());
    client.set_read_timeout(Some(PATIENCE)).expect("a time-out can be set");
    client.set_nodelay(true).expect("a socket has this option");
    client
}

fn expect_answers(client: &mut TcpStream, count: usize) {
    let mut answers = vec![0; count * ANSWER.len()];
    client.read_exact(&mut answers).expect("the node answers");
    assert_eq!(answers, ANSWER.repeat(count));
}

fn expect_silence(client: &mut TcpStream) {
    client.set_read_timeout(Some(Duration::from_millis(100))).expect("a time-out can be set");
    let error = client.read(&mut [0]).expect_err("no majority has the request");
    assert!(matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut), "{error}");
    client.set_read_timeout(Some(PATIENCE)).expect("a time-out can be set");
}

#[test]
fn a_request_is_answered_once_it_is_durable_at_a_majority() {
    let mut disks: Vec<Sender<()>> = Vec::new();
    let (begin, begun) = channel();
    let nodes = start(|| {
        let ((permit, permits), begin) = (channel(), begin.clone());
        disks.push(permit);
        move |_: &[u8]| {
            begin.send(()).map_err(io::Error::other)?;
            permits.recv().map_err(io::Error::other)
        }
    });
    let finish_write = |disk: usize| disks[disk % 3].send(()).expect("the disk is in use");
    for (number, node) in nodes.into_iter().enumerate() {
        let mut client = connect(node);
        client.write_all(REQUEST).expect("the node takes requests");
        // A disk that lags would write this request together with the next one.
        (0..3).for_each(|_| begun.recv_timeout(PATIENCE).expect("each disk begins to write"));
        expect_silence(&mut client);
        finish_write(number);
        expect_silence(&mut client);
        finish_write(number + 1);
        expect_answers(&mut client, 1);
        finish_write(number + 2);
    }
}

#[test]
fn requests_may_arrive_together_or_in_pieces() {
    for node in start(|| |_: &[u8]| Ok(())) {
        let mut client = connect(node);
        client.write_all(&REQUEST.repeat(1000)).expect("the node takes requests");
        expect_answers(&mut client, 1000);
        for cut in 1..REQUEST.len() {
            client.write_all(&REQUEST[..cut]).expect("the node takes a part");
            thread::sleep(Duration::from_millis(1));
            client.write_all(&REQUEST[cut..]).expect("the node takes the rest");
            expect_answers(&mut client, 1);
        }
        client.write_all(b"PING\r\n").expect("the node takes bytes");
        assert_eq!(client.read(&mut [0]).expect("the connection is closed in order"), 0);
    }
}

#[test]
fn all_writes_of_the_load_are_measured() {
    let nodes = start(|| |_: &[u8]| Ok(()));
    nodes.into_iter().for_each(|node| drop(connect(node)));
    let load = Load { clients: 7, pipeline: 3, value: 10_000, keys: 10 };
    let mut clients = ClosedLoop::connect(&nodes, &load).expect("all nodes accept clients");
    for _ in 0..2 {
        let mut measured = 0;
        wait_until("100 writes are measured", || {
            measured += clients.run(Duration::from_millis(200)).expect("all answers are OK").len();
            (measured > 100).then_some(())
        });
    }
}

#[test]
fn the_load_is_spread_over_all_nodes() {
    let nodes = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").expect("there is a free port"));
    let addresses = nodes.each_ref().map(|node| node.local_addr().expect("it is bound"));
    let load = Load { clients: 7, pipeline: 1, value: 1, keys: 1 };
    let _clients = ClosedLoop::connect(&addresses, &load).expect("all nodes accept clients");
    let clients = nodes.map(|node| {
        node.set_nonblocking(true).expect("a socket has this option");
        iter::from_fn(|| node.accept().ok()).count()
    });
    assert_eq!(clients, [3, 2, 2]);
}

#[test]
fn the_load_ends_with_an_error_if_a_write_is_refused() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("there is a free port");
    let server = listener.local_addr().expect("it is bound");
    thread::spawn(move || {
        let (mut client, _) = listener.accept().expect("a client comes");
        client.write_all(b"+OK\r\n-ERR odd\r\n").expect("the client reads");
        client.read_to_end(&mut Vec::new())
    });
    let load = Load { clients: 1, pipeline: 2, value: 1, keys: 1 };
    let mut clients = ClosedLoop::connect(&[server], &load).expect("the server accepts clients");
    let error = clients.run(PATIENCE).expect_err("the second write is refused");
    assert!(error.to_string().contains("ERR odd"), "{error}");
}
