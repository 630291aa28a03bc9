//! Divergent logs with the same key: a node that receives entries of another history stops, and
//! truncates nothing.

use amaters_cluster_core::Input;
use amaters_cluster_core::message::{Envelope, InstallSnapshotRequest, Message};

use super::*;

/// Two clusters that were bootstrapped with the same key by mistake. Returns the first one, and the
/// requests of the second one's leader to its node 2. These begin at index `from`.
fn two_logs_of_one_key(from: u64) -> (Cluster, Vec<Envelope>) {
    let mut ours = sealed(3);
    write(&mut ours, &["ours"]);
    let mut theirs = sealed(3);
    write(&mut theirs, &["theirs"]);
    assert_eq!(entries(&ours, NODE_2)[1].id, entries(&theirs, NODE_2)[1].id, "the same term and index");
    theirs.take_events();
    theirs.propose(NODE_1, "more");
    theirs.tick(NODE_1);
    let log = entries(&theirs, NODE_1);
    let mut said: Vec<_> =
        theirs.pool().iter().filter(|message| message.envelope.to == NODE_2).map(|it| (*it.envelope).clone()).collect();
    said.retain(
        |envelope| matches!(&envelope.message, Message::AppendEntriesRequest(request) if !request.entries.is_empty()),
    );
    for envelope in &mut said {
        let Message::AppendEntriesRequest(request) = &mut envelope.message else { continue };
        // As if the leader had resent earlier entries of its log.
        let node = theirs.node(NODE_1).expect("it is up").log();
        let prev = log[usize::try_from(from).expect("small") - 2].id;
        request.prev_log = prev;
        request.entries.retain(|entry| entry.id.index.0 > 3);
        request.entries.splice(0..0, log.iter().filter(|entry| (from..=3).contains(&entry.id.index.0)).cloned());
        let last = node.point_at(LogIndex(3)).expect("it is sealed").link;
        request.chain =
            Some(amaters_cluster_core::ChainSpan { before: node.point_at(prev.index).expect("it is sealed"), last });
    }
    assert!(!said.is_empty());
    (ours, said)
}

#[test]
pub(super) fn a_follower_that_receives_a_divergent_log_stops_and_truncates_nothing() {
    for from in [2, 3] {
        let (mut cluster, said) = two_logs_of_one_key(from);
        let before = entries(&cluster, NODE_2);
        cluster.take_events();
        for envelope in &said {
            let input = Input::Receive { sender: NODE_1, envelope: wire::encode_envelope(envelope) };
            cluster.input(NODE_2, input);
            cluster.tick(NODE_2);
        }
        let alarms = alarms(&mut cluster, NODE_2);
        assert!(
            alarms.iter().any(|line| line.contains("the logs of node 1 and this node have diverged")),
            "{alarms:?}"
        );
        assert_eq!(entries(&cluster, NODE_2), before, "nothing is dropped");
        // From then on, node 2 stays silent, and its leader commits entries with the other nodes.
        cluster.propose(NODE_1, "without node 2");
        cluster.run(SECOND);
        assert_eq!(entries(&cluster, NODE_2), before);
        assert_eq!(commands(&cluster, NODE_3), ["ours", "without node 2"]);
        let events = cluster.take_events();
        assert!(
            events.iter().all(|event| !matches!(event, NodeEvent::Sent(envelope) if envelope.from == NODE_2)),
            "it is silent"
        );
        assert!(
            events.iter().any(|event| matches!(event, NodeEvent::Diverged(NODE_2, _))),
            "and says so again and again"
        );
        // The divergent entries were not written to disk, so the node recovers its own log.
        cluster.crash(NODE_2, 0);
        cluster.restart(NODE_2);
        cluster.run(SECOND);
        assert_eq!(commands(&cluster, NODE_2), ["ours", "without node 2"]);
    }
}

/// The snapshot is genuine, but of another history. While it is being received, the node's log
/// reaches the snapshot's last index.
#[test]
fn a_snapshot_that_contradicts_the_log_stops_the_node() {
    let taking = |command: &str| {
        let mut cluster = Cluster::sealed(3, |config| config.snapshots.policy.entries = Some(5));
        cluster.elect(NODE_1);
        cluster.isolate(NODE_3);
        write(&mut cluster, &[command, "2", "3", "4"]);
        cluster
    };
    let (mut ours, theirs) = (taking("ours"), taking("theirs"));
    let (snapshot, bytes) = theirs.member(NODE_2).snapshot_store.newest().expect("there is one");
    let data = bytes.to_vec().into();
    let request = InstallSnapshotRequest { term: Term(1), incarnation: 1, snapshot, offset: 0, data, done: true };
    let envelope = Envelope::new(NODE_1, NODE_3, Message::InstallSnapshotRequest(request));
    ours.input(NODE_3, Input::Receive { sender: NODE_1, envelope: wire::encode_envelope(&envelope) });
    ours.tick(NODE_3);
    assert!(ours.member(NODE_3).snapshot_store.is_busy(), "it is being written");
    // Meanwhile, node 3 receives entries from its own leader.
    let behind =
        |cluster: &Cluster| cluster.node(NODE_3).is_some_and(|node| node.log().commit_index() < snapshot.index);
    ours.heal();
    for _ in 0..100 {
        ours.advance(Duration::from_millis(10));
        ours.tick_all();
        for id in ours.ids() {
            ours.complete_all(id);
        }
        (0..ours.pool().len()).for_each(|_| drop(ours.deliver(0)));
    }
    assert!(!behind(&ours), "the log has overtaken it");
    let before = entries(&ours, NODE_3);
    ours.take_events();
    while ours.answer(NODE_3) {
        ours.tick(NODE_3);
    }
    ours.tick(NODE_3);
    let alarms = alarms(&mut ours, NODE_3);
    assert!(alarms.iter().any(|line| line.contains("and the log have diverged")), "{alarms:?}");
    assert_eq!(entries(&ours, NODE_3), before, "nothing is dropped");
}
