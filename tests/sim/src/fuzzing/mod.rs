//! Runs a node whose peers, host and clock act as a string of bytes says. A fuzzer generates the
//! bytes, and tests repeat its findings.
//!
//! The first bytes determine the cluster, the journal and the role of the node. The rest is a list
//! of inputs: messages with plausible numbers, the node's own envelopes sent back or damaged,
//! random bytes, finished writes, requests, time, and crashes. The node must never panic, and
//! `TestNode` checks its behaviour after each tick.
//!
//! These files only use the core, because `fuzz/` compiles them too.

pub(crate) mod bytes;
mod members;
mod messages;
mod test_node;

use amaters_cluster_core::message::{HeartbeatRequest, Message, PreVoteResponse, RequestVoteResponse};
use amaters_cluster_core::{EntryId, Input, NodeState, Term, Ticket, Timestamp};

use bytes::FuzzInput;
use test_node::TestNode;

/// The most inputs of one run. The rest of the bytes is ignored.
const MAX_INPUTS: usize = 400;

/// Runs a node with these inputs.
///
/// # Panics
/// If the node panics, or violates an invariant.
pub fn run(bytes: &[u8]) {
    let mut bytes = FuzzInput(bytes);
    let mut test_node = TestNode::from_bytes(&mut bytes);
    take_role(&mut test_node, bytes.number(5));
    for _ in 0..MAX_INPUTS {
        if bytes.0.is_empty() {
            return;
        }
        take_input(&mut test_node, &mut bytes);
        if bytes.number(4) > 0 {
            test_node.tick();
        }
    }
}

/// Brings the node into one of its roles, with messages from its peers: 0 is the role after its
/// start, 1 a follower, 2 a pre-candidate, 3 a candidate, and 4 a leader.
fn take_role(test_node: &mut TestNode, role: u64) {
    if role == 0 || test_node.peers().is_empty() {
        return;
    }
    if role == 1 {
        let term = test_node.term().next();
        let heartbeat = HeartbeatRequest {
            term,
            incarnation: 1,
            committed: EntryId::default(),
            round: 0,
            sent_at: None,
            failed: Vec::new(),
            doubtful: Vec::new(),
            key: None,
            takes_writes: true,
        };
        test_node.receive(test_node.peers()[0], Message::HeartbeatRequest(heartbeat));
        test_node.tick();
        return;
    }
    test_node.pass_ms(400);
    test_node.tick();
    if role > 2 {
        let (term, proposed_term) = (test_node.term(), test_node.term().next());
        for peer in test_node.peers() {
            test_node
                .receive(peer, Message::PreVoteResponse(PreVoteResponse { term, proposed_term, vote_granted: true }));
        }
        test_node.tick();
    }
    if role > 3 {
        test_node.complete(u64::MAX);
        test_node.tick();
        let term = test_node.term();
        for peer in test_node.peers() {
            test_node.receive(
                peer,
                Message::RequestVoteResponse(RequestVoteResponse { term, vote_granted: true, clock: Timestamp::NONE }),
            );
        }
        test_node.tick();
        assert!(test_node.state() == NodeState::Leader || !test_node.votes(), "all have voted for it");
    }
}

fn take_input(test_node: &mut TestNode, bytes: &mut FuzzInput<'_>) {
    match bytes.number(21) {
        0..=5 => {
            let sender = test_node.peer(bytes);
            let message = messages::message(test_node, bytes);
            test_node.receive(sender, message);
        }
        6 | 7 => test_node.receive_echo(bytes),
        8 => {
            let (sender, length) = (test_node.peer(bytes), bytes.number(64));
            let envelope = bytes.take(length).to_vec();
            test_node.receive_bytes(sender, envelope);
        }
        9 | 10 => test_node.complete(bytes.number(4)),
        11 => test_node.input(Input::Persisted { ticket: Ticket(bytes.any()) }),
        12 => test_node.propose(bytes),
        13 => test_node.read(),
        14 => test_node.pass_ms(bytes.number(400)),
        15 => test_node.change_session(bytes),
        16 | 17 => test_node.report_results(bytes.number(4)),
        18 => test_node.transfer(bytes),
        19 => test_node.change_membership(bytes),
        _ if bytes.number(4) == 0 => test_node.restart(bytes.number(8)),
        _ => test_node.pass_ms(20),
    }
}

/// Returns a term or an index. Usually it differs from the node's own one by 7 at most.
fn near(bytes: &mut FuzzInput<'_>, own: u64) -> u64 {
    match bytes.number(16) {
        15 => bytes.any(),
        14 => 0,
        offset => own.saturating_add(offset).saturating_sub(6),
    }
}

/// Returns a term, usually close to that of the node.
fn near_term(test_node: &TestNode, bytes: &mut FuzzInput<'_>) -> Term {
    Term(near(bytes, test_node.term().0))
}
