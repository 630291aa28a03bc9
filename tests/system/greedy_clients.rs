//! Clients that send slow requests, and clients that try to exhaust shared limits.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::thread;
use std::time::Duration;

use redis::{Commands as _, Connection, RedisResult, cmd};
use ukehi_harness::greedy::Latencies;
use ukehi_harness::process::{PATIENCE, Process, Processes};

/// The limit for the latency of other clients: half of the time limit of a request.
const IN_TIME: Duration = Duration::from_secs(1);

/// An election counts only if there is one in each of so many rounds, because a busy machine causes
/// some, too.
const ROUNDS: usize = 3;

/// Sends requests in one piece, and waits for their one-line answers.
fn pipeline(node: SocketAddr, command: &redis::Cmd, count: usize) {
    let mut client = TcpStream::connect(node).expect("the node takes clients");
    client.set_read_timeout(Some(PATIENCE)).expect("a time-out can be set");
    client.write_all(&command.get_packed_command().repeat(count)).expect("the node takes requests");
    let (mut lines, mut buffer) = (0, vec![0; 64 << 10]);
    while lines < count {
        let length = client.read(&mut buffer).expect("the node answers");
        assert!(length > 0, "the node has ended the connection");
        lines += buffer[..length].iter().filter(|byte| **byte == b'\n').count();
    }
}

/// The highest latency of small requests while another client is being served.
fn longest_beside(node: &Process, greedy: impl FnOnce(SocketAddr) + Send) -> Duration {
    thread::scope(|scope| {
        let address = node.client;
        let greedy = scope.spawn(move || greedy(address));
        let mut longest = Duration::ZERO;
        while !greedy.is_finished() {
            longest = longest.max(Latencies::measure(node, Duration::from_millis(100)).all_but_one_in(usize::MAX));
        }
        greedy.join().expect("it gets its answers");
        longest
    })
}

#[test]
fn pipelined_keys_commands_delay_neither_clients_nor_heartbeats() {
    let cluster = Processes::start(3);
    let mut client = cluster.node(cluster.leader()).connect();
    for first in (0..60_000).step_by(5000) {
        let pairs: Vec<_> = (first..first + 5000).map(|number| (format!("user:{number}:settings"), "x")).collect();
        client.mset::<_, _, ()>(&pairs).expect("keys are written");
    }
    let keeps_the_lead = (0..ROUNDS).any(|_| {
        let leader = cluster.node(cluster.leader());
        let term = leader.status().expect("it answers").term;
        let longest = longest_beside(leader, |node| pipeline(node, cmd("KEYS").arg("*nothing"), 300));
        assert!(longest < IN_TIME, "a small request took {longest:?}");
        leader.status().expect("it answers").term == term
    });
    assert!(keeps_the_lead, "there was an election in each round");
}

#[test]
fn a_user_that_opens_many_sessions_does_not_evict_those_of_others() {
    const SESSIONS: usize = 10_000;
    const CLIENTS: usize = 20;
    let cluster = Processes::start(1);
    let node = cluster.node(1);
    let mut client = node.connect();
    cmd("ACL").arg(&["SETUSER", "guest", "on", ">pw", "+session"]).exec(&mut client).expect("a user is made");
    cmd("SESSION").arg("OPEN").exec(&mut client).expect("a session is opened");
    let count = |client: &mut Connection| -> RedisResult<u64> { client.incr("n", 1) };
    assert_eq!(count(&mut client), Ok(1));
    // One after the other, because checking many passwords at once takes long on a busy machine.
    let mut guests: Vec<_> = (0..CLIENTS).map(|_| node.connect()).collect();
    for guest in &mut guests {
        cmd("AUTH").arg(&["guest", "pw"]).exec(guest).expect("it may log in");
    }
    thread::scope(|scope| {
        for mut guest in guests {
            scope.spawn(move || {
                for _ in 0..SESSIONS / CLIENTS {
                    let opened = cmd("SESSION").arg(&["OPEN", "TIMEOUT", "86400000"]).exec(&mut guest);
                    opened.expect("its own sessions make room");
                }
            });
        }
    });
    assert_eq!(count(&mut client), Ok(2), "this session goes on");
}
