//! The status page of the administration port in a real browser, while nodes fail.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

use ukehi_harness::external_programs::{ExternalPrograms, skip};
use ukehi_harness::load::{LoadSize, RunningWriters};
use ukehi_harness::process::Processes;

#[test]
#[ignore = "needs Node.js, npm and Chromium"]
fn the_page_shows_a_failed_leader_and_a_restored_disk() {
    let external_programs = ExternalPrograms::copy("browser", "package.json");
    let chromium = || Command::new("chromium").arg("--version").output().map_err(|error| format!("chromium: {error}"));
    if let Err(reason) = external_programs.install_npm().and_then(|()| chromium()) {
        return skip("the page of a node", &reason);
    }
    let mut cluster = Processes::start(3);
    let (first, watched) = (cluster.leader(), cluster.nodes().iter().map(|node| node.id));
    let watched = watched.filter(|id| *id != first).min().expect("there are three");
    let load = RunningWriters::start(cluster.nodes(), LoadSize { writers: 2, keys: 100, value: 100 });
    let mut browser = Command::new("node");
    browser.arg(external_programs.folder().join("page.mjs")).arg(cluster.node(watched).admin.to_string());
    let mut browser = browser.arg(external_programs.folder()).stdout(Stdio::piped()).spawn().expect("node was found");
    let mut lines = BufReader::new(browser.stdout.take().expect("it is piped")).lines();
    let mut seen = || lines.next().and_then(Result::ok).unwrap_or_default();

    assert_eq!(seen(), format!("node {first} leads, and writes are counted"));
    cluster.kill(first);
    assert!(seen().ends_with(" leads"), "another node leads");
    std::fs::remove_dir_all(cluster.data_dir(first)).expect("its disk can be lost");
    cluster.restart(first);
    assert_eq!(seen(), "the disk is restored");
    assert_eq!(seen(), format!("node {first} leads again"));
    assert!(browser.wait().expect("it ends").success(), "see what it said above");
    load.stop();
}
