//! Programs written for Redis, with its common client libraries, work on a cluster if only the
//! address changes. They are in `clients/`, and resemble application code.

use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use redis::{Commands, ExistenceCheck, SetExpiry, SetOptions, cmd};
use ukehi_harness::external_programs::{ExternalPrograms, skip, words};
use ukehi_harness::process::{Processes, wait_until};

#[test]
#[ignore = "needs Python and pip"]
fn python_programs_work_unchanged() {
    let external_programs = ExternalPrograms::copy("clients/python", "requirements.txt");
    run_all(&external_programs.programs("py"), external_programs.install_pip(), || {
        let mut python = Command::new("python3");
        python.env("PYTHONPATH", external_programs.folder());
        python
    });
}

#[test]
#[ignore = "needs Node.js and npm"]
fn javascript_programs_work_unchanged() {
    let external_programs = ExternalPrograms::copy("clients/js", "package.json");
    run_all(&external_programs.programs("mjs"), external_programs.install_npm(), || Command::new("node"));
}

/// If both the holder of a lock and the leader die, the lock expires on time at every node, and not
/// earlier.
#[test]
fn a_lock_expires_on_time_despite_a_failover() {
    /// Longer than an election takes.
    const TIME: Duration = Duration::from_secs(6);
    let mut cluster = Processes::start(3);
    let take = |client: &mut redis::Connection, holder: &str| {
        let options = SetOptions::default().conditional_set(ExistenceCheck::NX);
        let options = options.with_expiration(SetExpiry::PX(u64::try_from(TIME.as_millis()).expect("it is short")));
        client.set_options::<_, _, Option<String>>("lock", holder, options)
    };
    let leader = cluster.leader();
    let began = Instant::now();
    // Until a new cluster's log has a timestamp, keys that expire are refused with `TRYAGAIN`.
    wait_until("the lock is taken", || take(&mut cluster.node(leader).connect(), "first").ok().flatten());
    cluster.kill(leader);
    let others: Vec<_> = cluster.nodes().iter().filter(|node| node.id != leader).map(|node| node.address()).collect();
    let taken = wait_until("somebody else has the lock", || {
        others.iter().find(|node| take(&mut node.connect(), "second").is_ok_and(|taken| taken.is_some()))
    });
    assert!(began.elapsed() >= TIME, "node {} gave it away after {:?}", taken.id, began.elapsed());
    cluster.restart(leader);
    cluster.settled();
    for node in cluster.nodes() {
        let holder: Option<String> = node.connect().get("lock").expect("the cluster is well");
        assert_ne!(holder.as_deref(), Some("first"), "at node {}", node.id);
    }
}

/// The commands that Spin sends for `wasi:keyvalue`. Its compare-and-swap fails, as with Redis,
/// because it passes a key to `UNWATCH`. If that were accepted, Spin would consider every swap
/// successful, since it ignores the answer to `EXEC`.
#[test]
fn spin_behaves_as_with_redis() {
    let cluster = Processes::start(1);
    let mut store = cluster.node(1).connect();
    assert_eq!(cmd("PING").query::<String>(&mut store).as_deref(), Ok("PONG"));
    let () = store.set("a", "1").expect("it is set");
    let () = store.mset(&[("b", "2"), ("c", "3")]).expect("all are set");
    assert_eq!(store.get::<_, Option<Vec<u8>>>("a"), Ok(Some(b"1".to_vec())));
    assert_eq!(store.get::<_, Option<Vec<u8>>>("none"), Ok(None));
    assert_eq!((store.exists("a"), store.exists("none")), (Ok(true), Ok(false)));
    let mut keys: Vec<String> = store.keys("*").expect("there are few");
    keys.sort();
    assert_eq!(keys, ["a", "b", "c"]);
    assert_eq!(store.incr("a", 41), Ok(42));
    assert_eq!((store.del("a"), store.del(vec!["b", "none"])), (Ok(1), Ok(1)));

    let mut swap = cluster.node(1).connect();
    cmd("WATCH").arg("c").exec(&mut swap).expect("it is watched");
    assert_eq!(swap.get("c"), Ok(3));
    let () = store.set("c", "another's").expect("it is set");
    let lost = redis::pipe().atomic().set("c", 4).query::<()>(&mut swap);
    assert_eq!(lost, Ok(()), "it was not carried out, and Spin can't tell");
    cmd("UNWATCH").arg("c").exec(&mut swap).expect_err("so Spin calls it failed");
    assert_eq!(store.get("c"), Ok("another's".to_owned()));
}

/// The commands that wasmCloud's provider of `wasi:keyvalue` sends. Its compare-and-swap is a
/// script.
#[test]
fn wasmclouds_compare_and_swap_works() {
    let cluster = Processes::start(1);
    let mut store = cluster.node(1).connect();
    let swap = redis::Script::new(
        r#"if redis.call("GET", KEYS[1]) == ARGV[1] then
            return redis.call("SET", KEYS[1], ARGV[2])
        else
            return 0
        end"#,
    );
    let mut swap = |old: u64, new: u64| swap.key("count").arg(old).arg(new).invoke::<bool>(&mut store);
    assert_eq!(swap(0, 1), Ok(false), "there is none");
    assert_eq!(cmd("INCRBY").arg("count").arg(7).query(&mut cluster.node(1).connect()), Ok(7));
    assert_eq!([swap(6, 8), swap(7, 8), swap(7, 9)], [Ok(false), Ok(true), Ok(false)]);
    assert_eq!(store.get("count"), Ok(8));
}

/// Runs each program against another node of a cluster.
fn run_all(programs: &[PathBuf], installed: Result<(), String>, run: impl Fn() -> Command) {
    if let Err(reason) = installed {
        return skip(&format!("{} programs of tests/system/clients", programs.len()), &reason);
    }
    let cluster = Processes::start(3);
    let urls: Vec<_> = cluster.nodes().iter().map(|node| format!("redis://{}", node.client)).collect();
    for (program, node) in programs.iter().zip(cluster.nodes().iter().cycle()) {
        wait_until("the cluster has a time", || {
            cmd("SET").arg("a").arg(1).arg("EX").arg(9).exec(&mut node.connect()).ok()
        });
        cmd("FLUSHALL").exec(&mut node.connect()).expect("the cluster is well");
        let mut program_run = run();
        program_run.env("REDIS_URL", format!("redis://{}", node.client)).env("REDIS_URLS", urls.join(","));
        let output = program_run.arg(program).output();
        let output = output.expect("it can be run, as the other program of its language");
        assert!(output.status.success(), "{}: {}", program.display(), words(&output));
    }
}
