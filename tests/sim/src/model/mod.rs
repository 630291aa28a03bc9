//! A model checker for the real core. It explores all states of a small cluster with `stateright`.
//!
//! A state consists of the nodes with their disks, and of all envelopes that were ever sent. Each
//! envelope may arrive at any time, repeatedly or never, which covers loss, duplication, delay and
//! reordering. A step delivers an envelope, makes the oldest write of a node durable, ends a
//! timeout, restarts a node with any part of the writes that were not durable, or sends a request.
//! The search covers all orders of all steps within the [`SearchBounds`], and checks the
//! `properties` of Raft (Raft paper, figure 3) in each state.
//!
//! Not covered are several inputs without a tick in between, proposals at followers, timeouts of
//! requests, and reads. The network could repeat a request for a read without end, and each would
//! start another round of heartbeats. The simulator covers all of them.
//!
//! The number of states grows quickly. Three nodes need tighter bounds than two, such as a single
//! timeout, or writes that are durable at once. Each state takes about 250 bytes of memory.
//!
//! All nodes are equal, so each search begins with the election timeout of node 1.

mod machine;
mod properties;
mod snapshots;
mod store;

use std::collections::BTreeSet;
use std::fmt;
use std::time::{Duration, Instant};

use amaters_cluster_core::mutations::Mutation;
use amaters_cluster_core::{Member, MembershipChange, NodeId, NodeState, Term, Token};
use stateright::{Checker, Model, Property};

use crate::render;
use machine::ModelNode;
use properties::{PROPERTIES, PropertyChecker};
use store::{EnvelopeId, MachineId, StateStore, StoredEvent};

/// Limits for the search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SearchBounds {
    /// The number of nodes, 1 to 7.
    pub nodes: u64,
    /// The highest term in which a node may start an election.
    pub terms: u64,
    /// The number of proposed commands.
    pub entries: u64,
    /// The number of crashes.
    pub crashes: u64,
    /// The number of times that a leader's heartbeat is due. Even with 0, followers learn of
    /// commits, because a leader reports them in separate messages.
    pub heartbeats: u64,
    /// The number of election timeouts. With `None`, only `terms` limits them.
    pub timeouts: Option<u64>,
    /// Whether all writes are durable at once. Then a crash loses nothing, and messages are sent
    /// immediately.
    pub writes_at_once: bool,
    /// The number of spare nodes, 0 or 1. They run, but are not members at the start.
    pub spares: u64,
    /// The number of membership changes. Each adds the spare node, or removes the last node if
    /// there is no spare one.
    pub changes: u64,
    /// The number of snapshots. Each of them replaces the log of its node.
    pub snapshots: u64,
    /// Whether the search includes bootstrapping in all orders. Otherwise the nodes start as
    /// members.
    pub founding: bool,
    /// The number of disks that are replaced by empty ones, which must be a minority.
    pub losses: u64,
    /// The deliberate bug that all nodes have, to test whether the search finds it.
    pub mutation: Option<Mutation>,
}

impl SearchBounds {
    /// Whether the cluster is bootstrapped in a fixed order before the search. Searches with lost
    /// disks need this: nodes detect a lost disk by its new directory id, and bootstrapping writes
    /// the old one into the log.
    const fn bootstraps_first(&self) -> bool {
        self.losses > 0 && !self.founding
    }

    /// Returns the membership change that clients ask for.
    fn change(&self) -> MembershipChange {
        if self.spares == 0 {
            return MembershipChange::Remove(NodeId(self.nodes));
        }
        MembershipChange::AddVoter(Member { id: NodeId(self.nodes + 1), address: String::new() })
    }
}

/// The result of a search.
#[derive(Clone, Debug)]
pub struct SearchReport {
    /// The bounds.
    pub bounds: SearchBounds,
    /// The number of states of the cluster.
    pub states: usize,
    /// The number of steps that were tried, including those to states that were already known.
    pub steps: usize,
    /// The number of steps to the most distant state, on the shortest path.
    pub depth: usize,
    /// The number of different states of single nodes, of which the states of the cluster consist.
    pub node_states: usize,
    /// The number of different envelopes.
    pub envelopes: usize,
    /// The number of different envelopes that report an installed snapshot. If it is 0, the search
    /// did not cover snapshots from a leader.
    pub installations: usize,
    /// The number of calls of the core: one for each pair of a node's state and an event
    /// that occurs.
    pub reactions: usize,
    /// The duration of the search.
    pub time: Duration,
    /// The violated property, and the steps that lead to the violation. `None` if all properties
    /// hold.
    pub violation: Option<(String, Vec<String>)>,
}

/// Explores all states within the bounds.
#[must_use]
pub fn explore(bounds: SearchBounds, threads: usize) -> SearchReport {
    explore_nearest(bounds, threads, usize::MAX)
}

