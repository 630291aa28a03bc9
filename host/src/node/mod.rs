//! A running node and its API.

use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::thread::{self, JoinHandle, ThreadId};

use amaters_cluster_core::{Config, LogIndex, Status};
use bytes::Bytes;
use tokio::runtime::RuntimeFlavor;
use tokio::sync::{broadcast, watch};

mod builder;
mod core_log;
mod counters;
mod doubt;
mod effects;
mod events;
mod handle;
mod inbox;
mod log_size;
mod own_runtime;
mod pending;
mod reads;
mod runtime;
mod state_machine_thread;
mod typed;
mod witness;

pub use builder::{PreparedNode, RaftNodeBuilder};
pub use effects::Network;
pub use events::NodeEvent;
pub use handle::{Consistency, Handle, Outcome};
pub use inbox::Inlet;
pub use reads::Answers;
pub use runtime::EngineKind;
pub use typed::{TypedHandle, TypedNode};

pub(crate) use runtime::{OpenSnapshots, OpenStorage, SalvageFiles};

use events::EventBus;
use inbox::Inbox;

use crate::durable::OpenDataDir;
use crate::engine::EngineError;
use crate::error::{RaftError, RaftResult};
use crate::log::{ApplyResult, Command};
use crate::snapshot::{Snapshot, SnapshotManager};
use crate::witness::WitnessStatus;

/// A Raft node whose core runs in a sandbox, either on its own thread or as a task of a runtime.
/// Dropping it stops the node; [`RaftNode::stop`] also waits until its directory can be used again.
///
/// ```
/// use amaters_cluster::{Command, RaftConfig, RaftNode};
///
/// // A single-node cluster in memory. `RaftNode::open` creates a durable one.
/// let config = RaftConfig::new(1, vec![1]);
/// let node = RaftNode::new(config)?;
///
/// // Returns the command's log index once it is committed and applied.
/// let cmd = Command::from_str("SET key value");
/// let index = node.propose(cmd)?;
/// assert!(index.0 > 0);
/// # Ok::<(), amaters_cluster::RaftError>(())
/// ```
#[derive(Debug)]
pub struct RaftNode {
    inbox: Arc<Inbox>,
    handle: Handle,
    events: Arc<EventBus>,
    ended: watch::Receiver<bool>,
    execution: Option<NodeExecution>,
    /// `None` if the snapshots are not in a data directory.
    snapshots: Option<SnapshotManager>,
}

/// Where a node runs.
#[derive(Debug)]
enum NodeExecution {
    Thread(JoinHandle<RaftResult<()>>),
    Task {
        task: tokio::task::JoinHandle<RaftResult<()>>,
        /// The runtime's thread, if it has only one. The task can't go on while this thread is
        /// blocked.
        thread: Option<ThreadId>,
    },
}

impl RaftNode {
    /// Opens a durable single-node cluster, which stores its log, snapshots and state in this
    /// directory. Each start continues with the existing data.
    ///
    /// The log is encrypted, with a key that the node creates beside the directory (`data.key` for
    /// `data`). The state machine is the key-value map of [`kv`](crate::kv); use
    /// [`RaftNode::builder`] for others.
    ///
    /// ```
    /// use amaters_cluster::RaftNode;
    ///
    /// # let dir = tempfile::tempdir()?;
    /// # let data = dir.path().join("data");
    /// let node = RaftNode::open(&data)?;
    /// node.propose("SET motto durable")?;
    /// drop(node);
    ///
    /// assert_eq!(RaftNode::open(&data)?.query("GET motto")?, "durable");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// See [`RaftNodeBuilder::start`]. A directory in use by another node is refused.
    pub fn open(data_dir: impl AsRef<Path>) -> RaftResult<Self> {
        Self::builder(Config::new(1, vec![1])).data_dir(data_dir).start()
    }

