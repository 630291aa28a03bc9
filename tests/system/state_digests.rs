//! Nodes whose states differ: real nodes, each with a state machine of the test's own.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use amaters_cluster::log::{ApplyResult, RestoreError, SnapshotData, StateMachine};
use amaters_cluster::node::RaftNodeBuilder;
use amaters_cluster::{EngineKind, MemoryNetwork, NodeState, RaftConfig, RaftError, RaftNode};
use amaters_cluster_core::{Committed, NodeId, StateDigest};
use ukehi_harness::process::wait_until;
use ukehi_harness::timeouts::{Timeouts, patient_config};

/// A state machine that adds numbers. A test can make it add some of them wrongly.
#[derive(Default)]
struct FaultySum {
    sum: u64,
    captured: u64,
    /// Whether its snapshots have another sum than their digests.
    captures_wrongly: bool,
    /// The number of commands that it will still add wrongly. Each of them adds 1 too much.
    errors: Arc<AtomicU64>,
}

impl StateMachine for FaultySum {
    fn apply(&mut self, commands: &[Committed]) -> Vec<ApplyResult> {
        let mut add = |command: &Committed| {
            let number: u64 = std::str::from_utf8(&command.command).expect("a text").parse().expect("a number");
            let errs = self.errors.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_ok();
            self.sum += number + u64::from(errs);
            self.sum.to_string().into()
        };
        commands.iter().map(&mut add).collect()
    }

    fn query(&self, _: &[u8]) -> ApplyResult {
        self.sum.to_string().into()
    }

    fn digest(&self) -> Option<StateDigest> {
        Some(StateDigest(self.sum.into()))
    }

    fn capture(&mut self) {
        self.captured = self.sum + u64::from(self.captures_wrongly);
    }

    fn next_piece(&mut self, _: usize) -> SnapshotData {
        SnapshotData { bytes: self.captured.to_le_bytes().to_vec(), last: true }
    }

    fn release(&mut self) {}

    fn clear(&mut self) {
        self.sum = 0;
    }

    fn restore(&mut self, piece: &[u8]) -> Result<(), RestoreError> {
        self.sum = u64::from_le_bytes(piece.try_into().map_err(|_| RestoreError::new("expected 8 bytes"))?);
        Ok(())
    }

    fn restored(&mut self) -> Result<(), RestoreError> {
        Ok(())
    }
}

fn until(what: &str, holds: impl Fn() -> bool) {
    wait_until(what, || holds().then_some(()));
}

struct TestNode {
    node: RaftNode,
    errors: Arc<AtomicU64>,
}

fn start(voters: &[u64], engine: fn() -> Option<EngineKind>) -> Vec<TestNode> {
    let network = MemoryNetwork::default();
    let start = |id: u64| {
        let (network, errors) = (network.clone(), Arc::new(AtomicU64::new(0)));
        let told = Arc::clone(&errors);
        // States are compared once in 16 election timeouts.
        let mut builder = RaftNode::builder(Timeouts::Product.apply(RaftConfig::new(id, voters.to_vec())))
            .state_machine(move || FaultySum { errors: Arc::clone(&told), ..FaultySum::default() })
            .network(move |inlet| Ok(network.join(NodeId(id), inlet)));
        if let Some(engine) = engine() {
            builder = builder.engine(engine);
        }
        TestNode { node: builder.start().expect("a node starts"), errors }
    };
    voters.iter().copied().map(start).collect()
}

