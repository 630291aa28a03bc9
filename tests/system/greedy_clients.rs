//! Clients that send slow requests, and clients that try to exhaust shared limits.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::thread;

use redis::{Commands as _, Connection, RedisResult, cmd};
use ukehi_harness::greedy::write_and_read;
use ukehi_harness::process::{Processes, wait_until};

/// The pipeline would keep the node busy for much longer than an election timeout. The test ends
/// long before it.
#[test]
fn pipelined_keys_commands_hold_up_neither_clients_nor_heartbeats() {
    const COMMANDS: usize = 4000;
    const ANSWER: &[u8] = b"*0\r\n";
    let cluster = Processes::start(3);
    let leader = cluster.node(cluster.leader());
    let (term, mut client) = (leader.awaited_status().term, leader.connect());
    for first in (0..4000).step_by(2000) {
        let pairs: Vec<_> = (first..first + 2000).map(|number| (format!("user:{number}:settings"), "x")).collect();
        client.mset::<_, _, ()>(&pairs).expect("keys are written");
    }
    let mut greedy = TcpStream::connect(leader.client).expect("the node takes clients");
    greedy.write_all(&cmd("KEYS").arg("*nothing").get_packed_command().repeat(COMMANDS)).expect("it takes requests");
    greedy.set_nonblocking(true).expect("a socket has this option");
    let mut answers = Vec::new();
    let mut answered = || {
        let end = greedy.read_to_end(&mut answers).expect_err("the connection stays open");
        assert_eq!(end.kind(), ErrorKind::WouldBlock);
        answers.len() / ANSWER.len()
    };
    wait_until("the node works on the pipeline", || {
        write_and_read(&mut client, 0);
        (answered() > 0).then_some(())
    });
    (1..=10).for_each(|value| write_and_read(&mut client, value));
    assert!(answered() < COMMANDS, "small requests were answered only after the pipeline");
    assert!(answers.starts_with(ANSWER));
    assert_eq!(leader.awaited_status().term, term, "there was an election");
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