    /// Starts a node that stores its log in memory and has no network, for tests and experiments.
    ///
    /// The state machine is the same as with [`RaftNode::open`].
    ///
    /// # Errors
    /// A setting is out of range, or the sandbox can't be created.
    pub fn new(config: Config) -> RaftResult<Self> {
        Self::builder(config).start()
    }

    /// Configures a node with a data directory, peers, keys or another state machine.
    pub fn builder(config: Config) -> RaftNodeBuilder {
        RaftNodeBuilder::new(config)
    }

    /// Proposes a command, waits until it is committed and applied, and returns its log index.
    ///
    /// Blocks the calling thread; [`RaftNode::handle`] has an asynchronous version, which also
    /// returns the result.
    ///
    /// Ignores the state machine's result, even if that is an error: see
    /// [`RaftNode::propose_and_wait`].
    ///
    /// # Errors
    /// See [`RaftError`]. If the error is retryable, the command was not carried out.
    pub fn propose(&self, command: impl Into<Command>) -> RaftResult<LogIndex> {
        self.propose_and_wait(command).map(|outcome| outcome.index)
    }

    /// Proposes a command, and waits for its result.
    ///
    /// # Errors
    /// As [`RaftNode::propose`].
    pub fn propose_and_wait(&self, command: impl Into<Command>) -> RaftResult<Outcome> {
        let mut outcomes = self.wait_for(self.handle.propose(vec![command.into().into_bytes()]))?;
        outcomes.pop().unwrap_or(Err(RaftError::ShuttingDown))
    }

    /// Queries the state machine. The answer is linearizable: it reflects every command whose
    /// outcome was known anywhere before this call.
    ///
    /// # Errors
    /// No majority confirmed a leader in time, or the node has ended.
    pub fn query(&self, query: impl Into<Bytes>) -> RaftResult<ApplyResult> {
        let mut answers = self.wait_for(self.handle.query(vec![query.into()]))??;
        answers.pop().ok_or(RaftError::ShuttingDown)
    }

    /// The node's status.
    ///
    /// # Errors
    /// The node has ended.
    pub fn status(&self) -> RaftResult<Status> {
        self.wait_for(self.handle.status())?
    }

    /// As [`Handle::witness_status`].
    ///
    /// # Errors
    /// The node has ended.
    pub fn witness_status(&self) -> RaftResult<Option<WitnessStatus>> {
        self.wait_for(self.handle.witness_status())?
    }

    /// Takes a snapshot, and returns it. `None` if the log is empty or the node has no data
    /// directory.
    ///
    /// # Errors
    /// As [`Handle::take_snapshot`].
    pub fn take_snapshot(&self) -> RaftResult<Option<Snapshot>> {
        self.wait_for(self.handle.take_snapshot())??;
        let newest = self.snapshots.as_ref().map(SnapshotManager::list).transpose();
        Ok(newest.map_err(RaftError::storage)?.and_then(|all| all.into_iter().next()))
    }

    /// The snapshots in the node's data directory, if it has one.
    #[must_use]
    pub fn snapshots(&self) -> Option<SnapshotManager> {
        self.snapshots.clone()
    }

    /// Blocks the calling thread. Returns an error if the node needs this thread for the answer.
    fn wait_for<T>(&self, answer: impl Future<Output = T>) -> RaftResult<T> {
        match &self.execution {
            Some(NodeExecution::Task { thread: Some(own), .. }) if *own == thread::current().id() => {
                Err(RaftError::OwnThread)
            }
            Some(NodeExecution::Thread(own)) if own.thread().id() == thread::current().id() => {
                Err(RaftError::OwnThread)
            }
            _ => Ok(blocking(|| pollster::block_on(answer))),
        }
    }

    /// Returns a handle for asynchronous code and for many callers.
    #[must_use]
    pub fn handle(&self) -> Handle {
        self.handle.clone()
    }

