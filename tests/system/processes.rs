//! Operations on real processes, and their effect on clients.

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use redis::{Commands, ConnectionLike};
use rustix::process::Signal;
use ukehi_harness::external_programs::skip;
use ukehi_harness::process::{Process, Processes, ukehi, wait_until};
use ukehi_harness::stop::StopOnDrop;
use ukehi_harness::timeouts::Timeouts;

#[test]
fn any_node_serves_any_client() {
    let cluster = Processes::start(3);
    let _: () = cluster.node(1).connect().set("a", 1).unwrap();
    for node in cluster.nodes() {
        assert_eq!(node.connect().get::<_, u32>("a").unwrap(), 1, "read at node {}", node.id);
    }
}

#[test]
#[ignore = "needs redis-cli"]
fn redis_cli_works() {
    if Command::new("redis-cli").arg("--version").output().is_err() {
        return skip("redis-cli", "it is not installed");
    }
    let cluster = Processes::start(3);
    let run = |id: u64, arguments: &[&str]| {
        let port = cluster.node(id).client.port().to_string();
        let output = Command::new("redis-cli").args(["-p", &port]).args(arguments).output().expect("redis-cli runs");
        String::from_utf8(output.stdout).expect("redis-cli prints text").trim_end().to_owned()
    };
    assert_eq!(run(1, &["SET", "a", "1"]), "OK");
    assert_eq!(run(3, &["GET", "a"]), "1");
    assert_eq!(run(2, &["-3", "INCRBY", "a", "41"]), "42");
    assert_eq!(run(2, &["GET"]), "ERR wrong number of arguments for 'get' command");
    assert_eq!(run(1, &["--scan"]), "a");
}

/// The pause of a writer before each request, since the tests mostly wait.
const PACE: Duration = Duration::from_millis(10);

/// Increments one key through one node until told to stop, and records acknowledged writes.
fn count_up(node: &Process, key: &str, stop: &AtomicBool) -> WriteTally {
    let mut tally = WriteTally::default();
    let mut connection = node.connect();
    while !stop.load(Ordering::Relaxed) {
        std::thread::sleep(PACE);
        match connection.incr::<_, _, u64>(key, 1) {
            Ok(value) => {
                assert!(value > tally.last_acknowledged, "the count went back");
                tally.last_acknowledged = value;
                tally.acknowledged += 1;
            }
            Err(error) if error.code() == Some("CLUSTERDOWN") => {}
            Err(_) => {
                tally.unknown += 1;
                if !connection.is_open() {
                    return tally;
                }
            }
        }
    }
    tally
}

#[derive(Clone, Copy, Debug, Default)]
struct WriteTally {
    acknowledged: u64,
    last_acknowledged: u64,
    /// The number of requests with an unknown outcome.
    unknown: u64,
}

/// Runs writers at all nodes during `disturb`. Then checks that each key has at least the number of
/// acknowledged writes, and at most that plus those with an unknown outcome.
fn with_writers(cluster: &mut Processes, disturb: impl FnOnce(&mut Processes)) -> BTreeMap<u64, WriteTally> {
    let stop = AtomicBool::new(false);
    let tallies = std::thread::scope(|scope| {
        let stopping = StopOnDrop(&stop);
        let writers: Vec<_> = (cluster.nodes().iter())
            .map(|node| (node.id, node.address()))
            .map(|(id, node)| {
                let stop = &stop;
                (id, scope.spawn(move || count_up(&node, &format!("count-{id}"), stop)))
            })
            .collect();
        for node in cluster.nodes() {
            // A writer only sends its second write when the first one has been answered.
            let count = || node.try_connect()?.get::<_, u64>(format!("count-{}", node.id)).ok();
            wait_until("the writer has begun", || count().filter(|count| *count > 1));
        }
        disturb(cluster);
        drop(stopping);
        writers
            .into_iter()
            .map(|(id, writer)| (id, writer.join().expect("the writer ends")))
            .collect::<BTreeMap<_, _>>()
    });
    cluster.settled();
    for (id, tally) in &tallies {
        for node in cluster.nodes() {
            let value: u64 = node.connect().get(format!("count-{id}")).expect("the node answers");
            let allowed = tally.acknowledged..=tally.acknowledged + tally.unknown;
            assert!(allowed.contains(&value), "count-{id} is {value} at node {}, {tally:?}", node.id);
        }
    }
    tallies
}

