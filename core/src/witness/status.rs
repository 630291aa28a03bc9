//! The state of a pair and its witness, in plain words.

use std::fmt;

use crate::types::{NodeId, Term};

/// The state of a pair and its witness, as one node sees it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WitnessState {
    /// The witness is not in use, and both nodes can write it.
    Ready,
    /// The witness has no vote, since the cluster does not have two voters.
    Unused,
    /// The object is not set up yet, which takes both nodes, or a node has not written it yet.
    #[default]
    Preparing,
    /// There is a leader, but requests to the witness fail.
    Unreachable,
    /// [`WitnessStatus::node`] acts alone since [`WitnessStatus::term`]: new writes are on one disk
    /// only.
    Alone,
    /// There is no leader: this node waits for [`WitnessStatus::node`], or for the witness.
    Waiting,
    /// There is no leader: [`WitnessStatus::node`] has acted alone, and has newer writes.
    Behind,
    /// The object does not exist.
    Missing,
    /// The object is not the one that the cluster's configuration names.
    Foreign,
    /// The object has changed while this node acted alone. It has stopped leading. With an
    /// [error](WitnessStatus::error), [`WitnessStatus::node`] leads without writes that this node has
    /// acknowledged, and the state lasts.
    Alarm,
    /// The cluster has a witness, but this node was started without one.
    Disabled,
}

impl WitnessState {
    /// All states.
    pub const ALL: [Self; 11] = [
        Self::Ready,
        Self::Unused,
        Self::Preparing,
        Self::Unreachable,
        Self::Alone,
        Self::Waiting,
        Self::Behind,
        Self::Missing,
        Self::Foreign,
        Self::Alarm,
        Self::Disabled,
    ];

    /// The state in one word, for labels of metrics: its name in `wit/witness.wit`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::Unused => "unused",
            Self::Preparing => "preparing",
            Self::Unreachable => "unreachable",
            Self::Alone => "alone",
            Self::Waiting => "waiting",
            Self::Behind => "behind",
            Self::Missing => "missing",
            Self::Foreign => "foreign",
            Self::Alarm => "alarm",
            Self::Disabled => "disabled",
        }
    }
}

/// What a node knows about the witness. It is displayed as one line for an operator, which fits
/// behind the label `witness: `.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WitnessStatus {
    /// The state.
    pub state: WitnessState,
    /// The node that the state speaks of, or `NONE`.
    pub node: NodeId,
    /// The term that the state speaks of, or `NONE`.
    pub term: Term,
    /// Why the last request has failed, or what is wrong with the object.
    pub error: Option<String>,
    /// Requests without a write, since the start.
    pub reads: u64,
    /// Requests with a write, since the start.
    pub writes: u64,
    /// Requests that have failed or got no answer in time, since the start.
    pub failures: u64,
}

impl fmt::Display for WitnessStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { node, term, .. } = self;
        match self.state {
            WitnessState::Ready => write!(f, "reachable, not in use"),
            WitnessState::Unused => write!(f, "not in use: it votes only in a cluster of two voters"),
            WitnessState::Preparing => write!(f, "not ready yet, so both nodes are needed"),
            WitnessState::Unreachable => write!(f, "not reachable, so both nodes are needed"),
            WitnessState::Alone => {
                write!(f, "node {node} acts alone since term {term}: new writes are on one disk only")?;
                return self.error.iter().try_for_each(|error| write!(f, "; the witness fails: {error}"));
            }
            WitnessState::Waiting => write!(f, "no node can lead: waits for node {node}, or for the witness"),
            WitnessState::Behind => {
                write!(
                    f,
                    "no node can lead: node {node} acted alone and has newer writes: start node {node}, or repair the link to it"
                )
            }
            WitnessState::Missing => write!(
                f,
                "the object is missing, so both nodes are needed: check that both name the same witness. While both \
                 run, the leader creates the object"
            ),
            WitnessState::Foreign => write!(f, "the object is not the expected one, so both nodes are needed"),
            WitnessState::Alarm if self.error.is_some() => write!(
                f,
                "node {node} has become leader without writes that this node acknowledged while it acted alone, so \
                 this node has stopped serving"
            ),
            WitnessState::Alarm => write!(
                f,
                "the object was changed while this node acted alone, so it has stopped leading. If an old copy was \
                 put back, node {node} may lead without the newest writes: stop it, and back up this node's data"
            ),
            WitnessState::Disabled => {
                write!(f, "the cluster has one, but this node was started without it and can't go on alone")
            }
        }?;
        self.error.iter().try_for_each(|error| write!(f, ": {error}"))
    }
}
