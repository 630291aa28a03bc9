//! Transactions with real processes: they are atomic and lose no update, regardless of the nodes
//! used and of leader changes.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use redis::{Commands, Connection, RedisResult, cmd, pipe};
use ukehi_harness::process::{Process, Processes, wait_until};
use ukehi_harness::stop::StopOnDrop;

/// The number of accounts.
const ACCOUNTS: u64 = 8;
/// The sum of all accounts.
const TOTAL: i64 = 8000;

/// Clients of all nodes transfer money between accounts: they watch two accounts, read them, and
/// write both. Others read all accounts in one transaction. Meanwhile, two leaders fail. The sum
/// must be constant in every read.
#[test]
fn h64_transfers_preserve_the_total_when_leaders_fail() {
    let mut cluster = Processes::start(3);
    let mut setup = pipe();
    setup.atomic();
    for number in 0..ACCOUNTS {
        setup.set(account(number), TOTAL / 8).ignore();
    }
    let _: () = setup.query(&mut cluster.node(1).connect()).expect("all accounts are opened at once");

    let (stop, moved, audits) = (AtomicBool::new(false), AtomicU64::new(0), AtomicU64::new(0));
    std::thread::scope(|scope| {
        let stopping = StopOnDrop(&stop);
        for number in 0..6 {
            let (node, stop, moved, audits) = (cluster.node(number % 3 + 1).address(), &stop, &moved, &audits);
            scope.spawn(move || {
                let mut rng = fastrand::Rng::with_seed(number);
                let mut client = node.connect();
                while !stop.load(Ordering::Relaxed) {
                    let done = if number < 4 { transfer(&mut client, &mut rng) } else { audit(&mut client) };
                    match done {
                        Ok(true) if number < 4 => drop(moved.fetch_add(1, Ordering::Relaxed)),
                        Ok(true) => drop(audits.fetch_add(1, Ordering::Relaxed)),
                        Ok(false) => {}
                        // The outcome is unknown or the node is down. In both cases the sum must be
                        // correct.
                        Err(_) if stop.load(Ordering::Relaxed) => break,
                        Err(_) => client = node.connect(),
                    }
                }
            });
        }
        let more = |count: &AtomicU64, more| {
            let began = count.load(Ordering::Relaxed);
            wait_until("the clients get on", || (count.load(Ordering::Relaxed) >= began + more).then_some(()));
        };
        for _ in 0..2 {
            more(&moved, 50);
            let leader = cluster.leader();
            cluster.kill(leader);
            more(&moved, 20);
            cluster.restart(leader);
        }
        more(&moved, 50);
        more(&audits, 50);
        drop(stopping);
    });
    cluster.settled();
    for node in cluster.nodes() {
        assert!(audit(&mut node.connect()).expect("the cluster is well"), "at node {}", node.id);
    }
}

fn account(number: u64) -> String {
    format!("account:{number}")
}

/// Transfers some money, unless another client changed one of the accounts in the meantime.
fn transfer(client: &mut Connection, rng: &mut fastrand::Rng) -> RedisResult<bool> {
    let (from, to) = (rng.u64(..ACCOUNTS), rng.u64(..ACCOUNTS));
    if from == to {
        return Ok(false);
    }
    let (from, to, amount) = (account(from), account(to), rng.i64(1..50));
    cmd("WATCH").arg(&from).arg(&to).query::<()>(client)?;
    let (here, there): (i64, i64) = client.mget(&[&from, &to])?;
    // Writes values based on earlier reads, so an undetected change in between would be
    // overwritten.
    let moved: Option<()> =
        pipe().atomic().set(&from, here - amount).ignore().set(&to, there + amount).ignore().query(client)?;
    Ok(moved.is_some())
}

/// Reads all accounts at the same moment.
fn audit(client: &mut Connection) -> RedisResult<bool> {
    let mut read = pipe();
    read.atomic();
    for number in 0..ACCOUNTS {
        read.get(account(number));
    }
    let balances: Vec<i64> = read.query(client)?;
    assert_eq!(balances.iter().sum::<i64>(), TOTAL, "{balances:?}");
    Ok(true)
}

/// Uses the optimistic locking of the client crate.
#[test]
fn optimistic_locking_keeps_counters_exact() {
    let cluster = Processes::start(3);
    std::thread::scope(|scope| {
        for node in cluster.nodes().iter().map(Process::address) {
            scope.spawn(move || {
                let mut client = node.connect();
                for _ in 0..20 {
                    let add = |client: &mut Connection, pipe: &mut redis::Pipeline| {
                        let count: Option<i64> = client.get("counter")?;
                        pipe.set("counter", count.unwrap_or(0) + 1).ignore().query(client)
                    };
                    let _: () = redis::transaction(&mut client, &["counter"], add).expect("it goes through in the end");
                }
            });
        }
    });
    assert_eq!(cluster.node(1).connect().get::<_, i64>("counter").expect("a number"), 60);
}

/// A transaction that exceeds the maximum command size is refused as a whole.
#[test]
fn an_oversized_transaction_changes_nothing() {
    let cluster = Processes::start(1);
    let mut client = cluster.node(1).connect();
    let value = "v".repeat(1 << 20);
    cmd("MULTI").query::<()>(&mut client).expect("it begins");
    (0..3).for_each(|n| client.set(format!("large:{n}"), &value).expect("it is queued"));
    let error = cmd("EXEC").query::<()>(&mut client).expect_err("it has 3 MiB");
    assert_eq!(error.code(), Some("EXECABORT"), "{error}");
    assert!(error.to_string().contains("split it"), "{error}");
    assert_eq!(cmd("DBSIZE").query::<i64>(&mut client).expect("the connection lives on"), 0);
}
