//! Whether the other voter is missing, so that the witness is needed, or keeps up again.

use std::time::Duration;

use super::Witness;
use crate::mutations::Mutation;
use crate::node::Node;
use crate::node::replication::progress::PeerProgress;
use crate::node::role::{Leader, Role};
use crate::types::{Instant, LogIndex, NodeId};

/// The seconds for which a leader without a majority waits for the witness, after the delay.
const HOLD_SECONDS: u32 = 3;

/// The seconds by which a peer that keeps up may be behind, however long the delay is.
const LAG_SECONDS: u32 = 3;

/// A node's contact with the other voter.
#[derive(Clone, Debug, Default)]
pub(super) struct Contact {
    /// When this node last heard from a leader, or as leader from a majority; at first, its start.
    at: Option<Instant>,
    /// The commit index that the leader's peer has to reach next, and since when.
    target: (LogIndex, Instant),
    /// How long the peer took to reach the target before.
    last_lag: Duration,
    /// Whether the leader's peer answers now, has space, and reaches its targets in time.
    is_prompt: bool,
    /// Since when the peer is back. A silence or a lag ends that only if it lasts for the delay: a
    /// shorter one would not make the leader act alone either.
    keeps_up_since: Option<Instant>,
}

impl Contact {
    /// For how long this node had no leader, or as leader no majority that can store entries.
    pub(super) fn lost_for(&self, now: Instant) -> Duration {
        self.at.map_or(Duration::ZERO, |at| now.since(at))
    }

    /// For how long the leader's peer has kept up; `None` if it does not.
    pub(super) fn keeps_up_for(&self, now: Instant) -> Option<Duration> {
        self.keeps_up_since.filter(|_| self.is_prompt).map(|since| now.since(since))
    }
}

impl Node {
    /// Updates the contact, once in each tick.
    pub(super) fn observe_contact(&self, witness: &mut Witness) {
        let contact = &mut witness.contact;
        let at = contact.at.get_or_insert(self.now);
        let Role::Leader(leader) = &self.role else {
            *at = self.leader_heard_at().unwrap_or_default().max(*at);
            (contact.target, contact.keeps_up_since) = ((LogIndex::NONE, self.now), None);
            return;
        };
        let heard_at = |voter| leader.peers.get(&voter).map_or(self.now, |peer| self.heard_with_space_at(peer));
        *at = self.membership.reached_by_quorum(&self.directories, heard_at).max(leader.leading_since.1).max(*at);

        let last = self.log.last().index;
        let stored = |voter| leader.peers.get(&voter).map_or(last, |peer| peer.match_index);
        let stored = self.membership.reached_without_witness(&self.directories, stored);
        if stored >= contact.target.0 {
            contact.last_lag = self.now.since(contact.target.1);
            contact.target = (self.log.commit_index(), self.now);
        }
        let silence = self.now.since(self.membership.reached_without_witness(&self.directories, heard_at));
        let longest_lag = (witness.second * LAG_SECONDS).max(self.config.election_timeout_max);
        let lag = self.now.since(contact.target.1);
        contact.is_prompt = !stored.is_none()
            && silence < self.config.election_timeout_max
            && lag.max(contact.last_lag) < witness.delay.min(longest_lag);
        let is_away = stored.is_none()
            || silence.max(lag) >= witness.delay
            || !contact.is_prompt && self.config.has_mutation(Mutation::SilenceDelaysRelease);
        contact.keeps_up_since = contact.keeps_up_since.filter(|_| !is_away).or(contact.is_prompt.then_some(self.now));
    }

    /// When a peer has last answered. One with a full disk counts as silent, if this node has space.
    fn heard_with_space_at(&self, peer: &PeerProgress) -> Instant {
        if peer.disk_full == Some(true) && !self.disk_is_full() { Instant::default() } else { peer.heard_at }
    }

    fn leader_heard_at(&self) -> Option<Instant> {
        let Role::Follower(follower) = &self.role else { return None };
        (!follower.leader.is_none()).then_some(follower.heard_at)
    }

    /// Whether this follower hears from its leader after so long that the leader may act alone.
    pub(super) fn hears_leader_again(&self, witness: &Witness) -> bool {
        self.leader_heard_at().is_some_and(|at| witness.contact.lost_for(at) >= witness.delay)
    }

    /// Whether this leader has been unable to commit for the delay, and could if it acted alone.
    pub(super) fn is_held_up(&self, witness: &Witness, leader: &Leader) -> bool {
        let waits_for_peer = self.outbox.durable_index() > self.log.commit_index()
            && self.now.since(leader.committed_at) >= witness.delay;
        (waits_for_peer || witness.contact.lost_for(self.now) >= witness.delay) && self.lacks_only_witness(leader)
    }

    /// Whether this leader stays although it hears from no majority, since it is about to act alone.
    pub(crate) fn awaits_witness(&self) -> bool {
        let (Some(witness), Role::Leader(leader)) = (&self.witness, &self.role) else { return false };
        witness.contact.lost_for(self.now) < witness.delay + witness.second * HOLD_SECONDS
            && self.lacks_only_witness(leader)
    }

    /// Whether the voters that answer are a majority together with the witness.
    fn lacks_only_witness(&self, leader: &Leader) -> bool {
        let answers = |peer: &PeerProgress| self.now.since(peer.heard_at) < self.config.election_timeout_max;
        let is_there = |voter: NodeId| leader.peers.get(&voter).is_none_or(answers);
        self.membership.is_quorum_with_witness(self.config.id, &self.directories, is_there)
    }
}
