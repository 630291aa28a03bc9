//! Keys of encrypted clusters.

use amaters_cluster_core::sealing::Boot;
use amaters_cluster_core::{
    Config, Encryption, Input, JournalError, KeyRing, KeyVersion, LogEncryptionKey, NodeId, SnapshotError, Token,
};

use super::Cluster;

/// Returns the key with this version. It is the same for all hosts.
#[must_use]
pub fn key_of(version: KeyVersion) -> LogEncryptionKey {
    let mut bytes = [0x5a; 32];
    bytes[..4].copy_from_slice(&version.0.to_be_bytes());
    LogEncryptionKey::from_bytes(&bytes).expect("32 bytes, not all of them zero")
}

/// Returns a key ring with these versions.
#[must_use]
pub fn key_ring(versions: impl IntoIterator<Item = u32>) -> KeyRing {
    let mut keys = KeyRing::default();
    for version in versions.into_iter().map(KeyVersion) {
        keys.insert(version, key_of(version)).expect("a version has one key");
    }
    keys
}

/// Returns the encryption settings of test clusters. Each start replaces the boot bytes, because
/// they must not repeat.
#[must_use]
pub fn encryption() -> Encryption {
    Encryption { cluster: "orders".to_owned(), boot: Boot([1; 16]), keys: key_ring([1]) }
}

impl Cluster {
    /// Creates running nodes that encrypt their log, with version 1 of the key.
    #[must_use]
    pub fn sealed(nodes: u64, mut configure: impl FnMut(&mut Config)) -> Self {
        Self::with(nodes, |config| {
            config.encryption = Some(encryption());
            configure(config);
        })
    }

    /// Adds a version of the key to the host of a node. The node knows it after it has loaded its
    /// keys.
    pub fn give_key(&mut self, id: NodeId, version: KeyVersion) {
        self.member_mut(id).keys.insert(version, key_of(version)).expect("a version has one key");
    }

    /// Loads the keys of a host into its node. Returns whether the node had requested a key.
    pub fn load_keys(&mut self, id: NodeId) -> bool {
        let member = self.member_mut(id);
        let (asked, keys) = (member.wanted_key.take().is_some(), member.keys.clone());
        self.input(id, Input::KeysLoaded { keys });
        asked
    }

    /// Asks a node to rotate to another version of the key.
    pub fn rotate_key(&mut self, id: NodeId, version: KeyVersion) -> Token {
        let token = self.next_token();
        self.input(id, Input::RotateKey { token, version });
        token
    }

    /// Draws new boot bytes for a start, and loads the keys of the host.
    pub(super) fn draw_boot(&mut self, id: NodeId) {
        let boot = Boot(self.boots.u128(1..).to_be_bytes());
        let member = self.member_mut(id);
        member.wanted_key = None;
        if let Some(encryption) = &mut member.config.encryption {
            (encryption.boot, encryption.keys) = (boot, member.keys.clone());
        }
    }
}

/// Returns the missing key version, if a node could not start for that reason.
#[must_use]
pub fn missing_key_version(error: &JournalError) -> Option<KeyVersion> {
    match error {
        JournalError::MissingKey(missing) | JournalError::Snapshot(SnapshotError::MissingKey(missing)) => {
            Some(missing.wanted)
        }
        _ => None,
    }
}