fn finds_and_replaces(engine: fn() -> Option<EngineKind>) {
    let nodes = start(&[1, 2, 3], engine);
    nodes[0].node.propose("1").expect("it commits");
    for wrong in &nodes {
        wrong.errors.store(1, Ordering::Relaxed);
        let index = nodes[0].node.propose("10").expect("it commits");
        let id = wrong.node.status().expect("it is there").id;
        until("it is found out", || wrong.node.status().is_ok_and(|status| status.states.differed == 1));
        let sums = || nodes.iter().map(|node| node.node.query("").ok()).collect::<Option<Vec<_>>>();
        until("all have the same sum", || sums().is_some_and(|sums| sums.iter().all(|sum| *sum == sums[0])));
        let is_well = |node: &TestNode| node.node.status().is_ok_and(|status| status.states.differing.is_empty());
        until("nobody differs any more", || nodes.iter().all(is_well));
        // Until then, its state is a copy, which does not count against the next wrong one.
        until("its new state is confirmed", || wrong.node.status().is_ok_and(|status| status.states.equal_at > index));
        let others = nodes.iter().filter(|other| other.node.status().is_ok_and(|status| status.id != id));
        assert!(others.count() == 2);
    }
    assert_eq!(nodes[0].node.query("").expect("a majority agrees"), "31");
}

#[test]
fn a_node_that_adds_wrongly_is_found_out_and_has_the_right_sum_again() {
    finds_and_replaces(|| None);
}

#[test]
fn the_same_without_a_sandbox() {
    finds_and_replaces(|| Some(EngineKind::Native));
}

/// Starts two nodes, of which the second one adds this many commands wrongly, and waits until they
/// find out.
fn two_that_differ(errors: u64) -> Vec<TestNode> {
    let nodes = start(&[1, 2], || None);
    nodes[1].errors.store(errors, Ordering::Relaxed);
    nodes[0].node.propose("1").expect("it commits");
    for TestNode { node, .. } in &nodes {
        until("it is known", || node.status().is_ok_and(|status| status.states.no_majority));
    }
    nodes
}

#[test]
fn two_nodes_that_differ_refuse_requests() {
    let nodes = two_that_differ(u64::MAX);
    for TestNode { node, .. } in &nodes {
        until("nothing is answered", || matches!(node.query(""), Err(RaftError::StatesDiffer)));
        assert!(matches!(node.propose("1"), Err(RaftError::StatesDiffer)));
        let local = || pollster::block_on(node.handle().query_local(vec!["".into()]));
        until("nothing is answered from the state as it is", || matches!(local(), Err(RaftError::StatesDiffer)));
    }
    let leads = |node: &TestNode| node.node.status().is_ok_and(|status| status.state == NodeState::Leader);
    assert_eq!(nodes[1].errors.load(Ordering::Relaxed), u64::MAX - 1);
    until("a node leads, since the log is well", || nodes.iter().any(leads));
    until("the state is built again", || nodes[1].errors.load(Ordering::Relaxed) == u64::MAX - 2);
    for TestNode { node, .. } in &nodes {
        until("the states still differ", || node.status().is_ok_and(|status| status.states.no_majority));
    }
}

#[test]
fn two_nodes_that_differ_build_their_states_again_and_continue() {
    let nodes = two_that_differ(1);
    for TestNode { node, .. } in &nodes {
        until("the states are equal", || node.query("").is_ok_and(|sum| sum == "1"));
    }
    nodes[0].node.propose("2").expect("it commits");
    assert_eq!(nodes[1].node.query("").expect("a majority agrees"), "3");
}

#[test]
fn a_node_does_not_start_from_a_snapshot_that_does_not_match_its_digest() {
    for engine in [|| None, || Some(EngineKind::Native)] {
        let dir = tempfile::tempdir().expect("a directory");
        let open = || {
            let machine = || FaultySum { captures_wrongly: true, ..FaultySum::default() };
            let builder = RaftNode::builder(patient_config(1, vec![1])).data_dir(dir.path()).state_machine(machine);
            engine().into_iter().fold(builder, RaftNodeBuilder::engine).start().expect("a node starts")
        };
        let node = open();
        node.propose("7").expect("it commits");
        node.take_snapshot().expect("its checksums are valid");
        node.shutdown().expect("it ends");
        assert_eq!(open().query("").expect("the journal has the command"), "7");
    }
}
