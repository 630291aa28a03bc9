//! Clusters with slow disks, links or state machines. They may be slow, but must not be without a
//! leader.

use std::collections::BTreeMap;
use std::time::Duration;

use amaters_cluster_core::{Input, NodeId, NodeState, Operation, Rejection, Ticket};
use ukehi_sim::cluster::{Cluster, NodeEvent, RequestOutcome};

mod mutations;

const STEP: Duration = Duration::from_millis(5);
const SECOND: Duration = Duration::from_secs(1);
const NODE_1: NodeId = NodeId(1);
const NODE_2: NodeId = NodeId(2);
const NODE_3: NodeId = NodeId(3);

/// How long a sync takes that a node begins at the given time.
type SyncTime = fn(NodeId, Duration) -> Duration;

/// A cluster in which syncs, messages and the state machine take time.
struct TimedCluster {
    cluster: Cluster,
    sync_time: SyncTime,
    /// The latency of each message in one direction.
    one_way: Duration,
    /// The time that a state machine needs to apply a megabyte of commands.
    apply_time: Duration,
    now: Duration,
    /// When each message of the cluster's pool arrives.
    arrivals: Vec<Duration>,
    /// The current sync of each disk, and when it ends.
    syncs: BTreeMap<NodeId, (Ticket, Duration)>,
    /// The time until which each node is busy with its state machine.
    busy: BTreeMap<NodeId, Duration>,
}

const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

impl TimedCluster {
    fn new(nodes: u64, seed: u64, sync_time: SyncTime) -> Self {
        Self {
            cluster: Cluster::with(nodes, |config| config.seed = seed * 100 + config.id.0),
            sync_time,
            one_way: Duration::ZERO,
            apply_time: Duration::ZERO,
            now: Duration::ZERO,
            arrivals: Vec::new(),
            syncs: BTreeMap::new(),
            busy: BTreeMap::new(),
        }
    }

    fn step(&mut self) {
        self.now += STEP;
        self.cluster.advance(STEP);
        self.busy.retain(|_, end| *end > self.now);
        self.end_syncs();
        self.deliver();
        for id in self.cluster.ids() {
            if !self.busy.contains_key(&id) {
                self.cluster.tick(id);
            }
        }
        self.note_messages();
        self.begin_syncs();
        self.note_applies();
    }

    fn end_syncs(&mut self) {
        for id in self.cluster.ids() {
            let ended = self.syncs.get(&id).is_some_and(|(_, end)| *end <= self.now && !self.busy.contains_key(&id));
            if let Some((ticket, _)) = ended.then(|| self.syncs.remove(&id)).flatten() {
                self.cluster.complete(id, ticket);
            }
        }
    }

    /// Begins a sync on each idle disk that has writes waiting. One sync covers all of them.
    fn begin_syncs(&mut self) {
        for id in self.cluster.ids() {
            let last = self.cluster.member(id).disk.under_way().last().map(|(ticket, _)| ticket);
            if let Some(ticket) = last {
                let end = self.now + (self.sync_time)(id, self.now);
                self.syncs.entry(id).or_insert((ticket, end));
            }
        }
    }

    fn deliver(&mut self) {
        let mut position = 0;
        while position < self.arrivals.len() {
            let to = self.cluster.pool()[position].envelope.to;
            if self.arrivals[position] > self.now || self.busy.contains_key(&to) {
                position += 1;
                continue;
            }
            self.arrivals.remove(position);
            self.cluster.deliver(position);
        }
    }

    fn note_messages(&mut self) {
        self.arrivals.resize(self.cluster.pool().len(), self.now + self.one_way);
    }

    fn note_applies(&mut self) {
        for event in self.cluster.take_events() {
            if let NodeEvent::Applied(id, commands) = event {
                let bytes: usize = commands.iter().map(|committed| committed.command.len()).sum();
                let kilobytes = u32::try_from(bytes >> 10).expect("commands are small");
                self.busy.insert(id, self.now + self.apply_time * kilobytes / 1024);
            }
        }
    }

    fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.step();
        }
    }

    fn crash(&mut self, id: NodeId) {
        self.syncs.remove(&id);
        self.busy.remove(&id);
        self.cluster.crash(id, 0);
    }

    /// The time until a leader has committed an entry of its own term, and so serves reads and
    /// writes. `None` if that takes longer than `patience`.
    fn time_to_serve(&mut self, patience: Duration) -> Option<Duration> {
        let began = self.now;
        while !self.serves() {
            if self.now - began >= patience {
                return None;
            }
            self.step();
        }
        Some(self.now - began)
    }

    fn serves(&self) -> bool {
        let leader = self.cluster.leader().and_then(|leader| self.cluster.node(leader));
        leader.is_some_and(|node| {
            node.log().term_at(node.log().commit_index()) == Some(node.persistent_state().current_term)
        })
    }

    /// The time until there is a leader.
    fn time_to_lead(&mut self) -> Duration {
        let began = self.now;
        while self.cluster.leader().is_none() {
            assert!(self.now - began < SECOND * 60, "nobody leads");
            self.step();
        }
        self.now - began
    }

    /// The latest term of any node.
    fn term(&self) -> u64 {
        let nodes = self.cluster.ids().into_iter().filter_map(|id| self.cluster.node(id));
        nodes.map(|node| node.persistent_state().current_term.0).max().unwrap_or_default()
    }

    /// The leader. Panics if there is none.
    fn leader(&self) -> NodeId {
        self.cluster.leader().expect("a node leads")
    }
}

/// From a busy virtual disk to disks whose syncs take longer than `disk_stall_timeout`.
const SLOW: [SyncTime; 4] = [|_, _| ms(45), |_, _| ms(110), |_, _| ms(300), |_, _| ms(1200)];

/// A fast disk that is slow for half a second out of every two.
const SLOW_AT_TIMES: SyncTime = |id, now| {
    let phase = (now.as_millis() + u128::from(id.0) * 700) % 2000;
    if phase < 500 { ms(600) } else { ms(2) }
};

/// Runs `check` on clusters of all sizes, each with several seeds.
fn for_each_cluster(sizes: &[u64], sync_time: SyncTime, check: impl Fn(TimedCluster)) {
    for (&nodes, seed) in sizes.iter().flat_map(|nodes| (0..5).map(move |seed| (nodes, seed))) {
        check(TimedCluster::new(nodes, seed, sync_time));
    }
}

/// Checks that there is a leader within `patience` that serves requests, and that it remains
/// leader.
fn expect_a_leader_that_stays(world: &mut TimedCluster, patience: Duration) {
    let took = world.time_to_serve(patience);
    assert!(took.is_some(), "no leader within {patience:?}, in term {}", world.term());
    let (leader, term) = (world.leader(), world.term());
    world.run(SECOND * 3);
    assert_eq!((world.leader(), world.term()), (leader, term), "nothing has happened to the leader");
}

#[test]
fn a_cluster_elects_a_leader_however_slow_its_disks_are() {
    for sync_time in SLOW {
        for_each_cluster(&[1, 2, 3, 5], sync_time, |mut world| {
            let sync = sync_time(NODE_1, Duration::ZERO);
            expect_a_leader_that_stays(&mut world, SECOND * 2 + sync * 10);
        });
    }
}

#[test]
fn slow_disks_elect_another_leader_when_one_dies() {
    for sync_time in SLOW {
        for_each_cluster(&[3, 5], sync_time, |mut world| {
            let sync = sync_time(NODE_1, Duration::ZERO);
            expect_a_leader_that_stays(&mut world, SECOND * 2 + sync * 10);
            world.crash(world.leader());
            expect_a_leader_that_stays(&mut world, SECOND * 2 + sync * 10);
        });
    }
}

/// As in a graceful shutdown of the server: the leader transfers its leadership first.
#[test]
fn a_leader_can_be_restarted_gracefully_with_slow_disks() {
    for sync_time in SLOW {
        for_each_cluster(&[2, 3, 5], sync_time, |mut world| {
            let sync = sync_time(NODE_1, Duration::ZERO);
            expect_a_leader_that_stays(&mut world, SECOND * 2 + sync * 10);
            let first = world.leader();
            let transfer = world.cluster.transfer(first, NodeId::NONE);
            world.run(SECOND + sync * 8);
            assert_eq!(world.cluster.outcome(transfer), Some(RequestOutcome::Done), "{sync:?} a sync");
            assert_ne!(world.leader(), first);
            world.crash(first);
            world.cluster.restart(first);
            expect_a_leader_that_stays(&mut world, SECOND * 2 + sync * 10);
        });
    }
}

/// A slow node neither keeps the others from an election nor disturbs the leader that they elect.
#[test]
fn one_slow_disk_does_not_delay_the_other_nodes() {
    let sync_time: SyncTime = |id, _| if id == NODE_2 { ms(800) } else { ms(1) };
    for_each_cluster(&[5], sync_time, |mut world| {
        expect_a_leader_that_stays(&mut world, SECOND * 3);
        let first = world.leader();
        world.crash(if first == NODE_2 { NODE_1 } else { first });
        expect_a_leader_that_stays(&mut world, SECOND * 2);
    });
}

