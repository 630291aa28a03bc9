//! Has the leader change the members, and finds out what has become of the change.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow};

use super::members;
use crate::admin::{ChangeRequest, MemberRoleView, MemberView, MembersView};
use crate::cli::Advice;
use crate::cli::credentials::without_trailing_comma;
use crate::cli::nodes::{LeaderStatus, find_leader};
use crate::cli::orders::{self, Outcome, Refusal};

/// Time limit for a change without progress.
const PATIENCE: Duration = Duration::from_secs(20);

/// Number of times that the change is requested. If a leader abandons a change, only a request that
/// is still waiting learns of it, and the next leader may not know of the change.
const TRIES: u32 = 3;

/// Interval at which the leader is asked again.
const PAUSE: Duration = Duration::from_millis(200);

/// The error for a change that may have been made, or may still be.
#[derive(Debug, thiserror::Error)]
#[error("the change may or may not be made: {0}")]
pub(in crate::cli) struct UnknownOutcome(String);

/// A membership change in progress.
pub(in crate::cli) struct ChangeInProgress<'a> {
    admin: Vec<String>,
    request: &'a ChangeRequest,
    patience: Duration,
    /// Time of the last progress.
    moved: Instant,
    /// Number of times that a leader has started the change.
    begun: u32,
    /// Whether an earlier request, whose result is unknown, may have made the change.
    may_be_made: bool,
    /// Whether a leader was seen with other members than the wanted ones.
    was_needed: bool,
}

/// The result of one attempt.
enum Attempt {
    Done(MembersView),
    /// The change is being made.
    Progress,
    /// It has not been made so far, for this reason.
    Failed(String),
}

impl<'a> ChangeInProgress<'a> {
    pub(in crate::cli) fn new(admin: &[String], request: &'a ChangeRequest) -> Self {
        let (admin, moved) = (without_trailing_comma(admin).to_vec(), Instant::now());
        Self { admin, request, patience: PATIENCE, moved, begun: 0, may_be_made: false, was_needed: false }
    }

    /// Has the leader change the members, and waits for the result. `is_made` checks in another way
    /// whether the change was made: a node that joins looks at its own log.
    pub(in crate::cli) fn carry_out(mut self, is_made: &dyn Fn() -> bool) -> Result<MembersView> {
        loop {
            let leader = find_leader(&self.admin);
            if is_made() {
                return members(&self.admin);
            }
            let attempt = match leader {
                // Nothing was started, so the user can react at once.
                Err(reason) if !self.may_be_made => return Err(reason),
                Err(reason) => Attempt::Failed(reason.root_cause().to_string()),
                Ok(leader) => self.attempt(&leader)?,
            };
            match attempt {
                Attempt::Done(members) => return Ok(members),
                Attempt::Progress => self.moved = Instant::now(),
                Attempt::Failed(reason) if self.moved.elapsed() >= self.patience => return Err(self.give_up(reason)),
                Attempt::Failed(_) => {}
            }
            thread::sleep(PAUSE);
        }
    }

    fn attempt(&mut self, leader: &LeaderStatus) -> Result<Attempt> {
        let is_reached = self.is_reached(&leader.status.members);
        // A voter is only named after the joint configuration was committed, so it stays one.
        if is_reached && matches!(self.request, ChangeRequest::Add { .. }) {
            return Ok(Attempt::Done(MembersView::from(&leader.status)));
        }
        self.was_needed |= !is_reached;
        self.remember(&leader.status.members);
        let failed = |reason| Attempt::Failed(format!("node {} at {}: {reason}", leader.status.id, leader.admin));
        Ok(match orders::send(&leader.admin, "members", self.request) {
            Outcome::Done(members) => Attempt::Done(
                serde_json::from_value(members).context("the change was made, but the answer is not understood")?,
            ),
            Outcome::Refused(refusal) => return self.after_refusal(&refusal),
            Outcome::UnderWay if self.begun == TRIES => return Err(came_to_nothing()),
            Outcome::UnderWay => {
                (self.begun, self.may_be_made) = (self.begun + 1, true);
                Attempt::Progress
            }
            // Transferring a large state takes a while. The leader abandons changes without progress.
            Outcome::NotNow(refusal) if self.may_be_made && refusal.reason == "change-under-way" => Attempt::Progress,
            Outcome::NotNow(refusal) => failed(refusal.error),
            Outcome::Unknown(reason) => {
                self.may_be_made = true;
                failed(reason)
            }
        })
    }

