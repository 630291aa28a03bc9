//! Nodes with encrypted logs.

use std::error::Error as _;

use amaters_cluster_core::KeyVersion;
use prometheus::Registry;

use super::*;
use crate::encryption::{KeyFile, add_version, create_key_file};
use crate::error::with_causes;

const DIVERGENCES: &str = "amaters_cluster_divergences_total";

const SANDBOXED: fn(&Path, Config) -> RaftNodeBuilder = sandboxed;

fn keys(dir: &Path) -> PathBuf {
    let path = dir.join("log.keys");
    if !path.exists() {
        create_key_file(&path).expect("it is new");
    }
    path
}

fn never(id: u64, voters: &[u64]) -> Config {
    let mut config = config(id, voters, 1);
    config.snapshots.policy = SnapshotPolicy { entries: None, bytes: None };
    config
}

/// Sandboxed and native cores read each other's logs, so both write the same format.
#[test]
fn sandboxed_and_native_cores_share_encrypted_logs() {
    let dir = tempfile::tempdir().expect("a directory");
    let key_file = keys(dir.path());
    for (round, engine) in [SANDBOXED, builder, SANDBOXED, builder].into_iter().enumerate() {
        let round = u32::try_from(round).expect("small");
        let node = engine(dir.path(), never(1, &[1])).keys(KeyFile::new(&key_file)).start().expect("it starts");
        assert_eq!(count(&node), i64::from(round) * 10, "what was there before");
        let status = node.status().expect("a status").encryption.expect("it seals");
        assert_eq!((status.version, status.missing), (KeyVersion(round + 1), None));
        write(&node, round * 10..round * 10 + 5);
        let (version, _) = add_version(&key_file).expect("ours");
        pollster::block_on(node.handle().rotate_key(None)).expect("the only voter holds it");
        let again = pollster::block_on(node.handle().rotate_key(Some(version))).expect_err("it is in use");
        assert!(matches!(again, RaftError::KeyVersionInUse), "{again}");
        let unknown = pollster::block_on(node.handle().rotate_key(Some(KeyVersion(99)))).expect_err("there is none");
        assert!(matches!(unknown, RaftError::Keys(_)), "{unknown}");
        write(&node, round * 10 + 5..round * 10 + 10);
        node.shutdown().expect("it ends well");
    }
    for file in files(&dir.path().join("wal"), ".wal") {
        let bytes = fs::read(file).expect("ours");
        assert!(!bytes.windows(8).any(|window| window == b"vvvvvvvv"), "no value is there in plain");
    }
}

#[test]
fn a_start_with_wrong_keys_or_cluster_name_is_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    let key_file = keys(dir.path());
    for engine in [SANDBOXED, builder] {
        let start = |cluster: &str, key_file: &Path| {
            engine(dir.path(), never(1, &[1])).cluster(cluster).keys(KeyFile::new(key_file)).start()
        };
        let node = start("c", &key_file).expect("it starts");
        write(&node, 0..3);
        node.shutdown().expect("it ends well");
        let refused = |cluster: &str, key_file: &Path| {
            let error = start(cluster, key_file).expect_err("refused");
            with_causes(&error)
        };
        assert!(refused("d", &key_file).contains("has the data of node 1 of cluster 'c'"));
        let other = tempfile::tempdir().expect("a directory");
        assert!(refused("c", &keys(other.path())).contains("First compare the fingerprints"));
    }
    let unsealed = with_causes(&builder(dir.path(), never(1, &[1])).cluster("c").start().expect_err("it is sealed"));
    assert!(unsealed.contains("has an encrypted log"), "{unsealed}");
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a directory");
    for entry in fs::read_dir(from).expect("it is there").map(|entry| entry.expect("it is readable")) {
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if from.is_dir() { copy(&from, &to) } else { assert!(fs::copy(from, to).is_ok()) }
    }
}

/// Copies of all directories are restored and run beside the originals, so that two clusters write
/// different entries at the same index. Then their nodes meet.
#[test]
fn a_node_with_a_diverged_log_stops_and_keeps_its_data() {
    for native in [false, true] {
        let dir = tempfile::tempdir().expect("a directory");
        let key_file = keys(dir.path());
        let start = |world: &str, id: u64, network: &MemoryNetwork, registry: &Registry| {
            let (path, network) = (dir.path().join(world).join(id.to_string()), network.clone());
            let builder =
                if native { builder(&path, never(id, &[1, 2, 3])) } else { sandboxed(&path, never(id, &[1, 2, 3])) };
            let builder = builder.keys(KeyFile::new(&key_file)).metrics(registry);
            builder.network(move |inlet| Ok(network.join(NodeId(id), inlet))).start().expect("it starts")
        };
        // Starts some nodes, writes an entry, and stops them. Returns the term.
        let go_on = |world: &str, ids: &[u64], number: u32| {
            let network = MemoryNetwork::default();
            let nodes: Vec<_> = ids.iter().map(|id| start(world, *id, &network, &Registry::new())).collect();
            write(&nodes[0], number..number + 1);
            let term = nodes[0].status().expect("it runs").term;
            let last = nodes[0].status().expect("it runs").last_index;
            nodes.iter().for_each(|node| drop(wait_for(node, "it has all", |status| status.durable_index >= last)));
            nodes.into_iter().for_each(|node| node.shutdown().expect("it ends well"));
            term
        };
        go_on("original", &[1, 2, 3], 1);
        // An extra election in either copy may result in another term, in which case the logs don't
        // conflict at the same position.
        let worlds = (0..30).map(|round| (format!("one {round}"), format!("other {round}"))).find(|(one, other)| {
            copy(&dir.path().join("original"), &dir.path().join(one));
            copy(&dir.path().join("original"), &dir.path().join(other));
            go_on(one, &[1, 2], 100) == go_on(other, &[1, 3], 200)
        });
        let (one, other) = worlds.expect("most elections take one term");

        let (network, registries) = (MemoryNetwork::default(), [(); 3].map(|()| Registry::new()));
        let meet =
            |world: &str, id: u64| start(world, id, &network, &registries[usize::try_from(id).expect("small") - 1]);
        let nodes = [meet(&one, 1), meet(&one, 2), meet(&other, 3)];
        let end = Instant::now() + PATIENCE;
        while !nodes.iter().any(|node| *node.ended().borrow()) {
            assert!(Instant::now() < end, "nobody has noticed");
            std::thread::sleep(Duration::from_millis(5));
        }
        let families = registries.iter().flat_map(Registry::gather).filter(|family| family.name() == DIVERGENCES);
        let alarms: f64 = families.map(|family| family.get_metric()[0].get_counter().get_value()).sum();
        assert!(alarms >= 1.0, "the alarm is counted");
        let errors: Vec<_> = nodes.into_iter().filter_map(|node| node.shutdown().err()).collect();
        let said = errors.iter().filter_map(|error| error.source()).map(ToString::to_string).collect::<String>();
        assert!(
            said.contains("logs differ at entry") && said.contains("This node has stopped, and nothing was cut"),
            "{errors:?}"
        );
        go_on(&one, &[1, 2], 101); // their data is still there
    }
}
