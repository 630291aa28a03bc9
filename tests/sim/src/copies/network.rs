//! Processes at addresses, and the connections between them. They follow the rules of
//! [`amaters_cluster_core::addresses`] as the host's transport does.
//!
//! A connection carries envelopes in one direction, from the process that has dialled. Each end has
//! its own record of it, so one end can lose it without the other noticing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use amaters_cluster_core::NodeId;
use amaters_cluster_core::addresses::{AddressTable, Admission, Caller, KEEP_ALIVE_INTERVAL, Presence};
use amaters_cluster_core::mutations::Mutation;
use fastrand::Rng;

use super::draw_time;

/// The machines of the original cluster, or those of its copies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Site {
    Original,
    Clone,
}

/// A process.
pub(super) type Process = (Site, NodeId);

/// What a process is started with.
#[derive(Clone)]
pub(super) struct Setup {
    /// Where it can be reached.
    pub(super) address: String,
    /// The addresses of its command line. It announces its own entry.
    pub(super) flags: BTreeMap<NodeId, String>,
    /// The table in its data directory. Released versions have stored none.
    pub(super) stored: Option<AddressTable>,
}

pub(super) struct Network {
    pub(super) setups: BTreeMap<Process, Setup>,
    running: BTreeMap<Process, Transport>,
    pub(super) now: Duration,
    /// Whether a clone has ever dialled an original.
    pub(super) has_crossed: bool,
    last_connection: u64,
    mutation: Option<Mutation>,
    rng: Rng,
}

struct Transport {
    started: Duration,
    table: AddressTable,
    peers: BTreeMap<NodeId, Peer>,
}

#[derive(Default)]
struct Peer {
    /// The connection that was accepted from the peer, as long as it seems to be open.
    incoming: Option<u64>,
    heard: Duration,
    refused: BTreeSet<String>,
    outgoing: Option<Connection>,
    dial_at: Duration,
    failures: usize,
    preferred: Option<String>,
    /// The address from which the peer has just connected.
    seen_at: Option<String>,
}

#[derive(Clone)]
struct Connection {
    number: u64,
    address: String,
    to: Process,
    /// When it was dialled, or last used.
    since: Duration,
    is_accepted: bool,
}

impl Network {
    pub(super) fn new(mutation: Option<Mutation>, rng: Rng) -> Self {
        let (setups, running, now) = Default::default();
        Self { setups, running, now, has_crossed: false, last_connection: 0, mutation, rng }
    }

    pub(super) fn start(&mut self, process: Process) {
        let Setup { flags, stored, .. } = &self.setups[&process];
        let mut others = flags.clone();
        others.remove(&process.1);
        let table = match self.mutation {
            Some(Mutation::FlagsIgnored) => AddressTable::new(&others),
            Some(Mutation::AddressesForgotten) => AddressTable::restore(None, &others),
            _ => AddressTable::restore(stored.clone(), &others),
        };
        let peers = others.keys().map(|id| (*id, Peer { heard: self.now, ..Peer::default() })).collect();
        self.running.insert(process, Transport { started: self.now, table, peers });
    }

    /// Ends a process. Unless it closes its connections, they stay half-open.
    pub(super) fn stop(&mut self, process: Process, closes: bool) {
        for peer in self.peers_of(process) {
            self.disconnect(process, peer, closes);
        }
        self.running.remove(&process);
    }

    /// Gives a process the addresses in its log.
    pub(super) fn set_logged(&mut self, process: Process, mut members: BTreeMap<NodeId, String>) {
        members.remove(&process.1);
        self.change_table(process, |table| table.set_logged(&members));
    }

    /// Whether a process has a working connection to each peer at its own site.
    pub(super) fn is_connected(&self, process: Process) -> bool {
        let works = |it: &Connection| it.to.0 == process.0 && self.is_open(process, it);
        self.running[&process].peers.values().all(|peer| peer.outgoing.as_ref().is_some_and(works))
    }

    /// Sends bytes to a peer. Returns the process that receives them, if any does.
    pub(super) fn send(&mut self, from: Process, to: NodeId) -> Option<Process> {
        let now = self.now;
        let connection = self.running.get(&from)?.peers.get(&to)?.outgoing.as_ref().filter(|it| it.is_accepted)?;
        let receiver = connection.to;
        if !self.is_open(from, connection) {
            self.disconnect(from, to, false);
            return None;
        }
        self.peer(receiver, from.1).heard = now;
        self.peer(from, to).outgoing.as_mut()?.since = now;
        Some(receiver)
    }

    /// Gives up a connection at the end that has dialled it. The other end notices if it is closed.
    pub(super) fn disconnect(&mut self, from: Process, to: NodeId, closes: bool) {
        let dial_at = self.now + draw_time(&mut self.rng, 0..200);
        let peer = self.peer(from, to);
        peer.dial_at = dial_at;
        if let Some(connection) = peer.outgoing.take()
            && closes
            && self.is_open(from, &connection)
        {
            self.peer(connection.to, from.1).incoming = None;
        }
    }

