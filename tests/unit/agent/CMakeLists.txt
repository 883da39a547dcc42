skep_library(agent_core_recording
  SOURCES recording.c
  LINK agent_core PkgConfig::cmocka)
foreach(test test_core_leadership test_core_clusters test_core_instances test_core_attempts test_core_durable test_core_gpus test_core_handover test_core_holds test_core_requests test_core_streams
    test_core_gateways)
  skep_test(${test} SOURCES ${test}.c LINK agent_core_recording skep_proto)
endforeach()

skep_test(test_walls_check SOURCES test_walls_check.c LINK agent_edge)
skep_test(test_probe_report SOURCES test_probe_report.c LINK agent_edge)
skep_test(test_attempt_file SOURCES test_attempt_file.c LINK agent_edge)
skep_test(agent_apt_settings_test SOURCES apt_settings_test.c LINK agent_edge)
skep_test(test_instance_files SOURCES test_instance_files.c LINK agent_edge)
skep_test(test_instance_end SOURCES test_instance_end.c LINK agent_edge skep_config)
skep_test(test_instance_fetch SOURCES test_instance_fetch.c LINK agent_edge skep_config)
skep_test(workstation_spec_test SOURCES workstation_spec_test.c LINK agent_edge)
skep_test(terminal_limit_test SOURCES terminal_limit_test.c LINK agent_edge)
skep_test(test_memory_watch SOURCES test_memory_watch.c LINK gvisor_supervisor)
skep_test(test_start_line SOURCES test_start_line.c LINK agent_core)
skep_test(test_surge SOURCES test_surge.c LINK agent_core)
skep_test(test_log_keys SOURCES test_log_keys.c LINK agent_edge)
skep_test(test_log_ages SOURCES test_log_ages.c LINK agent_instance skep_function_files)
skep_test(test_cpu_demand SOURCES test_cpu_demand.c LINK agent_instance skep_function_files)
skep_test(test_log_select SOURCES test_log_select.c LINK agent_edge skep_config)
skep_test(test_ended_logs SOURCES test_ended_logs.c LINK agent_edge skep_config)
skep_test(test_runner_channel SOURCES test_runner_channel.c LINK agent_edge skep_config)
skep_test(test_standbys
  SOURCES test_standbys.c ${CMAKE_SOURCE_DIR}/agent/warm/standbys.c
  LINK agent_core skep_proto PkgConfig::libuv)
skep_test(agent_prefetcher_test
  SOURCES prefetcher_test.c ${CMAKE_SOURCE_DIR}/agent/artifact/prefetcher.c
  LINK agent_disk skep_store PkgConfig::libuv)
skep_test(snapshot_cache_test SOURCES snapshot_cache_test.c LINK agent_core)
skep_test(test_machine SOURCES test_machine.c LINK agent_machine)
skep_test(vault_test SOURCES vault_test.c LINK agent_artifact LABELS sandbox)
skep_test(image_file_test SOURCES image_file_test.c LINK agent_artifact skep_image LABELS sandbox)
skep_test(source_pace_test SOURCES source_pace_test.c LINK agent_artifact)
skep_test(image_settings_test SOURCES image_settings_test.c LINK agent_instance)
skep_test(erofs_unpack_test SOURCES erofs_unpack_test.c LINK agent_artifact)
skep_test(eviction_test SOURCES eviction_test.c LINK agent_disk)
skep_test(disk_budget_test SOURCES disk_budget_test.c LINK agent_disk)
target_link_options(disk_budget_test PRIVATE LINKER:--wrap=statvfs)
skep_test(volume_fs_test SOURCES volume_fs_test.c LINK agent_volume cell_shared_disk LABELS sandbox)
skep_test(agent_package_search_test SOURCES package_search_test.c LINK skep_vuln_files)
