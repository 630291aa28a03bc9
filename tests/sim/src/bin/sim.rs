//! Runs the simulator: `sim --seeds 1000 --from 0`. If a property is violated, prints the seed and
//! exits with status 1.

use std::process::ExitCode;
use std::time::Instant;

use amaters_cluster_core::mutations::Mutation;
use amaters_cluster_core::{FeatureLevel, SUPPORTED_LEVEL};
use clap::Parser;
use ukehi_sim::sim::{RunSettings, Situations, mutation_named, replay, search};

/// Simulates a cluster in random runs, and checks Raft's safety properties after each step.
#[derive(Parser)]
struct Options {
    /// Number of runs.
    #[arg(long, default_value_t = 1000)]
    seeds: u64,
    /// Seed of the first run. The other runs have the seeds after it.
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// Number of nodes, 1 to 7; by default, the seed determines it.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=7))]
    nodes: Option<u64>,
    /// Number of spare nodes, 0 to 2; by default, the seed determines it. Without spare nodes, the
    /// members never change.
    #[arg(long, value_parser = clap::value_parser!(u64).range(..=2))]
    spares: Option<u64>,
    /// Whether the log is encrypted; by default, it is for a third of the seeds.
    #[arg(long)]
    sealed: Option<bool>,
    /// Situations that last for the whole of each run, such as slow-syncs,slow-links; or `all`, or
    /// `none`. By default, each seed draws from `--draw-from`.
    #[arg(long)]
    situations: Option<Situations>,
    /// Situations to draw from, in the same format.
    #[arg(long, default_value_t = Situations::DEFAULT)]
    draw_from: Situations,
    /// Feature level at the start; by default, the seed chooses that of this version or of a
    /// released one.
    #[arg(long, value_parser = clap::value_parser!(u64).range(2..=SUPPORTED_LEVEL.0))]
    level: Option<u64>,
    /// Number of steps before all faults end.
    #[arg(long, default_value_t = 1000)]
    steps: u32,
    /// Print all steps of the first run, and run no others.
    #[arg(long)]
    trace: bool,
    /// Deliberate bug that all nodes have, to test whether the checks find it: a name in
    /// `sim::MUTATIONS`, such as h01. The tests in `tests/core/hazards.rs` have the same numbers.
    #[arg(long = "bug", value_name = "NAME", value_parser = mutation_named)]
    mutation: Option<Mutation>,
    /// Only check that the answers to clients are linearizable, and not the states of the nodes.
    #[arg(long)]
    clients_only: bool,
}

fn main() -> ExitCode {
    let it = Options::parse();
    let Options { seeds, from, steps, .. } = it;
    let settings = RunSettings {
        seed: from,
        nodes: it.nodes,
        spares: it.spares,
        sealed: it.sealed,
        situations: it.situations,
        drawn_from: it.draw_from,
        level: it.level.map(FeatureLevel),
        steps,
        mutation: it.mutation,
        clients_only: it.clients_only,
    };
    if it.trace {
        return show(settings);
    }
    let start = Instant::now();
    let findings = search(settings, from..from.saturating_add(seeds), |runs| {
        if runs % 1000 == 0 {
            eprintln!("{runs} of {seeds} runs");
        }
    });
    let seconds = start.elapsed().as_secs_f64();
    eprintln!(
        "{} runs of {steps} steps in {seconds:.1} s, digest {:016x}\n{}",
        findings.runs, findings.digest, findings.coverage
    );
    let Some(failure) = findings.failure else { return ExitCode::SUCCESS };
    eprintln!("{failure}");
    ExitCode::FAILURE
}

fn show(settings: RunSettings) -> ExitCode {
    match replay(settings, usize::MAX) {
        Ok(report) => {
            eprintln!("seed {} went well, digest {:016x}\n{}", settings.seed, report.digest, report.coverage);
            ExitCode::SUCCESS
        }
        Err(failure) => {
            eprintln!("{failure}");
            ExitCode::FAILURE
        }
    }
}
