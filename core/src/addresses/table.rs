//! The addresses of the other nodes, and the order in which they are dialled.
//!
//! A node has up to three addresses: the *configured* one of this node's start (`--peer`), the
//! *logged* one of the cluster's configuration, and the one that it *announced* when it last
//! connected. The one that has changed last comes first, since it is the operator's latest word:
//!
//! | changed last | order |
//! |---|---|
//! | the configured address, since the last start | configured, announced. The logged one is not dialled |
//! | the logged address | logged, announced, configured |
//! | not known, since no table was stored | configured, announced, and logged as a last resort |
//! | the announced address | announced, then as before |

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::types::NodeId;

/// How long after a node's start a last resort is not dialled. If the directory is a copy, that
/// address is the original's, and the other copies may be about to start.
const LAST_RESORT_DELAY: Duration = Duration::from_secs(5);

/// All known addresses of the other nodes. The host stores [`AddressTable::to_store`] for the next start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressTable {
    #[serde(default, rename = "node")]
    nodes: Vec<Addresses>,
}

/// The addresses of one node. Those that are not known are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Addresses {
    id: NodeId,
    configured: String,
    logged: String,
    announced: String,
    newer: Newer,
    /// Whether the announced address has changed after the other two.
    moved: bool,
    /// Whether the last resort is left out until the next start.
    #[serde(skip)]
    skips_last_resort: bool,
    /// An address of the original, if this directory is a copy. It is left out until the next start,
    /// or until the node connects from there.
    #[serde(skip)]
    refused_at: Option<String>,
}

/// Which of the configured and the logged address has changed last.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Newer {
    Configured,
    #[default]
    Logged,
    Unknown,
}

/// A member whose configured address comes before a different one in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Disagreement {
    /// The member.
    pub id: NodeId,
    /// Its address in this node's configuration.
    pub configured: String,
    /// Its address in the log.
    pub logged: String,
    /// Whether the address in the log is a last resort. If not, it is never dialled.
    pub is_last_resort: bool,
}

impl AddressTable {
    /// The table of a node that stores none. The log replaces the configured addresses.
    #[must_use]
    pub fn new(configured: &BTreeMap<NodeId, String>) -> Self {
        Self::with_order(configured, Newer::Logged)
    }

    /// The table at a start of a node that stores it. `stored` is `None` if the directory has none.
    #[must_use]
    pub fn restore(stored: Option<Self>, configured: &BTreeMap<NodeId, String>) -> Self {
        let Some(mut table) = stored else { return Self::with_order(configured, Newer::Unknown) };
        for node in table.nodes.iter_mut().filter(|node| !configured.contains_key(&node.id)) {
            (node.configured, node.newer) = (String::new(), Newer::Logged);
        }
        for (&id, address) in configured {
            let node = table.entry(id);
            if node.configured != *address {
                let (configured, logged) = (address.clone(), std::mem::take(&mut node.logged));
                *node = Addresses { id, configured, logged, newer: Newer::Configured, ..Addresses::default() };
            }
        }
        table
    }

    fn with_order(configured: &BTreeMap<NodeId, String>, newer: Newer) -> Self {
        let node = |(&id, address): (&NodeId, &String)| Addresses {
            id,
            configured: address.clone(),
            newer,
            ..Addresses::default()
        };
        Self { nodes: configured.iter().map(node).collect() }
    }

    /// The part that the next start needs: it has no nodes that have only connected.
    #[must_use]
    pub fn to_store(&self) -> Self {
        let named = self.nodes.iter().filter(|node| !node.configured.is_empty() || !node.logged.is_empty());
        Self {
            nodes: named.map(|node| Addresses { skips_last_resort: false, refused_at: None, ..node.clone() }).collect(),
        }
    }

    /// Takes the members of the log's configuration. Not to be called before the node has a log.
    pub fn set_logged(&mut self, members: &BTreeMap<NodeId, String>) {
        for node in self.nodes.iter_mut().filter(|node| !members.contains_key(&node.id)) {
            node.logged.clear();
        }
        for (&id, address) in members.iter().filter(|(_, address)| !address.is_empty()) {
            self.entry(id).set_logged(address);
        }
    }

