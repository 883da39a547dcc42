skep_test(http_session_test SOURCES session_test.c LINK skep_http)
skep_test(http_paced_test SOURCES paced_test.c LINK skep_http)
skep_test(http_response_test SOURCES response_test.c LINK skep_http_response)
skep_test(open_requests_test SOURCES open_requests_test.c LINK scheduler_web_upstream)
skep_test(web_upstream_test SOURCES upstream_test.c LINK scheduler_web_upstream)
skep_test(request_input_test SOURCES request_input_test.c LINK skep_http scheduler_web_json)
skep_test(web_requests_test SOURCES requests_test.c LINK scheduler_web_json scheduler_web_upstream)
skep_test(function_sessions_test SOURCES function_sessions_test.c LINK scheduler_web_formats)
skep_test(function_headers_test SOURCES function_headers_test.c LINK scheduler_web_formats skep_http_response)
set(proxy_sources proxy/function_proxy.c proxy/function_upload.c upstream/call_stream.c)
list(TRANSFORM proxy_sources PREPEND ${PROJECT_SOURCE_DIR}/scheduler/web/)
skep_test(function_proxy_test
  SOURCES function_proxy_test.c ${proxy_sources}
  LINK scheduler_web_formats skep_http_response skep_message PkgConfig::libuv)
skep_test(function_upload_test
  SOURCES upload_test.c ${proxy_sources}
  LINK scheduler_web_formats skep_http_response skep_message PkgConfig::libuv)
skep_test(request_records_test
  SOURCES request_records_test.c ${PROJECT_SOURCE_DIR}/scheduler/web/proxy/request_records.c
    ${PROJECT_SOURCE_DIR}/scheduler/web/base/request_trace.c
  LINK skep_http skep_message skep_common PkgConfig::libuv)
skep_test(item_format_test SOURCES item_format_test.c LINK scheduler_web_formats scheduler_web_upstream)
skep_test(routing_test SOURCES routing_test.c LINK scheduler_web_routing skep_function_files skep_manifest)
