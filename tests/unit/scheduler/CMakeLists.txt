foreach(test access_test access_ends_test keys_test autoscale_test catalog_access_test catalog_test images_test kept_test limits_test pending_shares_test settings_test spec_test wheel_test)
  skep_test(scheduler_${test} SOURCES ${test}.c LINK scheduler_core)
endforeach()
skep_test(scheduler_access_rotation_test SOURCES access_rotation_test.c LINK scheduler_core)
skep_test(scheduler_answer_queue_test SOURCES answer_queue_test.c ${CMAKE_SOURCE_DIR}/scheduler/server/answer_queue.c LINK scheduler_core)
skep_test(scheduler_answer_table_test SOURCES answer_table_test.c LINK scheduler_core)

skep_library(scheduler_world
  SOURCES world.c
  LINK scheduler_core skep_proto PkgConfig::cmocka)
foreach(test admin_test calls_test claims_test clock_test drain_test durable_leaders_test durable_test gate_test gpus_test rollout_test hold_test instances_test isolation_test nodes_test refusals_test preemption_test schedules_test snapshots_test starts_test upgrade_test why_test)
  skep_test(scheduler_${test} SOURCES ${test}.c LINK scheduler_world)
endforeach()
skep_test(scheduler_access_random_test SOURCES access_random_test.c LINK scheduler_world)
skep_test(scheduler_retention_test SOURCES retention_test.c LINK scheduler_world)
skep_test(scheduler_backlog_test SOURCES backlog_test.c LINK scheduler_world)
skep_test(scheduler_outputs_test SOURCES outputs_test.c LINK scheduler_world)
skep_test(scheduler_decisions_test SOURCES decisions_test.c LINK scheduler_world)
skep_test(scheduler_alerts_test SOURCES alerts_test.c LINK scheduler_world)
skep_test(scheduler_work_bounds_test SOURCES work_bounds_test.c LINK scheduler_world)
skep_test(scheduler_recovery_test SOURCES recovery_test.c LINK scheduler_world)
skep_test(scheduler_usage_test SOURCES usage_test.c LINK scheduler_world)
skep_test(scheduler_audit_test SOURCES audit_test.c ../proto/values.c LINK scheduler_world)
skep_test(scheduler_chunks_test SOURCES chunks_test.c five_members.c LINK scheduler_world scheduler_server)
skep_test(scheduler_relays_test SOURCES relays_test.c LINK scheduler_server)

skep_test(scheduler_fleet_random_test SOURCES fleet_random_test.c LINK scheduler_placement)
foreach(test fleet_choose_test fleet_gpu_test fleet_scale_test)
  skep_test(scheduler_${test} SOURCES ${test}.c fleet_yard.c LINK scheduler_placement)
endforeach()

skep_test(scheduler_secrets_test SOURCES secrets_test.c LINK scheduler_core)
skep_test(scheduler_secret_updates_test SOURCES secret_updates_test.c LINK scheduler_world)

skep_test(scheduler_owed_test SOURCES owed_test.c LINK scheduler_world scheduler_server)
target_link_options(scheduler_owed_test PRIVATE LINKER:--wrap=replica_status,--wrap=members_session,--wrap=session_send)

skep_test(scheduler_uploads_test SOURCES uploads_test.c five_members.c LINK scheduler_world scheduler_server)
target_link_options(scheduler_uploads_test PRIVATE LINKER:--wrap=server_now,--wrap=session_send,--wrap=session_reply,--wrap=session_reply_detail)

foreach(test exhaustion_test namespace_deletions_test namespace_limits_test)
  skep_test(scheduler_${test} SOURCES ${test}.c LINK scheduler_world)
endforeach()
