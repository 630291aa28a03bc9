//! Each request is a transaction.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Barrier, Mutex};
use std::thread;

use rustix::process::Signal;
use ukehi_harness::process::{many_connections, wait_until};

use ukehi_harness::apps::{AppCluster, Client};

/// Runs a function on a thread for each client, all at once, and returns the results.
fn together<T: Send>(clients: &[Client], act: impl Fn(usize, &Client) -> T + Sync) -> Vec<T> {
    let (start, act) = (&Barrier::new(clients.len()), &act);
    thread::scope(|scope| {
        let run = |(number, client)| {
            scope.spawn(move || {
                start.wait();
                act(number, client)
            })
        };
        let threads: Vec<_> = clients.iter().enumerate().map(run).collect();
        threads.into_iter().map(|thread| thread.join().expect("the client succeeds")).collect()
    })
}

fn clients(cluster: &AppCluster, count: u64) -> Vec<Client> {
    (0..count).map(|number| cluster.client(number % 3 + 1)).collect()
}

#[test]
fn a_request_sees_its_own_writes_and_a_failed_one_leaves_none() {
    let cluster = AppCluster::start(1);
    cluster.deploy("shop", &[]);
    let client = cluster.client(1);
    cluster.redis::<()>(1, &["MSET", "shop", "", "shop:", "", "shop:a", "text", "shop:c", "", "shop;", ""]);
    assert!(client.ask("/shop/increment?a").contains("not an integer"));
    assert_eq!(client.ask("/shop/replace-and-list?a&b"), ",b,c");
    assert_eq!(client.ask("/shop/swap?c"), "won");
    let values = ["shop:a", "shop:b", "shop:c"].map(|key| cluster.value(1, key));
    assert_eq!(values.each_ref().map(Option::as_deref), [None, Some("new"), Some("won")]);

    cluster.redis::<()>(1, &["SET", "shop:n", "41", "EX", "1000"]);
    assert_eq!(client.ask("/shop/increment?n"), "42");
    assert!(cluster.redis::<i64>(1, &["TTL", "shop:n"]) > 0, "an increment keeps the expiry");
    let long = "x".repeat(5000);
    cluster.redis::<()>(1, &["SET", "shop:long", &long]);
    assert_eq!(client.ask("/shop/get?long"), long);

    client.fails("/shop/write-and-trap?lost", 500, "trap");
    assert_eq!(cluster.value(1, "shop:lost"), None);
}

#[test]
fn a_listing_has_all_pages() {
    let cluster = AppCluster::start(1);
    cluster.deploy("shop", &["--max-keys", "3000"]);
    assert_eq!(cluster.client(1).ask("/shop/keys?2500"), "2500");
    let mut expected: BTreeSet<_> = (0..2500).map(|key| format!("many/{key}")).collect();
    expected.remove("many/7");
    expected.insert("many/2000x".to_owned());
    assert!(cluster.client(1).ask("/shop/replace-and-list?many/7&many/2000x").split(',').eq(&expected));
}

#[test]
fn a_key_that_appears_in_a_listing_is_a_conflict() {
    let cluster = AppCluster::start(3);
    cluster.deploy("room", &[]);
    let answers = together(&clients(&cluster, 24), |number, client| client.ask(&format!("/room/sit?{number}&5")));
    assert_eq!(answers.iter().filter(|answer| *answer == "seated").count(), 5, "{answers:?}");
    assert_eq!(cluster.redis::<u64>(1, &["DBSIZE"]), 5);
}

#[test]
fn all_nodes_get_their_turn_at_a_hot_key_and_readers_see_one_state() {
    const STOCK: u64 = 60;
    let cluster = AppCluster::start(3);
    cluster.deploy("shop", &[]);
    cluster.redis::<()>(1, &["SET", "shop:left", &STOCK.to_string()]);
    let bought = together(&clients(&cluster, 12), |number, client| {
        if number >= 9 {
            while client.ask("/shop/get?left") != "0" {
                assert_eq!(client.ask("/shop/total"), STOCK.to_string());
            }
        }
        std::iter::from_fn(|| client.ask("/shop/buy").parse::<u64>().ok()).collect::<Vec<_>>()
    });
    let mut orders = bought.concat();
    orders.sort_unstable();
    assert!(orders.into_iter().eq(1..=STOCK));
    for node in 0..3 {
        let share: usize = bought.iter().skip(node).step_by(3).map(Vec::len).sum();
        assert!(share >= 6, "node {} has sold only {share}", node + 1);
    }
    let conflicts = cluster.nodes.node(1).metric("amaters_cluster_app_conflicts_total{app=\"shop\"}");
    assert!(conflicts > Some(0.0));
    let log = cluster.app(&["logs", "shop", "--no-follow"]);
    assert_eq!(log.matches("[stdout] sold ").count() as u64, STOCK, "runs that are repeated print nothing");
}