    /// Subscribes to future events: failed and recovered peers, and leader changes. For the current
    /// situation, see [`RaftNode::status`].
    ///
    /// A subscriber that lags behind by more than 256 events misses the oldest, and learns how
    /// many.
    ///
    /// ```
    /// use amaters_cluster::{FailoverEvent, NodeEvent, RaftConfig, RaftNode};
    ///
    /// let node = RaftNode::new(RaftConfig::new(1, vec![1]))?;
    /// let mut events = node.events();
    /// # if node.status()?.leader.is_none() {
    /// let event = events.blocking_recv().expect("the node is there");
    /// assert!(matches!(event, NodeEvent::Failover(FailoverEvent::LeaderKnown { leader, .. }) if leader.0 == 1));
    /// # }
    /// # Ok::<(), amaters_cluster::RaftError>(())
    /// ```
    #[must_use]
    pub fn events(&self) -> broadcast::Receiver<NodeEvent> {
        self.events.subscribe()
    }

    /// Becomes true when the node has ended, either because of an error or on request.
    #[must_use]
    pub fn ended(&self) -> watch::Receiver<bool> {
        self.ended.clone()
    }

    /// Like [`RaftNode::shutdown`], for asynchronous code.
    ///
    /// # Errors
    /// As [`RaftNode::shutdown`].
    pub async fn stop(mut self) -> RaftResult<()> {
        self.inbox.close();
        let mut ended = self.ended.clone();
        let _ = ended.wait_for(|ended| *ended).await; // an error also means that it has ended
        match self.execution.take() {
            Some(NodeExecution::Task { task, .. }) => joined(task.await.ok()),
            // The node has ended, so its thread is about to end, too.
            Some(NodeExecution::Thread(thread)) => joined(thread.join().ok()),
            None => Ok(()),
        }
    }

    /// Stops the node, and waits until its submitted data is on disk.
    ///
    /// # Errors
    /// The error that had already ended the node, such as a failed disk or repeated traps of the
    /// component. If it is called on the node's own thread, it returns [`RaftError::OwnThread`]
    /// without waiting, and the node stops afterwards.
    pub fn shutdown(mut self) -> RaftResult<()> {
        self.inbox.close();
        match self.execution.take() {
            None => Ok(()),
            Some(NodeExecution::Thread(thread)) => joined(blocking(|| thread.join()).ok()),
            Some(NodeExecution::Task { thread: Some(own), .. }) if own == thread::current().id() => {
                Err(RaftError::OwnThread)
            }
            Some(NodeExecution::Task { task, .. }) => joined(blocking(|| pollster::block_on(task)).ok()),
        }
    }
}

/// Runs a blocking operation. On a thread of a multi-threaded runtime, other threads take over its
/// tasks, since the operation may depend on one of them.
fn blocking<T>(wait: impl FnOnce() -> T) -> T {
    match tokio::runtime::Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(wait),
        _ => wait(),
    }
}

/// Converts the result of a joined node; `None` means that it panicked.
fn joined(ended: Option<RaftResult<()>>) -> RaftResult<()> {
    ended.unwrap_or_else(|| Err(EngineError::Trap("the node panicked: its log line says where".to_owned()).into()))
}

impl Drop for RaftNode {
    fn drop(&mut self) {
        self.inbox.close();
        // A task ends by itself. Waiting for it could deadlock, because it may need this thread.
        if let Some(NodeExecution::Thread(thread)) = self.execution.take()
            && let Ok(Err(error)) = blocking(|| thread.join())
        {
            tracing::error!("the node ended with an error: {error}");
        }
    }
}

/// Signals the end of a node on drop, even after a panic.
struct EndSignal {
    ending: watch::Sender<bool>,
    inbox: Arc<Inbox>,
    /// The lock of the data directory, which must be released before the signal.
    files: Option<OpenDataDir>,
}

impl Drop for EndSignal {
    fn drop(&mut self) {
        self.inbox.close();
        drop(self.files.take());
        let _ = self.ending.send(true); // fails if there is no receiver
    }
}

/// The main function of a node.
type NodeFuture = Pin<Box<dyn Future<Output = RaftResult<()>> + Send>>;

#[cfg(test)]
mod tests;
