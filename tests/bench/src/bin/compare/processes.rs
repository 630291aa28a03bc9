//! The processes of the measured system, which end with this program.

use std::collections::BTreeSet;
use std::fs::File;
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::Context as _;

/// Child processes and their data directory. Dropping this kills the processes.
pub(crate) struct Processes {
    dir: PathBuf,
    children: Vec<(String, Child)>,
}

impl Processes {
    pub(crate) fn new(dir: &Path) -> Self {
        Self { dir: dir.to_owned(), children: Vec::new() }
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    pub(crate) fn start(&mut self, name: &str, command: &mut Command) -> anyhow::Result<()> {
        let log = File::create(self.log(name)).context("no log can be written")?;
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        // The user's own settings must not affect the comparison.
        for (variable, _) in std::env::vars_os()
            .filter(|(name, _)| ["UKEHI_", "ETCD_"].iter().any(|p| name.to_string_lossy().starts_with(p)))
        {
            command.env_remove(variable);
        }
        let child = command.spawn().with_context(|| format!("{name} can't be started"))?;
        self.children.push((name.to_owned(), child));
        Ok(())
    }

    /// The id of the process that was started first.
    pub(crate) fn first_pid(&self) -> u32 {
        self.children[0].1.id()
    }

    /// The processor time of all processes so far, with that of the kernel for them.
    pub(crate) fn processor_time(&self) -> anyhow::Result<Duration> {
        self.children.iter().map(|(name, child)| processor_time(child.id()).with_context(|| name.clone())).sum()
    }

    /// The last lines of every log, which explain most errors.
    pub(crate) fn last_words(&self) -> String {
        const LINES: usize = 5;
        let mut words = "the ends of the logs:".to_owned();
        for (name, _) in &self.children {
            let text = std::fs::read_to_string(self.log(name)).unwrap_or_default();
            let lines = text.lines().collect::<Vec<_>>();
            for line in &lines[lines.len().saturating_sub(LINES)..] {
                words.push_str(&format!("\n    {name}: {line}"));
            }
        }
        words
    }

    fn log(&self, name: &str) -> PathBuf {
        self.dir.join(format!("{name}.log"))
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        for (_, child) in &mut self.children {
            // Fails if the process has already ended.
            let _ = child.kill();
        }
        for (_, child) in &mut self.children {
            let _ = child.wait();
        }
    }
}

/// The processor time of a process, with that of its threads that have ended.
fn processor_time(process: u32) -> anyhow::Result<Duration> {
    // Linux counts in hundredths of a second, whatever its own clock is.
    const TICK: Duration = Duration::from_millis(10);
    let stat = std::fs::read_to_string(format!("/proc/{process}/stat"))?;
    // The program's name, in parentheses, may contain spaces.
    let (_, fields) = stat.rsplit_once(") ").context("no process is described")?;
    let ticks = fields.split(' ').skip(11).take(2).map(str::parse::<u32>).sum::<Result<u32, _>>()?;
    Ok(TICK * ticks)
}

/// Free loopback ports below the range that the system uses for outgoing connections.
pub(crate) fn free_ports(count: usize) -> Vec<u16> {
    let mut ports = BTreeSet::new();
    while ports.len() < count {
        let port = fastrand::u16(20_000..32_000);
        if TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok() {
            ports.insert(port);
        }
    }
    ports.into_iter().collect()
}
