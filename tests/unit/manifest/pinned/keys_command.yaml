name: default/f
command: [echo, "a b", "it's", ""]
isolation: gvisor
data_class: public
retries: {backoff: 5m}
limits: {rate: 100/m}
placement: {anti_affinity: [default/g]}
# revision 8b6fbd7f5882843e21aa86b8077fe0faf437ace8bd632cf8d8284e9f27873253
# show runtime "command"
# show handler ""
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
# show retry_backoff_ms 300000
# show retry_factor_milli 2000
# show retry_cap_ms 300000
# show running_max 0
# show rate_milli 1666
# show rate "1.666/s"
# show rate_burst 2
# show durable_queue_max 1000000
# show queue_age_ms 0
# show poison_max 3
# show schedules 0
# show command "echo 'a b' 'it'\''s' ''"
# show env_names ""
# show secrets ""
# show schedule_list ""
# show isolation "gvisor"
# show data_class "public"
# show snapshot "none"
# show egress "none"
# show image "default"
# show gpu_count 0
# show require ""
# show prefer ""
# show spread ""
# show anti_affinity "g"
# show priority 5
