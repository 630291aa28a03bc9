//! A deterministic simulator: random runs of a [`Cluster`](crate::cluster::Cluster) that check
//! Raft's safety properties after each step.
//!
//! The seed determines the number of nodes, the faults and each step. Messages are lost,
//! duplicated, delayed and reordered. Links fail, also in one direction. Nodes crash at any time,
//! also between a write and its sync, and lose what was not durable. Disks are slow, stalled or
//! full. Clocks drift and jump. The `fault_profile`, which changes every few hundred steps,
//! determines which faults happen, and how often. Meanwhile clients read and write registers at all
//! nodes, and others repeat commands in sessions.
//!
//! After each step, the `checker` examines the node that took it, and the `request_checker`
//! examines the answers to clients. From time to time, `history` checks that the answers are
//! linearizable, without any knowledge of logs and terms. At the end all faults stop. First a bare
//! majority and then the whole cluster must recover in a bounded time: see `liveness`.
//!
//! A run may also be in `situations` that last until its end: slow disks and links, unusual
//! settings, constant load.
//!
//! A failure prints its seed and the last steps. The same settings always give the same run, byte
//! for byte.

mod checker;
mod clients;
mod command;
pub mod coverage;
mod encryption_checker;
mod fault_profile;
mod history;
mod keys;
mod linearizability;
mod liveness;
mod load;
mod machines;
mod membership;
mod message_checker;
mod network;
mod operators;
mod random;
mod random_settings;
mod request_checker;
mod search;
mod segments;
mod session_client;
mod session_model;
mod session_requests;
mod simulation;
mod situations;
mod slow_disks;
mod slow_links;
mod step_checks;
mod trace;
mod versions;
mod wall_clocks;
mod witness;
mod wrong_states;

use std::fmt;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};

use amaters_cluster_core::mutations::Mutation;
use amaters_cluster_core::{FeatureLevel, SUPPORTED_LEVEL};

pub use search::{SearchResults, search};
pub use situations::{Situation, Situations};

use coverage::Coverage;
use simulation::Simulation;
use trace::Trace;
use versions::OLD_LEVELS;

use crate::mutations::panic_text;

/// The deliberate bugs by their names on the command line. A name such as `h01` is that of a known
/// bug, which `ROWS` in `tests/core/hazards.rs` describes. The other names say what is broken.
pub const MUTATIONS: [(&str, Mutation); 65] = [
    ("h01", Mutation::AckNamesOwnLast),
    ("h02", Mutation::TruncateAlways),
    ("h03", Mutation::CommitEarlierTerms),
    ("h08", Mutation::NewMajorityAlone),
    ("h09", Mutation::MajorityOfUnion),
    ("h12", Mutation::ReadWithoutRound),
    ("h12-opening", Mutation::ReadBeforeFirstCommit),
    ("h12-transfer", Mutation::KeepLeaseInTransfer),
    ("h14", Mutation::AckBeforeDurable),
    ("h50", Mutation::BootShared),
    ("h52", Mutation::EarlierKeysForgotten),
    ("key-retired-early", Mutation::KeyRetiredEarly),
    ("exactly-once", Mutation::RepeatCarriedOut),
    ("session-expiry", Mutation::ExpireByOwnClock),
    ("replaced-tail", Mutation::ReplacedTailUnrecognized),
    ("no-flow-control", Mutation::NoFlowControl),
    ("nothing-kept-for-peers", Mutation::NothingKeptForPeers),
    ("finished-snapshot", Mutation::FinishedSnapshotNotRetained),
    ("new-proposals-first", Mutation::NewProposalsFirst),
    ("few-runs", Mutation::FewRunsOfNode),
    ("full-disk-keeps-snapshots", Mutation::FullDiskKeepsSnapshots),
    ("proposals-not-paced", Mutation::ProposalsNotPaced),
    ("election-before-vote", Mutation::ElectionBeforeVoteIsDurable),
    ("fixed-election-timeouts", Mutation::FixedElectionTimeouts),
    ("busy-time-is-silence", Mutation::BusyTimeIsSilence),
    ("pre-vote-before-vote", Mutation::PreVoteBeforeVoteIsDurable),
    ("votes-lost-in-pre-vote", Mutation::VotesLostInPreVote),
    ("slow-disk-is-stalled", Mutation::SlowDiskIsStalled),
    ("transfer-ignores-sync-time", Mutation::TransferIgnoresSyncTime),
    ("dead-successor", Mutation::DeadSuccessorAwaited),
    ("removal-ignores-lost-disks", Mutation::RemovalIgnoresLostDisks),
    ("snapshot-timeout", Mutation::SnapshotTimeoutNeverGrows),
    ("entries-take-space-of-votes", Mutation::EntriesTakeSpaceOfVotes),
    ("wrong-state", Mutation::WrongStateStays),
    ("wrong-snapshots", Mutation::WrongSnapshotsStay),
    ("time-waits-for-clocks", Mutation::TimeWaitsForClocks),
    ("time-forgotten", Mutation::TimeForgottenByFollowers),
    ("witness-holder-is-me", Mutation::HolderIsEnough),
    ("witness-unconfirmed", Mutation::AloneBeforeReadBack),
    ("witness-older-write", Mutation::OlderWriteCounts),
    ("witness-late-vote", Mutation::LateVoteWriteCounts),
    ("witness-ignore-last", Mutation::VoteWriteIgnoresLast),
    ("witness-ignore-holder", Mutation::VoteWriteIgnoresHolder),
    ("witness-entry-in-memory", Mutation::VoteWriteComparesMemory),
    ("witness-hold-ignores-term", Mutation::HoldIgnoresTerm),
    ("witness-release-ignores-term", Mutation::ReleaseIgnoresTerm),
    ("witness-release-then-end", Mutation::AloneDuringRelease),
    ("witness-release-any-last", Mutation::ReleaseBeforeOwnCommit),
    ("witness-unconditional", Mutation::UnconditionalWrites),
    ("witness-survives-term", Mutation::AloneSurvivesTerm),
    ("witness-survives-id", Mutation::AloneSurvivesId),
    ("witness-commit-before-disk", Mutation::AloneCommitsBeforeDurable),
    ("witness-vote-not-stored", Mutation::AloneWithoutOwnVote),
    ("witness-lead-before-disk", Mutation::AloneLeadsBeforeDurable),
    ("witness-missing-is-free", Mutation::MissingObjectIsFree),
    ("witness-create-early", Mutation::ObjectBeforeCommit),
    ("witness-create-again", Mutation::ObjectCreatedAgain),
    ("witness-any-id", Mutation::AnyObjectCounts),
    ("witness-promise-while-voting", Mutation::PromiseDuringVoteWrite),
    ("witness-ready-without-write", Mutation::ReadyWithoutWrite),
    ("witness-ready-without-partner", Mutation::ReadyWithoutPartner),
    ("witness-silence-delays-release", Mutation::SilenceDelaysRelease),
    ("witness-no-alarm", Mutation::ContradictionIgnored),
    ("witness-alarm-not-stored", Mutation::AloneCommitsForgotten),
    ("witness-lost-disk-votes", Mutation::LostDiskAsksWitness),
];

