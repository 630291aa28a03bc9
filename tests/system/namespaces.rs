//! Real processes in separate network namespaces, with broken links between them.

use std::fs::File;
use std::process::{Child, Stdio};
use std::time::Duration;

use amaters_cluster::encryption::create_key_file;
use redis::{Commands, RedisResult};
use ukehi::admin::{RoleView, StatusView};
use ukehi_harness::certificates::Certificates;
use ukehi_harness::external_programs::skip;
use ukehi_harness::process::{PATIENCE, said, ukehi, wait_for, wait_until};
use ukehi_harness::timeouts::Timeouts;

mod network;
use network::{Network, address};

#[test]
#[ignore = "needs root and iproute2, for network namespaces"]
fn an_isolated_leader_serves_no_stale_reads_or_writes() {
    let network = match Network::new(3) {
        Ok(network) => network,
        Err(reason) => return skip("network namespaces, which need root and iproute2", &reason),
    };
    let cluster = NamespacedCluster::start(&network);
    let leader = cluster.leader_among(&[1, 2, 3]);
    let others: Vec<u64> = (1..=3).filter(|id| *id != leader).collect();
    for id in 1..=3 {
        let mut client = cluster.connect(id);
        (0..10).for_each(|n| client.set(format!("before:{id}:{n}"), n).expect("nothing is cut yet"));
    }
    let (mut writer, mut reader, mut local) =
        (cluster.connect(leader), cluster.connect(leader), cluster.connect(leader));
    let _: () = redis::cmd("READONLY").query(&mut local).expect("reads that may be stale can be had");

    network.cut(leader);
    let lost = writer.set::<_, _, ()>("lost", "by the old leader");
    assert!(lost.is_err(), "a write without a majority was acknowledged");
    assert!(reader.get::<_, Option<String>>("lost").is_err(), "nobody tells it that it still leads");
    let successor = cluster.leader_among(&others);
    assert_ne!(successor, leader);
    for &id in &others {
        let mut client = cluster.connect(id);
        (0..10).for_each(|n| client.set(format!("during:{id}:{n}"), n).expect("two of three are a majority"));
    }
    assert_eq!(
        local.get::<_, Option<String>>("lost").expect("a local read needs nobody"),
        None,
        "what is not committed is not seen"
    );

    network.heal(leader);
    wait_until("the old leader follows", || {
        (cluster.status(leader)?.leader == cluster.status(successor)?.leader).then_some(())
    });
    for id in 1..=3 {
        let mut client = cluster.connect(id);
        for (stage, writers) in [("before", &[1, 2, 3][..]), ("during", &others)] {
            for key in writers.iter().flat_map(|writer| (0..10).map(move |n| (n, format!("{stage}:{writer}:{n}")))) {
                assert_eq!(
                    client.get::<_, Option<u32>>(&key.1).expect("all is mended"),
                    Some(key.0),
                    "{} at node {id}",
                    key.1
                );
            }
        }
        let lost: RedisResult<Option<String>> = client.get("lost");
        assert_eq!(lost.expect("all is mended"), None, "at node {id}: nobody was told that it was written");
    }
}

/// Operating systems retry old connections at growing intervals, so after an outage they would wait
/// about as long again as it lasted. Nodes give such connections up, and make new ones.
#[test]
#[ignore = "needs root and iproute2, for network namespaces"]
fn h78_writes_resume_on_new_connections_when_all_links_are_restored() {
    let network = match Network::new(3) {
        Ok(network) => network,
        Err(reason) => return skip("network namespaces, which need root and iproute2", &reason),
    };
    let cluster = NamespacedCluster::start(&network);
    cluster.leader_among(&[1, 2, 3]);
    let mut client = cluster.connect(1);
    let _: () = client.set("before", 1).expect("nothing is cut yet");
    for _ in 0..2 {
        let leader = cluster.leader_among(&[1, 2, 3]);
        wait_until("the leader is connected to both others", || (cluster.connections(leader)? == 2).then_some(()));
        network.lose_everything(true);
        // Without the limit for acknowledgements, only 30 s of silence would end a connection.
        wait_for(Duration::from_secs(20), "all nodes have given up their connections", || {
            (1..=3).all(|id| cluster.connections(id) == Some(0)).then_some(())
        });
        wait_until("nobody leads", || (cluster.status(leader)?.leader.is_none()).then_some(()));
        network.lose_everything(false);
        wait_until("a write succeeds", || client.set::<_, _, ()>("after", 1).ok());
    }
}

