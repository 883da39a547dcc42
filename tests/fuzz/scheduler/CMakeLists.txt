set(corpus ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus)
skep_library(fuzz_core_world
  SOURCES core_world.c ${CMAKE_SOURCE_DIR}/scheduler/server/base/roles.c
  LINK scheduler_core skep_store skep_proto)
skep_fuzz(core_messages_fuzz
  SOURCES core_messages_fuzz.c
  SEEDS core_messages_seeds.c
  LINK fuzz_core_world proto_values
  CORPUS ${corpus}/core_messages_fuzz)
skep_fuzz(core_gateway_fuzz
  SOURCES core_gateway_fuzz.c
  SEEDS core_gateway_fuzz.c
  LINK fuzz_core_world proto_values
  CORPUS ${corpus}/core_gateway_fuzz)
skep_fuzz(core_restored_fuzz
  SOURCES core_restored_fuzz.c state_twist.c
  LINK fuzz_core_world
  CORPUS ${corpus}/core_restored_fuzz)
skep_fuzz(core_snapshot_fuzz
  SOURCES core_snapshot_fuzz.c
  SEEDS core_state_seeds.c
  LINK fuzz_core_world
  CORPUS ${corpus}/core_snapshot_fuzz)
# The same target, over every field of a state instead of a corpus.
if(NOT SKEP_FUZZ)
  add_executable(core_restored_fields every_field.c core_restored_fuzz.c state_twist.c)
  target_link_libraries(core_restored_fields PRIVATE project_options project_warnings fuzz_core_world)
  set_target_properties(core_restored_fields PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/fuzz)
  add_test(NAME core_restored_fields COMMAND core_restored_fields)
  set_tests_properties(core_restored_fields PROPERTIES TIMEOUT ${SKEP_HANG_TIMEOUT} LABELS fuzz)
endif()
skep_fuzz(tenant_metrics_fuzz SOURCES tenant_metrics_fuzz.c LINK skep_common CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/tenant_metrics_fuzz)
skep_fuzz(metrics_merge_fuzz SOURCES metrics_merge_fuzz.c LINK skep_common CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/metrics_merge_fuzz)
skep_fuzz(webhook_answer_fuzz SOURCES webhook_answer_fuzz.c LINK scheduler_server CORPUS ${corpus}/webhook_answer_fuzz)
skep_fuzz(series_fuzz SOURCES series_fuzz.c LINK scheduler_core CORPUS ${corpus}/series_fuzz)
skep_fuzz(log_store_fuzz
  SOURCES log_store_fuzz.c
  SEEDS log_store_fuzz.c
  LINK scheduler_core skep_proto
  CORPUS ${corpus}/log_store_fuzz)
skep_fuzz(id_token_fuzz SOURCES id_token_fuzz.c LINK scheduler_sso CORPUS ${corpus}/id_token_fuzz)
