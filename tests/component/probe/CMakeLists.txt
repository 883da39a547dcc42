# The probe inside a cell, and its checks outside of one.
skep_test(probe_test SOURCES probe_test.c LINK probe_checks cell_harness agent_isolation agent_runners_channel LABELS component sandbox)
target_compile_definitions(probe_test PRIVATE
  PROBE_PROGRAM="$<TARGET_FILE:skep-canary>"
  ISOLATION_DOC="${CMAKE_SOURCE_DIR}/docs/operate/isolation-checks.md")
add_dependencies(probe_test skep-canary)

skep_test(probe_missing_protection_test SOURCES missing_protection_test.c LINK probe_checks cell_harness agent_isolation LABELS component sandbox)
target_compile_definitions(probe_missing_protection_test PRIVATE PROBE_PROGRAM="$<TARGET_FILE:skep-canary>")
add_dependencies(probe_missing_protection_test skep-canary)
