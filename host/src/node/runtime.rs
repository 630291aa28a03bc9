//! The event loop of a node: takes pending inputs, runs a turn of the core, and waits for more.
//!
//! One task owns the sandbox, the state machine and all pending requests, so none of them needs a
//! lock. The disk has its own thread, and so have the sockets if there are enough processors. They
//! communicate with this task only through the [`Inbox`].
//!
//! A trap ends an instance of the component, not the process. The next instance is created from the
//! newest snapshot and the journal, with a new state machine, and pending requests fail with an
//! unknown outcome. The same happens if the state machine can't restore a snapshot. A failed disk
//! ends the node, because votes and entries that it acknowledges would no longer be durable.

use std::sync::Arc;
use std::time::{Duration, Instant};

use amaters_cluster_core::snapshot::FrameChecker;
use amaters_cluster_core::{ClusterId, Config, Encryption, EntryId, Input, KeyRing, SECOND_CLUSTER};
use tokio::task::yield_now;
use tokio::time::{MissedTickBehavior, interval};

use crate::encryption::KeyReader;
use crate::engine::{ClockAndRandom, Engine, EngineError, NativeEngine, Sandbox, WasmEngine};
use crate::error::{RaftError, RaftResult, with_causes};
use crate::log::StateMachine;
use crate::node::doubt::Doubt;
use crate::node::effects::{EffectHandler, Network};
use crate::node::events::EventBus;
use crate::node::inbox::{Inbox, InboxContents};
use crate::node::log_size::LogSize;
use crate::node::witness::{self, WitnessLink};
use crate::persistence::{MemoryPersistence, OnDurable, RaftPersistence};
use crate::snapshot::{MemorySnapshots, OnSnapshot, SnapshotStore, SnapshotStoreError, StoredSnapshot};

/// The interval at which the core is told the time if there are no other inputs.
const TICK: Duration = Duration::from_millis(10);

/// The chunk size for restoring a snapshot, large enough to make calls into the sandbox cheap.
const SNAPSHOT_BYTES: usize = 256 << 10;

/// An instance that traps within this time after its start counts as an early failure.
const MIN_UPTIME: Duration = Duration::from_secs(10);

/// The maximum number of consecutive early failures. After one more, the node ends with an error.
const MAX_EARLY_TRAPS: u32 = 3;

/// Opens the journal. Called again for each new instance, after the previous one has closed it.
pub(crate) type OpenStorage = Box<dyn Fn(OnDurable) -> RaftResult<Box<dyn RaftPersistence>> + Send>;

/// Opens the snapshots. Called again for each new instance, after the previous one has closed them.
pub(crate) type OpenSnapshots = Box<dyn Fn(OnSnapshot) -> RaftResult<Box<dyn SnapshotStore>> + Send>;

/// Called if a node can't start from its files. Decides whether it may start without the damaged
/// ones. If so, puts them aside and returns the cluster that has the data.
pub(crate) type SalvageFiles = Box<dyn Fn(&RaftError) -> RaftResult<Option<ClusterId>> + Send>;

/// Creates an empty state machine. Called again for each new instance.
pub(crate) type NewStateMachine = Box<dyn Fn() -> Box<dyn StateMachine> + Send>;

/// An in-memory journal that survives the instances of the component.
pub(super) fn in_memory() -> OpenStorage {
    let journal = MemoryPersistence::default();
    Box::new(move |on_durable| Ok(Box::new(journal.open(on_durable))))
}

/// In-memory snapshots that survive the instances of the component.
pub(super) fn snapshots_in_memory() -> OpenSnapshots {
    let snapshots = MemorySnapshots::default();
    Box::new(move |on_report| Ok(Box::new(snapshots.open(on_report))))
}

/// The engine that runs the core.
#[derive(Debug)]
pub enum EngineKind {
    /// The component in its sandbox.
    Sandboxed(Sandbox),
    /// The same core as native code without a sandbox, to measure the sandbox's overhead.
    Native,
}

