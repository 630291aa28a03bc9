//! A run of the simulator: performs random steps. `step_checks` checks the cluster after each of
//! them.

use std::collections::BTreeSet;
use std::time::Duration;

use amaters_cluster_core::{Config, FeatureLevel, LogIndex, NodeId, SnapshotConfig, SnapshotPolicy, Token};

use super::checker::{SafetyChecker, WitnessChecker};
use super::coverage::Coverage;
use super::encryption_checker::EncryptionChecker;
use super::fault_profile::{FaultProfile, SimulatorAction};
use super::history::RequestHistory;
use super::keys::KeyStore;
use super::machines::{CLOCK_DRIFT, MachineFaults};
use super::message_checker::MessageChecker;
use super::random::Rng;
use super::random_settings::RandomSettings;
use super::request_checker::RequestChecker;
use super::session_client::SessionClient;
use super::situations::{Situation, Situations};
use super::slow_disks::SlowDisks;
use super::slow_links::SlowLinks;
use super::trace::Trace;
use super::versions::NEW_LEVEL;
use super::wall_clocks::TimestampChecker;
use super::witness::WitnessFaults;
use super::wrong_states::{WrongStates, retain_whole_logs};
use super::{CheckResult, RunReport, RunSettings};
use crate::cluster::{Cluster, encryption};

/// A simulated cluster with faults, clients and checks.
pub(super) struct Simulation<'a> {
    pub(super) cluster: Cluster,
    pub(super) request_checker: RequestChecker,
    pub(super) checker: SafetyChecker,
    pub(super) ids: Vec<NodeId>,
    /// Whether there are spare nodes. Only then members change.
    pub(super) spares: bool,
    pub(super) history: RequestHistory,
    pub(super) machines: MachineFaults,
    pub(super) rng: Rng,
    pub(super) fault_profile: FaultProfile,
    pub(super) coverage: Coverage,
    pub(super) situations: Situations,
    pub(super) slow_disks: SlowDisks,
    pub(super) slow_links: SlowLinks,
    /// Pending membership changes, and the number of configurations in all logs when each was
    /// requested. While that number is the same, a leader may still begin the change.
    pub(super) requested_changes: Vec<(Token, usize)>,
    /// Nodes with a wrong wall clock during a membership change.
    pub(super) wrong_clocks: BTreeSet<NodeId>,
    /// Whether clients write constantly at this stage of [`Simulation::check_liveness`].
    pub(super) has_constant_load: bool,
    pub(super) trace: &'a mut Trace,
    /// A leader that was isolated after a transfer, and the number of steps until a client reads
    /// there. A stale answer would show that it still uses its lease.
    pub(super) isolated_leader: Option<(NodeId, u32)>,
    pub(super) message_checker: MessageChecker,
    /// The keys of the operators, if the log is encrypted.
    pub(super) key_store: Option<KeyStore>,
    pub(super) encryption_checker: Option<EncryptionChecker>,
    steps: u32,
    pub(super) clients_only: bool,
    pub(super) session_clients: [SessionClient; 3],
    /// Whether nodes are upgraded and downgraded during the run.
    pub(super) upgrades: bool,
    /// The feature level at the start, to which nodes are downgraded.
    pub(super) first_level: FeatureLevel,
    pub(super) timestamps: TimestampChecker,
    pub(super) wrong_states: WrongStates,
    /// Set if the nodes have a witness.
    pub(super) witness: Option<WitnessFaults>,
    pub(super) witness_checker: WitnessChecker,
    /// The applied index of the current node before its last tick. It shows whether a repeated
    /// command had to wait for the result of its first execution.
    pub(super) previous_applied_index: LogIndex,
}

