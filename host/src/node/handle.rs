//! Requests to a node.

use std::sync::Arc;
use std::time::Duration;

use amaters_cluster_core::{
    Input, KeyVersion, LogIndex, MembershipChange, NodeId, SessionChange, SessionId, SessionStamp, Status, Token,
};
use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot, watch};

use crate::encryption::KeyReader;
use crate::error::{RaftError, RaftResult};
use crate::log::ApplyResult;
use crate::node::inbox::{ControlRequest, Inbox, SessionRequest, WriteRequest};
use crate::node::reads::{Answers, ReadRequest};
use crate::node::witness::WitnessInput;
use crate::witness::WitnessStatus;

/// The outcome of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// The index of the command's log entry.
    pub index: LogIndex,
    /// The state machine's result.
    pub result: ApplyResult,
}

/// How recent the state must be that answers a query.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Consistency {
    /// The state includes every command whose outcome was known anywhere when the query was made
    /// (Raft dissertation, §6.4).
    #[default]
    Linearizable,
    /// The node's current state, without contacting other nodes. It may be arbitrarily old if the
    /// node is disconnected, catching up or restarting, and a later query, at another node or after
    /// a restart, may even return an older state.
    Local,
}

/// Sends requests to a node. Cheap to clone, and may outlive the node.
#[derive(Clone, Debug)]
pub struct Handle {
    inbox: Arc<Inbox>,
    light: RequestLimit,
    heavy: RequestLimit,
    request_timeout: Duration,
    /// `None` if the log is not encrypted.
    key_reader: Option<KeyReader>,
}

/// A limit on the memory of pending requests. Callers beyond it wait in order.
#[derive(Clone, Debug)]
struct RequestLimit {
    free: Arc<Semaphore>,
    /// The limit in units of [`UNIT`] bytes.
    units: u32,
}

/// The unit in which requests are counted, in bytes. Each request counts as at least one.
const UNIT: usize = 1024;

/// Larger requests have a separate limit with a quarter of the memory. So they don't delay small
/// ones, and don't wait so long themselves that their outcome times out.
const HEAVY_BYTES: usize = 64 << 10;

impl Handle {
    pub(crate) fn new(
        inbox: Arc<Inbox>,
        max_pending_bytes: usize,
        request_timeout: Duration,
        key_reader: Option<KeyReader>,
    ) -> Self {
        // Half of the core's own limit, so requests that were admitted here are never rejected by
        // the core.
        let room = max_pending_bytes / 2;
        let (light, heavy) = (RequestLimit::new(room - room / 4), RequestLimit::new(room / 4));
        Self { inbox, light, heavy, request_timeout, key_reader }
    }

    /// Proposes commands in this order, and waits for their outcomes.
    ///
    /// Any node accepts them and forwards them to the leader. A command takes effect at most once,
    /// regardless of leader changes and lost messages. If it is unknown whether it did, the error
    /// is [`RaftError::UnknownOutcome`].
    #[must_use = "each command has an outcome of its own, which may be an error"]
    pub async fn propose(&self, commands: Vec<Bytes>) -> Vec<RaftResult<Outcome>> {
        self.write(commands, None).await
    }

    /// Proposes commands within a client session: `first` is the position of the first one, and the
    /// others follow it. If a command was already applied, no matter where it was proposed, this
    /// returns its original outcome (dissertation, §6.3).
    ///
    /// After [`RaftError::UnknownOutcome`] or a lost answer, the same command can be proposed again
    /// with the same position, at any node. The limits of sessions are reported by
    /// [`RaftError::SessionExpired`], [`RaftError::ResponseDropped`] and
    /// [`RaftError::SessionFull`].
    #[must_use = "each command has an outcome of its own, which may be an error"]
    pub async fn propose_in_session(&self, first: SessionStamp, commands: Vec<Bytes>) -> Vec<RaftResult<Outcome>> {
        self.write(commands, Some(first)).await
    }

    /// Proposes commands that free disk space, such as deletions. The leader accepts up to 512 KiB of
    /// them although the disks are full, and [`Handle::propose`] fails with [`RaftError::DiskFull`].
    #[must_use = "each command has an outcome of its own, which may be an error"]
    pub async fn propose_to_free_space(&self, commands: Vec<Bytes>) -> Vec<RaftResult<Outcome>> {
        self.write(commands, Some(SessionStamp::FREES_SPACE)).await
    }

