//! `ukehi recover`: creates a new cluster from one node's data.

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::{Arc, mpsc};
use std::time::{Duration, UNIX_EPOCH};

use amaters_cluster_core::{Effect, Input, Instant, Node};
use anyhow::{Context as _, Result, ensure};
use clap::Args;

use super::keep_files_private;
use super::key::KeySource;
use super::offline_keys::{OfflineKeys, offline_config, restore_newest_snapshot};
use amaters_cluster::archive::{Branching, Lineage};
use amaters_cluster::durable::data_dir::{DataDir, identity_of};
use amaters_cluster::persistence::{FilePersistence, RaftPersistence as _};
use amaters_cluster::wal::{WalOptions, WalReader};

/// Options of the recovery.
#[derive(Debug, Args)]
pub(super) struct RecoverOptions {
    /// The data directory of a stopped node. Choose the one with the latest log entry
    dir: PathBuf,
    /// The keys.
    #[command(flatten)]
    keys: KeySource,
    /// Carries out the recovery
    #[arg(long)]
    yes: bool,
}

/// Shows a node's last log entry, and with `--yes` makes the node the only member of a new cluster.
///
/// # Errors
/// The directory is unusable or damaged, or has no cluster to recover.
pub(super) fn command(options: &RecoverOptions) -> Result<ExitCode> {
    keep_files_private();
    let identity = identity_of(&options.dir)?;
    ensure!(
        !identity.sealed || options.keys.is_named(),
        "{} is encrypted: expected the keys of its cluster (--key-file FILE)",
        options.dir.display()
    );
    let offline_keys = OfflineKeys::new(&options.keys, &identity.cluster)?;
    let dir = Arc::new(DataDir::open(&options.dir, &identity)?);
    let mut node = Node::new(offline_config(offline_keys.as_ref(), identity.node)?)?;
    restore_newest_snapshot(&mut node, dir.path(), offline_keys.as_ref(), identity.node)?;

    // Read-only: opening the journal for writing would truncate an incomplete record at its end.
    WalReader::new(&dir.wal()).read(|located| {
        located.record.body.to_operation().map_or(Ok(()), |operation| anyhow::Ok(node.recover(operation)?))
    })?;
    node.start(Instant(0))?;

    let (log, old) = (node.log(), node.configuration().latest().clone());
    ensure!(
        !old.cluster.is_none(),
        "there is nothing to recover in {}: its node was never in a cluster. Choose another directory, or start a new \
         cluster with `ukehi start`",
        options.dir.display()
    );
    let written = UNIX_EPOCH + Duration::from_millis(log.timestamp().0);
    println!(
        "node {} of cluster '{}' ({}) has the log up to entry {}, written {}",
        identity.node,
        identity.cluster,
        old.cluster,
        log.last(),
        humantime::format_rfc3339_seconds(written)
    );
    println!(
        "Later entries that other nodes had committed are lost. The last entries may never have been acknowledged, but \
         will be committed. Compare all remaining data directories, and choose the one with the latest entry."
    );
    if !options.yes {
        println!("Nothing was changed. To create a new cluster from this directory, add --yes.");
        return Ok(ExitCode::SUCCESS);
    }

    let (report, reports) = mpsc::channel();
    let on_durable = Box::new(move |durable| drop(report.send(durable)));
    let mut journal = FilePersistence::open(Arc::clone(&dir), WalOptions::default(), on_durable)?;
    journal.recover(&mut |_| Ok(()))?; // the node has read it above
    let (last, time) = (node.log().last(), node.log().timestamp());
    let cluster = node.bootstrap_from_log()?;
    let (name, sealed) = (identity.cluster.clone(), identity.sealed);
    Lineage { cluster, name, sealed, made_by: Branching::Recovery, parent: old.cluster, time, last }
        .write(dir.path())?;
    let mut effects = Vec::new();
    node.step(Instant(0), Input::Tick, &mut effects);
    for effect in effects {
        if let Effect::Persist { ticket, operations } = effect {
            journal.submit(ticket, operations);
            reports.recv().context("internal error: the journal's thread failed")??;
        }
    }
    drop(journal);
    dir.belongs_to(cluster, true)?;
    println!(
        "Node {} is the only member of the new cluster {cluster}. Start it as before; then start the others with empty \
         data directories and --join, one after the other. Then make a new backup.",
        identity.node
    );
    Ok(ExitCode::SUCCESS)
}
