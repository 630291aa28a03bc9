//! `ukehi snapshot`: lists, verifies and takes snapshots.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use amaters_cluster_core::snapshot::{FrameChecker, SnapshotOrigin};
use amaters_cluster_core::{
    ClusterId, Effect, EntryId, KeyVersion, Node, NodeId, StateMachine as _, Status, Timestamp,
};
use anyhow::{Context as _, Result, anyhow, bail};
use clap::Subcommand;
use comfy_table::{CellAlignment, Table, presets};
use serde_json::json;

use super::Advice;
use super::credentials;
use super::key::KeySource;
use super::offline_keys::{OfflineKeys, has_files, not_found, offline_config};
use super::options::{AccessArgs, cluster_name};
use super::orders::{self, Outcome};
use super::wait_notice::with_wait_notice;
use crate::admin::SnapshotView;
use amaters_cluster::durable::data_dir::identity_of;
use amaters_cluster::kv::{KeyValue, SnapshotDigest};
use amaters_cluster::snapshot::{Snapshot, SnapshotManager};

mod inspect;

/// Amount of a file that is read at once.
const PIECE_BYTES: usize = 1 << 20;

/// Commands for snapshots.
#[derive(Debug, Subcommand)]
pub enum SnapshotCommand {
    /// Lists the snapshots of a data directory. Read-only
    List {
        /// The data directory
        dir: PathBuf,
    },
    /// Verifies the snapshots of a data directory completely, and fails if one is damaged.
    /// Encrypted snapshots are decrypted if the keys are given. Read-only
    Verify {
        /// The data directory
        dir: PathBuf,
        /// The keys.
        #[command(flatten)]
        keys: KeySource,
    },
    /// Shows the contents of a snapshot: entries, members, sessions and sizes. Fails if it is
    /// damaged. Read-only
    Inspect {
        /// A snapshot, a backup, or a data directory with snapshots
        #[arg(value_name = "FILE|DIR")]
        path: PathBuf,
        /// The keys.
        #[command(flatten)]
        keys: KeySource,
        /// The name of the cluster that an encrypted backup is from. Not needed for a data
        /// directory
        #[arg(long, value_name = "NAME", default_value = "ukehi", value_parser = cluster_name)]
        cluster: String,
    },
    /// Makes nodes take a snapshot now
    Create {
        /// The nodes' admin addresses
        #[arg(long, value_name = "ADDR,…", value_delimiter = ',', default_values_t = credentials::default_admin())]
        #[arg(value_parser = credentials::admin_address)]
        admin: Vec<String>,
        /// Credentials.
        #[command(flatten)]
        access: AccessArgs,
    },
}

/// Executes the command.
///
/// # Errors
/// The directory can't be read, or a node did not take a snapshot.
pub fn command(command: &SnapshotCommand) -> Result<ExitCode> {
    match command {
        SnapshotCommand::List { dir } => list(dir),
        SnapshotCommand::Verify { dir, keys } => verify(dir, keys),
        SnapshotCommand::Inspect { path, keys, cluster } => inspect::inspect(path, keys, cluster),
        SnapshotCommand::Create { admin, access } => create_all(credentials::without_trailing_comma(admin), access),
    }
}

fn list(dir: &Path) -> Result<ExitCode> {
    let found = snapshots_of(dir)?;
    println!("{}", table(&found, |_| String::new()));
    Ok(ExitCode::SUCCESS)
}