    async fn write(&self, commands: Vec<Bytes>, session: Option<SessionStamp>) -> Vec<RaftResult<Outcome>> {
        let count = commands.len();
        if count == 0 {
            return Vec::new();
        }
        let refused = || (0..count).map(|_| Err(self.ended())).collect();
        let Ok(room) = self.reserve(&commands).await.map(Arc::new) else { return refused() };
        let (reply, outcomes) = oneshot::channel();
        let request = WriteRequest { commands, session, reply, _room: Arc::clone(&room) };
        if !self.inbox.put(|contents| contents.writes.push(request)) {
            return refused();
        }
        // If the node or its component ended in the meantime, the outcomes are unknown.
        outcomes.await.unwrap_or_else(|_| (0..count).map(|_| Err(self.unknown_write())).collect())
    }

    /// Opens, keeps alive or closes a client session. Returns its id.
    ///
    /// # Errors
    /// [`RaftError::SessionExpired`] if the session does not exist; otherwise as
    /// [`Handle::propose`]. A session whose id was lost with the answer expires on its own.
    pub async fn change_session(&self, change: SessionChange) -> RaftResult<SessionId> {
        let _room = self.reserve(&[]).await?;
        let (reply, outcomes) = oneshot::channel();
        if !self.inbox.put(|contents| contents.sessions.push(SessionRequest { change, reply })) {
            return Err(self.ended());
        }
        let outcome = outcomes.await.ok().and_then(|mut outcomes| outcomes.pop());
        outcome.unwrap_or_else(|| Err(self.unknown_write())).map(|outcome| SessionId(outcome.index.0))
    }

    /// Makes [linearizable](Consistency::Linearizable) queries. Each one may see a different state,
    /// because the node does other work between large answers. Combine queries that must see the
    /// same state into one.
    ///
    /// All answers are held in memory at the same time. If clients choose the queries, use
    /// [`Handle::query_within`].
    ///
    /// # Errors
    /// No majority confirmed a leader in time, or the node has ended.
    pub async fn query(&self, queries: Vec<Bytes>) -> RaftResult<Vec<ApplyResult>> {
        self.query_within(usize::MAX, queries, Consistency::Linearizable).await.map(|given| given.answers)
    }

    /// Like [`Handle::query`], but reads the node's [local](Consistency::Local) state.
    ///
    /// # Errors
    /// The node has ended.
    pub async fn query_local(&self, queries: Vec<Bytes>) -> RaftResult<Vec<ApplyResult>> {
        self.query_within(usize::MAX, queries, Consistency::Local).await.map(|given| given.answers)
    }

    /// Answers queries in order, as long as the answers fit into `max_bytes`. So a server can limit
    /// the memory used for its clients, and request the remaining answers later.
    ///
    /// # Errors
    /// As [`Handle::query`].
    pub async fn query_within(
        &self,
        max_bytes: usize,
        queries: Vec<Bytes>,
        consistency: Consistency,
    ) -> RaftResult<Answers> {
        let _room = self.reserve(&queries).await?;
        let (reply, answers) = oneshot::channel();
        let request = ReadRequest::new(queries, max_bytes, reply);
        let taken = self.inbox.put(|contents| match consistency {
            Consistency::Linearizable => contents.reads.push(request),
            Consistency::Local => contents.local_reads.push(request),
        });
        if !taken {
            return Err(self.ended());
        }
        answers.await.unwrap_or_else(|_| Err(self.unknown_outcome()))
    }

    /// Notifies whenever this node's state machine has changed, for programs that follow the state
    /// with [local](Consistency::Local) queries. Several changes may cause a single notification.
    #[must_use]
    pub fn state_changes(&self) -> watch::Receiver<()> {
        self.inbox.state_changes()
    }

    /// Transfers leadership from this node, which must be the leader, to the given voter, or to the
    /// one with the longest log (dissertation, §3.10). Returns when that node is the leader. Writes
    /// wait during the transfer, and none is lost.
    ///
    /// # Errors
    /// This node isn't the leader, the other one is not a member or has failed, another transfer is
    /// in progress, or the other node did not become the leader within an election timeout. In the
    /// last case, this node remains the leader.
    pub async fn transfer(&self, to: Option<NodeId>) -> RaftResult<()> {
        self.control(move |token| Input::Transfer { token, to: to.unwrap_or(NodeId::NONE) }).await
    }

    /// Changes the cluster's members by joint consensus (Raft paper, §6). This node must be the
    /// leader. Returns when the final configuration is committed; a new voter has caught up by
    /// then.
    ///
    /// # Errors
    /// This node isn't the leader, another change is in progress, the change is invalid, or a new
    /// voter did not catch up. If the node loses leadership during the change, the outcome is
    /// unknown; the status shows the members.
    pub async fn change_membership(&self, change: MembershipChange) -> RaftResult<()> {
        self.control(|token| Input::ChangeMembership { token, change }).await
    }

