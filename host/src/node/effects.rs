//! Carries out the core's effects: on storage, network, state machine and pending requests.

use std::sync::Arc;
use std::time::{Duration, Instant};

use amaters_cluster_core::{ClusterId, Effect, Input, LogIndex, MAX_APPLIED, MemberStatus, NodeId, Reply, Token};

use crate::engine::Driver;
use crate::error::RaftError;
use crate::log::StateMachine;
use crate::node::core_log::CoreLog;
use crate::node::events::EventBus;
use crate::node::handle::Outcome;
use crate::node::inbox::{ControlRequest, SessionRequest, WriteRequest};
use crate::node::pending::PendingRequests;
use crate::node::reads::{DueReads, ReadRequest, SLICE};
use crate::node::state_machine_thread::RestorableMachine;
use crate::persistence::RaftPersistence;
use crate::snapshot::{SnapshotJob, SnapshotStore};

mod state;

use state::StateProgress;
pub(super) use state::panic_message;

/// The network to the other nodes.
pub trait Network: Send + Sync + 'static {
    /// Sends an envelope to a peer, and returns at once. It may be lost.
    fn send(&self, to: NodeId, envelope: Vec<u8>);

    /// Like [`send`](Self::send), for large envelopes that are not urgent, and should not delay
    /// others. They must be delivered in order.
    fn send_bulk(&self, to: NodeId, envelope: Vec<u8>) {
        self.send(to, envelope);
    }

    /// Replaces the members of the cluster, to which the network must connect. The version is the
    /// log index of their configuration; it is 0 before the cluster is bootstrapped, and the
    /// members are then the initial ones. Networks that reach every node can ignore this.
    fn set_members(&self, _version: LogIndex, _cluster: ClusterId, _members: &[MemberStatus]) {}
}

/// Carries out effects on the node's thread.
pub(crate) struct EffectHandler {
    /// `None` until the journal has been read. The core persists nothing before that.
    storage: Option<Box<dyn RaftPersistence>>,
    /// Whether the core knows that storage lacks space.
    told_full: bool,
    snapshots: Box<dyn SnapshotStore>,
    network: Arc<dyn Network>,
    machine: RestorableMachine,
    events: Arc<EventBus>,
    core_log: CoreLog,
    pending: PendingRequests,
    due: DueReads,
    state: StateProgress,
    /// Whether the state machine has changed since the last call of
    /// [`EffectHandler::take_changed`].
    changed: bool,
    /// Whether the core has requested a key since the last call of
    /// [`EffectHandler::take_key_wanted`].
    key_wanted: bool,
    /// Why the node must stop permanently: its log contradicts that of another node. `None` if it
    /// does not.
    diverged: Option<String>,
    /// Why the state machine can't be used any more, if it has failed.
    failure: Option<String>,
}

impl EffectHandler {
    pub(crate) fn new(
        network: Arc<dyn Network>,
        machine: Box<dyn StateMachine>,
        snapshots: Box<dyn SnapshotStore>,
        events: Arc<EventBus>,
        request_timeout: Duration,
    ) -> Self {
        let state = StateProgress::default();
        let (changed, key_wanted, diverged) = (false, false, None);
        Self {
            storage: None,
            told_full: false,
            snapshots,
            network,
            machine: RestorableMachine::new(machine),
            events,
            core_log: CoreLog::new(),
            pending: PendingRequests::new(request_timeout),
            due: DueReads::default(),
            state,
            changed,
            key_wanted,
            diverged,
            failure: None,
        }
    }

    /// Sets the storage. From here on the core may persist operations.
    pub(crate) fn attach(&mut self, storage: Box<dyn RaftPersistence>) {
        self.storage = Some(storage);
    }

    /// Whether storage lacks space; `None` if the core already knows the answer.
    pub(crate) fn take_disk_news(&mut self) -> Option<bool> {
        let full = self.storage.as_ref().is_some_and(|storage| storage.lacks_space());
        (std::mem::replace(&mut self.told_full, full) != full).then_some(full)
    }

    /// Adds a request with commands to the pending ones, and the core's inputs for the commands to
    /// `inputs`.
    pub(crate) fn register_write(&mut self, request: WriteRequest, inputs: &mut Vec<Input>) {
        let WriteRequest { commands, session, reply, _room } = request;
        if self.state.no_majority {
            // The caller may no longer wait.
            let _ = reply.send(commands.iter().map(|_| Err(RaftError::StatesDiffer)).collect());
            return;
        }
        let first = self.pending.add_write(commands.len(), reply);
        inputs.extend((0..).zip(commands).map(|(number, command)| {
            let session = session.map(|first| first.later(number));
            Input::Propose { token: Token(first.0 + number), command, session }
        }));
    }

    /// Adds a request to change a session to the pending ones. Returns the core's input for it.
    pub(crate) fn register_session(&mut self, request: SessionRequest) -> Input {
        Input::Session { token: self.pending.add_write(1, request.reply), change: request.change }
    }

    /// Adds a request with queries, which share a token. If no majority of the nodes has the same
    /// state, refuses the request and returns `None`.
    pub(crate) fn register_read(&mut self, request: ReadRequest) -> Option<Input> {
        if self.state.no_majority {
            request.resolve(Err(RaftError::StatesDiffer));
            return None;
        }
        Some(Input::Read { token: self.pending.add_read(request) })
    }

    /// Adds a request to change the cluster to the pending ones. Returns the core's input for it.
    pub(crate) fn register_control(&mut self, request: ControlRequest) -> Input {
        (request.input)(self.pending.add_control(request.reply))
    }

