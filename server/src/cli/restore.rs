//! `ukehi restore`: creates a new cluster from a backup.
//!
//! The new node is not the original one and must not connect to the original peers, so the copied
//! snapshot has it as the only member.

use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use amaters_cluster_core::{
    ClusterId, DirectoryId, Effect, Input, KeyVersion, Member, NewCluster, Node, NodeId, Operation,
};
use anyhow::{Context as _, Result, anyhow, bail};
use clap::Args;

mod archives;
mod histories;
mod replay;
mod runs;
mod staging;
mod start_command;
mod state;
mod until;

use archives::{BackupEnd, Plan, plan, utc};
use replay::LastWrite;
use staging::StagingDirectory;
use state::RestoredState;
use until::Until;

use super::key::KeySource;
use super::offline_keys::{OfflineKeys, offline_config};
use super::options::{cluster_name, host_and_port, path};
use super::snapshot::SnapshotCheck;
use super::{Advice, keep_files_private};
use amaters_cluster::archive::{Branching, Lineage};
use amaters_cluster::durable::data_dir::{DataDir, Identity};
use amaters_cluster::durable::{create_dir, write_journal};
use amaters_cluster::snapshot::NewSnapshot;
use amaters_cluster::wal::WalOptions;

/// Amount of a file that is read at once.
const PIECE_BYTES: usize = 1 << 20;

/// The name of a cluster without `--cluster`.
const DEFAULT_CLUSTER: &str = "ukehi";

/// The directory for copies of the backup with the writes of archives, while they are needed.
const LATER_BACKUPS: &str = "later-backups";

/// Options of `ukehi restore`.
#[derive(Debug, Args)]
pub struct RestoreOptions {
    /// The backup
    #[arg(long, value_name = "FILE")]
    from: PathBuf,
    /// Restores the writes after the backup, too, from this directory of `ukehi start --archive`.
    /// Repeated for the archives of several nodes, if entries are missing in one
    #[arg(long, value_name = "DIR", value_parser = path)]
    archive: Vec<PathBuf>,
    /// Restores writes up to this time: 2026-12-22T14:02:00Z, '2026-12-22 14:02' in local time, Unix
    /// seconds, '10m ago', or latest
    #[arg(long, value_name = "TIME", requires = "archive", default_value = "latest")]
    until: Until,
    /// Restores the history of the cluster with this id, if the archives have several: each restore
    /// and each recovery begins one. Without this option, the command lists them
    #[arg(long, value_name = "CLUSTER_ID", requires = "archive")]
    follow: Option<ClusterId>,
    /// The new node's data directory, which must be empty or new
    #[arg(long, value_name = "DIR", value_parser = path)]
    data_dir: PathBuf,
    /// The new cluster's name. A different one prevents connections with running nodes of the old
    /// cluster
    #[arg(long, value_name = "NAME", default_value = DEFAULT_CLUSTER, value_parser = cluster_name)]
    cluster: String,
    /// The new node's id
    #[arg(long, value_name = "ID", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    id: u64,
    /// The keys of the cluster that was backed up, which the new one will use; for an unencrypted
    /// backup, the keys of the new cluster.
    #[command(flatten)]
    keys: KeySource,
    /// The name of the cluster that an encrypted backup is from [default: that of the new cluster]
    #[arg(long, value_name = "NAME", value_parser = cluster_name)]
    from_cluster: Option<String>,
    /// Accepts an unencrypted backup although keys are given. Nothing proves its authenticity, and
    /// the new cluster will treat it as its own data
    #[arg(long, conflicts_with = "from_cluster")]
    from_unencrypted: bool,
    /// Address of this node for nodes that join later [default: the one with which this node is
    /// first started]
    #[arg(long, value_name = "HOST:PORT", value_parser = host_and_port)]
    advertise: Option<String>,
}

