//! The nodes of a cluster and of its clones on one [`Network`], with clients that write to all.
//!
//! Checks that the original nodes keep every write that they have acknowledged, and apply none that
//! a client gave to a clone.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use amaters_cluster_core::{Input, Member, MembershipChange, NodeId, Payload, Token, wire};
use fastrand::Rng;

use super::network::{Network, Process, Setup, Site};
use super::{CheckResult, SECOND, ensure};
use crate::cluster::{Cluster, NodeEvent, RequestOutcome};

const STEP: Duration = Duration::from_millis(25);

/// The longest time until nodes have found each other, in seconds.
const RECONNECTION: u32 = 12;

pub(super) struct Sites {
    pub(super) network: Network,
    pub(super) ids: Vec<NodeId>,
    clusters: BTreeMap<Site, Cluster>,
    /// The writes that the original nodes have acknowledged.
    acknowledged: Vec<Payload>,
    rng: Rng,
}

impl Sites {
    /// Bootstraps the original cluster. Its members then change in most runs, since only from then on
    /// the log has the last word on addresses.
    pub(super) fn new(rng: &mut Rng) -> Result<Self, String> {
        let nodes = if rng.u8(..4) == 0 { 5 } else { 3 };
        let clusters = [Site::Original, Site::Clone].map(|site| {
            let mut cluster =
                Cluster::with(nodes, |config| (config.founded, config.seed) = (false, rng.u64(..1 << 60)));
            cluster.ids().into_iter().for_each(|id| _ = cluster.crash(id, 0));
            (site, cluster)
        });
        let (ids, mutation) = (clusters[0].1.ids(), clusters[0].1.member(NodeId(1)).config.mutation);
        let network = Network::new(mutation, rng.fork());
        let mut sites = Self { network, ids, clusters: clusters.into(), acknowledged: Vec::new(), rng: rng.fork() };
        let flags: BTreeMap<_, _> = sites.ids.iter().map(|id| (*id, format!("original-{id}-0"))).collect();
        for (&id, address) in &flags {
            let setup = Setup { address: address.clone(), flags: flags.clone(), stored: None };
            sites.network.setups.insert((Site::Original, id), setup);
            sites.start((Site::Original, id));
        }
        sites.check_liveness(Site::Original)?;
        if rng.u8(..4) > 0 {
            sites.add_and_remove_learner()?;
        }
        Ok(sites)
    }

    pub(super) fn setup(&mut self, process: Process) -> &mut Setup {
        self.network.setups.get_mut(&process).expect("it has a directory")
    }

    pub(super) fn start(&mut self, process: Process) {
        let flags = self.setup(process).flags.clone();
        self.cluster(process.0).member_mut(process.1).config.addresses = flags;
        self.cluster(process.0).restart(process.1);
        self.network.start(process);
    }

    /// Ends a process. In half of the cases its machine fails, and its connections stay half-open.
    pub(super) fn stop(&mut self, process: Process) {
        self.cluster(process.0).crash(process.1, 0);
        self.network.stop(process, self.rng.bool());
    }

    /// Copies the data directory and the command line of a running node to another machine.
    pub(super) fn clone_node(&mut self, id: NodeId) {
        let mut disk = self.cluster(Site::Original).member(id).disk.clone();
        disk.crash(0);
        self.cluster(Site::Clone).member_mut(id).disk = disk;
        let setup = Setup { address: format!("clone-{id}"), ..self.setup((Site::Original, id)).clone() };
        self.network.setups.insert((Site::Clone, id), setup);
    }

    /// Changes the configuration of the original cluster, and leaves its voters as they are.
    pub(super) fn add_and_remove_learner(&mut self) -> CheckResult {
        let learner = Member { id: NodeId(9), address: "nowhere".to_owned() };
        self.change(&MembershipChange::AddLearner(learner))?;
        self.change(&MembershipChange::Remove(NodeId(9)))
    }