    /// The snapshot store, for recovery. Once the core is started, it uses the store through
    /// effects.
    pub(crate) fn snapshots(&mut self) -> &mut dyn SnapshotStore {
        self.snapshots.as_mut()
    }

    /// Whether the core is reading a captured state, or has more entries to apply. The next
    /// [turn](crate::engine::Engine::turn) should then start at once.
    pub(crate) fn take_goes_on(&mut self) -> bool {
        let applied = std::mem::take(&mut self.state.applied);
        std::mem::take(&mut self.state.goes_on) || applied >= MAX_APPLIED
    }

    /// Why the state machine can't be used any more, if it has failed.
    pub(crate) fn take_failure(&mut self) -> Option<String> {
        self.failure.take()
    }

    /// Whether a state has been restored completely since the core last cleared it.
    pub(crate) fn is_restored(&self) -> bool {
        self.state.restored
    }

    /// Why the restored state can't be used; `None` if it can.
    pub(crate) fn take_lost(&mut self) -> Option<String> {
        self.state.lost.take()
    }

    /// Whether the state machine has changed since the last call.
    pub(crate) fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.changed)
    }

    /// Whether the core has requested a key since the last call.
    pub(crate) fn take_key_wanted(&mut self) -> bool {
        std::mem::take(&mut self.key_wanted)
    }

    /// Why the node must stop permanently: its log contradicts that of another node. `None` if it
    /// does not.
    pub(crate) fn take_diverged(&mut self) -> Option<String> {
        self.diverged.take()
    }

    /// Adds a read of the local state, which does not involve the core.
    pub(crate) fn add_local_read(&mut self, request: ReadRequest) {
        match self.state.refusal() {
            Some(refusal) => request.resolve(Err(refusal())),
            None => self.due.add(request),
        }
    }

    /// Whether any reads can be served.
    pub(crate) fn has_due_reads(&self) -> bool {
        !self.due.is_empty() && !self.state.restoring && self.state.unchecked.is_none() && self.failure.is_none()
    }

    /// Serves reads for a short time. Must be called between two calls of the core, because the
    /// time for reads would count towards the deadline of a call. While a state is being restored,
    /// reads wait until it is complete.
    pub(crate) fn serve_reads(&mut self) {
        let began = Instant::now();
        while self.has_due_reads()
            && let Some(mut turn) = self.due.next()
        {
            match self.with_machine(|machine| turn.take(machine.state_machine(), SLICE)) {
                Some(true) => turn.finish(),
                // If the state machine has failed, the caller receives the reason why the node
                // ends. It is recorded before the request is dropped.
                Some(false) | None => self.due.put_back(turn),
            }
            if began.elapsed() >= SLICE {
                break;
            }
        }
    }
}

impl Driver for EffectHandler {
    fn carry_out(&mut self, effect: Effect) -> Vec<Input> {
        match effect {
            Effect::Apply { commands } => return self.apply(&commands),
            Effect::TimePassed { index, timestamp } => return self.time_passed(index, timestamp),
            Effect::ReadState { max_bytes } => return self.next_piece(max_bytes),
            Effect::Persist { ticket, operations } => {
                self.storage
                    .as_mut()
                    .expect("the core persists nothing before it is started")
                    .submit(ticket, operations);
            }
            Effect::Send { to, envelope } => self.network.send(to, envelope),
            Effect::SendBulk { to, envelope } => self.network.send_bulk(to, envelope),
            Effect::CaptureState => self.capture(),
            Effect::ReleaseState => self.release(),
            Effect::ClearState => self.clear(),
            Effect::RestoreState { piece } => self.restore(&piece),
            Effect::StateRestored => self.restored(),
            Effect::WriteSnapshot { id, offset, bytes } => {
                self.snapshots.submit(SnapshotJob::Write { id, offset, bytes })
            }
            Effect::FinishSnapshot { id } => self.snapshots.submit(SnapshotJob::Finish { id }),
            Effect::DiscardSnapshot { id } => self.snapshots.submit(SnapshotJob::Discard { id }),
            Effect::RetainSnapshots { ids } => self.snapshots.submit(SnapshotJob::Retain { ids }),
            Effect::ReadSnapshot { id, reader, offset, max_bytes } => {
                self.snapshots.submit(SnapshotJob::Read { id, reader, offset, max_bytes });
            }
            Effect::StateLost { reason } => self.state.lost = Some(reason),
            Effect::RequestKey { .. } => self.key_wanted = true,
            Effect::Diverged { reason } => self.diverged = Some(reason),
            Effect::Reply { replies } => {
                for Reply { token, index, result } in replies {
                    self.pending.resolve_write(token, Ok(Outcome { index, result }));
                }
            }
            Effect::ServeReads { tokens } => {
                tokens
                    .into_iter()
                    .filter_map(|token| self.pending.take_read(token))
                    .for_each(|read| self.due.add(read));
            }
            Effect::Done { tokens } => tokens.into_iter().for_each(|token| self.pending.resolve_control(token)),
            Effect::Reject { requests } => requests.iter().for_each(|rejected| self.pending.reject(rejected)),
            Effect::Members { version, cluster, members } => self.network.set_members(version, cluster, &members),
            Effect::Log { level, message } => self.core_log.write(level, &message),
            Effect::Failure { event } => self.events.peer_changed(event),
            Effect::LeaderChanged { term, leader } => self.events.leader_changed(term, leader),
        }
        Vec::new()
    }
}
