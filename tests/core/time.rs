//! The log's time, by which keys and locks expire. It passes like real time, and follows the median
//! of the voters' clocks, whichever node is leader.

use std::time::Duration;

use amaters_cluster_core::message::{Envelope, Message, TimeNotice};
use amaters_cluster_core::{FeatureLevel, Input, LogIndex, LogLevel, NodeId, Term, Timestamp, Token, wire};
use ukehi_sim::cluster::{Cluster, NodeEvent};

const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const SECOND: Duration = Duration::from_secs(1);
/// A Unix time in the summer of 2027, in milliseconds.
const SUMMER: u64 = 1_814_400_000_000;
const HOUR: i64 = 3_600_000;
const CENTURY: i64 = 100 * 365 * 86_400_000;

/// Three nodes with wall clocks, each of which is ahead by this many milliseconds.
fn cluster(ahead: [i64; 3]) -> Cluster {
    with_clocks(Cluster::new(3), ahead)
}

fn with_clocks(mut cluster: Cluster, ahead: [i64; 3]) -> Cluster {
    cluster.now = Some(Duration::from_millis(SUMMER));
    for (id, ahead) in NODES.into_iter().zip(ahead) {
        cluster.member_mut(id).wall_clock_ahead = ahead;
    }
    cluster
}

/// Makes a node leader, by an election or by a transfer.
fn lead(cluster: &mut Cluster, id: NodeId) {
    match cluster.leader() {
        None => cluster.elect(id),
        Some(leader) if leader == id => {}
        Some(leader) => {
            cluster.input(leader, Input::Transfer { token: Token(1000 + id.0), to: id });
            cluster.run(SECOND);
        }
    }
    assert_eq!(cluster.leader(), Some(id));
}

/// Writes at a node, and returns the timestamp with which each node applied the command.
fn write(cluster: &mut Cluster, at: NodeId) -> u64 {
    cluster.propose(at, "x");
    cluster.run(SECOND / 10);
    let applied = NODES.map(|id| cluster.member(id).machine.last().expect("it was applied").timestamp);
    assert!(applied.iter().all(|timestamp| *timestamp == applied[0]), "one command, one time: {applied:?}");
    applied[0].0
}

fn now(cluster: &Cluster) -> u64 {
    cluster.now.map(|now| u64::try_from(now.as_millis()).expect("it is not that late")).expect("it was set")
}

#[test]
fn one_wrong_clock_does_not_affect_the_logs_time() {
    for ahead in [CENTURY, -CENTURY / 4] {
        let mut cluster = cluster([ahead, 0, 0]);
        for leader in NODES {
            lead(&mut cluster, leader);
            cluster.run(SECOND);
            let (time, now) = (write(&mut cluster, leader), now(&cluster));
            assert!(time.abs_diff(now) < 500, "node {leader} leads: {time}, and it is {now}");
        }
    }
}

/// Sets the wall clocks of some nodes.
fn set_clocks(cluster: &mut Cluster, ids: &[NodeId], ahead: i64) {
    ids.iter().for_each(|id| cluster.member_mut(*id).wall_clock_ahead = ahead);
}

/// Stops all nodes for a while.
fn restart_all(cluster: &mut Cluster, pause: Duration) {
    NODES.into_iter().for_each(|id| _ = cluster.crash(id, usize::MAX));
    cluster.advance(pause);
    NODES.into_iter().for_each(|id| cluster.restart(id));
    cluster.run(2 * SECOND);
}

/// Returns by how much the log's time advances between two writes, and how much real time passes,
/// in milliseconds.
fn pace(cluster: &mut Cluster, act: impl FnOnce(&mut Cluster)) -> (u64, u64) {
    let leader = cluster.leader().expect("there is one");
    let (began, first) = (now(cluster), write(cluster, leader));
    act(cluster);
    let leader = cluster.leader().expect("there is one");
    let (ended, last) = (now(cluster), write(cluster, leader));
    (last.checked_sub(first).expect("it never decreases"), ended - began)
}