/// Explores the states that are nearest to the start, until about `steps` steps were tried.
#[must_use]
pub fn explore_nearest(bounds: SearchBounds, threads: usize, steps: usize) -> SearchReport {
    let begin = Instant::now();
    let checker = ClusterModel { bounds, store: StateStore::default() }
        .checker()
        .threads(threads)
        .target_state_count(steps)
        .finish_when(stateright::HasDiscoveries::AnyFailures)
        .spawn_bfs()
        .join();
    let discoveries = checker.discoveries();
    let violation = discoveries.into_iter().next().map(|(property, path)| {
        let model = checker.model();
        let (last, actions) = (path.last_state().clone(), path.into_actions());
        let steps = actions.into_iter().map(|action| model.describe(action)).chain(last.checker.details()).collect();
        (property.to_owned(), steps)
    });
    let [node_states, envelopes, reactions] = checker.model().store.sizes();
    SearchReport {
        bounds,
        states: checker.unique_state_count(),
        steps: checker.state_count(),
        depth: checker.max_depth(),
        node_states,
        envelopes,
        installations: checker.model().store.installations(),
        reactions,
        time: begin.elapsed(),
        violation,
    }
}

/// The cluster as a model for `stateright`.
struct ClusterModel {
    bounds: SearchBounds,
    store: StateStore,
}

/// A state of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    machines: Vec<MachineId>,
    /// A bit set of all envelopes that were ever sent.
    network: Vec<u64>,
    proposed: u64,
    crashes: u64,
    heartbeats: u64,
    /// The number of election timeouts so far. Stays 0 without a limit, so that states that differ
    /// in nothing else count as one.
    timeouts: u64,
    changes: u64,
    snapshots: u64,
    losses: u64,
    checker: PropertyChecker,
}

/// A step: the position of a node, and an event.
type Action = (usize, StoredEvent);

impl Model for ClusterModel {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let machines = (1..=self.bounds.nodes + self.bounds.spares)
            .map(|id| self.store.add(ModelNode::new(NodeId(id), &self.bounds)))
            .collect();
        let state = State {
            machines,
            network: Vec::new(),
            proposed: 0,
            crashes: 0,
            heartbeats: 0,
            timeouts: 0,
            changes: 0,
            snapshots: 0,
            losses: 0,
            checker: PropertyChecker::default(),
        };
        let begun = self.next_state(&state, (0, StoredEvent::TimeOut));
        begun
            .map(|state| if self.bounds.bootstraps_first() { self.settled(state) } else { state })
            .into_iter()
            .collect()
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        for envelope in state.envelopes() {
            actions.push((self.position_of_receiver(envelope), StoredEvent::Delivery(envelope)));
        }
        for (position, machine) in state.machines.iter().enumerate() {
            let view = self.store.view(*machine);
            if view.unsynced > 0 {
                actions.push((position, StoredEvent::Completion));
            }
            let leads = view.state == NodeState::Leader;
            let may_stand =
                view.term < Term(self.bounds.terms) && self.bounds.timeouts.is_none_or(|most| state.timeouts < most);
            let has_time = if leads { state.heartbeats < self.bounds.heartbeats } else { may_stand };
            if has_time {
                actions.push((position, StoredEvent::TimeOut));
            }
            if state.crashes < self.bounds.crashes {
                actions.extend((0..=view.unsynced).map(|keep| (position, StoredEvent::Crash(keep))));
            }
            if state.losses < self.bounds.losses {
                actions.push((position, StoredEvent::Loss));
            }
            if state.proposed < self.bounds.entries && leads {
                actions.push((position, StoredEvent::Proposal(Token(state.proposed + 1))));
            }
            if state.snapshots < self.bounds.snapshots && view.has_unsaved_entries {
                actions.push((position, StoredEvent::Snapshot));
            }
            if state.changes < self.bounds.changes && leads {
                actions.push((position, StoredEvent::Change));
            }
        }
    }

    fn next_state(&self, before: &State, (position, occurrence): Action) -> Option<State> {
        let step = self.store.step(before.machines[position], occurrence);
        let mut state = before.clone();
        state.machines[position] = step.next;
        if occurrence == StoredEvent::Loss {
            // A restart closes the connections of the node, so its messages from before the loss
            // never arrive.
            let of_lost: Vec<_> =
                state.envelopes().filter(|it| self.store.envelope(*it).from.0 == position as u64 + 1).collect();
            of_lost.into_iter().for_each(|envelope| state.forget(envelope));
        }
        step.sent.iter().for_each(|envelope| state.send(*envelope));
        if state == *before {
            return None;
        }
        match occurrence {
            StoredEvent::TimeOut if self.store.view(before.machines[position]).state == NodeState::Leader => {
                state.heartbeats += 1
            }
            StoredEvent::TimeOut => state.timeouts += u64::from(self.bounds.timeouts.is_some()),
            StoredEvent::Crash(_) => state.crashes += 1,
            StoredEvent::Proposal(_) => state.proposed += 1,
            StoredEvent::Change => state.changes += 1,
            StoredEvent::Snapshot => state.snapshots += 1,
            StoredEvent::Loss => state.losses += 1,
            StoredEvent::Delivery(_) | StoredEvent::Completion => {}
        }
        let views: Vec<_> = state.machines.iter().map(|machine| self.store.view(*machine)).collect();
        state.checker.update(&views, position, &step, self.bounds.nodes, state.losses);
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(PROPERTIES[0], |_, state: &State| state.checker.holds(0)),
            Property::always(PROPERTIES[1], |_, state: &State| state.checker.holds(1)),
            Property::always(PROPERTIES[2], |_, state: &State| state.checker.holds(2)),
            Property::always(PROPERTIES[3], |_, state: &State| state.checker.holds(3)),
            Property::always(PROPERTIES[4], |_, state: &State| state.checker.holds(4)),
            Property::always(PROPERTIES[5], |_, state: &State| state.checker.holds(5)),
            Property::always(PROPERTIES[6], |_, state: &State| state.checker.holds(6)),
        ]
    }
}

