# Alerts for Prometheus, which finds the nodes' admin ports under a job named `ukehi`. Each names
# the part of the documentation that says what to do. A removed node causes none, and may remain a
# target for a day.
groups:
  - name: ukehi
    rules:
      - alert: UkehiNodeDown
        expr: >-
          (up{job="ukehi"} == 0 or amaters_cluster_up == 0)
          unless on (job, instance) last_over_time(amaters_cluster_removed[1d]) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          what_to_do: docs/monitor.md#health
      - alert: UkehiNoMajority
        # One of two nodes is enough while it acts alone with its witness.
        # The last part is for Prometheus that finds no node any more, as when all pods are gone.
        expr: >-
          count by (job) (up{job="ukehi"} == 0
          unless on (job, instance) last_over_time(amaters_cluster_removed[1d]) == 1) * 2
          >= count by (job) (up{job="ukehi"}
          unless on (job, instance) last_over_time(amaters_cluster_removed[1d]) == 1)
          unless on (job) amaters_cluster_witness_state{state="alone"} == 1
          or absent(up{job="ukehi"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "no majority of the nodes answers: the cluster takes no writes"
          what_to_do: docs/recover.md#recover-when-a-majority-is-lost
      - alert: UkehiNoLeader
        expr: >-
          amaters_cluster_leader == 0
          unless on (job, instance) (amaters_cluster_removed == 1 or amaters_cluster_read_only == 1)
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} knows no leader: it takes no writes"
          what_to_do: docs/recover.md#recover-when-a-majority-is-lost
      - alert: UkehiPeerSilent
        # Only the leader hears all others.
        expr: >-
          max by (job, peer) (amaters_cluster_peer_failed
          and on (job, instance) amaters_cluster_is_leader == 1) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "node {{ $labels.peer }} is silent: the next failure may stop the cluster"
          what_to_do: docs/monitor.md#status
      - alert: UkehiActsAlone
        expr: amaters_cluster_witness_state{state="alone"} == 1 and on (job, instance) amaters_cluster_is_leader == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} acts alone: new writes are on one disk only"
          what_to_do: docs/two-nodes.md#states
      - alert: UkehiWitnessUnusable
        expr: >-
          max by (job, instance)
          (amaters_cluster_witness_state{state=~"preparing|unreachable|missing|foreign|disabled"}) == 1
          unless on (job, instance) amaters_cluster_removed == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} can't use the witness: the failure of one node would stop the cluster"
          what_to_do: docs/two-nodes.md#states
      - alert: UkehiWitnessChanged
        expr: max_over_time(amaters_cluster_witness_state{state="alarm"}[1h]) == 1
        labels: {severity: critical}
        annotations:
          summary: "the witness was changed while {{ $labels.instance }} acted alone: writes may get lost"
          what_to_do: docs/two-nodes.md#after-an-alarm
      - alert: UkehiLeadersChange
        expr: increase(amaters_cluster_leader_changes_total[15m]) > 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has seen {{ $value | humanize }} leaders in 15 minutes"
          what_to_do: docs/monitor.md#status
      - alert: UkehiDiskFull
        expr: amaters_cluster_disk_full == 1
        labels: {severity: critical}
        annotations:
          summary: "the disk of {{ $labels.instance }} is full"
          what_to_do: docs/disk-space.md#full-disk
      - alert: UkehiDiskFillsUp
        # Kubernetes reports its volumes, and Prometheus' node_exporter the file systems of a machine.
        expr: >-
          kubelet_volume_stats_available_bytes{persistentvolumeclaim=~"data-ukehi-.+"}
          / kubelet_volume_stats_capacity_bytes < 0.15
          or node_filesystem_avail_bytes{mountpoint=~"/|/var|/var/lib|/var/lib/ukehi"}
          / node_filesystem_size_bytes < 0.15
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "a disk of {{ $labels.instance }} has only {{ $value | humanizePercentage }} of its space left"
          what_to_do: docs/disk-space.md#space-needed
      - alert: UkehiLogMemoryFillsUp
        # 80 % of what the log may use with the default --memory-limit of 2GiB, which is half of it.
        expr: amaters_cluster_log_bytes > 0.8 * 2 ^ 30
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the log of {{ $labels.instance }} takes {{ $value | humanize1024 }}B, more than 80 % of its memory"
          what_to_do: docs/configure.md#options
      - alert: UkehiDiskStalls
        expr: amaters_cluster_disk_wait_seconds > 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "the disk of {{ $labels.instance }} has completed nothing for {{ $value | humanizeDuration }}"
          what_to_do: docs/members.md#transfer-leadership
      - alert: UkehiSnapshotsFail
        expr: increase(amaters_cluster_snapshots_failed_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} can't write snapshots, so its log grows"
          what_to_do: docs/disk-space.md#space-needed
      - alert: UkehiCertificateExpires
        expr: 0 <= amaters_cluster_certificate_expiry_timestamp_seconds - time() < 21 * 86400
        labels: {severity: warning}
        annotations:
          summary: "the certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          what_to_do: docs/tls.md#renew-certificates
      - alert: UkehiCertificateExpired
        # Prometheus may refuse the certificate as well, and then knows only what it saw before.
        expr: last_over_time(amaters_cluster_certificate_expiry_timestamp_seconds[1d]) < time()
        labels: {severity: critical}
        annotations:
          summary: "the certificate of {{ $labels.instance }} has expired: others refuse its connections"
          what_to_do: docs/tls.md#renew-certificates
      - alert: UkehiClockWrong
        expr: abs(amaters_cluster_clock_skew_seconds) > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the clock of {{ $labels.instance }} differs by {{ $value | humanizeDuration }} from the time by which keys expire"
          what_to_do: docs/monitor.md#clocks
      - alert: UkehiKeyMissing
        expr: amaters_cluster_key_missing_version > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} lacks version {{ $value }} of the log's key"
          what_to_do: docs/encryption.md#rotate-the-key
      - alert: UkehiReadOnly
        expr: amaters_cluster_read_only == 1
        labels: {severity: critical}
        annotations:
          summary: "the journal of {{ $labels.instance }} is damaged: it only shows what is left"
          what_to_do: docs/recover.md#read-what-is-left
      - alert: UkehiDiskLost
        expr: amaters_cluster_returning == 1
        # A new disk is no problem while the node receives its data.
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has lost its files, and has not received them from the others yet"
          what_to_do: docs/recover.md#replace-a-lost-disk
      - alert: UkehiLogsDiffer
        # The node ends 90 s later.
        expr: max_over_time(amaters_cluster_divergences_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} holds another log than its peers, or has begun a second cluster, and ends: see its log"
          what_to_do: docs/encryption.md#verify-a-log
      - alert: UkehiStateDiffered
        expr: increase(amaters_cluster_state_differences_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "the state of {{ $labels.instance }} differed from its peers', and was replaced: check its memory"
          what_to_do: docs/monitor.md#health
      - alert: UkehiNoEqualStates
        expr: amaters_cluster_states_without_majority == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} serves nothing: the states of the nodes differ, and no majority has the same one"
          what_to_do: docs/recover.md#recover-when-a-majority-is-lost
      - alert: UkehiComponentTraps
        expr: increase(amaters_cluster_component_traps_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "the sandboxed core of {{ $labels.instance }} failed, and was started anew"
          what_to_do: docs/monitor.md#health
      - alert: UkehiBackupOld
        # This and the next one are from node_exporter, with --collector.systemd.
        expr: time() - node_systemd_timer_last_trigger_seconds{name="ukehi-backup.timer"} > 2 * 86400
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not made its nightly backup for {{ $value | humanizeDuration }}"
          what_to_do: docs/backup.md#nightly-backups
      - alert: UkehiBackupFailed
        expr: node_systemd_unit_state{name="ukehi-backup.service", state="failed"} == 1
        labels: {severity: warning}
        annotations:
          summary: "the last backup on {{ $labels.instance }} has failed"
          what_to_do: docs/backup.md#nightly-backups
      - alert: UkehiArchiveLate
        # The node keeps up to 128 MiB of entries for the archive. After that there is a gap.
        expr: amaters_cluster_archive_wait_seconds > 60
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not archived its writes for {{ $value | humanizeDuration }}: check the archive's disk"
          what_to_do: docs/backup.md#restore-to-a-moment
      - alert: UkehiArchiveGap
        expr: increase(amaters_cluster_archive_gaps_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "the archive of {{ $labels.instance }} lacks entries: make a new backup"
          what_to_do: docs/backup.md#restore-to-a-moment
      - alert: UkehiLoginsFail
        expr: increase(amaters_cluster_failed_logins_total[5m]) > 20
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} logins at {{ $labels.instance }} have failed in 5 minutes: its log has names and addresses"
          what_to_do: docs/users.md#users-and-access-rights