/// Waits until `more` further entries are committed, according to the node `through`.
fn let_them_write(cluster: &Processes, through: u64, more: u64) {
    let commit = || cluster.node(through).status().map_or(0, |status| status.commit);
    let began = commit();
    wait_until("the writers get on", || (commit() >= began + more).then_some(()));
}

#[test]
fn a_killed_leader_loses_nothing() {
    let mut cluster = Processes::start(3);
    let tallies = with_writers(&mut cluster, |cluster| {
        let leader = cluster.leader();
        let other = leader % 3 + 1;
        let_them_write(cluster, other, 50);
        let mut client = cluster.node(other).connect();
        cluster.kill(leader);
        wait_until("another node takes writes", || client.set::<_, _, ()>("after", "the leader").ok());
        let_them_write(cluster, other, 50);
        cluster.restart(leader);
    });
    assert!(tallies.values().all(|tally| tally.acknowledged > 0), "{tallies:?}");
}

#[test]
fn a_killed_follower_catches_up() {
    let mut cluster = Processes::start(3);
    with_writers(&mut cluster, |cluster| {
        let leader = cluster.leader();
        let follower = leader % 3 + 1;
        let_them_write(cluster, leader, 50);
        cluster.kill(follower);
        let_them_write(cluster, leader, 125);
        cluster.restart(follower);
        let_them_write(cluster, leader, 50);
    });
}

#[test]
fn a_resumed_leader_serves_no_stale_reads() {
    let mut cluster = Processes::start(3);
    let leader = cluster.leader();
    let other = leader % 3 + 1;
    let _: () = cluster.node(other).connect().set("epoch", "old").unwrap();
    let mut to_stopped = cluster.node(leader).connect();
    cluster.signal(leader, Signal::STOP);
    wait_until("the others have a new leader", || {
        let status = cluster.node(other).status()?;
        (status.leader.is_some() && status.leader != Some(leader)).then_some(())
    });
    let _: () = cluster.node(other).connect().set("epoch", "new").unwrap();
    cluster.signal(leader, Signal::CONT);
    assert_eq!(to_stopped.get::<_, String>("epoch").unwrap(), "new");
    cluster.settled();
    with_writers(&mut cluster, |cluster| let_them_write(cluster, other, 25));
}

#[test]
fn a_cluster_keeps_acknowledged_writes_after_a_power_failure() {
    let mut cluster = Processes::start(3);
    with_writers(&mut cluster, |cluster| {
        let_them_write(cluster, 1, 75);
        for id in 1..=3 {
            cluster.kill(id);
        }
        for id in 1..=3 {
            cluster.restart(id);
        }
        cluster.leader();
    });
}

#[test]
fn a_node_stops_cleanly_when_asked() {
    let mut cluster = Processes::start(3);
    with_writers(&mut cluster, |cluster| {
        let leader = cluster.leader();
        let_them_write(cluster, leader, 25);
        let status = cluster.stop(leader);
        assert!(status.success(), "{status}");
        assert!(!cluster.log(leader).contains("stopping as the leader"), "it has handed over");
        cluster.restart(leader);
    });
}

#[test]
fn a_transfer_under_load_loses_nothing() {
    let mut cluster = Processes::start(3);
    let tallies = with_writers(&mut cluster, |cluster| {
        let admin = cluster.nodes().iter().map(|node| node.admin.to_string()).collect::<Vec<_>>().join(",");
        for _ in 0..4 {
            let_them_write(cluster, 1, 25);
            let before = cluster.leader();
            let to = before % 3 + 1;
            let output =
                ukehi().args(["transfer", "--admin", &admin, "--to", &to.to_string()]).output().expect("ukehi runs");
            let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
            assert!(
                output.status.success() && said == format!("node {to} has replaced node {before} as leader\n"),
                "{said}"
            );
            assert_eq!(cluster.leader(), to);
        }
        let_them_write(cluster, 1, 25);
    });
    assert!(tallies.values().all(|tally| tally.acknowledged > 0 && tally.unknown == 0), "{tallies:?}");
}

#[test]
fn a_stopping_leader_transfers_leadership() {
    let mut cluster = Processes::prepare(3, &[]).with(Timeouts::VeryLong).started();
    let leader = cluster.leader();
    let term = cluster.node(leader).awaited_status().term;
    let other = leader % 3 + 1;
    let mut client = cluster.node(other).connect();
    let status = cluster.stop(leader);
    assert!(status.success(), "{status}");
    assert!(cluster.log(leader).contains("another node leads"), "it saw its successor");
    let _: () = client.set("after", "the leader").expect("another node leads");
    assert!(cluster.node(other).awaited_status().term > term);
}