/// The runs that a release must pass.
pub const DEFAULT_SEEDS: Range<u64> = 0..10_000;

/// The result of a check. An error describes the violated property.
type CheckResult = Result<(), String>;

/// The settings of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RunSettings {
    /// The seed of all random numbers.
    pub seed: u64,
    /// The number of nodes. `None` draws 1 to 7.
    pub nodes: Option<u64>,
    /// The number of spare nodes, which may be added. `None` draws 0 to 2.
    pub spares: Option<u64>,
    /// Whether the log is encrypted. `None` encrypts it in a third of the runs.
    pub sealed: Option<bool>,
    /// The situations of the run. `None` draws from `drawn_from`.
    pub situations: Option<Situations>,
    /// The situations to draw from.
    pub drawn_from: Situations,
    /// The feature level at the start. `None` draws that of this version or of a released one.
    pub level: Option<FeatureLevel>,
    /// The number of steps before all faults end and the cluster has to recover.
    pub steps: u32,
    /// The deliberate bug that all nodes have, to test whether the checks find it.
    pub mutation: Option<Mutation>,
    /// Whether only the histories of clients are checked, and not the states of the nodes. A bug
    /// that such a run finds is one that users can notice.
    pub clients_only: bool,
}

/// The result of a run without a failure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunReport {
    /// How often the run took each rare path.
    pub coverage: Coverage,
    /// A fingerprint of all effects of the nodes. It shows whether 32-bit and 64-bit nodes decide
    /// alike.
    pub digest: u64,
}

/// A run that violated a property, or panicked.
#[derive(Clone, Debug)]
pub struct FailedRun {
    /// The settings of the run.
    pub settings: RunSettings,
    /// The violated property, or the panic.
    pub reason: String,
    /// The last steps.
    pub trace: Vec<String>,
}