    /// Changes the members of the original cluster.
    pub(super) fn change(&mut self, change: &MembershipChange) -> CheckResult {
        for _ in 0..RECONNECTION {
            let cluster = self.cluster(Site::Original);
            let request = cluster.leader().map(|leader| cluster.change(leader, change.clone()));
            self.pass(SECOND / 2)?;
            if request.and_then(|it| self.cluster(Site::Original).outcome(it)) == Some(RequestOutcome::Done) {
                return Ok(());
            }
        }
        Err(format!("liveness: {change:?} fails"))
    }

    /// Lets time pass, in which clients write at both sites.
    pub(super) fn pass(&mut self, time: Duration) -> CheckResult {
        for _ in 0..time.as_millis().div_ceil(STEP.as_millis()) {
            self.network.pass(STEP);
            self.step(Site::Original)?;
            self.step(Site::Clone)?;
        }
        Ok(())
    }

    /// All nodes of a site connect to each other, and each of them takes a write.
    pub(super) fn check_liveness(&mut self, site: Site) -> CheckResult {
        for _ in 0..RECONNECTION * 2 {
            let writes: Vec<_> = self.ids.clone().into_iter().map(|id| self.write((site, id))).collect();
            self.pass(SECOND / 2)?;
            let is_applied =
                |write: &_| matches!(self.clusters[&site].outcome(*write), Some(RequestOutcome::Applied(_)));
            if writes.iter().all(is_applied) && self.ids.iter().all(|id| self.network.is_connected((site, *id))) {
                return Ok(());
            }
        }
        Err(format!("liveness: the nodes of the site {site:?} have not found each other in {RECONNECTION} s"))
    }

    /// The original cluster works, and each of its nodes has all writes that were acknowledged.
    pub(super) fn check_original(&mut self) -> CheckResult {
        let count = self.acknowledged.len();
        self.check_liveness(Site::Original)?;
        self.ids.iter().try_for_each(|id| {
            let machine = &self.clusters[&Site::Original].member(*id).machine;
            let applied: BTreeSet<_> = machine.iter().map(|it| &it.command).collect();
            let lost = self.acknowledged[..count].iter().find(|write| !applied.contains(write));
            ensure(lost.is_none(), || format!("{lost:?} was acknowledged, and node {id} has lost it"))
        })
    }

    fn write(&mut self, (site, id): Process) -> Token {
        let cluster = self.cluster(site);
        let command = format!("{site:?} {}", cluster.next_request_token());
        cluster.propose(id, command)
    }

    fn step(&mut self, site: Site) -> CheckResult {
        if self.rng.u8(..8) == 0 {
            let id = self.ids[self.rng.usize(..self.ids.len())];
            self.write((site, id));
        }
        let cluster = self.cluster(site);
        cluster.advance(STEP);
        cluster.ids().into_iter().for_each(|id| _ = cluster.complete_all(id));
        cluster.tick_all();
        let messages = cluster.intercept_messages(|_| true);
        cluster.take_events().into_iter().try_for_each(|event| self.observe(site, event))?;
        for message in messages {
            let sender = message.envelope.from;
            if let Some((site, id)) = self.network.send((site, sender), message.envelope.to) {
                let envelope = wire::encode_envelope(&message.envelope);
                self.cluster(site).input(id, Input::Receive { sender, envelope });
            }
        }
        Ok(())
    }

    fn observe(&mut self, site: Site, event: NodeEvent) -> CheckResult {
        match event {
            NodeEvent::Members(id, version, members) if !version.is_none() => {
                self.network.set_logged((site, id), members.into_iter().map(|it| (it.id, it.address)).collect());
            }
            NodeEvent::Applied(id, commands) if site == Site::Original => {
                for command in commands {
                    ensure(command.command.starts_with(b"Original"), || format!("node {id} applies a clone's write"))?;
                    self.acknowledged.extend(command.token.map(|_| command.command));
                }
            }
            NodeEvent::Diverged(id, reason) if site == Site::Original => {
                return Err(format!("node {id} has stopped: {reason}"));
            }
            _ => {}
        }
        Ok(())
    }

    fn cluster(&mut self, site: Site) -> &mut Cluster {
        self.clusters.get_mut(&site).expect("there are both sites")
    }
}
