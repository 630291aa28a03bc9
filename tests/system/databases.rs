//! Databases 0 to 15, with real processes.

use redis::{Client, Commands, Connection, RedisResult, cmd};
use ukehi_harness::process::Version::{Present, Previous};
use ukehi_harness::process::{Processes, wait_until};

fn connect(cluster: &Processes, id: u64, database: u64) -> RedisResult<Connection> {
    Client::open(format!("redis://{}/{database}", cluster.node(id).client))?.get_connection()
}

/// Until node 3 is upgraded, it knows only one database, and `SELECT 1` fails. Some clients, such
/// as `redis-cli -n 1 FLUSHDB`, ignore that error. Their next command must not empty database 0.
#[test]
fn databases_wait_for_the_last_upgrade_and_survive_restarts() {
    let mut cluster = Processes::prepare(3, &[]);
    for id in 1..=3 {
        cluster.install(id, if id == 3 { Previous } else { Present });
        cluster.restart(id);
    }
    (1..=3).for_each(|id| cluster.ready(id));
    let mut client = cluster.node(1).connect();
    let _: () = client.set("precious", 1).expect("it is written");
    for words in [&["SELECT", "1"][..], &["FLUSHDB"], &["FLUSHALL"], &["GET", "precious"]] {
        let refusal = cmd(words[0]).arg(&words[1..]).exec(&mut client).expect_err("node 3 knows one database");
        assert!(refusal.to_string().contains("upgrade all of them first"), "{words:?}: {refusal}");
    }
    assert_eq!(cluster.node(1).connect().get("precious"), Ok(1));

    cluster.stop(3);
    cluster.install(3, Present);
    cluster.restart(3);
    wait_until("all nodes support databases", || {
        cluster.nodes().iter().all(|node| node.status().is_some_and(|status| status.feature_level >= 3)).then_some(())
    });
    cluster.ready(3);
    for database in [1, 2, 15] {
        let mut client = connect(&cluster, 1, database).expect("it is selected");
        let _: () = client.set("key", database).expect("it is written");
    }
    cmd("FLUSHDB").exec(&mut connect(&cluster, 2, 1).expect("it is selected")).expect("it is empty now");
    for id in 1..=3 {
        cluster.stop(id);
        cluster.restart(id);
        cluster.ready(id);
    }
    for id in 1..=3 {
        let get = |database, key: &str| -> RedisResult<Option<u64>> { connect(&cluster, id, database)?.get(key) };
        assert_eq!((get(0, "precious"), get(0, "key")), (Ok(Some(1)), Ok(None)));
        assert_eq!([1, 2, 15].map(|database| get(database, "key")), [Ok(None), Ok(Some(2)), Ok(Some(15))]);
    }
    let _: () = connect(&cluster, 1, 3).expect("it is selected").set("key", 3).expect("it is written");
    cluster.transfer(); // a new leader compares the states at once
    wait_until("the nodes compare their states", || {
        cluster.nodes().iter().all(|node| node.status().is_some_and(|status| status.states.equal_at > 0)).then_some(())
    });
}