/// Creates the data directory of a new single-node cluster. The whole backup is verified before
/// anything is written.
///
/// # Errors
/// The backup is damaged, unreadable or unexpectedly unencrypted; or the directory is not empty or
/// can't be written.
pub fn restore(options: &RestoreOptions) -> Result<ExitCode> {
    keep_files_private();
    let RestoreOptions { from, data_dir, .. } = options;
    let ciphers = BackupKeys::new(options)?;
    let backup =
        check(from, ciphers.original.as_ref()).with_context(|| format!("{} is not a valid backup", from.display()))?;
    let sealed = backup.sealed;
    if sealed.is_none() {
        options.may_be_unencrypted(ciphers.copy.is_some())?;
    }
    let plan = match &options.archive[..] {
        [] => Plan::default(),
        dirs => plan(dirs, &backup.end, options.follow, options.until)?,
    };
    let staging = StagingDirectory::create(data_dir)?;
    let (end, last_write) = match fill(staging.path(), options, &ciphers, backup, &plan) {
        Ok(restored) => restored,
        Err(error) => {
            staging.discard();
            return Err(error);
        }
    };
    staging.complete().with_context(|| format!("can't complete {}", data_dir.display()))?;
    match sealed {
        Some(version) => {
            println!("{}: encrypted with version {version} of the key, and authentic", from.display())
        }
        None => println!("{}: not encrypted, so its authenticity is unknown", from.display()),
    }
    for damage in plan.damaged {
        eprintln!("{damage}: later writes may be missing. If other nodes have archives, add them with --archive");
    }
    if let Some(cluster) = options.follow {
        println!("the history of cluster {cluster} is restored, and any others are left out");
    }
    if let Until::Time(time) = options.until {
        println!("writes are restored up to {}", utc(time));
    }
    match last_write {
        Some(LastWrite { id, time }) => {
            println!("the last restored write is entry {} of term {}, from {}", id.index, id.term, utc(time))
        }
        None if !options.archive.is_empty() => {
            println!("the archive has no writes between the backup, from {}, and that time", utc(end.time))
        }
        None => {}
    }
    println!(
        "{}: a new cluster '{}' of node {}, with the state up to entry {} of term {}. Make a new backup once it runs. \
         Others join it with --join. Start it with\n  {}{}",
        data_dir.display(),
        options.cluster,
        options.id,
        end.last.index,
        end.last.term,
        options.start_command(),
        if options.needs_certificate() { "\nand its certificate: --ca, --cert and --key" } else { "" }
    );
    Ok(ExitCode::SUCCESS)
}

impl RestoreOptions {
    /// If a cluster is encrypted, so are its backups. An unencrypted one may have been planted by
    /// someone without the key, and would be encrypted as the new cluster's own data.
    fn may_be_unencrypted(&self, has_keys: bool) -> Result<()> {
        let from = self.from.display();
        if self.from_cluster.is_some() {
            return Err(anyhow!("{from} is not encrypted, so its cluster can't be verified")
                .context(Advice("check its origin; if it is the right file, omit --from-cluster")));
        }
        if has_keys && !self.from_unencrypted {
            return Err(anyhow!(
                "{from} is not encrypted: it may have been replaced by someone without the cluster's keys"
            )
            .context(Advice(
                "add --from-unencrypted only if the original cluster was not encrypted: the new one will be",
            )));
        }
        Ok(())
    }
}

/// Keys to decrypt the backup, and to encrypt its copy.
struct BackupKeys {
    original: Option<OfflineKeys>,
    copy: Option<OfflineKeys>,
}

impl BackupKeys {
    fn new(options: &RestoreOptions) -> Result<Self> {
        let copy = OfflineKeys::new(&options.keys, &options.cluster)?;
        let original =
            copy.as_ref().map(|copy| copy.in_cluster(options.from_cluster.as_ref().unwrap_or(&options.cluster)));
        Ok(Self { original, copy })
    }

    /// Returns the converter that turns the backup's snapshot into one of the new cluster.
    /// `is_sealed` is whether the backup is encrypted.
    fn copying(&self, id: ClusterId, founder: Member, directory: DirectoryId, is_sealed: bool) -> Result<NewCluster> {
        let (Some(original), Some(copy)) = (&self.original, &self.copy) else {
            return Ok(NewCluster::of(id, founder, directory).with_own_numbers());
        };
        let encryptor = copy.encryptor(founder.id)?;
        let copying = if is_sealed {
            NewCluster::sealed(id, founder, directory, original.snapshot_keys()?, encryptor)
        } else {
            NewCluster::newly_sealed(id, founder, directory, encryptor)
        };
        Ok(copying.with_own_numbers())
    }
}

#[derive(Clone, Copy)]
struct VerifiedBackup {
    end: BackupEnd,
    /// Version of the key that the backup is encrypted with; `None` if it is not encrypted.
    sealed: Option<KeyVersion>,
}

/// Verifies a whole backup.
fn check(from: &Path, keys: Option<&OfflineKeys>) -> Result<VerifiedBackup> {
    let mut file = File::open(from)?;
    let sealed = is_sealed(&mut file)?;
    let offline_keys = keys.filter(|_| sealed);
    if sealed && offline_keys.is_none() {
        return Err(anyhow!("it is encrypted").context(Advice("add the keys of its cluster: --key-file FILE")));
    }
    let mut check = SnapshotCheck::new(offline_keys)?;
    while let Some(piece) = next_piece(&mut file)? {
        let wrong_name = || Advice("if the original cluster had a different name, set it with --from-cluster");
        check.push(&piece).map_err(|error| if sealed { error.context(wrong_name()) } else { error })?;
    }
    let last = check.finish()?;
    let (cluster, time) = check.cluster_and_time();
    Ok(VerifiedBackup { end: BackupEnd { cluster, last, time, is_sealed: sealed }, sealed: check.sealed_with()? })
}

/// Whether the backup is encrypted. Rewinds the file afterwards.
fn is_sealed(file: &mut File) -> Result<bool> {
    let mut check = SnapshotCheck::new(None)?;
    while let Some(piece) = next_piece(file)? {
        check.push(&piece)?;
        if check.is_known() {
            break;
        }
    }
    file.rewind()?;
    Ok(check.lacks_keys())
}