    /// Lets time pass, in which all processes dial, answer handshakes and send keep-alives.
    pub(super) fn pass(&mut self, time: Duration) {
        self.now += time;
        let mut links: Vec<_> =
            self.running.iter().flat_map(|(from, it)| it.peers.keys().map(move |to| (*from, *to))).collect();
        self.rng.shuffle(&mut links);
        for (from, to) in links {
            let peer = &self.running[&from].peers[&to];
            match &peer.outgoing {
                None if self.now >= peer.dial_at || peer.seen_at.is_some() => self.dial(from, to),
                Some(connection) if !connection.is_accepted => self.shake_hands(from, &connection.clone()),
                Some(connection) if self.now - connection.since >= KEEP_ALIVE_INTERVAL => _ = self.send(from, to),
                _ => {}
            }
        }
    }

    fn dial(&mut self, from: Process, to: NodeId) {
        let transport = &self.running[&from];
        let addresses = transport.table.addresses(to, self.now - transport.started);
        let peer = self.peer(from, to);
        let next = addresses.get(peer.failures % addresses.len().max(1)).cloned();
        let Some(address) = peer.seen_at.take().filter(|seen| addresses.contains(seen)).or(next) else { return };
        let listens = |process: &Process| process.1 == to && self.setups[process].address == address;
        let Some(receiver) = self.running.keys().copied().find(listens) else { return self.fail(from, to) };
        self.has_crossed |= from.0 != receiver.0;
        self.last_connection += 1;
        let (number, since) = (self.last_connection, self.now);
        self.peer(from, to).outgoing = Some(Connection { number, address, to: receiver, since, is_accepted: false });
    }

    fn shake_hands(&mut self, from: Process, connection: &Connection) {
        let (to, now) = (connection.to, self.now);
        let Some(receiver) = self.running.get(&to).filter(|it| it.started <= connection.since) else {
            return self.fail(from, to.1);
        };
        let (announced, known) = (self.setups[&from].flags[&from.1].clone(), &receiver.peers[&from.1]);
        let caller = Caller {
            waited: now - connection.since,
            has_other_address: receiver.table.is_other_address(from.1, &announced),
            was_refused: known.refused.contains(&announced),
        };
        let member =
            Presence { is_connected: known.incoming.is_some(), sends_keep_alives: true, silent_for: now - known.heard };
        match if self.mutation == Some(Mutation::NewestConnectionWins) {
            Admission::Accept
        } else {
            member.admit(caller)
        } {
            Admission::Wait => {}
            Admission::Accept => self.accept(from, connection, &announced),
            Admission::Refuse => {
                self.peer(to, from.1).refused.extend(caller.has_other_address.then_some(announced));
                self.change_table(from, |table| table.refused_at(to.1, &connection.address));
                self.fail(from, to.1);
            }
        }
    }

    fn accept(&mut self, from: Process, connection: &Connection, announced: &str) {
        let (to, now) = (connection.to, self.now);
        let known = self.peer(to, from.1);
        (known.incoming, known.heard, known.seen_at) = (Some(connection.number), now, Some(announced.to_owned()));
        known.refused.remove(announced);
        self.peer(from, to.1).outgoing = Some(Connection { since: now, is_accepted: true, ..connection.clone() });
        self.change_table(to, |table| table.set_announced(from.1, announced));
        self.change_table(from, |table| table.answered_at(to.1, &connection.address));
    }

    fn fail(&mut self, from: Process, to: NodeId) {
        self.peer(from, to).failures += 1;
        self.disconnect(from, to, true);
    }

    /// Changes and stores a table. A connection is given up if another address has become the first.
    fn change_table(&mut self, process: Process, change: impl FnOnce(&mut AddressTable)) {
        let Transport { started, table, peers } = self.running.get_mut(&process).expect("it runs");
        change(table);
        self.setups.get_mut(&process).expect("it was started").stored = Some(table.to_store());
        let mut moved = Vec::new();
        for (id, peer) in peers {
            let preferred = table.addresses(*id, self.now - *started).into_iter().next();
            if preferred != peer.preferred {
                moved.extend(peer.outgoing.iter().filter(|it| Some(&it.address) != preferred.as_ref()).map(|_| *id));
                (peer.preferred, peer.failures) = (preferred, 0);
            }
        }
        moved.into_iter().for_each(|id| self.disconnect(process, id, true));
    }

    /// Whether the receiving end has this connection.
    fn is_open(&self, from: Process, connection: &Connection) -> bool {
        self.running.get(&connection.to).is_some_and(|it| it.peers[&from.1].incoming == Some(connection.number))
    }

    fn peers_of(&self, process: Process) -> Vec<NodeId> {
        self.running[&process].peers.keys().copied().collect()
    }

    fn peer(&mut self, process: Process, id: NodeId) -> &mut Peer {
        self.running.get_mut(&process).and_then(|it| it.peers.get_mut(&id)).expect("it runs, and has this peer")
    }
}
