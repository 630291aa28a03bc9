//! Raft's safety properties (Raft paper, figure 3), which hold in each state.

use std::collections::BTreeMap;
use std::sync::Arc;

use amaters_cluster_core::{LogIndex, NodeId, NodeState, Term};

use super::machine::{Entry, EntryContent, NodeView};
use super::store::StoredStep;

/// The names of the properties.
pub(super) const PROPERTIES: [&str; 7] = [
    "election safety",
    "log matching",
    "leader completeness",
    "state machine safety",
    "nothing acknowledged is lost",
    "nobody complains",
    "a cluster is founded once",
];

/// What has happened on the way to a state, as far as the properties need it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct PropertyChecker {
    /// The leader of each term, by its position among the nodes.
    leaders: BTreeMap<Term, usize>,
    committed: Vec<CommittedEntry>,
    broken: [bool; PROPERTIES.len()],
    complaint: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct CommittedEntry {
    entry: Entry,
    /// The term of the leader that committed the entry.
    in_term: Term,
}

impl PropertyChecker {
    pub(super) fn holds(&self, property: usize) -> bool {
        !self.broken[property]
    }

    pub(super) fn details(&self) -> Option<String> {
        self.complaint.clone()
    }

    /// Checks the properties after a step of the node at `position`. `voters` is the number of
    /// voters at the start, and `losses` the number of disks that were lost so far.
    pub(super) fn update(
        &mut self,
        views: &[Arc<NodeView>],
        position: usize,
        step: &StoredStep,
        voters: u64,
        losses: u64,
    ) {
        let view = &*views[position];
        let others = || views.iter().enumerate().filter(|(other, _)| *other != position).map(|(_, other)| &**other);
        let breaks = [
            view.state == NodeState::Leader && *self.leaders.entry(view.term).or_insert(position) != position,
            others().any(|other| !logs_match(&view.log, &other.log)),
            !self.is_complete(view),
            !self.commits(view),
            !self.are_on_a_majority(views, voters, losses) || !self.is_committed(step),
            step.complaint.is_some(),
            others().any(|other| view.cluster.contradicts(other.cluster)),
        ];
        self.broken = breaks;
        self.complaint.clone_from(&step.complaint);
    }

    /// Leader completeness: a leader has all entries that were committed in earlier terms.
    fn is_complete(&self, view: &NodeView) -> bool {
        let is_due = |committed: &&CommittedEntry| committed.in_term < view.term;
        let due = self.committed.iter().take_while(is_due).map(|committed| Some(&committed.entry));
        view.state != NodeState::Leader
            || due.eq((0..).zip(&self.committed).take_while(|(_, c)| is_due(c)).map(|(i, _)| view.log.get(i)))
    }

    /// State-machine safety: all nodes commit the same entries.
    fn commits(&mut self, view: &NodeView) -> bool {
        let entries = view.log.iter().take(length(view.commit_index));
        for (position, entry) in entries.enumerate() {
            match self.committed.get(position) {
                Some(committed) if committed.entry != *entry => return false,
                Some(_) => {}
                None => self.committed.push(CommittedEntry { entry: entry.clone(), in_term: view.term }),
            }
        }
        true
    }

    /// Committed entries are durable on a majority of each set of voters in the latest committed
    /// configuration. Each lost disk counts as a copy, since it may have had the entry.
    fn are_on_a_majority(&self, views: &[Arc<NodeView>], voters: u64, losses: u64) -> bool {
        let founders = vec![(1..=voters).map(NodeId).collect()];
        let latest = self.committed.iter().rev().find_map(|committed| match &committed.entry.1 {
            EntryContent::Voters(electorates, _) => Some(electorates),
            EntryContent::Nothing | EntryContent::Command(_) => None,
        });
        (self.committed.iter().enumerate()).all(|(position, committed)| {
            let has_it = |voter: &&NodeId| {
                let view = usize::try_from(voter.0 - 1).ok().and_then(|at| views.get(at));
                view.is_some_and(|view| view.durable.get(position) == Some(&committed.entry))
            };
            let copies = |electorate: &Vec<NodeId>| electorate.iter().filter(has_it).count() as u64 + losses;
            let agrees = |electorate: &Vec<NodeId>| copies(electorate) > electorate.len() as u64 / 2;
            latest.unwrap_or(&founders).iter().all(agrees)
        })
    }

    /// Acknowledged commands are committed.
    fn is_committed(&self, step: &StoredStep) -> bool {
        step.answered.iter().all(|(token, index)| {
            let entry = length(*index).checked_sub(1).and_then(|position| self.committed.get(position));
            entry.is_some_and(|committed| {
                committed.entry.1 == EntryContent::Command(token.to_string().into_bytes().into())
            })
        })
    }
}

/// Log matching: two logs that have the same entry are equal up to it.
fn logs_match(a: &[Entry], b: &[Entry]) -> bool {
    let shorter = a.len().min(b.len());
    let last_in_common = (0..shorter).rev().find(|position| a[*position].0 == b[*position].0);
    last_in_common.is_none_or(|last| a[..=last] == b[..=last])
}

fn length(index: LogIndex) -> usize {
    usize::try_from(index.0).expect("a log fits into memory")
}
