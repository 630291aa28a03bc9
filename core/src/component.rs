//! The WASI component: connects the core to the interfaces in `wit/`.
//!
//! An export reads the clock, passes its inputs to [`Node::step`], and each effect to an import. It
//! contains no logic of its own: that is in [`Node`], where native tests cover it.
//!
//! Lists are copied once across the boundary. Those that come in are owned and moved into the node;
//! those that go out are borrowed by the import.

use crate::config::Config;
use crate::detector::FailureEvent;
use crate::io::{Effect, Input};
use crate::node::Node;
use crate::node::status::StateStatus;
use crate::sealing::KeyVersion;
use crate::sessions::Applied;
use crate::state_machine::StateDigest;
use crate::types::{Instant, LogIndex, NodeId, Ticket, Timestamp, Token};
use std::cell::RefCell;

use bindings::amaters::cluster::{events, keys, log, network, outcomes, snapshots, state_machine, storage};
use bindings::exports::amaters::cluster::clock;
use bindings::exports::amaters::cluster::node as exported;
use bindings::exports::amaters::cluster::node::SetupError;
use bindings::exports::amaters::cluster::restored;
use bindings::exports::amaters::cluster::states as compared;
use bindings::wasi::clocks::{monotonic_clock, wall_clock};
use convert::{
    core_change, core_config, core_keys, core_membership_change, core_operation, core_snapshot_id, core_stamp,
    core_stored_snapshot, exported_cluster_id, exported_config, exported_status, known, lent_command, lent_member,
    lent_operation, lent_reply, log_level, refused_journal, refused_snapshot, rejected, snapshot_id,
};

mod accelerator;
mod convert;
mod memory;
mod witness;

/// Rust bindings for `wit/`, which are generated.
#[allow(
    missing_docs,
    unreachable_pub,
    clippy::all,
    clippy::pedantic,
    reason = "generated code; `wit/` holds its documentation"
)]
mod bindings {
    wit_bindgen::generate!({
        path: "../wit",
        world: "full-raft-node",
        ownership: Borrowing { duplicate_if_necessary: true },
        generate_all,
    });

    use super::Component;
    export!(Component);
}

/// How far the host has set up this instance of the component: it calls `configure`, restores
/// stored data, and then calls `start`.
enum InstanceStage {
    Fresh,
    Recovering(Box<Node>),
    Running(Box<RunningNode>),
}

/// A running node, and a buffer for its effects.
struct RunningNode {
    node: Node,
    effects: Vec<Effect>,
}

thread_local! {
    /// The instance's only state. An instance has one thread, and the host never calls an export
    /// while an import runs.
    static STAGE: RefCell<InstanceStage> = const { RefCell::new(InstanceStage::Fresh) };
}

/// The component's exports.
struct Component;

impl exported::Guest for Component {
    fn default_config() -> exported::Config {
        exported_config(&Config { id: NodeId::NONE, ..Config::new(NodeId::NONE, Vec::<NodeId>::new()) })
    }

    fn configure(config: exported::Config) -> Result<(), SetupError> {
        report_panics();
        with_stage(|stage| {
            let InstanceStage::Fresh = stage else {
                return Err(out_of_order("`configure` was called twice: call it once in the life of an instance"));
            };
            let seals = config.encryption.is_some();
            let mut node =
                Node::new(core_config(config)?).map_err(|error| SetupError::InvalidConfig(error.to_string()))?;
            if let Some(aes) = seals.then(accelerator::offered).flatten() {
                node.accelerate(aes);
            }
            *stage = InstanceStage::Recovering(Box::new(node));
            Ok(())
        })
    }

    fn restore(bytes: Vec<u8>) -> Result<(), SetupError> {
        with_stage(|stage| {
            let InstanceStage::Recovering(node) = stage else {
                return Err(out_of_order("`restore` belongs between `configure` and `recover`"));
            };
            let mut effects = Vec::new();
            node.restore(&bytes, &mut effects).map_err(|error| refused_snapshot(&error))?;
            effects.iter().for_each(|effect| carry_out(effect, &mut Vec::new()));
            Ok(())
        })
    }