fn assert_is_real((logged, real): (u64, u64)) {
    assert!(logged.abs_diff(real) <= real / 10 + 100, "in {real} ms, the log's time advanced by {logged} ms");
}

#[test]
fn time_passes_when_clocks_that_were_ahead_are_set_right() {
    for wrong in [&NODES[..], &NODES[1..]] {
        let mut cluster = cluster([0; 3]);
        set_clocks(&mut cluster, wrong, 8 * HOUR);
        cluster.elect(NodeId(1));
        cluster.run(SECOND);
        assert!(write(&mut cluster, NodeId(1)) > now(&cluster) + 7 * HOUR.unsigned_abs());
        set_clocks(&mut cluster, &NODES, 0);
        assert_is_real(pace(&mut cluster, |cluster| cluster.run(10 * SECOND)));
        assert_is_real(pace(&mut cluster, |cluster| lead(cluster, NodeId(2))));
        restart_all(&mut cluster, Duration::ZERO);
        assert_is_real(pace(&mut cluster, |cluster| cluster.run(10 * SECOND)));
    }
}

#[test]
fn time_passes_with_one_slow_clock_while_another_node_is_down() {
    let mut cluster = cluster([0, -HOUR, 0]);
    cluster.elect(NodeId(1));
    cluster.run(SECOND);
    write(&mut cluster, NodeId(1));
    cluster.crash(NodeId(3), usize::MAX);
    let timestamp = |cluster: &Cluster| cluster.node(NodeId(1)).expect("it is up").log().timestamp().0;
    let before = timestamp(&cluster);
    cluster.run(10 * SECOND);
    cluster.propose(NodeId(1), "x");
    cluster.run(SECOND / 10);
    let passed = timestamp(&cluster) - before;
    assert!((9_900..10_300).contains(&passed), "two clocks that differ don't outvote the log: {passed} ms");
}

#[test]
fn time_approaches_the_median_of_the_clocks_by_a_tenth() {
    for error in [-10_000, 10_000] {
        let mut cluster = cluster([error; 3]);
        cluster.elect(NodeId(1));
        write(&mut cluster, NodeId(1));
        set_clocks(&mut cluster, &NODES, 0);
        cluster.run(SECOND);
        let (logged, real) = pace(&mut cluster, |cluster| cluster.run(10 * SECOND));
        let expected = real.saturating_add_signed(-error.signum() * 1000);
        assert!(logged.abs_diff(expected) < 50, "in {real} ms, the log's time advanced by {logged} ms");
        cluster.run(100 * SECOND);
        assert!(write(&mut cluster, NodeId(1)).abs_diff(now(&cluster)) < 200, "they agree again");
    }
}

/// Nodes restart while all wall clocks are wrong, and the others tell them the time.
#[test]
fn nothing_expires_early_when_clocks_leap_and_nodes_restart_one_after_the_other() {
    let mut cluster = cluster([0; 3]);
    cluster.elect(NodeId(1));
    cluster.run(SECOND);
    assert_is_real(pace(&mut cluster, |cluster| {
        set_clocks(cluster, &NODES, CENTURY);
        for _ in 0..3 {
            let leader = cluster.leader().expect("there is one");
            let next = NodeId(leader.0 % 3 + 1);
            cluster.crash(next, usize::MAX);
            cluster.restart(next);
            cluster.crash(leader, usize::MAX); // before it has told the other one the time
            while cluster.leader().is_none() {
                cluster.run(SECOND / 100);
            }
            cluster.restart(leader);
            cluster.run(5 * SECOND);
        }
    }));
}

