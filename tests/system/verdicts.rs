//! What `ukehi status` says about real clusters in trouble.

use std::time::Duration;

use redis::Commands as _;
use ukehi_harness::external_programs::skip;
use ukehi_harness::process::{Processes, said, ukehi, wait_until};
use ukehi_harness::slow_disk::SlowDisk;
use ukehi_harness::timeouts::Timeouts;

/// Waits until the status has a text, with which it must fail. Returns all that it says.
fn status_says(cluster: &Processes, text: &str) -> String {
    wait_until(&format!("the status has {text:?}"), || {
        let (is_healthy, words) = said(ukehi().args(["status", "--admin", &cluster.admin_addresses()]));
        assert!(!is_healthy || !words.contains(text), "{words}");
        words.contains(text).then_some(words)
    })
}

#[test]
fn cut_links_are_not_taken_for_lost_disks() {
    let mut cluster = Processes::prepare(2, &[]).with(Timeouts::Product);
    let links = cluster.slow_links();
    let cluster = cluster.started();
    links.iter().for_each(|link| link.set_cut(true));
    let status = status_says(&cluster, "No leader. Other nodes hear nothing from nodes 1 and 2");
    let (done, removal) = cluster.member(&["remove", "2"]);
    assert!(!done, "{removal}");
    for words in [status, removal] {
        assert!(words.contains("probably the network") && !words.contains("recover"), "{words}");
    }
}

#[test]
fn a_stalled_disk_of_a_follower_is_named() {
    let mut cluster = Processes::start(3);
    let Some(disk) = SlowDisk::compile(cluster.directory()) else { return skip("stalled disks", "there is no cc") };
    let (leader, follower) = (cluster.leader(), cluster.leader() % 3 + 1);
    cluster.kill(follower);
    cluster.add_environment(disk.environment());
    cluster.restart(follower);
    cluster.ready(follower);
    disk.set_delay(Duration::from_secs(600));
    let _: () = cluster.node(leader).connect().set("a", 1).expect("two disks are enough");
    status_says(&cluster, &format!("The disk of node {follower} has stored nothing for"));
}

#[test]
fn different_lists_of_peers_are_named() {
    let mut cluster = Processes::prepare(2, &[]);
    cluster.restart(1);
    let third = format!("3={}", cluster.free_port());
    cluster.set_flags(&["--peer", &third]);
    cluster.restart(2);
    status_says(&cluster, "The lists of peers differ: [1, 2] at node 1; [1, 2, 3] at node 2.");
}
