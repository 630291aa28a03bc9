//! Uses what version 0.2.1 (commit 5c4de356) added to the API, as a program would: each later release
//! must pass this crate unchanged.

mod apps;
mod archive;
mod host;
mod key_value;
mod names;
mod node;
mod remote;
mod wasi_keyvalue;
mod wit;
mod witness;

use std::fmt::Debug;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use amaters_cluster::kv::Database;
use amaters_cluster::{EngineKind, RaftConfig, RaftNode, RaftNodeBuilder};

/// The limit of every wait. It is long, because the machine may be busy.
const PATIENCE: Duration = Duration::from_secs(120);

/// A file or folder of this release.
fn released(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)
}

/// A file that the build script has written.
fn generated(name: &str) -> Vec<u8> {
    std::fs::read(Path::new(env!("OUT_DIR")).join(name)).expect("it exists")
}

fn config(id: u64, voters: Vec<u64>) -> RaftConfig {
    let mut config = RaftConfig::new(id, voters);
    config.election_timeout_min = Duration::from_secs(2);
    config.election_timeout_max = Duration::from_secs(3);
    config.request_timeout = Duration::from_secs(60);
    config.disk_stall_timeout = Duration::from_secs(60);
    config
}

/// A node that is alone. It runs natively, which saves the compilation of the component.
fn builder() -> RaftNodeBuilder {
    RaftNode::builder(config(1, vec![1])).engine(EngineKind::Native)
}

/// Starts a node that is alone, and waits until it has the features of this release.
fn start(builder: RaftNodeBuilder) -> RaftNode {
    let node = builder.start().expect("it starts");
    wait_for(
        "it leads",
        || node.status().expect("a status"),
        |it| it.takes_writes && it.level >= Database::LEVEL && it.applied_index == it.last_index,
    );
    node
}

/// Looks at something until a condition holds, and returns what it has seen last.
fn wait_for<T: Debug>(what: &str, mut look: impl FnMut() -> T, holds: impl Fn(&T) -> bool) -> T {
    let end = Instant::now() + PATIENCE;
    loop {
        let seen = look();
        if holds(&seen) {
            return seen;
        }
        assert!(Instant::now() < end, "not within {PATIENCE:?}: {what}: {seen:?}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Repeats a request until it succeeds.
fn retry<T: Debug, E: Debug>(what: &str, request: impl FnMut() -> Result<T, E>) -> T {
    wait_for(what, request, Result::is_ok).expect("it has succeeded")
}

/// Has the compiler check a function that reads a value which is hard to make.
fn reads<T, R>(_: fn(&T) -> R) {}