#[test]
fn a_cluster_that_was_off_has_the_right_time_before_its_first_write() {
    // After a restart, these nodes know no committed configuration.
    let mut cluster = with_clocks(Cluster::with(3, |config| config.founded = false), [0, 0, -HOUR]);
    cluster.run(SECOND);
    write(&mut cluster, NodeId(1));
    NODES.into_iter().for_each(|id| _ = cluster.crash(id, usize::MAX));
    cluster.advance(Duration::from_secs(8 * 3600));
    // The first two nodes don't agree about the time. The write waits for the third one.
    cluster.restart(NodeId(1));
    cluster.restart(NodeId(3));
    cluster.elect(NodeId(1));
    cluster.propose(NodeId(1), "x");
    cluster.restart(NodeId(2));
    cluster.run(2 * SECOND);
    let applied = cluster.member(NodeId(1)).machine.last().expect("it was applied").timestamp;
    assert!(applied.0.abs_diff(now(&cluster)) < 3000, "{applied}, and it is {}", now(&cluster));
}

/// A machine without a battery-backed clock starts with an old time.
#[test]
fn time_leaps_with_clocks_that_are_set_late_until_a_client_writes() {
    let mut cluster = cluster([0; 3]);
    cluster.elect(NodeId(1));
    write(&mut cluster, NodeId(1));
    set_clocks(&mut cluster, &NODES, -24 * HOUR);
    restart_all(&mut cluster, Duration::from_secs(8 * 3600));
    cluster.take_events();
    set_clocks(&mut cluster, &NODES, 0);
    cluster.run(2 * SECOND);
    let leader = cluster.leader().expect("there is one");
    let lines = clock_messages(&mut cluster);
    let reports_leap = |(node, level, line): &(NodeId, LogLevel, String)| {
        (*node, *level) == (leader, LogLevel::Info) && line.starts_with("the log's time leaps forward by 28")
    };
    assert_eq!(lines.iter().filter(|line| reports_leap(line)).count(), 1, "{lines:?}");
    assert!(write(&mut cluster, leader).abs_diff(now(&cluster)) < 200);
    set_clocks(&mut cluster, &NODES, HOUR);
    assert_is_real(pace(&mut cluster, |cluster| cluster.run(10 * SECOND)));
}

/// While there are nodes of version 0.2.0, leaders don't tell each other the time.
#[test]
fn a_cluster_that_is_not_upgraded_yet_gets_no_new_messages() {
    let mut cluster = Cluster::with(3, |config| config.level = FeatureLevel(2));
    cluster.now = Some(Duration::from_millis(SUMMER));
    cluster.elect(NodeId(1));
    write(&mut cluster, NodeId(1));
    assert_is_real(pace(&mut cluster, |cluster| cluster.run(5 * SECOND)));
    lead(&mut cluster, NodeId(2));
    assert!(write(&mut cluster, NodeId(2)).abs_diff(now(&cluster)) < 200);
    let sent = cluster.take_events().into_iter().any(|event| match event {
        NodeEvent::Sent(envelope) => matches!(envelope.message, Message::TimeNotice(_)),
        _ => false,
    });
    assert!(!sent);
}

/// A new leader tells the time before it sends entries. The others would enter its term without
/// knowing a leader.
#[test]
fn a_message_about_the_time_changes_no_term() {
    let mut cluster = cluster([0; 3]);
    cluster.elect(NodeId(1));
    let known = |cluster: &Cluster| {
        let node = cluster.node(NodeId(2)).expect("it is up");
        (node.persistent_state().current_term, node.leader())
    };
    let before = known(&cluster);
    let notice = TimeNotice { term: Term(9), time: Timestamp(now(&cluster)) };
    let envelope = wire::encode_envelope(&Envelope::new(NodeId(3), NodeId(2), Message::TimeNotice(notice)));
    cluster.input(NodeId(2), Input::Receive { sender: NodeId(3), envelope });
    assert_eq!(known(&cluster), before);
}

