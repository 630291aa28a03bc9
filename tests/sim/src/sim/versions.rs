//! Upgrades and downgrades: nodes restart with one of two versions. Clients send commands of the
//! new version as soon as their node allows them. A node must never apply a command that its
//! version does not support.

use amaters_cluster_core::{Committed, FeatureLevel, NodeId, SUPPORTED_LEVEL};

use super::CheckResult;
use super::command::Command;
use super::coverage::RarePath;
use super::simulation::Simulation;

/// The feature level of the new version.
pub(super) const NEW_LEVEL: FeatureLevel = SUPPORTED_LEVEL;
/// The feature levels of the released versions 0.2.0 and 0.2.1.
pub(super) const OLD_LEVELS: [FeatureLevel; 2] = [FeatureLevel(2), FeatureLevel(3)];

impl Simulation<'_> {
    /// Whether a node reports that all members support [`NEW_LEVEL`], so that clients may use the
    /// new commands.
    pub(super) fn accepts_new_commands(&self, id: NodeId) -> bool {
        let clock = self.cluster.member(id).clock;
        self.cluster.node(id).is_some_and(|node| node.status(clock).level >= NEW_LEVEL)
    }

    /// May change the version of a node before it starts. Operators downgrade only while no node
    /// reports that [`NEW_LEVEL`] is active.
    pub(super) fn choose_level(&mut self, id: NodeId) {
        let has_new_level = self.cluster.member(id).config.level == NEW_LEVEL;
        let stays = has_new_level && self.ids.iter().any(|id| self.accepts_new_commands(*id));
        if self.upgrades && !stays && self.rng.u32(..100) < self.fault_profile.upgrades {
            self.coverage.hit_if(has_new_level, RarePath::Downgrades);
            self.install(id, if has_new_level { self.first_level } else { NEW_LEVEL });
        }
    }

    fn install(&mut self, id: NodeId, level: FeatureLevel) {
        self.trace.detail(|| format!("node {id} has the version of level {level}"));
        self.cluster.member_mut(id).config.level = level;
    }

    /// Whether a node does not support the feature level that its cluster uses. That level may have
    /// risen during the node's downgrade, or the node may be new.
    pub(super) fn has_unsupported_level(&self, id: NodeId) -> bool {
        let node = self.cluster.node(id);
        node.is_some_and(|node| node.configuration().latest().level > self.cluster.member(id).config.level)
    }

    /// Upgrades a node that has stopped because it does not support the feature level of its
    /// cluster.
    pub(super) fn upgrade_unsupported(&mut self, id: NodeId) -> CheckResult {
        if !self.has_unsupported_level(id) {
            return Ok(());
        }
        self.coverage.hit(RarePath::Outdated);
        self.crash(id);
        self.install(id, NEW_LEVEL);
        self.restart(id)
    }

    /// Upgrades a node that can't start because it does not support the feature level of its
    /// cluster.
    pub(super) fn start_with_new_level(&mut self, id: NodeId) -> CheckResult {
        self.coverage.hit(RarePath::Outdated);
        self.install(id, NEW_LEVEL);
        self.restart(id)
    }

    /// Upgrades all nodes, at the end of a run.
    pub(super) fn upgrade_all(&mut self) -> CheckResult {
        for id in self.ids.clone() {
            if self.upgrades && self.cluster.member(id).config.level < NEW_LEVEL {
                self.crash(id);
                self.install(id, NEW_LEVEL);
                self.restart(id)?;
            }
        }
        Ok(())
    }

    /// Whether all members know that [`NEW_LEVEL`] is active. Always true in runs without upgrades.
    pub(super) fn is_upgraded(&self, members: &[NodeId]) -> bool {
        !self.upgrades || members.iter().all(|id| self.accepts_new_commands(*id))
    }

    /// A node supports all commands that it applies.
    pub(super) fn check_supported_commands(&mut self, id: NodeId, commands: &[Committed]) -> CheckResult {
        let needs_new_level =
            |committed: &&Committed| Command::decode(&committed.command).is_some_and(|it| it.needs_new_level);
        let Some(committed) = commands.iter().find(needs_new_level) else { return Ok(()) };
        self.coverage.hit(RarePath::LaterCommands);
        if self.cluster.member(id).config.level < NEW_LEVEL {
            return Err(format!("node {id} comes to command {}, which its version does not know", committed.index));
        }
        Ok(())
    }
}
