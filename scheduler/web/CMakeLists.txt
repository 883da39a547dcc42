# skep-web links no Raft, state, core or payload store.
skep_library(scheduler_web_json
  SOURCES etags.c json_in.c json_out.c log_event_id.c message_fields.c message_json.c params.c request_table.c
  LINK skep_message skep_common)

skep_library(scheduler_web_formats
  SOURCES body_holders.c function_affinity.c function_headers.c request_trace.c websocket_frames.c
  LINK skep_http skep_message skep_common PkgConfig::openssl)

skep_library(scheduler_web_upstream
  SOURCES agent_calls.c call_stream.c open_requests.c upload_turns.c upstream.c upstream_leader.c upstream_router.c verdict.c
  LINK scheduler_router skep_digest PkgConfig::openssl skep_net skep_proto skep_config skep_common PkgConfig::libuv)

skep_library(scheduler_web_routing
  SOURCES function_login.c page_login.c route_table.c
  LINK skep_pki skep_http skep_function skep_message skep_common PkgConfig::openssl)

set(wheel ${CMAKE_CURRENT_BINARY_DIR}/skep_client-${PROJECT_VERSION}-py3-none-any.whl)
file(GLOB_RECURSE package CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/clients/python/*.py)
add_custom_command(OUTPUT ${wheel}
  COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_SOURCE_DIR}/clients/python/skep_build.py ${CMAKE_CURRENT_BINARY_DIR}
  DEPENDS ${package} VERBATIM)
install(FILES ${wheel} DESTINATION share/skep)

file(GLOB_RECURSE page CONFIGURE_DEPENDS page/*)
add_custom_command(OUTPUT page_files.c
  COMMAND ${CMAKE_COMMAND} -D FOLDER=${CMAKE_CURRENT_SOURCE_DIR}/page -D WHEEL=${wheel} -D OUT=page_files.c -P ${CMAKE_CURRENT_SOURCE_DIR}/page_files.cmake
  DEPENDS ${page} ${wheel} page_files.cmake VERBATIM)

skep_program(skep-web
  SOURCES
    acme.c
    certificate_files.c
    dashboard.c
    endpoints.c
    exchange.c
    function_proxy.c
    function_upload.c
    main.c
    openapi.c
    openapi_requests.c
    port_listeners.c
    problem.c
    request_records.c
    route_follower.c
    router.c
    routes.c
    sandbox_visits.c
    serve_domains.c
    serve_events.c
    serve_frames.c
    serve_logins.c
    serve_logs.c
    serve_outcomes.c
    serve_own.c
    serve_parts.c
    serve_pools.c
    serve_questions.c
    serve_requests.c
    serve_status.c
    serve_stream.c
    serve_work.c
    shapes.c
    signed_certificates.c
    web.c
    ${CMAKE_CURRENT_BINARY_DIR}/page_files.c
  LINK skep_build_stamp scheduler_web_upstream scheduler_web_formats scheduler_web_json skep_http skep_join skep_manifest skep_net skep_pki skep_proto skep_config skep_common
    scheduler_web_routing skep_http_certificate skep_digest PkgConfig::popt PkgConfig::libuv PkgConfig::openssl)