    fn recover(operations: Vec<storage::OperationResult>) -> Result<(), SetupError> {
        with_stage(|stage| {
            let InstanceStage::Recovering(node) = stage else {
                return Err(out_of_order("`recover` belongs between `configure` and `start`"));
            };
            for operation in operations {
                node.recover(core_operation(operation)).map_err(|error| refused_journal(&error))?;
            }
            Ok(())
        })
    }

    fn remember(others: Vec<snapshots::StoredSnapshot>) -> Result<(), SetupError> {
        with_stage(|stage| {
            let InstanceStage::Recovering(node) = stage else {
                return Err(out_of_order("`remember` belongs between `restore` and `start`"));
            };
            node.remember(&others.into_iter().map(core_stored_snapshot).collect::<Vec<_>>());
            Ok(())
        })
    }

    fn start() -> Result<(), SetupError> {
        with_stage(|stage| match std::mem::replace(stage, InstanceStage::Fresh) {
            InstanceStage::Recovering(mut node) => {
                node.start(now()).map_err(|error| refused_journal(&error))?;
                *stage = InstanceStage::Running(Box::new(RunningNode { node: *node, effects: Vec::new() }));
                Ok(())
            }
            other => {
                *stage = other;
                Err(out_of_order("`start` belongs after `configure`, once"))
            }
        })
    }

    fn tick() {
        let wall_clock::Datetime { seconds, nanoseconds } = wall_clock::now();
        let time = Timestamp(seconds.saturating_mul(1000).saturating_add(u64::from(nanoseconds) / 1_000_000));
        step_each([Input::WallClock { time }, Input::Tick]);
    }

    fn receive(envelopes: Vec<exported::Received>) {
        step_each(envelopes.into_iter().map(|it| Input::Receive { sender: NodeId(it.sender), envelope: it.envelope }));
    }

    fn propose(proposals: Vec<exported::Proposal>) {
        step_each(proposals.into_iter().map(|it| {
            let session = it.session.map(core_stamp);
            Input::Propose { token: Token(it.token), command: it.command.into(), session }
        }));
    }

    fn session(requests: Vec<exported::SessionRequest>) {
        step_each(
            requests.into_iter().map(|it| Input::Session { token: Token(it.token), change: core_change(it.change) }),
        );
    }

    fn read(tokens: Vec<u64>) {
        step_each(tokens.into_iter().map(|token| Input::Read { token: Token(token) }));
    }

    fn transfer(token: u64, to: Option<u64>) {
        step_each([Input::Transfer { token: Token(token), to: to.map_or(NodeId::NONE, NodeId) }]);
    }

    fn change_membership(token: u64, change: exported::MembershipChange) {
        step_each([Input::ChangeMembership { token: Token(token), change: core_membership_change(change) }]);
    }

    fn rotate_key(token: u64, version: u32) {
        step_each([Input::RotateKey { token: Token(token), version: KeyVersion(version) }]);
    }

    fn keys_loaded(keys: Vec<exported::LogKey>) {
        match core_keys(keys) {
            Ok(keys) => step_each([Input::KeysLoaded { keys }]),
            Err(error) => log::write(log::Level::Error, &format!("the host's keys are rejected: {error}")),
        }
    }

    fn persisted(ticket: u64) {
        step_each([Input::Persisted { ticket: Ticket(ticket) }]);
    }

    fn disk_space(full: bool) {
        step_each([Input::DiskSpace { full }]);
    }

    fn take_snapshot(token: u64) {
        step_each([Input::TakeSnapshot { token: Token(token) }]);
    }

    fn snapshot_written(id: snapshots::SnapshotId, end: u64) {
        step_each([Input::SnapshotWritten { id: core_snapshot_id(id), end }]);
    }

    fn snapshot_stored(id: snapshots::SnapshotId) {
        step_each([Input::SnapshotStored { id: core_snapshot_id(id) }]);
    }

    fn snapshot_failed(id: snapshots::SnapshotId, reason: String) {
        step_each([Input::SnapshotFailed { id: core_snapshot_id(id), reason }]);
    }