impl<'a> Simulation<'a> {
    pub(super) fn new(settings: RunSettings, trace: &'a mut Trace) -> Self {
        let mut rng = Rng::with_seed(settings.seed);
        let window = [1, 2, 4, 32][rng.usize(..4)];
        let pending = [2048, 1 << 20][rng.usize(..2)];
        // Leases are only safe if the clocks respect the configured drift. So the clocks are
        // bounded in runs with `lease_reads`.
        let (lease_reads, stall) = (rng.u8(..3) == 0, [100, 1000, 1000][rng.usize(..3)]);
        let snapshots = snapshot_settings(&mut rng);
        let situations = settings.situations();
        let random_settings = situations.contains(Situation::DrawnSettings).then(|| RandomSettings::draw(&mut rng));
        let mut cluster = Cluster::with(settings.nodes(), |config| {
            config.seed = rng.u64(..);
            config.max_batch_bytes = 1024; // a few small entries, or one large one
            config.max_inflight = window;
            config.max_command_bytes = 2048;
            config.max_pending_bytes = pending;
            config.lease_reads = lease_reads;
            config.max_clock_drift = CLOCK_DRIFT;
            config.disk_stall_timeout = Duration::from_millis(stall);
            config.snapshots = snapshots.clone();
            config.mutation = settings.mutation;
            config.level = settings.level();
            config.founded = false;
            config.encryption = settings.sealed().then(encryption);
            if let Some(random_settings) = random_settings {
                random_settings.apply(config, &mut rng);
            }
            prepare_for_slow_hardware(situations, config);
            if situations.contains(Situation::WrongStates) {
                retain_whole_logs(config);
            }
        });
        cluster.now = Some(Duration::from_secs(1_800_000_000));
        for spare in 1..=settings.spares() {
            cluster.add_spare(NodeId(settings.nodes() + spare), NodeId(1));
        }
        let mut simulation = Self {
            checker: SafetyChecker::new(&cluster, settings.sealed()),
            spares: settings.spares() > 0,
            ids: cluster.ids(),
            fault_profile: FaultProfile::draw(&mut rng, settings.sealed()),
            steps: settings.steps,
            clients_only: settings.clients_only,
            cluster,
            rng,
            request_checker: RequestChecker::default(),
            history: RequestHistory::default(),
            machines: MachineFaults::with_clocks(lease_reads),
            situations,
            slow_disks: SlowDisks::default(),
            slow_links: SlowLinks::default(),
            requested_changes: Vec::new(),
            wrong_clocks: BTreeSet::new(),
            has_constant_load: false,
            isolated_leader: None,
            message_checker: MessageChecker::default(),
            key_store: settings.sealed().then(KeyStore::new),
            encryption_checker: settings.sealed().then(EncryptionChecker::default),
            coverage: Coverage::of(settings.nodes(), settings.sealed()),
            trace,
            session_clients: Default::default(),
            upgrades: false,
            first_level: settings.level(),
            timestamps: TimestampChecker::new(situations),
            wrong_states: WrongStates::default(),
            witness: None,
            witness_checker: WitnessChecker::default(),
            previous_applied_index: LogIndex::NONE,
        };
        simulation.ids.clone().into_iter().for_each(|id| simulation.new_clock(id));
        simulation.upgrades = simulation.rng.u8(..4) == 0 && settings.level() < NEW_LEVEL;
        simulation.request_checker.log_may_be_full = random_settings.is_some();
        simulation.with_slow_hardware()
    }

    fn with_slow_hardware(mut self) -> Self {
        if self.situations.contains(Situation::SlowSyncs) {
            self.slow_disks = SlowDisks::draw(&self.ids, &mut self.rng);
        }
        if self.situations.contains(Situation::SlowLinks) {
            let batch_bytes = self.cluster.member(NodeId(1)).config.max_batch_bytes;
            self.slow_links = SlowLinks::draw(&self.ids, batch_bytes, &mut self.rng);
        }
        self
    }

    /// Runs all steps, and then [`Self::check_liveness`].
    pub(super) fn run(mut self) -> Result<RunReport, String> {
        let mut remaining_steps = 0;
        for id in self.ids.clone() {
            self.trace.step(|| format!("node {id}: {:?}", self.cluster.member(id).config));
        }
        self.set_up_witness()?;
        for step in 0..self.steps {
            if remaining_steps == 0 {
                self.fault_profile = FaultProfile::draw(&mut self.rng, self.key_store.is_some());
                self.draw_clock_rates();
                self.set_wall_clocks();
                self.draw_witness_faults();
                remaining_steps = self.rng.u32(50..400);
                self.trace.step(|| format!("{step:>8}  {:?}", self.fault_profile));
            }
            remaining_steps -= 1;
            self.step(step)?;
            if step % 256 == 0 {
                self.check_everything()?;
            }
        }
        self.check_liveness()?;
        Ok(RunReport { coverage: self.coverage, digest: self.cluster.digest() })
    }

