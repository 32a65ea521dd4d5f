# For `promtool test rules`. Its clock begins at 0, so the tests look at the second and third day.
rule_files: [../../../deploy/prometheus/grapevine.rules.yml]
evaluation_interval: 1h
tests:
  - name: the alert fires if there never was a backup
    interval: 5m
    input_series:
      - {series: 'grapevine_backup_timestamp_seconds{instance="a"}', values: 0x400}
    alert_rule_test:
      - eval_time: 30h
        alertname: GrapevineBackupOld
        exp_alerts: &old
          - exp_labels: {severity: warning}
            exp_annotations: {summary: The cluster has no complete backup from the last 26 hours}
  - name: the backup of one hub covers the cluster for a day, also after that hub has stopped
    interval: 5m
    input_series:
      - {series: 'grapevine_backup_timestamp_seconds{instance="a",pod="a"}', values: 0x700}
      - {series: 'grapevine_backup_timestamp_seconds{instance="b",pod="b"}', values: 0x288 86400x50}
    alert_rule_test:
      - {eval_time: 49h, alertname: GrapevineBackupOld, exp_alerts: []}
      - {eval_time: 52h, alertname: GrapevineBackupOld, exp_alerts: *old}
  - name: a time in the future does not count
    interval: 5m
    input_series:
      - {series: 'grapevine_backup_timestamp_seconds{instance="a"}', values: 9000000x400}
    alert_rule_test:
      - {eval_time: 30h, alertname: GrapevineBackupOld, exp_alerts: *old}
  - name: a sharded cluster needs a backup of each partition
    interval: 5m
    input_series:
      - {series: 'grapevine_backup_timestamp_seconds{instance="a",partition="0"}', values: 86400x500}
      - {series: 'grapevine_backup_timestamp_seconds{instance="a",partition="1"}', values: 0x500}
      - {series: 'grapevine_backup_timestamp_seconds{instance="b",partition="0"}', values: 0x500}
      - {series: 'grapevine_backup_timestamp_seconds{instance="b",partition="1"}', values: 0x372 111600x100}
    alert_rule_test:
      - {eval_time: 30h, alertname: GrapevineBackupOld, exp_alerts: *old}
      - {eval_time: 32h, alertname: GrapevineBackupOld, exp_alerts: []}
  - name: the alert names a disk that is nearly full
    interval: 5m
    input_series:
      - {series: 'grapevine_disk_free_bytes{instance="a"}', values: 11x18 9x18}
      - {series: 'grapevine_disk_size_bytes{instance="a"}', values: 100x37}
    alert_rule_test:
      - {eval_time: 1h, alertname: GrapevineDiskSpaceLow, exp_alerts: []}
      - eval_time: 3h
        alertname: GrapevineDiskSpaceLow
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: Only 9% of the disk of a is free}
  - name: the alert for dots that were used twice stays until the node restarts
    interval: 5m
    input_series:
      - {series: 'grapevine_alarms_total{instance="a",kind="clashes"}', values: 3x360 0x100}
    alert_rule_test:
      - eval_time: 29h
        alertname: GrapevineDotsUsedTwice
        exp_alerts:
          - exp_labels: {severity: critical, instance: a, kind: clashes}
            exp_annotations:
              summary: a found that dots were used twice; `grapevine cluster status` there names the counters and keys that may have lost writes
      - {eval_time: 32h, alertname: GrapevineDotsUsedTwice, exp_alerts: []}
