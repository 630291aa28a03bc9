//! Changes the key of a running cluster.

use std::fs;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;

use redis::Commands;
use ukehi::admin::EncryptionView;
use ukehi_harness::process::{Processes, said, ukehi, wait_until};
use ukehi_harness::stop::StopOnDrop;

#[test]
fn keys_can_be_changed_under_load_and_retired() {
    let snapshots = ["--snapshots-kept", "1", "--snapshot-every-entries", "0", "--snapshot-every-bytes", "0"];
    let mut cluster = Processes::start_with(3, &snapshots);
    let (stop, counts) = (AtomicBool::new(false), [0; 3].map(AtomicU64::new));
    thread::scope(|scope| {
        let stopping = StopOnDrop(&stop);
        let writers: Vec<_> = (0..3)
            .zip(&counts)
            .map(|(writer, count)| {
                scope.spawn({
                    let (cluster, stop) = (&cluster, &stop);
                    move || write(cluster, writer, count, stop)
                })
            })
            .collect();
        let let_them_write = || {
            for (writer, count) in writers.iter().zip(&counts) {
                let enough = count.load(Ordering::Relaxed) + 20;
                // A writer only ends early if it fails, which `join` reports.
                let is_done = || count.load(Ordering::Relaxed) > enough || writer.is_finished();
                wait_until("the writer gets on", || is_done().then_some(()));
            }
        };
        for _ in 0..2 {
            let_them_write();
            cluster.rotate_key();
        }
        let_them_write();
        drop(stopping);
        writers.into_iter().for_each(|writer| writer.join().expect("it wrote"));
    });
    let written = counts.map(AtomicU64::into_inner);
    expect_all(&cluster, &written);
    assert_eq!(encryption(&cluster, 1), (3, vec![1, 2, 3], vec![]));

    for id in 1..=3 {
        cluster.kill(id);
    }
    (1..=3).for_each(|id| cluster.restart(id));
    cluster.leader();
    cluster.settled();
    expect_all(&cluster, &written);
    let (done, words) = cluster.key(&["rotate"]);
    assert!(!done && words.contains("already uses this version of the key"), "{words}");

    // Once newer snapshots replace the entries encrypted with old keys, those are no longer needed.
    for node in cluster.nodes() {
        let (done, words) = said(ukehi().args(["snapshot", "create", "--admin", &node.admin.to_string()]));
        assert!(done, "{words}");
    }
    for id in 1..=3 {
        wait_until("both old versions can be retired", || (encryption(&cluster, id).2 == [1, 2]).then_some(()));
    }
    let (done, words) = cluster.key(&["list"]);
    assert!(done && words.contains("None of these nodes needs version 1, 2 any more"), "{words}");
    let text = fs::read_to_string(cluster.key_file()).expect("ours");
    let kept: Vec<_> = text.lines().filter(|line| !line.starts_with("1 ") && !line.starts_with("2 ")).collect();
    fs::write(cluster.key_file(), kept.join("\n") + "\n").expect("ours");
    for id in 1..=3 {
        cluster.stop(id);
    }
    (1..=3).for_each(|id| cluster.restart(id));
    cluster.leader();
    expect_all(&cluster, &written);
    assert_eq!(encryption(&cluster, 1).1, [3]);
}