#[test]
fn a_cluster_with_temporarily_slow_disks_elects_a_leader_within_seconds() {
    for_each_cluster(&[1, 2, 3, 5], SLOW_AT_TIMES, |mut world| {
        for _ in 0..3 {
            assert!(world.time_to_serve(SECOND * 5).is_some(), "in term {}", world.term());
            let leader = world.leader();
            world.crash(leader);
            world.run(SECOND);
            world.cluster.restart(leader);
        }
    });
}

#[test]
fn a_cluster_elects_a_leader_over_slow_links() {
    for (one_way, sync_time) in [(50, SLOW[0]), (200, SLOW[0]), (200, SLOW[2])] {
        for_each_cluster(&[2, 3, 5], sync_time, |mut world| {
            world.one_way = ms(one_way);
            expect_a_leader_that_stays(&mut world, SECOND * 15);
            if world.cluster.ids().len() > 2 {
                world.crash(world.leader());
                expect_a_leader_that_stays(&mut world, SECOND * 15);
            }
        });
    }
}

/// Candidates that request votes at nearly the same time split them. That would happen again and
/// again if votes took longer than the election timeouts.
#[test]
fn votes_are_rarely_split_over_slow_links() {
    let mut terms: Vec<_> = (0..40)
        .map(|seed| {
            let mut world = TimedCluster::new(5, seed, |_, _| ms(45));
            world.one_way = ms(200);
            world.time_to_lead();
            world.term()
        })
        .collect();
    terms.sort_unstable();
    assert!(terms.iter().sum::<u64>() < 100, "elections until there was a leader: {terms:?}");
}

/// The timeouts are 150 to 300 ms. Half of the fail-overs take about 220 ms.
#[test]
fn failover_is_fast_with_fast_disks() {
    let mut times: Vec<_> = (0..100)
        .map(|seed| {
            let mut world = TimedCluster::new(3, seed, |_, _| ms(1));
            world.time_to_lead();
            world.run(SECOND);
            world.crash(world.leader());
            world.time_to_lead()
        })
        .collect();
    times.sort_unstable();
    assert!(times[50] <= ms(235), "{times:?}");
    assert!(times[90] <= ms(320), "{times:?}");
}

/// A new term invalidates the votes of the previous one. If nodes began a new term while a vote is
/// still being written, that vote would be useless, and so would all later ones.
#[test]
fn no_term_begins_while_a_vote_is_being_written() {
    let mut cluster = Cluster::new(3);
    cluster.member_mut(NODE_1).disk_stalled = true;
    cluster.member_mut(NODE_2).disk_stalled = true;
    cluster.isolate(NODE_3);
    cluster.run(ms(900));
    let terms = [NODE_1, NODE_2].map(|id| cluster.node(id).expect("it is up").persistent_state().current_term.0);
    assert_eq!(terms, [1, 1], "one of them stands, and waits for its disk");

    // The voter's disk is stalled as well. The candidate requests pre-votes for the next term, and
    // gets none.
    let (candidate, voter) =
        if is_in(&cluster, NODE_1, NodeState::Candidate) { (NODE_1, NODE_2) } else { (NODE_2, NODE_1) };
    cluster.member_mut(candidate).disk_stalled = false;
    cluster.run(ms(900));
    assert!(is_in(&cluster, candidate, NodeState::PreCandidate));
    assert_eq!(cluster.node(candidate).expect("it is up").persistent_state().current_term.0, 1);

    // The candidate's election timeout expired long ago, but the vote still counts.
    cluster.member_mut(voter).disk_stalled = false;
    cluster.settle();
    assert_eq!(cluster.leader(), Some(candidate), "a vote counts for as long as its term lasts");
    assert_eq!(cluster.node(candidate).expect("it is up").persistent_state().current_term.0, 1);
}

/// The candidate would start the next term if it got the pre-vote first.
#[test]
fn a_vote_is_sent_before_a_pre_vote_of_the_same_tick() {
    let mut cluster = Cluster::new(2);
    cluster.member_mut(NODE_2).disk_stalled = true;
    let timeout = cluster.member(NODE_1).config.election_timeout_max;
    cluster.pass(NODE_1, timeout);
    cluster.settle();
    assert!(is_in(&cluster, NODE_1, NodeState::Candidate));
    cluster.pass(NODE_1, timeout);
    cluster.tick(NODE_1);
    assert!(is_in(&cluster, NODE_1, NodeState::PreCandidate));

    cluster.member_mut(NODE_2).disk_stalled = false;
    assert!(cluster.complete_all(NODE_2));
    while !cluster.pool().is_empty() {
        cluster.deliver(0);
    }
    cluster.settle();
    let term = cluster.node(NODE_1).expect("it is up").persistent_state().current_term.0;
    assert_eq!((cluster.leader(), term), (Some(NODE_1), 1));
}