    fn snapshot_read(id: snapshots::SnapshotId, reader: u64, offset: u64, bytes: Vec<u8>) {
        step_each([Input::SnapshotRead { id: core_snapshot_id(id), reader: NodeId(reader), offset, bytes }]);
    }

    fn status() -> exported::NodeStatus {
        with_running(|running| exported_status(&running.node.status(now())))
    }
}

impl compared::Guest for Component {
    fn identify(state_machine: String) -> Result<(), String> {
        with_stage(|stage| {
            let InstanceStage::Recovering(node) = stage else {
                return Err("`identify` belongs after `configure`, before `restore`, `recover` and `start`".to_owned());
            };
            node.identify_state_machine(state_machine);
            Ok(())
        })
    }

    fn report(digests: Vec<compared::StateDigest>) {
        step_each(
            digests
                .into_iter()
                .map(|it| Input::StateDigest { index: LogIndex(it.index), digest: core_digest(it.digest) }),
        );
    }

    fn captured(state: compared::Digest, pieces: Option<compared::Digest>) {
        step_each([Input::StateCaptured { digest: core_digest(state), pieces: pieces.map(core_digest) }]);
    }

    fn status() -> compared::Comparison {
        let StateStatus { equal_at, differing, no_majority, differed } =
            with_running(|running| running.node.state_status());
        compared::Comparison {
            equal_at: equal_at.0,
            differing: differing.into_iter().map(|node| node.0).collect(),
            no_majority,
            differed,
        }
    }
}

impl restored::Guest for Component {
    fn check(digest: compared::Digest) -> Result<(), String> {
        with_stage(|stage| {
            let InstanceStage::Recovering(node) = stage else {
                return Err("`check` belongs between `restore` and `start`".to_owned());
            };
            node.check_restored(core_digest(digest)).map_err(|error| error.reason)
        })
    }
}

impl clock::Guest for Component {
    fn skew_ms() -> i64 {
        with_running(|running| running.node.clock_skew_ms())
    }
}

fn core_digest((high, low): compared::Digest) -> StateDigest {
    StateDigest(u128::from(high) << 64 | u128::from(low))
}

/// Passes inputs to the node, and then executes its effects. All inputs of a call have the same
/// time.
fn step_each(inputs: impl IntoIterator<Item = Input>) {
    with_running(|RunningNode { node, effects }| {
        let now = now();
        for input in inputs {
            node.step(now, input, effects);
        }
        let mut answers = Vec::new();
        for effect in effects.drain(..) {
            carry_out(&effect, &mut answers);
        }
        for answer in answers {
            node.step(now, answer, effects);
        }
    });
}

/// # Panics
/// If the host calls an export while an import runs.
fn with_stage<T>(act: impl FnOnce(&mut InstanceStage) -> T) -> T {
    STAGE.with(|stage| {
        let Ok(mut stage) = stage.try_borrow_mut() else {
            panic!(
                "the host called an export from inside an import: return from the import first, and report its \
                 result by a later call"
            )
        };
        let result = act(&mut stage);
        memory::grow_ahead();
        result
    })
}

/// # Panics
/// If the node was not started. That would be a bug of the host, and the exports have no error for
/// it.
fn with_running<T>(act: impl FnOnce(&mut RunningNode) -> T) -> T {
    with_stage(|stage| match stage {
        InstanceStage::Running(running) => act(running),
        InstanceStage::Fresh | InstanceStage::Recovering(_) => {
            panic!("the host called a node that is not started: call `configure`, `recover` and `start` first")
        }
    })
}