    /// Takes a snapshot now, regardless of the policy. Returns once a durable snapshot includes
    /// everything that was applied before this call.
    ///
    /// # Errors
    /// [`RaftError::SnapshotUnderWay`], [`RaftError::SnapshotFailed`], or the node has ended.
    pub async fn take_snapshot(&self) -> RaftResult<()> {
        self.control(|token| Input::TakeSnapshot { token }).await
    }

    /// Changes the key of the log on all nodes to another version, by default the newest one of the
    /// key source. The new version applies from a new log entry on. This node must be the leader.
    /// Returns when that entry is committed.
    ///
    /// # Errors
    /// [`RaftError::NotEncrypted`], [`RaftError::Keys`], [`RaftError::KeysBeingRead`],
    /// [`RaftError::KeyVersionInUse`] or [`RaftError::KeyNotHeld`]; this node isn't the leader, or
    /// another change is in progress. If the node loses leadership during the change, the outcome
    /// is unknown; see the status.
    pub async fn rotate_key(&self, version: Option<KeyVersion>) -> RaftResult<()> {
        let reader = self.key_reader.as_ref().ok_or(RaftError::NotEncrypted)?;
        let keys = reader.read().await?;
        let version = version.or_else(|| keys.versions().last()).unwrap_or(KeyVersion::NONE);
        reader.expect(&keys, version)?;
        self.inbox.put(|contents| contents.keys = Some(keys));
        self.control(move |token| Input::RotateKey { token, version }).await
    }

    async fn control(&self, input: impl FnOnce(Token) -> Input + Send + 'static) -> RaftResult<()> {
        let (reply, outcome) = oneshot::channel();
        let input = Box::new(input);
        if !self.inbox.put(|contents| contents.controls.push(ControlRequest { input, reply })) {
            return Err(self.ended());
        }
        outcome.await.unwrap_or_else(|_| Err(self.unknown_outcome()))
    }

    /// The node's status.
    ///
    /// # Errors
    /// The node has ended.
    pub async fn status(&self) -> RaftResult<Status> {
        loop {
            let (reply, status) = oneshot::channel();
            if !self.inbox.put(|contents| contents.status.push(reply)) {
                return Err(self.ended());
            }
            if let Ok(status) = status.await {
                return Ok(status);
            }
            // Unless the node has ended, the component was replaced, and the next request will be
            // answered.
        }
    }

    /// What the node knows about its [witness](crate::witness); `None` if neither it nor its
    /// cluster has one.
    ///
    /// # Errors
    /// The node has ended.
    pub async fn witness_status(&self) -> RaftResult<Option<WitnessStatus>> {
        loop {
            let (reply, status) = oneshot::channel();
            if !self.inbox.put(|contents| contents.witness.push(WitnessInput::Status(reply))) {
                return Err(self.ended());
            }
            if let Ok(status) = status.await {
                return Ok(status);
            }
        }
    }

    async fn reserve(&self, requests: &[Bytes]) -> RaftResult<OwnedSemaphorePermit> {
        let bytes: usize = requests.iter().map(Bytes::len).sum();
        let line = if bytes > HEAVY_BYTES { &self.heavy } else { &self.light };
        let units = u32::try_from(bytes / UNIT + 1).unwrap_or(u32::MAX).min(line.units);
        Arc::clone(&line.free).acquire_many_owned(units).await.map_err(|_| self.ended())
    }

    fn ended(&self) -> RaftError {
        self.inbox.why_ended().unwrap_or(RaftError::ShuttingDown)
    }

    /// The error for a write that was dropped. It may already be in the log, and take effect even
    /// if this node has ended.
    fn unknown_write(&self) -> RaftError {
        match self.unknown_outcome() {
            RaftError::ShuttingDown => self.no_answer(),
            other => other,
        }
    }

    /// The error for a request that was dropped because the node ended or its component was
    /// replaced.
    fn unknown_outcome(&self) -> RaftError {
        self.inbox.why_ended().unwrap_or_else(|| self.no_answer())
    }

    fn no_answer(&self) -> RaftError {
        let waited_ms = u64::try_from(self.request_timeout.as_millis()).unwrap_or(u64::MAX);
        RaftError::UnknownOutcome { waited_ms }
    }
}

impl RequestLimit {
    fn new(bytes: usize) -> Self {
        let units = u32::try_from(bytes / UNIT).unwrap_or(u32::MAX >> 3).clamp(1, u32::MAX >> 3);
        Self { free: Arc::new(Semaphore::new(units as usize)), units }
    }
}
