//! The catalog as operators see it, without secrets.

use serde::{Deserialize, Serialize};

use super::ServingNodes;
use super::record::{Change, Phase, Record, Version};
use crate::{Settings, Traffic};

/// All apps.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AppsView {
    /// The apps in the order of their names, with those whose first version does not serve yet or
    /// was rejected.
    pub apps: Vec<AppView>,
    /// The members that have a port for apps, but are down.
    pub down: Vec<u64>,
    /// Whether a member that has a port for apps is running.
    pub served: bool,
}

/// An app.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AppView {
    /// Its name.
    pub name: String,
    /// The version that serves.
    pub active: Option<VersionView>,
    /// The numbers of all versions that are kept.
    pub versions: Vec<u64>,
    /// The latest deployment or rollback.
    pub change: Option<ChangeView>,
    /// The requests of the node that was asked; `None` if it does not serve the app.
    pub traffic: Option<Traffic>,
}

/// A version of an app.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct VersionView {
    /// Its number, from 1.
    pub number: u64,
    /// SHA-256 of the component.
    pub sha256: String,
    /// Size of the component.
    pub bytes: u64,
    /// Unix time of the deployment, in milliseconds.
    pub deployed_at: u64,
    /// The settings, without the values of secrets.
    pub settings: Settings,
}

/// The progress of a deployment or rollback.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ChangeView {
    /// As in [`Accepted::change`].
    pub id: u64,
    /// Whether its version has become the active one.
    pub switched: bool,
    /// The nodes that have yet to compile the version or, after the switch, to serve it.
    pub awaited: Vec<u64>,
    /// Why the version was rejected.
    pub error: Option<String>,
}

/// A deployment or rollback that has begun.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Accepted {
    /// Identifies it in [`AppView::change`].
    pub change: u64,
    /// The number of its version.
    pub version: u64,
}

impl AppView {
    pub(super) fn new(name: &str, record: &Record, nodes: &ServingNodes) -> Self {
        Self {
            name: name.to_owned(),
            active: record.active().map(VersionView::new),
            versions: record.versions.iter().map(|version| version.number).collect(),
            change: record.change.as_ref().map(|change| ChangeView::new(change, nodes)),
            traffic: None,
        }
    }
}

impl VersionView {
    fn new(version: &Version) -> Self {
        let Version { number, bytes, deployed_at, .. } = *version;
        Self {
            number,
            sha256: version.sha256.clone(),
            bytes,
            deployed_at,
            settings: version.settings.without_secrets(),
        }
    }
}

impl ChangeView {
    fn new(change: &Change, nodes: &ServingNodes) -> Self {
        let error = if let Phase::Rejected(reason) = &change.phase { Some(reason.clone()) } else { None };
        let awaited = nodes.voters.difference(&change.done).copied().filter(|_| error.is_none()).collect();
        Self { id: change.id, switched: change.phase == Phase::Switched, awaited, error }
    }
}
