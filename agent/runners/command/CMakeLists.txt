# What it tells of a failure.
skep_library(agent_runners_failure
  SOURCES
    ends.c
    program.c
  LINK skep_common)

add_executable(skep-command-runner
  environment.c
  hub_cache.c
  job.c
  main.c)
target_link_libraries(skep-command-runner
  PRIVATE project_options project_warnings agent_runners_channel agent_runners_failure)
set_target_properties(skep-command-runner PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${SKEP_RUNNERS_FOLDER})

# Static, since an image need not have our libc. Sanitizers cannot be linked that way.
if(NOT SKEP_SANITIZE AND NOT SKEP_FUZZ AND NOT SKEP_COVERAGE)
  target_link_options(skep-command-runner PRIVATE -static-pie)
endif()

install(TARGETS skep-command-runner RUNTIME DESTINATION lib/skep/runners)