#[test]
fn no_answer_is_a_lie_while_leaders_are_killed() {
    const STOCK: u64 = 60;
    let mut cluster = AppCluster::start(3);
    cluster.deploy("shop", &[]);
    cluster.redis::<()>(1, &["SET", "shop:left", &STOCK.to_string()]);
    let (orders, uncertain, nodes) = (Mutex::new(BTreeSet::new()), AtomicU64::new(0), clients(&cluster, 3));
    let buy = |first: usize| {
        let mut node = first;
        wait_until("the stock is sold", || {
            loop {
                match nodes[node % 3].try_post("/shop/buy", "") {
                    Ok(answer) if answer.body == "sold out" => return Some(()),
                    Ok(answer) if answer.code == 200 => assert!(orders.lock().expect("no panic").insert(answer.body)),
                    Ok(answer) if answer.code == 503 => break,
                    Err(ureq::Error::Io(error)) if error.kind() == std::io::ErrorKind::ConnectionRefused => break,
                    other => {
                        assert!(!other.as_ref().is_ok_and(|answer| answer.error != "uncertain"), "{other:?}");
                        uncertain.fetch_add(1, Ordering::Relaxed);
                        break;
                    }
                }
            }
            node += 1;
            None
        });
    };
    thread::scope(|scope| {
        (0..6).for_each(|number| drop(scope.spawn(move || buy(number))));
        for sold in [10, 30] {
            wait_until("items are sold", || (orders.lock().expect("no panic").len() >= sold).then_some(()));
            let leader = cluster.nodes.leader();
            cluster.nodes.kill(leader);
            cluster.restart(leader);
            cluster.nodes.ready(leader);
        }
    });
    let confirmed = orders.into_inner().expect("no panic").len() as u64;
    assert!((confirmed..=confirmed + uncertain.into_inner()).contains(&STOCK), "{confirmed} were confirmed");
    assert_eq!(cluster.value(1, "shop:sold"), Some(STOCK.to_string()));
    cluster.nodes.settled();
    let end = cluster.nodes.node(1).awaited_status().applied;
    cluster.nodes.transfer(); // a new leader compares the states at once
    let is_equal = |id| cluster.nodes.node(id).status().is_some_and(|status| status.states.equal_at >= end);
    wait_until("the states were compared", || (1..=3).all(is_equal).then_some(()));
}

#[test]
fn clients_of_followers_notice_no_failure_of_the_leader() {
    let _turn = many_connections();
    let mut cluster = AppCluster::start(3);
    cluster.deploy("shop", &[]);
    let leader = cluster.nodes.leader();
    let clients: Vec<_> = (0..100).map(|number| cluster.client((leader + number % 2) % 3 + 1)).collect();
    let answered = AtomicU64::new(0);
    thread::scope(|scope| {
        scope.spawn(|| {
            together(&clients, |number, client| {
                for count in 1..=3 {
                    assert_eq!(client.ask(&format!("/shop/increment?{number}")), count.to_string());
                    answered.fetch_add(1, Ordering::Relaxed);
                }
            })
        });
        wait_until("requests are answered", || (answered.load(Ordering::Relaxed) >= 100).then_some(()));
        cluster.nodes.kill(leader);
    });
}

#[test]
fn without_a_majority_a_request_is_not_confirmed_and_is_applied_at_most_once() {
    let cluster = AppCluster::start(3);
    cluster.deploy("shop", &["--timeout", "5s"]);
    let leader = cluster.nodes.leader();
    let client = cluster.client(leader);
    assert_eq!(client.ask("/shop/increment?n"), "1");
    let others = || (1..=3).filter(|id| *id != leader);
    others().for_each(|id| cluster.nodes.signal(id, Signal::STOP));
    let answer = client.try_post("/shop/increment?n", "").expect("the node answers");
    client.fails("/shop/get?n", 503, "unavailable");
    assert_eq!(client.ask("/shop/hello"), "hello", "a request without keys needs no majority");
    others().for_each(|id| cluster.nodes.signal(id, Signal::CONT));
    (1..=3).for_each(|id| cluster.nodes.ready(id));
    let possible: &[&str] = match (answer.code, answer.error.as_str()) {
        (503, "unavailable") => &["1"],
        (504, "uncertain") => &["1", "2"],
        _ => panic!("{answer:?}"),
    };
    assert!(possible.contains(&client.ask("/shop/get?n").as_str()));
}