/// Follows the commands of `docs/tls.md`, with other addresses.
#[test]
#[ignore = "needs root and iproute2, for network namespaces"]
fn the_documented_commands_set_up_an_encrypted_cluster() {
    const VALUE: &str = "a value that a client wrote";
    let network = match Network::new(3) {
        Ok(network) => network,
        Err(reason) => return skip("network namespaces, which need root and iproute2", &reason),
    };
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let within = |name: &str| directory.path().join(name).display().to_string();
    let hosts = (1..=3).map(|id| format!("{id}={}", address(id)));
    let (done, words) = said(ukehi().args(["cert", "create", &within("certs")]).args(hosts));
    assert!(done, "{words}");
    let (done, words) = said(ukehi().args(["key", "generate", "--out", &within("log.keys")]));
    assert!(done, "{words}");
    let certificates = Certificates::of(&directory.path().join("certs"));
    let start = |id: u64, certificates: Option<&Certificates>| {
        let mut program = ukehi();
        program.args(["start", "--id", &id.to_string(), "--data-dir", &within(&format!("data-{id}"))]);
        program.args(["--key-file", &within("log.keys")]);
        program.args((1..=3).flat_map(|peer| ["--peer".to_owned(), format!("{peer}={}:7101", address(peer))]));
        let at = |port| format!("{}:{port}", address(id));
        program.args(["--client", &at(6391), "--admin", &at(8091)]);
        program.args(Timeouts::default().flags());
        match certificates {
            Some(certificates) => program.args(certificates.flags(&format!("node-{id}"))),
            None => program.arg("--insecure"),
        };
        network.command(id, &program).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()
    };
    for tls in [Some(&certificates), None] {
        let capture = network.capture();
        let mut nodes = NodeProcesses((1..=3).map(|id| start(id, tls).expect("`ip netns exec` can be run")).collect());
        for id in 1..=3 {
            let at = format!("{}:6391", address(id));
            let client = tls.map_or_else(
                || redis::Client::open(format!("redis://{at}")).expect("the address is valid"),
                |certificates| certificates.redis(&at),
            );
            // Connects from another machine.
            let connect = || client.get_connection_with_timeout(PATIENCE).ok();
            let mut client = wait_until("the node takes clients", || network.on(id % 3 + 1, connect));
            client.set::<_, _, ()>(format!("key:{id}"), VALUE).expect("it takes writes");
            assert_eq!(client.get::<_, String>(format!("key:{id}")).expect("it serves"), VALUE);
        }
        nodes.end();
        (1..=3).for_each(|id| std::fs::remove_dir_all(within(&format!("data-{id}"))).expect("they have ended"));
        let packets = capture.end();
        let found = packets.iter().filter(|packet| contains(packet, VALUE.as_bytes())).count();
        println!("{} packets, {found} with a value", packets.len());
        assert!(packets.len() > 100, "the cluster's traffic was captured");
        assert_eq!(found > 0, tls.is_none(), "{found} packets hold a value");
    }
}

fn contains(packet: &[u8], part: &[u8]) -> bool {
    packet.windows(part.len()).any(|window| window == part)
}

/// Processes that are killed on drop.
struct NodeProcesses(Vec<Child>);

impl NodeProcesses {
    fn end(&mut self) {
        for mut node in self.0.drain(..) {
            // Fails if the process has already ended.
            let _ = node.kill();
            let _ = node.wait();
        }
    }
}

