//! Deployments, rollbacks, and nodes that come and go.

use std::collections::BTreeSet;
use std::fs;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;

use ukehi_harness::process::{Processes, restore, said, ukehi, wait_until};
use ukehi_harness::stop::StopOnDrop;

use ukehi_harness::apps::{AppCluster, text};
use ukehi_harness::built::component;

/// The probe with a custom section of random bytes, so that it needs several chunks.
fn large_probe() -> Vec<u8> {
    let mut bytes = fs::read(component("app-probe")).expect("it was built");
    bytes.extend([0, 0x80, 0x80, 0x50, 1, b'x']); // section 0 with 1,310,720 bytes, and the name x
    bytes.extend(std::iter::repeat_with(|| fastrand::u8(..)).take(1_310_718));
    bytes
}

#[test]
fn versions_are_deployed_listed_rolled_back_and_removed() {
    let cluster = AppCluster::start(1);
    let client = cluster.client(1);
    assert!(cluster.app(&["list"]).contains("no app is deployed"));
    client.fails("/shop", 404, "no-route");

    assert!(cluster.deploy("shop", &["--config", "suffix=a"]).contains("shop: version 1 serves /shop"));
    assert_eq!(client.ask("/shop/increment?n"), "1a");
    let words = cluster.deploy("shop", &["--route", "/store/"]);
    assert!(
        words.contains("version 2 serves /store") && words.contains(r#"lacks the route /shop, the value "suffix""#)
    );
    client.fails("/shop", 404, "no-route");
    assert_eq!(client.ask("/store/increment?n"), "2");
    let list = cluster.app(&["list"]);
    assert!(list.contains("/store") && list.contains("1, 2"), "{list}");

    assert!(cluster.app(&["rollback", "shop"]).contains("version 1 serves /shop"));
    assert_eq!(client.ask("/shop/increment?n"), "3a");
    cluster.refuses(&["rollback", "shop"], "shop has no version that served before 1: it has 1, 2");
    cluster.deploy("other", &["--route", "/store"]);
    cluster.refuses(&["rollback", "shop", "--to", "2"], "the app other has the route /store");
    cluster.app(&["remove", "other"]);
    cluster.app(&["rollback", "shop", "--to", "2"]);
    assert_eq!(client.ask("/store/increment?n"), "4");

    cluster.app(&["remove", "shop"]);
    client.fails("/store/increment?n", 404, "no-route");
    assert_eq!(cluster.value(1, "shop:n").as_deref(), Some("4"));
    for command in ["remove", "rollback", "logs"] {
        cluster.refuses(&[command, "shop"], "there is no app \"shop\"");
    }
}

#[test]
fn a_rollback_skips_a_version_that_was_rolled_back() {
    let cluster = AppCluster::start(1);
    cluster.deploy("shop", &[]);
    for _ in 0..2 {
        cluster.deploy("shop", &[]);
        assert!(cluster.app(&["rollback", "shop"]).contains("version 1 serves"));
    }
}

#[test]
fn a_component_can_read_keys_while_it_starts() {
    let cluster = AppCluster::start(1);
    cluster.redis::<()>(1, &["SET", "shop:go", ""]);
    cluster.deploy("shop", &["--config", "start-after=go"]);
    assert_eq!(cluster.client(1).ask("/shop"), "hello");
}

#[test]
fn a_node_that_dies_while_it_loads_a_version_rejects_it() {
    let mut cluster = AppCluster::start(1);
    cluster.deploy("shop", &[]);
    let mut deploy = cluster.command(&["deploy", text(&component("app-probe")), "--name", "shop", "--timeout", "1h"]);
    let mut deploy = deploy.args(["--config", "start-after=never"]).spawn().expect("it starts");
    wait_until("the version starts", || cluster.nodes.log(1).contains("waiting to start").then_some(()));
    deploy.kill().and_then(|()| deploy.wait()).expect("it ends");
    cluster.nodes.kill(1);
    cluster.restart(1);
    cluster.nodes.ready(1);
    wait_until("it is rejected", || cluster.app(&["list"]).contains("has stopped while it compiled").then_some(()));
    assert_eq!(cluster.client(1).ask("/shop"), "hello");
}

#[test]
fn a_version_that_can_not_run_changes_nothing() {
    let cluster = AppCluster::start(1);
    cluster.deploy("shop", &[]);
    let probe = fs::read(component("app-probe")).expect("it was built");
    let mut foreign = probe.clone();
    while let Some(place) = foreign.windows(11).position(|it| it == b"wasi:config") {
        foreign[place..place + 4].copy_from_slice(b"acme");
    }
    let file = cluster.nodes.directory().join("shop.wasm");
    for (bytes, flags, words) in [
        (&b"<html>"[..], &[][..], "is not WebAssembly"),
        (b"\0asm\x01\0\0\0", &[], "is a core module"),
        (&probe[..probe.len() / 2], &[], "node 1: the component does not compile"),
        (&probe[..8], &[], "does not export wasi:http/incoming-handler"),
        (&foreign, &[], "unknown imports: acme:config/store@0.2.0-rc.1."),
        (&probe, &["--memory", "1MiB"], "does not start: the app needs more than its memory of 1.0 MiB"),
        (&probe, &["--timeout", "soon"], "expected a time such as 500ms"),
        (&probe, &["--outgoing-host", "example.com"], "set single-operations"),
    ] {
        fs::write(&file, bytes).expect("it can be written");
        cluster.refuses(&[&["deploy", text(&file)], flags].concat(), words);
        assert_eq!(cluster.client(1).ask("/shop"), "hello");
    }
    assert!(cluster.app(&["list"]).contains("shop: the last change was rejected by node 1"));
    assert!(cluster.deploy("shop", &[]).contains("version 2 serves"));
}

#[test]
fn settings_and_secrets_come_from_a_file_beside_the_component() {
    let cluster = AppCluster::start(1);
    let directory = cluster.nodes.directory();
    let file = directory.join("component.wasm");
    fs::copy(component("app-probe"), &file).expect("it can be copied");
    let settings = "\u{feff}name = 'shop'\r\nroute = '/a'\r\nstrip-route = true\r\n\
                    [config]\r\nport = 80\r\ncolor = 'red'\r\n[secrets]\r\ntoken = 'file:token.txt'\r\n";
    fs::write(file.with_extension("toml"), settings).expect("it can be written");
    fs::write(directory.join("token.txt"), "hidden-1\r\n").expect("it can be written");
    let mut deploy = cluster.command(&["deploy", text(&file), "--config", "color=blue", "--secret", "key=env:KEY"]);
    let (done, words) = said(deploy.env("KEY", "hidden-2"));
    assert!(done, "{words}");

    let all = r#"[("color", "blue"), ("key", "hidden-2"), ("port", "80"), ("token", "hidden-1")]"#;
    assert_eq!(cluster.client(1).ask("/a/all-config"), all);
    assert_eq!(cluster.client(1).ask("/a/b/target?c"), "/b/target?c");
    let shown = cluster.app(&["list", "--json"]) + &cluster.nodes.log(1);
    assert!(shown.contains("\"token\"") && !shown.contains("hidden-"), "{shown}");

    let (done, words) = said(&mut cluster.command(&["deploy", text(&file), "--secret", "key=hidden-3"]));
    assert!(!done && words.contains("expected env:VARIABLE or file:PATH") && !words.contains("hidden-3"), "{words}");
    fs::write(file.with_extension("toml"), "time-out = '1s'").expect("it can be written");
    cluster.refuses(&["deploy", text(&file)], "unknown field `time-out`");
}

#[test]
fn nodes_that_return_or_join_have_the_apps_and_others_are_not_awaited() {
    let mut cluster = AppCluster::start(3);
    let file = cluster.nodes.directory().join("large.wasm");
    fs::write(&file, large_probe()).expect("it can be written");
    cluster.nodes.stop(2);
    cluster.nodes.set_flags(&[]);
    cluster.nodes.restart(2);
    cluster.nodes.ready(2);
    cluster.nodes.kill(3);
    let words = cluster.app(&["deploy", text(&file)]);
    assert!(words.contains("switching after a restart: node 3"), "{words}");
    assert_eq!(cluster.client(1).ask("/large/increment?n"), "1");

    cluster.restart(3);
    cluster.use_port_of(4);
    cluster.nodes.join(4);
    for (id, count) in [(3, "2"), (4, "3")] {
        cluster.nodes.ready(id);
        assert_eq!(cluster.client(id).ask("/large/increment?n"), count);
    }
}

#[test]
fn a_cluster_without_a_port_for_apps_refuses_them() {
    let nodes = Processes::start(1);
    let (done, words) =
        said(ukehi().args(["app", "deploy", text(&component("app-probe")), "--admin"]).arg(nodes.admin_addresses()));
    assert!(!done && words.contains("start nodes with --http"), "{words}");
    let (done, words) = said(ukehi().args(["app", "list", "--admin"]).arg(nodes.admin_addresses()));
    assert!(done && words.contains("no running node serves apps"), "{words}");
}

#[test]
fn logs_can_be_read_without_a_majority() {
    let mut cluster = AppCluster::start(2);
    cluster.deploy("shop", &[]);
    assert!(!cluster.app(&["list"]).contains("no running node"));
    cluster.redis::<()>(1, &["SET", "shop:left", "1"]);
    assert_eq!(cluster.client(1).ask("/shop/buy"), "1");
    cluster.nodes.kill(2);
    let words = cluster.app(&["logs", "shop", "--no-follow"]);
    assert!(words.contains("node 1 [stdout] sold ") && words.contains("can't be checked"), "{words}");
    assert!(words.contains(&format!("lines of a node are missing: {}", cluster.nodes.node(2).admin)), "{words}");
}

#[test]
fn a_backup_has_the_apps_with_their_versions_and_secrets() {
    let old = AppCluster::start(1);
    let (file, secret, backup) = ["large.wasm", "secret", "backup"].map(|name| old.nodes.directory().join(name)).into();
    fs::write(&file, large_probe()).expect("it can be written");
    fs::write(&secret, "!").expect("it can be written");
    old.app(&["deploy", text(&file), "--secret", &format!("suffix=file:{}", text(&secret))]);
    old.deploy("large", &[]);
    assert_eq!(old.client(1).ask("/large/increment?n"), "1");
    let (done, words) = said(ukehi().args(["backup", "--to", text(&backup), "--admin", &old.nodes.admin_addresses()]));
    assert!(done, "{words}");

    let mut nodes = Processes::prepare(1, &[]);
    nodes.set_encryption(&["--key-file", text(&old.nodes.key_file())]);
    let (done, words) = restore(&backup, &nodes.data_dir(1), &old.nodes.key_file());
    assert!(done, "{words}");
    let new = AppCluster::start_prepared(nodes);
    assert_eq!(new.client(1).ask("/large/increment?n"), "2");
    new.app(&["rollback", "large"]);
    assert_eq!(new.client(1).ask("/large/increment?n"), "3!");
}

#[test]
fn upgrades_under_load_lose_no_request_and_switch_at_one_place() {
    let cluster = AppCluster::start(3);
    cluster.deploy("shop", &["--config", "suffix= 1"]);
    let (stop, answered) = (AtomicBool::new(false), AtomicU64::new(0));
    let more_answers = || {
        let before = answered.load(Ordering::Relaxed);
        wait_until("requests are answered", || (answered.load(Ordering::Relaxed) > before + 12).then_some(()));
    };
    let answers: BTreeSet<(u64, u64)> = thread::scope(|scope| {
        let stopping = StopOnDrop(&stop);
        let count = |id| {
            let (client, mut answers) = (cluster.client(id), Vec::new());
            while !stop.load(Ordering::Relaxed) && answers.len() < 100_000 {
                let answer = client.ask("/shop/increment?n");
                let (count, version) = answer.split_once(' ').expect("it has a suffix");
                answers.push((count.parse().expect("a number"), version.parse().expect("a number")));
                answered.fetch_add(1, Ordering::Relaxed);
            }
            answers
        };
        let clients = [1, 2, 3, 1, 2, 3].map(|id| scope.spawn(move || count(id)));
        for version in 2..=4 {
            more_answers();
            cluster.deploy("shop", &["--config", &format!("suffix= {version}")]);
        }
        more_answers();
        drop(stopping);
        clients.into_iter().flat_map(|client| client.join().expect("all its requests succeed")).collect()
    });
    assert!(answers.iter().map(|(count, _)| *count).eq(1..=answered.into_inner()), "each request counts once");
    let mut versions: Vec<_> = answers.iter().map(|(_, version)| *version).collect();
    versions.dedup();
    assert_eq!(versions, [1, 2, 3, 4]);
}
