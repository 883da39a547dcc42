# Tests of the rules: promtool test rules skep-rules-test.yml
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

  - name: a cluster without a backup schedule is a ticket, until it has a deadline
    interval: 1m
    input_series:
      - {series: 'skep_backup_deadline_time_seconds{daemon="s1", role="scheduler"}', values: 0x14 600x15}
      - {series: 'skep_alert{daemon="s1", role="scheduler", kind="backup_overdue"}', values: 1x30}
    alert_rule_test:
      - alertname: SkepNoBackupSchedule
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations: {summary: The cluster has no backup schedule, command: skep backup schedule}
      - {alertname: SkepNoBackupSchedule, eval_time: 30m, exp_alerts: []}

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

  - name: a failed exercise is a single ticket, across a leader change
    interval: 1m
    input_series:
      - {series: 'skep_alert{daemon="s1", role="scheduler", kind="exercise_failed"}', values: 1x9 0x20}
      - {series: 'skep_alert{daemon="s2", role="scheduler", kind="exercise_failed"}', values: 0x9 1x20}
      - {series: 'skep_alert{daemon="s2", role="scheduler", kind="exercise_overdue"}', values: 0x30}
    alert_rule_test:
      - alertname: SkepExerciseNeedsYou
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: ticket, kind: exercise_failed}
            exp_annotations: {summary: 1 active alerts of kind exercise_failed, command: skep exercise list}
      - {alertname: SkepNeedsYou, eval_time: 30m, exp_alerts: []}

  - name: only an exercise of the cluster can inhibit other alerts
    interval: 1m
    input_series:
      - {series: 'skep_exercise_running{daemon="s2", role="scheduler", scope="cluster"}', values: 1x2 0x5}
      - {series: 'skep_exercise_running{daemon="s2", role="scheduler", scope="function"}', values: 0x2 1x5}
    alert_rule_test:
      - alertname: SkepExerciseRunning
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: none}
            exp_annotations: {summary: An exercise is causing faults on purpose, command: skep exercise list}
      - {alertname: SkepExerciseRunning, eval_time: 5m, exp_alerts: []}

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

  - name: the loss of most nodes pages, and so does that of all
    interval: 1m
    input_series:
      - {series: 'skep_nodes_ready{daemon="s1", role="scheduler"}', values: 4x9 2x9 1x9 0x9}
      - {series: 'skep_nodes_ready{daemon="s2", role="scheduler"}', values: 0x39}
      - {series: 'skep_alert{daemon="s1", role="scheduler", kind="node_lost"}', values: 0x9 2x9 3x9 4x9}
    promql_expr_test:
      - {expr: &pages 'count by (alertname) (ALERTS{severity="page", alertstate="firing"})', eval_time: 19m, exp_samples: []}
      - {expr: *pages, eval_time: 29m, exp_samples: [{labels: '{alertname="SkepMostNodesLost"}', value: 1}]}
      - {expr: *pages, eval_time: 33m, exp_samples: [{labels: '{alertname="SkepNoNodes"}', value: 1}]}

  - name: a lost gateway pages once, and a failing webhook is a ticket
    interval: 1m
    input_series:
      - {series: 'skep_alert{daemon="s1", role="scheduler", kind="gateway_lost"}', values: 1x20}
      - {series: 'skep_alert{daemon="s1", role="scheduler", kind="webhook_fails"}', values: 1x20}
    promql_expr_test:
      - {expr: *pages, eval_time: 2m, exp_samples: [{labels: '{alertname="SkepGatewayLost"}', value: 1}]}
    alert_rule_test:
      - alertname: SkepNeedsYou
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket, kind: webhook_fails}
            exp_annotations: {summary: 1 active alerts of kind webhook_fails, command: skep alerts}

  - name: a function that does not start is a single ticket with its name, across a leader change
    interval: 1m
    input_series:
      - {series: 'skep_alert{daemon="s1", role="scheduler", kind="start_fails"}', values: 1x18 0x20}
      - {series: 'skep_alert{daemon="s2", role="scheduler", kind="start_fails"}', values: 0x18 1x20}
      - {series: 'skep_function_alert{daemon="s1", role="scheduler", function="shop/resize", kind="start_fails"}', values: 1x18 stale}
      - {series: 'skep_function_alert{daemon="s2", role="scheduler", function="shop/resize", kind="start_fails"}', values: _x19 1x20}
    promql_expr_test:
      - {expr: *pages, eval_time: 20m, exp_samples: []}
    alert_rule_test:
      - {alertname: SkepNeedsYou, eval_time: 20m, exp_alerts: []}
      - alertname: SkepFunctionNeedsYou
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket, function: shop/resize, kind: start_fails}
            exp_annotations: {summary: shop/resize has the alert start_fails, command: skep why shop/resize}

  - name: break-glass access pages
    interval: 1m
    input_series:
      - {series: 'skep_alert{daemon="s1", role="scheduler", kind="emergency"}', values: 1x30}
    promql_expr_test:
      - {expr: *pages, eval_time: 2m, exp_samples: [{labels: '{alertname="SkepNeedsYouNow"}', value: 1}]}
    alert_rule_test:
      - {alertname: SkepNeedsYou, eval_time: 30m, exp_alerts: []}

  - name: any certificate pages on its last day, and http.certificate is a ticket before that
    interval: 1m
    input_series:
      - {series: 'skep_certificate_expiry_time_seconds{daemon="n1", role="agent"}', values: 4800x30}
      - {series: 'skep_certificate_expiry_time_seconds{daemon="w1", certificate="cluster"}', values: 260400x30}
      - {series: 'skep_certificate_expiry_time_seconds{daemon="w1", certificate="http"}', values: 865200x30}
    alert_rule_test:
      - alertname: SkepCertificateExpires
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: page, daemon: n1, role: agent}
            exp_annotations: {summary: The certificate of n1 expires in 1h 0m 0s, command: skep cluster status}
      - alertname: SkepHttpCertificateExpires
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket, daemon: w1, certificate: http}
            exp_annotations: {summary: "http.certificate of w1 expires in 10d 0h 0m 0s: replace its files", command: systemctl reload skep-web}

  - name: a node pool that stays short pages across a leader change
    interval: 1m
    input_series:
      - {series: 'skep_pool_machines_wanted{daemon="s1", role="scheduler", pool="cpu"}', values: 3x19 stale}
      - {series: 'skep_pool_machines{daemon="s1", role="scheduler", pool="cpu", state="ready"}', values: 1x19 stale}
      - {series: 'skep_pool_machines_wanted{daemon="s2", role="scheduler", pool="cpu"}', values: _x20 3x30}
      - {series: 'skep_pool_machines{daemon="s2", role="scheduler", pool="cpu", state="ready"}', values: _x20 1x19 3x10}
    alert_rule_test:
      - {alertname: SkepPoolLacksMachines, eval_time: 25m, exp_alerts: []}
      - alertname: SkepPoolLacksMachines
        eval_time: 35m
        exp_alerts:
          - exp_labels: {severity: page, pool: cpu}
            exp_annotations: {summary: "The node pool cpu has lacked machines for 30 minutes, now 2", command: skep why pool/cpu}
      - {alertname: SkepPoolLacksMachines, eval_time: 45m, exp_alerts: []}

  - name: a node pool at zero pages only when it wants a machine and boots none
    interval: 1m
    input_series:
      - {series: 'skep_nodes_ready{daemon="s1", role="scheduler"}', values: 0x30}
      - {series: 'skep_pool_machines_wanted{daemon="s1", role="scheduler", pool="cpu"}', values: 0x9 1x20}
      - {series: 'skep_pool_machines{daemon="s1", role="scheduler", pool="cpu", state="booting"}', values: 0x9 1x9 0x10}
    alert_rule_test:
      - {alertname: SkepNoNodes, eval_time: 9m, exp_alerts: []}
      - {alertname: SkepNoNodes, eval_time: 19m, exp_alerts: []}
      - alertname: SkepNoNodes
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations: {summary: No node accepts work, command: skep node list}

  - name: calls that are rejected for ten minutes open a ticket
    interval: 1m
    input_series:
      - {series: 'skep_function_calls_total{daemon="s1", role="scheduler", function="busy", outcome="ok"}', values: 0+90x20}
      - {series: 'skep_function_calls_total{daemon="s1", role="scheduler", function="busy", outcome="limit"}', values: 0+10x20}
      - {series: 'skep_function_calls_total{daemon="s1", role="scheduler", function="calm", outcome="ok"}', values: 0+99x20}
      - {series: 'skep_function_calls_total{daemon="s1", role="scheduler", function="calm", outcome="limit"}', values: 0+1x20}
    alert_rule_test:
      - {alertname: SkepCallsRejected, eval_time: 9m, exp_alerts: []}
      - alertname: SkepCallsRejected
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: ticket, function: busy}
            exp_annotations: {summary: 10% of the calls to busy are rejected or lost, command: skep function failures busy}

  - name: a short outage is quiet, and a long outage is reported
    interval: 1m
    input_series:
      - {series: 'up{job="skep", instance="web:443"}', values: 1 0 1x3 0x20}
      - {series: 'up{job="other", instance="db:9100"}', values: 0x25}
      - {series: 'skep_daemon_up{daemon="n1", role="agent"}', values: 1 0x2 1 0x20}
      - {series: 'skep_daemon_up{daemon="n2", role="agent"}', values: 1x25}
    alert_rule_test:
      - {alertname: SkepDoesNotAnswer, eval_time: 7m, exp_alerts: []}
      - {alertname: SkepDaemonDown, eval_time: 9m, exp_alerts: []}
      - alertname: SkepDoesNotAnswer
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: page, job: skep, instance: "web:443"}
            exp_annotations:
              summary: "web:443 cannot be scraped: the cluster has no leader, skep-web is down, or the API token has expired"
              command: skep cluster status
      - alertname: SkepDaemonDown
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: ticket, daemon: n1, role: agent}
            exp_annotations: {summary: The agent n1 does not respond to the leader, command: skep alerts}

  - name: missing data and queued calls keep their duration across a leader change
    interval: 1m
    input_series:
      - {series: 'skep_alert{daemon="s1", role="scheduler", kind="scheduler_incomplete"}', values: 1x4 0x60}
      - {series: 'skep_alert{daemon="s2", role="scheduler", kind="scheduler_incomplete"}', values: 0x4 1x60}
      - {series: 'skep_function_calls_queued{daemon="s1", role="scheduler", function="slow"}', values: 7x4 0x60}
      - {series: 'skep_function_calls_queued{daemon="s2", role="scheduler", function="slow"}', values: 0x4 9x60}
    alert_rule_test:
      - {alertname: SkepCallsWait, eval_time: 9m, exp_alerts: []}
      - {alertname: SkepSchedulerLacksData, eval_time: 59m, exp_alerts: []}
      - alertname: SkepCallsWait
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: ticket, function: slow}
            exp_annotations: {summary: 9 calls to slow are waiting for an instance, command: skep why slow}
      - alertname: SkepSchedulerLacksData
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: page, kind: scheduler_incomplete}
            exp_annotations: {summary: "A scheduler has lacked code, images or payloads for an hour", command: skep cluster status}

  - name: changed egress rules are a ticket for an hour
    interval: 1m
    input_series:
      - {series: 'skep_agent_egress_restores_total{daemon="n1", role="agent"}', values: 0x4 1x70}
    alert_rule_test:
      - {alertname: SkepEgressRulesChanged, eval_time: 4m, exp_alerts: []}
      - alertname: SkepEgressRulesChanged
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: ticket, daemon: n1, role: agent}
            exp_annotations: {summary: Another program changed the egress firewall rules on n1, command: skep node show n1}
      - {alertname: SkepEgressRulesChanged, eval_time: 66m, exp_alerts: []}

  - name: a disk is almost full only if the agent cannot evict enough
    interval: 1m
    input_series:
      - {series: 'skep_node_disk_free_bytes{daemon="n1", role="agent"}', values: 104857600x15}
      - {series: 'skep_agent_disk_evictable_bytes{daemon="n1", role="agent"}', values: 2147483648x15}
      - {series: 'skep_node_disk_free_bytes{daemon="n2", role="agent"}', values: 104857600x15}
    alert_rule_test:
      - {alertname: SkepDiskAlmostFull, eval_time: 9m, exp_alerts: []}
      - alertname: SkepDiskAlmostFull
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: ticket, daemon: n2, role: agent}
            exp_annotations: {summary: n2 has 100MiB free for its data directory, command: skep node show n2}