/// The parts of a node.
pub(crate) struct NodeRuntime {
    pub(crate) config: Config,
    pub(crate) engine: EngineKind,
    pub(crate) open_storage: OpenStorage,
    pub(crate) open_snapshots: OpenSnapshots,
    pub(crate) new_machine: NewStateMachine,
    pub(crate) network: Arc<dyn Network>,
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) traps: prometheus::IntCounter,
    pub(crate) salvage: SalvageFiles,
    pub(crate) events: Arc<EventBus>,
    /// Reads the source of keys again if a version is missing. `None` if the log is not encrypted,
    /// or its keys come from the configuration.
    pub(crate) key_reader: Option<KeyReader>,
    pub(crate) divergences: prometheus::IntCounter,
    pub(crate) doubt: Doubt,
    /// How often this node's state was wrong in earlier instances. Each instance counts from 0, so
    /// the node's status adds this.
    pub(crate) earlier_differences: u64,
    pub(crate) witness: Option<WitnessLink>,
}

impl NodeRuntime {
    /// Runs the node until it is closed or fails. Calls `ready` once the first instance has read
    /// the journal.
    pub(crate) async fn run(mut self, ready: impl FnOnce() + Send) -> RaftResult<()> {
        let ended = self.run_instances(ready).await;
        match &ended {
            Ok(()) => self.inbox.close(),
            Err(error) => self.inbox.fail(error),
        }
        ended
    }

    async fn run_instances(&mut self, ready: impl FnOnce() + Send) -> RaftResult<()> {
        let mut ready = Some(ready);
        let mut early_traps = 0;
        loop {
            let born = Instant::now();
            match self.run_instance(&mut ready).await {
                Err(error) if may_succeed_in_new_instance(&error) => {
                    let reason = with_causes(&error);
                    self.traps.inc();
                    early_traps = if born.elapsed() < MIN_UPTIME { early_traps + 1 } else { 1 };
                    if early_traps > MAX_EARLY_TRAPS {
                        return Err(EngineError::Trap(format!("{reason} ({early_traps} times within seconds)")).into());
                    }
                    tracing::error!(
                        "the component's instance has ended: {reason}; a new one starts from the data on disk"
                    );
                }
                ended => return ended,
            }
        }
    }

    async fn run_instance(&mut self, ready: &mut Option<impl FnOnce() + Send>) -> RaftResult<()> {
        let mut engine = self.build_or_salvage()?;
        if let Some(ready) = ready.take() {
            ready();
        }
        let ended = self.drive(engine.as_mut()).await;
        if let Err(error) = &ended
            && !may_succeed_in_new_instance(error)
        {
            // Set before the engine drops pending requests, so that callers receive this error.
            self.inbox.fail(error);
        }
        ended
    }

    /// Runs an instance until it ends.
    async fn drive(&mut self, engine: &mut (dyn Engine<EffectHandler> + Send)) -> RaftResult<()> {
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut compared_at = Instant::now();
        loop {
            // If there is more to do, another tick continues with it at once.
            if !engine.driver().take_goes_on() && !engine.driver().has_due_reads() {
                tokio::select! {
                    biased;
                    () = self.inbox.filled() => {}
                    _ = ticks.tick() => {}
                }
            }
            // Other tasks may be about to add more inputs. Letting them run first makes the burst
            // larger.
            yield_now().await;
            let mut contents = self.inbox.take();
            if let Some(failure) = contents.storage_failure {
                return Err(RaftError::Storage(failure));
            }
            if contents.closed {
                return Ok(());
            }
            if let Some(keys) = &contents.keys {
                self.keep_keys(keys);
            }
            if !contents.witness.is_empty() {
                witness::pass_inputs(self.witness.as_ref(), engine, std::mem::take(&mut contents.witness))?;
            }
            take_turn(engine, contents, self.earlier_differences)?;
            // Before reads are served: a node that has stopped must not answer any.
            if let Some(reason) = engine.driver().take_diverged() {
                return Err(self.raise_alarm(reason).into());
            }
            if let Some(witness) = &self.witness {
                witness.send_request(engine)?;
            }
            if engine.driver().awaits_comparison() && compared_at.elapsed() >= TICK {
                compared_at = Instant::now();
                let states = engine.states()?;
                engine.driver().apply_comparison(self.config.id, &states);
                if self.doubt.wants_rebuild(&states, compared_at) {
                    self.earlier_differences += states.differed;
                    let reason = "the states of the nodes differ, so this node builds its own again from its disk";
                    return Err(EngineError::StateLost(reason.to_owned()).into());
                }
            }
            engine.driver().serve_reads();
            if engine.driver().take_changed() {
                self.inbox.state_changed();
            }
            if let Some(reason) = engine.driver().take_failure() {
                return Err(EngineError::StateMachine(reason).into());
            }
            if let Some(reason) = engine.driver().take_lost() {
                self.earlier_differences += engine.states().map_or(0, |states| states.differed);
                return Err(EngineError::StateLost(reason).into());
            }
            if engine.driver().take_key_wanted() {
                self.read_keys();
            }
        }
    }

