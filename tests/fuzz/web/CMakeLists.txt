skep_fuzz(web_json_fuzz SOURCES web_json_fuzz.c LINK scheduler_web_json PkgConfig::jansson CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/web_json_fuzz)

set(web_sources proxy/acme.c proxy/certificate_files.c proxy/endpoints.c base/problem.c proxy/port_listeners.c proxy/request_records.c
  proxy/route_follower.c proxy/sandbox_visits.c
  proxy/signed_certificates.c upstream/verdict.c)
list(TRANSFORM web_sources PREPEND ${CMAKE_SOURCE_DIR}/scheduler/web/)
skep_fuzz(web_endpoints_fuzz
  SOURCES endpoints_fuzz.c ${web_sources}
  LINK scheduler_web_routing scheduler_web_formats scheduler_web_json skep_digest skep_function_files fuzz_folder
  CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/web_endpoints_fuzz)
target_link_options(web_endpoints_fuzz PRIVATE LINKER:--wrap=buffer_reserve,--wrap=http_respond,--wrap=http_server_new,--wrap=http_server_listen)

skep_fuzz(router_fuzz
  SOURCES router_fuzz.c
  SEEDS router_fuzz.c
  LINK scheduler_router skep_proto proto_values
  CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/router_fuzz)
