//! Two nodes and a witness within one process, with both engines.

use std::time::{Duration, Instant};

use crate::engine::Sandbox;
use crate::error::with_causes;
use crate::witness::{
    MAX_DELAY, MemoryWitness, Witness, WitnessError, WitnessObject, WitnessState, WitnessStatus, WriteOutcome,
};
use crate::{EngineKind, MemoryNetwork, RaftConfig, RaftNode, RaftNodeBuilder};

fn engines() -> [Box<dyn Fn() -> EngineKind>; 2] {
    [Box::new(|| EngineKind::Native), Box::new(|| EngineKind::Sandboxed(Sandbox::shared()))]
}

fn builder(id: u64, network: &MemoryNetwork, engine: EngineKind) -> RaftNodeBuilder {
    let network = network.clone();
    let builder = RaftNode::builder(RaftConfig::new(id, vec![1, 2])).engine(engine);
    builder.network(move |inlet| Ok(network.join(id.into(), inlet)))
}

fn pair(engine: &dyn Fn() -> EngineKind, witness: &(impl Witness + Clone)) -> [RaftNode; 2] {
    let network = MemoryNetwork::default();
    // Only node 2 goes on alone, and not because a busy machine holds up node 1 for a moment.
    [(1, MAX_DELAY), (2, Duration::from_secs(2))].map(|(id, delay)| {
        builder(id, &network, engine()).witness(witness.clone()).witness_delay(delay).start().expect("it starts")
    })
}

fn wait_for<T>(what: &str, mut answer: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + Duration::from_secs(90);
    loop {
        if let Some(answer) = answer() {
            return answer;
        }
        assert!(Instant::now() < deadline, "timed out: {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

fn wait_for_status(node: &RaftNode, what: &str, holds: impl Fn(&WitnessStatus) -> bool) -> WitnessStatus {
    wait_for(what, || node.witness_status().expect("the node runs").filter(&holds))
}

#[test]
fn a_node_goes_on_alone_once_it_reaches_the_witness() {
    for engine in engines() {
        let witness = MemoryWitness::default();
        let [one, two] = pair(&engine, &witness);
        for node in [&one, &two] {
            wait_for_status(node, "the object is set up", |status| status.state == WitnessState::Ready);
        }
        wait_for("a write of both", || one.propose("SET before 1").ok());
        witness.set_down(true);
        drop(one);
        let waiting = wait_for_status(&two, "node 2 waits", |status| status.state == WitnessState::Waiting);
        assert_eq!(waiting.node.0, 1);
        wait_for_status(&two, "it says why", |status| status.to_string().ends_with("the witness is down"));
        witness.set_down(false);
        wait_for("a write of node 2 alone", || two.propose("SET after 2").ok());
        assert_eq!(wait_for("a read of node 2 alone", || two.query("GET before").ok()), "1");
        let alone = two.witness_status().expect("it runs").expect("it has a witness");
        assert_eq!((alone.state, alone.node.0), (WitnessState::Alone, 2));
        assert!(alone.writes > 0 && alone.failures > 0, "{alone:?}");
    }
}

#[derive(Clone)]
struct Panicking;

impl Witness for Panicking {
    async fn read(&self) -> Result<Option<WitnessObject>, WitnessError> {
        panic!("a bug in a program's own witness")
    }

    async fn write(&self, _: Option<&str>, _: &[u8]) -> Result<WriteOutcome, WitnessError> {
        std::future::pending().await
    }
}

#[test]
fn a_faulty_witness_does_not_stop_a_pair() {
    let nodes = pair(&|| EngineKind::Native, &Panicking);
    wait_for("a node reports the fault", || {
        let mut errors = nodes.iter().filter_map(|node| node.witness_status().expect("it runs")?.error);
        errors.find(|error| error.contains("has panicked"))
    });
    wait_for("a write of both", || nodes[0].propose("SET key value").ok());
}

/// Accepts each write, whatever version it names.
#[derive(Clone, Default)]
struct Unconditional(MemoryWitness);

impl Witness for Unconditional {
    async fn read(&self) -> Result<Option<WitnessObject>, WitnessError> {
        self.0.read().await
    }

    async fn write(&self, _: Option<&str>, bytes: &[u8]) -> Result<WriteOutcome, WitnessError> {
        let present = self.read().await?.map(|object| object.version);
        self.0.write(present.as_deref(), bytes).await
    }
}

#[test]
fn both_nodes_refuse_own_storage_that_ignores_conditions() {
    for node in &pair(&|| EngineKind::Native, &Unconditional::default()) {
        let status = wait_for_status(node, "the node refuses it", |it| it.to_string().contains("one atomic step"));
        assert_ne!(status.state, WitnessState::Ready);
    }
}

#[test]
fn a_wrong_delay_is_refused_and_a_node_without_a_witness_has_no_status() {
    for engine in engines() {
        let network = MemoryNetwork::default();
        let hasty = builder(1, &network, engine()).witness(MemoryWitness::default()).witness_delay(Duration::ZERO);
        let said = with_causes(&hasty.start().expect_err("the delay is too short"));
        assert!(said.contains("witness_delay") && said.contains("1 ms to"), "{said}");
        let plain = builder(1, &network, engine()).start().expect("it starts");
        assert_eq!(plain.witness_status().expect("it runs"), None);
    }
}