    /// Reports that the core has stopped for good.
    fn raise_alarm(&self, reason: String) -> EngineError {
        self.divergences.inc();
        tracing::error!("ALARM: {reason}");
        if reason.starts_with(SECOND_CLUSTER) {
            EngineError::SecondCluster(reason)
        } else {
            EngineError::Diverged(reason)
        }
    }

    /// Keeps received keys for the next instance.
    fn keep_keys(&mut self, keys: &KeyRing) {
        let Some(Encryption { keys: kept, .. }) = &mut self.config.encryption else { return };
        for version in keys.versions() {
            if let Ok(key) = keys.get(version) {
                // If a version's key has changed, the core has already reported that.
                let _ = kept.insert(version, key.clone());
            }
        }
    }

    /// Reads the source of keys again, which may take long. The core repeats its request as long as
    /// it lacks a key.
    fn read_keys(&self) {
        let Some(reader) = &self.key_reader else { return };
        let (inbox, held) =
            (Arc::clone(&self.inbox), self.config.encryption.as_ref().map(|it| it.keys.clone()).unwrap_or_default());
        reader.read_anew(move |keys| {
            inbox.put(|contents| contents.keys = Some(keys.unwrap_or(held)));
        });
    }

    fn build_or_salvage(&mut self) -> RaftResult<BoxedEngine> {
        match self.build() {
            Err(error) => match (self.salvage)(&error)? {
                Some(cluster) => {
                    // The node rejoins this cluster, and never bootstraps another one.
                    self.config.cluster_id = cluster;
                    self.build()
                }
                None => Err(error),
            },
            built => built,
        }
    }

    /// Builds an instance from the snapshot and the journal on disk. If it runs out of memory,
    /// another instance would too, so that error is final.
    fn build(&mut self) -> RaftResult<BoxedEngine> {
        self.build_from_disk().map_err(|error| match error {
            RaftError::Engine(EngineError::OutOfMemory { wanted, limit }) => {
                EngineError::DataTooLarge { needed: wanted * 2, limit }.into()
            }
            other => other,
        })
    }

    fn build_from_disk(&mut self) -> RaftResult<BoxedEngine> {
        let inbox = Arc::clone(&self.inbox);
        // Discards reports of the previous instance's disk, because they refer to tickets that the
        // new one has not issued yet.
        inbox.put(|contents| {
            contents.persisted = None;
            contents.snapshots.clear();
        });
        self.events.reset();
        let mut engine = self.engine_from_snapshot()?;
        let mut storage = (self.open_storage)(Box::new(move |durable| match durable {
            Ok(ticket) => _ = inbox.put(|contents| contents.persisted = Some(ticket)),
            Err(failure) => inbox.disk_failed(failure),
        }))?;
        let snapshots = engine.driver().snapshots().list().map_err(storage_failed)?;
        let (mut log, mut refused) = (LogSize::new(&snapshots), None);
        storage.recover(&mut |operations| {
            log.add(&operations);
            if refused.is_none() {
                match engine.recover(operations) {
                    Err(EngineError::OutOfMemory { wanted, limit }) => refused = Some((wanted, limit)),
                    recovered => recovered?,
                }
            }
            Ok(())
        })?;
        if let Some((wanted, limit)) = refused {
            return Err(EngineError::DataTooLarge { needed: log.memory().max(wanted * 2), limit }.into());
        }
        engine.driver().attach(storage);
        if let Some(witness) = &mut self.witness {
            witness.enable(engine.as_mut())?;
        }
        engine.start()?;
        Ok(engine)
    }