impl Drop for NodeProcesses {
    fn drop(&mut self) {
        self.end();
    }
}

/// Three nodes in separate namespaces, together with their clients.
struct NamespacedCluster<'a> {
    network: &'a Network,
    directory: tempfile::TempDir,
    nodes: Vec<Child>,
}

impl<'a> NamespacedCluster<'a> {
    fn start(network: &'a Network) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory can be made");
        let keys = directory.path().join("log.keys");
        create_key_file(&keys).expect("the directory is new");
        let mut machines = Self { network, directory, nodes: Vec::new() };
        for id in 1..=3 {
            let mut program = ukehi();
            program.args([
                "start",
                "--insecure",
                "--id",
                &id.to_string(),
                "--listen",
                &format!("{}:7101", address(id)),
                "--data-dir",
            ]);
            program.arg(machines.directory.path().join(id.to_string())).arg("--key-file").arg(&keys);
            program.args((1..=3).flat_map(|peer| ["--peer".to_owned(), format!("{peer}={}:7101", address(peer))]));
            program.args(Timeouts::default().flags());
            let log = File::create(machines.log_path(id)).expect("the log can be opened");
            let errors = log.try_clone().expect("a file can be shared");
            let child = network.command(id, &program).stdin(Stdio::null()).stdout(log).stderr(errors).spawn();
            machines.nodes.push(child.expect("`ip netns exec` can be run"));
        }
        machines
    }

    fn get(&self, id: u64, path: &str) -> Option<ureq::Body> {
        let agent = ureq::Agent::config_builder().timeout_global(Some(PATIENCE)).proxy(None).build().new_agent();
        self.network.on(id, || Some(agent.get(format!("http://127.0.0.1:8091/{path}")).call().ok()?.into_body()))
    }

    fn status(&self, id: u64) -> Option<StatusView> {
        self.get(id, "status")?.read_json().ok()
    }

    /// The number of peers that a node has a connection to, for sending.
    fn connections(&self, id: u64) -> Option<usize> {
        let metrics = self.get(id, "metrics")?.read_to_string().ok()?;
        let gauges =
            metrics.lines().filter(|line| line.starts_with(r#"amaters_cluster_transport_connected{direction="out","#));
        Some(gauges.filter(|line| !line.ends_with(" 0")).count())
    }

    /// Waits until these nodes agree on a leader among them, and returns it.
    fn leader_among(&self, nodes: &[u64]) -> u64 {
        wait_until("they agree on a leader among them", || {
            let statuses: Vec<_> = nodes.iter().filter_map(|id| self.status(*id)).collect();
            let leader = statuses.iter().find(|status| status.role == RoleView::Leader)?.id;
            (statuses.len() == nodes.len() && statuses.iter().all(|status| status.leader == Some(leader)))
                .then_some(leader)
        })
    }

    /// A client in the namespace of a node.
    fn connect(&self, id: u64) -> redis::Connection {
        let client = redis::Client::open("redis://127.0.0.1:6391").expect("the address is valid");
        let connect = || client.get_connection_with_timeout(PATIENCE).ok();
        let connection = wait_until("the node takes clients", || self.network.on(id, connect));
        connection.set_read_timeout(Some(PATIENCE)).expect("a time-out can be set");
        connection
    }

    fn log_path(&self, id: u64) -> std::path::PathBuf {
        self.directory.path().join(format!("{id}.log"))
    }
}

impl Drop for NamespacedCluster<'_> {
    fn drop(&mut self) {
        for node in &mut self.nodes {
            // Fails if the process has already ended.
            let _ = node.kill();
            let _ = node.wait();
        }
        for id in (1..=3).filter(|_| std::thread::panicking()) {
            eprintln!("--- log of node {id}\n{}", std::fs::read_to_string(self.log_path(id)).unwrap_or_default());
        }
    }
}
