//! Queues for keys that many requests want to change.
//!
//! Without them, most runs would be wasted, and the leader's requests would win every race. After a
//! conflict, a request therefore waits for its turn among this node's requests for that key. If it
//! loses again, it takes a *ticket*, a key in the reserved database, and waits until that is the
//! oldest one. Requests that see a ticket queue as well, so the nodes take turns.
//!
//! Turns only decide who tries next: commits are checked in any case. So a ticket may simply expire,
//! as that of a failed node does.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use amaters_cluster::kv::{Condition, Database, Expected, Expiry, Query, Reply, Write};
use amaters_cluster::node::Consistency;
use tokio::sync::OwnedMutexGuard;
use tokio::time::timeout;

use crate::cluster::{Cluster, ClusterError, slice};
use crate::lock;

/// Tickets are `turn/KEY/INDEX/NODE`: a [`KeyId`], and the log index at which the node took it.
const TICKET: &str = "turn/";

/// Time for which a ticket is valid, besides twice the time of the request's last run.
const TICKET_TIME: Duration = Duration::from_secs(1);

/// Interval at which a request that waits looks for expired tickets.
const EXPIRY_CHECK: Duration = Duration::from_millis(100);

/// The hash of a key. Keys with the same hash share a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct KeyId(u64);

impl KeyId {
    pub(super) fn of(key: &[u8]) -> Self {
        Self(Expected::hash_of_keys([key]).0)
    }
}

/// A fair lock. Its value says whether the last holder saw tickets for the key.
type Queue = Arc<tokio::sync::Mutex<bool>>;

/// The queues of this node, each with the number of its requests.
type Queues = Arc<Mutex<HashMap<KeyId, (Queue, usize)>>>;

pub(crate) struct Turns {
    cluster: Arc<Cluster>,
    node_id: u64,
    queues: Queues,
}

/// A request's turn among those of this node, until it is dropped.
pub(crate) struct Turn {
    cluster: Arc<Cluster>,
    ticket: Option<String>,
    saw_tickets: OwnedMutexGuard<bool>,
    place: Place,
}

/// Keeps a queue in existence.
struct Place {
    queues: Queues,
    key: KeyId,
}

impl Turns {
    pub(crate) fn new(cluster: Arc<Cluster>, node_id: u64) -> Self {
        Self { cluster, node_id, queues: Arc::default() }
    }

    pub(super) fn has_queue(&self, key: KeyId) -> bool {
        lock(&self.queues).contains_key(&key)
    }

    /// Waits until a request should run again after a conflict on `key`. `held` is its turn so far,
    /// and `run_time` the duration of its last run.
    pub(crate) async fn wait(&self, key: KeyId, held: Option<Turn>, run_time: Duration) -> Turn {
        let (mut turn, needs_ticket) = match held.filter(|turn| turn.key() == key) {
            Some(turn) => (turn, true),
            None => {
                let turn = self.wait_on_this_node(key).await;
                let saw_tickets = *turn.saw_tickets;
                (turn, saw_tickets)
            }
        };
        if needs_ticket {
            // After an error, the request tries without a ticket.
            let _ = self.wait_in_cluster(&mut turn, TICKET_TIME + 2 * run_time).await;
        }
        turn
    }

    async fn wait_on_this_node(&self, key: KeyId) -> Turn {
        let queue = {
            let mut queues = lock(&self.queues);
            let (queue, requests) = queues.entry(key).or_default();
            *requests += 1;
            queue.clone()
        };
        let place = Place { queues: self.queues.clone(), key };
        Turn { cluster: self.cluster.clone(), ticket: None, saw_tickets: queue.lock_owned().await, place }
    }

    async fn wait_in_cluster(&self, turn: &mut Turn, valid_for: Duration) -> Result<(), ClusterError> {
        let prefix = format!("{TICKET}{:016x}/", turn.key().0);
        let is_among = |tickets: &[String], own: &str| tickets.iter().position(|it| *it == own[prefix.len()..]);
        let tickets = self.cluster.reserved_keys(&prefix).await?;
        let own = match &turn.ticket {
            Some(own) if is_among(&tickets, own).is_some() => own,
            _ => {
                let own = turn.ticket.insert(format!("{prefix}{:016x}/{}", self.applied_index().await?, self.node_id));
                self.take_ticket(own, valid_for).await?;
                own
            }
        };
        let mut changes = self.cluster.node.state_changes();
        loop {
            changes.mark_unchanged();
            if is_among(&self.cluster.reserved_keys(&prefix).await?, own).is_none_or(|position| position == 0) {
                return Ok(());
            }
            let _ = timeout(EXPIRY_CHECK, changes.changed()).await; // either way, the tickets are read again
        }
    }

    async fn applied_index(&self) -> Result<u64, ClusterError> {
        match Reply::decode(&self.cluster.query(Query::Watch(Vec::new()).encode(), Consistency::Local).await?) {
            Some(Reply::Watched { as_of, .. }) => Ok(as_of.0),
            _ => Err(ClusterError::unexpected_reply()),
        }
    }

    async fn take_ticket(&self, ticket: &str, valid_for: Duration) -> Result<(), ClusterError> {
        let write = Write::SetUntil {
            key: slice(ticket),
            value: slice(""),
            expiry: Expiry::In(i64::try_from(valid_for.as_millis()).unwrap_or(i64::MAX)),
            condition: Condition::Always,
            if_equal: None,
            get: false,
            fence: None,
        };
        let mut outcomes = self.cluster.node.propose(vec![Database::RESERVED.address(write.encode())]).await;
        outcomes.pop().transpose().map(drop).map_err(ClusterError::from)
    }
}

impl Turn {
    pub(crate) fn key(&self) -> KeyId {
        self.place.key
    }

    pub(super) fn ticket(&self) -> Option<&str> {
        self.ticket.as_deref()
    }

    /// A commit has removed the ticket.
    pub(super) fn forget_ticket(&mut self) {
        self.ticket = None;
    }

    /// Tells the next request of this node whether it should take a ticket at once.
    pub(crate) fn pass_on(&mut self, saw_tickets: bool) {
        *self.saw_tickets = saw_tickets;
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        if let (Some(ticket), Ok(runtime)) = (&self.ticket, tokio::runtime::Handle::try_current()) {
            let command = Database::RESERVED.address(Write::Del(vec![slice(ticket)]).encode());
            let node = self.cluster.node.clone();
            runtime.spawn(async move { drop(node.propose(vec![command]).await) }); // if this fails, it expires
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut queues = lock(&self.queues);
        match queues.get_mut(&self.key) {
            Some((_, requests)) if *requests > 1 => *requests -= 1,
            _ => drop(queues.remove(&self.key)),
        }
    }
}

/// The query of the reserved database for [`contended_keys`].
pub(super) fn all_tickets() -> Query<'static> {
    Query::Keys { pattern: slice("turn/*") }
}

/// The keys that have tickets, other than the `own` one.
pub(super) fn contended_keys(reply: Option<&Reply<'_>>, own: Option<&str>) -> BTreeSet<KeyId> {
    let Some(Reply::Scanned { keys, .. }) = reply else { return BTreeSet::new() };
    let tickets = keys.iter().filter_map(|key| str::from_utf8(key).ok()).filter(|ticket| Some(*ticket) != own);
    tickets.filter_map(|ticket| u64::from_str_radix(ticket.split('/').nth(1)?, 16).ok()).map(KeyId).collect()
}
