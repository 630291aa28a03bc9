//! The state of two nodes and their witness, for operators.

use amaters_cluster::witness::{WitnessState, WitnessStatus};
use serde::{Deserialize, Serialize};

use super::members::MemberRoleView;
use super::view::StatusView;

/// What a node knows about the witness, as reported by `/status`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WitnessView {
    /// The [name](WitnessState::name) of the state, such as `ready` or `alone`.
    pub state: String,
    /// The state in a line for people, with what to do.
    pub text: String,
    /// The node that the state speaks of; null if there is none.
    pub node: Option<u64>,
    /// Why the last request has failed, or what is wrong with the object; otherwise null.
    pub error: Option<String>,
    /// Requests without a write, since the start.
    pub reads: u64,
    /// Conditional writes, since the start.
    pub writes: u64,
    /// Requests that have failed, since the start.
    pub failures: u64,
}

impl From<WitnessStatus> for WitnessView {
    fn from(status: WitnessStatus) -> Self {
        let text = status.to_string();
        let WitnessStatus { state, node, error, reads, writes, failures, .. } = status;
        let node = (!node.is_none()).then_some(node.0);
        Self { state: state.name().to_owned(), text, node, error, reads, writes, failures }
    }
}

impl WitnessView {
    /// Whether the node has reported this state.
    #[must_use]
    pub fn is(&self, state: WitnessState) -> bool {
        self.state == state.name()
    }

    fn needs_attention(&self) -> bool {
        !self.is(WitnessState::Ready) && !self.is(WitnessState::Unused)
    }

    /// Whether the text is about the pair. Other texts are about the object, as one node finds it.
    fn is_about_pair(&self) -> bool {
        [WitnessState::Alone, WitnessState::Waiting, WitnessState::Behind].into_iter().any(|state| self.is(state))
    }

    fn sentence(&self, reporter: u64) -> String {
        let mut letters = self.text.chars();
        match letters.next() {
            Some(first) if self.is_about_pair() => format!("{}{}.", first.to_uppercase(), letters.as_str()),
            _ => format!("The witness, as node {reporter} sees it: {}.", self.text),
        }
    }
}

/// A line for `ukehi status` for each view of the witness that the summary does not have already. It
/// says that all is well only if all nodes do.
pub(crate) fn witness_lines<'a>(statuses: impl Iterator<Item = &'a StatusView>, summary: &str) -> Vec<String> {
    let statuses: Vec<_> = statuses.filter(|status| !status.removed).collect();
    let views: Vec<_> = views(statuses.iter().copied()).collect();
    let summary = summary.to_lowercase();
    let untold = views.iter().filter(|(_, view)| !summary.contains(&view.text.to_lowercase()));
    let needs_all = views.iter().any(|(_, view)| view.needs_attention());
    let without = statuses.iter().filter(|status| needs_all && status.witness.is_none());
    let without = without.map(|status| format!("witness: node {} was started without --witness", status.id));
    if views.iter().all(|(_, view)| view.text == views[0].1.text) {
        return untold.take(1).map(|(_, view)| format!("witness: {}", view.text)).chain(without).collect();
    }
    let problems = untold.filter(|(_, view)| view.needs_attention());
    problems.map(|(id, view)| format!("witness, as node {id} sees it: {}", view.text)).chain(without).collect()
}

/// The second line of `/readyz`; empty while the witness needs no attention.
pub(super) fn readiness_line(witness: Option<WitnessView>) -> String {
    witness.filter(WitnessView::needs_attention).map(|view| format!("witness: {}\n", view.text)).unwrap_or_default()
}

/// Why a pair with a witness has no leader, if a node knows more than that it waits for the other.
pub(crate) fn why_no_leader<'a>(statuses: impl Iterator<Item = &'a StatusView>) -> Option<String> {
    let (id, view) = most_urgent(statuses.filter(|status| status.is_founded()))?;
    Some(view.sentence(id))
}

/// Whether the leader needs no other disk for a write.
pub(super) fn acts_alone(statuses: &[&StatusView], leader: u64) -> bool {
    views(statuses.iter().copied()).any(|(_, view)| view.is(WitnessState::Alone) && view.node == Some(leader))
}

/// What follows from a node that does not answer; `None` if a majority of the nodes is needed.
pub(super) fn if_one_is_away(statuses: &[&StatusView], leader: u64) -> Option<String> {
    let status = statuses.iter().find(|status| status.id == leader)?;
    let votes = |role| !matches!(role, MemberRoleView::Learner | MemberRoleView::Leaving);
    let other = status.members.iter().find(|member| member.id != leader && votes(member.role))?.id;
    if status.peers.iter().any(|peer| peer.id == other && peer.failed) && acts_alone(statuses, leader) {
        return Some(format!("Start node {other}, or replace it: if node {leader} fails before that, writes stop."));
    }
    let has_vote = status.witness.as_ref().is_some_and(|it| it.is(WitnessState::Ready) || it.is(WitnessState::Alone));
    has_vote.then(|| "With the witness, writes are possible while one of the two voters is up.".to_owned())
}

/// Puts the witness's problem before another problem of a cluster with a leader.
pub(super) fn with_problem(other: Option<String>, statuses: &[&StatusView], leader: u64) -> Option<String> {
    // A node that has no connection to the leader reports that no node can lead. One with an alarm follows none.
    let has_alarm = |status: &StatusView| status.witness.as_ref().is_some_and(|it| it.is(WitnessState::Alarm));
    let in_touch = statuses.iter().copied().filter(|status| status.leader == Some(leader) || has_alarm(status));
    let Some((id, view)) = most_urgent(in_touch) else { return other };
    // Advice about the connection would mislead: a node with an alarm has ended it on purpose.
    let advice = other.filter(|_| !view.is(WitnessState::Alarm)).or_else(|| {
        let ends = "That ends once the other node has had all writes for some seconds.";
        view.is(WitnessState::Alone).then(|| ends.to_owned())
    });
    Some([view.sentence(id)].into_iter().chain(advice).collect::<Vec<_>>().join(" "))
}

fn most_urgent<'a>(statuses: impl Iterator<Item = &'a StatusView>) -> Option<(u64, &'a WitnessView)> {
    let first = [WitnessState::Alarm, WitnessState::Behind, WitnessState::Alone];
    let rank = |view: &WitnessView| {
        (first.iter().position(|state| view.is(*state)).unwrap_or(first.len()), view.is(WitnessState::Preparing))
    };
    views(statuses).filter(|(_, view)| view.needs_attention()).min_by_key(|(_, view)| rank(view))
}

fn views<'a>(statuses: impl Iterator<Item = &'a StatusView>) -> impl Iterator<Item = (u64, &'a WitnessView)> {
    statuses.filter(|status| !status.removed).filter_map(|status| Some((status.id, status.witness.as_ref()?)))
}

#[cfg(test)]
mod tests;
