//! `ukehi member`: lists and changes the members, through the admin ports.

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

use amaters_cluster::transport::is_host_and_port;
use anyhow::{Context as _, Result, anyhow};
use clap::{Args, Subcommand};
use comfy_table::{Table, presets};

use super::Advice;
use super::credentials;
use super::nodes::{LeaderStatus, agent, ask_all, find_leader, in_words, of_one_cluster, some_answered, statuses, url};
use super::options::AccessArgs;
use super::status::peer_warnings;
use super::wait_notice::with_wait_notice;
use crate::admin::{AddressView, ChangeRequest, MemberRoleView, MembersView};

/// Timeout for the leader's answer, which takes up to 8 s.
const ANSWER: Duration = Duration::from_secs(12);

/// Time limit for a change without progress.
const PATIENCE: Duration = Duration::from_secs(20);

/// Number of times that the change is requested. If a leader abandons a change, only a request that
/// is still waiting learns of it, and the next leader may not know of the change.
const TRIES: u32 = 3;

/// Interval at which the leader is asked again.
const PAUSE: Duration = Duration::from_millis(200);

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
/// No node answers, there is no leader, or the leader rejects the change.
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

/// A membership change in progress.
pub(super) struct ChangeInProgress<'a> {
    admin: &'a [String],
    request: &'a ChangeRequest,
    patience: Duration,
    /// Time of the last progress.
    moved: Instant,
    /// Number of times that a leader has started the change.
    begun: u32,
    /// Whether an earlier request, whose result is unknown, may have made the change.
    may_be_made: bool,
}

/// Result of a request to the leader.
enum LeaderAnswer {
    Done(MembersView),
    UnderWay,
    /// The change is invalid: the reason's code and text.
    Refused {
        reason: String,
        error: String,
    },
    /// A change is in progress, possibly this one.
    Busy(String),
    /// The change may succeed later or on another node.
    NotNow(String),
    /// The connection failed, so the result is unknown.
    Lost(String),
}

impl<'a> ChangeInProgress<'a> {
    pub(super) fn new(admin: &'a [String], request: &'a ChangeRequest) -> Self {
        Self { admin, request, patience: PATIENCE, moved: Instant::now(), begun: 0, may_be_made: false }
    }

    /// Has the leader change the members, and waits for the result. `is_made` checks in another way
    /// whether the change was made: a node that joins looks at its own log.
    pub(super) fn carry_out(mut self, is_made: &dyn Fn() -> bool) -> Result<MembersView> {
        loop {
            let leader = find_leader(self.admin);
            if is_made() {
                return members(self.admin);
            }
            let reason = match leader {
                // Nothing was started, so the user can react at once.
                Err(reason) if !self.may_be_made => return Err(reason),
                Err(reason) => format!("{reason:#}"),
                Ok(leader) if self.is_made_at(&leader) => return Ok(MembersView::from(&leader.status)),
                Ok(leader) => match self.ask(&leader) {
                    LeaderAnswer::Done(members) => return Ok(members),
                    // An earlier attempt has succeeded.
                    LeaderAnswer::Refused { reason, .. } if self.may_be_made && reason == self.made() => {
                        return members(self.admin);
                    }
                    LeaderAnswer::Refused { reason, error } => return Err(refused(&reason, &error)),
                    LeaderAnswer::UnderWay if self.begun == TRIES => return Err(came_to_nothing()),
                    LeaderAnswer::UnderWay => {
                        (self.moved, self.begun, self.may_be_made) = (Instant::now(), self.begun + 1, true);
                        continue;
                    }
                    // Transferring a large state takes a while. The leader abandons changes without
                    // progress.
                    LeaderAnswer::Busy(_) if self.may_be_made => {
                        self.moved = Instant::now();
                        thread::sleep(PAUSE);
                        continue;
                    }
                    LeaderAnswer::Busy(reason) | LeaderAnswer::NotNow(reason) => reason,
                    LeaderAnswer::Lost(reason) => {
                        self.may_be_made = true;
                        reason
                    }
                },
            };
            if self.moved.elapsed() >= self.patience {
                let advice = Advice("check `ukehi member list` and `ukehi status`, and try again");
                return Err(anyhow!("the members were not changed: {reason}").context(advice));
            }
            thread::sleep(PAUSE);
        }
    }