#[test]
fn an_isolated_node_serves_local_reads() {
    let mut cluster = Processes::start(3);
    let _: () = cluster.node(1).connect().set("a", 1).unwrap();
    cluster.settled();
    cluster.kill(2);
    cluster.kill(3);
    let mut client = cluster.node(1).connect();
    assert_eq!(client.get::<_, u32>("a").expect_err("without a majority").code(), Some("CLUSTERDOWN"));
    let _: () = redis::cmd("READONLY").query(&mut client).unwrap();
    assert_eq!(client.get::<_, u32>("a").unwrap(), 1);
    let _: () = redis::cmd("READWRITE").query(&mut client).unwrap();
    assert_eq!(client.get::<_, u32>("a").expect_err("without a majority").code(), Some("CLUSTERDOWN"));
}

#[test]
fn without_a_majority_clients_receive_errors() {
    let mut cluster = Processes::start(3);
    let survivor = cluster.leader();
    for id in (1..=3).filter(|id| *id != survivor) {
        cluster.kill(id);
    }
    let mut client = cluster.node(survivor).connect();
    wait_until("a write is rejected without a leader", || {
        let error = client.set::<_, _, ()>("a", 1).expect_err("one of three is no majority");
        (error.code() == Some("CLUSTERDOWN")).then_some(())
    });
    let error = client.get::<_, Option<String>>("a").expect_err("a read without a majority might be stale");
    assert_eq!(error.code(), Some("CLUSTERDOWN"));
}

#[test]
fn members_can_be_added_and_removed_under_load() {
    let mut cluster = Processes::start(3);
    let tallies = with_writers(&mut cluster, |cluster| {
        let_them_write(cluster, 2, 50);
        cluster.join(4);
        let_them_write(cluster, 4, 50);
        let (done, said) = cluster.member(&["remove", "1"]);
        assert!(done, "{said}");
        let removed = || cluster.node(1).status().is_some_and(|status| status.removed).then_some(());
        wait_until("the removed node knows that it is", removed);
        wait_until("it says so", || cluster.log(1).contains("this node was removed from the cluster").then_some(()));
        let_them_write(cluster, 2, 50);
        cluster.retire(1);
        // The members are now nodes 2, 3 and 4. With node 3 down, a majority needs both others, so
        // writes succeed only if the new node 4 counts.
        cluster.kill(3);
        let_them_write(cluster, 2, 50);
        cluster.restart(3);
    });
    assert!(tallies.values().all(|tally| tally.acknowledged > 0), "{tallies:?}");
    let (done, said) = cluster.member(&["list"]);
    assert!(done && said.contains("voter") && !said.contains("learner"), "{said}");
}

#[test]
fn a_joined_node_restarts_without_the_original_members() {
    let mut cluster = Processes::start(1);
    cluster.join(2);
    cluster.join(3);
    let _: () = cluster.node(3).connect().set("a", 1).unwrap();
    for id in [1, 2, 3] {
        cluster.kill(id);
    }
    for id in [1, 2, 3] {
        cluster.restart(id);
    }
    cluster.settled();
    assert_eq!(cluster.node(2).connect().get::<_, u32>("a").unwrap(), 1);
    assert_eq!(cluster.node(1).status().map(|status| status.members.len()), Some(3));
}

#[test]
fn invalid_membership_changes_are_refused_with_advice() {
    let cluster = Processes::start(3);
    for (arguments, said) in [
        (&["remove", "9"][..], "the node is not a member"),
        (&["add", "2=127.0.0.1:9"], "already a member"),
        (&["promote", "1"], "already a member"),
    ] {
        let (done, output) = cluster.member(arguments);
        assert!(!done && output.contains(said), "{arguments:?}: {output}");
    }
}

#[test]
fn a_new_member_that_never_comes_is_reported_and_can_be_removed() {
    // The leader waits for 20 election timeouts. Alone, it keeps its role on a busy machine.
    let cluster = Processes::prepare(1, &[]).with(Timeouts::Product).started();
    let (done, output) = cluster.member(&["add", "9=127.0.0.1:9"]);
    assert!(!done && output.contains("did not catch up"), "{output}");
    let (done, output) = cluster.member(&["remove", "9"]);
    assert!(done, "the learner that never came goes again: {output}");
}
