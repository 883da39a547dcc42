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

# What api/page_files.h declares. The compiler reports the embedded files as dependencies, but the wheel must be made first.
file(GLOB_RECURSE page CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR}/page page/*)
cmake_path(GET wheel FILENAME wheel_name)
set(page_arrays "")
set(page_rows "")
foreach(name ${wheel_name} ${page})
  set(path ${CMAKE_CURRENT_SOURCE_DIR}/page/${name})
  if(name STREQUAL wheel_name)
    set(path ${wheel})
  endif()
  string(MAKE_C_IDENTIFIER file_${name} array)
  string(APPEND page_arrays "static const uint8_t ${array}[] = {\n#embed \"${path}\" suffix(,)\n0};\n")
  string(APPEND page_rows "    {\"${name}\", {${array}, sizeof ${array} - 1}},\n")
endforeach()
file(CONFIGURE OUTPUT page_files.c @ONLY CONTENT [[
/* ccache:disable, because older versions miss a change of a file that #embed names. */
#include "scheduler/web/api/page_files.h"
@page_arrays@
const struct page_file page_files[] = {
@page_rows@    {}};
const struct page_file *const page_wheel = page_files;
]])
set_source_files_properties(${CMAKE_CURRENT_BINARY_DIR}/page_files.c PROPERTIES OBJECT_DEPENDS ${wheel})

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
    scheduler_web_routing skep_function_files skep_http_certificate skep_digest PkgConfig::popt PkgConfig::libuv PkgConfig::openssl)