#[test]
fn a_node_without_the_current_key_names_and_awaits_it() {
    let mut cluster = Processes::start(3);
    let old = cluster.key_file().with_file_name("old.keys");
    fs::copy(cluster.key_file(), &old).expect("ours");
    let () = cluster.node(cluster.leader()).connect().set("before", 1).expect("acknowledged");
    cluster.rotate_key();
    let () = cluster.node(cluster.leader()).connect().set("after", 2).expect("acknowledged");
    cluster.settled();
    let new = cluster.key_file().display().to_string();

    // A node that has entries encrypted with the new key refuses to start without it.
    cluster.kill(3);
    cluster.set_encryption(&["--key-file", &old.display().to_string()]);
    cluster.restart(3);
    assert_eq!(cluster.ended(3).code(), Some(3));
    let words = cluster.log(3);
    assert!(words.contains("version 2 of the log key is needed, and only 1 is available"), "{words}");
    assert!(words.contains("Give this node the same keys as the others"), "{words}");

    // A node that has not received such entries yet waits for the key.
    cluster.begin_to_join(4);
    let lacks = || cluster.node(4).status()?.encryption?.missing;
    assert_eq!(wait_until("it says what it lacks", lacks), 2);
    let (done, words) = said(ukehi().args(["key", "list", "--admin", &cluster.node(4).admin.to_string()]));
    assert!(!done && words.contains("lacks"), "{words}");
    fs::copy(cluster.key_file(), &old).expect("ours");
    cluster.votes(4);
    let mut client = cluster.node(4).connect();
    assert_eq!((client.get::<_, u8>("before"), client.get::<_, u8>("after")), (Ok(1), Ok(2)));
    assert_eq!(encryption(&cluster, 4), (2, vec![1, 2], vec![]));

    cluster.set_encryption(&["--key-file", &new]);
    cluster.restart(3);
    cluster.settled();
}

#[test]
fn a_key_that_a_voter_lacks_is_not_used() {
    let mut cluster = Processes::prepare(3, &[]);
    let old = cluster.key_file().with_file_name("old.keys");
    fs::copy(cluster.key_file(), &old).expect("ours");
    cluster.restart(1);
    cluster.restart(2);
    cluster.set_encryption(&["--key-file", &old.display().to_string()]);
    cluster.restart(3);
    cluster.leader();
    let (done, words) = cluster.key(&["rotate"]);
    assert!(!done && words.contains("already uses this version of the key"), "{words}");
    let (done, words) = cluster.key(&["rotate", "--version", "7"]);
    assert!(!done && words.contains("version 7 of the log key is needed"), "{words}");
    // Node 3 does not get the new key. If it were the leader, it would not know that there is a new
    // version.
    if cluster.leader() == 3 {
        let (done, words) = said(ukehi().args(["transfer", "--to", "1", "--admin", &cluster.admin_addresses()]));
        assert!(done, "{words}");
        wait_until("another one leads", || (cluster.leader() != 3).then_some(()));
    }
    let (done, _) = said(ukehi().args(["key", "add-version", "--key-file"]).arg(cluster.key_file()));
    assert!(done);
    let (done, words) = cluster.key(&["rotate"]);
    assert!(!done && words.contains("did not change the key"), "{words}");
    let leader = cluster.leader();
    assert!(cluster.log(leader).contains("3 did not confirm in time that it has this key"), "{}", cluster.log(leader));
    assert_eq!(encryption(&cluster, leader).0, 1);
    let () = cluster.node(3).connect().set("still", "there").expect("acknowledged");
}

/// Writes numbers until told to stop. Counts those that were acknowledged.
fn write(cluster: &Processes, writer: u64, acknowledged: &AtomicU64, stop: &AtomicBool) {
    let mut client = cluster.node(writer + 1).connect();
    while !stop.load(Ordering::Relaxed) {
        let count = acknowledged.load(Ordering::Relaxed);
        let () = client.set(format!("{writer}-{count}"), count).expect("a change of the key refuses nobody");
        acknowledged.fetch_add(1, Ordering::Relaxed);
    }
}

fn expect_all(cluster: &Processes, written: &[u64]) {
    for node in cluster.nodes() {
        let mut client = node.connect();
        for (writer, count) in written.iter().enumerate() {
            let keys: Vec<_> = (0..*count).map(|n| format!("{writer}-{n}")).collect();
            let values: Vec<u64> = client.mget(keys).expect("they are there");
            assert_eq!(values, (0..*count).collect::<Vec<_>>());
        }
    }
}

/// The current version, all available versions, and those that can be retired.
fn encryption(cluster: &Processes, id: u64) -> (u32, Vec<u32>, Vec<u32>) {
    let EncryptionView { version, held, retirable, .. } =
        wait_until("the node answers", || cluster.node(id).status()).encryption.expect("it seals");
    (version, held, retirable)
}
