name: f
runtime: c
handler: ./f
snapshot: memory
resources: {memory: 256Mi, tmp: 64Mi, tmp_exec: no, processes: 64, gpu: {count: 2}}
limits: {rate: 1/d}
# revision a33a008ea852b4a86a7b987ee07bb947c1f51d2604a20d3e991c123fef81462f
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
# show rate_milli 1
# show rate "1/d"
# show rate_burst 1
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
# show snapshot "memory"
# show egress "none"
# show image "default"
# show gpu_count 2
# show gpu_model ""
# show gpu_memory_bytes 0
# show gpu_share_millis 1000
# show require ""
# show prefer ""
# show spread ""
# show anti_affinity ""
# show priority 5