    fn ask(&self, leader: &LeaderStatus) -> LeaderAnswer {
        let asked = agent(ANSWER).post(url(&leader.admin, "members")).send_json(self.request);
        let mut response = match asked {
            Ok(response) => response,
            Err(error) => return LeaderAnswer::Lost(format!("{}: {}", leader.admin, in_words(&error))),
        };
        let code = response.status().as_u16();
        let body: serde_json::Value = response.body_mut().read_json().unwrap_or_default();
        let text = |key: &str| body.get(key).and_then(serde_json::Value::as_str).unwrap_or_default().to_owned();
        match code {
            200 => serde_json::from_value(body)
                .map_or_else(|error| LeaderAnswer::Lost(error.to_string()), LeaderAnswer::Done),
            202 => LeaderAnswer::UnderWay,
            400 => LeaderAnswer::Refused { reason: text("reason"), error: text("error") },
            503 if text("reason") == "change-under-way" => LeaderAnswer::Busy(text("error")),
            _ if text("error").is_empty() => LeaderAnswer::NotNow(format!("node {} answered {code}", leader.status.id)),
            _ => LeaderAnswer::NotNow(text("error")),
        }
    }

    /// The leader's code for a change that has already been made.
    fn made(&self) -> &'static str {
        match self.request {
            ChangeRequest::Remove { .. } => "not-member",
            _ => "already-member",
        }
    }

    /// Whether the node to add is already a voter, possibly one that is being restored.
    fn is_made_at(&self, leader: &LeaderStatus) -> bool {
        let ChangeRequest::Add { id, address } = self.request else { return false };
        let votes = |role| !matches!(role, MemberRoleView::Learner | MemberRoleView::Leaving);
        leader.status.members.iter().any(|member| member.id == *id && member.address == *address && votes(member.role))
    }
}

fn refused(reason: &str, error: &str) -> anyhow::Error {
    let refusal = anyhow!("the change was refused: {error}");
    match reason {
        "already-member" | "not-member" => refusal.context(Advice("`ukehi member list` shows the members")),
        _ => refusal,
    }
}

fn came_to_nothing() -> anyhow::Error {
    anyhow!("the change was attempted {TRIES} times without success").context(Advice(
        "check the new node: it must be running and reachable, with enough disk space and the cluster's keys",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::{MemberView, RoleView, StatusView};
    use crate::cli::nodes::tests::{answering, status};

    const BUSY: (&str, &str) =
        ("503 Service Unavailable", r#"{"error":"another change is under way","reason":"change-under-way"}"#);
    const MADE: (&str, &str) = ("400 Bad Request", r#"{"error":"already a member","reason":"already-member"}"#);

    /// Adds node 4 with a leader that has these members and sends these replies. The client
    /// requests the leader's status before each attempt, and at the end.
    fn add(members: &[MemberView], answers: &[(&'static str, &str)]) -> Result<MembersView> {
        let leader = StatusView { members: members.to_vec(), ..status(1, RoleView::Leader) };
        let state = ("200 OK", serde_json::to_string(&leader)?);
        let tries = answers.iter().flat_map(|(code, body)| [state.clone(), (*code, (*body).to_owned())]);
        let admin = [answering(tries.chain([state.clone()]).collect())];
        let request = ChangeRequest::Add { id: 4, address: "h:1".to_owned() };
        ChangeInProgress { patience: PAUSE * 3 / 2, ..ChangeInProgress::new(&admin, &request) }.carry_out(&|| false)
    }

    #[test]
    fn a_change_waits_for_itself_but_not_for_others() {
        let made = add(&[], &[("202 Accepted", r#"{"under_way":true}"#), BUSY, BUSY, MADE]);
        made.expect("it was made in the end");
        let refused = add(&[], &[BUSY; 3]).expect_err("somebody else's, for as long as it may take");
        assert!(format!("{refused:#}").contains("another change is under way"), "{refused:#}");
    }

    #[test]
    fn adding_an_existing_voter_succeeds_only_at_its_address() {
        let member =
            |address: &str| MemberView { id: 4, address: address.to_owned(), admin: None, role: MemberRoleView::Voter };
        add(&[member("h:1")], &[]).expect("there is nothing left to do");
        let refused = add(&[member("h:2")], &[MADE]).expect_err("another node 4");
        assert!(format!("{refused:#}").contains("already a member"), "{refused:#}");
    }

    #[test]
    fn a_member_is_an_id_and_an_address() {
        assert_eq!(member("4=host:7101"), Ok((4, "host:7101".to_owned())));
        assert_eq!(member("4=[::1]:7101"), Ok((4, "[::1]:7101".to_owned())));
        for wrong in ["4", "0=host:1", "x=host:1", "4=host", "4=:1", "4=host:0", "4=host:70000"] {
            assert!(member(wrong).is_err_and(|said| said.contains("ID=HOST:PORT")), "{wrong}");
        }
    }
}
