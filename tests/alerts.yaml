# Situations for each alert of deploy/alerts.yaml: one that fires it, and one that must not.
#
#     promtool test rules tests/alerts.yaml
#
# The name of a test begins with that of the alert. Most situations are those of two instances, a
# and b, of which only b fires.
rule_files: [../deploy/alerts.yaml]
evaluation_interval: 15s

tests:
  - name: UkehiNodeDown, except for a removed node that was stopped
    interval: 15s
    input_series:
      - {series: 'up{job="ukehi",instance="a"}', values: '1x40'}
      - {series: 'up{job="ukehi",instance="b"}', values: '1x4 0x40'}
      - {series: 'up{job="ukehi",instance="c"}', values: '1x4 0x40'}
      - {series: 'amaters_cluster_removed{job="ukehi",instance="b"}', values: '0x4 stale'}
      - {series: 'amaters_cluster_removed{job="ukehi",instance="c"}', values: '0 1x3 stale'}
    promql_expr_test:
      - &down
        expr: group by (instance) (ALERTS{alertname="UkehiNodeDown",alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - {<<: *down, eval_time: 5m, exp_samples: [{labels: '{instance="b"}', value: 1}]}

  - name: UkehiNoMajority, if two of three nodes are down, but not if one is
    interval: 15s
    input_series:
      - {series: 'up{job="ukehi",instance="a"}', values: '1x40'}
      - {series: 'up{job="ukehi",instance="b"}', values: '1x10 0x30'}
      - {series: 'up{job="ukehi",instance="c"}', values: '0x40'}
    promql_expr_test:
      - &majority
        expr: group (ALERTS{alertname="UkehiNoMajority",alertstate="firing",severity="critical"})
        eval_time: 2m30s
        exp_samples: []
      - {<<: *majority, eval_time: 5m, exp_samples: [{labels: '{}', value: 1}]}

  - name: UkehiNoMajority, if one of two nodes is down, but not while the other acts alone
    interval: 15s
    input_series:
      - {series: 'up{job="ukehi",instance="a"}', values: '1x40'}
      - {series: 'up{job="ukehi",instance="b"}', values: '0x40'}
      - {series: 'amaters_cluster_witness_state{job="ukehi",instance="a",state="alone"}', values: '1x20 0x20'}
    promql_expr_test:
      - {<<: *majority, eval_time: 5m}
      - {<<: *majority, eval_time: 8m, exp_samples: [{labels: '{}', value: 1}]}

  - name: UkehiNoMajority, if all nodes are down
    interval: 15s
    input_series:
      - {series: 'up{job="ukehi",instance="a"}', values: '1x4 0x40'}
      - {series: 'up{job="ukehi",instance="b"}', values: '1x4 0x40'}
      - {series: 'up{job="ukehi",instance="c"}', values: '1x4 0x40'}
    promql_expr_test:
      - {<<: *majority, eval_time: 5m, exp_samples: [{labels: '{}', value: 1}]}

  - name: UkehiNoMajority, if Prometheus finds no node any more
    interval: 15s
    input_series:
      - {series: 'up{job="ukehi",instance="a"}', values: '1x10 stale'}
      - {series: 'up{job="ukehi",instance="b"}', values: '1x10 stale'}
    promql_expr_test:
      - {<<: *majority, eval_time: 2m30s}
      - {<<: *majority, eval_time: 5m, exp_samples: [{labels: '{}', value: 1}]}

  - name: UkehiNoMajority, but not for removed nodes that were stopped
    interval: 15s
    input_series:
      - {series: 'up{job="ukehi",instance="a"}', values: '1x40'}
      - {series: 'up{job="ukehi",instance="b"}', values: '1x4 0x40'}
      - {series: 'up{job="ukehi",instance="c"}', values: '1x4 0x40'}
      - {series: 'amaters_cluster_removed{job="ukehi",instance="b"}', values: '0 1x3 stale'}
      - {series: 'amaters_cluster_removed{job="ukehi",instance="c"}', values: '0 1x3 stale'}
    promql_expr_test:
      - {<<: *majority, eval_time: 5m}

  - name: UkehiNoLeader, except at a removed node and at a damaged one
    interval: 15s
    input_series:
      - {series: 'amaters_cluster_leader{job="ukehi",instance="a"}', values: '1x40'}
      - {series: 'amaters_cluster_leader{job="ukehi",instance="b"}', values: '1x4 0x40'}
      - {series: 'amaters_cluster_leader{job="ukehi",instance="c"}', values: '1x4 0x40'}
      - {series: 'amaters_cluster_leader{job="ukehi",instance="d"}', values: '0x40'}
      - {series: 'amaters_cluster_removed{job="ukehi",instance="c"}', values: '0x4 1x40'}
      - {series: 'amaters_cluster_read_only{job="ukehi",instance="d"}', values: '1x40'}
    promql_expr_test:
      - expr: group by (instance) (ALERTS{alertname="UkehiNoLeader",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{instance="b"}', value: 1}]

  - name: UkehiPeerSilent, if the leader says so, and not a removed node
    interval: 15s
    input_series:
      - {series: 'amaters_cluster_is_leader{job="ukehi",instance="a"}', values: '1x40'}
      - {series: 'amaters_cluster_is_leader{job="ukehi",instance="c"}', values: '0x40'}
      - {series: 'amaters_cluster_peer_failed{job="ukehi",instance="a",peer="2"}', values: '1x40'}
      - {series: 'amaters_cluster_peer_failed{job="ukehi",instance="a",peer="3"}', values: '0x40'}
      - {series: 'amaters_cluster_peer_failed{job="ukehi",instance="c",peer="1"}', values: '1x40'}
    promql_expr_test:
      - expr: group by (peer) (ALERTS{alertname="UkehiPeerSilent",alertstate="firing"})
        eval_time: 8m
        exp_samples: [{labels: '{peer="2"}', value: 1}]

  - name: UkehiLeadersChange, but not after a rolling restart
    interval: 15s
    input_series:
      - {series: 'amaters_cluster_leader_changes_total{job="ukehi",instance="a"}', values: '1x10 2x10 3x10 4x10'}
      - {series: 'amaters_cluster_leader_changes_total{job="ukehi",instance="b"}', values: '1+1x40'}
    promql_expr_test:
      - expr: group by (instance) (ALERTS{alertname="UkehiLeadersChange",alertstate="firing"})
        eval_time: 9m
        exp_samples: [{labels: '{instance="b"}', value: 1}]

  - name: UkehiDiskFull
    interval: 15s
    input_series:
      - {series: 'amaters_cluster_disk_full{job="ukehi",instance="a"}', values: '0x40'}
      - {series: 'amaters_cluster_disk_full{job="ukehi",instance="b"}', values: '0x4 1x40'}
    promql_expr_test:
      - expr: group by (instance) (ALERTS{alertname="UkehiDiskFull",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{instance="b"}', value: 1}]

  - name: UkehiDiskFillsUp, of a machine or a volume
    interval: 15s
    input_series:
      - {series: 'node_filesystem_size_bytes{instance="a",mountpoint="/var/lib/ukehi"}', values: '100x40'}
      - {series: 'node_filesystem_size_bytes{instance="b",mountpoint="/"}', values: '100x40'}
      - {series: 'node_filesystem_avail_bytes{instance="a",mountpoint="/var/lib/ukehi"}', values: '30x40'}
      - {series: 'node_filesystem_avail_bytes{instance="b",mountpoint="/"}', values: '10x40'}
      - {series: 'kubelet_volume_stats_capacity_bytes{instance="c",persistentvolumeclaim="data-ukehi-1"}', values: '100x40'}
      - {series: 'kubelet_volume_stats_available_bytes{instance="c",persistentvolumeclaim="data-ukehi-1"}', values: '10x40'}
    promql_expr_test:
      - expr: group by (instance) (ALERTS{alertname="UkehiDiskFillsUp",alertstate="firing"})
        eval_time: 6m
        exp_samples: [{labels: '{instance="b"}', value: 1}, {labels: '{instance="c"}', value: 1}]

  - name: UkehiLogMemoryFillsUp
    interval: 15s
    input_series:
      - {series: 'amaters_cluster_log_bytes{job="ukehi",instance="a"}', values: '600000000x40'}
      - {series: 'amaters_cluster_log_bytes{job="ukehi",instance="b"}', values: '900000000x40'}
    promql_expr_test:
      - expr: group by (instance) (ALERTS{alertname="UkehiLogMemoryFillsUp",alertstate="firing"})
        eval_time: 6m
        exp_samples: [{labels: '{instance="b"}', value: 1}]

  - name: UkehiDiskStalls, but not for a slow write
    interval: 15s
    input_series:
      - {series: 'amaters_cluster_disk_wait_seconds{job="ukehi",instance="a"}', values: '0 2 0x40'}
      - {series: 'amaters_cluster_disk_wait_seconds{job="ukehi",instance="b"}', values: '0+15x40'}
    promql_expr_test:
      - expr: group by (instance) (ALERTS{alertname="UkehiDiskStalls",alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: '{instance="b"}', value: 1}]

  - name: UkehiSnapshotsFail
    interval: 15s
    input_series:
      - {series: 'amaters_cluster_snapshots_failed_total{job="ukehi",instance="a"}', values: '1x40'}
      - {series: 'amaters_cluster_snapshots_failed_total{job="ukehi",instance="b"}', values: '0x4 1x40'}
    promql_expr_test:
      - expr: group by (instance) (ALERTS{alertname="UkehiSnapshotsFail",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{instance="b"}', value: 1}]

  # Time begins with 0 here, and a day has 86400 s.
  - name: UkehiCertificateExpires within three weeks, and UkehiCertificateExpired
    interval: 15s
    input_series:
      - {series: 'amaters_cluster_certificate_expiry_timestamp_seconds{job="ukehi",instance="a"}', values: '2592000x40'}
      - {series: 'amaters_cluster_certificate_expiry_timestamp_seconds{job="ukehi",instance="b"}', values: '864000x40'}
      - {series: 'amaters_cluster_certificate_expiry_timestamp_seconds{job="ukehi",instance="c"}', values: '90x4 stale'}
    promql_expr_test:
      - expr: group by (instance) (ALERTS{alertname="UkehiCertificateExpires",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{instance="b"}', value: 1}]
      - expr: group by (instance) (ALERTS{alertname="UkehiCertificateExpired",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{instance="c"}', value: 1}]

  - name: UkehiClockWrong, but not while a clock is being set
    interval: 15s
    input_series:
      - {series: 'amaters_cluster_clock_skew_seconds{job="ukehi",instance="a"}', values: '-3600x8 0.01x40'}
      - {series: 'amaters_cluster_clock_skew_seconds{job="ukehi",instance="b"}', values: '-3600x40'}
    promql_expr_test:
      - expr: group by (instance) (ALERTS{alertname="UkehiClockWrong",alertstate="firing"})
        eval_time: 9m
        exp_samples: [{labels: '{instance="b"}', value: 1}]

  - name: UkehiKeyMissing, but not while a node reads its keys
    interval: 15s
    input_series:
      - {series: 'amaters_cluster_key_missing_version{job="ukehi",instance="a"}', values: '0 2 0x40'}
      - {series: 'amaters_cluster_key_missing_version{job="ukehi",instance="b"}', values: '0 2x40'}
    promql_expr_test:
      - expr: group by (instance) (ALERTS{alertname="UkehiKeyMissing",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{instance="b"}', value: 1}]

  - name: UkehiReadOnly
    interval: 15s
    input_series:
      - {series: 'amaters_cluster_read_only{job="ukehi",instance="a"}', values: '0x40'}
      - {series: 'amaters_cluster_read_only{job="ukehi",instance="b"}', values: '1x40'}
    promql_expr_test:
      - expr: group by (instance) (ALERTS{alertname="UkehiReadOnly",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{instance="b"}', value: 1}]

  - name: UkehiDiskLost, but not for a new disk that is being filled
    interval: 15s
    input_series:
      - {series: 'amaters_cluster_returning{job="ukehi",instance="a"}', values: '1x20 0x80'}
      - {series: 'amaters_cluster_returning{job="ukehi",instance="b"}', values: '1x100'}
    promql_expr_test:
      - expr: group by (instance) (ALERTS{alertname="UkehiDiskLost",alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{instance="b"}', value: 1}]

  # The node shows the metric for 90 s, and most targets are scraped each minute.
  - name: UkehiLogsDiffer, although the node ends
    interval: 1m
    input_series:
      - {series: 'amaters_cluster_divergences_total{job="ukehi",instance="a"}', values: '0x40'}
      - {series: 'amaters_cluster_divergences_total{job="ukehi",instance="b"}', values: '0x4 1 stale'}
    promql_expr_test:
      - expr: group by (instance) (ALERTS{alertname="UkehiLogsDiffer",alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{instance="b"}', value: 1}]

  - name: UkehiStateDiffered
    interval: 15s
    input_series:
      - {series: 'amaters_cluster_state_differences_total{job="ukehi",instance="a"}', values: '0x40'}
      - {series: 'amaters_cluster_state_differences_total{job="ukehi",instance="b"}', values: '0x4 1x40'}
    promql_expr_test:
      - expr: group by (instance) (ALERTS{alertname="UkehiStateDiffered",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{instance="b"}', value: 1}]

  - name: UkehiNoEqualStates
    interval: 15s
    input_series:
      - {series: 'amaters_cluster_states_without_majority{job="ukehi",instance="a"}', values: '0x40'}
      - {series: 'amaters_cluster_states_without_majority{job="ukehi",instance="b"}', values: '1x40'}
    promql_expr_test:
      - expr: group by (instance) (ALERTS{alertname="UkehiNoEqualStates",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{instance="b"}', value: 1}]

  - name: UkehiComponentTraps
    interval: 15s
    input_series:
      - {series: 'amaters_cluster_component_traps_total{job="ukehi",instance="a"}', values: '0x40'}
      - {series: 'amaters_cluster_component_traps_total{job="ukehi",instance="b"}', values: '0x4 1x40'}
    promql_expr_test:
      - expr: group by (instance) (ALERTS{alertname="UkehiComponentTraps",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{instance="b"}', value: 1}]

  # Time begins with 0. Node a makes its backup each day, node b did so once.
  - name: UkehiBackupOld
    interval: 1h
    input_series:
      - series: 'node_systemd_timer_last_trigger_seconds{instance="a",name="ukehi-backup.timer"}'
        values: '10800x24 97200x24 183600x24'
      - series: 'node_systemd_timer_last_trigger_seconds{instance="b",name="ukehi-backup.timer"}'
        values: '10800x72'
    promql_expr_test:
      - expr: group by (instance) (ALERTS{alertname="UkehiBackupOld",alertstate="firing"})
        eval_time: 70h
        exp_samples: [{labels: '{instance="b"}', value: 1}]

  - name: UkehiBackupFailed
    interval: 15s
    input_series:
      - {series: 'node_systemd_unit_state{instance="a",name="ukehi-backup.service",state="failed"}', values: '0x40'}
      - {series: 'node_systemd_unit_state{instance="b",name="ukehi-backup.service",state="failed"}', values: '0x4 1x40'}
    promql_expr_test:
      - expr: group by (instance) (ALERTS{alertname="UkehiBackupFailed",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{instance="b"}', value: 1}]

  - name: UkehiArchiveLate, but not for a disk that is slow for a moment
    interval: 15s
    input_series:
      - {series: 'amaters_cluster_archive_wait_seconds{job="ukehi",instance="a"}', values: '0x4 1+15x5 0x30'}
      - {series: 'amaters_cluster_archive_wait_seconds{job="ukehi",instance="b"}', values: '0x4 1+15x35'}
    promql_expr_test:
      - expr: group by (instance) (ALERTS{alertname="UkehiArchiveLate",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{instance="b"}', value: 1}]

  - name: UkehiArchiveGap
    interval: 15s
    input_series:
      - {series: 'amaters_cluster_archive_gaps_total{job="ukehi",instance="a"}', values: '0x40'}
      - {series: 'amaters_cluster_archive_gaps_total{job="ukehi",instance="b"}', values: '0x10 1x30'}
    promql_expr_test:
      - expr: group by (instance) (ALERTS{alertname="UkehiArchiveGap",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{instance="b"}', value: 1}]

  - name: UkehiLoginsFail, but not for a person who mistypes a password
    interval: 15s
    input_series:
      - {series: 'amaters_cluster_failed_logins_total{job="ukehi",instance="a"}', values: '0x4 1 2 3x40'}
      - {series: 'amaters_cluster_failed_logins_total{job="ukehi",instance="b"}', values: '0+5x40'}
    promql_expr_test:
      - expr: group by (instance) (ALERTS{alertname="UkehiLoginsFail",alertstate="firing"})
        eval_time: 6m
        exp_samples: [{labels: '{instance="b"}', value: 1}]

  - name: UkehiActsAlone, but not during a restart
    interval: 15s
    input_series:
      - {series: 'amaters_cluster_witness_state{job="ukehi",instance="a",state="alone"}', values: '0x16 1x4'}
      - {series: 'amaters_cluster_witness_state{job="ukehi",instance="b",state="alone"}', values: '1x20'}
      - {series: 'amaters_cluster_is_leader{job="ukehi",instance="a"}', values: '1x20'}
      - {series: 'amaters_cluster_is_leader{job="ukehi",instance="b"}', values: '1x20'}
    promql_expr_test:
      - expr: group by (instance) (ALERTS{alertname="UkehiActsAlone",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{instance="b"}', value: 1}]

  - name: UkehiWitnessUnusable, also if the reason changes, but not for a short outage
    interval: 15s
    input_series:
      - {series: 'amaters_cluster_witness_state{job="ukehi",instance="a",state="unreachable"}', values: '0x20 1x10'}
      - {series: 'amaters_cluster_witness_state{job="ukehi",instance="a",state="ready"}', values: '1x20 0x10'}
      - {series: 'amaters_cluster_witness_state{job="ukehi",instance="b",state="unreachable"}', values: '1x15 0x15'}
      - {series: 'amaters_cluster_witness_state{job="ukehi",instance="b",state="missing"}', values: '0x15 1x15'}
    promql_expr_test:
      - expr: group by (instance) (ALERTS{alertname="UkehiWitnessUnusable",alertstate="firing"})
        eval_time: 7m
        exp_samples: [{labels: '{instance="b"}', value: 1}]

  - name: UkehiWitnessChanged, also after the node leads again
    interval: 15s
    input_series:
      - {series: 'amaters_cluster_witness_state{job="ukehi",instance="a",state="alarm"}', values: '0x20'}
      - {series: 'amaters_cluster_witness_state{job="ukehi",instance="b",state="alarm"}', values: '0x4 1 0x15'}
    promql_expr_test:
      - expr: group by (instance) (ALERTS{alertname="UkehiWitnessChanged",alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{instance="b"}', value: 1}]
