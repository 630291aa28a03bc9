//! `ukehi app`: deploys and manages apps.

mod admin_ports;
mod deploy;
mod list;
mod logs;
mod settings;

use std::process::ExitCode;

use anyhow::Result;
use clap::{Args, Subcommand};
use serde_json::json;

use super::credentials;
use super::options::AccessArgs;
use admin_ports::AdminPorts;

/// Arguments of `ukehi app`.
#[derive(Args, Debug)]
pub(super) struct AppArgs {
    #[command(subcommand)]
    command: AppCommand,
}

#[derive(Debug, Subcommand)]
enum AppCommand {
    /// Deploys a component as an app, or as its next version. All nodes switch once each has
    /// compiled it
    Deploy {
        #[command(flatten)]
        app: Box<settings::DeployArgs>,
        #[command(flatten)]
        cluster: ClusterArgs,
    },
    /// Lists the apps
    List {
        /// Prints JSON, with all settings but the values of secrets
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        cluster: ClusterArgs,
    },
    /// Returns to an earlier version with its settings. The app's keys stay as they are
    Rollback {
        /// The app
        #[arg(value_parser = name)]
        name: String,
        /// The version [default: the one that the active one has replaced]
        #[arg(long, value_name = "VERSION")]
        to: Option<u64>,
        #[command(flatten)]
        cluster: ClusterArgs,
    },
    /// Removes an app with all its versions. Its keys stay
    Remove {
        /// The app
        #[arg(value_parser = name)]
        name: String,
        #[command(flatten)]
        cluster: ClusterArgs,
    },
    /// Follows what an app prints on all nodes, and why its requests fail
    Logs {
        /// The app
        #[arg(value_parser = name)]
        name: String,
        /// Prints the latest lines, and ends
        #[arg(long)]
        no_follow: bool,
        #[command(flatten)]
        cluster: ClusterArgs,
    },
}

#[derive(Args, Debug)]
struct ClusterArgs {
    /// Admin addresses of one or more nodes
    #[arg(long, value_name = "ADDR,…", value_delimiter = ',', default_values_t = credentials::default_admin())]
    #[arg(value_parser = credentials::admin_address)]
    admin: Vec<String>,
    #[command(flatten)]
    access: AccessArgs,
}

impl ClusterArgs {
    fn open(&self) -> Result<AdminPorts> {
        credentials::apply(&self.access)?;
        AdminPorts::find(&self.admin)
    }
}

fn name(text: &str) -> Result<String, String> {
    ukehi_apps::check_name(text).map(|()| text.to_owned())
}

/// Runs a command.
pub(super) fn command(args: &AppArgs) -> Result<ExitCode> {
    match &args.command {
        AppCommand::Deploy { app, cluster } => {
            let app = app.resolve()?;
            deploy::deploy(&cluster.open()?, app)?;
        }
        AppCommand::List { json, cluster } => list::run(&cluster.open()?, *json)?,
        AppCommand::Rollback { name, to, cluster } => deploy::roll_back(&cluster.open()?, name, *to)?,
        AppCommand::Remove { name, cluster } => {
            cluster.open()?.order::<serde_json::Value>(&format!("apps/{name}/remove"), &json!({}))?;
            println!("{name} is removed; the keys in its buckets stay");
        }
        AppCommand::Logs { name, no_follow, cluster } => logs::run(&cluster.open()?, name, !no_follow)?,
    }
    Ok(ExitCode::SUCCESS)
}
