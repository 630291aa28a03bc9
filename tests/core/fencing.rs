//! Fencing tokens: a token that is issued later is always greater, across crashes and changes of
//! leader.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use amaters_cluster_core::fencing::{FencingToken, FencingTokenState};
use amaters_cluster_core::{EntryId, LogIndex, NodeId, Token};
use fastrand::Rng;
use ukehi_kv::{KeyValue, Reply, Slice, Write};
use ukehi_sim::cluster::{Cluster, RequestOutcome};

const FENCES: [&str; 3] = ["a", "b", "c"];

#[test]
fn fencing_tokens_increase_across_crashes_and_changes_of_leader() {
    let (mut given, mut terms) = (0, 0);
    for seed in 0..100 {
        let story = FencingClients::live(seed);
        given += story.given.len();
        terms += story.given.iter().map(|(_, token, _)| token.term).collect::<BTreeSet<_>>().len();
        story.check();
    }
    assert!(given > 2_000 && terms > 300, "{given} tokens of {terms} terms say little");
}

/// The tokens that clients received from a cluster with random faults.
struct FencingClients {
    cluster: Cluster,
    /// For each token: the name of the fence that issued it, the token, and the greatest token of
    /// any fence that any client had received when this one was requested.
    given: Vec<(&'static str, FencingToken, FencingToken)>,
}

impl FencingClients {
    fn live(seed: u64) -> Self {
        let (mut rng, mut cluster) = (Rng::with_seed(seed), Cluster::with(3, |config| config.seed += 10 * seed));
        let mut asked: Vec<(Token, &'static str, FencingToken)> = Vec::new();
        let (mut given, mut greatest) = (Vec::new(), FencingToken::default());
        for _ in 0..150 {
            let ids = cluster.ids();
            let at = ids[rng.usize(..3)];
            match rng.u32(..10) {
                0 if cluster.node(at).is_some() => drop(cluster.crash(at, rng.usize(..3))),
                1 => ids
                    .into_iter()
                    .filter(|id| cluster.node(*id).is_none())
                    .collect::<Vec<_>>()
                    .into_iter()
                    .for_each(|id| cluster.restart(id)),
                2 => cluster.isolate(cluster.leader().unwrap_or(at)),
                3 => cluster.heal(),
                _ => {
                    let fence = FENCES[rng.usize(..3)];
                    let token = cluster.propose(at, Write::FenceNext { name: Slice::new(fence.as_bytes()) }.encode());
                    asked.push((token, fence, greatest));
                }
            }
            cluster.run(Duration::from_millis(rng.u64(10..400)));
            asked.retain(|(token, fence, before)| {
                let Some(RequestOutcome::Applied(index)) = cluster.outcome(*token) else { return true };
                let token = issued(&cluster, index);
                given.push((*fence, token, *before));
                greatest = greatest.max(token);
                false
            });
        }
        cluster.heal();
        for id in cluster.ids() {
            if cluster.node(id).is_none() {
                cluster.restart(id);
            }
        }
        cluster.run(Duration::from_secs(3));
        Self { cluster, given }
    }

    fn check(&self) {
        let tokens: Vec<_> = self.given.iter().map(|(_, token, _)| *token).collect();
        assert_eq!(tokens.iter().collect::<BTreeSet<_>>().len(), tokens.len(), "a token was given twice: {tokens:?}");
        for (fence, token, before) in &self.given {
            assert!(token > before, "{fence} gave {token} to one who asked when {before} was known");
        }
        // A resource that sees the holders in the order of their tokens accepts all of them.
        // Afterwards, it rejects all but the last.
        for fence in FENCES {
            let mut guard = FencingTokenState::default();
            let mut tokens: Vec<_> =
                self.given.iter().filter(|(name, ..)| *name == fence).map(|(_, token, _)| *token).collect();
            tokens.sort_unstable();
            assert!(tokens.iter().all(|token| guard.check(*token).is_ok()));
            assert_eq!(tokens.iter().filter(|token| guard.check(**token).is_ok()).count(), tokens.len().min(1));
        }
        // All nodes have issued the same tokens, however often they restarted.
        let states: BTreeMap<_, _> = self.cluster.ids().into_iter().map(|id| (id, state(&self.cluster, id))).collect();
        let [one, two, three] = &states.values().collect::<Vec<_>>()[..] else { panic!("three nodes") };
        assert!(one == two && two == three);
    }
}

/// The token that the log entry at `index` issued, according to a node's state machine.
fn issued(cluster: &Cluster, index: LogIndex) -> FencingToken {
    let knows = |id: &NodeId| cluster.member(*id).machine.iter().any(|committed| committed.index == index);
    let node = cluster.ids().into_iter().find(knows).expect("whoever answered has applied it");
    let mut machine = KeyValue::new();
    for committed in &cluster.member(node).machine {
        let reply = machine.write(EntryId { term: committed.term, index: committed.index }, &committed.command);
        if committed.index == index {
            let Some(Reply::Token(token)) = Reply::decode(&reply) else { panic!("{reply:?}") };
            return token;
        }
    }
    unreachable!("it knows entry {index}")
}

fn state(cluster: &Cluster, id: NodeId) -> KeyValue {
    let mut machine = KeyValue::new();
    for committed in &cluster.member(id).machine {
        machine.write(EntryId { term: committed.term, index: committed.index }, &committed.command);
    }
    machine
}
