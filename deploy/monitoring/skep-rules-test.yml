# Tests of the rules for backups and redundancy: promtool test rules skep-rules-test.yml
rule_files: [skep-rules.yml]
tests:
  - name: an overdue backup pages across a leader change, until a backup is stored
    interval: 1m
    input_series:
      - {series: 'skep_backup_deadline_time_seconds{daemon="s1", role="scheduler"}', values: 600x12 0x20}
      - {series: 'skep_backup_deadline_time_seconds{daemon="s2", role="scheduler"}', values: 0x12 600x7 30000x12}
    alert_rule_test:
      - {alertname: SkepBackupOverdue, eval_time: 9m, exp_alerts: []}
      - alertname: SkepBackupOverdue
        eval_time: 17m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations: {summary: The scheduled backup is overdue by 7m 0s, command: skep backup schedule}
      - {alertname: SkepBackupOverdue, eval_time: 22m, exp_alerts: []}

  - name: a cluster that expects no backup is quiet
    interval: 1m
    input_series:
      - {series: 'skep_backup_deadline_time_seconds{daemon="s1", role="scheduler"}', values: 0x60}
      - {series: 'skep_backup_store_failures_total{daemon="s1", role="scheduler"}', values: 0x60}
      - {series: 'skep_alert{daemon="s1", role="scheduler", kind="backup_fails"}', values: 0x60}
    alert_rule_test:
      - {alertname: SkepBackupOverdue, eval_time: 60m, exp_alerts: []}
      - {alertname: SkepBackupsFail, eval_time: 60m, exp_alerts: []}

  - name: a failure before the first scrape is a single ticket
    interval: 1m
    input_series:
      - {series: 'skep_backup_store_failures_total{daemon="s1", role="scheduler"}', values: 1x30}
      - {series: 'skep_alert{daemon="s1", role="scheduler", kind="backup_fails"}', values: 1x30}
    alert_rule_test:
      - alertname: SkepBackupsFail
        eval_time: 30m
        exp_alerts: &fails
          - exp_labels: {severity: ticket}
            exp_annotations: {summary: Scheduled backups failed in the last hour, command: skep backup schedule}
      - {alertname: SkepNeedsYou, eval_time: 30m, exp_alerts: []}

  - name: a failure on a follower is a ticket for an hour
    interval: 1m
    input_series:
      - {series: 'skep_backup_store_failures_total{daemon="s2", role="scheduler"}', values: 0x5 1x70}
    alert_rule_test:
      - {alertname: SkepBackupsFail, eval_time: 30m, exp_alerts: *fails}
      - {alertname: SkepBackupsFail, eval_time: 70m, exp_alerts: []}

  - name: lost redundancy pages once it has lasted longer than a replacement
    interval: 1m
    input_series:
      - {series: 'skep_alert{daemon="s1", role="scheduler", kind="no_redundancy"}', values: 1x20 0x40}
      - {series: 'skep_alert{daemon="s2", role="scheduler", kind="no_redundancy"}', values: 0x20 1x20 0x20}
    alert_rule_test:
      - {alertname: SkepNoRedundancy, eval_time: 20m, exp_alerts: []}
      - alertname: SkepNoRedundancy
        eval_time: 35m
        exp_alerts:
          - exp_labels: {severity: page, kind: no_redundancy}
            exp_annotations: {summary: The failure of a single scheduler would stop the cluster, command: skep cluster status}
      - {alertname: SkepNeedsYou, eval_time: 35m, exp_alerts: []}
      - {alertname: SkepNoRedundancy, eval_time: 50m, exp_alerts: []}