    /// Takes the address that a node has named on a connection that was accepted.
    pub fn set_announced(&mut self, id: NodeId, address: &str) {
        let is_other = self.is_other_address(id, address);
        let node = self.entry(id);
        // A first announcement does not outrank a configured address, which may be that of a proxy.
        node.moved |= is_other && (!node.announced.is_empty() || node.configured.is_empty());
        node.refused_at.take_if(|refused| refused == address);
        address.clone_into(&mut node.announced);
    }

    /// Whether this is another address than the node has announced last. If it has announced none,
    /// whether it is known by other addresses only.
    #[must_use]
    pub fn is_other_address(&self, id: NodeId, address: &str) -> bool {
        let Some(node) = self.get(id).filter(|_| !address.is_empty()) else { return false };
        if node.announced.is_empty() {
            let known = [&node.configured, &node.logged];
            known.iter().any(|known| !known.is_empty()) && known.iter().all(|known| *known != address)
        } else {
            node.announced != address
        }
    }

    /// Forgets what nodes have announced that are not in the log, unless `is_peer` is true for them.
    pub fn forget_others(&mut self, is_peer: impl Fn(NodeId) -> bool) {
        for node in self.nodes.iter_mut().filter(|node| node.logged.is_empty() && !is_peer(node.id)) {
            (node.announced, node.moved) = (String::new(), false);
        }
        self.nodes.retain(|node| [&node.configured, &node.logged, &node.announced].iter().any(|it| !it.is_empty()));
    }

    /// Notes that a node has accepted a connection at this address. If that is the configured one,
    /// no last resort is needed.
    pub fn answered_at(&mut self, id: NodeId, address: &str) {
        let node = self.entry(id);
        node.skips_last_resort |= node.configured == address;
    }

    /// Notes that the node at this address has refused this one as a second process. If this node's
    /// configuration disagrees with its log, its directory is a copy, and must leave the original alone.
    pub fn refused_at(&mut self, id: NodeId, address: &str) {
        if !self.disagreements().is_empty() && self.entry(id).configured != address {
            self.entry(id).refused_at = Some(address.to_owned());
        }
    }

    /// A node's addresses, in the order in which to try them. `uptime` is the time since this node's start.
    #[must_use]
    pub fn addresses(&self, id: NodeId, uptime: Duration) -> Vec<String> {
        let Some(node) = self.get(id) else { return Vec::new() };
        let Addresses { configured, logged, announced, .. } = node;
        let has_last_resort = uptime >= LAST_RESORT_DELAY && !node.skips_last_resort;
        let order = match node.newer {
            Newer::Logged if !logged.is_empty() => vec![logged, announced, configured],
            Newer::Unknown if has_last_resort => vec![configured, announced, logged],
            _ => vec![configured, announced],
        };
        let mut addresses = Vec::new();
        for address in node.moved.then_some(announced).into_iter().chain(order) {
            if !address.is_empty() && !addresses.contains(address) && node.refused_at.as_ref() != Some(address) {
                addresses.push(address.clone());
            }
        }
        addresses
    }

    /// The members whose configured address comes before a different one in the log.
    #[must_use]
    pub fn disagreements(&self) -> Vec<Disagreement> {
        let differs = |node: &&Addresses| {
            node.newer != Newer::Logged && !node.logged.is_empty() && node.logged != node.configured
        };
        let describe = |node: &Addresses| Disagreement {
            id: node.id,
            configured: node.configured.clone(),
            logged: node.logged.clone(),
            is_last_resort: node.newer == Newer::Unknown,
        };
        self.nodes.iter().filter(differs).map(describe).collect()
    }

    fn get(&self, id: NodeId) -> Option<&Addresses> {
        self.nodes.iter().find(|node| node.id == id)
    }

    fn entry(&mut self, id: NodeId) -> &mut Addresses {
        let at = self.nodes.iter().position(|node| node.id == id).unwrap_or_else(|| {
            self.nodes.push(Addresses { id, ..Addresses::default() });
            self.nodes.len() - 1
        });
        &mut self.nodes[at]
    }
}