    /// A leader only refuses by its members once they are committed. So if it finds nothing left to do,
    /// an earlier attempt has succeeded, or someone else has made the same change meanwhile.
    fn after_refusal(&self, Refusal { reason, error }: &Refusal) -> Result<Attempt> {
        let is_about_members = matches!(reason.as_str(), "already-member" | "not-member");
        if is_about_members && self.was_needed && self.may_be_made {
            match members(&self.admin) {
                Ok(now) if self.is_reached(&now.members) => return Ok(Attempt::Done(now)),
                // The node that has answered is behind the leader.
                Ok(_) if matches!(self.request, ChangeRequest::Remove { .. }) => {
                    return Ok(Attempt::Failed(error.clone()));
                }
                Ok(_) => {}
                Err(error) => return Ok(Attempt::Failed(error.root_cause().to_string())),
            }
        }
        // Without a reason, as for a missing permission, the answer says nothing about the members.
        if self.may_be_made && reason.is_empty() {
            return Err(self.give_up(error.clone()));
        }
        let refusal = anyhow!("the change was refused: {error}");
        Err(if is_about_members { refusal.context(Advice("`ukehi member list` shows the members")) } else { refusal })
    }

    /// Whether these are the members that the change asks for.
    fn is_reached(&self, members: &[MemberView]) -> bool {
        use MemberRoleView::{Learner, Leaving, Returning, Voter};
        let has = |id: u64, address: Option<&String>, roles: &[MemberRoleView]| {
            let at_address = |member: &MemberView| address.is_none_or(|address| member.address == *address);
            members.iter().any(|member| member.id == id && at_address(member) && roles.contains(&member.role))
        };
        match self.request {
            ChangeRequest::Add { id, address } => has(*id, Some(address), &[Voter, Returning]),
            ChangeRequest::AddLearner { id, address } => has(*id, Some(address), &[Learner]),
            ChangeRequest::Promote { id } => has(*id, None, &[Voter, Returning]),
            ChangeRequest::Remove { id } => members.iter().all(|member| member.id != *id || member.role == Leaving),
            ChangeRequest::Replace { .. } => false, // a leader confirms a repeated one
        }
    }

    /// Keeps the admin addresses of the members, since the node that was asked may leave.
    fn remember(&mut self, members: &[MemberView]) {
        for admin in members.iter().filter_map(|member| member.admin.as_ref()) {
            if !self.admin.contains(admin) {
                self.admin.push(admin.clone());
            }
        }
    }

    fn give_up(&self, reason: String) -> anyhow::Error {
        let error = if self.may_be_made {
            anyhow::Error::new(UnknownOutcome(reason))
        } else {
            anyhow!("the members were not changed: {reason}")
        };
        error.context(Advice("check `ukehi member list` and `ukehi status`, and try again if necessary"))
    }
}

