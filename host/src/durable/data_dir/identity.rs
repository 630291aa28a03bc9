//! The file that identifies the owner of a data directory.

use std::fs;
use std::io;
use std::path::Path;

use amaters_cluster_core::types::NotAnId;
use amaters_cluster_core::{ClusterId, NodeId};
use serde::{Deserialize, Serialize};

use super::error::{DataDirError, failed};
use crate::wal::disk::replace_file;

/// The directory format of this version, used since version 0.2.
pub(super) const FORMAT: u32 = 5;

/// The owner of a data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster's name.
    pub cluster: String,
    /// The node.
    pub node: NodeId,
    /// Whether the log is encrypted. This never changes.
    pub sealed: bool,
    /// The [name](amaters_cluster_core::StateMachine::name) of the log's state machine. If it is
    /// empty, any state machine may open the log.
    pub machine: String,
}

/// Facts about the node's cluster, kept outside the journal because that may be lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ClusterFacts {
    /// The node's cluster; zeros until it belongs to one.
    pub(super) cluster: ClusterId,
    /// Whether the node is one of at most two voters, so that the others could not restore a lost
    /// journal.
    pub(super) alone: bool,
}

/// Reads the owner of a data directory, for tools that inspect its files. Takes no lock and changes
/// nothing.
///
/// # Errors
/// The identity is missing or damaged, or a newer version wrote it.
pub fn identity_of(dir: &Path) -> Result<Identity, DataDirError> {
    fs::read_dir(dir).map_err(|error| DataDirError::NotADataDir { path: dir.to_owned(), source: Some(error) })?;
    let file = dir.join("identity");
    if !file.exists() && !dir.join("wal").exists() {
        return Err(DataDirError::NotADataDir { path: dir.to_owned(), source: None });
    }
    let text = fs::read_to_string(&file)
        .map_err(|error| DataDirError::NoIdentity { path: file.clone(), reason: error.to_string() })?;
    parse_identity(dir, &file, &text).map(|(identity, _)| identity)
}

pub(super) fn parse_identity(dir: &Path, file: &Path, text: &str) -> Result<(Identity, ClusterFacts), DataDirError> {
    let unreadable =
        |error: toml::de::Error| DataDirError::NoIdentity { path: file.to_owned(), reason: error.message().to_owned() };
    // The format is checked first, because a newer one may have different fields.
    let IdentityFormat { format } = toml::from_str(text).map_err(unreadable)?;
    if format != FORMAT {
        return Err(DataDirError::UnsupportedFormat { path: dir.to_owned(), got: format });
    }
    let content: IdentityFile = toml::from_str(text).map_err(unreadable)?;
    let damaged = |reason: &str| DataDirError::NoIdentity { path: file.to_owned(), reason: reason.to_owned() };
    if content.checksum != Some(content.sum().map_err(|error| damaged(&error.to_string()))?) {
        return Err(damaged("its checksum does not fit: it is damaged, or was edited"));
    }
    let cluster_id = content.cluster_id.parse().map_err(|error: NotAnId| damaged(&error.to_string()))?;
    let IdentityFile { cluster, node, sealed, machine, alone, .. } = content;
    Ok((Identity { cluster, node, sealed, machine }, ClusterFacts { cluster: cluster_id, alone }))
}

#[derive(Deserialize)]
struct IdentityFormat {
    format: u32,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct IdentityFile {
    format: u32,
    cluster: String,
    /// Zeros until the node belongs to a cluster.
    cluster_id: String,
    node: NodeId,
    sealed: bool,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    machine: String,
    alone: bool,
    /// The checksum of the fields before it; `None` while that is computed.
    #[serde(skip_serializing_if = "Option::is_none")]
    checksum: Option<u32>,
}

impl IdentityFile {
    /// Computes the file's checksum: CRC-32 (IEEE) of the other fields as written.
    fn sum(&self) -> Result<u32, toml::ser::Error> {
        let fields = Self { checksum: None, ..self.clone() };
        Ok(crc32fast::hash(toml::to_string(&fields)?.as_bytes()))
    }
}

pub(super) fn write_identity(dir: &Path, identity: &Identity, membership: ClusterFacts) -> Result<(), DataDirError> {
    let path = dir.join("identity");
    let mut content = IdentityFile {
        format: FORMAT,
        cluster: identity.cluster.clone(),
        cluster_id: membership.cluster.to_string(),
        node: identity.node,
        sealed: identity.sealed,
        machine: identity.machine.clone(),
        alone: membership.alone,
        checksum: None,
    };
    let mut write = || {
        content.checksum = Some(content.sum().map_err(io::Error::other)?);
        let text = toml::to_string(&content).map_err(io::Error::other)?;
        replace_file(&path, format!("# Whose data this is.\n{text}").as_bytes())
    };
    write().map_err(failed("write", &path))
}
