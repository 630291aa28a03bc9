//! Runs the model checker, which explores all states of a small cluster: `model --nodes 2 --entries
//! 2`, or `model --nodes 3 --entries 0 --crashes 0 --heartbeats 0 --timeouts 1 --writes-at-once
//! --changes 1`. Exits with status 1 if a property is violated.

use std::process::ExitCode;

use amaters_cluster_core::mutations::Mutation;
use clap::Parser;
use ukehi_sim::model::{SearchBounds, explore};
use ukehi_sim::sim::mutation_named;

/// Explores all states of a small cluster, and checks Raft's safety properties in each.
#[derive(Parser)]
struct Options {
    /// Number of nodes.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u64).range(1..=7))]
    nodes: u64,
    /// Highest term in which a node may start an election.
    #[arg(long, default_value_t = 1)]
    terms: u64,
    /// Number of proposed commands.
    #[arg(long, default_value_t = 1)]
    entries: u64,
    /// Number of crashes.
    #[arg(long, default_value_t = 1)]
    crashes: u64,
    /// Number of times that a leader's heartbeat is due. Even with 0, leaders report new commits.
    #[arg(long, default_value_t = 1)]
    heartbeats: u64,
    /// Number of election timeouts; by default, only the terms limit it.
    #[arg(long)]
    timeouts: Option<u64>,
    /// Make every write durable at once.
    #[arg(long)]
    writes_at_once: bool,
    /// Number of spare nodes, which are not members at the start, and may be added.
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u64).range(0..=1))]
    spares: u64,
    /// Number of membership changes. Each adds the spare node, or removes the last node if there is
    /// no spare one.
    #[arg(long, default_value_t = 0)]
    changes: u64,
    /// Number of snapshots. Each replaces the log of its node.
    #[arg(long, default_value_t = 0)]
    snapshots: u64,
    /// Start without a cluster, and explore the bootstrap in all orders.
    #[arg(long)]
    founding: bool,
    /// Number of disks that are replaced by empty ones, which must be a minority.
    #[arg(long, default_value_t = 0)]
    losses: u64,
    /// Deliberate bug that all nodes have, to test whether the search finds it: h01, h02, h03 or
    /// h14; with membership changes also h08 or h09. The tests in `tests/core/hazards.rs` have the
    /// same numbers.
    #[arg(long = "bug", value_name = "NAME", value_parser = mutation_named)]
    mutation: Option<Mutation>,
}

fn main() -> ExitCode {
    let it = Options::parse();
    let bounds = SearchBounds {
        nodes: it.nodes,
        terms: it.terms,
        entries: it.entries,
        crashes: it.crashes,
        heartbeats: it.heartbeats,
        timeouts: it.timeouts,
        writes_at_once: it.writes_at_once,
        spares: it.spares,
        changes: it.changes,
        snapshots: it.snapshots,
        founding: it.founding,
        losses: it.losses,
        mutation: it.mutation,
    };
    let threads = std::thread::available_parallelism().map_or(1, Into::into);
    let report = explore(bounds, threads);
    eprintln!("{report}");
    if report.violation.is_none() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