/// Passes an effect to the host by the import for it. The state machine's answers become inputs of
/// the node.
fn carry_out(effect: &Effect, answers: &mut Vec<Input>) {
    match effect {
        Effect::Persist { ticket, operations } => {
            storage::submit(ticket.0, &operations.iter().map(lent_operation).collect::<Vec<_>>());
        }
        Effect::Send { to, envelope } => network::send(to.0, envelope),
        Effect::SendBulk { to, envelope } => network::send_bulk(to.0, envelope),
        Effect::Apply { commands } => {
            let applied = state_machine::apply(&commands.iter().map(lent_command).collect::<Vec<_>>());
            answers.extend(core_results(applied.results));
            answers.push(wake_at(applied.wake_at));
        }
        Effect::TimePassed { index, timestamp } => {
            answers.push(wake_at(state_machine::time_passed(index.0, timestamp.0)));
        }
        Effect::Reply { replies } => outcomes::answer(&replies.iter().map(lent_reply).collect::<Vec<_>>()),
        Effect::ServeReads { tokens } => outcomes::serve_reads(&tokens.iter().map(|token| token.0).collect::<Vec<_>>()),
        Effect::Done { tokens } => outcomes::done(&tokens.iter().map(|token| token.0).collect::<Vec<_>>()),
        Effect::Reject { requests } => outcomes::reject(&requests.iter().map(rejected).collect::<Vec<_>>()),
        Effect::Members { version, cluster, members } => network::members(
            version.0,
            exported_cluster_id(*cluster),
            &members.iter().map(lent_member).collect::<Vec<_>>(),
        ),
        Effect::Log { level, message } => log::write(log_level(*level), message),
        Effect::Failure { event: FailureEvent::Failed { peer } } => events::peer_failed(peer.0),
        Effect::Failure { event: FailureEvent::Recovered { peer } } => events::peer_recovered(peer.0),
        Effect::LeaderChanged { term, leader } => events::leader_changed(term.0, known(*leader)),
        Effect::CaptureState => state_machine::capture(),
        Effect::ReadState { max_bytes } => {
            let state_machine::Piece { bytes, last } = state_machine::next_piece(u32_of(*max_bytes));
            answers.push(Input::StateRead { piece: bytes.into(), last });
        }
        Effect::ReleaseState => state_machine::release(),
        Effect::ClearState => state_machine::clear(),
        Effect::RestoreState { piece } => expect_state(state_machine::restore(piece)),
        Effect::StateRestored => expect_state(state_machine::restored()),
        Effect::WriteSnapshot { id, offset, bytes } => snapshots::write(snapshot_id(*id), *offset, bytes),
        Effect::FinishSnapshot { id } => snapshots::finish(snapshot_id(*id)),
        Effect::DiscardSnapshot { id } => snapshots::discard(snapshot_id(*id)),
        Effect::RetainSnapshots { ids } => snapshots::retain(&ids.iter().copied().map(snapshot_id).collect::<Vec<_>>()),
        Effect::ReadSnapshot { id, reader, offset, max_bytes } => {
            snapshots::read(snapshot_id(*id), reader.0, *offset, u32_of(*max_bytes));
        }
        Effect::StateLost { reason } => events::state_lost(reason),
        Effect::RequestKey { version } => keys::request(version.0),
        Effect::Diverged { reason } => events::diverged(reason),
    }
}

/// # Panics
/// If the state machine can't restore a snapshot. Then the host has to start another instance with
/// an earlier snapshot.
fn expect_state(taken: Result<(), String>) {
    if let Err(reason) = taken {
        panic!("the state machine rejects the state in this snapshot: {reason}");
    }
}

fn wake_at(time: Option<u64>) -> Input {
    Input::WakeAt { time: time.map(Timestamp) }
}

fn core_results(results: Vec<state_machine::CommandResult>) -> Option<Input> {
    let results: Vec<_> =
        results.into_iter().map(|it| Applied { index: LogIndex(it.index), result: it.result.into() }).collect();
    (!results.is_empty()).then_some(Input::Applied { results })
}

/// A panic ends the instance by a trap without a message, so the message is logged before.
///
/// Only in a component: natively, the panic hook belongs to the program.
fn report_panics() {
    #[cfg(target_family = "wasm")]
    std::panic::set_hook(Box::new(|panic| log::write(log::Level::Error, &panic.to_string())));
}

fn now() -> Instant {
    Instant(monotonic_clock::now())
}

fn out_of_order(reason: &str) -> SetupError {
    SetupError::OutOfOrder(reason.to_owned())
}

/// Converts a size. The configuration keeps all sizes below 4 GiB.
fn u32_of(bytes: usize) -> u32 {
    u32::try_from(bytes).unwrap_or(u32::MAX)
}
