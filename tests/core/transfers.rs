//! Leadership transfers in a simulated cluster. The known bugs that concern them (`hazards.rs`)
//! have their tests here.

use std::time::Duration;

use amaters_cluster_core::message::Message;
use amaters_cluster_core::mutations::Mutation;
use amaters_cluster_core::{Input, NodeId, NodeState, Rejection, SessionStamp};
use ukehi_sim::cluster::{Cluster, RequestOutcome};
use ukehi_sim::mutations::assert_detected;

const SECOND: Duration = Duration::from_secs(1);
const STEP: Duration = Duration::from_millis(10);
const NODE_1: NodeId = NodeId(1);
const NODE_2: NodeId = NodeId(2);
const NODE_3: NodeId = NodeId(3);

/// A cluster with leases whose leader, node 1, has a lease.
fn under_a_lease() -> Cluster {
    let mut cluster = Cluster::with(3, |config| config.lease_reads = true);
    cluster.elect(NODE_1);
    cluster.run(STEP * 10);
    assert!(has_lease(&cluster, NODE_1));
    cluster
}

#[test]
fn h12_no_stale_reads_are_served_during_a_leadership_transfer() {
    for leases in [false, true] {
        let mut cluster = if leases { under_a_lease() } else { Cluster::new(3) };
        if !leases {
            cluster.elect(NODE_1);
        }
        let old = cluster.propose(NODE_1, "old");
        cluster.settle();
        cluster.transfer(NODE_1, NODE_2);
        cluster.tick(NODE_1);
        let farewell =
            position(&cluster, |message| matches!(message, Message::TimeoutNowRequest(_))).expect("node 2 has all");
        cluster.deliver(farewell);
        cluster.isolate(NODE_1);
        cluster.settle();
        assert_eq!(cluster.leader(), Some(NODE_2), "node 3 votes for it, promise or not");
        let write = cluster.propose(NODE_2, "new");
        cluster.settle();
        assert!(
            matches!(cluster.outcome(write), Some(RequestOutcome::Applied(index)) if cluster.outcome(old) != Some(RequestOutcome::Applied(index)))
        );

        let read = cluster.read(NODE_1);
        cluster.settle();
        assert_eq!(cluster.node(NODE_1).map(|node| node.state()), Some(NodeState::Leader), "it has heard nothing");
        assert_eq!(cluster.outcome(read), None, "with leases: {leases}");
        cluster.heal();
        cluster.run(SECOND);
        let (Some(RequestOutcome::Applied(written)), Some(RequestOutcome::Served(seen))) =
            (cluster.outcome(write), cluster.outcome(read))
        else {
            panic!("both are answered: {:?}", cluster.outcome(read))
        };
        assert!(seen >= written);
    }
}

#[test]
fn h12_a_restarted_node_does_not_break_its_promise() {
    let mut cluster = under_a_lease();
    // Node 3 doesn't hear from node 1 for long enough to start an election. Node 2 hears from node
    // 1, makes a promise, and restarts.
    cluster.cut(NODE_1, NODE_3);
    cluster.run(STEP * 10);
    cluster.isolate(NODE_1);
    cluster.crash(NODE_2, 0);
    cluster.restart(NODE_2);
    cluster.pass(NODE_3, SECOND);
    cluster.settle();
    assert!(has_lease(&cluster, NODE_1), "it counts on node 2's promise");
    assert_eq!(
        cluster.node(NODE_3).map(|node| node.state()),
        Some(NodeState::Candidate),
        "node 2 knows of no leader, and said so"
    );
    let read = cluster.read(NODE_1);
    cluster.settle();
    assert!(matches!(cluster.outcome(read), Some(RequestOutcome::Served(_))), "nobody else leads");
    cluster.run(SECOND);
    let leader = cluster.leader();
    assert!(leader == Some(NODE_2) || leader == Some(NODE_3), "once it has run out, one of them does: {leader:?}");
    assert!(!has_lease(&cluster, NODE_1));
}

