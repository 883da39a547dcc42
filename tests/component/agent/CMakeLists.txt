# The function inside the cells.
add_executable(test_agent_guest guest.c)
target_link_libraries(test_agent_guest PRIVATE project_options project_warnings skep_runner)
if(NOT SKEP_SANITIZE AND NOT SKEP_FUZZ AND NOT SKEP_COVERAGE)
  target_link_options(test_agent_guest PRIVATE -static-pie)
endif()
set_target_properties(test_agent_guest PROPERTIES
  RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/tests)

skep_test(test_agent_daemon
  SOURCES test_agent_daemon.c fake_scheduler.c kill_after.c
  LINK skep_net skep_pki skep_config skep_store skep_proto
  LABELS agent sandbox)
target_compile_definitions(test_agent_daemon PRIVATE
  AGENT_PROGRAM="$<TARGET_FILE:skep-agent>"
  CELL_PROGRAM="$<TARGET_FILE:skep-cell>"
  GUEST_PROGRAM="$<TARGET_FILE:test_agent_guest>"
  RUNNERS_FOLDER="${CMAKE_BINARY_DIR}/runners")
add_dependencies(test_agent_daemon
  skep-agent skep-cell test_agent_guest skep_runner_python skep-command-runner skep-server-runner)

skep_test(code_store_test SOURCES code_store_test.c LINK snapshot_nodes)
target_link_options(code_store_test PRIVATE -Wl,--wrap=unlinkat)
skep_test(gvisor_probe_test SOURCES gvisor_probe_test.c LINK agent_edge skep_config)
skep_test(process_freeze_test SOURCES process_freeze_test.c LINK agent_save LABELS sandbox)
