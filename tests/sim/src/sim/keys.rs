//! Operators that manage the keys of an encrypted cluster. They create keys, distribute them,
//! rotate the active key, retire old keys, and lose some.

use amaters_cluster_core::{JournalError, KeyVersion, LogIndex, NodeId, NodeState};

use super::CheckResult;
use super::coverage::RarePath;
use super::simulation::Simulation;
use crate::cluster::missing_key_version;

/// The most key versions of a run.
pub(super) const MOST_VERSIONS: u32 = 12;

/// The keys that the operators have.
pub(super) struct KeyStore {
    /// The lowest version that is not retired.
    oldest: u32,
    /// The highest version that was created.
    newest: u32,
}

impl KeyStore {
    pub(super) fn new() -> Self {
        Self { oldest: 1, newest: 1 }
    }

    fn versions(&self) -> impl Iterator<Item = KeyVersion> {
        (self.oldest..=self.newest).map(KeyVersion)
    }
}

impl Simulation<'_> {
    /// Asks a node, usually the leader, to rotate the key, usually to a new version.
    pub(super) fn rotate_key(&mut self) -> CheckResult {
        let leader = self.cluster.leader().filter(|_| self.rng.u8(..10) > 0);
        let id = leader.unwrap_or_else(|| self.random_node());
        let Some(node) = self.cluster.node(id) else { return Ok(()) };
        let in_use = node.log().chain_end().map_or(KeyVersion::NONE, |end| end.version);
        let (term, is_leader) = (node.persistent_state().current_term, node.state() == NodeState::Leader);
        let version = self.draw_version(in_use);
        self.trace.detail(|| {
            format!("request {}: node {id} changes to version {version} of the key", self.cluster.next_request_token())
        });
        self.coverage.hit_if(is_leader && self.key_store.is_some(), RarePath::Rotations);
        self.request_checker.key_rotation_requested(id, term);
        self.cluster.rotate_key(id, version);
        self.after_input(id, self.fault_profile.bursts)
    }

    fn draw_version(&mut self, in_use: KeyVersion) -> KeyVersion {
        let Some(KeyStore { oldest, newest }) = self.key_store else { return KeyVersion(self.rng.u32(1..4)) };
        if self.rng.u8(..10) == 0 {
            return KeyVersion(self.rng.u32(oldest..=newest));
        }
        if newest <= in_use.0 && newest < MOST_VERSIONS {
            self.key_store = Some(KeyStore { oldest, newest: newest + 1 });
            for id in self.ids.clone() {
                if self.rng.u8(..4) > 0 {
                    self.cluster.give_key(id, KeyVersion(newest + 1));
                }
            }
        }
        KeyVersion(self.key_store.as_ref().map_or(newest, |key_store| key_store.newest))
    }

    /// Distributes keys, lets a node load its keys, retires the oldest key or loses the newest.
    pub(super) fn manage_keys(&mut self) -> CheckResult {
        let id = self.random_node();
        match self.rng.u8(..12) {
            0..=3 => {
                self.give_all_keys(id);
                if self.rng.bool() { self.load_keys(id) } else { Ok(()) }
            }
            4..=8 => {
                let asked: Vec<NodeId> =
                    self.ids.iter().copied().filter(|id| self.cluster.member(*id).wanted_key.is_some()).collect();
                if asked.is_empty() {
                    return Ok(());
                }
                let id = asked[self.rng.usize(..asked.len())];
                self.load_keys(id)
            }
            9 | 10 => {
                self.retire_oldest();
                Ok(())
            }
            _ => {
                self.lose_newest(id);
                Ok(())
            }
        }
    }

    /// Gives all keys that are not retired to a host.
    pub(super) fn give_all_keys(&mut self, id: NodeId) {
        let Some(key_store) = &self.key_store else { return };
        self.trace.detail(|| format!("node {id} gets all keys"));
        key_store.versions().for_each(|version| self.cluster.give_key(id, version));
    }

    pub(super) fn load_keys(&mut self, id: NodeId) -> CheckResult {
        self.trace.detail(|| format!("node {id} reads its keys"));
        self.cluster.load_keys(id);
        self.after_input(id, self.fault_profile.bursts)
    }

    /// Removes the oldest key from all hosts, if all nodes are up and report that they don't need
    /// it. Later starts have to work without it.
    fn retire_oldest(&mut self) {
        let Some(KeyStore { oldest, newest }) = self.key_store else { return };
        let mut is_past = false;
        for id in &self.ids {
            let Some(node) = self.cluster.node(*id) else { return };
            if node.log().last().index == LogIndex::NONE {
                continue; // an empty log has nothing encrypted
            }
            let needed = node.status(self.cluster.member(*id).clock).encryption.map(|status| status.oldest_needed);
            is_past = needed > Some(KeyVersion(oldest));
            if !is_past {
                return;
            }
        }
        if !is_past {
            return;
        }
        self.key_store = Some(KeyStore { oldest: oldest + 1, newest });
        self.coverage.hit(RarePath::KeysRetired);
        self.trace.detail(|| format!("version {oldest} of the key is retired"));
        for id in self.ids.clone() {
            let keys = &mut self.cluster.member_mut(id).keys;
            // A host without any key could not start its node, so the last key stays.
            if keys.versions().count() > 1 {
                keys.remove(KeyVersion(oldest));
            }
        }
    }

    /// Replaces the keys of a host by an older backup.
    fn lose_newest(&mut self, id: NodeId) {
        let keys = &mut self.cluster.member_mut(id).keys;
        let held: Vec<_> = keys.versions().collect();
        if let [.., _, newest] = held[..] {
            keys.remove(newest);
            self.trace.detail(|| format!("node {id} loses version {newest} of the key"));
        }
    }

    /// Whether a key version was retired.
    pub(super) fn has_retired_keys(&self) -> bool {
        self.key_store.as_ref().is_some_and(|key_store| key_store.oldest > 1)
    }

    /// Checks that a node could only fail to start because its host lacks an active key, which the
    /// error names.
    pub(super) fn check_failed_start(&mut self, id: NodeId, error: &JournalError) -> CheckResult {
        let held: Vec<_> = self.cluster.member(id).keys.versions().collect();
        let in_use: Vec<_> =
            self.key_store.as_ref().map(|key_store| key_store.versions().collect()).unwrap_or_default();
        match missing_key_version(error) {
            Some(wanted) if !held.contains(&wanted) && in_use.contains(&wanted) => {
                self.coverage.hit(RarePath::StartsWithoutKey);
                self.trace.detail(|| format!("node {id} can't start: {error}"));
                Ok(())
            }
            _ => Err(format!("node {id} can't start from its own disk, with versions {held:?} of the key: {error:?}")),
        }
    }

    /// Gives all keys to all nodes, at the end of a run.
    pub(super) fn restore_keys(&mut self) -> CheckResult {
        if self.key_store.is_none() {
            return Ok(());
        }
        for id in self.ids.clone() {
            self.give_all_keys(id);
            self.load_keys(id)?;
        }
        Ok(())
    }
}