impl Addresses {
    fn set_logged(&mut self, address: &str) {
        if self.logged == address {
            return;
        }
        if !self.logged.is_empty() {
            (self.newer, self.moved) = (Newer::Logged, false);
        } else if self.newer == Newer::Configured {
            self.newer = Newer::Unknown; // the member may have been added before or after that start
        } else if self.configured.is_empty() {
            self.moved = !self.announced.is_empty() && self.announced != address;
        }
        address.clone_into(&mut self.logged);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId(2);
    const LATER: Duration = Duration::from_secs(60);

    fn at(address: &str) -> BTreeMap<NodeId, String> {
        BTreeMap::from([(NODE, address.to_owned())])
    }

    /// The table of a node whose peer has always been at "old".
    fn running() -> AddressTable {
        let mut table = AddressTable::restore(None, &at("old"));
        table.set_logged(&at("old"));
        table.set_announced(NODE, "old");
        table
    }

    fn restarted(table: &AddressTable, configured: &str, logged: &str) -> AddressTable {
        let mut table = AddressTable::restore(Some(table.to_store()), &at(configured));
        table.set_logged(&at(logged));
        table
    }

    #[test]
    fn a_changed_configuration_replaces_all_other_addresses() {
        let copy = restarted(&running(), "copy", "old");
        assert_eq!(copy.addresses(NODE, LATER), ["copy"]);
        assert_eq!(restarted(&copy, "copy", "old").addresses(NODE, LATER), ["copy"], "also at the next start");
        assert_eq!(copy.disagreements().len(), 1);
    }

    #[test]
    fn a_changed_log_comes_before_an_old_configuration() {
        let mut table = restarted(&running(), "moved", "old");
        table.set_announced(NODE, "announced");
        table.set_logged(&at("recorded"));
        assert_eq!(restarted(&table, "moved", "recorded").addresses(NODE, LATER), ["recorded", "announced", "moved"]);
        assert_eq!(table.disagreements(), []);
    }

    #[test]
    fn a_move_is_remembered_after_a_restart() {
        let mut table = running();
        assert!(table.is_other_address(NODE, "moved"));
        table.set_announced(NODE, "moved");
        assert_eq!(restarted(&table, "old", "old").addresses(NODE, Duration::ZERO), ["moved", "old"]);
    }

    #[test]
    fn without_a_stored_table_the_log_is_a_last_resort() {
        let mut released = AddressTable::restore(None, &at("flag"));
        released.set_logged(&at("log"));
        assert_eq!(released.addresses(NODE, Duration::ZERO), ["flag"]);
        assert_eq!(released.addresses(NODE, LATER), ["flag", "log"]);
        let (mut answered, mut refused) = (released.clone(), released);
        answered.answered_at(NODE, "flag");
        refused.refused_at(NODE, "log");
        for table in [answered, refused] {
            assert_eq!(table.addresses(NODE, LATER), ["flag"]);
            assert_eq!(restarted(&table, "flag", "log").addresses(NODE, LATER), ["flag", "log"]);
        }
    }

    #[test]
    fn a_copy_stops_dialling_a_member_that_its_configuration_does_not_name() {
        let (learner, mut logged) = (NodeId(9), at("old"));
        logged.insert(learner, "learner".to_owned());
        for (configured, expected) in [("copy", &[][..]), ("old", &["learner"])] {
            let mut table = restarted(&running(), configured, "old");
            table.set_logged(&logged);
            table.refused_at(learner, "learner");
            assert_eq!(table.addresses(learner, LATER), expected);
        }
    }

    #[test]
    fn a_node_that_joins_answers_members_where_they_are() {
        let (mut before, mut after) = (AddressTable::default(), AddressTable::default());
        before.set_announced(NODE, "moved");
        before.set_logged(&at("old"));
        after.set_logged(&at("old"));
        after.set_announced(NODE, "moved");
        assert_eq!([before.addresses(NODE, LATER), after.addresses(NODE, LATER)], [["moved", "old"]; 2]);
    }

    #[test]
    fn nodes_that_are_not_members_are_not_stored_and_are_forgotten() {
        let (mut table, nonmember) = (running(), NodeId(9));
        table.set_announced(nonmember, "nonmember");
        assert_eq!(table.to_store(), running());
        table.forget_others(|id| id == nonmember);
        assert_eq!(table.addresses(nonmember, LATER), ["nonmember"]);
        table.forget_others(|_| false);
        assert_eq!(table, running());
    }
}
