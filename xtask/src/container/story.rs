//! What an operator does with the pages of the documentation: installs a node and a cluster, changes
//! keys, makes backups and restores them.

use std::fs;
use std::thread;

use anyhow::{Context as _, Result, anyhow, ensure};

use super::pages::{Pages, Place};
use super::{Machine, Machines};

/// The operators' pages.
const PAGES: [&str; 6] = ["backup.md", "disk-space.md", "encryption.md", "install.md", "recover.md", "upgrade.md"];

/// Commands that are not run.
const NOT_RUN: [Place; 10] = [
    ("install.md", "From source", 1),                   // that has been done
    ("install.md", "Archive", 1),                       // installs the same files as the package
    ("install.md", "Container", 1),                     // needs Docker
    ("install.md", "Kubernetes", 1),                    // needs Kubernetes
    ("encryption.md", "Encrypt the log", 1),            // the installation of the cluster has the same commands
    ("recover.md", "Repair a node from the others", 1), // only an option
    ("recover.md", "Read what is left", 1),             // a dialogue
    ("recover.md", "Cut a damaged journal", 1),         // needs damage, and has tests of its own
    ("backup.md", "Choose a line of history", 1),       // needs several clusters, and has tests of its own
    ("backup.md", "Make a staging copy", 1),            // the commands of a backup and a restore
];

/// The part of the package's name that the documentation leaves out.
const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), "_*");

/// The admin address of a node alone.
const ALONE: &str = "127.0.0.1:8091";

/// The admin addresses of the cluster.
const CLUSTER: &str = "10.0.0.1:8091,10.0.0.2:8091,10.0.0.3:8091";

/// Options for commands to the cluster, in the folder with the operator's certificate.
const OPERATOR: &str = "--ca ca.pem --cert operator.pem --key operator.key";

/// Runs all commands of the pages.
pub(super) fn run(machines: &Machines) -> Result<()> {
    let pages = Pages::read(&PAGES)?;
    thread::scope(|scope| {
        let alone = scope.spawn(|| node_alone(machines.get(Machines::COUNT), &pages));
        cluster(machines, &pages)?;
        alone.join().map_err(|_| anyhow!("a thread has panicked"))?
    })?;
    pages.check_all_used(&NOT_RUN)
}

fn node_alone(machine: &Machine, pages: &Pages) -> Result<()> {
    let run = |place, values: &[_]| machine.run("/root", &pages.commands(place, values)?);
    let value_is_there = || -> Result<()> {
        let value = machine.run("/", "redis-cli -p 6391 GET a")?;
        ensure!(value == "1\n", "the value is {value:?}");
        Ok(())
    };

    machine.run("/packages", &pages.commands(("install.md", "Debian and Ubuntu", 1), &[])?)?;
    value_is_there()?;
    run(("disk-space.md", "Snapshots", 1), &[])?;
    run(("backup.md", "Back up and restore", 1), &[("FILE", "backup.ukehi")])?;
    run(("backup.md", "Nightly backups", 1), &[])?;
    make_nightly_backup(machine, pages)?;
    restore_to_a_moment(machine, pages)?;

    let add = pages.inline("encryption.md", "ukehi key add-version --key-file log.keys", "")?;
    let rotate = pages.inline("encryption.md", "ukehi key rotate --admin A,B,C", "")?.replace("A,B,C", ALONE);
    machine.run("/etc/ukehi", &add)?;
    let reload = pages.inline("encryption.md", "sudo systemctl reload ukehi", "")?;
    let error = machine.run("/", &rotate).err().context("the node does not have the new key yet")?;
    ensure!(error.to_string().contains(&reload), "the advice is not `{reload}`: {error}");
    machine.run("/", &format!("{reload}\n{rotate}"))?;

    run(("backup.md", "Restore", 2), &[("FILE", "backup.ukehi")])?;
    value_is_there()?;
    machine.run("/packages", &pages.inline("upgrade.md", "sudo apt install ./ukehi_….deb", VERSION)?)?;
    machine.run("/", &pages.inline("upgrade.md", "sudo systemctl restart ukehi", "")?)?;
    value_is_there()?;

    let status = machine.run("/", &format!("ukehi status --json --admin {ALONE}"))?;
    let status: serde_json::Value = serde_json::from_str(&status).context("the status is no JSON")?;
    let head = &status[0]["encryption"]["head"];
    let head = format!("{}:{}", head["index"], head["link"].as_str().unwrap_or_default());
    machine.run("/", "systemctl stop ukehi")?;
    let verify = pages.commands(("encryption.md", "Verify a log", 1), &[("DIR", DATA), ("INDEX:LINK", &head)])?;
    machine.run("/etc/ukehi", &verify)?;
    missing_key(machine)?;

    // The restored node starts alone, and another one joins it.
    let start = "systemd-run --quiet --property=WorkingDirectory=/etc/ukehi --property=Restart=on-failure ukehi start";
    let ports = "--listen 127.0.0.1:7102 --client 127.0.0.1:6392 --admin 127.0.0.1:8092";
    let values = [("FILE", "/root/backup.ukehi"), ("DIR", "/root/restored"), ("ukehi start", start), ("…", ports)];
    machine.run("/etc/ukehi", &pages.commands(("backup.md", "Restore", 1), &values)?)?;
    machine.run("/", "until redis-cli -p 6392 GET a | grep -x 1; do sleep 0.1; done")?;
    let options = "--peer 1=127.0.0.1:7101 --peer 2=127.0.0.1:7102";
    let status = format!("until (ukehi status --admin {ALONE} || true) | grep -F -e '{options}'; do sleep 0.1; done");
    machine.run("/", &status)?;
    Ok(())
}

