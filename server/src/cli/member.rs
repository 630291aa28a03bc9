//! `ukehi member`: lists and changes the members, through the admin ports.

use std::collections::BTreeSet;
use std::process::ExitCode;

use amaters_cluster::transport::is_host_and_port;
use anyhow::{Context as _, Result};
use clap::{Args, Subcommand};
use comfy_table::{Table, presets};

use super::credentials;
use super::nodes::{ask_all, of_one_cluster, some_answered, statuses};
use super::options::AccessArgs;
use super::status::peer_warnings;
use super::wait_notice::with_wait_notice;
use crate::admin::{AddressView, ChangeRequest, MembersView};

mod change;

pub(super) use change::{ChangeInProgress, UnknownOutcome};

/// Admin addresses and credentials.
#[derive(Args, Clone, Debug)]
pub struct AdminArgs {
    /// Admin addresses of one or more nodes
    #[arg(long, value_name = "ADDR,…", value_delimiter = ',', default_values_t = credentials::default_admin())]
    #[arg(value_parser = credentials::admin_address)]
    admin: Vec<String>,
    /// Credentials.
    #[command(flatten)]
    access: AccessArgs,
}

/// Commands for members.
#[derive(Debug, Subcommand)]
pub enum MemberCommand {
    /// Lists the members with their roles
    List {
        /// Where to ask.
        #[command(flatten)]
        admin: AdminArgs,
        /// Prints JSON
        #[arg(long)]
        json: bool,
    },
    /// Adds a voter, which is a learner until it has caught up
    Add {
        /// The node's id, and its address for other nodes
        #[arg(value_name = "ID=HOST:PORT", value_parser = member)]
        member: (u64, String),
        /// Where to ask.
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Adds a learner, which receives the log without voting
    AddLearner {
        /// The node's id, and its address for other nodes
        #[arg(value_name = "ID=HOST:PORT", value_parser = member)]
        member: (u64, String),
        /// Where to ask.
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Promotes a learner that has caught up to a voter
    Promote {
        /// The node's id
        id: u64,
        /// Where to ask.
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Removes a node
    Remove {
        /// The node's id
        id: u64,
        /// Where to ask.
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Replaces all voters at once
    Replace {
        /// Ids and addresses of the new voters
        #[arg(value_name = "ID=HOST:PORT", value_delimiter = ',', required = true, value_parser = member)]
        members: Vec<(u64, String)>,
        /// Where to ask.
        #[command(flatten)]
        admin: AdminArgs,
    },
}

/// Executes a command.
///
/// # Errors
/// No node answers, there is no leader, the leader rejects the change, or its outcome stays unknown.
pub fn command(command: MemberCommand) -> Result<ExitCode> {
    let (AdminArgs { admin, access }, request) = match command {
        MemberCommand::List { admin, json } => {
            credentials::apply(&admin.access)?;
            let members = with_wait_notice("an answer from each node", || members(&admin.admin))?;
            if json {
                println!("{}", serde_json::to_string_pretty(&members)?);
            } else {
                show(&members);
            }
            return Ok(ExitCode::SUCCESS);
        }
        MemberCommand::Add { member: (id, address), admin } => (admin, ChangeRequest::Add { id, address }),
        MemberCommand::AddLearner { member: (id, address), admin } => {
            (admin, ChangeRequest::AddLearner { id, address })
        }
        MemberCommand::Promote { id, admin } => (admin, ChangeRequest::Promote { id }),
        MemberCommand::Remove { id, admin } => (admin, ChangeRequest::Remove { id }),
        MemberCommand::Replace { members, admin } => {
            let ids: BTreeSet<u64> = members.iter().map(|(id, _)| *id).collect();
            anyhow::ensure!(ids.len() == members.len(), "a node is named twice");
            let members = members.into_iter().map(|(id, address)| AddressView { id, address }).collect();
            (admin, ChangeRequest::Replace { members })
        }
    };
    credentials::apply(&access)?;
    let what = match request {
        ChangeRequest::Remove { .. } | ChangeRequest::AddLearner { .. } => {
            "a majority of the voters to store the change"
        }
        _ => "the new voters to receive the data",
    };
    show(&with_wait_notice(what, || ChangeInProgress::new(&admin, &request).carry_out(&|| false))?);
    peer_warnings(&ask_all(&admin)).for_each(|warning| println!("{warning}"));
    Ok(ExitCode::SUCCESS)
}

fn member(text: &str) -> Result<(u64, String), String> {
    let expected = || "expected ID=HOST:PORT with an id from 1, such as 4=10.0.0.4:7101".to_owned();
    let (id, address) = text.split_once('=').ok_or_else(expected)?;
    let id = id.parse().ok().filter(|id| *id > 0).ok_or_else(expected)?;
    if is_host_and_port(address) { Ok((id, address.to_owned())) } else { Err(expected()) }
}

fn show(members: &MembersView) {
    let mut table = Table::new();
    table.load_style(presets::UTF8_HORIZONTAL_ONLY);
    table.set_header(["id", "role", "address", ""]);
    for member in &members.members {
        let leads = if members.leader == Some(member.id) { "leads" } else { "" };
        table.add_row([member.id.to_string(), member.role.to_string(), member.address.clone(), leads.to_owned()]);
    }
    println!("{table}");
}

/// The members, as reported by the most up-to-date node.
pub(super) fn members(admin: &[String]) -> Result<MembersView> {
    let answers = ask_all(admin);
    some_answered(&answers).and_then(|()| of_one_cluster(&answers))?;
    let latest = statuses(&answers).max_by_key(|(_, status)| (status.leader.is_some(), status.term, status.config));
    let mut view = latest.map(|(_, status)| MembersView::from(status)).context("no node answered")?;
    // After a restore from a backup, only the node itself knows its address.
    for member in view.members.iter_mut().filter(|member| member.address.is_empty()) {
        let own = statuses(&answers).find(|(_, status)| status.id == member.id);
        if let Some(own) = own.and_then(|(_, status)| status.members.iter().find(|it| it.id == member.id)) {
            member.address.clone_from(&own.address);
        }
    }
    Ok(view)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_an_id_and_an_address() {
        assert_eq!(member("4=host:7101"), Ok((4, "host:7101".to_owned())));
        assert_eq!(member("4=[::1]:7101"), Ok((4, "[::1]:7101".to_owned())));
        for wrong in ["4", "0=host:1", "x=host:1", "4=host", "4=:1", "4=host:0", "4=host:70000"] {
            assert!(member(wrong).is_err_and(|said| said.contains("ID=HOST:PORT")), "{wrong}");
        }
    }
}