fn came_to_nothing() -> anyhow::Error {
    let reason = format!("it has failed {TRIES} times, and another attempt is under way");
    anyhow::Error::new(UnknownOutcome(reason)).context(Advice(
        "check the new node: it must be running and reachable, with enough disk space and the cluster's keys",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::{RoleView, StatusView};
    use crate::cli::nodes::tests::{answering, status};

    type Answer = (&'static str, String);

    fn refusal(code: &'static str, reason: &str) -> Answer {
        (code, serde_json::json!({ "error": format!("because {reason}"), "reason": reason }).to_string())
    }

    fn unavailable(reason: &str) -> Answer {
        refusal("503 Service Unavailable", reason)
    }

    fn invalid(reason: &str) -> Answer {
        refusal("400 Bad Request", reason)
    }

    /// The status of a leader whose other voters are these, each at `h:ID`.
    fn with(voters: &[u64]) -> Answer {
        let voter = |&id: &u64| MemberView { id, address: format!("h:{id}"), admin: None, role: MemberRoleView::Voter };
        let leader = StatusView { members: voters.iter().map(voter).collect(), ..status(1, RoleView::Leader) };
        ("200 OK", serde_json::to_string(&leader).expect("a status is JSON"))
    }

    /// Makes a change at a leader that sends these answers: its status comes before each attempt.
    fn change(request: &ChangeRequest, patience: Duration, answers: Vec<Answer>) -> Result<(), String> {
        let change = ChangeInProgress { patience, ..ChangeInProgress::new(&[answering(answers)], request) };
        change.carry_out(&|| false).map(drop).map_err(|error| format!("{error:#}"))
    }

    const REMOVE: ChangeRequest = ChangeRequest::Remove { id: 4 };

    fn add(address: &str) -> ChangeRequest {
        ChangeRequest::Add { id: 4, address: address.to_owned() }
    }

    #[test]
    fn a_change_waits_for_itself_but_not_for_others() {
        let (begun, busy) = (("202 Accepted", "{}".to_owned()), || unavailable("change-under-way"));
        let answers = vec![with(&[]), begun, with(&[]), busy(), with(&[4])];
        assert_eq!(change(&add("h:4"), Duration::ZERO, answers), Ok(()));
        let refused = change(&add("h:4"), Duration::ZERO, vec![with(&[]), busy()]).expect_err("somebody else's");
        assert!(refused.contains("the members were not changed"), "{refused}");
    }

    #[test]
    fn adding_an_existing_voter_succeeds_only_at_its_address() {
        assert_eq!(change(&add("h:4"), PATIENCE, vec![with(&[4])]), Ok(()));
        let answers = vec![with(&[4]), unavailable(""), with(&[4]), invalid("already-member"), with(&[4])];
        let refused = change(&add("other:4"), PATIENCE, answers).expect_err("another node 4");
        assert!(refused.contains("the change was refused: because already-member"), "{refused}");
    }

    #[test]
    fn a_removal_without_a_definite_answer_is_looked_up() {
        for doubt in [unavailable("unknown-outcome"), unavailable(""), ("200 OK", "{".to_owned())] {
            let answers = vec![with(&[4]), doubt, with(&[]), invalid("not-member"), with(&[])];
            assert_eq!(change(&REMOVE, PATIENCE, answers), Ok(()));
        }
        let answers = vec![with(&[]), unavailable(""), with(&[]), invalid("not-member")];
        let refused = change(&REMOVE, PATIENCE, answers).expect_err("it never was a member");
        assert!(refused.contains("the change was refused"), "{refused}");
    }

    #[test]
    fn an_unknown_outcome_is_called_so() {
        let doubt = || vec![with(&[4]), unavailable("unknown-outcome")];
        let then_forbidden = [doubt(), vec![with(&[4]), refusal("403 Forbidden", "")]].concat();
        for (patience, answers) in [(Duration::ZERO, doubt()), (PATIENCE, then_forbidden)] {
            let said = change(&REMOVE, patience, answers).expect_err("nobody knows");
            assert!(said.contains("may or may not be made") && !said.contains("refused"), "{said}");
        }
    }

    #[test]
    fn a_missing_permission_ends_the_change_at_once() {
        // A second request would find no node.
        let said = change(&REMOVE, PATIENCE, vec![with(&[4]), refusal("403 Forbidden", "")]).expect_err("it may not");
        assert!(said.starts_with("the change was refused"), "{said}");
    }
}