/// The package's data directory.
const DATA: &str = "/var/lib/ukehi/data";

fn make_nightly_backup(machine: &Machine, pages: &Pages) -> Result<()> {
    machine.run("/", &pages.inline("backup.md", "systemctl start ukehi-backup", "")?)?;
    machine.run("/", "ls /var/lib/ukehi-backups/*.ukehi")?;
    Ok(())
}

/// Restores the state before a mistake from the archive of the service.
fn restore_to_a_moment(machine: &Machine, pages: &Pages) -> Result<()> {
    let directory = "/var/lib/ukehi-archive";
    let create = pages.inline("backup.md", &format!("sudo install -d -o ukehi -m 700 {directory}"), "")?;
    let option = "sed -i 's/^# archive = /archive = /' /etc/ukehi/ukehi.toml";
    machine.run("/", &format!("{create}; {option}; systemctl restart ukehi"))?;
    let moment = machine.run("/", "redis-cli -p 6391 SET deleted 1; sleep 1; date +%s")?;
    let moment = moment.lines().last().context("`date` prints a line")?;
    machine.run("/", "sleep 1; redis-cli -p 6391 FLUSHALL; redis-cli -p 6391 SET a 1")?;
    let values =
        [("FILE", "/root/backup.ukehi"), ("DIR", directory), ("'2026-12-22 14:02'", moment), ("NEW", "/root/moment")];
    let restore = pages.commands(("backup.md", "Restore to a moment", 1), &values)?;
    let restored = machine.run("/etc/ukehi", &format!("until {}; do sleep 0.1; done", restore.trim_end()))?;
    ensure!(restored.contains("the last restored write is entry "), "`ukehi restore` says {restored:?}");
    Ok(())
}

/// A service without its key file says so, and is not restarted.
fn missing_key(machine: &Machine) -> Result<()> {
    machine.run("/etc/ukehi", "mv log.keys copy.keys; ! systemctl start ukehi")?;
    // The system's log gets the node's last words a moment after its end.
    machine.run("/", "until journalctl -u ukehi -n 9 | grep -F 'does not exist'; do sleep 0.1; done")?;
    let log = machine.run("/", "systemctl show --property=NRestarts,ActiveState ukehi; journalctl -u ukehi -n 9")?;
    let expected = ["ActiveState=failed", "NRestarts=0", "`LoadCredential=log.keys:…` does not exist"];
    ensure!(expected.iter().all(|part| log.contains(part)), "expected {expected:?}, got {log}");
    machine.run("/etc/ukehi", "mv copy.keys log.keys")?;
    Ok(())
}

