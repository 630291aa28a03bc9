//! Fencing tokens protect a key at every node of a real cluster.

use ukehi_harness::process::Processes;

#[test]
fn a_former_lock_holder_cannot_write_at_any_node() {
    let mut cluster = Processes::start(3);
    let leader = cluster.leader();
    let other = leader % 3 + 1;
    let next = |cluster: &Processes, id: u64| {
        redis::cmd("FENCE").arg("NEXT").arg("lock").query::<String>(&mut cluster.node(id).connect())
    };
    let old = next(&cluster, leader).expect("a token");
    let set = |cluster: &Processes, id: u64, value: &str, token: &str| {
        let mut client = cluster.node(id).connect();
        redis::cmd("SET").arg("k").arg(value).arg("FENCE").arg("lock").arg(token).query::<()>(&mut client)
    };
    set(&cluster, other, "old", &old).expect("it holds the lock");
    cluster.kill(leader);
    cluster.leader();
    let new = next(&cluster, other).expect("another leader gives one");
    assert!(new > old, "{new} is not greater than {old}, as text");
    set(&cluster, other, "new", &new).expect("it holds the lock now");
    cluster.restart(leader);
    cluster.ready(leader);
    for id in 1..=3 {
        let error = set(&cluster, id, "late", &old).expect_err("it was replaced");
        assert_eq!(error.code(), Some("FENCED"), "{error}");
        let value: String = redis::cmd("GET").arg("k").query(&mut cluster.node(id).connect()).expect("a value");
        assert_eq!(value, "new");
    }
}
