//! Checks `deploy/`: the metrics, options and documentation that it refers to must exist.

use std::collections::BTreeSet;
use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;

use ukehi_harness::external_programs::{skip, words as said_by};
use ukehi_harness::process::{Processes, said, ukehi, wait_until, write_script};

#[test]
fn dashboard_and_alerts_use_existing_metrics() {
    // Only a node with a witness has its metrics. Three voters don't need it to answer.
    let silent = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let witness = format!("http://{}/ukehi", silent.local_addr().expect("it is bound"));
    let cluster = Processes::start_secured(3, &["--witness", &witness]);
    let metrics = wait_until("the node tells its metrics", || cluster.node(1).metrics());
    let names: BTreeSet<_> = metrics.lines().filter_map(|line| line.split([' ', '{']).next()).collect();
    for file in ["alerts.yaml", "grafana.json"] {
        let text = read(&format!("deploy/{file}"));
        let wanted = words(&text, "amaters_cluster_");
        assert!(wanted.len() > 10, "{file} is about metrics");
        assert_eq!(wanted.difference(&names).collect::<Vec<_>>(), [&""; 0], "{file} names what no node has");
    }
}

#[test]
fn environment_variables_match_options() {
    let (_, help) = said(ukehi().args(["start", "--help"]));
    for variable in words(&read("deploy/kubernetes.yaml"), "UKEHI_") {
        // Not an option: the file only mentions it as a variable that Kubernetes would set.
        if variable != "UKEHI_PORT" {
            let flag = variable.replacen("UKEHI_", "--", 1).to_lowercase().replace('_', "-");
            assert!(help.contains(&format!("{flag} ")), "{variable} is no option");
        }
    }
}

#[test]
fn added_pods_join_the_cluster_on_kubernetes() {
    let manifest = read("deploy/kubernetes.yaml");
    let script = manifest.lines().skip_while(|line| line.trim() != "- |").skip(1);
    let script: String =
        script.take_while(|line| line.starts_with("              ")).map(|line| format!("{line}\n")).collect();
    let directory = tempfile::tempdir().expect("a directory");
    let program = directory.path().join("ukehi");
    write_script(&program, "#!/bin/sh\necho \"$*, $UKEHI_PEER, $UKEHI_JOIN, $UKEHI_ADVERTISE\"\n");
    for (id, expected) in [
        ("1", "start, 1=a:1, , \n"),
        (
            "4",
            "start, , ukehi-1.ukehi-nodes:8091,ukehi-2.ukehi-nodes:8091,ukehi-3.ukehi-nodes:8091, \
             ukehi-4.ukehi-nodes:7101\n",
        ),
    ] {
        let path = format!("{}:/bin:/usr/bin", directory.path().display());
        let mut shell = Command::new("sh");
        shell.args(["-ec", &script]).env("PATH", path).env("UKEHI_ID", id).env("UKEHI_PEER", "1=a:1");
        assert_eq!(said(&mut shell), (true, expected.to_owned()));
    }
}

#[test]
fn each_alert_links_to_documentation() {
    let alerts = read("deploy/alerts.yaml");
    let links: Vec<_> = alerts.lines().filter_map(|line| line.trim().strip_prefix("what_to_do: ")).collect();
    assert_eq!(links.len(), alerts.matches("- alert: ").count());
    for link in links {
        let (file, heading) = link.split_once('#').expect("a link names a heading");
        let there = read(file).lines().any(|line| line.starts_with('#') && anchor(line) == heading);
        assert!(there, "{link} leads nowhere");
    }
}

#[test]
fn each_alert_has_a_test() {
    let (alerts, tests) = (read("deploy/alerts.yaml"), read("tests/alerts.yaml"));
    for alert in alerts.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")) {
        assert!(tests.contains(&format!("alertname=\"{alert}\"")), "tests/alerts.yaml has no test of {alert}");
    }
}

#[test]
#[ignore = "needs promtool"]
fn each_alert_fires_in_its_situation_only() {
    match Command::new("promtool").args(["test", "rules"]).arg(path("tests/alerts.yaml")).output() {
        Ok(output) => assert!(output.status.success(), "{}", said_by(&output)),
        Err(error) => skip("alerts", &format!("promtool, of Debian's package prometheus, can't be run: {error}")),
    }
}

fn path(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(file)
}

fn read(file: &str) -> String {
    let path = path(file);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn words<'t>(text: &'t str, beginning: &str) -> BTreeSet<&'t str> {
    text.split(|letter: char| letter != '_' && !letter.is_ascii_alphanumeric())
        .filter(|word| word.len() > beginning.len() && word.starts_with(beginning))
        .collect()
}

/// The anchor of a heading in links.
fn anchor(heading: &str) -> String {
    let text = heading.trim_start_matches('#').trim().to_lowercase();
    text.replace(' ', "-").chars().filter(|letter| letter.is_alphanumeric() || "-_".contains(*letter)).collect()
}
