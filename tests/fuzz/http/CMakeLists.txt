foreach(version h1 h2)
  skep_fuzz(http_${version}_fuzz
    SOURCES session_fuzz.c
    LINK skep_http
    CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/http_${version}_fuzz)
  target_compile_definitions(http_${version}_fuzz PRIVATE PROTOCOL=http_${version})
endforeach()

skep_fuzz(http_response_fuzz
  SOURCES response_fuzz.c
  LINK skep_http_response
  CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/http_response_fuzz)

skep_fuzz(trace_context_fuzz
  SOURCES trace_context_fuzz.c
  LINK skep_common
  CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/trace_context_fuzz)

skep_fuzz(http_affinity_fuzz
  SOURCES affinity_fuzz.c
  LINK scheduler_web_formats
  CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/http_affinity_fuzz)

skep_fuzz(page_login_fuzz
  SOURCES page_login_fuzz.c
  LINK scheduler_web_routing
  CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/page_login_fuzz)
