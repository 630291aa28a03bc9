//! Nodes whose address in the log is wrong, because they have moved or it was mistyped. A node with
//! a correct address for the others lets the cluster connect again.

use redis::Commands as _;
use ukehi_harness::process::{Processes, wait_until};

/// Stops all nodes, and restarts them with new addresses for these ids. The `--peer` flags of all
/// nodes name the new addresses, but the log still has the old ones.
fn move_members(cluster: &mut Processes, ids: &[u64]) {
    for id in 1..=3 {
        cluster.stop(id);
    }
    ids.iter().for_each(|id| cluster.relocate(*id));
    for id in 1..=3 {
        cluster.restart(id);
    }
    (1..=3).for_each(|id| cluster.ready(id));
}

/// Checks that the cluster survives the loss of its leader, and that the old leader catches up
/// afterwards.
fn expect_whole(cluster: &mut Processes) {
    let lost = cluster.leader();
    cluster.kill(lost);
    let leader = wait_until("the others elect a leader", || {
        let others = cluster.nodes().iter().filter(|node| node.id != lost);
        others.filter_map(|node| node.status()?.leader).find(|leader| *leader != lost)
    });
    let write = || cluster.node(leader).connect().set::<_, _, ()>("a", 1).ok();
    wait_until("the new leader takes a write", write);
    cluster.restart(lost);
    cluster.settled();
}

#[test]
fn moved_members_stay_connected_when_the_membership_changes() {
    for moved in [&[1, 2][..], &[1, 2, 3]] {
        let mut cluster = Processes::start(3);
        move_members(&mut cluster, moved);
        let (done, said) = cluster.member(&["add-learner", "4=127.0.0.1:9"]);
        assert!(done, "{said}");
        for id in moved {
            assert!(said.contains(&cluster.node(*id).listen.to_string()), "{said}");
        }
        expect_whole(&mut cluster);
    }
}

#[test]
fn all_members_move_one_at_a_time() {
    let mut cluster = Processes::start(3);
    let first_flags = [1, 2, 3].map(|id| cluster.arguments(id));
    for (id, flags) in (1..).zip(first_flags) {
        cluster.stop(id);
        let old = cluster.node(id).listen.to_string();
        cluster.relocate(id);
        let new = cluster.node(id).listen.to_string();
        let moved = |flag: &String| flag.strip_suffix(&old).map_or(flag.clone(), |id| format!("{id}{new}"));
        cluster.restart_with(id, &flags.iter().map(moved).collect::<Vec<_>>());
        wait_until("the moved node takes a write", || cluster.node(id).connect().set::<_, _, ()>("a", id).ok());
        cluster.settled();
    }
}

#[test]
fn members_with_a_mistyped_address_are_reached() {
    let mut cluster = Processes::start(3);
    let third = format!("3={}", cluster.node(3).listen);
    let (done, said) = cluster.member(&["replace", &format!("1=127.0.0.1:9,2=127.0.0.1:10,{third}")]);
    assert!(done, "{said}");
    expect_whole(&mut cluster);
}

#[test]
fn the_address_of_another_member_is_refused() {
    let cluster = Processes::start(3);
    let at = |id, address_of| format!("{id}={}", cluster.node(address_of).listen);
    let replacement = [at(1, 1), at(2, 2), at(4, 3)].join(",");
    for change in [["add", &at(4, 3)], ["replace", &replacement]] {
        let (done, said) = cluster.member(&change);
        assert!(!done && said.contains("node 3 already uses"), "{change:?}: {said}");
    }
}

#[test]
fn a_moved_single_node_accepts_new_members() {
    let mut cluster = Processes::start(1);
    cluster.stop(1);
    cluster.relocate(1);
    cluster.restart(1);
    cluster.ready(1);
    cluster.join(2);
    cluster.join(3);
    cluster.stop(3);
    cluster.relocate(3);
    cluster.restart(3);
    cluster.ready(3);
    expect_whole(&mut cluster);
}
