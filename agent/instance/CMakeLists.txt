# Instances, from the order to start one to the report of its end.
skep_library(agent_instance
  SOURCES
    attempt_file.c
    cpu_demand.c
    ended_log.c
    ended_log_shares.c
    gvisor_probe.c
    image_settings.c
    instance.c
    instance_adopt.c
    instance_asks.c
    instance_damage.c
    instance_fetch.c
    instance_files.c
    instance_folders.c
    instance_gpus.c
    instance_images.c
    instance_meta.c
    instance_parts.c
    instance_root.c
    instance_runner.c
    instance_secrets.c
    instance_spans.c
    instance_standby.c
    instance_start.c
    instance_streams.c
    instance_switch.c
    instance_table.c
    instance_turn.c
    instance_usages.c
    instance_volumes.c
    terminal_limit.c
    log_ages.c
    log_class.c
    log_index.c
    log_keys.c
    log_select.c
    log_server.c
    log_spans.c
    log_tail.c
    packet_batch.c
    pipe_probe.c
    prewarm.c
    runner_channel.c
  LINK agent_artifact agent_cell agent_core agent_egress agent_gpu agent_runners agent_snapshot
    agent_snapshot_node agent_volume skep_seal skep_config skep_function skep_manifest
    skep_runner_protocol skep_proto PkgConfig::jansson PkgConfig::libuv)
