//! The replicated state of apps, in the map's reserved database.
//!
//! | key | value |
//! |---|---|
//! | `generation` | the number of changes of the catalog; each change expects it to be as it was read |
//! | `app/NAME` | the app's [`Record`] as JSON |
//! | `active/NAME` | the id of the version that serves; each transaction of the app expects its own |
//! | `chunk/SHA256` | a part of a component; it expires unless a version has it |
//! | `node/ID` | empty: the node serves apps |
//! | `turn/…` | a node's place in the queue for a contended key |

pub(crate) mod deployments;
pub(crate) mod record;
pub(crate) mod views;

use std::collections::{BTreeMap, BTreeSet};

use amaters_cluster::kv::{CheckedTransaction, Conflict, Database, Expected, Expiry, Step, Write, parse_i64};
use amaters_cluster::node::Consistency;
use amaters_cluster::{LogIndex, MemberRole};

use crate::cluster::{Cluster, ClusterError, replies, slice};
use deployments::Error;
use record::Record;

const GENERATION: &str = "generation";
const APP: &str = "app/";
const NODE: &str = "node/";

pub(crate) fn active_key(name: &str) -> String {
    format!("active/{name}")
}

pub(crate) fn chunk_key(sha256: &str) -> String {
    format!("chunk/{sha256}")
}

/// All apps at one place of the log.
#[derive(Clone, Debug, Default)]
pub(crate) struct Catalog {
    pub(crate) generation: u64,
    pub(crate) apps: BTreeMap<String, Record>,
}

impl Catalog {
    pub(crate) async fn generation(cluster: &Cluster, consistency: Consistency) -> Result<u64, ClusterError> {
        let value = cluster.reserved(GENERATION, consistency).await?;
        Ok(value.and_then(|value| parse_i64(&value)).map_or(0, i64::unsigned_abs))
    }

    pub(crate) async fn read(cluster: &Cluster, consistency: Consistency) -> Result<Self, ClusterError> {
        loop {
            let (generation, mut apps) = (Self::generation(cluster, consistency).await?, BTreeMap::new());
            for name in cluster.reserved_keys(APP).await? {
                if let Some(json) = cluster.reserved(&format!("{APP}{name}"), Consistency::Local).await? {
                    apps.insert(name, serde_json::from_slice(&json).map_err(|_| ClusterError::unexpected_reply())?);
                }
            }
            if Self::generation(cluster, Consistency::Local).await? == generation {
                return Ok(Self { generation, apps });
            }
        }
    }

    /// Changes the record of one app; `edit` runs again if another change came first. It gets an
    /// empty record for a new app, and removes an app by leaving an empty one.
    pub(crate) async fn change<T>(
        cluster: &Cluster,
        name: &str,
        edit: impl Fn(&Self, &mut Record) -> Result<T, Error>,
    ) -> Result<T, Error> {
        loop {
            let catalog = Self::read(cluster, Consistency::Linearizable).await?;
            let old = catalog.apps.get(name).cloned().unwrap_or_default();
            let mut new = old.clone();
            let result = edit(&catalog, &mut new)?;
            if new == old {
                return Ok(result);
            }
            let outcome = cluster.commit(catalog.command(name, &new)).await?;
            match Conflict::decode(&outcome) {
                None => return Ok(replies(&outcome).map(|_| result)?),
                Some(Conflict { expectation: 0 }) => {}
                Some(_) => return Err(Error::Refused("a chunk of the component is missing: deploy it again".into())),
            }
        }
    }

    /// The command that replaces a record, keeps its chunks, and removes those that no version has.
    fn command(&self, name: &str, record: &Record) -> bytes::Bytes {
        let others = self.apps.iter().filter(|(other, _)| *other != name).map(|(_, record)| record);
        let (before, after) = (chunk_keys(self.apps.values()), chunk_keys(others.chain([record])));
        let (generation, app_key, active_key) = (self.generation.to_string(), format!("{APP}{name}"), active_key(name));
        let json = serde_json::to_string(record).expect("a record has only texts as keys");
        let active = record.active().map(|version| version.id.to_string());

        let value = (self.generation > 0).then_some(slice(&generation));
        let mut expected = vec![Expected::Value { key: slice(GENERATION), value }];
        let mut removed: Vec<_> = before.difference(&after).map(|key| slice(key)).collect();
        let mut writes = vec![Write::IncrBy { key: slice(GENERATION), by: 1 }];
        for key in after.difference(&before).map(|key| slice(key)) {
            expected.push(Expected::Unchanged { key, as_of: LogIndex(u64::MAX) });
            writes.push(Write::Expire { key, expiry: Expiry::Never, nx: false, xx: false, gt: false, lt: false });
        }
        for (key, value) in
            [(&app_key, (*record != Record::default()).then_some(&json)), (&active_key, active.as_ref())]
        {
            match value {
                Some(value) => writes.push(Write::MSet(vec![(slice(key), slice(value))])),
                None => removed.push(slice(key)),
            }
        }
        writes.push(Write::Del(removed));
        CheckedTransaction {
            expected: expected.into_iter().map(|it| (Database::RESERVED, it)).collect(),
            steps: writes.into_iter().map(|it| (Database::RESERVED, Step::Write(it))).collect(),
        }
        .encode()
    }
}

fn chunk_keys<'a>(records: impl Iterator<Item = &'a Record>) -> BTreeSet<String> {
    records.flat_map(|record| &record.versions).flat_map(|version| &version.chunks).map(|it| chunk_key(it)).collect()
}

/// The members that serve apps.
#[derive(Clone, Debug, Default)]
pub(crate) struct ServingNodes {
    /// The voters that run. A new version waits for them.
    pub(crate) voters: BTreeSet<u64>,
    /// The members that have failed.
    pub(crate) down: BTreeSet<u64>,
    /// Whether any of them runs, even a learner.
    pub(crate) any_runs: bool,
}

impl ServingNodes {
    pub(crate) async fn read(cluster: &Cluster) -> Result<Self, ClusterError> {
        let (status, registered) = (cluster.node.status().await?, cluster.reserved_keys(NODE).await?);
        let mut nodes = Self::default();
        for member in status.members.iter().filter(|member| registered.contains(&member.id.0.to_string())) {
            if status.peers.iter().any(|peer| peer.id == member.id && peer.failed) {
                nodes.down.insert(member.id.0);
                continue;
            }
            nodes.any_runs = true;
            if matches!(member.role, MemberRole::Voter | MemberRole::Incoming | MemberRole::Outgoing) {
                nodes.voters.insert(member.id.0);
            }
        }
        Ok(nodes)
    }

    /// Records that a node serves apps. The server removes the key when it starts without a port
    /// for them.
    pub(crate) async fn register(cluster: &Cluster, id: u64) -> Result<(), ClusterError> {
        let key = format!("{NODE}{id}");
        if cluster.reserved(&key, Consistency::Linearizable).await?.is_none() {
            cluster.commit(Database::RESERVED.address(Write::MSet(vec![(slice(&key), slice(""))]).encode())).await?;
        }
        Ok(())
    }
}
