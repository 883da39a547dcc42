# jansson by name, not by path: the static program needs the archive.
skep_library(agent_runners_api
  SOURCES api_calls.c api_request.c api_response.c api_stream.c
  LINK skep_http_session skep_runner_protocol skep_common -ljansson)

skep_library(agent_runners_relays
  SOURCES backend.c plain_call.c relays.c request_body.c
  LINK agent_runners agent_runners_channel agent_runners_failure skep_http_response)

add_executable(skep-server-runner
  ../../cell/common/program_search.c
  api_socket.c
  api_urls.c
  call_proxy.c
  hook.c
  main.c
  port_survey.c
  processes.c
  readiness.c
  scrape.c
  start_file.c)
target_link_libraries(skep-server-runner
  PRIVATE project_options project_warnings agent_runners agent_runners_api agent_runners_relays
    skep_function)
set_target_properties(skep-server-runner PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${SKEP_RUNNERS_FOLDER})

# Static, since an image need not have our libc. Sanitizers cannot be linked that way.
if(NOT SKEP_SANITIZE AND NOT SKEP_FUZZ AND NOT SKEP_COVERAGE)
  target_link_options(skep-server-runner PRIVATE -static-pie)
endif()

configure_file(skep_node_random.cjs ${SKEP_RUNNERS_FOLDER}/skep_node_random.cjs COPYONLY)
configure_file(${CMAKE_SOURCE_DIR}/clients/node/skep.mjs ${SKEP_RUNNERS_FOLDER}/clients/skep.mjs COPYONLY)

install(TARGETS skep-server-runner RUNTIME DESTINATION lib/skep/runners)
install(FILES skep_node_random.cjs DESTINATION lib/skep/runners)
install(FILES ${CMAKE_SOURCE_DIR}/clients/node/skep.mjs DESTINATION lib/skep/runners/clients)