fn is_in(cluster: &Cluster, id: NodeId, state: NodeState) -> bool {
    cluster.node(id).is_some_and(|node| node.state() == state)
}

/// A full disk accepts no client writes, but it has space for votes and no-ops.
#[test]
fn nodes_with_full_disks_elect_a_leader_that_serves_reads() {
    let mut cluster = Cluster::new(3);
    cluster.elect(NODE_1);
    let written = cluster.propose(NODE_1, "x=1");
    cluster.settle();
    for id in cluster.ids() {
        cluster.input(id, Input::DiskSpace { full: true });
    }
    cluster.run(SECOND);
    cluster.crash(NODE_1, 0);
    cluster.run(SECOND);
    let leader = cluster.leader().expect("a full disk keeps nobody from an election");
    for id in [NODE_2, NODE_3] {
        let (read, write) = (cluster.read(id), cluster.propose(id, "x=2"));
        cluster.run(SECOND);
        let Some(RequestOutcome::Applied(index)) = cluster.outcome(written) else { panic!("there was space for it") };
        assert_eq!(
            cluster.outcome(read),
            Some(RequestOutcome::Served(index)),
            "at node {id}, of which {leader} is the leader"
        );
        assert_eq!(cluster.outcome(write), Some(RequestOutcome::Rejected(Rejection::DiskFull)));
    }
}

/// All nodes apply the command at the same time, and process no messages meanwhile.
#[test]
fn a_command_that_takes_long_to_apply_does_not_depose_the_leader() {
    for_each_cluster(
        &[3, 5],
        |_, _| ms(2),
        |mut world| {
            world.apply_time = SECOND * 5;
            world.time_to_lead();
            world.run(SECOND);
            let (leader, term) = (world.leader(), world.term());
            for _ in 0..3 {
                let write = world.cluster.propose(leader, vec![b'x'; 128 << 10]);
                world.run(SECOND * 2);
                assert!(matches!(world.cluster.outcome(write), Some(RequestOutcome::Applied(_))));
                assert_eq!((world.leader(), world.term()), (leader, term), "nobody was silent for long");
            }
        },
    );
}

/// With slow disks, the target of a transfer gets more time to take over. But clients wait
/// meanwhile, so the leader must not wait that long for a target that has crashed.
#[test]
fn a_transfer_target_that_crashes_blocks_writes_only_briefly() {
    for_each_cluster(
        &[3],
        |_, _| ms(1200),
        |mut world| {
            expect_a_leader_that_stays(&mut world, SECOND * 20);
            let leader = world.leader();
            let successor = if leader == NODE_1 { NODE_2 } else { NODE_1 };
            let transfer = world.cluster.transfer(leader, successor);
            world.crash(successor);
            world.run(SECOND * 3);
            assert_eq!(world.cluster.outcome(transfer), Some(RequestOutcome::Rejected(Rejection::TransferFailed)));
            assert_eq!(world.leader(), leader);
        },
    );
}

/// A full disk has space for a few more entries, and then only for votes. A vote would have to wait
/// behind entries that wait for space.
#[test]
fn a_follower_with_a_full_disk_votes_however_much_was_written() {
    const SPACE: usize = 2 << 20;
    let mut cluster = Cluster::new(3);
    cluster.elect(NODE_1);
    cluster.input(NODE_2, Input::DiskSpace { full: true });
    for _ in 0..64 {
        cluster.propose(NODE_1, vec![b'x'; 64 << 10]);
        cluster.run(ms(20));
        let is_full = bytes_on_disk(&cluster, NODE_2) > SPACE;
        cluster.member_mut(NODE_2).disk_stalled = is_full;
    }
    cluster.crash(NODE_1, 0);
    cluster.run(SECOND);
    assert_eq!(cluster.leader(), Some(NODE_3), "there is space for node 2's vote");
}

fn bytes_on_disk(cluster: &Cluster, id: NodeId) -> usize {
    let entries = cluster.member(id).disk.journal().iter().map(|operation| match operation {
        Operation::Append { entries, .. } => entries.len(),
        Operation::HardState(_) | Operation::Compact { .. } => 0,
    });
    entries.sum()
}