    /// Creates an engine with the state of the newest valid snapshot, and puts invalid ones aside.
    /// Without a valid snapshot, the journal must be complete, which the core checks.
    fn engine_from_snapshot(&mut self) -> RaftResult<BoxedEngine> {
        // These are put aside last. If none has its digest, the fault is likely the program's.
        let mut mismatched = Vec::new();
        loop {
            let mut engine = self.new_engine()?;
            let mut stored = engine.driver().snapshots().list().map_err(storage_failed)?;
            stored.retain(|snapshot| !mismatched.iter().any(|(id, _)| *id == snapshot.id));
            if let [newest, older @ ..] = stored.as_slice() {
                let began = Instant::now();
                match restore_snapshot(engine.as_mut(), *newest) {
                    Err(RaftError::Engine(EngineError::Snapshot(reason))) => {
                        put_aside(engine.driver(), newest.id, &reason)?;
                        continue;
                    }
                    restored => restored?,
                }
                match engine.driver().restored_digest().map_or(Ok(()), |digest| engine.check_restored(digest)) {
                    Err(EngineError::Snapshot(reason)) => {
                        mismatched.push((newest.id, reason));
                        continue;
                    }
                    checked => checked?,
                }
                engine.remember(older)?;
                let (id, bytes, ms) = (newest.id, newest.bytes, began.elapsed().as_millis());
                tracing::info!("snapshot {id} was read: {bytes} bytes in {ms} ms");
            } else if let [(id, reason), _, ..] = mismatched.as_slice() {
                return Err(EngineError::Snapshot(format!(
                    "none of them has its digest, and they were left as they are. Start the program that wrote them, or \
                     give this node an empty directory if a majority of the others runs. About snapshot {id}: {reason}"
                ))
                .into());
            }
            mismatched.iter().try_for_each(|(id, reason)| put_aside(engine.driver(), *id, reason))?;
            return Ok(engine);
        }
    }

    fn new_engine(&mut self) -> RaftResult<BoxedEngine> {
        let inbox = Arc::clone(&self.inbox);
        let snapshots = (self.open_snapshots)(Box::new(move |report| match report {
            Ok(report) => _ = inbox.put(|contents| contents.snapshots.push(report)),
            Err(failure) => inbox.disk_failed(failure),
        }))?;
        let (network, events) = (Arc::clone(&self.network), Arc::clone(&self.events));
        let effects = EffectHandler::new(network, (self.new_machine)(), snapshots, events, self.config.request_timeout);
        Ok(match &self.engine {
            EngineKind::Sandboxed(sandbox) => {
                Box::new(WasmEngine::new(sandbox, &self.config, effects, ClockAndRandom::system())?)
            }
            EngineKind::Native => Box::new(NativeEngine::new(self.config.clone(), effects, ClockAndRandom::system())?),
        })
    }
}

/// Whether a new instance might succeed.
fn may_succeed_in_new_instance(error: &RaftError) -> bool {
    matches!(
        error,
        RaftError::Engine(EngineError::Trap(_) | EngineError::OutOfMemory { .. } | EngineError::StateLost(_))
    )
}

type BoxedEngine = Box<dyn Engine<EffectHandler> + Send>;

fn storage_failed(error: SnapshotStoreError) -> RaftError {
    RaftError::Storage(Box::new(error))
}