    fn step(&mut self, step: u32) -> CheckResult {
        let mut action = self.fault_profile.next(&mut self.rng);
        // Slow hardware needs time to make progress.
        if self.has_slow_hardware() && self.rng.u8(..4) == 0 {
            action = SimulatorAction::PassTime;
        }
        if self.situations.contains(Situation::ConstantLoad) && self.rng.u8(..8) == 0 {
            self.write_at_random_node()?;
        }
        self.step_witness()?;
        self.sync_slow_disks()?;
        self.send_over_slow_links()?;
        // If no message is in transit, time passes instead.
        if self.cluster.pool().is_empty()
            && matches!(action, SimulatorAction::Deliver | SimulatorAction::Lose | SimulatorAction::Duplicate)
        {
            action = SimulatorAction::PassTime;
        }
        if self.cluster.pool().len() > 60 * self.ids.len() {
            action = SimulatorAction::Lose;
        }
        self.trace.step(|| format!("{step:>8}  {action:?}"));
        self.end_leadership();
        self.flip_state();
        self.read_at_isolated_leader()?;
        match action {
            // The last messages were dropped with a disk that was just lost.
            SimulatorAction::Deliver | SimulatorAction::Lose | SimulatorAction::Duplicate
                if self.cluster.pool().is_empty() => {}
            SimulatorAction::Deliver => return self.deliver(),
            SimulatorAction::Complete => return self.complete(),
            SimulatorAction::Answer => return self.answer(),
            SimulatorAction::PassTime => return self.pass_time(),
            SimulatorAction::Propose => return self.propose(),
            SimulatorAction::Read => return self.read(),
            SimulatorAction::Transfer => return self.transfer(),
            SimulatorAction::Session => return self.use_session(),
            SimulatorAction::ChangeMembers if self.spares => return self.change_members(),
            SimulatorAction::ChangeMembers => {}
            SimulatorAction::RotateKey => return self.rotate_key(),
            SimulatorAction::ManageKeys => return self.manage_keys(),
            SimulatorAction::Restart => return self.restart_one(),
            SimulatorAction::Lose => self.lose(),
            SimulatorAction::Duplicate => self.duplicate(),
            SimulatorAction::Cut => self.cut(),
            SimulatorAction::Heal => self.cluster.heal(),
            SimulatorAction::Crash => self.crash_one(),
            SimulatorAction::PowerFailure => self.crash_all(),
            SimulatorAction::StallDisk => self.stall_disk(),
            SimulatorAction::FillDisk => self.fill_disk(),
            SimulatorAction::MendDisks => self.mend_disks(),
            SimulatorAction::JumpClock => return self.jump_clock(),
        }
        Ok(())
    }

    pub(super) fn has_slow_hardware(&self) -> bool {
        [Situation::SlowSyncs, Situation::SlowLinks].into_iter().any(|it| self.situations.contains(it))
    }

    pub(super) fn trace_step(&mut self, line: impl FnOnce() -> String) {
        self.trace.step(line);
    }

    pub(super) fn random_node(&mut self) -> NodeId {
        self.ids[self.rng.usize(..self.ids.len())]
    }

    /// Returns the node for a fault: the leader, with the probability of the fault profile, or a
    /// random node.
    pub(super) fn fault_target(&mut self) -> NodeId {
        let leader = self.cluster.leader().filter(|_| self.rng.f64() < self.fault_profile.aimed_at_leader);
        leader.unwrap_or_else(|| self.random_node())
    }
}

/// Half of the clusters take snapshots, some of them after every few entries.
fn snapshot_settings(rng: &mut Rng) -> SnapshotConfig {
    let mut one_of = |choices: &[u64]| choices[rng.usize(..choices.len())];
    let entries = Some(one_of(&[0, 0, 0, 3, 10, 40])).filter(|entries| *entries > 0);
    SnapshotConfig {
        policy: SnapshotPolicy { entries, bytes: None },
        tail_entries: one_of(&[0, 0, 5, 30]),
        keep: usize::try_from(one_of(&[1, 2])).expect("it is small"),
        chunk_bytes: 1024,
        ..SnapshotConfig::default()
    }
}

/// Adapts the settings to slow hardware: slow disks don't count as stalled and get large writes,
/// slow links get large batches, and requests may take several syncs.
fn prepare_for_slow_hardware(situations: Situations, config: &mut Config) {
    if situations.contains(Situation::SlowSyncs) {
        config.disk_stall_timeout = config.disk_stall_timeout.max(Duration::from_secs(1));
        config.request_timeout = config.request_timeout.max(Duration::from_secs(2));
        config.max_batch_bytes = config.max_batch_bytes.max(64 << 10);
        config.max_inflight = config.max_inflight.max(16);
        // Entries that a majority has committed may not be durable here yet, and have to stay in
        // memory.
        config.max_log_bytes = config.max_log_bytes.max(config.max_command_bytes.max(256 << 10));
    }
    if situations.contains(Situation::SlowLinks) {
        config.max_batch_bytes = config.max_batch_bytes.clamp(8 << 10, 64 << 10);
    }
}
