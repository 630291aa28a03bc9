//! Connects the crate `ukehi-apps` to the program. Without the feature `apps`, stand-ins take its
//! place; the node still replicates the apps, since they are keys of the map.

#[cfg_attr(feature = "apps", path = "apps/built.rs")]
#[cfg_attr(not(feature = "apps"), path = "apps/omitted.rs")]
mod implementation;

use std::time::Duration;

use amaters_cluster::kv::{Database, Query, Reply, Slice, Write};
use amaters_cluster::{Handle, NodeId, RaftResult};

pub(crate) use implementation::{AdminApi, Apps, check_built};

/// Pause before the node is asked again whether it is listed.
const PAUSE: Duration = Duration::from_millis(250);

/// Removes a node without a port for apps from the nodes that deployments wait for. It may have had
/// one before.
async fn withdraw(node: Handle, id: NodeId) {
    while try_to_withdraw(&node, id).await.is_err() {
        tokio::time::sleep(PAUSE).await;
    }
}

async fn try_to_withdraw(node: &Handle, id: NodeId) -> RaftResult<()> {
    let key = format!("node/{id}"); // as in the catalog of `ukehi-apps`
    let keys = vec![Slice::new(key.as_bytes())];
    let answers = node.query(vec![Database::RESERVED.address(Query::Exists(keys.clone()).encode())]).await?;
    if answers.iter().any(|answer| Reply::decode(answer) == Some(Reply::Integer(1))) {
        node.propose(vec![Database::RESERVED.address(Write::Del(keys).encode())]).await.pop().transpose()?;
    }
    Ok(())
}
