//! The components of examples/apps, made by three toolchains, run unchanged on three nodes while
//! leaders are killed. `cargo xtask apps` builds them.

mod clients;
mod cluster;
mod shop;

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread;

use ukehi_harness::process::wait_until;

use clients::{Client, Outcome};
use cluster::Cluster;

#[test]
fn the_example_in_rust_runs_unchanged_while_leaders_are_killed() {
    let mut cluster = Cluster::start(&["counter"]);
    counter(&mut cluster);
    cluster.expect_equal_states();
}

/// One cluster serves both, because each large component takes many seconds to compile.
#[test]
#[ignore = "needs the example apps in JavaScript and Python"]
fn the_examples_in_other_languages_run_unchanged_while_leaders_are_killed() {
    let mut cluster = Cluster::start(&["shop", "links"]);
    if cluster.serves("links") {
        links(&mut cluster);
    }
    if cluster.serves("shop") {
        shop::sell_out(&mut cluster);
    }
    cluster.expect_equal_states();
}

fn counter(cluster: &mut Cluster) {
    let outcomes = across_a_kill(cluster, |client, _| client.get("/counter"));
    let counts: Vec<u64> = outcomes.iter().filter_map(Outcome::answer).map(|it| it.expect(200).number()).collect();
    assert!(counts.is_sorted_by(|earlier, later| earlier < later), "{counts:?}");
    let uncertain = outcomes.iter().filter(|outcome| matches!(outcome, Outcome::Uncertain)).count();
    let stored: usize = cluster.state(1)["counter:/counter"].parse().expect("a count is a number");
    assert!((counts.len()..=counts.len() + uncertain).contains(&stored), "{stored} after {outcomes:?}");
}

fn links(cluster: &mut Cluster) {
    let url = |number| format!("https://example.org/{number}?a=b");
    let outcomes = across_a_kill(cluster, |client, number| client.post("/links", &url(number)));
    let mut client = cluster.client(0);
    for (number, outcome) in outcomes.iter().enumerate() {
        let Some(created) = outcome.answer() else { continue };
        let link = &created.expect(201).body;
        assert_eq!(client.read(link).expect(302).location, Some(url(number)));
        let visits = client.read(&format!("{link}?visits"));
        assert_eq!(visits.expect(200).body, format!(r#"{{"url": "{}", "visits": 1}}"#, url(number)));
    }

    let created = client.until_answered(|client| client.post("/links/", "\u{feff}https://example.org/é x\r\n"));
    let location = client.read(&created.expect(201).body).location;
    assert_eq!(location.as_deref(), Some("https://example.org/%C3%A9%20x"));
    for wrong in ["", "javascript:alert(1)", &format!("https://example.org/{}", "x".repeat(10_000))] {
        client.until_answered(|client| client.post("/links", wrong)).expect(400);
    }
    client.read("/links/unknown").expect(404);
}

/// Sends numbered requests to one node after the other: before the leader is killed, while it is
/// down, and after it is back.
fn across_a_kill(cluster: &mut Cluster, request: impl Fn(&mut Client, usize) -> Outcome + Sync) -> Vec<Outcome> {
    let (mut client, mut outcomes) = (cluster.client(0), Vec::new());
    let mut send_until = |is_enough: &dyn Fn(usize) -> bool| {
        let mut answers = 0;
        wait_until("enough requests are answered", || {
            outcomes.push(request(&mut client, outcomes.len()));
            answers += usize::from(outcomes.last()?.answer().is_some());
            is_enough(answers).then_some(())
        });
    };
    send_until(&|answers| answers == 6);
    let is_killed = AtomicBool::new(false);
    let killed = thread::scope(|scope| {
        scope.spawn(|| send_until(&|_| is_killed.load(SeqCst)));
        let killed = cluster.kill_leader();
        is_killed.store(true, SeqCst);
        killed
    });
    send_until(&|answers| answers == 6);
    cluster.restart(killed);
    send_until(&|answers| answers == 6);
    outcomes
}
