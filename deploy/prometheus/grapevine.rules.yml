# Alerts for Grapevine. docs/operations/monitoring.md says what to do for each of them.
# `promtool check rules` checks this file, and tests/process/monitoring/metrics.rs compares it with the metrics of a running cluster.
# The Prometheus job of the nodes must have the name "grapevine".
groups:
  - name: grapevine
    rules:
      - alert: GrapevineDown
        expr: up{job="grapevine"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
      - alert: GrapevineNotWritable
        expr: grapevine_store_writable == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write; see /readyz for the reason"
      - alert: GrapevineClockOff
        expr: grapevine_clock_off == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses writes because its clock is wrong"
      - alert: GrapevineAlarm
        expr: increase(grapevine_alarms_total{kind!="clashes"}[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} found an error that should never happen: {{ $labels.kind }}"
      - alert: GrapevineDotsUsedTwice
        expr: grapevine_alarms_total{kind="clashes"} > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} found that dots were used twice; `grapevine cluster status` there names the counters and keys that may have lost writes"
      - alert: GrapevineDiverging
        expr: grapevine_diverging_partitions > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} partitions that differ from a peer and cannot be repaired"
      - alert: GrapevineFailedCommits
        expr: increase(grapevine_store_failed_commits_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} could not write to its write-ahead log"
      - alert: GrapevinePeerDown
        expr: grapevine_peer_alive == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach {{ $labels.peer }}"
      - alert: GrapevineEvictionOverdue
        expr: grapevine_evictions_overdue > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reaches too few hubs to forget silent members; run `grapevine cluster forget`"
      - alert: GrapevineMemberAbsent
        expr: max by (job, peer) (grapevine_peer_absent{hold="active"}) == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.peer }} is absent; the cluster keeps its deletions for it while it has space"
      - alert: GrapevineHoldEnded
        expr: max by (job, peer) (grapevine_peer_absent{hold="ended"}) == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.peer }} is absent, and the cluster had no space to keep its deletions for it"
      - alert: GrapevineEvicted
        expr: grapevine_evicted == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} was evicted from its cluster, and exchanges no writes until it has rejoined"
      - alert: GrapevineNotConverging
        expr: grapevine_peer_behind_seconds > 1800
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.peer }} has lacked a write of {{ $labels.instance }} for 30 minutes"
      - alert: GrapevineSyncStalled
        expr: grapevine_peer_stalled == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.peer }} is alive, but its backlog with {{ $labels.instance }} does not shrink"
      - alert: GrapevineClockSkew
        expr: abs(grapevine_peer_clock_offset_seconds) > 10
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The clocks of {{ $labels.instance }} and {{ $labels.peer }} differ by {{ $value }} s"
      - alert: GrapevinePeersRefused
        expr: grapevine_peers_refused > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses {{ $value }} peers; see /v1/cluster for the reason"
      - alert: GrapevineJoinConflict
        expr: grapevine_join_conflicts > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} sees an invitation or a name that too many nodes have used"
      - alert: GrapevineCollectionBlocked
        expr: max by (instance, peer, why) (grapevine_collection_blocked_seconds) > 0
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.peer }} has blocked garbage collection on {{ $labels.instance }} for {{ $value | humanizeDuration }} ({{ $labels.why }})"
      - alert: GrapevineSlowCommits
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(grapevine_store_commit_duration_seconds_bucket[5m]))) > 0.5
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "On {{ $labels.instance }}, 1 % of the commits take longer than {{ $value }} s"
      - alert: GrapevineQueueFull
        expr: grapevine_store_queue_steps / grapevine_store_queue_limit_steps > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} gets more writes than it can store"
      - alert: GrapevineErrors
        expr: sum by (instance) (rate(grapevine_http_requests_total{status="5xx", route!="/readyz"}[5m])) / sum by (instance) (rate(grapevine_http_requests_total[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} answers {{ $value | humanizePercentage }} of its requests with a server error"
      - alert: GrapevineNotCaughtUp
        expr: grapevine_caught_up == 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not caught up with its peers since its start"
      - alert: GrapevinePartitionsUnreachable
        expr: grapevine_partitions_unreachable > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reaches no replica of {{ $value }} partitions"
      - alert: GrapevineUnderReplicated
        expr: grapevine_partitions_under_replicated > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reaches too few replicas of {{ $value }} partitions"
      - alert: GrapevineRebalanceStuck
        expr: grapevine_partitions_moving > 0 and changes(grapevine_partitions_moving[30m]) == 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} sees no progress for {{ $value }} moving partitions"
      - alert: GrapevineNoLeaseLeader
        # Every member knows the voters, so this also fires if all voters are lost.
        expr: max without (instance) (grapevine_lease_voters) > 0 and max without (instance) (grapevine_lease_has_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No voter has a leader with a majority: nobody can acquire or renew leases"
      - alert: GrapevineLeaseVoterMissing
        expr: (grapevine_lease_voter == 1 and grapevine_lease_has_leader == 0) or (grapevine_lease_leading == 1 and grapevine_lease_voters_responding < grapevine_lease_voters)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} shows that a voter for leases is out of contact, or has lost its vote"
      - alert: GrapevineLeaseGroupsMet
        expr: grapevine_lease_group_conflict == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} saw two groups of voters meet: a lease may have had two holders"
      - alert: GrapevineWritesUnconfirmed
        expr: rate(grapevine_write_concern_unconfirmed_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Writes on {{ $labels.instance }} reach fewer replicas than their write concern needs"
      - alert: GrapevineOldHints
        expr: grapevine_hints_oldest_age_seconds > 3600
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a write that has waited for a replica for {{ $value | humanizeDuration }}"
      - alert: GrapevineCertificateExpires
        expr: grapevine_tls_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The TLS certificate of {{ $labels.instance }} expires within a week, or has expired"
      - alert: GrapevineFewDescriptors
        expr: process_open_fds{job="grapevine"} / process_max_fds{job="grapevine"} > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its limit on open files and sockets"
      - alert: GrapevineRestarts
        expr: changes(process_start_time_seconds{job="grapevine"}[1h]) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} restarted {{ $value }} times in one hour"
      - alert: GrapevineManyStarts
        expr: grapevine_replica_ids > 500000 or grapevine_version_vector_entries > 4000000
        labels: {severity: warning}
        annotations:
          summary: "The version vectors of {{ $labels.instance }} have reached half of their limit"
      - alert: GrapevineIdempotencyKeysEvicted
        expr: rate(grapevine_idempotency_key_evictions_total{pool!="public"}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} forgets idempotency keys early, so a retry can count twice"
      - alert: GrapevineBackupOld
        # A backup of any hub counts, also if that hub is off now, but not one with a time in the future.
        # A sharded cluster needs one for each partition.
        expr: |
          count without (partition) (
            max without (instance, pod) (grapevine_backup_timestamp_seconds)
            unless
            max without (instance, pod) (
              (time() - last_over_time(grapevine_backup_timestamp_seconds[26h])) < 26 * 3600 > -3600
            )
          )
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The cluster has no complete backup from the last 26 hours"
      - alert: GrapevineDiskSpaceLow
        expr: grapevine_disk_free_bytes / grapevine_disk_size_bytes < 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Only {{ $value | humanizePercentage }} of the disk of {{ $labels.instance }} is free"
