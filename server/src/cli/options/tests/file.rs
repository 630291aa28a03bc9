//! The configuration file: its keys, and errors for misplaced ones.

use amaters_cluster_core::HeartbeatConfig;

use super::*;
use crate::cli::key::KeyOrigin;

#[test]
fn every_option_can_be_set_in_the_file() {
    let options = resolve(
        "",
        "",
        r#"
            id = 2
            data-dir = "d"
            listen = "0.0.0.0:7102"
            client = "[::1]:6392"
            admin = "127.0.0.1:8092"
            http = "127.0.0.1:8080"
            key-file = "/etc/ukehi/log.keys"
            cluster = "blue.1"
            insecure = true
            log-format = "json"
            log-level = "info,amaters_cluster=debug"
            election-timeout-min = "400ms"
            election-timeout-max = "1s"
            heartbeat-interval = "100ms"
            lease-reads = true
            max-clock-drift = "20%"
            disk-stall-timeout = "2s"
            failure-threshold = 12
            failure-pause = "1s"
            failure-min-deviation = "20ms"
            failure-window = 100
            memory-limit = "256MiB"
            segment-size = "8MiB"
            archive = "/mnt/archive"
            max-clients = 10
            client-idle-timeout = "1h"
            engine = "native"
            aes = "sandbox"
            [peers]
            1 = "node-1.example:7101"
            2 = "10.0.0.2:7102"
            3 = "[fd00::3]:7103"
        "#,
    )
    .expect("valid");
    assert_eq!(options.id, NodeId(2));
    assert_eq!(options.listen.to_string(), "0.0.0.0:7102");
    assert_eq!(options.client.to_string(), "[::1]:6392");
    assert_eq!(options.http.map(|it| it.port()), Some(8080));
    assert_eq!(options.cluster, "blue.1");
    assert_eq!(options.encryption, EncryptionChoice::Keys(KeyOrigin::File("/etc/ukehi/log.keys".into())));
    assert_eq!(options.peers.values().collect::<Vec<_>>(), ["node-1.example:7101", "10.0.0.2:7102", "[fd00::3]:7103"]);
    assert_eq!(options.core.election_timeout_min, Duration::from_millis(400));
    assert_eq!(options.core.election_timeout_max, Duration::from_secs(1));
    assert_eq!(options.core.heartbeat_interval, Duration::from_millis(100));
    assert_eq!((options.core.lease_reads, options.core.max_clock_drift), (true, 20));
    assert_eq!(options.core.disk_stall_timeout, Duration::from_secs(2));
    let (acceptable_pause, min_deviation) = (Duration::from_secs(1), Duration::from_millis(20));
    assert_eq!(options.core.failure, HeartbeatConfig { threshold: 12, acceptable_pause, min_deviation, window: 100 });
    assert_eq!(options.core.max_log_bytes, 128 << 20);
    assert_eq!(options.core.max_pending_bytes, 32 << 20);
    assert_eq!((options.memory_limit, options.segment_size, options.max_clients), (256 << 20, 8 << 20, 10));
    assert_eq!(options.client_idle_timeout, Duration::from_secs(3600));
    assert_eq!(options.archive.as_deref(), Some("/mnt/archive".as_ref()));
    assert_eq!(
        (options.engine, options.aes_in_sandbox, options.log_format),
        (EngineChoice::Native, true, LogFormat::Json)
    );
    assert_eq!(options.log_filter, "info,amaters_cluster=debug");
    assert!(options.insecure);
}

/// Fails if an option was added: it belongs in the test above, too.
#[test]
fn every_flag_is_a_key_of_the_file() {
    let said = resolve("", "", "nonsense = 1").expect_err("unknown");
    let known = "id, data-dir, listen, client, admin, http, peers, join, advertise, witness, witness-delay, \
                 key-file, key-env, key-command, \
                 key-credential, no-encryption, ca, cert, key, user, password-file, cluster, insecure, log-format, \
                 log-level, election-timeout-min, election-timeout-max, heartbeat-interval, lease-reads, \
                 max-clock-drift, disk-stall-timeout, failure-threshold, failure-pause, failure-min-deviation, \
                 failure-window, memory-limit, snapshot-every-bytes, snapshot-every-entries, snapshots-kept, \
                 segment-size, archive, on-corruption, max-clients, client-idle-timeout, aes";
    assert_eq!(said, format!("nonsense is not an option (ukehi.toml:1): known are {known}"));
}

#[test]
fn misplaced_and_misspelt_keys_of_the_file_are_explained() {
    for (file, error) in [
        ("data_dir = \"d\"", "data_dir is not an option (ukehi.toml:1): expected data-dir"),
        (
            "[peers]\n1 = \"h:1\"\ncluster = \"shop\"",
            "cluster is in the table [peers] (ukehi.toml:3): expected it above [peers]: a table has all lines below its \
             name",
        ),
    ] {
        assert_eq!(resolve("--data-dir d", "", file).expect_err(file), error);
    }
}