fn next_piece(file: &mut File) -> io::Result<Option<Vec<u8>>> {
    let mut piece = Vec::new();
    file.take(PIECE_BYTES as u64).read_to_end(&mut piece)?;
    Ok(Some(piece).filter(|piece| !piece.is_empty()))
}

/// Writes the files of a node's data directory. Returns the end of the restored state, and the last
/// write from an archive.
fn fill(
    dir: &Path,
    options: &RestoreOptions,
    ciphers: &BackupKeys,
    backup: VerifiedBackup,
    plan: &Plan,
) -> Result<(BackupEnd, Option<LastWrite>)> {
    let (later, id) = (dir.join(LATER_BACKUPS), NodeId(options.id));
    create_dir(&later)?;
    let keys = ciphers.original.clone().filter(|_| backup.sealed.is_some());
    let mut state = RestoredState { file: options.from.clone(), backup, keys, last_write: None, later: &later, id };
    for (parts, lineage) in &plan.restores {
        state.apply(parts, Until::Latest)?;
        state.repeat_restore(lineage)?;
    }
    state.apply(&plan.parts, options.until)?;
    let original = state.keys.or_else(|| ciphers.original.clone());
    create_node(dir, options, &BackupKeys { original, copy: ciphers.copy.clone() }, &state.file, state.backup)?;
    fs::remove_dir_all(&later)?;
    Ok((state.backup.end, state.last_write))
}

/// Creates a node's data directory from a backup.
fn create_node(
    dir: &Path,
    options: &RestoreOptions,
    ciphers: &BackupKeys,
    from: &Path,
    backup: VerifiedBackup,
) -> Result<()> {
    let id = NodeId(options.id);
    let (cluster, sealed) = (options.cluster.clone(), ciphers.copy.is_some());
    // `machine` is empty, so that any state machine may open the directory: the backup may be from
    // a program with its own.
    let identity = Identity { cluster, node: id, sealed, machine: String::new() };
    let dir = DataDir::open(dir, &identity)?;
    dir.claim()?;
    let mut cluster = ClusterId::NONE;
    getrandom::fill(&mut cluster.0).context("the system has no random numbers")?;
    let operations = copy(options, ciphers, cluster, &dir.snapshots(), from, backup)?;
    write_journal(&dir.wal(), &WalOptions::default(), &operations)?;
    let BackupEnd { cluster: parent, last, time, .. } = backup.end;
    let name = identity.cluster;
    Lineage { cluster, name, sealed, made_by: Branching::Restore, parent, time, last }.write(dir.path())?;
    Ok(())
}

/// Copies the snapshot with the new member. Returns the journal's first operations.
fn copy(
    options: &RestoreOptions,
    ciphers: &BackupKeys,
    cluster: ClusterId,
    snapshots: &Path,
    from: &Path,
    backup: VerifiedBackup,
) -> Result<Vec<Operation>> {
    let VerifiedBackup { end: BackupEnd { last, .. }, sealed } = backup;
    create_dir(snapshots)?;
    let id = NodeId(options.id);
    let mut directory = DirectoryId::NONE;
    getrandom::fill(&mut directory.0).context("the system has no random numbers")?;
    let founder = Member { id, address: options.advertise.clone().unwrap_or_default() };
    let mut copying = ciphers.copying(cluster, founder, directory, sealed.is_some())?;
    let (mut node, mut effects) = (Node::new(offline_config(ciphers.copy.as_ref(), id)?)?, Vec::new());
    let name = copying.name_of(last);
    let (mut file, mut copy, mut written) = (File::open(from)?, Vec::new(), NewSnapshot::begin(snapshots, name)?);
    while let Some(piece) = next_piece(&mut file)? {
        copying.push(&piece, &mut copy)?;
        node.restore(&copy, &mut effects)?;
        written.push(&copy)?;
        effects.clear();
        copy.clear();
    }
    if copying.finish()? != name {
        bail!("{} was modified during the restore", from.display());
    }
    written.finish()?;
    first_operations(node, directory)
}

/// The core's own operations for a log that starts after the snapshot. If the snapshot is lost,
/// they make the start of the node fail: without them, it would start empty.
fn first_operations(mut node: Node, directory: DirectoryId) -> Result<Vec<Operation>> {
    let (now, mut effects) = (amaters_cluster_core::Instant(0), Vec::new());
    node.start(now)?;
    node.adopt_directory(directory);
    node.step(now, Input::Tick, &mut effects);
    let persisted = effects.into_iter().find_map(|effect| match effect {
        Effect::Persist { operations, .. } => Some(operations),
        _ => None,
    });
    let compacts = |operations: &Vec<Operation>| operations.iter().any(|it| matches!(it, Operation::Compact { .. }));
    persisted.filter(compacts).context("internal error: the log does not start after the snapshot")
}
