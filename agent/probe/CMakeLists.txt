# What the probe needs of the C runner, compiled once more: static and without sanitizers, whatever the build is, since it starts in
# a cell whose limits are the same everywhere.
function(probe_plain name)
  target_include_directories(${name} PRIVATE ${CMAKE_SOURCE_DIR})
  target_compile_definitions(${name} PRIVATE _GNU_SOURCE)
  target_compile_options(${name} PRIVATE -O2 -fno-sanitize=all)
  target_link_libraries(${name} PRIVATE project_warnings)
endfunction()

add_library(probe_runner OBJECT
  ../runners/c/call.c
  ../runners/c/flush.c
  ../runners/c/orphans.c
  ../runners/c/parts.c
  ../runners/c/workers.c
  ../runners/c/skep_runner.c
  ../runners/channel.c
  ../runners/part_transfer.c
  ../runners/variables.c
  ${CMAKE_SOURCE_DIR}/common/buffer.c
  ${CMAKE_SOURCE_DIR}/common/check.c
  ${CMAKE_SOURCE_DIR}/common/hex.c
  ${CMAKE_SOURCE_DIR}/common/ids.c
  ${CMAKE_SOURCE_DIR}/common/mem.c
  ${CMAKE_SOURCE_DIR}/common/runner/runner_frames.c
  ${CMAKE_SOURCE_DIR}/common/runner/runner_protocol.c
  ${CMAKE_SOURCE_DIR}/common/runner/runner_trace.c
  ${CMAKE_SOURCE_DIR}/common/status.c)
probe_plain(probe_runner)

set(probe_checks
  check_arch_${SKEP_ARCHITECTURE}.c
  check_files.c
  check_host.c
  check_kernel.c
  check_kernel_files.c
  check_network.c
  check_opt_in.c
  check_processes.c
  check_volumes.c
  check_writable_root.c
  run.c
  targets.c)
if(SKEP_ARCHITECTURE STREQUAL "arm64")
  list(APPEND probe_checks program_arm32.c)
endif()
# In a folder of its own, which an agent mounts at /app.
add_executable(skep-canary main.c ${probe_checks} $<TARGET_OBJECTS:probe_runner>)
probe_plain(skep-canary)
target_link_options(skep-canary PRIVATE -static)
target_link_libraries(skep-canary PRIVATE Threads::Threads)
set_target_properties(skep-canary PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/canary)
install(TARGETS skep-canary RUNTIME DESTINATION lib/skep/canary)

# A probe of the tests, which says that it got through.
add_executable(fake_probe ${CMAKE_SOURCE_DIR}/tests/integration/e2e/fake_probe.c $<TARGET_OBJECTS:probe_runner>)
probe_plain(fake_probe)
target_link_options(fake_probe PRIVATE -static)
target_link_libraries(fake_probe PRIVATE Threads::Threads)
set_target_properties(fake_probe PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/tests/probe)

# The checks as a library, for tests that run them outside a cell.
skep_library(probe_checks SOURCES ${probe_checks} LINK)
