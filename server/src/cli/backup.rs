//! `ukehi backup`: writes a cluster's state to a file.
//!
//! A backup is a snapshot, byte for byte: the state as of a log entry, with checksums in every
//! part.

use std::fmt;
use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::thread::sleep;
use std::time::{Duration, Instant};

use amaters_cluster_core::{EntryId, LogIndex, Term};
use anyhow::{Context as _, Result, anyhow, bail};
use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};
use ureq::Agent;

mod new_file;

use new_file::NewFile;

use super::Advice;
use super::credentials;
use super::nodes::{ask_all, in_words, reason, statuses};
use super::options::{AccessArgs, path};
use crate::admin::{SnapshotView, StatusView};
use amaters_cluster::durable::sync_dir;
use amaters_cluster::snapshot::SnapshotReceiver;

pub use super::restore::{RestoreOptions, restore};

/// Timeout for the node's answer, which takes up to 8 s.
const ANSWER: Duration = Duration::from_secs(15);

/// Maximum size of a part of a snapshot, in bytes.
const PART_LIMIT: u64 = 4 << 20;

/// Time limit for taking a snapshot.
const PATIENCE: Duration = Duration::from_secs(3600);

/// Time limit for a node to apply the writes that were committed before the backup began.
const CATCH_UP: Duration = Duration::from_secs(10);

/// Interval at which the node is asked whether the snapshot is complete.
const PAUSE: Duration = Duration::from_millis(200);

/// Number of attempts, since the node may delete a snapshot for a newer one during the download.
const ATTEMPTS: usize = 3;

/// Options of `ukehi backup`.
#[derive(Debug, Args)]
pub struct BackupOptions {
    /// The new file, or - for standard output. Existing files are never overwritten
    #[arg(long, value_name = "FILE", value_parser = path)]
    to: PathBuf,
    /// Admin addresses of the cluster: the first node that can provides the backup
    #[arg(long, value_name = "ADDR,…", value_delimiter = ',', default_values_t = credentials::default_admin())]
    #[arg(value_parser = credentials::admin_address)]
    admin: Vec<String>,
    /// Credentials.
    #[command(flatten)]
    access: AccessArgs,
}

/// Writes a backup of a running cluster.
///
/// # Errors
/// The node can't be reached or takes no snapshot, the received data is damaged, or the file exists
/// or can't be written.
pub fn backup(options: &BackupOptions) -> Result<ExitCode> {
    let BackupOptions { to, admin, access } = options;
    let is_stream = to.as_os_str() == "-";
    if is_stream && io::stdout().is_terminal() {
        bail!("a backup is binary data: redirect it, as in `ukehi backup --to - > FILE`");
    }
    if to.exists() && !is_stream {
        bail!("{} already exists", to.display());
    }
    let mut refusals = Vec::new();
    for admin in credentials::without_trailing_comma(admin) {
        let written = if is_stream { back_up_to_stdout(admin, access) } else { back_up(to, admin, access) };
        match written {
            Ok(code) => return Ok(code),
            // Another attempt would append a second backup to the incomplete one.
            Err(error) if error.is::<PartialOutput>() => return Err(error),
            Err(error) => refusals.push(error),
        }
    }
    Err(super::first_error(refusals).unwrap_or_else(|| anyhow!("no admin address is given")))
}

fn back_up(to: &Path, admin: &str, access: &AccessArgs) -> Result<ExitCode> {
    let parent = parent_of(to);
    let source = BackupSource::new(admin, access)?;
    for _ in 0..ATTEMPTS {
        let snapshot = source.take_snapshot()?;
        let mut file = NewFile::create(parent).with_context(|| cannot_write(to))?;
        let receiver = SnapshotReceiver::new(file.file())?;
        if !source.fetch(snapshot, receiver).with_context(|| cannot_write(to))? {
            continue;
        }
        file.persist(to).with_context(|| cannot_write(to))?;
        sync_dir(parent).with_context(|| cannot_write(to))?;
        let SnapshotView { index, term, bytes } = snapshot;
        println!("{}: the state up to entry {index} of term {term}, {bytes} bytes", to.display());
        return Ok(ExitCode::SUCCESS);
    }
    Err(anyhow!("the node at {admin} deleted {ATTEMPTS} snapshots during their download: it takes new ones too often")
        .context(KEEP_MORE))
}

/// Writes the backup to standard output, without a copy on this machine's disk.
fn back_up_to_stdout(admin: &str, access: &AccessArgs) -> Result<ExitCode> {
    let source = BackupSource::new(admin, access)?;
    let snapshot = source.take_snapshot()?;
    let mut output = CountedOutput { stdout: io::stdout().lock(), has_begun: false };
    let fetched = match source.fetch(snapshot, SnapshotReceiver::to_stream(&mut output)) {
        Ok(true) => Ok(()),
        Ok(false) => Err(anyhow!("the node at {admin} deleted the snapshot during its download").context(KEEP_MORE)),
        Err(error) => Err(error),
    };
    if output.has_begun {
        fetched.context(PartialOutput)?;
    } else {
        fetched?;
    }
    let SnapshotView { index, term, bytes } = snapshot;
    eprintln!("the state up to entry {index} of term {term}, {bytes} bytes");
    Ok(ExitCode::SUCCESS)
}

/// The error if a part of the backup is already on standard output: a retry would append to it.
#[derive(Debug)]
struct PartialOutput;

impl fmt::Display for PartialOutput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the output is not a complete backup")
    }
}

/// Standard output, and whether anything was written to it.
struct CountedOutput<'a> {
    stdout: io::StdoutLock<'a>,
    has_begun: bool,
}

impl io::Write for CountedOutput<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.has_begun = true;
        self.stdout.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stdout.flush()
    }
}

