//! Nodes that start from an old copy of their directory: a backup, or a snapshot of a virtual
//! machine.

use amaters_cluster_core::Operation;

use super::*;

fn copy_journal(cluster: &Cluster, id: NodeId) -> Vec<Operation> {
    cluster.member(id).disk.journal().to_vec()
}

/// Restarts a node with this journal instead of its own.
fn restart_with(cluster: &mut Cluster, id: NodeId, journal: Vec<Operation>) {
    cluster.crash(id, 0);
    cluster.member_mut(id).disk.tamper(|own| *own = journal);
    cluster.restart(id);
}

#[test]
fn a_node_with_an_old_copy_reports_it_and_receives_the_missing_entries() {
    let mut cluster = bootstrapped(3);
    let copy = copy_journal(&cluster, NODE_2);
    assert!(accepts_writes(&mut cluster, NODE_1));
    restart_with(&mut cluster, NODE_2, copy);
    cluster.run(5 * SECOND);
    let messages = log_messages(&mut cluster);
    let expected = "2: ALARM: this node has acknowledged entry";
    assert!(messages.iter().any(|message| message.starts_with(expected)), "{messages:#?}");
    assert_eq!(cluster.member(NODE_2).machine.len(), 1, "it has received the missing entry");
    assert!(!cluster.node(NODE_2).expect("it is up").is_returning());
}

/// The copy ends with uncommitted entries, which a later leader has replaced. It may be shorter or
/// longer than the present log.
#[test]
fn a_node_with_an_old_copy_applies_no_replaced_entries() {
    for replaced in [1, 9] {
        check_copy_with_replaced_entries(replaced);
    }
}

fn check_copy_with_replaced_entries(replaced: usize) {
    let mut cluster = bootstrapped(3);
    let old_leader = cluster.leader().expect("the cluster was bootstrapped");
    cluster.isolate(old_leader);
    for _ in 0..replaced {
        cluster.propose(old_leader, "replaced");
    }
    cluster.run(3 * SECOND);
    let copy = copy_journal(&cluster, old_leader);
    let new_leader = cluster.leader().expect("the others are a majority");
    cluster.heal();
    for command in ["a", "b", "c", "d"] {
        cluster.propose(new_leader, command);
        cluster.run(SECOND);
    }
    restart_with(&mut cluster, old_leader, copy);
    cluster.run(5 * SECOND);
    let commands = cluster.member(old_leader).machine.iter().map(|committed| &committed.command[..]);
    assert_eq!(commands.collect::<Vec<_>>(), [b"a", b"b", b"c", b"d"], "{replaced} entries were replaced");
}

/// No protocol can detect this: no running node has the lost entry.
#[test]
fn old_copies_on_a_majority_lose_writes_undetected() {
    let mut cluster = bootstrapped(3);
    let copies = [NODE_2, NODE_3].map(|id| (id, copy_journal(&cluster, id)));
    assert!(accepts_writes(&mut cluster, NODE_1));
    cluster.crash(NODE_1, 0);
    for (id, copy) in copies {
        restart_with(&mut cluster, id, copy);
    }
    cluster.run(5 * SECOND);
    let leader = cluster.leader().expect("two of three are a majority");
    assert_eq!(cluster.member(leader).machine.len(), 0, "the write is lost");
}
