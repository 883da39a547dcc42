# skep-web links no Raft, state, core or payload store.
skep_library(scheduler_web_json
  SOURCES api/etags.c base/json_in.c base/json_out.c api/log_event_id.c api/message_fields.c api/message_json.c api/params.c api/request_table.c
  LINK skep_message skep_common)

skep_library(scheduler_web_formats
  SOURCES base/body_holders.c proxy/function_affinity.c proxy/function_headers.c base/request_trace.c proxy/websocket_frames.c
  LINK skep_http skep_message skep_common PkgConfig::openssl)

skep_library(scheduler_web_upstream
  SOURCES upstream/agent_calls.c upstream/call_stream.c upstream/open_requests.c upstream/upload_turns.c upstream/upstream.c
    upstream/upstream_leader.c upstream/upstream_router.c upstream/verdict.c
  LINK scheduler_router skep_injector skep_digest PkgConfig::openssl skep_net skep_proto skep_config skep_common PkgConfig::libuv)

skep_library(scheduler_web_routing
  SOURCES proxy/function_login.c base/page_login.c proxy/route_table.c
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
    dashboard.c
    main.c
    web.c
    api/exchange.c
    api/openapi.c
    api/openapi_requests.c
    api/router.c
    api/routes.c
    api/serve_domains.c
    api/serve_events.c
    api/serve_frames.c
    api/serve_logins.c
    api/serve_logs.c
    api/serve_outcomes.c
    api/serve_own.c
    api/serve_parts.c
    api/serve_pools.c
    api/serve_questions.c
    api/serve_requests.c
    api/serve_scrapes.c
    api/serve_status.c
    api/serve_stream.c
    api/serve_work.c
    api/shapes.c
    base/problem.c
    proxy/acme.c
    proxy/certificate_files.c
    proxy/endpoints.c
    proxy/function_proxy.c
    proxy/function_upload.c
    proxy/port_listeners.c
    proxy/request_records.c
    proxy/route_follower.c
    proxy/sandbox_visits.c
    proxy/tunnel_lookup.c
    proxy/signed_certificates.c
    ${CMAKE_CURRENT_BINARY_DIR}/page_files.c
  LINK skep_build_stamp scheduler_web_upstream scheduler_web_formats scheduler_web_json skep_http skep_join skep_manifest skep_net skep_pki skep_proto skep_config skep_common
    scheduler_web_routing skep_http_certificate skep_digest PkgConfig::popt PkgConfig::libuv PkgConfig::openssl)
