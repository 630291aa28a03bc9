//! How a configuration names its witness.
//!
//! The witness is a voter without a node id, and its object is its data directory. So the random
//! half of the object's id is in [`ClusterConfig::directories`], for `NodeId::NONE`. Configurations
//! without a witness keep their bytes.

use super::WitnessId;
use crate::cluster_config::ClusterConfig;
use crate::types::{DirectoryId, NodeId};

impl ClusterConfig {
    /// The id of the witness's object, if the cluster has one.
    #[must_use]
    pub fn witness(&self) -> Option<WitnessId> {
        let random = self.directories.get(&NodeId::NONE)?;
        let mut id = self.cluster.0;
        id[8..].copy_from_slice(&random.0);
        Some(id)
    }

    /// This configuration with an object whose id ends in these bytes, or without a witness.
    pub(crate) fn with_witness(mut self, random: Option<DirectoryId>) -> Self {
        self.directories.remove(&NodeId::NONE);
        self.directories.extend(random.map(|random| (NodeId::NONE, random)));
        self
    }

    /// Whether this cluster has created an object with this id, now or earlier.
    pub(crate) fn owns_witness(&self, id: WitnessId) -> bool {
        id[..8] == self.cluster.0[..8]
    }

    /// Whether there are exactly two voters, and this node is one of them.
    pub(crate) fn is_pair_with(&self, node: NodeId) -> bool {
        self.voters.len() == 2 && self.voters.contains_key(&node)
    }
}
