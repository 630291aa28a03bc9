//! Changes to the members of a running cluster.

use ukehi::admin::MemberRoleView;

use super::{Processes, said, ukehi, wait_until};

impl Processes {
    /// Starts a new node that joins the cluster, and waits until it is a voter.
    pub fn join(&mut self, id: u64) {
        self.begin_to_join(id);
        self.votes(id);
    }

    /// Starts a new node that joins the cluster, without waiting.
    pub fn begin_to_join(&mut self, id: u64) {
        let certificates = self.certificates.clone();
        let node = self.add_node(id);
        (node.joins, node.certificates) = (true, certificates);
        self.restart(id);
    }

    /// Waits until a node is a voter, according to its own status.
    pub fn votes(&self, id: u64) {
        wait_until("the new node votes", || {
            let status = self.node(id).status()?;
            let votes = status.members.iter().any(|member| member.id == id && member.role == MemberRoleView::Voter);
            (votes && status.leader.is_some()).then_some(())
        });
    }

    /// Stops and forgets a node that was removed from the cluster.
    pub fn retire(&mut self, id: u64) {
        self.stop(id);
        self.nodes.retain(|node| node.id != id);
    }

    /// Makes the leader hand over to another node.
    pub fn transfer(&self) {
        let (done, words) = said(ukehi().args(["transfer", "--admin", &self.admin_addresses()]));
        assert!(done, "{words}");
    }

    /// Runs `ukehi member …` for this cluster. Returns whether it succeeded, and its output.
    pub fn member(&self, arguments: &[&str]) -> (bool, String) {
        let operator = self.certificates.iter().flat_map(|them| them.flags("operator"));
        said(ukehi().arg("member").args(arguments).args(["--admin", &self.admin_addresses()]).args(operator))
    }
}
