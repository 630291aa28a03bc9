//! Nodes embedded in other programs: wrong settings, blocking calls from different contexts, and
//! failing state machines.

use std::path::Path;
use std::time::Duration;

use amaters_cluster::encryption::{KeyFile, create_key_file};
use amaters_cluster::error::with_causes;
use amaters_cluster::{
    ApplyResult, Committed, RaftConfig, RaftError, RaftNode, RestoreError, SnapshotData, StateMachine, Timestamp,
    TypedStateMachine,
};
use ukehi_harness::process::PATIENCE;
use ukehi_harness::timeouts::patient_config;

fn text(answer: &[u8]) -> &str {
    std::str::from_utf8(answer).expect("text")
}

/// Like `RaftNode::open`, which the examples use, with long timeouts.
fn open(data: &Path) -> Result<RaftNode, RaftError> {
    RaftNode::builder(patient_config(1, vec![1])).data_dir(data).start()
}

fn refusal(opened: Result<RaftNode, RaftError>) -> String {
    with_causes(&opened.expect_err("it has to be refused"))
}

fn says(error: &str, parts: &[&str]) {
    for part in parts {
        assert!(error.contains(part), "no {part:?} in: {error}");
    }
}

#[test]
fn h62_a_second_node_on_a_directory_is_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().join("data");
    let node = open(&data).expect("it opens");
    says(&refusal(open(&data)), &[data.to_str().expect("UTF-8"), &std::process::id().to_string()]);
    node.propose("SET a 1").expect("the first one has not noticed");
    drop(node);
    assert_eq!(open(&data).expect("now it opens").query("GET a").expect("an answer"), "1");
}

#[test]
fn foreign_or_incomplete_directories_are_refused_with_advice() {
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().join("data");
    let opened = |id: u64, cluster: &str| {
        RaftNode::builder(patient_config(id, vec![id])).data_dir(&data).cluster(cluster).start()
    };
    opened(1, "ours").expect("it opens").propose("SET a 1").expect("it commits");
    says(&refusal(opened(2, "ours")), &["node 1 of cluster 'ours'", "node 2"]);
    says(&refusal(opened(1, "theirs")), &["node 1 of cluster 'ours'", "'theirs'", "choose another data directory"]);

    let (keys, aside) = (dir.path().join("data.key"), dir.path().join("aside"));
    std::fs::rename(&keys, &aside).expect("it is there");
    says(&refusal(opened(1, "ours")), &["data.key", "back"]);
    create_key_file(&keys).expect("there is none");
    says(&refusal(opened(1, "ours")), &["fingerprints"]);
    std::fs::rename(&aside, &keys).expect("it is there");

    std::fs::remove_dir_all(data.join("wal")).expect("it is there");
    says(&refusal(opened(1, "ours")), &["has had a journal there"]);
}

#[test]
fn missing_keys_and_addresses_are_reported() {
    let dir = tempfile::tempdir().expect("a directory");
    let builder = || RaftNode::builder(patient_config(1, vec![1, 2, 3])).data_dir(dir.path().join("data"));
    says(&refusal(builder().start()), &["`keys`", "`without_encryption`"]);
    let addresses = [(1, "127.0.0.1:1"), (2, "127.0.0.1:2")];
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let taken = listener.local_addr().expect("it has one");
    let config = RaftConfig::with_addresses(1, addresses);
    let refused =
        RaftNode::builder(config).data_dir(dir.path().join("other")).without_encryption().listen(taken).start();
    says(&refusal(refused), &[&taken.to_string(), "choose another address"]);
    drop(listener);
    let config = RaftConfig::with_addresses(2, [(2, "127.0.0.1:0")]);
    let node = RaftNode::builder(config).data_dir(dir.path().join("other")).without_encryption().start();
    node.expect("the start that failed has not made the directory another node's");
}

/// Like under `#[tokio::main]`, where a runtime must not be blocked or dropped on its own threads.
#[tokio::test]
async fn blocking_calls_work_from_a_runtime_that_the_node_does_not_need() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = open(&dir.path().join("data")).expect("it opens");
    node.propose("SET a 1").expect("it commits");
    refusal(open(&dir.path().join("data")));
    assert_eq!(node.handle().query(vec!["GET a".into()]).await.expect("an answer"), ["1"]);
    node.stop().await.expect("nothing went wrong");
}

#[tokio::test]
async fn a_call_that_would_deadlock_is_refused() {
    let node = RaftNode::builder(patient_config(1, vec![1])).start_on_runtime().await.expect("it starts");
    assert!(matches!(node.propose("SET a 1"), Err(RaftError::OwnThread)));
    assert!(matches!(node.status(), Err(RaftError::OwnThread)));
    let outcome = node.handle().propose(vec!["SET a 1".into()]).await.pop().expect("one outcome");
    assert_eq!(outcome.expect("it commits").result, "OK");
    node.stop().await.expect("nothing went wrong");
}

/// The node's task is woken on the thread that then blocks for it.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_blocking_call_on_a_worker_leaves_the_nodes_task_to_another() {
    let node = RaftNode::builder(patient_config(1, vec![1])).start_on_runtime().await.expect("it starts");
    let calls = tokio::spawn(async move {
        for _ in 0..100 {
            node.propose("INCR a").expect("it commits");
        }
        let counted = node.query("GET a").expect("an answer");
        node.shutdown().expect("nothing went wrong");
        counted
    });
    let counted = tokio::time::timeout(3 * PATIENCE, calls).await.expect("nobody waits for itself");
    assert_eq!(counted.expect("no panic"), "100");
}

