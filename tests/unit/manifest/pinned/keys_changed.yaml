name: shop/thumbnail
runtime: python
handler: lib/thumb.py:resize
image: debian@sha256:abababababababababababababababababababababababababababababababab
resources: {cpu: 1.5, memory: 128Mi, tmp: 1Mi, tmp_exec: no, processes: 8, gpu: {model: H100, memory: 10Gi, share: 0.25}}
scaling: {min: 1, max: 7, concurrency: 3, idle: 5s, queue: 12}
timeout: 2m
startup_timeout: 4s
stop_grace: 30s
network: {egress: ["192.0.2.7:5432-5433", "10.0.0.0/8:443/udp", "[2001:db8::]/32:443"]}
env: {ZED: last, ALPHA: ""}
secrets: [db, {name: tls, version: 3}, {name: db, env: URL, version: 2}]
placement: {require: {zone: eu-1, ssd: "true"}, prefer: {rack: r1, a: b}, spread: row, anti_affinity: [b, shop/a], priority: 9}
retries: {max: 5, backoff: 200ms, factor: 1.5, cap: 90s}
limits: {running: 4, rate: 7/h, burst: 7, queue: 1000, queue_age: 1h, poison: 2}
schedules:
  - {name: nightly, cron: "30 2 * * Monday", payload: '{"all": true}', catch_up: 1, timezone: Europe/Berlin, overlap: replace}
  - {name: often, cron: "@every 1h30m", timezone: UTC, overlap: queue, payload: ""}
  - {name: daily, cron: "@daily", overlap: skip, payload: ~}
data_class: phi
# revision ca08cfa526b733fa6ad124ccd05b8b93a1e1495469c15246278ea3aa7abd66f1
# show runtime "python"
# show handler "lib/thumb.py:resize"
# show cpu_millis 1500
# show memory_bytes 134217728
# show tmp_bytes 1048576
# show processes_max 8
# show scale_min 1
# show scale_max 7
# show concurrency 3
# show idle_ms 5000
# show queue_max 12
# show timeout_ms 120000
# show startup_timeout_ms 4000
# show stop_grace_ms 30000
# show package_bytes 1000
# show retries_max 5
# show retry_backoff_ms 200
# show retry_factor_milli 1500
# show retry_cap_ms 90000
# show running_max 4
# show rate_milli 2
# show rate "7/h"
# show rate_burst 7
# show durable_queue_max 1000
# show queue_age_ms 3600000
# show poison_max 2
# show schedules 3
# show command ""
# show env_names "ALPHA ZED"
# show secrets "db tls@3 URL=db@2"
# show schedule_list "nightly (30 2 * * 1, payload of 13 bytes); often (@every 90m, payload of 0 bytes); daily (@daily, payload of 0 bytes)"
# show isolation "cell"
# show data_class "phi"
# show snapshot "none"
# show egress "192.0.2.7/32:5432-5433/tcp,10.0.0.0/8:443/udp,[2001:db8::]/32:443/tcp"
# show image "debian@sha256:abababababababababababababababababababababababababababababababab"
# show gpu_count 1
# show gpu_model "H100"
# show gpu_memory_bytes 10737418240
# show gpu_share_millis 250
# show require "ssd=true,zone=eu-1"
# show prefer "a=b,rack=r1"
# show spread "row"
# show anti_affinity "shop/a,shop/b"
# show priority 9
