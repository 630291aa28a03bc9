//! After a restore, the new cluster rejects session ids and positions that the old cluster issued
//! after the backup. Uses real processes.

use redis::{Commands as _, Connection, ErrorKind, RedisResult, Value, cmd};
use ukehi_harness::process::{Processes, said, ukehi, wait_until};

/// The position after the newest change.
fn position(client: &mut Connection) -> i64 {
    let (position, _): (i64, Value) = cmd("CHANGES").arg("READ").arg("$").query(client).expect("a position");
    position
}

fn changes_since(client: &mut Connection, position: i64) -> RedisResult<(i64, Vec<Value>)> {
    cmd("CHANGES").arg("READ").arg(position).query(client)
}

/// Writes with this sequence number in a session.
fn write_in(client: &mut Connection, session: i64, number: i64) -> RedisResult<i64> {
    cmd("SESSION").arg("RESUME").arg(session).arg(number).exec(client)?;
    cmd("INCR").arg("count").query(client)
}

fn open(client: &mut Connection) -> i64 {
    cmd("SESSION").arg("OPEN").query(client).expect("a session")
}

fn code<T: std::fmt::Debug>(refused: RedisResult<T>) -> String {
    let error = refused.expect_err("it is of another cluster");
    assert!(matches!(error.kind(), ErrorKind::Server(_) | ErrorKind::Extension), "{error}");
    error.code().expect("a refusal has a name").to_owned()
}

#[test]
fn later_sessions_and_positions_of_the_old_cluster_are_refused() {
    let old = Processes::start(1);
    let mut client = old.node(1).connect();
    let known = open(&mut client);
    write_in(&mut client, known, 1).expect("it is taken");
    let directory = tempfile::tempdir().expect("a temporary directory");
    let file = directory.path().join("backup");
    let admin = old.node(1).admin.to_string();
    let (done, words) = said(ukehi().arg("backup").arg("--to").arg(&file).args(["--admin", &admin]));
    assert!(done, "{words}");

    // The old cluster continues, and issues numbers for entries that the backup does not contain.
    for n in 0..20 {
        cmd("SET").arg("config").arg(n).exec(&mut client).expect("a write");
    }
    let (session, since) = (open(&mut client), position(&mut client));
    write_in(&mut client, session, 1).expect("it is taken");
    let token: String = cmd("FENCE").arg("NEXT").arg("lock").query(&mut client).expect("a token");

    let new = Processes::restored(&file, &old.key_file());
    let mut client = new.node(1).connect();
    assert_eq!(code(changes_since(&mut client, since)), "MISSED");
    let later: String = cmd("FENCE").arg("NEXT").arg("lock").query(&mut client).expect("a token");
    assert!(later > token, "{later} is no later than {token}");
    let others: Vec<_> = (0..40).map(|_| open(&mut client)).collect();
    assert!(!others.contains(&session), "{session} is another client's now: {others:?}");
    assert_eq!(code(write_in(&mut client, session, 2)), "NOSESSION");
    assert_eq!(code(changes_since(&mut client, since)), "MISSED");

    // Sessions from the backup continue, and so do those of the new cluster.
    assert_eq!(write_in(&mut client, known, 1).expect("it was carried out before the backup"), 1);
    assert_eq!(write_in(&mut client, known, 2).expect("it is the next"), 2);
    let since = position(&mut client);
    assert_eq!(write_in(&mut client, others[0], 1).expect("it is taken"), 3);
    assert_eq!(changes_since(&mut client, since).expect("it is this cluster's").1.len(), 1);
}

#[test]
fn the_first_node_of_a_restored_cluster_gets_its_data_back_after_a_disk_loss() {
    let old = Processes::start(1);
    let _: () = old.node(1).connect().set("a", 1).expect("a write");
    let directory = tempfile::tempdir().expect("a temporary directory");
    let file = directory.path().join("backup");
    let (done, words) =
        said(ukehi().arg("backup").arg("--to").arg(&file).args(["--admin", &old.node(1).admin.to_string()]));
    assert!(done, "{words}");

    let mut new = Processes::restored(&file, &old.key_file());
    let has_address = || new.node(1).status().is_some_and(|status| !status.members[0].address.is_empty());
    wait_until("the cluster knows its node's address", || has_address().then_some(()));
    new.join(2);
    new.join(3);
    new.kill(1);
    std::fs::remove_dir_all(new.data_dir(1)).expect("the disk is lost");
    wait_until("another node leads", || new.node(2).status().and_then(|status| status.leader).filter(|id| *id != 1));
    new.restart(1);
    wait_until("node 1 has its data again", || {
        new.node(1).try_connect().and_then(|mut client| client.get::<_, Option<i64>>("a").ok().flatten())
    });
}
