//! Two real nodes and a witness in an S3 server on loopback. Clients write all the time, and no
//! acknowledged write may be lost.

mod pair;
mod s3;

use amaters_cluster::witness::WitnessState::{Alone, Behind, Missing, Preparing, Unused, Waiting};
use ukehi_harness::process::{Version, said, ukehi, wait_until};

use pair::{Pair, kills};

fn other(id: u64) -> u64 {
    3 - id
}

/// Kills the leader and the follower in turn, three times by default. With `KILLS=50`, it kills more
/// often, and prints the pauses that the product's own timeouts give. The simulator checks that
/// they are short.
#[test]
#[ignore = "needs Python and pip, for the S3 server moto"]
fn either_node_can_be_killed_again_and_again() {
    let Some(mut pair) = Pair::start(&[]) else { return };
    let (mut pauses, mut dead) = (Vec::new(), None);
    for round in 0..kills().unwrap_or(3) {
        if let Some(id) = dead {
            pair.cluster.restart(id);
            pair.is_whole();
        }
        let leader = pair.cluster.leader();
        let victim = if round % 2 == 0 { leader } else { other(leader) };
        pauses.push(pair.kill(victim, other(victim)));
        assert_eq!(pair.has_state(other(victim), Alone).node, Some(other(victim)));
        pair.goes_on();
        dead = Some(victim);
    }
    println!("writes went on after {pauses:.2?}");
    let dead = dead.expect("a node was killed");
    let (done, words) = pair.cluster.member(&["remove", &dead.to_string()]);
    assert!(done, "{words}");
    pair.has_state(other(dead), Unused);
    pair.has_lost_nothing(other(dead));
}

#[test]
#[ignore = "needs Python and pip, for the S3 server moto"]
fn a_healthy_pair_neither_writes_nor_needs_the_witness() {
    let Some(mut pair) = Pair::start(&["--witness-delay", "1m", "--engine", "native"]) else { return };
    assert!(pair.status_says(1, "witness: reachable, not in use"));
    let writes = pair.bucket.writes();
    pair.cluster.rotate_key();
    pair.cluster.transfer();
    pair.is_whole();
    pair.bucket.set_stopped(true);
    pair.goes_on();
    pair.bucket.set_stopped(false);
    assert_eq!(pair.bucket.writes(), writes);

    let follower = other(pair.cluster.leader());
    let elsewhere = format!("s3://{}/another-name", pair.bucket.name);
    pair.cluster.set_flags(&["--witness", &elsewhere, "--witness-delay", "1m"]);
    pair.cluster.stop(follower);
    pair.cluster.restart(follower);
    pair.has_state(follower, Missing);
    assert!(!pair.status_says(1, "check that both name the same witness"));
    pair.has_lost_nothing(1);
}

#[test]
#[ignore = "needs Python and pip, for the S3 server moto"]
fn one_node_goes_on_behind_a_cut_link_and_the_other_waits_for_it() {
    let Some(mut pair) = Pair::start(&["--lease-reads"]) else { return };
    pair.set_link_cut(true);
    let acts_alone = |id: &u64| {
        let witness = pair.cluster.node(*id).status().and_then(|status| status.witness);
        witness.is_some_and(|witness| witness.is(Alone) && witness.node == Some(*id))
    };
    let holder = wait_until("a node acts alone", || (1..=2).find(acts_alone));
    let waiting = other(holder);
    pair.goes_on();
    assert!(!pair.status_says(holder, "new writes are on one disk only"));
    let node = pair.cluster.node(holder);
    assert_eq!(node.metric("amaters_cluster_witness_state{state=\"alone\"}"), Some(1.0));
    let readiness =
        wait_until("the holder is ready", || ureq::get(format!("http://{}/readyz", node.admin)).call().ok());
    assert!(readiness.into_body().read_to_string().is_ok_and(|text| text.starts_with("ok\nwitness: node")));
    assert!(pair.cluster.log(holder).contains(&format!("node {holder} acts alone since term")));

    pair.cluster.kill(holder);
    pair.set_link_cut(false);
    assert_eq!(pair.has_state(waiting, Behind).node, Some(holder));
    assert!(!pair.status_says(waiting, &format!("has newer writes: start node {holder}")));
    assert!(!pair.cluster.node(waiting).is_ready());

    pair.cluster.kill(waiting);
    pair.cluster.restart(holder);
    pair.goes_on();
    pair.cluster.restart(waiting);
    pair.has_lost_nothing(waiting);
}

#[test]
#[ignore = "needs Python and pip, for the S3 server moto"]
fn a_node_waits_for_a_stopped_store_and_then_fills_a_new_disk() {
    let Some(mut pair) = Pair::start(&[]) else { return };
    let dead = pair.cluster.leader();
    let survivor = other(dead);
    pair.bucket.set_stopped(true);
    pair.cluster.kill(dead);
    pair.has_state(survivor, Waiting);
    assert!(!pair.status_says(survivor, &format!("waits for node {dead}, or for the witness: no answer within")));
    pair.bucket.set_stopped(false);
    pair.has_state(survivor, Alone);
    pair.goes_on();

    std::fs::remove_dir_all(pair.cluster.data_dir(dead)).expect("it is the test's");
    pair.cluster.restart(dead);
    pair.cluster.votes(dead);
    pair.is_whole();
    pair.kill(survivor, dead);
    pair.has_lost_nothing(dead);
}

#[test]
#[ignore = "needs Python and pip, for the S3 server moto"]
fn a_pair_is_restarted_grows_shrinks_and_replaces_a_dead_node() {
    let Some(mut pair) = Pair::start(&[]) else { return };
    for id in [1, 2] {
        assert!(pair.cluster.stop(id).success());
        pair.goes_on();
        pair.cluster.restart(id);
        pair.cluster.ready(id);
    }
    pair.cluster.join(3);
    pair.has_state(3, Unused);
    pair.goes_on();
    let (done, words) = pair.cluster.member(&["remove", "3"]);
    assert!(done, "{words}");
    pair.cluster.retire(3);
    pair.is_whole();

    pair.kill(2, 1);
    pair.cluster.join(4);
    let voters = [1, 4].map(|id| format!("{id}={}", pair.cluster.node(id).listen)).join(",");
    let admin = [1, 4].map(|id| pair.cluster.node(id).admin.to_string()).join(",");
    let (done, words) = said(ukehi().args(["member", "replace", &voters, "--admin", &admin]));
    assert!(done, "{words}");
    pair.has_lost_nothing(4);
}

#[test]
#[ignore = "needs Python and pip, for the S3 server moto"]
fn a_pair_gets_its_witness_by_a_rolling_upgrade() {
    let Some(mut pair) = Pair::launch(&[], Version::Previous) else { return };
    for id in [1, 2] {
        pair.goes_on();
        pair.has_state(id, Preparing);
        assert_eq!(pair.bucket.writes(), 0);
        pair.cluster.stop(id);
        pair.cluster.install(id, Version::Present);
        pair.cluster.restart(id);
    }
    pair.is_whole();
    pair.kill(1, 2);
    pair.has_lost_nothing(2);
}