fn cluster(machines: &Machines, pages: &Pages) -> Result<()> {
    let nodes: Vec<_> = (1..Machines::COUNT).map(|id| (id, machines.get(id))).collect();
    let (_, first) = nodes[0];
    let install = pages.inline("upgrade.md", "sudo apt install ./ukehi_….deb", VERSION)?;
    nodes.iter().try_for_each(|(_, machine)| machine.run("/packages", &install).map(drop))?;

    let block = |number| ("install.md", "A cluster of three machines", number);
    first.run("/shared", &pages.commands(block(1), &[])?)?;
    for (id, machine) in &nodes {
        let copies = format!("/shared/{id}");
        let files = format!("log.keys certs/ca.pem certs/node-{id}.pem certs/node-{id}.key");
        machine.run("/shared", &format!("mkdir {id}; cp {files} {id}"))?;
        machine.run(&copies, &pages.commands(block(2), &[("N=1", &format!("N={id}"))])?)?;
    }
    // A service counts as started after 2 s, also if the first election takes longer.
    await_status(first, "All 3 nodes are up")?;
    let said = first.run("/shared/certs", &pages.commands(block(3), &[])?)?;
    ensure!(said.contains("All 3 nodes are up") && said.ends_with("OK\n"), "the cluster says {said}");
    first.run("/shared/certs", &pages.commands(("backup.md", "Nightly backups", 2), &[])?)?;
    make_nightly_backup(first, pages)?;

    first.run("/shared", &pages.inline("encryption.md", "ukehi key add-version --key-file log.keys", "")?)?;
    let reload = pages.inline("encryption.md", "sudo systemctl reload ukehi", "")?;
    for (_, machine) in &nodes {
        machine.run("/shared", &format!("install -m 600 log.keys /etc/ukehi/log.keys; {reload}"))?;
    }
    let rotate = pages.inline("encryption.md", "ukehi key rotate --admin A,B,C", "")?.replace("A,B,C", CLUSTER);
    first.run("/shared/certs", &format!("{rotate} {OPERATOR}"))?;

    other_key(first, nodes[2].1)?;

    // Two machines are lost, and a new cluster begins with the third.
    for (_, machine) in nodes.iter().rev() {
        machine.run("/", "systemctl stop ukehi")?;
    }
    let recover = pages.commands(("recover.md", "Recover when a majority is lost", 1), &[("DATA_DIR", DATA)])?;
    first.run("/etc/ukehi", &recover)?;
    first.run("/", &pages.inline("recover.md", "sudo chown -R ukehi: /var/lib/ukehi/data", "")?)?;
    let read = format!("redis-cli -h 10.0.0.1 -p 6391 --tls --cacert {OPERATOR_FILES} GET a");
    let value = first.run("/shared/certs", &format!("systemctl start ukehi; {read}"))?;
    ensure!(value == "1\n", "the recovered value is {value:?}");
    fs::remove_dir_all(&machines.shared).context("the shared files can't be removed")
}

/// A node that starts with another key is named, and what to do about it works.
fn other_key(first: &Machine, last: &Machine) -> Result<()> {
    let restart = format!("systemctl stop ukehi; rm -r {DATA}");
    last.run(
        "/etc/ukehi",
        &format!("{restart}; mv log.keys right; ukehi key generate --out log.keys; systemctl start ukehi"),
    )?;
    await_status(first, "Node 3 has another key than node ")?;
    last.run("/etc/ukehi", &format!("{restart}; mv right log.keys; systemctl start ukehi"))?;
    await_status(first, "All 3 nodes are up")
}

/// Waits until the cluster's status has these words.
fn await_status(machine: &Machine, expected: &str) -> Result<()> {
    // It fails while a node has a problem.
    let status = format!("(ukehi status --admin {CLUSTER} {OPERATOR} || true)");
    machine.run("/shared/certs", &format!("until {status} | grep -F '{expected}'; do sleep 0.1; done"))?;
    Ok(())
}

/// The operator's certificate, as `redis-cli` takes it.
const OPERATOR_FILES: &str = "ca.pem --cert operator.pem --key operator.key";