fn put_aside(driver: &mut EffectHandler, id: EntryId, reason: &str) -> RaftResult<()> {
    tracing::error!("snapshot {id} can't be used and was put aside; trying the previous one: {reason}");
    driver.snapshots().put_aside(id).map_err(storage_failed)
}

/// Restores a complete snapshot into the core and the state machine.
fn restore_snapshot(engine: &mut (dyn Engine<EffectHandler> + Send), stored: StoredSnapshot) -> RaftResult<()> {
    let mut offset = 0;
    loop {
        let bytes = engine.driver().snapshots().read(stored.id, offset, SNAPSHOT_BYTES).map_err(|error| {
            // A bad sector counts as damage, like a checksum mismatch.
            if error.is_damage() { EngineError::Snapshot(error.to_string()).into() } else { storage_failed(error) }
        })?;
        if bytes.is_empty() {
            break;
        }
        if offset == 0 {
            expect_name(stored.id, &bytes)?;
        }
        engine.restore(&bytes)?;
        expect_state(engine.driver(), stored.id)?;
        offset += bytes.len() as u64;
    }
    expect_state(engine.driver(), stored.id)?;
    if !engine.driver().is_restored() {
        return Err(EngineError::Snapshot(format!("it is cut short after {offset} bytes")).into());
    }
    Ok(())
}

/// Checks that core and state machine have accepted the snapshot so far. If the state machine
/// rejects an intact snapshot, the program has changed, so the file is left as it is.
fn expect_state(effects: &mut EffectHandler, id: EntryId) -> Result<(), EngineError> {
    let unreadable = effects.is_unreadable();
    let failed = effects.take_failure();
    let Some(reason) = failed.clone().or_else(|| effects.take_lost()) else { return Ok(()) };
    if !unreadable && failed.is_none() {
        return Err(EngineError::Snapshot(reason));
    }
    let advice = "start the version of the program that wrote it: nothing was changed";
    Err(EngineError::StateMachine(format!("it can't read the state in snapshot {id}: {reason}; {advice}")))
}

/// Checks that a snapshot matches its file name. Otherwise it might later be removed in place of
/// another one.
fn expect_name(name: EntryId, beginning: &[u8]) -> Result<(), EngineError> {
    let mut form = FrameChecker::default();
    let _ = form.push(beginning); // `Engine::restore` reports damage
    match form.last().filter(|held| *held != name) {
        Some(held) => {
            Err(EngineError::Snapshot(format!("it is snapshot {held}, in a file that is named after {name}")))
        }
        None => Ok(()),
    }
}

fn take_turn(
    engine: &mut (dyn Engine<EffectHandler> + Send),
    contents: InboxContents,
    earlier_differences: u64,
) -> Result<(), EngineError> {
    let effects = engine.driver();
    // Digests come first, because an envelope below may contain the leader's verdict on them.
    let mut inputs = effects.take_digests();
    inputs.extend(contents.persisted.map(|ticket| Input::Persisted { ticket }));
    inputs.extend(effects.take_disk_news().map(|full| Input::DiskSpace { full }));
    inputs.extend(contents.keys.map(|keys| Input::KeysLoaded { keys }));
    inputs.extend(contents.snapshots.into_iter().map(Input::from));
    inputs.extend(contents.received.into_iter().map(|(sender, envelope)| Input::Receive { sender, envelope }));
    contents.writes.into_iter().for_each(|request| effects.register_write(request, &mut inputs));
    inputs.extend(contents.sessions.into_iter().map(|request| effects.register_session(request)));
    inputs.extend(contents.reads.into_iter().filter_map(|request| effects.register_read(request)));
    contents.local_reads.into_iter().for_each(|request| effects.add_local_read(request));
    inputs.extend(contents.controls.into_iter().map(|request| effects.register_control(request)));
    engine.turn(inputs)?;
    // All callers receive the same status.
    if let Some(mut status) = (!contents.status.is_empty()).then(|| engine.status()).transpose()? {
        status.states.differed += earlier_differences;
        for asker in contents.status {
            let _ = asker.send(status.clone()); // the caller may no longer wait
        }
    }
    Ok(())
}
