//! Real nodes whose disks are replaced, and recovery after a majority is lost.

use std::fs;

use redis::Commands;
use rustix::process::Signal;
use ukehi_harness::process::{Processes, said, ukehi, wait_until};

/// Starts the node again with the same flags and an empty disk.
fn replace_disk(cluster: &mut Processes, id: u64) {
    cluster.kill(id);
    fs::remove_dir_all(cluster.data_dir(id)).expect("the node is dead");
    cluster.restart(id);
}

#[test]
fn h60_all_three_disks_can_be_replaced_in_turn_without_loss() {
    let mut cluster = Processes::start(3);
    for (round, id) in [cluster.leader(), 1, 2, 3].into_iter().enumerate() {
        let key = format!("before {round}");
        cluster.ready(id);
        let _: () = cluster.node(id).connect().set(&key, round).expect("it is acknowledged");
        replace_disk(&mut cluster, id);
        wait_until("the node votes again", || {
            let status = cluster.node(id).status()?;
            let voters = status.members.iter().filter(|member| member.role.to_string() == "voter").count();
            (!status.returning && voters == 3 && status.leader.is_some()).then_some(())
        });
    }
    for node in cluster.nodes() {
        wait_until(&format!("node {} sees three voters", node.id), || {
            let roles: Vec<_> = node.status()?.members.iter().map(|it| it.role.to_string()).collect();
            (roles == ["voter"; 3]).then_some(())
        });
        cluster.ready(node.id);
        for round in 0..4 {
            let found: Option<usize> = node.connect().get(format!("before {round}")).expect("it answers");
            assert_eq!(found, Some(round), "at node {}", node.id);
        }
    }
}

#[test]
fn a_first_node_that_has_begun_a_second_cluster_stops_and_keeps_its_writes() {
    let mut cluster = Processes::start(1);
    cluster.join(2);
    cluster.signal(2, Signal::STOP);
    replace_disk(&mut cluster, 1);
    cluster.ready(1);
    let _: () = cluster.node(1).connect().set("kept", "yes").expect("it leads a second cluster");
    let ends = |cluster: &mut Processes, count| {
        wait_until("it stops", || (cluster.log(1).matches("the admin port stays open").count() == count).then_some(()));
        assert!(!cluster.node(1).is_ready());
        assert_eq!(cluster.stop(1).code(), Some(3), "a restart does not help");
    };
    cluster.signal(2, Signal::CONT);
    ends(&mut cluster, 1);
    let log = cluster.log(1);
    assert!(["begun a second cluster", "--peer", "ukehi recover"].iter().all(|part| log.contains(part)), "{log}");

    cluster.signal(2, Signal::STOP);
    cluster.restart(1);
    ends(&mut cluster, 2);

    cluster.signal(2, Signal::CONT);
    let keys = cluster.key_file();
    let (done, told) = said(ukehi().arg("recover").arg(cluster.data_dir(1)).arg("--key-file").arg(keys).arg("--yes"));
    assert!(done, "{told}");
    cluster.restart(1);
    cluster.ready(1);
    assert_eq!(cluster.node(1).connect().get::<_, String>("kept").expect("it leads alone"), "yes");
}

#[test]
fn the_last_of_three_nodes_can_start_a_new_cluster() {
    let mut cluster = Processes::start(3);
    let mut client = cluster.node(3).connect();
    // Large enough that joining nodes need more than one request; the first entries identify the
    // old cluster.
    for key in 0..40 {
        let _: () = client.set(key, vec![b'x'; 60_000]).expect("it is acknowledged");
    }
    let _: () = client.set("kept", "yes").expect("it is acknowledged");
    wait_until("node 3 has it", || {
        let status = cluster.node(3).status()?;
        (status.durable >= status.last && status.applied >= status.last).then_some(())
    });
    for id in [1, 2] {
        cluster.kill(id);
        fs::remove_dir_all(cluster.data_dir(id)).expect("the node is dead");
    }
    let awaited = wait_until("it says who is missing", || {
        let awaited = cluster.node(3).status()?.awaited;
        (!awaited.is_empty()).then_some(awaited)
    });
    assert_eq!(awaited, [1, 2]);
    let (done, told) = cluster.member(&["remove", "1"]);
    assert!(!done && told.contains("no majority") && told.contains("recover"), "{told}");
    cluster.kill(3);

    let keys = cluster.key_file();
    let mut recover = ukehi();
    recover.arg("recover").arg(cluster.data_dir(3)).arg("--key-file").arg(&keys);
    let (done, told) = said(&mut recover);
    assert!(done && told.contains("Nothing was changed"), "{told}");
    let (done, told) = said(recover.arg("--yes"));
    assert!(done && told.contains("is the only member of the new cluster"), "{told}");

    cluster.restart(3);
    cluster.ready(3);
    let kept: String = cluster.node(3).connect().get("kept").expect("it leads alone");
    assert_eq!(kept, "yes");
    cluster.join(4);
    assert_eq!(cluster.node(4).connect().get::<_, String>("kept").expect("it is a member"), "yes");
}

#[test]
fn a_node_whose_directory_was_removed_stops() {
    let mut cluster = Processes::start(3);
    let follower = cluster.leader() % 3 + 1;
    let _: () = cluster.node(follower).connect().set("a", 1).expect("it is acknowledged");
    fs::remove_dir_all(cluster.data_dir(follower)).expect("its files can be removed");
    let _: () = cluster.node(cluster.leader()).connect().set("a", 2).expect("two of three are enough");
    assert!(!cluster.ended(follower).success());
    assert!(cluster.log(follower).contains("somebody has removed it while the node runs"), "it says why");
    cluster.restart(follower);
    wait_until("it has everything again", || {
        let status = cluster.node(follower).status()?;
        (!status.returning && status.leader.is_some()).then_some(())
    });
    assert_eq!(cluster.node(follower).connect().get::<_, u32>("a").expect("it is a member"), 2);
}
