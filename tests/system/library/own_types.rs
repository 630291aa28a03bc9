//! Typed state machines, and mistakes in their types.

use std::sync::OnceLock;

use amaters_cluster::error::with_causes;
use amaters_cluster::{RaftConfig, RaftError, RaftNode, Timestamp, TypedNode, TypedStateMachine};
use serde::{Deserialize, Serialize};
use ukehi_harness::timeouts::patient_config;

/// Implements a state machine from its types and an expression.
macro_rules! state {
    ($state:ty, $command:ty, $result:ty, $apply:expr) => {
        impl TypedStateMachine for $state {
            type Command = $command;
            type Result = $result;
            type Query = ();
            type Answer = i64;

            fn apply(&mut self, command: $command, _now: Timestamp) -> $result {
                $apply(self, command)
            }

            fn query(&self, (): ()) -> i64 {
                0
            }
        }
    };
}

fn alone() -> RaftConfig {
    patient_config(1, vec![1])
}

#[derive(Default, Serialize, Deserialize)]
struct User {
    #[serde(skip_serializing_if = "Option::is_none", default)]
    mail: Option<String>,
    name: String,
}
state!(User, String, (), |user: &mut Self, name| user.name = name);

/// Without this check, the mistake would appear only with the first snapshot, possibly months
/// later.
#[test]
fn a_state_that_cannot_be_decoded_is_detected_with_the_first_command() {
    let node = RaftNode::builder(alone()).start_typed::<User>().expect("it starts");
    let error = with_causes(&node.propose(&"Ada".to_owned()).expect_err("it could not be saved"));
    assert!(error.contains("skip_serializing_if can't be used here"), "{error}");
}

#[derive(Default, Serialize, Deserialize)]
struct Sum(i64);

#[derive(Serialize, Deserialize)]
enum Known {
    Add(i64),
}
state!(Sum, Known, i64, |sum: &mut Self, Known::Add(by)| {
    sum.0 += by;
    sum.0
});

#[derive(Default, Serialize, Deserialize)]
struct Later(i64);

#[derive(Serialize, Deserialize)]
enum More {
    Add(i64),
    Double,
}
state!(Later, More, i64, |sum: &mut Self, command| {
    match command {
        More::Add(by) => sum.0 += by,
        More::Double => sum.0 *= 2,
    }
    sum.0
});

#[test]
fn a_node_that_cannot_decode_a_command_stops() {
    let dir = tempfile::tempdir().expect("a directory");
    let builder = || RaftNode::builder(alone()).data_dir(dir.path().join("data"));
    let later = builder().start_typed::<Later>().expect("it starts");
    later.propose(&More::Add(5)).expect("it commits");
    assert_eq!(later.propose(&More::Double).expect("it commits"), 10);
    later.into_node().shutdown().expect("nothing went wrong");

    let told = match builder().start_typed::<Sum>() {
        Ok(earlier) => earlier.propose(&Known::Add(1)).expect_err("it would give 6"),
        Err(error) => error,
    };
    let told = with_causes(&told);
    assert!(told.contains("does not know the command in entry"), "{told}");

    let later = builder().start_typed::<Later>().expect("nothing is lost");
    // The other program's command is in the log, too, unless its node had stopped before it came.
    let sum = later.propose(&More::Add(1)).expect("it commits");
    assert!(matches!(sum, 11 | 12), "{sum}");
}

#[derive(Default, Serialize, Deserialize)]
struct Curious;

static NODE: OnceLock<TypedNode<Curious>> = OnceLock::new();
state!(Curious, (), bool, |_: &mut Self, ()| {
    matches!(NODE.get().expect("it is there").query(&()), Err(RaftError::OwnThread))
});

#[test]
fn a_state_machine_that_queries_its_own_node_is_refused() {
    let node = NODE.get_or_init(|| RaftNode::builder(alone()).start_typed::<Curious>().expect("it starts"));
    assert!(node.propose(&()).expect("it commits"), "it was refused");
}
