add_executable(skep-server-runner
  backend.c
  main.c
  plain_call.c
  readiness.c
  relays.c
  request_body.c)
target_link_libraries(skep-server-runner
  PRIVATE project_options project_warnings agent_runners agent_runners_channel agent_runners_failure skep_http_response)
set_target_properties(skep-server-runner PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${SKEP_RUNNERS_FOLDER})

# Static, since an image need not have our libc. Sanitizers cannot be linked that way.
if(NOT SKEP_SANITIZE AND NOT SKEP_FUZZ AND NOT SKEP_COVERAGE)
  target_link_options(skep-server-runner PRIVATE -static-pie)
endif()

configure_file(skep_node_random.cjs ${SKEP_RUNNERS_FOLDER}/skep_node_random.cjs COPYONLY)

install(TARGETS skep-server-runner RUNTIME DESTINATION lib/skep/runners)
install(FILES skep_node_random.cjs DESTINATION lib/skep/runners)
