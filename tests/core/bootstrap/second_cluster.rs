//! Which nodes stop when another cluster calls them, and what remains of their data.
//! `copies.rs` has the whole story, with restarts and remedies.

use amaters_cluster_core::message::{CommitNotice, Envelope, RemovalNotice};
use amaters_cluster_core::{EntryId, GroupId, Input, LogIndex, Member, MembershipChange, SECOND_CLUSTER, Term, wire};

use super::*;

/// A message that the leader of another cluster sends to its member node 1.
fn call() -> Envelope {
    let notice = CommitNotice { term: Term(7), committed: EntryId::default() };
    Envelope { cluster: ClusterId([9; 16]), ..Envelope::new(NODE_2, NODE_1, Message::CommitNotice(notice)) }
}

/// Delivers an envelope to node 1. Returns its reason if it then tells its host to end it.
fn deliver(cluster: &mut Cluster, envelope: &Envelope) -> Option<String> {
    cluster.input(NODE_1, Input::Receive { sender: NODE_2, envelope: wire::encode_envelope(envelope) });
    cluster.run(SECOND);
    let reason = |event| if let NodeEvent::Diverged(_, reason) = event { Some(reason) } else { None };
    cluster.take_events().into_iter().find_map(reason)
}

#[test]
fn the_node_stops_leading_at_once_and_ends_when_that_is_durable() {
    let mut cluster = bootstrapped(1);
    cluster.member_mut(NODE_1).disk_stalled = true;
    assert_eq!((deliver(&mut cluster, &call()), cluster.leader()), (None, None));
    cluster.member_mut(NODE_1).disk_stalled = false;
    let reason = deliver(&mut cluster, &call()).expect("it ends");
    assert!(reason.starts_with(SECOND_CLUSTER) && reason.contains(&call().cluster.to_string()), "{reason}");
}

#[test]
fn a_read_only_node_shows_the_writes_of_a_second_cluster() {
    let mut cluster = bootstrapped(1);
    assert!(accepts_writes(&mut cluster, NODE_1));
    assert!(deliver(&mut cluster, &call()).is_some());
    cluster.crash(NODE_1, 0);
    cluster.member_mut(NODE_1).config.read_only = true;
    cluster.restart(NODE_1);
    cluster.run(SECOND);
    assert_eq!(cluster.member(NODE_1).machine.len(), 1);
}

#[test]
fn messages_that_do_not_treat_the_node_as_a_member_stop_nothing() {
    let removal = Message::RemovalNotice(RemovalNotice { term: Term(7), version: LogIndex(5) });
    for envelope in [
        Envelope { message: removal, ..call() },
        Envelope { to: NODE_3, ..call() },
        Envelope { from: NODE_3, ..call() },
        Envelope { group: GroupId(1), ..call() },
    ] {
        let mut cluster = bootstrapped(1);
        assert_eq!(deliver(&mut cluster, &envelope), None, "{envelope:?}");
        assert!(accepts_writes(&mut cluster, NODE_1));
    }
}

#[test]
fn a_cluster_that_has_had_other_members_only_refuses_the_call() {
    let mut alone_again = bootstrapped(1);
    alone_again.add_spare(NODE_3, NODE_1);
    let learner = Member { id: NODE_3, address: "three".to_owned() };
    for change in [MembershipChange::AddLearner(learner), MembershipChange::Remove(NODE_3)] {
        alone_again.change(NODE_1, change);
        alone_again.run(SECOND);
    }
    for mut cluster in [bootstrapped(2), alone_again] {
        assert_eq!(deliver(&mut cluster, &call()), None);
        assert!(accepts_writes(&mut cluster, NODE_1));
    }
}
