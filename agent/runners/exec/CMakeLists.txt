# The library of ignore.c needs others, which a static program cannot link.
find_library(NETTLE_ARCHIVE libnettle.a REQUIRED)
skep_library(agent_runners_steps
  SOURCES
    command_setup.c
    copier.c
    copy_digest.c
    copy_target.c
    ../../../common/function/ignore.c
  LINK agent_runners_channel skep_rootfs skep_runner_protocol skep_common ${NETTLE_ARCHIVE})

add_executable(skep-exec-runner
  deployer.c
  keyboard.c
  launch.c
  main.c
  memory_guard.c
  memory_kills.c
  output_mask.c
  process.c
  transfers.c
  visits.c)
target_link_libraries(skep-exec-runner
  PRIVATE project_options project_warnings agent_runners_channel agent_runners_relays agent_runners_steps agent_runners_failure cell_parts)
set_target_properties(skep-exec-runner PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${SKEP_RUNNERS_FOLDER})

# Static, since an image need not have our libc. Sanitizers cannot be linked that way.
if(NOT SKEP_SANITIZE AND NOT SKEP_FUZZ AND NOT SKEP_COVERAGE)
  target_link_options(skep-exec-runner PRIVATE -static-pie)
endif()

install(TARGETS skep-exec-runner RUNTIME DESTINATION lib/skep/runners)
