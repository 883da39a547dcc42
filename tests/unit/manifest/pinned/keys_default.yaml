name: f
runtime: c
handler: ./f
image: default
resources: {cpu: 500m, memory: 256Mi, tmp: 64Mi, processes: 64}
scaling: {min: 0, max: 100, concurrency: 1, buffer: 0, idle: 60s, queue: 1000}
snapshot: none
isolation: cell
timeout: 300s
startup_timeout: 60s
stop_grace: 2s
retries: {max: 2, backoff: 1s, factor: 2, cap: 60s}
limits: {queue: 1000000, poison: 3}
schedules: []
network: {egress: none}
env: {}
secrets: []
placement: {require: {}, prefer: {}, anti_affinity: [], priority: 5}
data_class: internal
# revision 3208f5fa3a81393cfdff2fa55e51a94dfe355b2bb507ace469330a3e915996a3
# show runtime "c"
# show handler "./f"
# show cpu_millis 500
# show memory_bytes 268435456
# show tmp_bytes 67108864
# show processes_max 64
# show scale_min 0
# show scale_max 100
# show concurrency 1
# show idle_ms 60000
# show queue_max 1000
# show timeout_ms 300000
# show startup_timeout_ms 60000
# show stop_grace_ms 2000
# show package_bytes 1000
# show retries_max 2
# show retry_backoff_ms 1000
# show retry_factor_milli 2000
# show retry_cap_ms 60000
# show running_max 0
# show rate_milli 0
# show rate "none"
# show rate_burst 0
# show durable_queue_max 1000000
# show queue_age_ms 0
# show poison_max 3
# show schedules 0
# show command ""
# show env_names ""
# show secrets ""
# show schedule_list ""
# show isolation "cell"
# show data_class "internal"
# show snapshot "none"
# show egress "none"
# show image "default"
# show gpu_count 0
# show require ""
# show prefer ""
# show spread ""
# show anti_affinity ""
# show priority 5
