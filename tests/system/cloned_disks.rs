//! Clusters on copies of another cluster's disks, which have to leave the original alone.

use redis::Commands as _;
use ukehi_harness::files::copy_directory;
use ukehi_harness::process::{Processes, wait_until};

/// A running cluster whose log has its addresses, and a prepared one on copies of its directories.
fn original_and_copy() -> (Processes, Processes) {
    let mut original = Processes::start(3);
    for change in [&["add-learner", "4=127.0.0.1:9"], &["remove", "4"]] {
        let (done, said) = original.member(change);
        assert!(done, "{said}");
    }
    original.settled();
    let mut copy = Processes::prepare(3, &[]);
    copy.set_encryption(&["--key-file", &original.key_file().display().to_string()]);
    for id in 1..=3 {
        original.kill(id);
        copy_directory(&original.data_dir(id), &copy.data_dir(id));
    }
    (original.started(), copy)
}

/// Writes at each node of both clusters, and checks that each cluster has its own keys only.
fn expect_separate(original: &Processes, copy: &Processes) {
    let clusters = [(original, "original"), (copy, "copy")];
    for (cluster, name) in clusters {
        for node in cluster.nodes() {
            wait_until("the node takes a write", || {
                node.connect().set::<_, _, ()>(format!("{name} {}", node.id), 1).ok()
            });
        }
    }
    for (cluster, name) in clusters {
        for node in cluster.nodes() {
            let mut keys: Vec<String> = wait_until("the node lists its keys", || node.connect().keys("*").ok());
            keys.sort();
            assert_eq!(keys, [1, 2, 3].map(|id| format!("{name} {id}")));
        }
    }
}

#[test]
fn copies_with_their_own_peers_never_dial_the_original() {
    let (original, copy) = original_and_copy();
    let copy = copy.started();
    expect_separate(&original, &copy);
    for (id, peer) in [(1, 2), (1, 3), (2, 1), (2, 3), (3, 1), (3, 2)] {
        let log = copy.log(id);
        assert!(!log.contains(&format!("address={} ", original.node(peer).listen)), "{log}");
        assert!(log.contains(&format!("no longer at its address in the log, {}", original.node(peer).listen)), "{log}");
    }
}

#[test]
fn a_copy_without_a_record_of_its_peers_is_refused_by_the_original() {
    let (original, mut copy) = original_and_copy();
    for id in 1..=3 {
        std::fs::remove_file(copy.data_dir(id).join("addresses")).expect("the original has stored its addresses");
    }
    copy.restart(1);
    wait_until("both sides name the second process", || {
        let refuses = |id| original.log(id).contains("refused a second process that calls itself node 1");
        (refuses(2) && refuses(3) && copy.log(1).contains("refused this node as a second process")).then_some(())
    });
    assert!(copy.log(1).contains("it is not known which is newer"));
    copy.restart(2);
    copy.restart(3);
    expect_separate(&original, &copy);
    let refused = copy.node(1).listen.to_string();
    assert!(!std::fs::read_to_string(original.data_dir(2).join("addresses")).unwrap().contains(&refused));
}