#[test]
fn an_idle_cluster_writes_nothing_while_its_time_differs_from_the_clocks() {
    let mut cluster = cluster([0; 3]);
    cluster.elect(NodeId(1));
    write(&mut cluster, NodeId(1));
    cluster.run(10 * SECOND); // the nodes compare their states, which adds an entry
    set_clocks(&mut cluster, &NODES, HOUR);
    let last = |cluster: &Cluster| cluster.node(NodeId(2)).expect("it is up").log().last();
    let before = last(&cluster);
    cluster.run(60 * SECOND);
    assert_eq!(last(&cluster), before);
}

/// Returns the log messages of all nodes about clocks and time since the last call.
fn clock_messages(cluster: &mut Cluster) -> Vec<(NodeId, LogLevel, String)> {
    let of_clocks = |event| match event {
        NodeEvent::Logged(node, level, message) if message.contains("clock") => Some((node, level, message)),
        _ => None,
    };
    cluster.take_events().into_iter().filter_map(of_clocks).collect()
}

#[test]
fn a_node_reports_when_its_clock_differs_from_the_logs_time_and_when_that_ends() {
    let mut cluster = cluster([0; 3]);
    cluster.elect(NodeId(1));
    write(&mut cluster, NodeId(1));
    let mut set_clock = |ahead| {
        set_clocks(&mut cluster, &[NodeId(2)], ahead);
        cluster.run(2 * SECOND);
        (clock_messages(&mut cluster), cluster.node(NodeId(2)).expect("it is up").clock_skew_ms())
    };
    assert_eq!(set_clock(0).0, []);
    let (lines, skew) = set_clock(-HOUR);
    assert!((skew + HOUR).abs() < 100, "{skew}");
    let [(NodeId(2), LogLevel::Warn, line)] = &lines[..] else { panic!("{lines:?}") };
    assert!(line.starts_with("this node's clock is 3600 s behind the log's time"), "{line}");
    assert_eq!(set_clock(-HOUR).0, [], "once is enough");
    let (lines, skew) = set_clock(0);
    assert!(skew.abs() < 100, "{skew}");
    let [(NodeId(2), LogLevel::Info, line)] = &lines[..] else { panic!("{lines:?}") };
    assert_eq!(line, "this node's clock agrees with the log's time again");
}

#[test]
fn a_leader_commits_the_time_once_when_its_state_machine_needs_it() {
    let mut cluster = cluster([0, 0, 0]);
    cluster.elect(NodeId(1));
    write(&mut cluster, NodeId(1));
    cluster.run(6 * SECOND); // the nodes compare their states, which adds an entry with a timestamp
    let last = |cluster: &Cluster| cluster.node(NodeId(2)).expect("it is up").log().last().index;
    let (before, due) = (last(&cluster), Timestamp(now(&cluster) + 5000));
    for id in NODES {
        cluster.input(id, Input::WakeAt { time: Some(due) });
    }
    cluster.run(4 * SECOND);
    assert_eq!(last(&cluster), before, "it is not due yet");
    cluster.run(4 * SECOND);
    assert_eq!(last(&cluster), LogIndex(before.0 + 1));
    let log = cluster.node(NodeId(2)).expect("it is up").log();
    assert!(log.timestamp() >= due && log.timestamp().0 < due.0 + 500);
}

#[test]
fn a_log_has_no_timestamps_if_the_hosts_have_no_clocks() {
    let mut cluster = Cluster::new(3);
    cluster.elect(NodeId(1));
    assert_eq!(write(&mut cluster, NodeId(1)), 0);
}

/// The host's clock may be wrong in any way. A timestamp that no node could decode would make the
/// log unreadable.
#[test]
fn an_impossible_wall_clock_is_ignored() {
    let mut cluster = Cluster::new(3);
    cluster.elect(NodeId(1));
    for time in [u64::MAX, 1 << 62, (1 << 62) - 1] {
        for id in NODES {
            cluster.input(id, Input::WallClock { time: Timestamp(time) });
        }
        assert_eq!(write(&mut cluster, NodeId(1)), 0, "{time}");
    }
}
