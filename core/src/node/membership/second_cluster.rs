//! Stops a cluster that a member of another one has bootstrapped by mistake.
//!
//! A node that is the only initial member can't ask others whether there is a cluster already. If it
//! loses its disk after nodes have joined it, and their messages are late, it bootstraps a second
//! cluster. No waiting time prevents that, so late messages count, too: the node stops when another
//! cluster treats it as a member.
//!
//! Only a node that is still alone in the first configuration of its own cluster stops. Clusters that
//! have changed their members, or were restored or recovered, refuse such messages and continue: a
//! node of another cluster must not be able to stop them.
//!
//! The hard state records the stop, since the messages may be late again after a restart. The log
//! stays as it is. A read-only node shows it, and [`Node::bootstrap_from_log`] continues it.

use crate::cluster_config::SECOND_CLUSTERS;
use crate::message::{Envelope, Message};
use crate::mutations::Mutation;
use crate::node::Node;
use crate::types::{LogIndex, NodeId};

/// The beginning of the reason in [`Effect::Diverged`](crate::Effect::Diverged) if the node has
/// stopped because it bootstrapped a cluster although it is a member of another one.
pub const SECOND_CLUSTER: &str = "this node has begun a second cluster";

impl Node {
    /// Handles a message from another cluster. If it shows that this node should not have
    /// bootstrapped its own, the node serves no further request.
    pub(crate) fn stop_if_second_cluster(&mut self, envelope: &Envelope) {
        let is_evidence = envelope.group == self.config.group && is_for_members(&envelope.message);
        let is_ignored = self.is_second_cluster() || self.config.has_mutation(Mutation::SecondClusterServes);
        if is_evidence && !is_ignored && self.is_alone_since_bootstrap() {
            self.bootstrap.stop(envelope.cluster);
            self.persistent.mark_changed();
            self.become_follower(NodeId::NONE);
        }
    }

    /// Whether another cluster counts this node as a member, so that it must not lead its own.
    pub(crate) fn is_second_cluster(&self) -> bool {
        !self.bootstrap.called_by.is_none()
    }

    /// Why the host has to end this node; `None` if it need not, or if a restart would still
    /// forget the reason.
    pub(crate) fn second_cluster_reason(&self) -> Option<String> {
        (self.is_second_cluster() && !self.writes_hard_state()).then(|| {
            let (own, other) = (self.cluster(), self.bootstrap.called_by);
            format!(
                "{SECOND_CLUSTER}: it bootstrapped cluster {own} from an empty directory, but cluster {other} counts \
                 it as a member. It serves nothing, also after a restart, and keeps its data with all writes that it \
                 has acknowledged. To rejoin the other cluster, put this data aside, and start the node with an empty \
                 directory and all members as its peers. To keep this data instead, make a new cluster from its log"
            )
        })
    }

    /// Whether this node has bootstrapped its cluster alone, and the members have never changed.
    fn is_alone_since_bootstrap(&self) -> bool {
        let (own, latest) = (self.config.id, self.configuration().latest());
        let is_first = latest.version == LogIndex(1) || self.config.has_mutation(Mutation::StrangerStopsGrownCluster);
        // A node that has lost its disk gets the first entry again, which names its old directory.
        let has_written_it = latest.directory_of(own) == self.directories.of(own);
        is_first && has_written_it && latest.voters.keys().eq([&own]) && latest.level >= SECOND_CLUSTERS
    }
}

/// Whether a node sends such messages unasked, and only to members of its cluster.
fn is_for_members(message: &Message) -> bool {
    message.is_from_leader() || matches!(message, Message::PreVoteRequest(_) | Message::RequestVoteRequest(_))
}