impl State {
    fn envelopes(&self) -> impl Iterator<Item = EnvelopeId> {
        (0..)
            .zip(&self.network)
            .flat_map(|(word, bits)| (0..64).filter(move |bit| bits >> bit & 1 == 1).map(move |bit| word * 64 + bit))
    }

    fn send(&mut self, envelope: EnvelopeId) {
        let word = envelope as usize / 64;
        if self.network.len() <= word {
            self.network.resize(word + 1, 0);
        }
        self.network[word] |= 1 << (envelope % 64);
    }

    fn forget(&mut self, envelope: EnvelopeId) {
        self.network[envelope as usize / 64] &= !(1 << (envelope % 64));
    }
}

impl ClusterModel {
    /// Bootstraps the cluster: delivers every envelope once, in order, and completes all writes.
    /// Then removes the envelopes from the network, so that the search does not repeat them.
    fn settled(&self, mut state: State) -> State {
        let mut arrived = BTreeSet::new();
        loop {
            let writing = state.machines.iter().position(|machine| self.store.view(*machine).unsynced > 0);
            let action = if let Some(position) = writing {
                (position, StoredEvent::Completion)
            } else if let Some(envelope) = state.envelopes().find(|it| arrived.insert(*it)) {
                (self.position_of_receiver(envelope), StoredEvent::Delivery(envelope))
            } else {
                return State { network: Vec::new(), timeouts: 0, ..state };
            };
            state = self.next_state(&state, action).unwrap_or(state);
        }
    }

    fn position_of_receiver(&self, envelope: EnvelopeId) -> usize {
        usize::try_from(self.store.receiver(envelope).0 - 1).expect("ids are small")
    }

    fn describe(&self, (position, occurrence): Action) -> String {
        let node = position + 1;
        match occurrence {
            StoredEvent::Delivery(envelope) => {
                let envelope = self.store.envelope(envelope);
                format!("{} → {} {}", envelope.from, envelope.to, render::message(&envelope.message))
            }
            StoredEvent::Completion => format!("the oldest write of node {node} is durable"),
            StoredEvent::TimeOut => format!("the time of node {node} runs out"),
            StoredEvent::Crash(keep) => {
                format!("node {node} crashes and starts again, with {keep} operations that were not durable")
            }
            StoredEvent::Proposal(token) => format!("command {token} is proposed at node {node}"),
            StoredEvent::Snapshot => format!("node {node} takes a snapshot"),
            StoredEvent::Loss => format!("node {node} starts again with a blank disk"),
            StoredEvent::Change => format!("node {node} is asked for {:?}", self.bounds.change()),
        }
    }
}

impl fmt::Display for SearchReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}:", self.bounds)?;
        let seconds = self.time.as_secs_f64();
        writeln!(
            f,
            "{} states of the cluster, {} steps, at most {} deep, in {seconds:.1} s",
            self.states, self.steps, self.depth
        )?;
        write!(
            f,
            "{} states of a node, {} envelopes, {} of which tell of an installed snapshot, {} reactions of the core",
            self.node_states, self.envelopes, self.installations, self.reactions
        )?;
        let Some((property, steps)) = &self.violation else { return Ok(()) };
        write!(f, "\n{property}: does not hold after {} steps", steps.len())?;
        steps.iter().try_for_each(|step| write!(f, "\n  {step}"))
    }
}

impl fmt::Display for SearchBounds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { nodes, terms, entries, crashes, heartbeats, timeouts, writes_at_once, spares, changes, .. } = self;
        write!(f, "{nodes} nodes, {terms} terms, {entries} commands, {crashes} crashes, {heartbeats} heartbeats")?;
        if let Some(timeouts) = timeouts {
            write!(f, ", {timeouts} time-outs")?;
        }
        if *changes > 0 {
            write!(
                f,
                ", {changes} change of members ({})",
                if *spares > 0 { "one is added" } else { "the last one is removed" }
            )?;
        }
        if self.snapshots > 0 {
            write!(f, ", {} snapshots", self.snapshots)?;
        }
        if *writes_at_once {
            write!(f, ", writes durable at once")?;
        }
        if self.founding {
            write!(f, ", which found their cluster")?;
        }
        if self.losses > 0 {
            write!(f, ", {} lost disks", self.losses)?;
        }
        Ok(())
    }
}