#[tokio::test]
async fn a_dropped_future_only_loses_the_answer() {
    let node = RaftNode::new(patient_config(1, vec![1])).expect("it starts");
    let handle = node.handle();
    for _ in 0..50 {
        // Renews the task's cooperative budget, which limits its work between two yields.
        tokio::task::yield_now().await;
        // Polled once, which submits the command.
        let hurried = tokio::time::timeout(Duration::ZERO, handle.propose(vec!["INCR a".into()])).await;
        drop(hurried);
    }
    // A query could overtake commands that are not committed yet. A command comes after them.
    let last = handle.propose(vec!["INCR a".into()]).await.pop().expect("one outcome");
    assert_eq!(last.expect("it commits").result, "51");
}

/// Panics or returns no results if a command says so.
struct FaultyMachine;

impl StateMachine for FaultyMachine {
    fn apply(&mut self, commands: &[Committed]) -> Vec<ApplyResult> {
        assert!(commands.iter().all(|it| *it.command != *b"panic"), "no such account");
        commands.iter().filter(|it| *it.command != *b"say nothing").map(|_| ApplyResult::new()).collect()
    }

    fn query(&self, query: &[u8]) -> ApplyResult {
        assert!(query != b"panic", "no such question");
        ApplyResult::new()
    }

    fn capture(&mut self) {}

    fn next_piece(&mut self, _max_bytes: usize) -> SnapshotData {
        SnapshotData { bytes: Vec::new(), last: true }
    }

    fn release(&mut self) {}

    fn clear(&mut self) {}

    fn restore(&mut self, _piece: &[u8]) -> Result<(), RestoreError> {
        Ok(())
    }

    fn restored(&mut self) -> Result<(), RestoreError> {
        Ok(())
    }
}

/// All nodes apply the same commands, so continuing would either diverge or fail again.
#[test]
fn h63_a_failing_state_machine_ends_the_node_and_all_callers_learn_why() {
    for (command, reason) in [("panic", "no such account"), ("say nothing", "0 results for 1 commands")] {
        let node =
            RaftNode::builder(patient_config(1, vec![1])).state_machine(|| FaultyMachine).start().expect("it starts");
        node.propose("well").expect("it commits");
        let told = with_causes(&node.propose(command).expect_err("it has no result"));
        says(&told, &[reason]);
        says(&with_causes(&node.propose("later").expect_err("the node has ended")), &[reason]);
        pollster::block_on(node.ended().wait_for(|ended| *ended)).expect("it ends");
        says(&with_causes(&node.shutdown().expect_err("it has failed")), &[reason]);
    }
}

#[test]
fn a_query_that_panics_only_fails_itself() {
    let node =
        RaftNode::builder(patient_config(1, vec![1])).state_machine(|| FaultyMachine).start().expect("it starts");
    says(&with_causes(&node.query("panic").expect_err("it has no answer")), &["no such question"]);
    node.propose("well").expect("nobody else has noticed: a question changes nothing");
}

/// A sum with two types, like successive versions of a program.
macro_rules! sum_of {
    ($name:ident, $state:ty) => {
        #[derive(Default, serde::Serialize, serde::Deserialize)]
        struct $name($state);

        impl TypedStateMachine for $name {
            type Command = u64;
            type Result = ();
            type Query = ();
            type Answer = String;

            fn apply(&mut self, number: u64, _now: Timestamp) {
                self.0 += number as $state;
            }

            fn query(&self, (): ()) -> String {
                self.0.to_string()
            }
        }
    };
}
sum_of!(Before, u64);
sum_of!(After, f64);

#[test]
fn an_unreadable_snapshot_is_left_unchanged() {
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().join("data");
    let builder = || RaftNode::builder(patient_config(1, vec![1])).data_dir(&data);
    for _ in 0..2 {
        let node = builder().start_typed::<Before>().expect("it starts");
        node.propose(&21).expect("it commits");
        node.node().take_snapshot().expect("it is taken");
    }
    for _ in 0..2 {
        let error = with_causes(&builder().start_typed::<After>().expect_err("an integer is no fraction"));
        says(&error, &["can't read the state in snapshot", "start the version of the program that wrote it"]);
    }
    let node = builder().start_typed::<Before>().expect("the old program still does");
    assert_eq!(node.query(&()).expect("an answer"), "42");
}

#[test]
fn keys_are_the_same_on_all_nodes_of_a_program() {
    let dir = tempfile::tempdir().expect("a directory");
    let keys = dir.path().join("log.keys");
    create_key_file(&keys).expect("it is new");
    let start =
        |data: &Path| RaftNode::builder(patient_config(1, vec![1])).data_dir(data).keys(KeyFile::new(&keys)).start();
    let data = dir.path().join("1");
    let node = start(&data).expect("it starts");
    node.propose("SET motto durable").expect("it commits");
    drop(node);
    assert_eq!(text(&start(&data).expect("it starts").query("GET motto").expect("an answer")), "durable");
}
