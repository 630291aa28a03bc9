//! AES in the host and in the sandbox produces the same bytes, so each can decrypt the other's.

use redis::Commands as _;
use ukehi_harness::process::{Processes, wait_until};

fn sealed_by(cluster: &Processes, id: u64) -> String {
    wait_until("its status", || cluster.node(id).status()?.encryption).sealed_by
}

#[test]
fn host_and_sandbox_decrypt_each_others_data() {
    const SNAPSHOTS: [&str; 2] = ["--snapshot-every-entries", "10"];
    let mut cluster = Processes::start_with(3, &SNAPSHOTS);
    for (round, (aes, by)) in [("host", "host"), ("sandbox", "component"), ("host", "host")].into_iter().enumerate() {
        cluster.set_flags(&[&SNAPSHOTS[..], &["--aes", aes]].concat());
        // Restarted one by one, so that in between some nodes encrypt in the host and others in the
        // sandbox.
        for id in 1..=3 {
            cluster.kill(id);
            cluster.restart(id);
            cluster.ready(id);
        }
        assert_eq!([1, 2, 3].map(|id| sealed_by(&cluster, id)), [by; 3]);
        let mut client = cluster.node(1).connect();
        for n in 0..12 {
            wait_until("a write", || client.set::<_, _, ()>(format!("{round}-{n}"), format!("value {n}")).ok());
        }
        cluster.settled();
        for id in 1..=3 {
            let mut client = cluster.node(id).connect();
            for (earlier, n) in (0..=round).flat_map(|earlier| (0..12).map(move |n| (earlier, n))) {
                assert_eq!(
                    client.get::<_, String>(format!("{earlier}-{n}")).expect("it is read"),
                    format!("value {n}"),
                    "at node {id}"
                );
            }
        }
    }
}
