//! Adds a new node to a cluster, for `ukehi start --join`.

use std::path::Path;

use amaters_cluster_core::ClusterId;
use anyhow::{Context as _, Result, anyhow};

use super::Advice;
use super::member::{ChangeInProgress, UnknownOutcome, members};
use super::nodes::{ask_all, statuses};
use super::status::peer_warnings;
use crate::admin::{ChangeRequest, MemberRoleView, MemberView};

/// A node that joins a cluster.
#[derive(Clone, Debug)]
pub(super) struct JoiningNode {
    pub(super) id: u64,
    pub(super) address: String,
    pub(super) cluster: String,
    /// Admin addresses of the cluster.
    pub(super) admin: Vec<String>,
}

impl JoiningNode {
    /// Checks the cluster's name and members before anything is created.
    pub(super) fn check(&self) -> Result<()> {
        let members = members(&self.admin).context("can't reach the cluster to join")?;
        if members.cluster != self.cluster {
            return Err(anyhow!(
                "{} belongs to cluster '{}', expected '{}'",
                self.admin.join(", "),
                members.cluster,
                self.cluster
            )
            .context(Advice("set --cluster to that name, or join another cluster")));
        }
        let stays = |member: &&MemberView| member.role != MemberRoleView::Leaving;
        match members.members.iter().filter(stays).find(|member| member.id == self.id) {
            Some(member) if member.address != self.address => Err(anyhow!(
                "node {} of the cluster has the address {}, and this node {}",
                self.id,
                member.address,
                self.address
            )
            .context(Advice("choose another id, or the old address"))),
            _ => Ok(()),
        }
    }

    /// Has the node added, and waits until it is a voter, according to the leader or to the node's
    /// own log, which `votes` checks. A voter that has lost its disk is still a member, and the
    /// leader restores it automatically.
    ///
    /// # Errors
    /// The cluster does not add the node.
    pub(super) fn join(&self, votes: &dyn Fn() -> bool) -> Result<()> {
        let request = ChangeRequest::Add { id: self.id, address: self.address.clone() };
        match ChangeInProgress::new(&self.admin, &request).carry_out(votes) {
            // The node's own log is authoritative, since the queried nodes may have been removed.
            Err(doubt) if doubt.is::<UnknownOutcome>() && !votes() => {
                Err(doubt.context("it is not known whether this node was added to the cluster"))
            }
            Err(refusal) if !votes() => Err(refusal.context("this node was not added to the cluster")),
            _ => {
                tracing::info!("this node is a member of the cluster");
                peer_warnings(&ask_all(&self.admin)).for_each(|warning| tracing::warn!("{warning}"));
                Ok(())
            }
        }
    }
}

/// Checks that existing data belongs to the cluster to join. If no node answers, this is assumed,
/// since the whole cluster may be starting.
///
/// # Errors
/// The data belongs to another cluster.
pub(super) fn check_data(dir: &Path, own: ClusterId, admin: &[String]) -> Result<()> {
    let (own, answers) = (own.to_string(), ask_all(admin));
    let other = statuses(&answers).find(|(_, status)| status.is_founded() && status.cluster_id != own);
    let Some((address, status)) = other else { return Ok(()) };
    let advice = Advice(
        "if that node has lost its disk and started a new cluster, stop it, and start this node with --peer for each \
         member of its own cluster; to join the new cluster, use an empty directory",
    );
    Err(anyhow!(
        "{} belongs to cluster {own}, but --join names node {} at {address} of cluster {}",
        dir.display(),
        status.id,
        status.cluster_id
    )
    .context(advice))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::admin::RoleView;
    use crate::cli::nodes::tests::{answering, status};

    #[test]
    fn a_voter_in_its_own_log_has_joined_even_if_others_are_down() {
        let leader = serde_json::to_string(&status(1, RoleView::Leader)).expect("a status is JSON");
        // The leader adds the node, and fails before it replies.
        let admin = vec![answering(vec![("200 OK", leader), ("200 OK", "{".to_owned())])];
        let (id, address, cluster, looks) = (4, "h:4".to_owned(), "dev".to_owned(), Cell::new(0));
        let votes = || looks.replace(looks.get() + 1) > 0;
        JoiningNode { id, address, cluster, admin }.join(&votes).expect("it votes");
    }
}