fn verify(dir: &Path, keys: &KeySource) -> Result<ExitCode> {
    let found = snapshots_of(dir)?;
    let offline_keys = if keys.is_named() { OfflineKeys::new(keys, &identity_of(dir)?.cluster)? } else { None };
    let verdicts: Vec<_> = found.iter().map(|stored| check(stored, offline_keys.as_ref())).collect();
    let all_whole = verdicts.iter().all(Result::is_ok);
    let mut verdicts = verdicts.into_iter();
    println!("{}", table(&found, |_| verdicts.next().map_or_else(String::new, in_a_word)));
    Ok(if all_whole { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn in_a_word(verdict: Result<ContentVerified>) -> String {
    match verdict {
        Ok(ContentVerified(true)) => "whole".to_owned(),
        Ok(ContentVerified(false)) => {
            "whole according to its checksums; encrypted: add its keys to verify the contents (--key-file FILE)"
                .to_owned()
        }
        Err(error) => format!("damaged: {error:#}"),
    }
}

/// Whether the contents were verified, and not only the checksums.
struct ContentVerified(bool);

fn snapshots_of(dir: &Path) -> Result<Vec<Snapshot>> {
    Ok(SnapshotManager::new(directory_of(dir)?).list()?)
}

/// The directory with the snapshots: `dir` itself, or the one in the data directory `dir`, which
/// may have no snapshots yet.
fn directory_of(dir: &Path) -> Result<PathBuf> {
    let below = dir.join("snapshots");
    if below.is_dir() {
        return Ok(below);
    }
    if has_files(dir, "snap") { Ok(dir.to_owned()) } else { Err(not_found(dir, "snapshot")) }
}

fn check(snapshot: &Snapshot, offline_keys: Option<&OfflineKeys>) -> Result<ContentVerified> {
    let mut check = SnapshotCheck::new(offline_keys)?;
    loop {
        let bytes = snapshot.read(check.bytes, PIECE_BYTES)?;
        if bytes.is_empty() {
            break;
        }
        check.push(&bytes)?;
    }
    let opened = ContentVerified(!check.lacks_keys());
    let held = check.finish()?;
    if held != snapshot.id() {
        bail!("it contains snapshot {held}");
    }
    Ok(opened)
}

/// Reads a snapshot as a node does at its start, except for the state machine. Without keys, only
/// the checksums of an encrypted snapshot are verified.
pub(super) struct SnapshotCheck {
    form: FrameChecker,
    /// Data received before it is known whether the snapshot is encrypted.
    held_back: Vec<u8>,
    node: Node,
    has_keys: bool,
    effects: Vec<Effect>,
    /// The digest of the state, if the state machine is the key-value map.
    digest: SnapshotDigest,
    bytes: u64,
}

impl SnapshotCheck {
    pub(super) fn new(offline_keys: Option<&OfflineKeys>) -> Result<Self> {
        let node = Node::new(offline_config(offline_keys, NodeId(1))?)?;
        let has_keys = offline_keys.is_some();
        Ok(Self {
            form: FrameChecker::default(),
            held_back: Vec::new(),
            node,
            has_keys,
            effects: Vec::new(),
            digest: SnapshotDigest::default(),
            bytes: 0,
        })
    }

    /// Verifies the next bytes.
    pub(super) fn push(&mut self, bytes: &[u8]) -> Result<()> {
        self.bytes += bytes.len() as u64;
        self.form.push(bytes)?;
        if self.lacks_keys() {
            return Ok(());
        }
        self.held_back.extend_from_slice(bytes);
        if self.form.is_sealed().is_some() {
            self.node.restore(&std::mem::take(&mut self.held_back), &mut self.effects)?;
            let has_map = self.has_key_value_map();
            for effect in self.effects.drain(..) {
                if let Effect::RestoreState { piece } = effect
                    && has_map
                {
                    self.digest.push(&piece)?;
                }
            }
        }
        Ok(())
    }

    /// Whether the snapshot names the key-value map as its state machine. Those of version 0.2 name
    /// none, and have no digest.
    fn has_key_value_map(&self) -> bool {
        self.origin().is_some_and(|origin| origin.state_machine == KeyValue::name())
    }

    /// The cluster and state machine that the snapshot names.
    fn origin(&self) -> Option<&SnapshotOrigin> {
        self.form.origin()
    }

    /// Fails if the state does not match the snapshot's digest.
    fn check_digest(&self) -> Result<()> {
        let Some(expected) = self.node.restored_digest().filter(|_| self.has_key_value_map()) else { return Ok(()) };
        let got = self.digest.finish().context("the state in it is incomplete")?;
        if got != expected {
            return Err(anyhow!(
                "the state in it has digest {got}, expected {expected}: it was changed before its checksums were computed"
            )
            .context(Advice("use another snapshot or backup")));
        }
        Ok(())
    }

    /// Whether the snapshot is encrypted and there are no keys.
    pub(super) fn lacks_keys(&self) -> bool {
        self.form.is_sealed() == Some(true) && !self.has_keys
    }

    /// Whether it is known if the snapshot is encrypted.
    pub(super) fn is_known(&self) -> bool {
        self.form.is_sealed().is_some()
    }

    /// The node's status with the data restored so far.
    fn status(&self) -> Status {
        self.node.status(amaters_cluster_core::Instant(0))
    }

    /// The cluster, and the time of the last entry. Only available after all data was read, and with
    /// the keys of an encrypted snapshot.
    pub(super) fn cluster_and_time(&self) -> (ClusterId, Timestamp) {
        (self.node.configuration().latest().cluster, self.node.log().timestamp())
    }

    /// Returns the last entry of the snapshot. Fails if the snapshot is truncated, or its state
    /// does not match its digest.
    pub(super) fn finish(&self) -> Result<EntryId> {
        let last = self.form.finish().with_context(|| format!("it is truncated after {} bytes", self.bytes))?;
        if self.lacks_keys() {
            return Ok(last);
        }
        let last = self.status().snapshots.latest;
        let last = last.with_context(|| format!("it is truncated after {} bytes", self.bytes))?;
        self.check_digest()?;
        Ok(last)
    }

    /// Version of the key at the end of the snapshot's MAC chain, if the snapshot was decrypted.
    /// Only available after all data was read.
    pub(super) fn sealed_with(mut self) -> Result<Option<KeyVersion>> {
        if !self.has_keys || self.form.is_sealed() != Some(true) {
            return Ok(None);
        }
        let now = amaters_cluster_core::Instant(0);
        self.node.start(now)?; // sets the position in the chain
        Ok(self.node.status(now).encryption.map(|encryption| encryption.version))
    }
}

/// Asks each node, also after one has failed.
fn create_all(admin: &[String], access: &AccessArgs) -> Result<ExitCode> {
    credentials::apply(access)?;
    let mut errors = Vec::new();
    for address in admin {
        match create(address) {
            Ok(outcome) if admin.len() > 1 => println!("{outcome} (at {address})"),
            Ok(outcome) => println!("{outcome}"),
            Err(error) => errors.push(error),
        }
    }
    super::first_error(errors).map_or(Ok(ExitCode::SUCCESS), Err)
}

/// Returns the outcome in words.
fn create(admin: &str) -> Result<String> {
    let ask = || orders::send(admin, "snapshots", &json!({}));
    let answer = match with_wait_notice("the node to write the snapshot", ask) {
        Outcome::Done(answer) => answer,
        Outcome::UnderWay => {
            return Ok("a snapshot is being taken: `ukehi status --json` tells when it is durable".to_owned());
        }
        Outcome::Refused(refusal) | Outcome::NotNow(refusal) => {
            bail!("the node at {admin} took no snapshot: {}", refusal.error)
        }
        Outcome::Unknown(doubt) => bail!("the node at {admin} may or may not have taken a snapshot: {doubt}"),
    };
    Ok(match serde_json::from_value(answer).context("the answer does not describe a snapshot")? {
        Some(SnapshotView { index, term, bytes }) => {
            format!("snapshot up to entry {index} of term {term}: {bytes} bytes")
        }
        None => "the log is empty: there is nothing to take a snapshot of".to_owned(),
    })
}

fn table(found: &[Snapshot], mut verdict: impl FnMut(&Snapshot) -> String) -> Table {
    let mut table = Table::new();
    table.load_style(presets::UTF8_HORIZONTAL_ONLY);
    table.set_header(["up to entry", "of term", "bytes", ""]);
    for stored in found {
        let id = stored.id();
        table.add_row([id.index.to_string(), id.term.to_string(), stored.bytes().to_string(), verdict(stored)]);
    }
    for column in table.column_iter_mut().take(3) {
        column.set_cell_alignment(CellAlignment::Right);
    }
    table
}