const KEEP_MORE: Advice = Advice("start it with a higher --snapshots-kept");

fn cannot_write(to: &Path) -> String {
    format!("the backup {} was not written", to.display())
}

fn parent_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// The admin port of the node that is backed up.
struct BackupSource<'a> {
    admin: &'a str,
    agent: Agent,
}

impl<'a> BackupSource<'a> {
    fn new(admin: &'a str, access: &AccessArgs) -> Result<Self> {
        credentials::apply(access)?;
        Ok(Self { admin, agent: credentials::agent(ANSWER) })
    }

    fn url(&self, path: &str) -> String {
        credentials::url(self.admin, path)
    }

    /// The last index that the node has applied, once it has all that any node knows to be committed.
    /// Fails if its state may be stale.
    fn applied(&self) -> Result<u64> {
        let (mut status, begun) = (self.status()?, Instant::now());
        let answers = ask_all(&[self.admin.to_owned()]);
        let of_cluster = statuses(&answers).filter(|(_, other)| other.cluster_id == status.cluster_id);
        let committed = of_cluster.map(|(_, other)| other.commit).max().unwrap_or_default();
        let why = loop {
            match () {
                () if status.removed => break "was removed from its cluster",
                () if status.returning => break "lost its disk, and is receiving its data from the others",
                () if status.leader.is_none() => break "has no leader",
                () if status.states.differing.contains(&status.id) => break "has another state than the majority",
                () if status.applied >= committed => return Ok(status.applied),
                () if begun.elapsed() > CATCH_UP => break "is behind the others",
                () => sleep(PAUSE),
            }
            status = self.status()?;
        };
        Err(anyhow!("the node at {} {why}, so its state may be stale", self.admin)
            .context(Advice("back up another node; `ukehi status` shows the state of each")))
    }

    /// Takes a snapshot that contains at least everything that the node has applied.
    fn take_snapshot(&self) -> Result<SnapshotView> {
        let wanted = self.applied()?;
        let (bar, begun) = (ProgressBar::new_spinner().with_message("the node is taking a snapshot"), Instant::now());
        bar.enable_steady_tick(Duration::from_millis(100));
        let mut refusals = 0;
        let taken = loop {
            let status = self.status()?;
            if let Some(taken) = status.snapshot.filter(|taken| taken.index >= wanted) {
                break taken;
            }
            if status.disk_full {
                bail!(
                    "the disk of the node at {} is full, so it can't take a snapshot: back up another node",
                    self.admin
                );
            }
            let mut response =
                self.agent.post(self.url("snapshots")).send_empty().map_err(|error| self.failed(&error))?;
            let (code, body) = (
                response.status().as_u16(),
                response.body_mut().read_to_string().map_err(|error| self.failed(&error))?,
            );
            match code {
                // `null` means that there is no snapshot, since the log is empty. Otherwise, the
                // status now has it.
                200 if body.trim() == "null" => {
                    bail!("the node at {} has no data to back up", self.admin)
                }
                200 => {}
                202 if begun.elapsed() < PATIENCE => sleep(PAUSE),
                // An earlier snapshot is in progress, and may have been completed since.
                409 if begun.elapsed() < PATIENCE && (refusals < 5 || self.status()?.snapshot_under_way) => {
                    refusals += 1;
                    sleep(PAUSE);
                }
                _ => {
                    bail!(
                        "the node at {} provides no snapshot: {}",
                        self.admin,
                        reason(&body).unwrap_or_else(|| format!("it answered {code}"))
                    )
                }
            }
        };
        bar.finish_and_clear();
        Ok(taken)
    }

    fn status(&self) -> Result<StatusView> {
        let mut response = self.agent.get(self.url("status")).call().map_err(|error| self.failed(&error))?;
        response.body_mut().read_json().map_err(|error| anyhow!("the node at {} gave no status: {error}", self.admin))
    }

    /// Downloads and verifies a snapshot. Returns whether it was available to the end.
    fn fetch(&self, snapshot: SnapshotView, mut receiver: SnapshotReceiver<impl io::Write>) -> Result<bool> {
        let SnapshotView { index, term, bytes } = snapshot;
        let style = ProgressStyle::with_template("{spinner} {bar:40} {bytes}/{total_bytes} {bytes_per_sec} {msg}")?;
        let bar = ProgressBar::new(bytes).with_message("backed up").with_style(style);
        // An encrypted snapshot is copied unchanged, which needs no keys.
        loop {
            let offset = receiver.next_offset();
            let url = self.url(&format!("snapshots/{index}/{term}/{offset}"));
            let mut response = self.agent.get(url).call().map_err(|error| self.failed(&error))?;
            let code = response.status().as_u16();
            let part = response
                .body_mut()
                .with_config()
                .limit(PART_LIMIT)
                .read_to_vec()
                .map_err(|error| self.failed(&error))?;
            match code {
                200 if part.is_empty() => break,
                200 => {}
                410 => return Ok(false),
                _ => {
                    let said = reason(&String::from_utf8_lossy(&part)).unwrap_or_else(|| format!("it answered {code}"));
                    bail!("the node at {} gave no snapshot: {said}", self.admin);
                }
            }
            receiver.receive(offset, &part)?;
            bar.set_position(receiver.next_offset());
        }
        bar.finish_and_clear();
        let (got, expected) = (receiver.finish()?, EntryId { index: LogIndex(index), term: Term(term) });
        if got != expected {
            bail!("the node at {} gave snapshot {got}, expected {expected}", self.admin);
        }
        Ok(true)
    }

    fn failed(&self, error: &ureq::Error) -> anyhow::Error {
        anyhow!("the node at {}: {}", self.admin, in_words(error))
    }
}