#[test]
fn h15_leadership_is_transferred_only_to_a_node_with_a_durable_log() {
    let mut cluster = Cluster::new(3);
    cluster.elect(NODE_1);
    cluster.member_mut(NODE_2).disk_stalled = true;
    let write = cluster.propose(NODE_1, "x");
    cluster.tick(NODE_1); // x is in the leader's log now, so the target needs it
    let transfer = cluster.transfer(NODE_1, NODE_2);
    for _ in 0..20 {
        cluster.advance(STEP);
        cluster.tick_all();
        let told = position(&cluster, |message| matches!(message, Message::TimeoutNowRequest(_)));
        assert_eq!(told, None, "node 2 has it in memory alone");
        cluster.settle();
    }
    assert!(matches!(cluster.outcome(write), Some(RequestOutcome::Applied(_))), "the others have it");
    assert_eq!((cluster.leader(), cluster.outcome(transfer)), (Some(NODE_1), None), "node 2 has it in memory alone");
    cluster.member_mut(NODE_2).disk_stalled = false;
    cluster.run(STEP * 5);
    assert_eq!((cluster.leader(), cluster.outcome(transfer)), (Some(NODE_2), Some(RequestOutcome::Done)));
}

#[test]
fn h15_a_successor_without_a_durable_log_is_found() {
    assert_detected(
        Mutation::HandOverBeforeDurable,
        "node 2 has it in memory alone",
        h15_leadership_is_transferred_only_to_a_node_with_a_durable_log,
    );
}

#[test]
fn h24_a_leader_with_a_stalled_disk_is_replaced() {
    let mut cluster = Cluster::new(3);
    cluster.elect(NODE_1);
    cluster.member_mut(NODE_1).disk_stalled = true;
    cluster.propose(NODE_1, "x");
    cluster.run(STEP * 90);
    assert_eq!(cluster.leader(), Some(NODE_1), "a disk may be slow");
    cluster.run(STEP * 30);
    let leader = cluster.leader();
    assert!(leader == Some(NODE_2) || leader == Some(NODE_3), "got {leader:?}");

    // Node 1 doesn't try to become leader again: it could not even persist its own vote.
    cluster.crash(leader.expect("there is one"), 0);
    cluster.run(2 * SECOND);
    assert_eq!(cluster.leader(), None, "one of three is down, and another has no disk");
    assert_eq!(cluster.node(NODE_1).map(|node| node.state()), Some(NodeState::Follower));
    cluster.member_mut(NODE_1).disk_stalled = false;
    cluster.run(2 * SECOND);
    assert!(cluster.leader().is_some(), "its disk is back");
}

#[test]
fn h24_a_leader_with_a_stalled_disk_steps_down_even_without_a_successor() {
    let mut cluster = Cluster::new(3);
    cluster.elect(NODE_1);
    for id in cluster.ids() {
        cluster.member_mut(id).disk_stalled = true;
    }
    let write = cluster.propose(NODE_1, "x");
    cluster.run(SECOND * 3 / 2);
    assert_eq!(cluster.leader(), None, "nothing is durable anywhere");
    for id in cluster.ids() {
        cluster.member_mut(id).disk_stalled = false;
    }
    cluster.run(2 * SECOND);
    assert!(cluster.leader().is_some());
    let write = cluster.outcome(write);
    assert!(
        matches!(write, Some(RequestOutcome::Applied(_) | RequestOutcome::Rejected(Rejection::UnknownOutcome))),
        "{write:?}"
    );
}

#[test]
fn h24_a_leader_that_stays_with_a_stalled_disk_is_found() {
    assert_detected(Mutation::StalledDiskLeads, "got Some(NodeId(1))", h24_a_leader_with_a_stalled_disk_is_replaced);
    let nobody = h24_a_leader_with_a_stalled_disk_steps_down_even_without_a_successor;
    assert_detected(Mutation::StalledDiskLeads, "nothing is durable anywhere", nobody);
}

fn fill(cluster: &mut Cluster, ids: &[NodeId], full: bool) {
    for id in ids {
        cluster.input(*id, Input::DiskSpace { full });
    }
    cluster.run(STEP * 10); // the responses to heartbeats inform the leader
}

#[test]
fn a_leader_with_a_full_disk_transfers_leadership_to_a_node_with_space() {
    let mut cluster = Cluster::new(3);
    cluster.elect(NODE_1);
    fill(&mut cluster, &[NODE_2], true);
    assert_eq!(cluster.leader(), Some(NODE_1), "the leader has space, and so has a majority");
    fill(&mut cluster, &[NODE_1], true);
    assert_eq!(cluster.leader(), Some(NODE_3), "it alone has space");
    let write = cluster.propose(NODE_1, "x");
    cluster.run(STEP * 10);
    assert_eq!(cluster.outcome(write), Some(RequestOutcome::Rejected(Rejection::DiskFull)), "no majority has");

    fill(&mut cluster, &[NODE_1, NODE_2], false);
    let write = cluster.propose(NODE_1, "x");
    cluster.run(STEP * 10);
    assert!(matches!(cluster.outcome(write), Some(RequestOutcome::Applied(_))));
}

