# Alert rules for the job `skep` of prometheus.yml. Severity `page` is for outages and security events. `ticket` can wait for working
# hours, and covers whatever affects a single function.
groups:
  - name: skep-cluster
    rules:
      - alert: SkepDoesNotAnswer
        expr: up{job="skep"} == 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped: the cluster has no leader, skep-web is down, or the API token has expired"
          command: skep cluster status
      # Only the leader counts nodes, hence the maximum. Node pools that want no machine may leave the cluster without nodes.
      - alert: SkepNoNodes
        expr: >
          max without (daemon, role) (skep_nodes_ready) == 0
          unless sum without (daemon, role, pool) (skep_pool_machines_wanted) == 0
          unless sum without (daemon, role, pool, state) (skep_pool_machines{state="booting"}) > 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: No node accepts work
          command: skep node list
      - alert: SkepMostNodesLost
        expr: >
          max without (daemon, role, kind) (skep_alert{kind="node_lost"})
          > (max without (daemon, role) (skep_nodes_ready) > 0)
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} nodes are lost, more than remain"
          command: skep node list
      # Without any gateway, SkepDoesNotAnswer fires.
      - alert: SkepGatewayLost
        expr: max without (daemon, role, kind) (skep_alert{kind="gateway_lost"}) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} gateways are lost, so requests to their addresses fail"
          command: skep gateway list
      - alert: SkepDaemonDown
        expr: skep_daemon_up == 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The {{ $labels.role }} {{ $labels.daemon }} does not respond to the leader"
          command: skep alerts
      - alert: SkepMetricsLeftOut
        expr: skep_daemons_left_out > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "The metrics of {{ $value }} daemons exceed the scrape's limits: scrape /metrics?part=1/N to N/N instead"
          command: skep node list
      # Without `daemon`, so that a leader change neither resolves nor repeats an alert.
      - alert: SkepNeedsYouNow
        expr: max without (daemon, role) (skep_alert{kind=~"isolation_breach|emergency|foreign_scheduler|scheduler_away|data_lost|disk_low|leader_full|outputs_blocked|audit_unwritten|audit_fills_disk|clock_apart"}) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} active alerts of kind {{ $labels.kind }}"
          command: skep alerts
      # SkepFunctionNeedsYou has the alerts about functions.
      - alert: SkepNeedsYou
        expr: >
          max without (daemon, role)
          (skep_alert{kind!~"isolation_breach|emergency|foreign_scheduler|scheduler_away|data_lost|disk_low|leader_full|outputs_blocked|audit_unwritten|audit_fills_disk|clock_apart|backup_fails|backup_overdue|no_redundancy|scheduler_incomplete|gateway_lost|exercise_failed|exercise_overdue"}) > 0
          unless max without (daemon, role, function) (skep_function_alert)
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} active alerts of kind {{ $labels.kind }}"
          command: skep alerts
      - alert: SkepCertificateExpires
        expr: skep_certificate_expiry_time_seconds - time() < 86400
        for: 10m
        labels: {severity: page}
        annotations:
          summary: "The {{ with $labels.certificate }}{{ . }} {{ end }}certificate of {{ $labels.daemon }} expires in {{ $value | humanizeDuration }}"
          command: skep cluster status
      # Skep does not renew this certificate.
      - alert: SkepHttpCertificateExpires
        expr: skep_certificate_expiry_time_seconds{certificate="http"} - time() < 14 * 86400
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "http.certificate of {{ $labels.daemon }} expires in {{ $value | humanizeDuration }}: replace its files"
          command: systemctl reload skep-web
      - alert: SkepPayloadsMissing
        expr: skep_payloads_missing > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.daemon }} is missing {{ $value }} payloads of durable invocations"
          command: "skep metrics {{ $labels.daemon }}"
      - alert: SkepBackupsFail
        expr: >
          sum without (daemon, role) (increase(skep_backup_store_failures_total[1h])) > 0
          or max without (daemon, role, kind) (skep_alert{kind="backup_fails"}) > 0
        labels: {severity: ticket}
        annotations:
          summary: Scheduled backups failed in the last hour
          command: skep backup schedule
      # The deadline is the time of the last backup, plus the interval and a grace period.
      - alert: SkepBackupOverdue
        expr: time() - max without (daemon, role) (skep_backup_deadline_time_seconds > 0) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "The scheduled backup is overdue by {{ $value | humanizeDuration }}"
          command: skep backup schedule
      - alert: SkepNoBackupSchedule
        expr: >
          max without (daemon, role, kind) (skep_alert{kind="backup_overdue"}) > 0
          unless max without (daemon, role) (skep_backup_deadline_time_seconds) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: The cluster has no backup schedule
          command: skep backup schedule
      - alert: SkepExerciseNeedsYou
        expr: max without (daemon, role) (skep_alert{kind=~"exercise_failed|exercise_overdue"}) > 0
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} active alerts of kind {{ $labels.kind }}"
          command: skep exercise list
      # Not for people: Alertmanager's inhibit_rules can use it to hold back what an exercise causes.
      - alert: SkepExerciseRunning
        expr: max without (daemon, role, scope) (skep_exercise_running{scope="cluster"}) > 0
        labels: {severity: none}
        annotations:
          summary: An exercise is causing faults on purpose
          command: skep exercise list
      - alert: SkepNoRedundancy
        expr: max without (daemon, role) (skep_alert{kind="no_redundancy"}) > 0
        for: 30m
        labels: {severity: page}
        annotations:
          summary: The failure of a single scheduler would stop the cluster
          command: skep cluster status
      - alert: SkepSchedulerLacksData
        expr: max without (daemon, role) (skep_alert{kind="scheduler_incomplete"}) > 0
        for: 1h
        labels: {severity: page}
        annotations:
          summary: A scheduler has lacked code, images or payloads for an hour
          command: skep cluster status
      - alert: SkepPoolLacksMachines
        expr: >
          max without (daemon, role) (skep_pool_machines_wanted)
          - max without (daemon, role, state) (skep_pool_machines{state="ready"}) > 0
        for: 30m
        labels: {severity: page}
        annotations:
          summary: "The node pool {{ $labels.pool }} has lacked machines for 30 minutes, now {{ $value }}"
          command: "skep why pool/{{ $labels.pool }}"

  - name: skep-functions
    rules:
      - alert: SkepFunctionNeedsYou
        expr: max without (daemon, role) (skep_function_alert{kind!="calls_fail"}) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.function }} has the alert {{ $labels.kind }}"
          command: "skep why {{ $labels.function }}"
      - alert: SkepFunctionFails
        expr: max without (daemon, role, kind) (skep_function_alert{kind="calls_fail"}) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The current revision of {{ $labels.function }} fails too many calls"
          command: "skep function failures {{ $labels.function }}"
      - alert: SkepCallsRejected
        expr: >
          sum without (daemon, role, outcome) (rate(skep_function_calls_total{outcome=~"limit|unknown"}[5m]))
          / sum without (daemon, role, outcome) (rate(skep_function_calls_total[5m])) > 0.05
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the calls to {{ $labels.function }} are rejected or lost"
          command: "skep function failures {{ $labels.function }}"
      - alert: SkepCallsWait
        expr: max without (daemon, role) (skep_function_calls_queued) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} calls to {{ $labels.function }} are waiting for an instance"
          command: "skep why {{ $labels.function }}"

  - name: skep-nodes
    rules:
      - alert: SkepEgressRulesChanged
        expr: increase(skep_agent_egress_restores_total[1h]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "Another program changed the egress firewall rules on {{ $labels.daemon }}"
          command: "skep node show {{ $labels.daemon }}"
      - alert: SkepDiskAlmostFull
        expr: (skep_node_disk_free_bytes + skep_agent_disk_evictable_bytes or skep_node_disk_free_bytes) < 1024 * 1024 * 1024
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.daemon }} has {{ $value | humanize1024 }}B free for its data directory"
          command: "skep node show {{ $labels.daemon }}"
      - alert: SkepGpuGone
        expr: skep_gpu_devices < max_over_time(skep_gpu_devices[1h])
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.daemon }} has lost GPUs in the last hour"
          command: "skep node show {{ $labels.daemon }}"
