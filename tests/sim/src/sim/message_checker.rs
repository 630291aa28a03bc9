//! Checks messages between nodes: a node votes once in a term, and everything that it acknowledges
//! is durable.

use std::collections::BTreeMap;

use amaters_cluster_core::message::{
    AppendEntriesResponse, AppendOutcome, Envelope, InstallProgress, InstallSnapshotResponse, Message,
};
use amaters_cluster_core::{DirectoryId, NodeId, Term, Token};

use super::CheckResult;
use super::command::token_of;
use super::coverage::{Coverage, RarePath};
use crate::cluster::Cluster;

/// The votes and forwarded proposals so far.
#[derive(Default)]
pub(super) struct MessageChecker {
    votes: BTreeMap<(NodeId, DirectoryId, Term), NodeId>,
    /// The term of the leader that each proposal was last forwarded to.
    forwarded: BTreeMap<Token, Term>,
}

impl MessageChecker {
    /// Checks a message.
    pub(super) fn check(&mut self, cluster: &Cluster, envelope: &Envelope, coverage: &mut Coverage) -> CheckResult {
        self.count(&envelope.message, coverage);
        let (from, to) = (envelope.from, envelope.to);
        match &envelope.message {
            Message::RequestVoteRequest(request) => self.check_vote(cluster, envelope, request.term, from),
            Message::RequestVoteResponse(response) if response.vote_granted => {
                self.check_vote(cluster, envelope, response.term, to)
            }
            Message::AppendEntriesResponse(response) => check_acknowledgement(cluster, from, response),
            Message::InstallSnapshotResponse(response) => check_installed(cluster, from, response),
            _ => Ok(()),
        }
    }

    fn count(&mut self, message: &Message, coverage: &mut Coverage) {
        match message {
            Message::PreVoteResponse(response) => coverage.hit_if(!response.vote_granted, RarePath::PreVotesRefused),
            Message::RequestVoteResponse(response) => coverage.hit_if(!response.vote_granted, RarePath::VotesRefused),
            Message::InstallSnapshotRequest(request) => coverage.hit_if(request.done, RarePath::SnapshotsSent),
            Message::AppendEntriesResponse(response) => {
                coverage.hit_if(matches!(response.outcome, AppendOutcome::Conflict { .. }), RarePath::Conflicts);
            }
            Message::ForwardRequest(request) => {
                let payloads = request.proposals.iter().filter_map(|forwarded| forwarded.proposal.as_ref()?.payload());
                for token in payloads.filter_map(|payload| token_of(payload)) {
                    match self.forwarded.insert(token, request.term) {
                        None => coverage.hit(RarePath::Forwards),
                        Some(term) if term == request.term => coverage.hit(RarePath::ForwardsRepeated),
                        Some(_) => coverage.hit(RarePath::ForwardsToLaterLeader),
                    }
                }
            }
            _ => {}
        }
    }

    /// A node votes once in a term, also across restarts (Raft paper, §5.2). The vote is durable
    /// before it is sent.
    fn check_vote(&mut self, cluster: &Cluster, envelope: &Envelope, term: Term, candidate: NodeId) -> CheckResult {
        let (voter, directory) = (envelope.from, envelope.directory);
        let before = *self.votes.entry((voter, directory, term)).or_insert(candidate);
        if before != candidate {
            return Err(format!(
                "node {voter} votes for node {candidate} in term {term}, after it voted for node {before}"
            ));
        }
        let durable = cluster.member(voter).disk.durable().state;
        if durable.current_term > term || (durable.current_term == term && durable.voted_for == candidate) {
            return Ok(());
        }
        Err(format!(
            "node {voter} tells of its vote for node {candidate} in term {term}, which it may forget in a crash"
        ))
    }
}

/// A node that reports a snapshot as installed has it on its disk, or all entries that it replaces.
fn check_installed(cluster: &Cluster, node: NodeId, response: &InstallSnapshotResponse) -> CheckResult {
    let member = cluster.member(node);
    let (image, id) = (member.disk.durable(), response.snapshot);
    let in_snapshot = member.snapshot_store.newest().is_some_and(|(newest, _)| id.index <= newest.index);
    if response.progress != InstallProgress::Installed || in_snapshot || id.index <= image.last() && image.holds(id) {
        return Ok(());
    }
    Err(format!("node {node} says that it has snapshot {id}, which it may lose in a crash"))
}

/// Acknowledged entries are durable.
fn check_acknowledgement(cluster: &Cluster, node: NodeId, response: &AppendEntriesResponse) -> CheckResult {
    let AppendOutcome::Appended { match_index } = response.outcome else { return Ok(()) };
    let member = cluster.member(node);
    let in_snapshot = member.snapshot_store.newest().is_some_and(|(id, _)| match_index <= id.index);
    let is_durable = match_index <= member.disk.durable().last() || in_snapshot;
    // An acknowledgement from an earlier term was true when it was sent. A later leader may have
    // replaced the entries since.
    let late = cluster.node(node).is_some_and(|node| node.persistent_state().current_term > response.term);
    if is_durable || late {
        return Ok(());
    }
    Err(format!("node {node} acknowledges entry {match_index}, which it may lose in a crash"))
}