impl RunSettings {
    /// Returns the default settings with this seed.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        Self {
            seed,
            nodes: None,
            spares: None,
            sealed: None,
            situations: None,
            drawn_from: Situations::DEFAULT,
            level: None,
            steps: 1000,
            mutation: None,
            clients_only: false,
        }
    }

    /// Returns the number of nodes. Clusters of three are the most common, and those of five have
    /// the most interesting faults. Clusters with a witness are pairs, or may shrink to one.
    #[must_use]
    pub fn nodes(&self) -> u64 {
        self.nodes.unwrap_or(match self.seed % 16 {
            ..3 if self.has_witness() && self.spares() > 0 => 3,
            _ if self.has_witness() => 2,
            0 => 1,
            1 => 2,
            2 => 4,
            3 => 6,
            4 => 7,
            5..=10 => 3,
            _ => 5,
        })
    }

    /// Returns the number of spare nodes. Half of the runs have none, and never change their
    /// members.
    #[must_use]
    pub fn spares(&self) -> u64 {
        self.spares.unwrap_or((self.seed / 16 % 4).saturating_sub(1))
    }

    /// Whether the log is encrypted.
    #[must_use]
    pub fn sealed(&self) -> bool {
        self.sealed.unwrap_or(self.seed.is_multiple_of(3))
    }

    /// Returns the situations of the run.
    #[must_use]
    pub fn situations(&self) -> Situations {
        self.situations.unwrap_or_else(|| self.drawn_from.draw(self.seed, self.level() > OLD_LEVELS[0]))
    }

    fn has_witness(&self) -> bool {
        self.situations.unwrap_or(self.drawn_from).contains(Situation::Witness)
    }

    /// Returns the feature level at the start. With wrong states, the default is the level of this
    /// version, because nodes with level 2 don't compare their states. So it is in most
    /// runs with a witness.
    #[must_use]
    pub fn level(&self) -> FeatureLevel {
        let has_wrong_states = self.situations.is_some_and(|it| it.contains(Situation::WrongStates));
        let is_new = has_wrong_states || self.seed / 64 % 2 == 1 || self.has_witness() && !self.seed.is_multiple_of(7);
        let old = OLD_LEVELS[usize::from(self.seed / 128 % 2 == 1)];
        self.level.unwrap_or(if is_new { SUPPORTED_LEVEL } else { old })
    }
}

/// Runs the simulation once.
///
/// # Errors
/// The failure, with the last steps before it.
pub fn run(settings: RunSettings) -> Result<RunReport, Box<FailedRun>> {
    // A run is first tried without a trace, which would slow it down. After a failure it is
    // repeated with one.
    attempt(settings, &mut Trace::none()).or_else(|_| replay(settings, 60))
}

/// Runs the simulation once, and keeps a trace of the last `length` steps.
///
/// # Errors
/// The failure, with the last steps before it.
pub fn replay(settings: RunSettings, length: usize) -> Result<RunReport, Box<FailedRun>> {
    let mut trace = Trace::of_last(length);
    attempt(settings, &mut trace).map_err(|reason| Box::new(FailedRun { settings, reason, trace: trace.into_lines() }))
}

/// Returns the mutation with this name on the command line.
///
/// # Errors
/// Lists the names.
pub fn mutation_named(row: &str) -> Result<Mutation, String> {
    let rows: Vec<_> = MUTATIONS.iter().map(|(row, _)| *row).collect();
    let known = MUTATIONS.iter().find(|(known, _)| *known == row);
    known.map(|(_, mutation)| *mutation).ok_or_else(|| format!("expected one of {}", rows.join(", ")))
}

fn attempt(settings: RunSettings, trace: &mut Trace) -> Result<RunReport, String> {
    let life = catch_unwind(AssertUnwindSafe(|| Simulation::new(settings, trace).run()));
    life.unwrap_or_else(|panic| Err(format!("panic: {}", panic_text(panic.as_ref()))))
}

impl fmt::Display for FailedRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let RunSettings { seed, steps, mutation, clients_only, .. } = self.settings;
        let (nodes, spares) = (self.settings.nodes(), self.settings.spares());
        let (sealed, level) = (self.settings.sealed(), self.settings.level());
        let (kind, situations) = (if sealed { ", sealed" } else { "" }, self.settings.situations());
        writeln!(f, "seed {seed}, {nodes} nodes and {spares} spares{kind}, situations {situations}: {}", self.reason)?;
        self.trace.iter().try_for_each(|line| writeln!(f, "{line}"))?;
        let mutation = MUTATIONS
            .iter()
            .find(|(_, known)| Some(*known) == mutation)
            .map_or(String::new(), |(row, _)| format!(" --bug {row}"));
        let clients_only = if clients_only { " --clients-only" } else { "" };
        write!(
            f,
            "to see all of it: cargo run --package ukehi-sim --bin sim -- --from {seed} \
             --nodes {nodes} --spares {spares} --sealed {sealed} --level {level} --situations {situations} --steps {steps} --trace{mutation}{clients_only}"
        )
    }
}