#[test]
fn leadership_does_not_circulate_if_all_disks_are_full() {
    let mut cluster = Cluster::new(3);
    cluster.elect(NODE_1);
    for id in cluster.ids() {
        cluster.input(id, Input::DiskSpace { full: true });
    }
    cluster.run(10 * SECOND);
    let leader = cluster.leader().expect("there is one");
    let term = cluster.node(leader).expect("it is up").persistent_state().current_term;
    assert!(term.0 <= 2, "one hand-over at most, from a leader that did not know: term {term}");
}

#[test]
fn writes_are_rejected_and_reads_served_if_a_majority_has_full_disks() {
    for full in [&[NODE_1, NODE_2, NODE_3][..], &[NODE_2, NODE_3]] {
        let mut cluster = Cluster::new(3);
        cluster.elect(NODE_1);
        full.iter().rev().for_each(|id| fill(&mut cluster, &[*id], true));
        let writes = [NODE_1, NODE_2].map(|id| cluster.propose(id, "x"));
        let reads = [NODE_1, NODE_3].map(|id| cluster.read(id));
        cluster.run(SECOND);
        assert_eq!(
            writes.map(|write| cluster.outcome(write)),
            [Some(RequestOutcome::Rejected(Rejection::DiskFull)); 2]
        );
        assert!(reads.iter().all(|read| matches!(cluster.outcome(*read), Some(RequestOutcome::Served(_)))), "{full:?}");
        assert_eq!(cluster.leader(), Some(NODE_1), "no other would do better");

        fill(&mut cluster, full, false);
        let write = cluster.propose(NODE_2, "x");
        cluster.run(STEP * 10);
        assert!(matches!(cluster.outcome(write), Some(RequestOutcome::Applied(_))), "{full:?}");
    }
}

/// Otherwise, disks that are full of the cluster's own data could not be emptied.
#[test]
fn commands_that_free_space_are_accepted_on_full_disks_up_to_a_limit() {
    for (nodes, proposer) in [(1, NODE_1), (3, NODE_1), (3, NODE_2)] {
        let mut cluster = Cluster::new(nodes);
        cluster.elect(NODE_1);
        // The leader is the last, so it has no successor with space.
        cluster.ids().into_iter().rev().for_each(|id| fill(&mut cluster, &[id], true));
        let mut free_space = || {
            let request = cluster.propose_in_session(proposer, SessionStamp::FREES_SPACE, vec![b'x'; 60 << 10]);
            cluster.run(STEP * 10);
            cluster.outcome(request)
        };
        for _ in 0..8 {
            assert!(matches!(free_space(), Some(RequestOutcome::Applied(_))));
        }
        assert_eq!(free_space(), Some(RequestOutcome::Rejected(Rejection::DiskFull)), "the rest is for votes");
        let write = cluster.propose(proposer, "x");
        cluster.run(STEP * 10);
        assert_eq!(cluster.outcome(write), Some(RequestOutcome::Rejected(Rejection::DiskFull)));
    }
}

#[test]
fn a_single_node_with_a_full_disk_rejects_writes_and_remains_leader() {
    let mut cluster = Cluster::new(1);
    cluster.elect(NODE_1);
    fill(&mut cluster, &[NODE_1], true);
    let (write, read) = (cluster.propose(NODE_1, "x"), cluster.read(NODE_1));
    cluster.run(SECOND);
    assert_eq!(cluster.outcome(write), Some(RequestOutcome::Rejected(Rejection::DiskFull)));
    assert!(matches!(cluster.outcome(read), Some(RequestOutcome::Served(_))));
}

#[test]
fn accepting_entries_on_a_full_disk_is_found() {
    assert_detected(
        Mutation::FullDiskTakesEntries,
        "DiskFull",
        writes_are_rejected_and_reads_served_if_a_majority_has_full_disks,
    );
}

fn position(cluster: &Cluster, wanted: impl Fn(&Message) -> bool) -> Option<usize> {
    cluster.pool().iter().position(|message| wanted(&message.envelope.message))
}

fn has_lease(cluster: &Cluster, id: NodeId) -> bool {
    let clock = cluster.member(id).clock;
    cluster.node(id).is_some_and(|node| node.status(clock).has_lease)
}
