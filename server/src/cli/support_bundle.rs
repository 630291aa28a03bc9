//! `ukehi support-bundle`: what helps others to find a problem, in one file without secrets.

use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::thread;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result};
use clap::Args;
use serde_json::{Value, json};

use super::nodes::{NodeAnswer, agent, ask_all, get, in_words, some_answered, statuses, url};
use super::options::{AccessArgs, path};
use super::wait_notice::with_wait_notice;
use super::{credentials, keep_files_private};
use crate::admin::ClusterHealth;

/// Timeout for an answer.
const PATIENCE: Duration = Duration::from_secs(5);

/// Maximum size of a node's metrics, in bytes.
const METRICS_BYTES: u64 = 4 << 20;

/// Options of `ukehi support-bundle`.
#[derive(Debug, Args)]
pub struct SupportBundleOptions {
    /// The new file. Existing files are never overwritten
    #[arg(long, value_name = "FILE", value_parser = path, default_value = "ukehi-support.json")]
    to: PathBuf,
    /// Admin addresses of one or more nodes
    #[arg(long, value_name = "ADDR,…", value_delimiter = ',', default_values_t = credentials::default_admin())]
    #[arg(value_parser = credentials::admin_address)]
    admin: Vec<String>,
    /// Credentials.
    #[command(flatten)]
    access: AccessArgs,
}

/// Collects status, settings, recent events and metrics of all nodes.
///
/// # Errors
/// No node answers, or the file exists or can't be written.
pub fn command(options: &SupportBundleOptions) -> Result<ExitCode> {
    let SupportBundleOptions { to, admin, access } = options;
    credentials::apply(access)?;
    keep_files_private();
    let bundle = with_wait_notice("the answers of all nodes", || collect(admin))?;
    write_new(to, &format!("{bundle:#}\n"))?;
    println!(
        "{}: status, settings, recent events and metrics of the cluster. It has addresses and paths, but no keys, values \
         or passwords. Add the log output of the nodes, such as `journalctl -u ukehi`",
        to.display()
    );
    Ok(ExitCode::SUCCESS)
}

/// Writes a new file, or none.
fn write_new(path: &Path, text: &str) -> Result<()> {
    let file = OpenOptions::new().write(true).create_new(true).open(path);
    let mut file = file.with_context(|| format!("{} can't be created", path.display()))?;
    file.write_all(text.as_bytes()).or_else(|error| {
        let _ = fs::remove_file(path); // the first error is reported
        Err(error).with_context(|| format!("{} can't be written", path.display()))
    })
}

fn collect(admin: &[String]) -> Result<Value> {
    let answers = ask_all(admin);
    some_answered(&answers)?;
    let nodes: Vec<_> = thread::scope(|scope| {
        let asking: Vec<_> = answers.iter().map(|answer| scope.spawn(|| describe(answer))).collect();
        asking.into_iter().map(|thread| thread.join().unwrap_or_default()).collect()
    });
    Ok(json!({
        "made_at": humantime::format_rfc3339_seconds(SystemTime::now()).to_string(),
        "version": env!("CARGO_PKG_VERSION"),
        "git_commit": crate::version::COMMIT,
        "system": operating_system(),
        "verdict": ClusterHealth::of_answers(statuses(&answers).map(|(_, status)| status)),
        "nodes": nodes,
    }))
}

/// Everything that a node tells. Each has its own view of the cluster, and its own events. Earlier
/// versions don't tell their settings.
fn describe(answer: &NodeAnswer) -> Value {
    let agent = agent(PATIENCE);
    let or_error = |told: Result<Value, String>| told.unwrap_or_else(|error| json!({ "error": error }));
    json!({
        "status": answer,
        "cluster": or_error(get(&agent, &answer.admin, "cluster")),
        "config": or_error(get(&agent, &answer.admin, "config")),
        "metrics": or_error(metrics(&answer.admin).map(Value::from)),
    })
}

/// A node's metrics, without their explanations.
fn metrics(address: &str) -> Result<Vec<String>, String> {
    let mut response = agent(PATIENCE).get(url(address, "metrics")).call().map_err(|error| in_words(&error))?;
    let code = response.status();
    let text = response.body_mut().with_config().limit(METRICS_BYTES).read_to_string();
    let text = text.map_err(|error| in_words(&error))?;
    if !code.is_success() {
        return Err(format!("answered {code}"));
    }
    Ok(text.lines().filter(|line| !line.starts_with('#')).map(str::to_owned).collect())
}

/// The operating system of this machine.
fn operating_system() -> String {
    use std::env::consts::{ARCH, OS};
    let version = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    format!("{OS} {ARCH} {}", version.trim()).trim_end().to_owned()
}
